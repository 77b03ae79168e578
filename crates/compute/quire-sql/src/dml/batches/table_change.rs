//! The change that one statement makes to one table: rows pass its BEFORE triggers, are written, and are recorded for AFTER triggers.
//!
//! INSERT, UPDATE, DELETE and MERGE all write through a [`TableChange`]. In batches, one writer takes all rows and adds them to the
//! transaction at the end. Row by row ([`crate::dml::batches::change_start`]), each row has its own writer, since triggers run in between.

use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::{and, not};
use arrow::record_batch::RecordBatch;
use quire_kit::cancel;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{Actions, ConstraintDef, LockMode, TableDef};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::dml::batches::change_locks::{lock_found_rows, lock_removed_keys};
use crate::dml::batches::change_start::{RowByRow, StartedChange, WriteIntent, WriteMode};
use crate::dml::batches::changed_rows::{ChangedRows, filter_numbers};
use crate::dml::batches::functions_beside_writer::check_beside_writer;
use crate::dml::batches::insert_batches::insert_in_parts;
use crate::dml::batches::partition_rows::as_rows_of;
use crate::dml::batches::table_writer::{TableWriter, WriteTarget};
use crate::dml::batches::writer_setup::open_writer;
use crate::dml::change_errors::{in_use, modified_by_trigger};
use crate::dml::generated_columns::{StoredColumns, stored_columns, stored_positions};
use crate::dml::rules::unique_key::allows_early_check;
use crate::dml::statement_end::{end_foreign_keys, end_triggers, end_unique_keys, finish_write};
use crate::dml::triggers::firing::{Triggers, before_rows, filter_rows};
use crate::dml::write_context::{UncheckedKeys, WriteContext};
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// The state of one statement's writes to one table: its writer and its triggers.
pub(crate) struct TableChange {
    table: Arc<TableDef>,
    what: &'static str,
    triggers: Option<Triggers>,
    mode: WriteMode,
    /// The table's generated columns; `None` for a DELETE.
    generated: Option<StoredColumns>,
    /// The table's writer. If the statement writes row by row, the writer receives no rows: it only provides the constraint checks and
    /// collects the keys for foreign keys.
    writer: TableWriter,
    /// The ids of the rows that the statement itself has deleted or updated. Used only in row-by-row mode.
    replaced: RoaringTreemap,
    unchecked_keys: UncheckedKeys,
    /// Whether the statement locks rows as it finds them. Otherwise rows are locked before their triggers fire.
    pub(crate) locks_as_found: bool,
}

impl TableChange {
    pub(crate) fn mode(&self) -> &WriteMode {
        &self.mode
    }

    pub(crate) fn target(&self) -> &Arc<WriteTarget> {
        self.writer.target()
    }

    pub(crate) fn has_triggers(&self) -> bool {
        self.triggers.is_some()
    }

    /// Returns how many rows may pass the BEFORE triggers before they must be written.
    pub(crate) fn rows_at_once(&self) -> usize {
        if self.mode.is_row_by_row() { 1 } else { usize::MAX }
    }

    /// Checks rows against NOT NULL, CHECK and domain constraints. Fails with 23502 or 23514.
    pub(crate) fn check(&self, rows: &RecordBatch) -> Result<(), SqlError> {
        self.target().check(rows)
    }

    /// Marks a found row for deletion or update. Returns false if any part of the statement has already changed the row, and fails with
    /// 27000 if a trigger has.
    pub(crate) fn take(&mut self, id: u64, operation: Operation, transaction: &Transaction) -> Result<bool, SqlError> {
        let Some(row_by_row) = &self.mode.row_by_row else {
            return Ok(self.writer.delete([id]) == 1);
        };
        if self.replaced.contains(id) || row_by_row.start.own().has_deleted(self.table.id, id) {
            return Ok(false);
        }
        if row_by_row.skips_changed_rows {
            return Ok(!transaction.own().has_deleted(self.table.id, id));
        }
        // PostgreSQL fetches the row for a BEFORE trigger with one message, whatever the operation.
        let verb = if self.comes_before(operation) { "updated" } else { self.verb(operation) };
        if transaction.own().has_deleted(self.table.id, id) { Err(modified_by_trigger(verb)) } else { Ok(true) }
    }

