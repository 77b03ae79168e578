//! MERGE: a query joins the source with the target, and returns for each row the clause that applies and that clause's values.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray, UInt64Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Action, Change, CheckKind, MergeAction, MergeClause, Source};
use quire_table::indexes::unique_key::arrow_error;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::change_queries::{joined_columns, merged_values};
use crate::dml::batches::change_start::{WriteIntent, WriteMode, begin_change};
use crate::dml::batches::changed_rows::{ChangedColumns, ChangedRows, changed_columns, row_ids, table_rows};
use crate::dml::batches::found_rows::{Batches, QueryProgress, find_rows};
use crate::dml::batches::functions_beside_writer::complete_beside_writer;
use crate::dml::batches::insert_batches::insert_in_parts;
use crate::dml::batches::table_change::{TableChange, before_change, before_insert, end_change, table_change, write_changed, write_new};
use crate::dml::batches::upserted_rows::sort_by_numbers;
use crate::dml::change_errors::merged_twice;
use crate::dml::change_kinds::merge_operations;
use crate::dml::column_defaults::complete_rows_in_transaction;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::returning::{ChangeOutcome, with_joined};
use crate::dml::statement_end::end_triggers;
use crate::dml::triggers::firing::{before_rows, begin_triggers, filter_rows, has_triggers, triggers};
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

/// A MERGE clause other than DO NOTHING: its index, its action, and the range of query columns that hold its values.
type PreparedClause = (i64, Step, Range<usize>);

/// Runs a MERGE on one table or view. For a partition or child table, `whole` is the write mode of the enclosing statement.
pub(crate) async fn merge(
    cx: &mut WriteContext,
    statement: &Arc<Change>,
    found: QueryProgress,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let Action::Merge(clauses) = &statement.action else { return Err(SqlError::internal("a MERGE has no clauses")) };
    let (table, (operations, set)) = (statement.table(), merge_operations(clauses));
    let steps = merge_steps(cx, &table, clauses);
    let mut found = Box::pin(find_rows(cx, statement, found, transaction)).await?;
    if steps.is_empty() {
        // Every clause says DO NOTHING, which needs no privilege to write.
        transaction.check_writable("MERGE")?;
        while found.next(cx, transaction).await?.is_some() {}
        return Ok(ChangeOutcome::rows("MERGE", 0));
    }
    if let Source::View(..) = statement.target.source {
        return Box::pin(merge_instead(cx, statement, &steps, (&operations, &set), found, transaction)).await;
    }
    let parts = std::slice::from_ref(&table);
    let intent = WriteIntent {
        what: "MERGE",
        table: &table,
        parts,
        operations: &operations,
        set: &set,
        finds_rows: true,
        is_staged: found.is_staged(),
    };
    let begun = begin_change(cx, &intent, whole, transaction).await?;
    let change = table_change(cx, &intent, begun, transaction).await?;
    // Triggers must see the rows in source order, whichever clause applies to each.
    let rows_at_once = if change.has_triggers() { 1 } else { change.rows_at_once() };
    let joined = joined_columns(change.mode().queried.as_ref().unwrap_or(statement)).len();
    let mut merging = MergeState {
        table,
        statement: statement.clone(),
        change,
        joined,
        for_partitions: vec![],
        outcome: ChangeOutcome::rows("MERGE", 0),
    };
    while let Some(batch) = found.next(cx, transaction).await? {
        for batch in slices(batch, rows_at_once) {
            merge_batch(cx, &mut merging, &steps, &batch, transaction).await?;
        }
        if found.is_staged() {
            Box::pin(insert_into_partitions(cx, &mut merging, transaction)).await?;
        }
    }
    Box::pin(insert_into_partitions(cx, &mut merging, transaction)).await?;
    end_change(cx, merging.change, &operations, transaction).await?;
    Ok(merging.outcome)
}

