//! Classifies statements for the proxy: whether a statement begins or ends a transaction, and whether it needs a compute node.

use std::sync::Arc;

use sqlparser::ast::{Expr, FunctionArguments, GroupByExpr, Query, SelectItem, SetExpr, Statement};

use crate::parse;
use crate::parse::ParsedStatement;
use crate::statements::{Command, PgStatement};

/// The class of a statement, as far as the proxy needs it to track transactions and activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementKind {
    /// BEGIN or START TRANSACTION.
    Begin,
    /// COMMIT, with or without AND CHAIN.
    Commit {
        /// Whether AND CHAIN begins a new transaction.
        chains: bool,
    },
    /// ROLLBACK of the whole transaction.
    Rollback {
        /// Whether AND CHAIN begins a new transaction.
        chains: bool,
    },
    /// A statement that reads no table and writes nothing, as drivers and health checks send: SET, SHOW, DISCARD or a SELECT of constants.
    Lightweight,
    /// A statement that may read or write data.
    Work,
}

/// Returns the kind of each statement in a query string, or `None` if the string does not parse.
pub fn statement_kinds(sql: &str) -> Option<Vec<StatementKind>> {
    Some(parse::split(&Arc::<str>::from(sql).into()).ok()?.iter().map(ParsedStatement::kind).collect())
}

impl ParsedStatement {
    pub fn kind(&self) -> StatementKind {
        let statement = match &self.command {
            Command::Sql(statement) => statement.as_ref(),
            Command::Pg(statement) if matches!(**statement, PgStatement::TwoPhase { .. }) => {
                return StatementKind::Commit { chains: false };
            }
            Command::Pg(_) => return StatementKind::Work,
        };
        match statement {
            Statement::StartTransaction { .. } => StatementKind::Begin,
            Statement::Commit { chain, .. } => StatementKind::Commit { chains: *chain },
            Statement::Rollback { chain, savepoint: None } => StatementKind::Rollback { chains: *chain },
            Statement::Set(_) | Statement::Reset(_) | Statement::ShowVariable { .. } => StatementKind::Lightweight,
            Statement::Discard { .. } | Statement::Deallocate { .. } => StatementKind::Lightweight,
            Statement::Query(query) if selects_constants(query) => StatementKind::Lightweight,
            _ => StatementKind::Work,
        }
    }
}

fn selects_constants(query: &Query) -> bool {
    let Query { with: None, order_by: None, limit_clause: None, fetch: None, body, .. } = query else { return false };
    let SetExpr::Select(select) = body.as_ref() else { return false };
    let is_constant = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => match expr {
            Expr::Value(_) => true,
            Expr::Function(call) if call.over.is_none() && call.filter.is_none() && call.within_group.is_empty() => {
                matches!(&call.args, FunctionArguments::List(list) if list.args.is_empty() && list.clauses.is_empty())
                    && matches!(call.name.to_string().to_lowercase().as_str(), "version" | "pg_catalog.version")
            }
            _ => false,
        },
        _ => false,
    };
    let has_no_clause = select.into.is_none() && select.selection.is_none() && select.having.is_none() && select.distinct.is_none();
    let has_no_groups = matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty()) && select.named_window.is_empty();
    select.from.is_empty() && select.qualify.is_none() && has_no_clause && has_no_groups && select.projection.iter().all(is_constant)
}

#[cfg(test)]
mod tests {
    use super::StatementKind::{Begin, Commit, Lightweight, Work};
    use super::statement_kinds;

    #[test]
    fn only_what_reads_no_table_is_lightweight() {
        assert_eq!(statement_kinds("-- ping"), Some(vec![]));
        assert_eq!(statement_kinds("SET a.b = 1; select 1 AS one, version(); SHOW ALL"), Some(vec![Lightweight; 3]));
        assert_eq!(statement_kinds("SELECT 1 FROM t; SELECT f(); SELECT (SELECT 1); SELECT 1 WHERE f()"), Some(vec![Work; 4]));
        assert_eq!(statement_kinds("BEGIN; ROLLBACK TO s; END"), Some(vec![Begin, Work, Commit { chains: false }]));
    }
}
