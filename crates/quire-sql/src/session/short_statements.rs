//! Statements that are over so soon that they run where clients are served: most of what applications send, and spared the way to other threads
//! and back.
//!
//! Each has to do with one row that it names by a key, or with a few that it gives, and computes nothing but sums. Nobody's function is called, and
//! nothing of the table's own is evaluated for it, or looked up but by a key. Should such a statement want a plan after all, that is made and run elsewhere.

use std::sync::Arc;

use arrow::array::Array;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Delete, Expr, FromTable, Ident, Insert, Query, SetExpr, Statement, TableFactor, TableObject, TableWithJoins,
    UnaryOperator, Update,
};
use quire_types::{ConstraintKind, Generated, TableDef};

use crate::base::result::ParamValue;
use crate::dml::point_statements::conjuncts;
use crate::dml::prepared_point::{Ready, says_now};
use crate::execution::guarded_operators::VALUES_BYTES_MAX;
use crate::names::sequence_defaults::default_sequence;
use crate::session::connection::Session;
use crate::session::prepared::Prepared;
use crate::session::transaction_block::Block;
use crate::session::transaction_control::Control;
use crate::syntax::ast::is_default;
use crate::syntax::parse::Parsed;
use crate::syntax::short_texts::is_short;

/// Rows that an INSERT gives.
const ROWS_MAX: usize = 16;

impl Session {
    /// Whether a statement is one of these.
    pub fn is_brief(&self, statement: &Parsed) -> bool {
        if !is_short(&statement.source) {
            return false;
        }
        let Some(statement) = statement.command.sql() else { return false };
        match statement {
            Statement::StartTransaction { .. } => true,
            Statement::Commit { .. } | Statement::Rollback { savepoint: None, .. } => self.ends_briefly(),
            Statement::Query(query) => self.reads_row(query).is_some_and(|is_one| is_one),
            Statement::Update(Update { table, assignments, from: None, selection: Some(selection), returning: None, .. }) => {
                assignments.iter().all(|assignment| is_sum(&assignment.value)) && self.changes_row(table, selection)
            }
            Statement::Delete(Delete { from, using: None, selection: Some(selection), returning: None, .. }) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = from;
                matches!(from.as_slice(), [table] if self.changes_row(table, selection))
            }
            Statement::Insert(insert) => self.inserts_few(insert),
            _ => false,
        }
    }

    /// Whether a prepared statement is one of these, with such parameters.
    pub fn runs_briefly(&self, prepared: &Prepared, parameters: &[ParamValue]) -> bool {
        match self.plain_control(&prepared.statement) {
            Some(Control::Begin) => return true,
            Some(Control::Commit) => return self.ends_briefly(),
            None => {}
        }
        let bytes: usize = parameters.iter().map(|value| value.get_buffer_memory_size()).sum();
        let ready = prepared.ready.as_ref();
        let is_as_prepared = || ready.is_some_and(|ready| self.statement.still_meant(ready).is_some()) && self.ends_briefly();
        // What it says is all that it may do: the values are in it otherwise.
        let reads_row = || ready.is_some_and(Ready::reads_one_row) && is_short(&prepared.statement.source);
        bytes <= VALUES_BYTES_MAX && (prepared.is_brief && is_as_prepared() || reads_row() || self.is_brief(&prepared.statement))
    }

    /// Whether the transaction can be ended in no time, and a row be changed in it.
    pub fn ends_briefly(&self) -> bool {
        match &self.block {
            Block::Open(transaction) => transaction.is_small(),
            Block::None | Block::Failed => true,
        }
    }

    /// Whether a query reads one row by its key.
    fn reads_row(&self, query: &Query) -> Option<bool> {
        let SetExpr::Select(select) = query.body.as_ref() else { return None };
        let ([from], Some(selection), None) = (select.from.as_slice(), &select.selection, &query.with) else { return None };
        let (table, alias) = self.named_in(from)?;
        Some(names_row(selection, &table, &alias))
    }

    fn changes_row(&self, table: &TableWithJoins, selection: &Expr) -> bool {
        let Some((table, alias)) = self.named_in(table) else { return false };
        names_row(selection, &table, &alias)
            && has_columns_only(&table)
            && !table.constraints.iter().any(|constraint| matches!(constraint.kind, ConstraintKind::ForeignKey { .. }))
            && self.statement.engine.references.to(table.id, &self.statement.cell.catalog()).is_empty()
            && self.ends_briefly()
    }

    fn inserts_few(&self, insert: &Insert) -> bool {
        let Insert { source: Some(source), on: None, returning: None, .. } = insert else { return false };
        let SetExpr::Values(values) = source.body.as_ref() else { return false };
        let is_given = |expr: &Expr| is_sum(expr) || is_default(expr) || matches!(expr, Expr::Function(_)) && says_now(&expr.to_string());
        if values.rows.len() > ROWS_MAX || !values.rows.iter().all(|row| row.iter().all(is_given)) {
            return false;
        }
        let TableObject::TableName(name) = &insert.table else { return false };
        self.statement.table_named(name).is_some_and(|table| has_columns_only(&table)) && self.ends_briefly()
    }

    /// The table, and what the statement calls it. As of the statement before: where it has changed since, a statement may take longer, and
    /// nothing worse.
    fn named_in(&self, table: &TableWithJoins) -> Option<(Arc<TableDef>, Ident)> {
        let TableWithJoins { relation: TableFactor::Table { name, alias, args: None, .. }, joins } = table else { return None };
        if !joins.is_empty() {
            return None;
        }
        let table = self.statement.table_named(name)?;
        let alias = alias.as_ref().map_or_else(|| Ident::with_quote('"', &table.name), |alias| alias.name.clone());
        Some((table, alias))
    }
}

/// Whether a WHERE has no more than one row, which it names by a key.
fn names_row(selection: &Expr, table: &TableDef, alias: &Ident) -> bool {
    let mut equals = vec![];
    if conjuncts(selection, table, alias, &mut equals).is_none() || !equals.iter().all(|(_, value)| is_sum(value)) {
        return false;
    }
    let is_given = |id| equals.iter().any(|(position, _)| table.columns[*position].id == id);
    table.certain_keys().any(|(_, _, columns)| columns.iter().all(|id| is_given(*id)))
}

/// Constants, parameters and columns, and arithmetic over them.
fn is_sum(expr: &Expr) -> bool {
    match expr {
        Expr::Value(_) | Expr::Identifier(_) | Expr::CompoundIdentifier(_) => true,
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => is_sum(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } => is_sum(expr),
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply | BinaryOperator::Divide,
            right,
        } => is_sum(left) && is_sum(right),
        _ => false,
    }
}

/// Whether a new row is what the statement gives, and numbers of sequences.
fn has_columns_only(table: &TableDef) -> bool {
    let is_plain = |kind: &ConstraintKind| !matches!(kind, ConstraintKind::Check(_));
    let is_cheap = |default: &String| default_sequence(default).is_some() || says_now(default);
    table.constraints.iter().all(|constraint| is_plain(&constraint.kind))
        && table
            .columns
            .iter()
            .all(|column| column.default.as_ref().is_none_or(is_cheap) && !matches!(column.generated, Some(Generated::Stored(_))))
}
