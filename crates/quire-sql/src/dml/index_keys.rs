//! The unique keys of a table, ready for lookups: columns, and expressions of unique indexes.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Expr, TableWithJoins};
use quire_types::{IndexForm, IndexKey, KeyPart, TableDef};
use quire_walk::visit_expressions_mut;

use crate::SqlError;
use crate::pg_catalog::indexes::shown_keys;
use crate::planner::index_forms;
use crate::planner::statement_context::StatementContext;
use crate::syntax::expressions::{all, column, equal, is_not_null, nested, parse_sql_expression, quoted};
use crate::syntax::identifiers::fold;
use crate::syntax::queries;
use crate::table::key_form::KeyForm;
use crate::table::unique_key::UniqueKey;

impl StatementContext {
    /// All unique keys of a table, in the order of its constraints.
    pub(crate) fn unique_keys(&self, table: &TableDef) -> Result<Vec<UniqueKey>, SqlError> {
        let mut keys = vec![];
        for (ordinal, constraint) in (0..).zip(&table.constraints) {
            if let Some(form) = constraint.kind.unique_form() {
                keys.push(UniqueKey::computed(table, (ordinal, &constraint.name), self.key_form(table, form)?)?);
            } else if let Some(columns) = constraint.kind.unique_columns() {
                keys.push(UniqueKey::over(table, ordinal, &constraint.name, columns)?);
            }
        }
        Ok(keys)
    }

    /// How the keys of a table's index are computed.
    pub(crate) fn key_form(&self, table: &TableDef, index: &IndexForm) -> Result<Arc<KeyForm>, SqlError> {
        let form = index_forms::key_form(&self.context.state_ref().read(), &self.engine.source, table, index)?;
        Ok(form.named(|| shown_keys(table, index, true).join(", ")))
    }

    /// Two rows' key of an index, described, when there are such; `from` is the table in FROM.
    pub(crate) async fn repeated_key(
        &mut self,
        table: &TableDef,
        index: &IndexForm,
        from: TableWithJoins,
    ) -> Result<Option<String>, SqlError> {
        let keys = index.keys.iter().map(|key| key_expression(table, key)).collect::<Result<Vec<_>, _>>()?;
        let mut conditions: Vec<Expr> = index.predicate.as_deref().map(parse_sql_expression).transpose()?.into_iter().map(nested).collect();
        if !index.nulls_not_distinct {
            conditions.extend(keys.iter().cloned().map(is_not_null));
        }
        let name = |i: usize| format!("quire:{i}");
        let names = (0..keys.len()).map(|i| column(name(i))).collect();
        let items = keys.into_iter().enumerate().map(|(i, key)| queries::item(key, name(i))).collect();
        let keys = queries::derived(queries::select(items, vec![from], Some(all(conditions))), quoted("keys"), vec![]);
        let Some(row) = self.first_row(queries::repeated(names, keys)).await? else { return Ok(None) };
        let form = self.key_form(table, index)?;
        Ok(Some(form.described(row.columns(), &self.statement_home())?))
    }
}

/// A key as an expression over the table's columns.
pub(crate) fn key_expression(table: &TableDef, key: &IndexKey) -> Result<Expr, SqlError> {
    match &key.part {
        KeyPart::Column(id) => {
            table.column(*id).map(|key| column(&key.name)).ok_or_else(|| SqlError::internal("an index has a column that is gone"))
        }
        KeyPart::Expression { sql, .. } => parse_sql_expression(sql).map(nested),
    }
}

/// That two rows, whose columns are written so, are in an index and have the same key there.
pub(crate) fn same_key(
    table: &TableDef,
    index: &IndexForm,
    old: &dyn Fn(&str) -> Expr,
    new: &dyn Fn(&str) -> Expr,
) -> Result<Expr, SqlError> {
    let mut conditions = vec![];
    for key in &index.keys {
        let key = key_expression(table, key)?;
        let (old, new) = (of_row(&key, old), of_row(&key, new));
        conditions.push(match index.nulls_not_distinct {
            true => Expr::IsNotDistinctFrom(Box::new(old), Box::new(new)),
            false => equal(old, new),
        });
    }
    if let Some(predicate) = index.predicate.as_deref().map(parse_sql_expression).transpose()?.map(nested) {
        conditions.extend([of_row(&predicate, old), of_row(&predicate, new)]);
    }
    Ok(all(conditions))
}

/// An expression over a table's columns, with these as a row has them.
fn of_row(expr: &Expr, column: &dyn Fn(&str) -> Expr) -> Expr {
    let mut expr = expr.clone();
    let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |expr| {
        if let Expr::Identifier(ident) = expr {
            *expr = column(&fold(ident));
        }
        ControlFlow::Continue(())
    });
    expr
}
