//! Changes of a table with partitions or children. Each partition or child is changed separately, as if the statement had named it.
//! The rows of partitions are [found together](super::found_partitions) where that is possible.
//!
//! All parts see the tables as they were before the statement. Rows that an UPDATE moves out of their partition are inserted into the new
//! partition after all parts have run, or immediately if the statement writes row by row. Foreign keys and AFTER triggers wait for the last
//! part.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::LogicalPlan;
use quire_binder::tree::{Action, Change, MatchKind, MergeClause};
use quire_operators::errors::{datafusion_error, scan_error};
use quire_operators::tally::bytes_of_batch;
use quire_table::provider::QuireTable;
use quire_types::{LockMode, TableDef, TableId};
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::dml::batches::change_queries::{change_query, table_oid_query};
use crate::dml::batches::change_start::{StartedChange, WriteIntent, WriteMode, begin_change};
use crate::dml::batches::changed_rows::row_ids;
use crate::dml::batches::found_partitions::{find_in_partitions, lock_ahead};
use crate::dml::batches::found_rows::QueryProgress;
use crate::dml::batches::insert_batches::{RoutedInput, as_parent_rows, in_write_order, insert_in_parts};
use crate::dml::batches::merge::merge;
use crate::dml::batches::new_rows::NewRows;
use crate::dml::batches::on_conflict::insert_on_conflict;
use crate::dml::batches::part_changes::change_for_part;
use crate::dml::batches::partition_rows::{RoutedRows, as_rows_of};
use crate::dml::batches::update_delete::change_rows;
use crate::dml::batches::upserted_rows::Upserted;
use crate::dml::batches::varying_queries::{count_nodes, varies};
use crate::dml::change_kinds::{assignments, conflict_operations, merge_operations};
use crate::dml::query_rows::program_rows;
use crate::dml::returning::{ChangeOutcome, with_joined};
use crate::dml::statement_end::{begin_parts, end_parts, end_triggers};
use crate::dml::write_context::{MovedRows, WriteContext};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// Runs INSERT … ON CONFLICT on a partitioned table, one partition at a time. A row can conflict only with rows of its own partition.
pub(super) async fn insert_on_conflict_in_parts(
    cx: &mut WriteContext,
    change: &Change,
    new: NewRows,
    transaction: &mut Transaction,
) -> Result<Upserted, SqlError> {
    let (table, mut written) = (&change.table(), Upserted::new(change));
    // The parts need only ON CONFLICT, and the statement may have many rows.
    let mut change = change.clone();
    if let Action::Insert(insert, _) = &mut change.action {
        (insert.rows, insert.query) = (vec![], None);
    }
    let is_staged = new.is_staged();
    let (mut input, parts) = RoutedInput::of(cx, table, new, transaction)?;
    let (operations, set) = conflict_operations(&change);
    let intent = WriteIntent { what: "INSERT", table, parts: &parts, operations, set, finds_rows: true, is_staged };
    let StartedChange { triggers, mode } = begin_change(cx, &intent, None, transaction).await?;
    let (statement, view) = (begin_parts(cx), cx.cell.get().view);
    while let Some(spread) = input.next(cx, table, transaction).await? {
        let reached: Vec<TableId> = spread.iter().map(|routed| routed.table.id).collect();
        Box::pin(cx.engine.source.prefetch_deltas(reached, &view)).await.map_err(scan_error)?;
        for RoutedRows { table: part, rows, places } in in_write_order(spread, &mode) {
            let own = change_for_part(&change, &part, transaction.catalog())?;
            let Upserted { rows, origins, old, .. } =
                Box::pin(insert_on_conflict(cx, &own, NewRows::Complete(vec![rows]), Some(mode.clone()), transaction)).await?;
            written.rows.push(as_parent_rows(&rows, &part, table)?);
            if let (Some(all), Some(old)) = (&mut written.old, old) {
                all.push(as_parent_rows(&old, &part, table)?);
            }
            written
                .origins
                .extend(origins.into_iter().map(|(number, has_conflicted)| (u64::from(places.value(number as usize)), has_conflicted)));
        }
    }
    end_triggers(cx, triggers, operations, transaction).await?;
    end_parts(cx, statement, transaction).await?;
    Ok(written)
}