    /// Marks found rows like [`TableChange::take`], and returns its answer for each. A join may find a row several times; as in PostgreSQL,
    /// only one match counts.
    pub(super) fn take_each(&mut self, ids: &[u64], operation: Operation, transaction: &Transaction) -> Result<BooleanArray, SqlError> {
        if !self.mode.is_row_by_row() {
            return Ok(self.writer.delete_each(ids));
        }
        ids.iter().map(|id| self.take(*id, operation, transaction).map(Some)).collect()
    }

    fn verb(&self, operation: Operation) -> &'static str {
        match operation {
            _ if self.what == "MERGE" => "updated or deleted",
            Operation::Delete => "deleted",
            _ => "updated",
        }
    }

    /// Computes the generated columns of rows that have passed their BEFORE triggers.
    fn generate(&self, rows: RecordBatch) -> Result<RecordBatch, SqlError> {
        match &self.generated {
            Some(generated) if rows.num_rows() > 0 => generated.fill(rows),
            _ => Ok(rows),
        }
    }

    fn comes_before(&self, operation: Operation) -> bool {
        self.triggers.as_ref().is_some_and(|triggers| triggers.has_before_row(operation))
    }

    /// Unmarks the rows that were marked for deletion or update and that a trigger has skipped.
    fn unmark_skipped(&mut self, ids: &[u64], stays: &BooleanArray) {
        let skipped = ids.iter().zip(stays).filter(|(_, stays)| *stays != Some(true));
        self.writer.keep(skipped.map(|(id, _)| *id));
    }

    fn note(&mut self, operation: Operation, old: Option<&RecordBatch>, new: Option<&RecordBatch>) -> Result<(), SqlError> {
        match &mut self.triggers {
            Some(triggers) => triggers.note(operation, old, new, &self.writer.target().held_rows),
            None => Ok(()),
        }
    }

    /// Returns a mask of the updated rows that now belong to another partition, or `None` if there are no such rows.
    fn moving(&self, rows: &ChangedRows) -> Result<Option<BooleanArray>, SqlError> {
        let Some(after) = rows.after.as_ref().filter(|_| self.mode.moves_within.is_some()) else { return Ok(None) };
        let mut stays = BooleanArray::from(vec![true; after.num_rows()]);
        for place in &self.writer.target().checks.places {
            stays = and(&stays, &place.fits(after)?).map_err(arrow_error)?;
        }
        (stays.false_count() > 0).then(|| not(&stays)).transpose().map_err(arrow_error)
    }

    /// Writes one row to the transaction immediately: deletes the old version, adds the new version, or both.
    async fn write_row(
        &mut self,
        row_by_row: &RowByRow,
        old: Option<(u64, &RecordBatch, Operation)>,
        new: Option<&RecordBatch>,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let (table, target) = (self.table.clone(), self.writer.target().clone());
        if transaction.catalog().tables.get(&table.id).is_none_or(|now| now.version != table.version) {
            return Err(in_use("ALTER TABLE", &table));
        }
        let write = transaction.write(self.what, table.id, table.version)?.clone();
        if old.is_some() && !write.is_pinned_by(&row_by_row.pin) {
            return Err(in_use("TRUNCATE", &table));
        }
        let mut writer = TableWriter::new(target.clone(), write);
        writer.has_checked_next = new.is_some() && std::mem::take(&mut self.writer.has_checked_next);
        if let Some((id, before, operation)) = old {
            if transaction.own().has_deleted(table.id, id) {
                return Err(modified_by_trigger(self.verb(operation)));
            }
            let differs = |position: &usize| new.is_some_and(|new| new.column(*position) != before.column(*position));
            writer = writer.replacing(&(0..table.columns.len()).filter(differs).collect::<Vec<_>>());
            writer.delete([id]);
            writer.note_deleted(operation.action(), before)?;
            self.replaced.insert(id);
        }
        let checks_later = |constraint: &ConstraintDef| !row_by_row.checks_each_key || !allows_early_check(constraint);
        let mut writer = writer.leaving(checks_later).with_effects(std::mem::take(&mut self.writer.effects));
        if let Some(new) = new {
            writer.push_as(if old.is_some() { Actions::UPDATE } else { Actions::INSERT }, new.clone()).await?;
        }
        let finished = writer.finish().await?;
        target.source.usage.written(target.scope.catalog.database, table.id, finished.rows, u64::from(old.is_some()));
        *transaction.write(self.what, table.id, table.version)? = finished.write;
        self.writer.effects = finished.effects;
        for (name, batches) in finished.waiting {
            self.unchecked_keys.entry(name).or_default().extend(batches.into_iter().map(|keys| self.writer.effects.memory.count(keys)));
        }
        Ok(())
    }
}

