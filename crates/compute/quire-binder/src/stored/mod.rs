//! Definitions as the catalog stores them: as text that is printed from a bound tree, and bound again for each use.
//!
//! The text names user-defined types, functions and sequences by their ids. [`ViewRead`]s say which relations and columns its other names
//! mean. Where releases without a binder need other forms, the text has two lines: the definition as a comment, and the definition in their
//! legacy forms. Such releases stored the second line alone, which `legacy` and `lenient` read.

mod legacy;
mod legacy_rows;
mod lenient;
mod sites;

use quire_syntax::expressions::parse_stored_expression;
use quire_syntax::parse::{TextSource, parse_from};
use quire_types::{Catalog, ColumnDef, Generated, TableId, ViewDef, ViewRead};
pub use sites::{Definition, Site, key_type};
use sqlparser::ast;

use crate::tree::{Constant, Expr, ExprKind, Function, Position, Query};
use crate::{Binder, Clause, Dependency, Environment, Findings, Options, Result, SqlError, Type};

/// The prefix before the id of a user-defined function in the SQL text of a catalog definition.
pub(crate) const FUNCTION: &str = "function:";
const COMMENT: &str = "-- ";

/// Combines a definition's SQL for this release and its SQL for older releases into the text that the catalog stores. If they differ, the
/// former becomes a leading comment.
pub(crate) fn joined(current: String, legacy: &str) -> String {
    if current == legacy {
        return current;
    }
    format!("{COMMENT}{}\n{legacy}", current.replace('%', "%p").replace('\n', "%n").replace('\r', "%r"))
}

/// Extracts a definition's SQL for this release from the leading comment of its catalog text, if the text has a separate version for older
/// releases.
pub(crate) fn current(sql: &str) -> Option<String> {
    let (line, _) = sql.strip_prefix(COMMENT)?.split_once('\n')?;
    Some(line.replace("%n", "\n").replace("%r", "\r").replace("%p", "%"))
}

/// Returns the columns that whole-row references depend on, in a definition that an earlier release has stored.
fn row_columns(sql: &str, reads: &[ViewRead]) -> Vec<Dependency> {
    if sql.starts_with(COMMENT) { vec![] } else { legacy_rows::listed_columns(sql, reads) }
}

/// Rewrites the internal constructs that older releases wrote into a statement of a function's stored body as plain SQL.
pub fn rewrite_legacy(statement: &mut ast::Statement, catalog: &Catalog) {
    legacy::rewrite_legacy(statement, catalog);
}

/// Returns the sequence if an expression is a call of `nextval` with a constant sequence.
pub fn sequence_of(expr: &Expr) -> Option<TableId> {
    let ExprKind::Call(call) = &expr.without_implicit_casts().kind else { return None };
    match (&call.function, call.args.first()?.without_implicit_casts().as_constant()?) {
        (Function::Builtin(signature), Constant::Integer(oid)) if signature.name == "nextval" => u32::try_from(*oid).ok().map(TableId),
        _ => None,
    }
}

/// Binds a view's query as it was written: other views are not expanded, and the columns keep their own names and types.
pub fn view(env: &dyn Environment, view: &ViewDef) -> Result<(Query, Findings)> {
    let mut binder = Binder::new(env, Options::default(), vec![]);
    let text = binder.view_text(view)?;
    let query = binder.within_definition(&view.reads, None, |binder| binder.query(&text))?;
    let mut findings = binder.finish();
    findings.dependencies.extend(row_columns(&view.sql, &view.reads));
    Ok((query, findings))
}

/// Parses an expression from the catalog, rewriting the internal constructs of older releases as plain SQL.
pub fn expression_text(env: &dyn Environment, sql: &str) -> Result<ast::Expr> {
    let current = current(sql);
    let mut expr = parse_stored_expression(current.as_deref().unwrap_or(sql))?;
    if current.is_none() && legacy::may_have(sql) {
        legacy::rewrite_legacy(&mut expr, env.catalog());
    }
    Ok(expr)
}

