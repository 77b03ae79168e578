//! The unique keys of a table, ready for lookups: columns, and expressions of unique indexes.

use std::sync::Arc;

use quire_binder::tree::{Aggregate, Call, CastContext, Expr, ExprKind, Function, Grouping, Query, Relation, Select, Test};
use quire_binder::{Binder, BoundIndex, Type, builtins};
use quire_table::indexes::key_form::KeyForm;
use quire_table::indexes::unique_key::UniqueKey;
use quire_table::partitions::part_type;
use quire_types::{ColumnDef, ColumnId, IndexForm, IndexKey, TableDef};

use crate::SqlError;
use crate::dml::own_queries::{binary, columns_of, compose, derived, equality_key, from_item, not_distinct, query_of, select, stored_rows};
use crate::pg_catalog::objects::indexes::shown_keys;
use crate::planner::indexes::index_forms;
use crate::planner::statement_context::StatementContext;

/// Returns all unique keys of a table, in the order of its constraints.
pub(crate) fn unique_keys(cx: &StatementContext, table: &TableDef) -> Result<Vec<UniqueKey>, SqlError> {
    let mut keys = vec![];
    for (ordinal, constraint) in (0..).zip(&table.constraints) {
        if let Some(form) = constraint.kind.unique_form() {
            keys.push(UniqueKey::computed(table, (ordinal, &constraint.name), key_form(cx, table, form)?)?);
        } else if let Some(columns) = constraint.kind.unique_columns() {
            keys.push(UniqueKey::over(table, ordinal, &constraint.name, columns)?);
        }
    }
    Ok(keys)
}

/// Compiles the computation of an index's keys from a table's rows.
pub(crate) fn key_form(cx: &StatementContext, table: &TableDef, index: &IndexForm) -> Result<Arc<KeyForm>, SqlError> {
    let form = index_forms::key_form(&cx.context.state_ref().read(), &cx.cell, &cx.engine.source, table, index)?;
    Ok(form.named(|| shown_keys(&cx.cell, table, index, true).join(", ")))
}

/// Finds an index key that two rows of the table share, and formats it for an error. Returns `None` if all keys are unique.
pub(crate) async fn repeated_key(cx: &mut StatementContext, table: &TableDef, index: &IndexForm) -> Result<Option<String>, SqlError> {
    let query = compose(cx, |binder| repeated_keys(binder, &Arc::new(table.clone()), index))?;
    let Some(row) = cx.first_row(query).await? else { return Ok(None) };
    let (time_context, mut parts) = (cx.statement_time_context(), vec![]);
    for ((field, value), key) in columns_of(&row).zip(&index.keys) {
        parts.push(quire_values::coerce(
            value,
            &field,
            &ColumnDef::new(ColumnId(0), "key", part_type(table, &key.part)),
            &table.name,
            &time_context,
        )?);
    }
    Ok(Some(key_form(cx, table, index)?.described(&parts, &time_context)?))
}

/// Builds the query for an index's duplicate keys: `SELECT keys FROM table WHERE predicate GROUP BY keys HAVING count(*) > 1`.
fn repeated_keys(binder: &mut Binder<'_>, table: &Arc<TableDef>, form: &IndexForm) -> Result<Query, SqlError> {
    let rows = stored_rows(binder, table);
    let BoundIndex { keys, predicate } = binder.index_over(table, form, &rows)?;
    let not_null = keys
        .iter()
        .filter(|_| !form.nulls_not_distinct)
        .map(|key| Expr::new(ExprKind::Is(Box::new(key.clone()), Test::NotNull), Type::BOOL));
    let filter = Expr::and(predicate.into_iter().chain(not_null).collect());
    let keys = select(binder, keys, vec![rows], Some(filter));
    let rows = derived(binder, keys, None);
    let (mut grouping, mut targets) = (Grouping::default(), vec![]);
    for (column, key) in rows.columns.iter().zip(&form.keys) {
        let (id, collation) = (binder.new_id(), key.equality_collation(table));
        grouping.keys.push((id, equality_key(binder, column.expr(), collation)));
        let text = Expr::new(ExprKind::Cast(Box::new(column.expr()), CastContext::Explicit), Type::TEXT);
        targets.push(if collation.is_some() { aggregate(binder, &mut grouping, "min", vec![text]) } else { Expr::column(id, column.ty) });
    }
    let count = aggregate(binder, &mut grouping, "count", vec![]);
    let (grouping, having) = (Some(grouping), Some(binary(binder, count, ">", Expr::integer(1, Type::INT8))?));
    Ok(query_of(binder, Select { from: vec![from_item(rows)], grouping, having, targets, ..Select::default() }))
}

/// Adds a built-in aggregate to a grouping, and returns the expression that reads its result.
fn aggregate(binder: &mut Binder<'_>, grouping: &mut Grouping, name: &str, args: Vec<Expr>) -> Expr {
    let signature = builtins::function(name, &args.iter().map(|arg| arg.ty).collect::<Vec<_>>()).expect("the aggregate is built in");
    let (id, call, ty) = (binder.new_id(), Call::new(Function::Builtin(signature), args), signature.result);
    grouping.aggregates.push((id, Aggregate { call, ty, distinct: false, order: vec![], filter: None, ignores_nulls: false }));
    Expr::column(id, ty)
}

/// Builds the predicates that rows of two relations are both in a unique index and have the same key. Both relations have the table's
/// columns.
pub(crate) fn same_key(
    binder: &mut Binder<'_>,
    table: &Arc<TableDef>,
    key: &UniqueKey,
    [old, new]: [&Relation; 2],
) -> Result<Vec<Expr>, SqlError> {
    let of_columns = IndexForm::over(&key.positions.iter().map(|position| table.columns[*position].id).collect::<Vec<_>>());
    let form = table.constraints[key.ordinal as usize].kind.unique_form().unwrap_or(&of_columns);
    let (old, new) = (binder.index_over(table, form, old)?, binder.index_over(table, form, new)?);
    let same = |((old, new), key): ((Expr, Expr), &IndexKey)| {
        let [old, new] = [old, new].map(|value| equality_key(binder, value, key.equality_collation(table)));
        if form.nulls_not_distinct { not_distinct(binder, old, new) } else { binary(binder, old, "=", new) }
    };
    old.keys.into_iter().zip(new.keys).zip(&form.keys).map(same).chain(old.predicate.into_iter().chain(new.predicate).map(Ok)).collect()
}