/// Opens the writer and triggers for a statement's writes to one table, after
/// [`begin_change`](crate::dml::batches::change_start::begin_change) has run.
pub(crate) async fn table_change(
    cx: &StatementContext,
    intent: &WriteIntent<'_>,
    begun: StartedChange,
    transaction: &mut Transaction,
) -> Result<TableChange, SqlError> {
    let (&WriteIntent { what, table, operations, set, finds_rows, .. }, StartedChange { triggers, mode }) = (intent, begun);
    transaction.check_replica_identity(table, operations)?;
    let mut writer = open_writer(cx, table, what, transaction).await?;
    writer.effects.rows_may_move = mode.moves_within.is_some();
    let may_set_any_column = triggers.as_ref().is_some_and(|triggers| triggers.has_before_row(Operation::Update));
    let writer = match operations {
        _ if !finds_rows => writer,
        [Operation::Delete] => writer.replacing(&[]),
        [Operation::Update] if !may_set_any_column => {
            writer.replacing(&set.iter().copied().chain(stored_positions(table)).collect::<Vec<_>>())
        }
        _ => writer.deferring(),
    };
    let (replaced, unchecked_keys) = Default::default();
    let generated = (operations != [Operation::Delete]).then(|| stored_columns(cx, table)).transpose()?;
    Ok(TableChange { table: table.clone(), what, triggers, mode, generated, writer, replaced, unchecked_keys, locks_as_found: false })
}

/// Fires the BEFORE ROW triggers. Returns a mask of the rows that were not skipped and their new versions, or `None` if no trigger applies.
async fn fire_before(
    cx: &mut WriteContext,
    change: &TableChange,
    operation: Operation,
    (old, new): (Option<&RecordBatch>, Option<&RecordBatch>),
    transaction: &mut Transaction,
) -> Result<Option<(BooleanArray, Option<RecordBatch>)>, SqlError> {
    cancel::check()?;
    let has_rows = old.or(new).is_some_and(|rows| rows.num_rows() > 0);
    let Some(triggers) = change.triggers.as_ref().filter(|triggers| has_rows && triggers.has_before_row(operation)) else {
        return Ok(None);
    };
    let mark = transaction.write_mark(change.table.id);
    let fired = Box::pin(before_rows(cx, triggers, operation, (old.cloned(), new.cloned()), transaction)).await?;
    // The batch's writer would overwrite the trigger's change.
    if !change.mode.is_row_by_row() && mark != transaction.write_mark(change.table.id) {
        let table = &change.table.name;
        return Err(SqlError::unsupported(format!("a trigger that changes table \"{table}\" without naming the function that does")));
    }
    Ok(Some(fired))
}

