//! The query of a change: it computes the new rows of an INSERT, or finds the rows that UPDATE, DELETE or MERGE changes.
//!
//! DataFusion never sees a change, only this query. So every shape of WHERE, FROM and subquery that a SELECT may have works here too.

use quire_binder::tree::{
    Action, Assignments, Body, Change, Column, Expr, ExprKind, FromItem, HiddenColumn, Id, Insert, Join, JoinKind, MatchKind, MergeAction,
    MergeClause, Query, Source, Test,
};
use quire_binder::{Binder, Type};

use crate::SqlError;
use crate::dml::own_queries::{
    Layers, binary, case, columns_read, compose_after, derived, from_item, guarded, id_and_columns, new_columns, select, unnamed_column,
};
use crate::planner::statement_context::StatementContext;

/// Builds the query that computes a statement's new rows, or finds the rows to change. Its columns are:
///
/// - INSERT: the values of the listed columns.
/// - UPDATE and DELETE: the row id, the table's columns, SET's values, the [`joined_columns`].
/// - MERGE: the row id (NULL without a match), the table's columns, the index of the clause that applies, each clause's values, the
///   [`joined_columns`].
pub(crate) fn change_query(cx: &StatementContext, change: &Change) -> Result<Query, SqlError> {
    query_ending_with(cx, change, None)
}

/// Builds the [`change_query`] of an UPDATE, DELETE or MERGE, with the `tableoid` of the target's row as a further, last column.
pub(crate) fn change_query_with_tables(cx: &StatementContext, change: &Change) -> Result<Query, SqlError> {
    query_ending_with(cx, change, Some(change.target.hidden(HiddenColumn::TableOid)))
}

fn query_ending_with(cx: &StatementContext, change: &Change, last: Option<Expr>) -> Result<Query, SqlError> {
    let mut query = compose_after(cx, change.next_id, |binder| match &change.action {
        Action::Insert(insert, _) => Ok(new_rows(binder, insert)),
        Action::Update(set) => Ok(found_rows(binder, change, set, last)),
        Action::Delete => Ok(found_rows(binder, change, &Assignments::default(), last)),
        Action::Merge(clauses) => merged_rows(binder, change, clauses, last),
    })?;
    query.with.splice(..0, change.with.iter().cloned());
    Ok(query)
}

/// Builds the [`change_query`] of a DELETE from a table, with only the table's columns at `positions`.
pub(super) fn delete_query(cx: &StatementContext, change: &Change, positions: &[usize]) -> Result<Query, SqlError> {
    let mut targets = vec![change.target.hidden(HiddenColumn::RowId)];
    targets.extend(positions.iter().map(|position| change.target.columns[*position].expr()));
    targets.extend(source_columns(change).iter().map(Column::expr));
    targets.extend(change.found_values().iter().map(|(_, value)| value.clone()));
    let mut query = compose_after(cx, change.next_id, |binder| Ok(matching_rows(binder, change, vec![], targets)))?;
    query.with.splice(..0, change.with.iter().cloned());
    Ok(query)
}

/// Builds a query whose only column is the `tableoid` of each row that an UPDATE or DELETE matches.
pub(super) fn table_oid_query(cx: &StatementContext, change: &Change) -> Result<Query, SqlError> {
    let targets = vec![change.target.hidden(HiddenColumn::TableOid)];
    let query = compose_after(cx, change.next_id, |binder| Ok(matching_rows(binder, change, vec![], targets)))?;
    Ok(Query { with: change.with.clone(), ..query })
}

/// Returns the values that RETURNING takes from the statement's query: the columns of FROM or USING that it reads, what it reads of `old`,
/// and `merge_action()`. An INSERT has none.
pub(crate) fn joined_columns(change: &Change) -> Vec<Column> {
    let Some(returning) = change.returning.as_ref().filter(|_| !matches!(change.action, Action::Insert(..))) else { return vec![] };
    let old = returning.found.iter().map(|(id, value)| unnamed_column(*id, value.ty));
    let action = returning.merge_action.map(|id| unnamed_column(id, Type::TEXT));
    source_columns(change).into_iter().chain(old).chain(action).collect()
}