/// Runs an UPDATE or DELETE on each affected partition or child of the target table.
pub(crate) async fn change_parts(
    cx: &mut WriteContext,
    change: &Change,
    progress: &QueryProgress,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let (table, what, scope) = (change.table(), change.command(), cx.cell.get());
    let (operations, set) = assignments(change).map_or(([Operation::Delete], vec![]), |set| ([Operation::Update], set.columns.clone()));
    let found = Box::pin(find_in_partitions(cx, change, progress, transaction)).await?;
    let parts: Vec<Arc<TableDef>> = match &found {
        Some(found) => found.iter().map(|(part, _)| part.clone()).collect(),
        None => {
            let concerned = Box::pin(affected_tables(cx, change, progress, transaction)).await?;
            scope.catalog.with_rows(&table).into_iter().filter(|part| concerned.contains(&part.id)).collect()
        }
    };
    if parts.is_empty() && transaction.has_unidentified_partition(&table, &operations) {
        let concerned = Box::pin(affected_tables(cx, change, &QueryProgress::NeedsPlan, transaction)).await?;
        for part in scope.catalog.with_rows(&table).iter().filter(|part| concerned.contains(&part.id)) {
            transaction.check_replica_identity(part, &operations)?;
        }
    }
    let intent = WriteIntent {
        what,
        table: &table,
        parts: &parts,
        operations: &operations,
        set: &set,
        finds_rows: true,
        is_staged: progress.is_staged(),
    };
    let StartedChange { triggers, mode } = begin_change(cx, &intent, None, transaction).await?;
    let mode = mode.moving_within(&table);
    let all_parts = begin_parts(cx);
    let moved = cx.rows_changing_partition.begin();
    if let Some(found) = &found {
        Box::pin(lock_ahead(&scope, found, if change.action == Action::Delete { LockMode::Delete } else { LockMode::Update })).await?;
    }
    let (mut count, mut rows, each) = (0, vec![], PartChanges::new(change, &mode, &parts, found));
    for (part, found) in each.parts {
        let own = change_for_part(&each.change, &part, &scope.catalog)?;
        let found = if progress.is_staged() { found.staged_if_needed(cx, &own)? } else { found };
        let written = Box::pin(change_rows(cx, own, found, Some(each.mode.clone()), transaction)).await?;
        count += written.count;
        rows.extend(shown_as_parent(&written.rows, &part, &table)?);
    }
    let moved = std::mem::take(&mut *moved.lock());
    insert_moved_rows(cx, &table, moved, (what, &mode), transaction).await?;
    end_triggers(cx, triggers, &operations, transaction).await?;
    end_parts(cx, all_parts, transaction).await?;
    Ok(ChangeOutcome { rows, ..ChangeOutcome::rows(what, count) })
}

/// What an UPDATE, DELETE or MERGE runs on the partitions or children of its table.
struct PartChanges {
    /// The statement from which each part's statement is made.
    change: Change,
    mode: WriteMode,
    parts: Vec<(Arc<TableDef>, QueryProgress)>,
}

impl PartChanges {
    /// Plans to change the rows that have been `found`, or else to run a query on each of `parts`.
    fn new(change: &Change, mode: &WriteMode, parts: &[Arc<TableDef>], found: Option<Vec<(Arc<TableDef>, RecordBatch)>>) -> PartChanges {
        let Some(found) = found else {
            let parts = parts.iter().map(|part| (part.clone(), QueryProgress::NotRun)).collect();
            return PartChanges { change: change.clone(), mode: mode.clone(), parts };
        };
        PartChanges {
            // The source may be a long list of values, which is not worth a copy for each part.
            change: Change { with: vec![], from: vec![], filter: None, ..change.clone() },
            mode: WriteMode { queried: Some(Arc::new(change.clone())), ..mode.clone() },
            parts: found.into_iter().map(|(part, rows)| (part, QueryProgress::Rows(rows))).collect(),
        }
    }
}

/// Converts the input of RETURNING from the columns of a partition or child table to those of the statement's target.
fn shown_as_parent(shown: &[RecordBatch], part: &TableDef, table: &TableDef) -> Result<Vec<RecordBatch>, SqlError> {
    shown.iter().map(|rows| with_joined(&as_rows_of(rows, part, table)?, rows, rows.num_columns() - part.columns.len())).collect()
}