/// Fires the BEFORE INSERT row triggers and computes the generated columns. Returns the resulting rows and, if triggers ran, a mask of the
/// input rows that were not skipped.
pub(crate) async fn before_insert(
    cx: &mut WriteContext,
    change: &TableChange,
    rows: RecordBatch,
    transaction: &mut Transaction,
) -> Result<(RecordBatch, Option<BooleanArray>), SqlError> {
    Ok(match fire_before(cx, change, Operation::Insert, (None, Some(&rows)), transaction).await? {
        Some((stays, made)) => (change.generate(made.unwrap_or(rows))?, Some(stays)),
        None => (change.generate(rows)?, None),
    })
}

/// Writes new rows that have passed [`before_insert`], and records them for AFTER triggers.
pub(crate) async fn write_new(
    cx: &mut StatementContext,
    change: &mut TableChange,
    rows: &RecordBatch,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    if rows.num_rows() == 0 {
        return Ok(());
    }
    check_beside_writer(cx, &mut change.writer, rows, transaction).await?;
    change.note(Operation::Insert, None, Some(rows))?;
    match change.mode.row_by_row.clone() {
        Some(row_by_row) => Box::pin(change.write_row(&row_by_row, None, Some(rows), transaction)).await,
        None => change.writer.push(rows.clone()).await,
    }
}

/// Locks rows that are [marked](TableChange::take) for update or deletion, fires their BEFORE ROW triggers and computes their generated
/// columns. Returns the resulting rows and, if the table has triggers, a mask of the input rows that were not skipped.
pub(crate) async fn before_change(
    cx: &mut WriteContext,
    change: &mut TableChange,
    mut rows: ChangedRows,
    transaction: &mut Transaction,
) -> Result<(ChangedRows, Option<BooleanArray>), SqlError> {
    if !change.locks_as_found {
        let mode = if rows.after.is_some() { LockMode::Update } else { LockMode::Delete };
        lock_found_rows(cx, change.target(), (&rows.ids, &rows.before), mode, transaction).await?;
    }
    if !change.has_triggers() {
        rows.after = rows.after.map(|after| change.generate(after)).transpose()?;
        return Ok((rows, None));
    }
    let (ids, mut stays) = (rows.ids.clone(), BooleanArray::from(vec![true; rows.ids.len()]));
    let both = (Some(&rows.before), rows.after.as_ref());
    if let Some((passed, after)) = fire_before(cx, change, rows.operation(), both, transaction).await? {
        rows = ChangedRows { ids: filter_numbers(&ids, &passed), before: filter_rows(&rows.before, &passed)?, after };
        stays = passed;
    }
    rows.after = rows.after.map(|after| change.generate(after)).transpose()?;
    if let Some(moving) = change.moving(&rows)? {
        let leaving = filter_rows(&rows.before, &moving)?;
        if let Some((passed, _)) = fire_before(cx, change, Operation::Delete, (Some(&leaving), None), transaction).await? {
            let passed = replace_true(&moving, &passed, true);
            (rows, stays) = (rows.chosen(&passed)?, replace_true(&stays, &passed, false));
        }
    }
    change.unmark_skipped(&ids, &stays);
    Ok((rows, Some(stays)))
}

/// Writes updated or deleted rows that have passed [`before_change`]. Returns the new versions, or the deleted rows. A row has no new
/// version if it moves to a partition whose trigger skips it.
pub(crate) async fn write_changed(
    cx: &mut WriteContext,
    change: &mut TableChange,
    rows: ChangedRows,
    transaction: &mut Transaction,
) -> Result<RecordBatch, SqlError> {
    if rows.ids.is_empty() {
        return Ok(rows.before);
    }
    lock_removed_keys(cx, change.target(), &rows).await?;
    change.writer.effects.changed(&rows.before, rows.after.as_ref())?;
    if let Some(moving) = change.moving(&rows)? {
        if let Some(after) = &rows.after {
            change.writer.effects.moved(&filter_rows(&rows.before, &moving)?, &filter_rows(after, &moving)?)?;
        }
        return Box::pin(write_moving(cx, change, rows, &moving, transaction)).await;
    }
    let operation = rows.operation();
    let ChangedRows { ids, before, after } = rows;
    if let Some(after) = &after {
        check_beside_writer(cx, &mut change.writer, after, transaction).await?;
    }
    change.note(operation, Some(&before), after.as_ref())?;
    match (change.mode.row_by_row.clone(), &after) {
        (Some(row_by_row), _) => {
            Box::pin(change.write_row(&row_by_row, Some((ids[0], &before, operation)), after.as_ref(), transaction)).await?;
        }
        (None, Some(after)) => change.writer.push_updated(&before, after.clone()).await?,
        (None, None) => change.writer.note_deleted(Actions::DELETE, &before)?,
    }
    Ok(after.unwrap_or(before))
}

