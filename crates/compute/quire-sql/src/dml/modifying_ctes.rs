//! Runs a statement that changes rows, with the changes in its WITH: `WITH gone AS (DELETE … RETURNING *) INSERT … SELECT … FROM gone`.
//!
//! As in PostgreSQL, all parts see the tables as they were before the statement, and see each other's rows only through RETURNING. The
//! parts run in order, each to completion, and their results are buffered in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use quire_binder::tree::walk::Node;
use quire_binder::tree::{Action, Body, Change, Column, Cte, Expr, Id, Query, Select, Source, Statement};
use quire_error::sqlstate;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::dml::batches::changed_partitions::{change_parts, merge_parts};
use crate::dml::batches::found_rows::QueryProgress;
use crate::dml::batches::varying_queries::{count_nodes, cte_statement, run_varying_subqueries, varies};
use crate::dml::new_ids::{NewIds, returns_new_places};
use crate::dml::own_queries::{hold_rows, read_ctes, redirecting, stage};
use crate::dml::response::{Response, change_result};
use crate::dml::returning::{ChangeOutcome, returned_rows};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;

use crate::dml::batches::change_queries::change_query;
use crate::dml::batches::insert::run_insert;
use crate::dml::batches::merge::merge;
use crate::dml::batches::update_delete::change_rows;
use crate::dml::change_kinds::has_parts;
use crate::dml::statement_end::{begin_parts, end_parts};
use crate::dml::write_context::WriteContext;
use crate::transaction::state::Transaction;