fn merge_steps(cx: &StatementContext, table: &Arc<TableDef>, clauses: &[MergeClause]) -> Vec<PreparedClause> {
    let (mut steps, mut first) = (vec![], 2 + table.columns.len());
    for (place, clause) in (0..).zip(clauses) {
        let step = match &clause.action {
            MergeAction::Insert(insert) => Step::Insert(insert.columns.clone()),
            MergeAction::Update(set) => Step::Update(changed_columns(cx, table, &set.columns)),
            MergeAction::Delete => Step::Delete,
            MergeAction::Nothing => continue,
        };
        let end = first + merged_values(&clause.action).len();
        steps.push((place, step, first..end));
        first = end;
    }
    steps
}

/// Returns a mask of the query's rows to which the clause with this index applies.
fn rows_of_clause(found: &RecordBatch, table: &TableDef, place: i64) -> BooleanArray {
    found.column(1 + table.columns.len()).as_primitive::<Int64Type>().iter().map(|chosen| Some(chosen == Some(place))).collect()
}

fn project(rows: &RecordBatch, columns: Vec<usize>) -> Result<RecordBatch, SqlError> {
    rows.project(&columns).map_err(arrow_error)
}

/// Applies the clauses to a batch of the query's rows. A batch whose rows a trigger may skip must have only one row.
async fn merge_batch(
    cx: &mut WriteContext,
    merging: &mut MergeState,
    steps: &[PreparedClause],
    found: &RecordBatch,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (mut written, mut positions) = (vec![], Vec::<u64>::new());
    for (place, step, values) in steps {
        let applies = rows_of_clause(found, &merging.table, *place);
        if applies.true_count() == 0 {
            continue;
        }
        let rows = merge_rows(cx, merging, (step, values.clone()), &filter_rows(found, &applies)?, transaction).await?;
        merging.outcome.count += rows.num_rows() as u64;
        if !matches!(step, Step::Delete) {
            enforce_checks(cx, &merging.statement, CheckKind::View, &rows).await?;
        }
        if merging.statement.returning.is_some() && rows.num_rows() > 0 {
            positions.extend(applies.values().set_indices().map(|position| position as u64));
            written.push(rows);
        }
    }
    if written.is_empty() {
        return Ok(());
    }
    // RETURNING lists the rows in the order of the join, whichever clause applies to each.
    let written = sort_by_numbers(&merging.table, written, positions.iter().copied())?;
    let written = concat_batches(&merging.table.arrow_schema_nullable(), &written).map_err(arrow_error)?;
    positions.sort_unstable();
    let found = take_record_batch(found, &UInt64Array::from(positions)).map_err(arrow_error)?;
    cx.engine.held_rows.push(&mut merging.outcome.rows, with_joined(&written, &found, merging.joined)?)
}

