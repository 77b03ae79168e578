//! Builds the queries by which a materialized view is refreshed from changed rows.

use std::collections::HashMap;
use std::sync::Arc;

use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{
    Aggregate, Call, Choice, Column, Expr, ExprKind, FromItem, Function, Grouping, HiddenColumn, Id, Join, JoinKind, Query, Relation,
    Select, Source,
};
use quire_binder::{Binder, Type, builtins};
use quire_types::{Catalog, TableDef};

use crate::SqlError;
use crate::dml::own_queries::{
    binary, case, derived, exists, from_item, new_columns, not_distinct, query_of, select, stored_rows, unnamed_column,
};
use crate::dml::view_changes::shape::{Shape, Sums};
use crate::program::prepared_query::STAGED;
use crate::transaction::ephemeral_relations::EphemeralRelation;

/// The number of columns that [`added_sums`] returns before those of the view.
pub(super) const LEADING_COLUMNS: usize = 3;

/// The results of [`changes_of_table`] for all changed tables.
pub(super) struct GroupChanges {
    /// The number of the ephemeral relation that has them.
    pub(super) rows: u64,
    /// For each grouping key, whether it is NULL in any of the rows.
    pub(super) has_nulls: Vec<bool>,
}

/// Builds the view's query over the signed rows of the relation `changed`, which it reads as [`STAGED`]. The relations in `old_rows` read the
/// old snapshot. The query returns the grouping keys, and for a view of sums also the sign and the aggregates of the rows with that sign.
pub(super) fn changes_of_table(binder: &mut Binder<'_>, shape: &Shape, changed: Id, old_rows: &HashMap<Id, EphemeralRelation>) -> Query {
    let sign = unnamed_column(binder.new_id(), Type::INT8);
    let mut grouping = Grouping { keys: shape.grouping.keys.clone(), ..Grouping::default() };
    if shape.sums.is_some() {
        grouping.keys.push((binder.new_id(), sign.expr()));
        grouping.aggregates.clone_from(&shape.grouping.aggregates);
    }
    let mut over_changes = grouped(shape.select.from.clone(), shape.select.filter.clone(), grouping);
    over_changes.walk_mut(&mut |node| {
        match node {
            NodeMut::Relation(relation) if relation.id == changed => {
                relation.source = Source::Ephemeral(STAGED);
                relation.columns.retain(|column| shape.read.contains(&column.id));
                relation.columns.push(sign.clone());
            }
            NodeMut::Relation(relation) if let Some(rows) = old_rows.get(&relation.id) => relation.source = Source::Ephemeral(rows.number),
            _ => {}
        }
        true
    });
    query_of(binder, over_changes)
}

/// Builds a SELECT that returns the keys and then the aggregates of a grouping.
fn grouped(from: Vec<FromItem>, filter: Option<Expr>, grouping: Grouping) -> Select {
    let keys = grouping.keys.iter().map(|(id, key)| Expr::column(*id, key.ty));
    let targets = keys.chain(grouping.aggregates.iter().map(|(id, aggregate)| Expr::column(*id, aggregate.ty))).collect();
    Select { from, filter, grouping: Some(grouping), targets, ..Select::default() }
}

/// Creates a relation over the rows of `changes`.
fn change_rows(binder: &mut Binder<'_>, shape: &Shape, changes: &GroupChanges) -> Relation {
    let parts = shape.grouping.aggregates.iter().map(|(_, aggregate)| aggregate.ty);
    let signed_parts = std::iter::once(Type::INT8).chain(parts).filter(|_| shape.sums.is_some());
    let columns = new_columns(binder, shape.grouping.keys.iter().map(|(_, key)| key.ty).chain(signed_parts));
    Relation { columns, ..binder.new_relation("rows", vec![], Source::Ephemeral(changes.rows)) }
}

/// Creates a relation with one row for each changed group: its keys, and for a view of sums the `numeric` difference of each aggregate.
fn changed_groups(binder: &mut Binder<'_>, shape: &Shape, changes: &GroupChanges) -> Result<Relation, SqlError> {
    let rows = change_rows(binder, shape, changes);
    let (keys, signed_parts) = rows.columns.split_at(shape.key_columns.len());
    let mut grouping = Grouping { keys: keys.iter().map(|key| (binder.new_id(), key.expr())).collect(), ..Grouping::default() };
    if let [sign, parts @ ..] = signed_parts {
        let sum = builtins::function("sum", &[Type::NUMERIC]).ok_or_else(|| SqlError::internal("there is no sum of numeric"))?;
        for part in parts {
            let value = binder.cast(part.expr(), Type::NUMERIC)?;
            let call = Call::new(Function::Builtin(sum), vec![binary(binder, value, "*", sign.expr())?]);
            let total = Aggregate { call, ty: Type::NUMERIC, distinct: false, order: vec![], filter: None, ignores_nulls: false };
            grouping.aggregates.push((binder.new_id(), total));
        }
    }
    let query = query_of(binder, grouped(vec![from_item(rows)], None, grouping));
    Ok(derived(binder, query, None))
}

/// Builds the condition that `keys` are those of a changed group. It uses `=` where no NULL has to match, because scans prune by that.
fn in_group(binder: &mut Binder<'_>, keys: Vec<Expr>, groups: &Relation, changes: &GroupChanges) -> Result<Expr, SqlError> {
    let mut conditions = vec![];
    for ((key, changed), has_nulls) in keys.into_iter().zip(&groups.columns).zip(&changes.has_nulls) {
        conditions.push(if *has_nulls { not_distinct(binder, key, changed.expr())? } else { binary(binder, key, "=", changed.expr())? });
    }
    Ok(Expr::and(conditions))
}