impl Binder<'_> {
    /// Parses a view's stored query, rewriting the internal constructs of older releases as plain SQL. The catalog stores it wrapped in
    /// `SELECT * FROM (…) AS _view (names)`.
    pub(crate) fn view_text(&self, view: &ViewDef) -> Result<ast::Query> {
        let current = current(&view.sql);
        let Some(ast::Statement::Query(mut outer)) = parse_from(current.as_deref().unwrap_or(&view.sql), TextSource::Definition)?.pop()
        else {
            return Err(SqlError::internal(format!("view \"{}\" has no query", view.name)));
        };
        if current.is_none() && legacy::may_have(&view.sql) {
            legacy::rewrite_legacy(&mut outer, self.catalog);
        }
        if let ast::SetExpr::Select(select) = outer.body.as_mut()
            && let Some(ast::TableFactor::Derived { subquery, .. }) = select.from.pop().map(|from| from.relation)
        {
            return Ok(*subquery);
        }
        Err(SqlError::internal(format!("view \"{}\" has no list of columns", view.name)))
    }

    /// Parses and binds a stored expression in the current scope, with its collations applied.
    pub fn stored_expression(&mut self, sql: &str, clause: Clause) -> Result<Expr> {
        self.with_stored(sql, |binder, expr| binder.expr_in(expr, clause)).and_then(|value| self.ready_to_run(value))
    }

    /// Parses and binds a stored Boolean condition in the current scope, with its collations applied.
    pub fn stored_condition(&mut self, sql: &str, clause: Clause) -> Result<Expr> {
        self.with_stored(sql, |binder, expr| binder.condition(expr, clause, sites::keyword(clause)))
            .and_then(|value| self.ready_to_run(value))
    }

    /// Parses and binds a stored expression in the current scope, and coerces it to a column's type.
    pub fn stored_value(&mut self, sql: &str, clause: Clause, ty: Type, column: &str) -> Result<Expr> {
        self.with_stored(sql, |binder, expr| {
            let value = binder.expr_in(expr, clause)?;
            binder.assign(value, ty, column).and_then(|value| binder.ready_to_run(value))
        })
    }

    fn ready_to_run(&mut self, mut value: Expr) -> Result<Expr> {
        self.apply_collations(&mut value).map(|_| value)
    }

    /// Binds a column's DEFAULT, or the next value of its identity sequence, coerced to the column's type.
    pub fn column_default(&mut self, column: &ColumnDef) -> Result<Option<Expr>> {
        let ty = Type::of_column(column, self.catalog);
        match (&column.generated, &column.default) {
            (Some(Generated::Identity { sequence, .. }), _) => {
                let mut next = self.call("nextval", vec![Expr::integer(sequence.0.into(), Type::REGCLASS)], Position::default())?;
                if let ExprKind::Call(call) = &mut next.kind {
                    call.form.is_identity = true;
                }
                self.assign(next, ty, &column.name).map(Some)
            }
            (_, Some(sql)) => self.stored_value(sql, Clause::Default, ty, &column.name).map(Some),
            (_, None) => Ok(None),
        }
    }

    pub(crate) fn with_stored(&mut self, sql: &str, bind: impl FnOnce(&mut Self, &ast::Expr) -> Result<Expr>) -> Result<Expr> {
        let outer = self.options;
        self.options = Options { is_stored: true, variables: None, ..outer };
        let bound = expression_text(self.env, sql).and_then(|expr| bind(self, &expr));
        self.options = outer;
        bound.map_err(SqlError::without_place)
    }
}

#[cfg(test)]
mod tests {
    use super::{current, joined};

    #[test]
    fn the_first_spelling_is_one_comment_and_reads_back() {
        let text = "'a\n%n\r%p' || '%'";
        let stored = joined(text.into(), "x");
        assert_eq!(stored.split(['\n', '\r']).nth(1), Some("x"));
        assert_eq!(current(&stored).as_deref(), Some(text));
        assert_eq!(current(&joined("x".into(), "x")), None);
    }
}