/// Writes updated rows, some of which move to another partition. Row triggers see a move as a DELETE from the old partition and an INSERT
/// into the new one.
async fn write_moving(
    cx: &mut WriteContext,
    change: &mut TableChange,
    rows: ChangedRows,
    moving: &BooleanArray,
    transaction: &mut Transaction,
) -> Result<RecordBatch, SqlError> {
    let (Some(after), Some(whole)) = (&rows.after, change.mode.moves_within.clone()) else {
        return Err(SqlError::internal("a row moves that is not updated"));
    };
    let Some(row_by_row) = change.mode.row_by_row.clone() else {
        let staying = not(moving).map_err(arrow_error)?;
        let kept = filter_rows(after, &staying)?;
        change.note(Operation::Update, Some(&filter_rows(&rows.before, &staying)?), Some(&kept))?;
        change.note(Operation::Delete, Some(&filter_rows(&rows.before, moving)?), None)?;
        check_beside_writer(cx, &mut change.writer, &kept, transaction).await?;
        change.writer.note_deleted(Actions::DELETE, &rows.before)?;
        change.writer.push_as(Actions::UPDATE, kept).await?;
        cx.rows_changing_partition.push(change.table.clone(), filter_rows(after, moving)?, &cx.engine.held_rows.tallies)?;
        return Ok(after.clone());
    };
    change.note(Operation::Delete, Some(&rows.before), None)?;
    change.write_row(&row_by_row, Some((rows.ids[0], &rows.before, Operation::Delete)), None, transaction).await?;
    // AFTER triggers fire in the order of the events: the deletion comes before the insertion.
    let so_far = change.triggers.as_mut().map(Triggers::take_events);
    end_triggers(cx, so_far, &[], transaction).await?;
    let moved = vec![as_rows_of(after, &change.table, &whole)?];
    let written = Box::pin(insert_in_parts(cx, &whole, moved, (change.what, &change.mode), None, transaction)).await?;
    match written.iter().find(|rows| rows.num_rows() > 0) {
        Some(row) => as_rows_of(row, &whole, &change.table),
        None => Ok(after.slice(0, 0)),
    }
}

/// Finishes a statement's writes to one table: adds the rows to the transaction, then enforces constraints and fires AFTER triggers, or
/// queues both.
pub(crate) async fn end_change(
    cx: &mut WriteContext,
    change: TableChange,
    operations: &[Operation],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let TableChange { table, what, triggers, mode, mut writer, unchecked_keys, .. } = change;
    if mode.is_row_by_row() {
        Box::pin(end_unique_keys(cx, &table, unchecked_keys, transaction)).await?;
        let mut effects = std::mem::take(&mut writer.effects);
        effects.may_be_outdated();
        end_foreign_keys(cx, &table, effects, what, transaction).await?;
    } else {
        finish_write(cx, &table, writer, what, transaction).await?;
    }
    end_triggers(cx, triggers, operations, transaction).await
}

/// Puts `values` in the places where `mask` is true, in order, and `other` in the remaining places.
fn replace_true(mask: &BooleanArray, values: &BooleanArray, other: bool) -> BooleanArray {
    let mut values = values.iter();
    mask.iter().map(|chosen| if chosen == Some(true) { values.next().flatten() } else { Some(other) }).collect()
}