/// A part of a data-modifying statement as EXPLAIN shows it: a WITH query or the main statement.
pub(crate) struct OutlinePart {
    /// The operation and table name of an INSERT, UPDATE, DELETE or MERGE, from [`heading`]; `None` for the statement's main query.
    pub(crate) change: Option<(&'static str, String)>,
    /// The query that computes or finds the rows of this WITH query or main statement; `None` for an INSERT of only defaults.
    pub(crate) query: Option<Query>,
}

/// The WITH queries and the main statement of a data-modifying statement that have not run yet.
pub(crate) struct RemainingParts {
    parts: VecDeque<Cte>,
    /// The earlier WITH queries that do not run by themselves, but within each part that reads them.
    plain: Vec<Cte>,
    main: Statement,
}

/// Whether a statement is an INSERT, UPDATE, DELETE or MERGE, or has one in its WITH.
pub(crate) fn changes_rows(statement: &Statement) -> bool {
    match statement {
        Statement::Change(_) => true,
        Statement::Query(query) => query.with.iter().any(|cte| matches!(cte.statement, Statement::Change(_))),
    }
}

/// Returns the operation and the table name by which EXPLAIN labels an INSERT, UPDATE, DELETE or MERGE.
pub(crate) fn heading(change: &Change) -> (&'static str, String) {
    let operation = match change.action {
        Action::Insert(..) => "Insert",
        Action::Update(_) => "Update",
        Action::Delete => "Delete",
        Action::Merge(_) => "Merge",
    };
    (operation, change.table().name.clone())
}

/// Runs an INSERT, UPDATE, DELETE or MERGE, or a query that has one in its WITH.
pub(crate) async fn run_change(cx: &mut WriteContext, statement: Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let statement = match statement {
        Statement::Change(change) if change.with.is_empty() => {
            let written = Box::pin(run_table_change(cx, *change, transaction)).await?;
            return Ok(change_result(cx, written));
        }
        statement => statement,
    };
    let (scope, parts) = (cx.cell.get(), begin_parts(cx));
    // Each part finds rows by their current ids, which must stay valid.
    let _pin = transaction.pin_ids(None);
    let response = Box::pin(run_parts(cx, RemainingParts::of(statement), transaction)).await?;
    Box::pin(end_parts(cx, parts, transaction)).await?;
    // The response's rows are still to be computed.
    cx.cell.set(scope);
    Ok(response)
}

async fn run_parts(cx: &mut WriteContext, mut remaining: RemainingParts, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let (scope, mut kept) = (cx.cell.get(), vec![]);
    while let Some((id, part)) = remaining.next_part(cx)? {
        let rows = match part {
            Statement::Change(change) => Box::pin(run_table_change(cx, *change, transaction)).await?.returned,
            Statement::Query(query) => Some((query.columns.clone(), Box::pin(hold_rows(cx, *query, transaction)).await?)),
        };
        cx.cell.set(scope.clone());
        let Some((columns, rows)) = rows else { continue };
        if rows.is_empty() {
            remaining.redirect(id, &null_row(&columns, Some(Expr::boolean(false))));
            continue;
        }
        let rows = stage(cx, &rows)?;
        remaining.redirect(id, &Source::Ephemeral(rows.number));
        kept.push(rows);
    }
    match remaining.into_main() {
        Statement::Change(change) => {
            let written = Box::pin(run_table_change(cx, *change, transaction)).await?;
            Ok(change_result(cx, written))
        }
        Statement::Query(query) => {
            let planned = query::plan(&cx.context, &cx.cell, *query).await?;
            let (plan, stream) = Box::pin(cx.start(&planned, transaction)).await?;
            cx.work.plan = Some(plan);
            Ok(Response::Rows(cx.rows(planned.columns, stream, "SELECT", true)))
        }
    }
}

/// Returns a data-modifying statement's WITH queries and main statement for EXPLAIN, in execution order. One row of NULLs stands in for the
/// result of each write.
pub(crate) fn outline(cx: &StatementContext, statement: Statement) -> Result<Vec<OutlinePart>, SqlError> {
    let (mut remaining, mut plain, mut outline) = (RemainingParts::of(statement), Vec::<Cte>::new(), vec![]);
    while let Some(part) = remaining.parts.pop_front() {
        let Statement::Change(change) = &part.statement else {
            plain.push(part);
            continue;
        };
        remaining.redirect(part.id, &null_row(change.columns().unwrap_or_default(), None));
        outline.push(outline_part(cx, change, &plain)?);
    }
    outline.push(match remaining.main {
        Statement::Change(change) => outline_part(cx, &change, &plain)?,
        Statement::Query(query) => OutlinePart { change: None, query: Some(Query { with: plain, ..*query }) },
    });
    Ok(outline)
}

fn outline_part(cx: &StatementContext, change: &Change, before: &[Cte]) -> Result<OutlinePart, SqlError> {
    let mut query = change_query(cx, change)?;
    query.with.splice(..0, before.iter().cloned());
    Ok(OutlinePart { change: Some(heading(change)), query: Some(query).filter(|query| !query.columns.is_empty()) })
}

/// Runs an INSERT, UPDATE, DELETE or MERGE that has no data-modifying query in its WITH.
pub(crate) async fn run_table_change(
    cx: &mut WriteContext,
    change: Change,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let _pin = transaction.pin_ids(None);
    Box::pin(change_found_rows(cx, change, QueryProgress::NotRun, transaction)).await
}

/// Runs one INSERT, UPDATE, DELETE or MERGE in batches and computes its RETURNING. `found` may hold the rows of its query already.
pub(super) async fn change_found_rows(
    cx: &mut WriteContext,
    mut change: Change,
    found: QueryProgress,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let (scope, is_in_parts) = (change.returning.is_some().then(|| cx.cell.get()), has_parts(&change));
    let _kept = if is_in_parts && !matches!(found, QueryProgress::Rows(_)) {
        Box::pin(run_varying_subqueries(cx, &mut change, transaction)).await?
    } else {
        vec![]
    };
    let found = found.staged_if_needed(cx, &change)?;
    let change = Arc::new(change);
    let new_ids = returns_new_places(&change).then(|| ids_to_show(cx, &change, transaction)).transpose()?;
    let mut written = match &change.action {
        Action::Insert(insert, _) => Box::pin(run_insert(cx, &change, insert, found, transaction)).await?,
        Action::Merge(clauses) if is_in_parts => Box::pin(merge_parts(cx, &change, clauses, found, transaction)).await?,
        Action::Merge(_) => Box::pin(merge(cx, &change, found, None, transaction)).await?,
        _ if is_in_parts => Box::pin(change_parts(cx, &change, &found, transaction)).await?,
        _ => Box::pin(change_rows(cx, change.clone(), found, None, transaction)).await?,
    };
    if let Some(new_ids) = new_ids {
        let unknown = || no_place("The statement has written too many rows, or a trigger or function has written to the same table.");
        written.new_ids = new_ids.of_written(written.count, transaction).ok_or_else(unknown)?.collect();
        if let Some(write) = transaction.existing_write(change.table().id) {
            write.keeps_ids = true;
        }
    }
    if let (Some(returning), Some(scope)) = (&change.returning, scope) {
        // Subqueries see the tables as they were before the change.
        cx.cell.set(scope);
        let rows = Box::pin(returned_rows(cx, (&change, returning), &mut written, transaction)).await?;
        written.returned = Some((returning.columns.clone(), rows));
    }
    Ok(written)
}

/// Prepares to find the ids of the rows whose `ctid` a statement returns. Fails if the commit would outdate them before anything could use
/// them.
fn ids_to_show(cx: &StatementContext, change: &Change, transaction: &Transaction) -> Result<NewIds, SqlError> {
    let table = change.table();
    if table.schema != TEMP_SCHEMA && !cx.is_in_block && cx.depth == 0 {
        return Err(no_place("The ctid of a new row changes at the commit, so it is returned only in a transaction block."));
    }
    Ok(NewIds::from_now(table.id, transaction))
}

fn no_place(detail: &'static str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot retrieve a system column in this context").with_detail(detail)
}

impl RemainingParts {
    pub(super) fn of(mut main: Statement) -> RemainingParts {
        RemainingParts { parts: std::mem::take(with_of(&mut main)).into(), plain: vec![], main }
    }