fn stored_keys(shape: &Shape, stored: &Relation) -> Vec<Expr> {
    shape.key_columns.iter().map(|at| stored.columns[*at].expr()).collect()
}

/// Creates a relation with the view's rows in the changed groups: the view's columns, and then the row id.
fn touched_rows(binder: &mut Binder<'_>, shape: &Shape, table: &Arc<TableDef>, changes: &GroupChanges) -> Result<Relation, SqlError> {
    let (rows, stored) = (change_rows(binder, shape, changes), stored_rows(binder, table));
    let is_changed = in_group(binder, stored_keys(shape, &stored), &rows, changes)?;
    let targets = stored.columns.iter().map(Column::expr).chain([stored.hidden(HiddenColumn::RowId)]).collect();
    let is_touched = exists(binder, rows, is_changed);
    // OFFSET keeps the subquery apart, so that a join builds its hash table from these rows and not from the whole view.
    let query = Query { offset: Some(Expr::integer(0, Type::INT8)), ..select(binder, targets, vec![stored], Some(is_touched)) };
    Ok(derived(binder, query, None))
}

/// Builds the query for the ids of all the view's rows.
pub(super) fn all_row_ids(binder: &mut Binder<'_>, table: &Arc<TableDef>) -> Query {
    let stored = stored_rows(binder, table);
    select(binder, vec![stored.hidden(HiddenColumn::RowId)], vec![stored], None)
}

/// Builds the queries for the ids of the view's rows in the changed groups, and for the new rows of these groups.
pub(super) fn recomputed_groups(
    binder: &mut Binder<'_>,
    shape: &Shape,
    table: &Arc<TableDef>,
    changes: &GroupChanges,
) -> Result<[Query; 2], SqlError> {
    let (groups, stored) = (changed_groups(binder, shape, changes)?, stored_rows(binder, table));
    let is_outdated = in_group(binder, stored_keys(shape, &stored), &groups, changes)?;
    let outdated = select(binder, vec![stored.hidden(HiddenColumn::RowId)], vec![groups.clone(), stored], Some(is_outdated));
    let is_touched = in_group(binder, shape.grouping.keys.iter().map(|(_, key)| key.clone()).collect(), &groups, changes)?;
    let mut narrowed = shape.select.clone();
    narrowed.filter = Some(Expr::and(narrowed.filter.take().into_iter().chain([is_touched]).collect()));
    narrowed.from.push(from_item(groups));
    Ok([outdated, query_of(binder, narrowed)])
}

/// Builds the query that adds the differences to the view's rows. For each group that differs it returns the id of the old row or NULL,
/// whether the group still exists, whether a sum is NaN, and then the new row.
pub(super) fn added_sums(
    binder: &mut Binder<'_>,
    (shape, sums): (&Shape, &Sums),
    (table, catalog): (&Arc<TableDef>, &Catalog),
    changes: &GroupChanges,
) -> Result<Query, SqlError> {
    let (groups, stored) = (changed_groups(binder, shape, changes)?, touched_rows(binder, shape, table, changes)?);
    let (keys, differences) = groups.columns.split_at(shape.key_columns.len());
    let zero = binder.cast(Expr::integer(0, Type::INT4), Type::NUMERIC)?;
    let or_zero = |value: Expr| Expr::new(ExprKind::Choice(Choice::Coalesce, vec![value, zero.clone()]), Type::NUMERIC);
    let (mut totals, mut differs, mut is_nan) = (vec![], vec![], vec![]);
    for (difference, at) in differences.iter().zip(&sums.columns) {
        let old = binder.cast(stored.columns[*at].expr(), Type::NUMERIC)?;
        let total = binary(binder, or_zero(old), "+", or_zero(difference.expr()))?;
        differs.push(binary(binder, difference.expr(), "<>", zero.clone())?);
        if stored.columns[*at].ty.is(Type::NUMERIC) {
            is_nan.push(binary(binder, total.clone(), "=", Expr::text("NaN", Type::NUMERIC))?);
        }
        totals.push(total);
    }
    let mut values: HashMap<Id, Expr> = shape.grouping.keys.iter().map(|(id, _)| *id).zip(keys.iter().map(Column::expr)).collect();
    for (at, (id, _)) in shape.grouping.aggregates.iter().enumerate() {
        let ty = Type::of_column(&table.columns[sums.columns[at]], catalog);
        let total = binder.cast(totals[at].clone(), ty)?;
        let value = match sums.counts[at] {
            Some(count) => case(vec![[binary(binder, totals[count].clone(), ">", zero.clone())?, total]], ty),
            None => total,
        };
        values.insert(*id, value);
    }
    // Without GROUP BY the view has its one row also when the tables have none.
    let has_rows = if keys.is_empty() { Expr::boolean(true) } else { binary(binder, totals[sums.rows].clone(), ">", zero.clone())? };
    let leading: [Expr; LEADING_COLUMNS] = [stored.columns[table.columns.len()].expr(), has_rows, Expr::or(is_nan)];
    let targets = leading.into_iter().chain(shape.select.targets.iter().map(|target| target.with_columns(&values))).collect();
    let condition = Some(in_group(binder, stored_keys(shape, &stored), &groups, changes)?);
    let join = Join { kind: JoinKind::Left, left: from_item(groups), right: from_item(stored), condition, using: vec![] };
    let from = vec![FromItem::Join(Box::new(join))];
    Ok(query_of(binder, Select { from, filter: Some(Expr::or(differs)), targets, ..Select::default() }))
}
