//! MERGE: a query joins the source with the target, and returns for each row the clause that applies and that clause's values.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Action, Change, CheckKind, MergeAction, MergeClause};
use quire_table::execution::errors::datafusion_error;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::change_queries::merged_values;
use crate::dml::batches::change_start::{WriteIntent, WriteMode, begin_change};
use crate::dml::batches::changed_rows::{ChangedColumns, ChangedRows, changed_columns, row_ids, table_rows};
use crate::dml::batches::found_rows::{QueryProgress, find_rows};
use crate::dml::batches::functions_beside_writer::complete_beside_writer;
use crate::dml::batches::insert_batches::insert_in_parts;
use crate::dml::batches::table_change::{TableChange, before_change, before_insert, end_change, table_change, write_changed, write_new};
use crate::dml::change_errors::merged_twice;
use crate::dml::change_kinds::merge_operations;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::returning::ChangeOutcome;
use crate::dml::triggers::firing::filter_rows;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::pending_write::slices;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// The action of a MERGE clause, prepared for execution over Arrow batches.
enum Step {
    Update(ChangedColumns),
    Delete,
    /// The INSERT action of a MERGE clause, with the positions of the columns that get values.
    Insert(Vec<usize>),
}

/// Runs a MERGE on one table. For a partition or child table, `whole` is the write mode of the enclosing statement.
pub(crate) async fn merge(
    cx: &mut WriteContext,
    statement: &Arc<Change>,
    found: QueryProgress,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let Action::Merge(clauses) = &statement.action else { return Err(SqlError::internal("a MERGE has no clauses")) };
    let (table, (operations, set)) = (statement.table(), merge_operations(clauses));
    let steps = merge_steps(cx, &table, clauses)?;
    let mut found = Box::pin(find_rows(cx, statement, found, transaction)).await?;
    if steps.is_empty() {
        // Every clause says DO NOTHING, which needs no privilege to write.
        transaction.check_writable("MERGE")?;
        while found.next().await.transpose().map_err(datafusion_error)?.is_some() {}
        return Ok(ChangeOutcome::rows("MERGE", 0));
    }
    let parts = std::slice::from_ref(&table);
    let intent = WriteIntent { what: "MERGE", table: &table, parts, operations: &operations, set: &set, finds_rows: true };
    let begun = begin_change(cx, &intent, whole, transaction).await?;
    let change = table_change(cx, &intent, begun, transaction).await?;
    // Triggers must see the rows in source order, whichever clause applies to each.
    let rows_at_once = if change.has_triggers() { 1 } else { change.rows_at_once() };
    let mut merging = MergeState { table: table.clone(), statement: statement.clone(), change, for_partitions: vec![] };

    let mut count = 0;
    while let Some(batch) = found.next().await {
        for batch in slices(batch.map_err(datafusion_error)?, rows_at_once) {
            for (place, step, values) in &steps {
                let applies: BooleanArray = batch
                    .column(1 + table.columns.len())
                    .as_primitive::<Int64Type>()
                    .iter()
                    .map(|chosen| Some(chosen == Some(*place)))
                    .collect();
                if applies.true_count() > 0 {
                    count += merge_rows(cx, &mut merging, (step, values.clone()), &filter_rows(&batch, &applies)?, transaction).await?;
                }
            }
        }
    }
    let MergeState { change, for_partitions, .. } = merging;
    if !for_partitions.is_empty() {
        let checked = (!statement.checks.is_empty()).then_some(&**statement);
        let written = Box::pin(insert_in_parts(cx, &table, for_partitions, ("MERGE", change.mode()), checked, transaction)).await?;
        count += written.iter().map(RecordBatch::num_rows).sum::<usize>();
    }
    end_change(cx, change, &operations, transaction).await?;
    Ok(ChangeOutcome::rows("MERGE", count as u64))
}

/// Returns the MERGE clauses other than DO NOTHING, each with its index and the range of query columns that hold its values.
fn merge_steps(cx: &StatementContext, table: &Arc<TableDef>, clauses: &[MergeClause]) -> Result<Vec<(i64, Step, Range<usize>)>, SqlError> {
    let (mut steps, mut first) = (vec![], 2 + table.columns.len());
    for (place, clause) in (0..).zip(clauses) {
        let step = match &clause.action {
            MergeAction::Insert(insert) => Step::Insert(insert.columns.clone()),
            MergeAction::Update(set) => Step::Update(changed_columns(cx, table, &set.columns)?),
            MergeAction::Delete => Step::Delete,
            MergeAction::Nothing => continue,
        };
        let end = first + merged_values(&clause.action).len();
        steps.push((place, step, first..end));
        first = end;
    }
    Ok(steps)
}

/// Applies one MERGE clause to the rows for which it was chosen. Returns the number of changed rows.
async fn merge_rows(
    cx: &mut WriteContext,
    MergeState { table, statement, change, for_partitions }: &mut MergeState,
    (step, values): (&Step, Range<usize>),
    rows: &RecordBatch,
    transaction: &mut Transaction,
) -> Result<usize, SqlError> {
    let width = table.columns.len();
    let project = |columns: Vec<usize>| rows.project(&columns).map_err(|e| SqlError::internal(e.to_string()));
    let (operation, of_target) = match step {
        Step::Insert(targets) => {
            let new = complete_beside_writer(cx, table, targets, &project(values.collect())?, transaction).await?;
            if table.is_partitioned() {
                cx.engine.held_rows.push(for_partitions, new)?;
                return Ok(0);
            }
            let (new, _) = before_insert(cx, change, new, transaction).await?;
            enforce_checks(cx, statement, CheckKind::Inserted, &new).await?;
            write_new(cx, change, &new, transaction).await?;
            return Ok(new.num_rows());
        }
        Step::Delete => (Operation::Delete, CheckKind::MergeDelete),
        Step::Update(_) => (Operation::Update, CheckKind::MergeUpdate),
    };
    let (ids, before) = (row_ids(rows, 0), table_rows(&table.arrow_schema_nullable(), rows.columns()[1..=width].to_vec())?);
    enforce_checks(cx, statement, of_target, &before).await?;
    for id in &ids {
        if !change.take(*id, operation, transaction)? {
            return Err(merged_twice());
        }
    }
    let after = match step {
        // The layout of an UPDATE's query: row id, columns, values.
        Step::Update(columns) => Some(columns.replaced(&project((0..=width).chain(values).collect())?)?),
        _ => None,
    };
    let (rows, _) = before_change(cx, change, ChangedRows { ids, before, after }, transaction).await?;
    if let Some(after) = &rows.after {
        enforce_checks(cx, statement, CheckKind::Updated, after).await?;
    }
    Ok(write_changed(cx, change, rows, transaction).await?.num_rows())
}

/// The state of a running MERGE.
struct MergeState {
    table: Arc<TableDef>,
    statement: Arc<Change>,
    change: TableChange,
    /// The rows that a MERGE inserts into a partitioned table. They are routed to their partitions at the end of the statement.
    for_partitions: Vec<RecordBatch>,
}