    /// Takes the next WITH query that has to run by itself: a change, or a query whose rows would vary between its readers. Returns its id
    /// and a statement that includes the plain WITH queries that it reads.
    pub(super) fn next_part(&mut self, cx: &StatementContext) -> Result<Option<(Id, Statement)>, SqlError> {
        while let Some(part) = self.parts.pop_front() {
            if matches!(part.statement, Statement::Change(_)) || self.would_vary(&part) {
                let id = part.id;
                return Ok(Some((id, completed(cte_statement(cx, part, &self.plain)?, &self.plain))));
            }
            self.plain.push(part);
        }
        Ok(None)
    }

    /// Returns the main statement with the plain WITH queries that it reads. All other parts must have been taken.
    pub(super) fn into_main(self) -> Statement {
        completed(self.main, &self.plain)
    }

    /// Replaces the references to a WITH query by `source`, in the main statement and the WITH queries that have not run yet.
    pub(super) fn redirect(&mut self, cte: Id, source: &Source) {
        for statement in self.parts.iter_mut().map(|part| &mut part.statement).chain([&mut self.main]) {
            statement.walk_mut(&mut redirecting(&Source::Cte(cte), source));
        }
    }

    /// Whether a WITH query is volatile or locks rows (see [`varies`]) and may run more than once. A reference counts twice if its own
    /// statement may run several times.
    fn would_vary(&self, cte: &Cte) -> bool {
        let reads = |node: Node<'_>| matches!(node, Node::Relation(relation) if relation.source == Source::Cte(cte.id));
        let runs = |statement: &Statement, is_main: bool| {
            let is_repeated = if let Statement::Change(change) = statement { has_parts(change) } else { !is_main };
            count_nodes(&|visit| statement.walk(visit), &reads) * if is_repeated { 2 } else { 1 }
        };
        count_nodes(&|visit| cte.walk(visit), &varies) > 0
            && self.parts.iter().map(|part| runs(&part.statement, false)).sum::<usize>() + runs(&self.main, true) > 1
    }
}

fn with_of(statement: &mut Statement) -> &mut Vec<Cte> {
    match statement {
        Statement::Query(query) => &mut query.with,
        Statement::Change(change) => &mut change.with,
    }
}

/// Adds to a statement those of the WITH queries `before` that it reads.
fn completed(mut statement: Statement, before: &[Cte]) -> Statement {
    let read = read_ctes(before, &|visit| statement.walk(visit));
    with_of(&mut statement).splice(..0, read);
    statement
}

/// Builds a subquery that selects a NULL for each column.
fn null_row(columns: &[Column], filter: Option<Expr>) -> Source {
    let select = Select { targets: columns.iter().map(|column| Expr::null(column.ty)).collect(), filter, ..Select::default() };
    Source::Subquery(Box::new(Query::new(Body::Select(Box::new(select)), columns.to_vec())))
}