/// Runs a MERGE on a table with partitions or children. The clauses that change existing rows run on each of those; the clauses that insert
/// then run once, for the source rows that match in none. `progress` never has rows, because these queries differ from the statement's.
pub(crate) async fn merge_parts(
    cx: &mut WriteContext,
    change: &Change,
    clauses: &[MergeClause],
    progress: QueryProgress,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let (table, catalog, (operations, set)) = (change.table(), cx.cell.catalog(), merge_operations(clauses));
    let (met, others): (Vec<MergeClause>, Vec<MergeClause>) =
        clauses.iter().cloned().partition(|clause| clause.kind != MatchKind::OnlySource);
    let of_clauses = |clauses: &[MergeClause]| Change { action: Action::Merge(clauses.to_vec()), ..change.clone() };
    if cx.cell.get().is_shared(table.id) {
        transaction.check_writable("MERGE")?;
    }
    let (parts, of_met) = (catalog.with_rows(&table), of_clauses(&met));
    let found = if met.is_empty() { Some(vec![]) } else { Box::pin(find_in_partitions(cx, &of_met, &progress, transaction)).await? };
    let is_staged = progress.is_staged();
    let intent =
        WriteIntent { what: "MERGE", table: &table, parts: &parts, operations: &operations, set: &set, finds_rows: true, is_staged };
    let StartedChange { triggers, mode } = begin_change(cx, &intent, None, transaction).await?;
    let mode = mode.moving_within(&table);
    let all_parts = begin_parts(cx);
    let moved = cx.rows_changing_partition.begin();
    let (mut count, mut rows, each) = (0, vec![], PartChanges::new(&of_met, &mode, &parts, found));
    for (part, found) in each.parts {
        let own = change_for_part(&each.change, &part, &catalog)?;
        let found = if is_staged { found.staged_if_needed(cx, &own)? } else { found };
        let written = Box::pin(merge(cx, &own, found, Some(each.mode.clone()), transaction)).await?;
        count += written.count;
        rows.extend(shown_as_parent(&written.rows, &part, &table)?);
    }
    if !others.is_empty() {
        let own = Arc::new(of_clauses(&others));
        let progress = if is_staged { QueryProgress::NotRun.staged_if_needed(cx, &own)? } else { progress };
        let written = Box::pin(merge(cx, &own, progress, Some(mode.clone()), transaction)).await?;
        count += written.count;
        rows.extend(written.rows);
    }
    let moved = std::mem::take(&mut *moved.lock());
    insert_moved_rows(cx, &table, moved, ("MERGE", &mode), transaction).await?;
    end_triggers(cx, triggers, &operations, transaction).await?;
    end_parts(cx, all_parts, transaction).await?;
    Ok(ChangeOutcome { rows, ..ChangeOutcome::rows("MERGE", count) })
}

/// Inserts the rows that the statement has moved out of their partitions into their new partitions.
async fn insert_moved_rows(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    moved: MovedRows,
    statement: (&'static str, &WriteMode),
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let MovedRows { batches, mut memory } = moved;
    for (part, batch) in batches {
        // The new partition's writer counts the rows from here on.
        memory.set(memory.bytes() - bytes_of_batch(&batch), &cx.engine.held_rows.tallies);
        let batch = as_rows_of(&batch, &part, table)?;
        Box::pin(insert_in_parts(cx, table, vec![batch], statement, None, transaction)).await?;
    }
    Ok(())
}

/// Returns the partitions or child tables in which an UPDATE or DELETE matches rows. If finding the rows needs a DataFusion plan, returns
/// all tables that the conditions do not rule out.
async fn affected_tables(
    cx: &mut StatementContext,
    change: &Change,
    progress: &QueryProgress,
    transaction: &mut Transaction,
) -> Result<BTreeSet<TableId>, SqlError> {
    let holders = table_oid_query(cx, change)?;
    if !matches!(progress, QueryProgress::NeedsPlan)
        && count_nodes(&|visit| holders.walk(visit), &varies) == 0
        && let Some(rows) = program_rows(cx, holders, transaction).await?
    {
        return Ok(row_ids(&rows, 0).into_iter().map(|oid| TableId(oid as u32)).collect());
    }
    let planned = query::plan(&cx.context, &cx.cell, change_query(cx, change)?).await?;
    let state = cx.context.state();
    let plan = state.optimizer().optimize(planned.plan, &state, |_, _| {}).map_err(datafusion_error)?;
    let mut found = BTreeSet::new();
    let walked = plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(source) = scan.source.downcast_ref::<DefaultTableSource>()
            && let Some(table) = source.table_provider.downcast_ref::<QuireTable>()
        {
            found.insert(table.def.id);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    walked.map_err(datafusion_error)?;
    Ok(found)
}
