//! The query of a change: it computes the new rows of an INSERT, or finds the rows that UPDATE, DELETE or MERGE changes.
//!
//! DataFusion never sees a change, only this query. So every shape of WHERE, FROM and subquery that a SELECT may have works here too.

use quire_binder::tree::{
    Action, Assignments, Body, Change, Column, Expr, ExprKind, FromItem, HiddenColumn, Id, Insert, Join, JoinKind, MergeAction,
    MergeClause, Query, Test,
};
use quire_binder::{Binder, Type};

use crate::SqlError;
use crate::dml::own_queries::{
    Layers, binary, case, columns_read, compose_after, derived, from_item, guarded, id_and_columns, new_columns, select,
};
use crate::planner::statement_context::StatementContext;

/// Builds the query that computes a statement's new rows, or finds the rows to change. Its columns are:
///
/// - INSERT: the values of the listed columns.
/// - UPDATE and DELETE: the row id, the table's columns, SET's values, the [`joined_columns`].
/// - MERGE: the row id (NULL without a match), the table's columns, the index of the clause that applies, each clause's values.
pub(crate) fn change_query(cx: &StatementContext, change: &Change) -> Result<Query, SqlError> {
    let mut query = compose_after(cx, change.next_id, |binder| match &change.action {
        Action::Insert(insert, _) => Ok(new_rows(binder, insert)),
        Action::Update(set) => Ok(found_rows(binder, change, set)),
        Action::Delete => Ok(found_rows(binder, change, &Assignments::default())),
        Action::Merge(clauses) => merged_rows(binder, change, clauses),
    })?;
    query.with.splice(..0, change.with.iter().cloned());
    Ok(query)
}

/// Builds a query whose only column is the `tableoid` of each row that an UPDATE or DELETE matches.
pub(super) fn table_oid_query(cx: &StatementContext, change: &Change) -> Result<Query, SqlError> {
    let targets = vec![change.target.hidden(HiddenColumn::TableOid)];
    let query = compose_after(cx, change.next_id, |binder| Ok(matching_rows(binder, change, vec![], targets)))?;
    Ok(Query { with: change.with.clone(), ..query })
}

/// Returns the columns of an UPDATE's FROM or a DELETE's USING that RETURNING reads.
pub(crate) fn joined_columns(change: &Change) -> Vec<Column> {
    change.returning.as_ref().map_or(vec![], |returning| columns_read(&returning.values, &change.from))
}

/// Returns the expressions that a MERGE clause inserts or assigns.
pub(crate) fn merged_values(action: &MergeAction) -> &[Expr] {
    match action {
        MergeAction::Insert(insert) => &insert.rows[0],
        MergeAction::Update(set) => &set.values,
        MergeAction::Delete | MergeAction::Nothing => &[],
    }
}

fn new_rows(binder: &mut Binder<'_>, insert: &Insert) -> Query {
    let first = &insert.rows[0];
    match insert.query.as_deref() {
        None if insert.rows.len() == 1 || first.is_empty() => select(binder, first.clone(), vec![], None),
        None => Query::new(Body::Values(insert.rows.clone()), new_columns(binder, first.iter().map(|value| value.ty))),
        Some(query) if first.iter().map(Expr::as_column).eq(query.columns.iter().map(|column| Some(column.id))) => query.clone(),
        Some(query) => {
            let rows = derived(binder, query.clone(), None);
            let values = query.columns.iter().map(|column| column.id).zip(rows.columns.iter().map(Column::expr)).collect();
            select(binder, first.iter().map(|value| value.with_columns(&values)).collect(), vec![rows], None)
        }
    }
}

fn found_rows(binder: &mut Binder<'_>, change: &Change, set: &Assignments) -> Query {
    let mut targets = id_and_columns(&change.target);
    targets.extend(set.values.iter().cloned().chain(joined_columns(change).iter().map(Column::expr)));
    matching_rows(binder, change, set.subqueries.clone(), targets)
}

/// Builds a query that selects `targets` from the rows that match a statement's conditions. Each `shared` expression is computed once per
/// row, and the targets read it by its id.
fn matching_rows(binder: &mut Binder<'_>, change: &Change, shared: Vec<(Id, Expr)>, targets: Vec<Expr>) -> Query {
    let conditions = change.views.iter().flat_map(|(_, condition)| condition).chain(&change.filter).cloned();
    let (shared, subqueries): (Vec<Id>, Vec<Expr>) = shared.into_iter().unzip();
    let later = conditions.chain(subqueries).chain(targets).collect();
    let mut layers = Layers { from: vec![from_item(change.target.clone())], conditions: vec![], later };
    for (view, condition) in &change.views {
        layers.conditions.extend(condition.as_ref().and_then(|_| layers.later.pop_front()));
        if view.options.security_barrier {
            layers.nest(binder, None, Some(view));
        }
    }
    layers.conditions.extend(change.filter.as_ref().and_then(|_| layers.later.pop_front()));
    layers.from.extend(change.from.iter().cloned());
    layers.finish(binder, shared)
}

fn merged_rows(binder: &mut Binder<'_>, change: &Change, clauses: &[MergeClause]) -> Result<Query, SqlError> {
    let branch = |(clause, place): (&MergeClause, i64)| {
        let test = if clause.is_matched { Test::NotNull } else { Test::Null };
        let is_of_kind = Expr::new(ExprKind::Is(Box::new(change.target.hidden(HiddenColumn::RowId)), test), Type::BOOL);
        [Expr::and(std::iter::once(is_of_kind).chain(clause.condition.clone()).collect()), Expr::integer(place, Type::INT8)]
    };
    let id = binder.new_id();
    let (chosen, mut shared) = (Expr::column(id, Type::INT8), vec![(id, case(clauses.iter().zip(0..).map(branch).collect(), Type::INT8))]);
    let mut targets = id_and_columns(&change.target);
    targets.push(chosen.clone());
    for (clause, place) in clauses.iter().zip(0..) {
        let applies = binary(binder, chosen.clone(), "=", Expr::integer(place, Type::INT8))?;
        if let MergeAction::Update(set) = &clause.action {
            shared.extend(set.subqueries.iter().map(|(id, subquery)| (*id, guarded(&applies, subquery))));
        }
        targets.extend(merged_values(&clause.action).iter().map(|value| guarded(&applies, value)));
    }
    let kind = if clauses.iter().all(|clause| clause.is_matched) { JoinKind::Inner } else { JoinKind::Left };
    let join = Join {
        kind,
        left: change.from[0].clone(),
        right: from_item(change.target.clone()),
        condition: change.filter.clone(),
        using: vec![],
    };
    let (ids, values): (Vec<Id>, Vec<Expr>) = shared.into_iter().unzip();
    let layers =
        Layers { from: vec![FromItem::Join(Box::new(join))], conditions: vec![], later: values.into_iter().chain(targets).collect() };
    Ok(layers.finish(binder, ids))
}
