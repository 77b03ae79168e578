//! An UPDATE or DELETE at READ COMMITTED that has found rows which another transaction has changed since.
//!
//! As in PostgreSQL, the statement continues with the new versions of those rows, if they still satisfy its condition, and sees everything
//! else as before. It changes the other rows first. Then it runs its query again over the table's newer rows, and keeps the rows that have
//! the key of a changed row. If a key is gone, or the table has no key, any newer row may be the new version, so all newer rows that
//! satisfy the condition count.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Change, Expr, HiddenColumn, Relation};
use quire_binder::{Binder, Type};
use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{LockMode, LockName, RowId};

use crate::SqlError;
use crate::dml::batches::change_locks::{lock_found_rows, lock_or_find_changed};
use crate::dml::batches::changed_rows::{row_ids, table_rows};
use crate::dml::batches::found_rows::{Batches, QueryProgress, find_rows};
use crate::dml::batches::part_changes::change_for_part;
use crate::dml::batches::table_writer::WriteTarget;
use crate::dml::own_queries::{binary, compose};
use crate::dml::triggers::firing::filter_rows;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::key_locks::key_names;
use crate::transaction::locks::row_locks::concurrent;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The state with which an UPDATE or DELETE finds the new versions of concurrently changed rows.
pub(crate) struct NewerVersions {
    /// The UPDATE or DELETE, whose query ran in `scope`. Its target is the table, or a partitioned table above it.
    statement: Arc<Change>,
    scope: Scope,
    /// The rows that an UPDATE or DELETE has found and that another transaction has changed since, in the table's schema.
    changed: Vec<RecordBatch>,
    /// The keys of the concurrently changed rows, which filter the result when an UPDATE or DELETE repeats its query; `None` if all rows of
    /// the result count.
    wanted: Option<HashSet<LockName>>,
}

impl NewerVersions {
    pub(crate) fn new(statement: Arc<Change>, scope: Scope) -> NewerVersions {
        NewerVersions { statement, scope, changed: vec![], wanted: None }
    }
}

/// Builds the predicate that a row of `rows` is committed and has a row id of at least `from`.
pub(crate) fn is_newer(binder: &mut Binder<'_>, rows: &Relation, from: RowId) -> Result<Expr, SqlError> {
    let mut compared = |operator, id: u64| binary(binder, rows.hidden(HiddenColumn::RowId), operator, Expr::integer(id as i64, Type::INT8));
    Ok(Expr::and(vec![compared(">=", from.0)?, compared("<", OWN_SEGMENT_ROWS)?]))
}

/// Locks the rows of a query batch (row id, the table's columns, values), and returns the rows that can be changed now. A concurrently
/// changed row is recorded in `newer`, or restarts the statement if `newer` is `None`.
pub(super) async fn lock_batch(
    cx: &StatementContext,
    target: &WriteTarget,
    (mut found, mode): (RecordBatch, LockMode),
    newer: Option<&mut NewerVersions>,
    transaction: &Transaction,
) -> Result<RecordBatch, SqlError> {
    let table = &target.table;
    let rows_of = |found: &RecordBatch| table_rows(&table.arrow_schema_nullable(), found.columns()[1..=table.columns.len()].to_vec());
    let Some(newer) = newer else {
        return lock_found_rows(cx, target, (&row_ids(&found, 0), &rows_of(&found)?), mode, transaction).await.map(|()| found);
    };
    if let (Some(wanted), Some(key)) = (&newer.wanted, target.row_key()) {
        let names = key_names(table.id, key, &key.project(&rows_of(&found)?)?)?;
        found = filter_rows(&found, &names.iter().map(|name| Some(wanted.contains(name))).collect())?;
    }
    let rows = rows_of(&found)?;
    let changed = lock_or_find_changed(cx, target, (&row_ids(&found, 0), &rows), mode, transaction).await?;
    if changed.is_empty() {
        return Ok(found);
    }
    let places =
        |is_changed| (0..found.num_rows()).map(|place| Some(changed.binary_search(&place).is_ok() == is_changed)).collect::<BooleanArray>();
    cx.engine.held_rows.push(&mut newer.changed, filter_rows(&rows, &places(true))?)?;
    filter_rows(&found, &places(false))
}

/// Starts the query for the new versions of concurrently changed rows. Returns `None` if no row was changed.
pub(super) async fn find_newer_versions(
    cx: &mut StatementContext,
    target: &WriteTarget,
    newer: &mut NewerVersions,
    transaction: &mut Transaction,
) -> Result<Option<Batches>, SqlError> {
    let (table, changed) = (&target.table, std::mem::take(&mut newer.changed));
    let before = newer.scope.target_view.take();
    let Some(first) = changed.first() else {
        if before.is_some() {
            cx.cell.set(newer.scope.clone());
        }
        return Ok(None);
    };
    let view = newer.scope.newest_view([table.id])?;
    newer.wanted = None;
    if let Some(key) = target.row_key() {
        let keys = key.distinct(&key.project(&concat_batches(&first.schema(), &changed).map_err(arrow_error)?)?)?;
        let rows = transaction.key_rows_in(&view, table, &cx.engine.source).await?;
        if !key.present(&keys, &rows, &cx.engine.source).await?.contains(&false) {
            newer.wanted = Some(key_names(table.id, key, &keys)?.into_iter().collect());
        }
    }
    if newer.wanted.is_none() && table.is_partition() {
        // A row may have moved to a partition that the statement has passed.
        return Err(transaction.locks().restart(concurrent("update")));
    }
    let from = before.as_ref().unwrap_or(&newer.scope.view).tables.get(&table.id).map(|rows| rows.next_row_id).unwrap_or_default();
    let mut again = match newer.statement.table().id == table.id {
        true => newer.statement.as_ref().clone(),
        false => Arc::unwrap_or_clone(change_for_part(&newer.statement, table, &newer.scope.catalog)?),
    };
    let is_newer = compose(cx, |binder| is_newer(binder, &again.target, from))?;
    again.filter = Some(Expr::and(std::iter::once(is_newer).chain(again.filter.take()).collect()));
    newer.scope.target_view = Some(view);
    cx.cell.set(newer.scope.clone());
    // EXPLAIN ANALYZE shows the statement's own plan.
    let plan = cx.work.plan.take();
    let found = find_rows(cx, &again, QueryProgress::NotRun, transaction).await?;
    cx.work.plan = plan;
    Ok(Some(found))
}
