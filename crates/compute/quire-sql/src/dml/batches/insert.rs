//! INSERT: converts a query's rows to the table's columns and writes them.

use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use futures::StreamExt;
use quire_binder::tree::{Action, Change, CheckKind, Insert, Source};
use quire_operators::errors::datafusion_error;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::change_queries::change_query;
use crate::dml::batches::changed_partitions::insert_on_conflict_in_parts;
use crate::dml::batches::found_rows::{QueryProgress, unplanned_rows};
use crate::dml::batches::insert_batches::insert_batches;
use crate::dml::batches::inserted_values::constant_rows;
use crate::dml::batches::new_rows::NewRows;
use crate::dml::batches::on_conflict::insert_on_conflict;
use crate::dml::batches::row_sink::{finish_rows, row_sink};
use crate::dml::batches::staged_rows::StagedRows;
use crate::dml::batches::upserted_rows::{self, Upserted};
use crate::dml::column_defaults::{complete_rows, complete_rows_in_transaction, volatile_user_defaults};
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::new_ids::{returns_new_places, returns_old_places};
use crate::dml::returning::{ChangeOutcome, with_joined};
use crate::dml::triggers::firing::has_triggers;
use crate::dml::write_context::WriteContext;
use crate::planner::query::{self, Query};
use crate::transaction::state::Transaction;

/// Runs an INSERT. Rows that no trigger, policy, ON CONFLICT or RETURNING needs are streamed from the query into the table.
pub(crate) async fn run_insert(
    cx: &mut WriteContext,
    change: &Arc<Change>,
    insert: &Insert,
    found: QueryProgress,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let (table, targets, mut rows) = (change.table(), &insert.columns, vec![]);
    if table.columns.is_empty() {
        return Err(SqlError::unsupported("a row in a table without columns"));
    }
    let constants = if let QueryProgress::Rows(_) = found { None } else { constant_rows(cx, insert, &table)? };
    if let QueryProgress::Staged(queries) = found {
        let given = constants.map_or_else(|| StagedRows::of_queries(queries), StagedRows::of_batches);
        let rows = NewRows::Staged { table, runs: [(targets.clone(), given)].into(), wanted: None };
        return write_inserted_rows(cx, change, rows, transaction).await;
    }
    let at_hand = match constants {
        None => unplanned_rows(cx, change, found, transaction).await?.map(|rows| vec![rows]),
        constants => constants,
    };
    if let Some(batches) = at_hand {
        for batch in batches {
            rows.push(complete_rows_in_transaction(cx, &table, targets, &batch, transaction).await?);
        }
        return write_inserted_rows(cx, change, NewRows::Complete(rows), transaction).await;
    }
    let query = query::plan(&cx.context, &cx.cell, change_query(cx, change)?).await?;
    let is_plain = matches!(change.action, Action::Insert(_, None)) && change.returning.is_none() && change.checks.is_empty();
    if is_plain && !has_triggers(&table, transaction.catalog()) && volatile_user_defaults(cx, &table, targets)?.is_empty() {
        return Ok(ChangeOutcome::rows("INSERT", insert_query(cx, &table, targets.clone(), query, "INSERT", transaction).await?));
    }
    let (plan, mut stream) = Box::pin(cx.start_distributed(&query, transaction)).await?;
    cx.work.plan = Some(plan);
    while let Some(batch) = stream.next().await {
        let batch = complete_rows_in_transaction(cx, &table, targets, &batch.map_err(datafusion_error)?, transaction).await?;
        cx.engine.held_rows.push(&mut rows, batch)?;
    }
    write_inserted_rows(cx, change, NewRows::Complete(rows), transaction).await
}

/// Checks and writes rows that have all the table's columns.
async fn write_inserted_rows(
    cx: &mut WriteContext,
    change: &Arc<Change>,
    rows: NewRows,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let table = change.table();
    let checked = (!change.checks.is_empty()).then_some(&**change);
    let mut write_order = vec![];
    let Upserted { mut rows, origins, old, old_ids } = match (&change.action, &change.target.source) {
        // A view with INSTEAD OF triggers has no conflicts.
        (Action::Insert(_, Some(_)), Source::Table(_)) => {
            let _working_memory = cx.engine.held_rows.reserve(upserted_rows::working_bytes(rows.at_hand()))?;
            let upserted = match table.is_partitioned() {
                true => Box::pin(insert_on_conflict_in_parts(cx, change, rows, transaction)).await?,
                false => Box::pin(insert_on_conflict(cx, change, rows, None, transaction)).await?,
            };
            if returns_new_places(change) || returns_old_places(change) {
                write_order = upserted.write_order();
            }
            upserted.in_order(&table)?
        }
        _ => {
            let rows = insert_batches(cx, &table, rows, "INSERT", checked, transaction).await?;
            Upserted { rows, origins: vec![], old: None, old_ids: vec![] }
        }
    };
    let mut count = 0;
    for rows in &rows {
        enforce_checks(cx, change, CheckKind::View, rows).await?;
        count += rows.num_rows();
    }
    if !change.found_values().is_empty() {
        let old = old.unwrap_or_else(|| rows.clone());
        rows = rows.iter().zip(&old).map(|(new, old)| with_joined(new, old, table.columns.len())).collect::<Result<_, _>>()?;
    }
    let replaced = origins.into_iter().map(|(_, has_conflicted)| has_conflicted).collect();
    Ok(ChangeOutcome { rows, replaced, write_order, old_ids, ..ChangeOutcome::rows("INSERT", count as u64) })
}

/// Streams a query's rows into a table and returns their number. `targets` are the table positions of the query's columns.
pub(crate) async fn insert_query(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    targets: Vec<usize>,
    query: Query,
    what: &str,
    transaction: &mut Transaction,
) -> Result<u64, SqlError> {
    transaction.check_writable(what)?;
    let (plan, stream) = Box::pin(cx.start_distributed(&query, transaction)).await?;
    cx.work.plan = Some(plan);
    insert_stream(cx, table, targets, stream, what, transaction).await
}

/// Writes the rows of a query that has started into a table, and returns their number.
pub(crate) async fn insert_stream(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    targets: Vec<usize>,
    mut stream: SendableRecordBatchStream,
    what: &str,
    transaction: &mut Transaction,
) -> Result<u64, SqlError> {
    let mut sink = row_sink(cx, table, what, transaction).await?;
    while let Some(batch) = stream.next().await {
        let batch = batch.map_err(datafusion_error)?;
        if batch.num_rows() > 0 {
            let rows = complete_rows(cx, table, &targets, &batch).await?;
            sink.push(cx, rows, transaction).await?;
        }
    }
    finish_rows(cx, sink, transaction).await
}