fn source_columns(change: &Change) -> Vec<Column> {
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

fn found_rows(binder: &mut Binder<'_>, change: &Change, set: &Assignments, last: Option<Expr>) -> Query {
    let mut targets = id_and_columns(&change.target);
    targets.extend(set.values.iter().cloned().chain(source_columns(change).iter().map(Column::expr)));
    targets.extend(change.found_values().iter().map(|(_, value)| value.clone()).chain(last));
    matching_rows(binder, change, set.subqueries.clone(), targets)
}

/// Builds a query that selects `targets` from the rows that match a statement's conditions. Each `shared` expression is computed once per
/// row, and the targets read it by its id.
fn matching_rows(binder: &mut Binder<'_>, change: &Change, shared: Vec<(Id, Expr)>, targets: Vec<Expr>) -> Query {
    let (shared, subqueries): (Vec<Id>, Vec<Expr>) = shared.into_iter().unzip();
    let mut layers = target_layers(binder, change, change.filter.iter().cloned().chain(subqueries).chain(targets).collect());
    layers.conditions.extend(change.filter.as_ref().and_then(|_| layers.later.pop_front()));
    layers.from.extend(change.from.iter().cloned());
    layers.finish(binder, shared)
}

/// Begins a query with the target's rows that the statement's views show. The rest of the query has yet to compute `later`.
fn target_layers(binder: &mut Binder<'_>, change: &Change, later: Vec<Expr>) -> Layers {
    let later = change.views.iter().flat_map(|(_, condition)| condition).cloned().chain(later).collect();
    let mut layers = Layers { from: vec![from_item(change.target.clone())], conditions: vec![], later };
    for (view, condition) in &change.views {
        layers.conditions.extend(condition.as_ref().and_then(|_| layers.later.pop_front()));
        if view.options.security_barrier {
            layers.nest(binder, None, Some(view));
        }
    }
    layers
}

/// The columns that are added to the sides of a MERGE's join to show whether a side has a row. They are TRUE, or NULL without a row.
#[derive(Clone, Copy)]
struct SideMarks {
    /// The source's column, which is needed only for WHEN NOT MATCHED BY SOURCE.
    source: Option<Id>,
    /// The target's column, which is needed only for a view. A table has its row id.
    target: Option<Id>,
}

impl SideMarks {
    fn test_target(self, change: &Change, test: Test) -> Expr {
        let mark = self.target.map_or_else(|| change.target.hidden(HiddenColumn::RowId), |id| Expr::column(id, Type::BOOL));
        Expr::new(ExprKind::Is(Box::new(mark), test), Type::BOOL)
    }

    /// Returns the condition under which a clause applies to a row of the join, unless an earlier clause does.
    fn condition(self, change: &Change, clause: &MergeClause) -> Expr {
        let test_source = |test| self.source.map(|id| Expr::new(ExprKind::Is(Box::new(Expr::column(id, Type::BOOL)), test), Type::BOOL));
        let tests = match clause.kind {
            MatchKind::Matched => [Some(self.test_target(change, Test::NotNull)), test_source(Test::NotNull)],
            MatchKind::OnlySource => [Some(self.test_target(change, Test::Null)), None],
            MatchKind::OnlyTarget => [None, test_source(Test::Null)],
        };
        Expr::and(tests.into_iter().flatten().chain(clause.condition.clone()).collect())
    }
}

fn merged_rows(binder: &mut Binder<'_>, change: &Change, clauses: &[MergeClause], last: Option<Expr>) -> Result<Query, SqlError> {
    let has = |kind: MatchKind| clauses.iter().any(|clause| clause.kind == kind);
    let marks = SideMarks {
        source: has(MatchKind::OnlyTarget).then(|| binder.new_id()),
        target: matches!(change.target.source, Source::View(..)).then(|| binder.new_id()),
    };
    let (shared, values) = clause_values(binder, change, clauses, marks)?;
    let constants = marks.target.iter().chain(&marks.source).map(|_| Expr::boolean(true));
    let mut layers = target_layers(binder, change, constants.chain(change.filter.clone()).chain(values).chain(last).collect());
    // A row that a view hides is not matched, so the view's condition applies before the join.
    if marks.target.is_some() || !layers.conditions.is_empty() {
        layers.nest(binder, marks.target, None);
    }
    let right = std::mem::replace(&mut layers.from, change.from.clone()).remove(0);
    if marks.source.is_some() {
        layers.nest(binder, marks.source, None);
    }
    let kind = match (has(MatchKind::OnlySource), has(MatchKind::OnlyTarget)) {
        (false, false) => JoinKind::Inner,
        (true, false) => JoinKind::Left,
        (false, true) => JoinKind::Right,
        (true, true) => JoinKind::Full,
    };
    let (left, condition) = (layers.from.remove(0), change.filter.as_ref().and_then(|_| layers.later.pop_front()));
    layers.from.push(FromItem::Join(Box::new(Join { kind, left, right, condition, using: vec![] })));
    Ok(layers.finish(binder, shared))
}

/// Returns what a MERGE computes from each row of its join: one expression for each returned id, by which later expressions read it, and
/// then the columns of the statement's query.
fn clause_values(
    binder: &mut Binder<'_>,
    change: &Change,
    clauses: &[MergeClause],
    marks: SideMarks,
) -> Result<(Vec<Id>, Vec<Expr>), SqlError> {
    let branch = |(clause, place): (&MergeClause, i64)| [marks.condition(change, clause), Expr::integer(place, Type::INT8)];
    let id = binder.new_id();
    let (chosen, mut shared) = (Expr::column(id, Type::INT8), vec![(id, case(clauses.iter().zip(0..).map(branch).collect(), Type::INT8))]);
    let (mut targets, mut actions) = (id_and_columns(&change.target), vec![]);
    targets.push(chosen.clone());
    for (clause, place) in clauses.iter().zip(0..) {
        let applies = binary(binder, chosen.clone(), "=", Expr::integer(place, Type::INT8))?;
        if let MergeAction::Update(set) = &clause.action {
            shared.extend(set.subqueries.iter().map(|(id, subquery)| (*id, guarded(&applies, subquery))));
        }
        targets.extend(merged_values(&clause.action).iter().map(|value| guarded(&applies, value)));
        let word = match clause.action {
            MergeAction::Insert(_) => "INSERT",
            MergeAction::Update(_) => "UPDATE",
            MergeAction::Delete => "DELETE",
            MergeAction::Nothing => "NOTHING",
        };
        actions.push([applies, Expr::text(word, Type::TEXT)]);
    }
    if let Some(returning) = &change.returning {
        targets.extend(source_columns(change).iter().map(Column::expr));
        // A view's column may be a constant, which the outer join would not make NULL.
        let is_found = marks.test_target(change, Test::NotNull);
        targets.extend(returning.found.iter().map(|(_, value)| case(vec![[is_found.clone(), value.clone()]], value.ty)));
        targets.extend(returning.merge_action.map(|_| case(actions, Type::TEXT)));
    }
    let (ids, values): (Vec<Id>, Vec<Expr>) = shared.into_iter().unzip();
    Ok((ids, values.into_iter().chain(targets).collect()))
}