/// Applies one MERGE clause to the rows for which it was chosen. Returns the rows that it has written or deleted.
async fn merge_rows(
    cx: &mut WriteContext,
    MergeState { table, statement, change, joined, for_partitions, .. }: &mut MergeState,
    (step, values): (&Step, Range<usize>),
    rows: &RecordBatch,
    transaction: &mut Transaction,
) -> Result<RecordBatch, SqlError> {
    let width = table.columns.len();
    let (operation, of_target) = match step {
        Step::Insert(targets) => {
            let new = complete_beside_writer(cx, table, targets, &project(rows, values.collect())?, transaction).await?;
            if table.is_partitioned() {
                cx.engine.held_rows.push(for_partitions, with_joined(&new, rows, *joined)?)?;
                return Ok(new.slice(0, 0));
            }
            let (new, _) = before_insert(cx, change, new, transaction).await?;
            enforce_checks(cx, statement, CheckKind::Inserted, &new).await?;
            write_new(cx, change, &new, transaction).await?;
            return Ok(new);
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
        Step::Update(columns) => Some(columns.replaced(&project(rows, (0..=width).chain(values).collect())?)?),
        _ => None,
    };
    let (rows, _) = before_change(cx, change, ChangedRows { ids, before, after }, transaction).await?;
    if let Some(after) = &rows.after {
        enforce_checks(cx, statement, CheckKind::Updated, after).await?;
    }
    write_changed(cx, change, rows, transaction).await
}

/// Writes the rows that a MERGE has collected for the partitions of its table.
async fn insert_into_partitions(
    cx: &mut WriteContext,
    MergeState { table, statement, change, joined, for_partitions, outcome }: &mut MergeState,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(schema) = for_partitions.first().map(RecordBatch::schema) else { return Ok(()) };
    let all = concat_batches(&schema, &std::mem::take(for_partitions)).map_err(arrow_error)?;
    // RETURNING pairs each written row with its source row, so it must know which rows the triggers skip.
    let rows_at_once = if statement.returning.is_some() && has_triggers(table, transaction.catalog()) { 1 } else { usize::MAX };
    let (statement, schema) = (&**statement, table.arrow_schema_nullable());
    let checked = (!statement.checks.is_empty()).then_some(statement);
    for rows in slices(all, rows_at_once) {
        let new = table_rows(&schema, rows.columns()[..table.columns.len()].to_vec())?;
        let written = Box::pin(insert_in_parts(cx, table, vec![new], ("MERGE", change.mode()), checked, transaction)).await?;
        let mut first = 0;
        for written in written.into_iter().filter(|written| written.num_rows() > 0) {
            enforce_checks(cx, statement, CheckKind::View, &written).await?;
            if statement.returning.is_some() {
                cx.engine.held_rows.push(&mut outcome.rows, with_joined(&written, &rows.slice(first, written.num_rows()), *joined)?)?;
            }
            first += written.num_rows();
        }
        outcome.count += first as u64;
    }
    Ok(())
}

/// Runs a MERGE on a view by firing its INSTEAD OF triggers for each row to which a clause applies.
async fn merge_instead(
    cx: &mut WriteContext,
    statement: &Change,
    steps: &[PreparedClause],
    (operations, set): (&[Operation], &[usize]),
    mut found: Batches,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    transaction.check_writable("MERGE")?;
    let (view, joined, mut outcome) = (statement.table(), joined_columns(statement).len(), ChangeOutcome::rows("MERGE", 0));
    let (schema, width) = (view.arrow_schema_nullable(), view.columns.len());
    let triggers = triggers(cx, &view, set, transaction)?;
    begin_triggers(cx, triggers.as_ref(), operations, transaction).await?;
    while let Some(batch) = found.next(cx, transaction).await? {
        for row in slices(batch, 1) {
            let clause = steps.iter().find(|(place, ..)| rows_of_clause(&row, &view, *place).true_count() > 0);
            let (Some((_, step, values)), Some(triggers)) = (clause, &triggers) else { continue };
            let old = table_rows(&schema, row.columns()[1..=width].to_vec())?;
            let (operation, old, new) = match step {
                Step::Insert(targets) => {
                    let given = project(&row, values.clone().collect())?;
                    (Operation::Insert, None, Some(complete_rows_in_transaction(cx, &view, targets, &given, transaction).await?))
                }
                Step::Update(columns) => {
                    let given = project(&row, (0..=width).chain(values.clone()).collect())?;
                    (Operation::Update, Some(old), Some(columns.replaced(&given)?))
                }
                Step::Delete => (Operation::Delete, Some(old), None),
            };
            let (stays, made) = before_rows(cx, triggers, operation, (old.clone(), new), transaction).await?;
            let Some(changed) = made.or(old).filter(|_| stays.true_count() > 0) else { continue };
            if operation != Operation::Delete {
                enforce_checks(cx, statement, CheckKind::View, &changed).await?;
            }
            outcome.count += 1;
            if statement.returning.is_some() {
                cx.engine.held_rows.push(&mut outcome.rows, with_joined(&changed, &row, joined)?)?;
            }
        }
    }
    end_triggers(cx, triggers, operations, transaction).await?;
    Ok(outcome)
}

/// The state of a running MERGE on a table.
struct MergeState {
    table: Arc<TableDef>,
    statement: Arc<Change>,
    change: TableChange,
    /// The number of [`joined_columns`].
    joined: usize,
    /// The rows that a MERGE inserts into a partitioned table, each followed by its joined columns. They are routed to their partitions at
    /// the end of the statement.
    for_partitions: Vec<RecordBatch>,
    outcome: ChangeOutcome,
}
