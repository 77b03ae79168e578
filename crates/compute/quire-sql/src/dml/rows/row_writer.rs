//! Writes a statement's rows one by one, as values; [`table_change`](crate::dml::batches::table_change) is the counterpart for batches.
//!
//! Rows are buffered until a trigger or a lookup has to see them, and then go to the transaction as one batch. Keys are checked at the end.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_scan::OWN_SEGMENT_ROWS;
use quire_types::{Actions, Region};
use smallvec::SmallVec;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::row_value::RowValue;
use crate::dml::constraints::key_checks::{KeyChecks, LockRequest};
use crate::dml::rows::prepared_table::{PreparedTable, Reference, differs};
use crate::dml::triggers::firing::{Triggers, before_each};
use crate::planner::statement_context::StatementContext;

use crate::dml::batches::changed_rows::table_rows;
use crate::dml::change_errors::in_use;
use crate::dml::rules::foreign_key::KeyMatch;
use crate::dml::rules::row_values::check_partition_constraints;
use crate::dml::rules::unique_key::is_locked_with_row;
use crate::dml::statement_end::{end_foreign_keys, end_triggers};
use crate::dml::write_context::WriteContext;
use crate::transaction::footprint::regions_of_row;
use crate::transaction::pending_write::UNCOUNTED_WRITE_BYTES_MAX;
use crate::transaction::pinned_ids::IdPin;
use crate::transaction::row_events::{Operation, RowEvents};
use crate::transaction::row_keys::{IndexedKey, KeyValue};
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// An existing row's id and values.
pub(crate) type OldRow<'a> = (u64, &'a [RowValue]);

pub(crate) struct RowWriter<'a> {
    pub(super) table: &'a PreparedTable,
    what: &'static str,
    /// The data that the statement sees, which does not include the rows that the statement writes.
    pub(crate) scope: &'a Scope,
    triggers: Option<Box<Triggers>>,
    /// The positions of the columns for which defaults generate unique values in the new rows.
    pub(crate) drawn: &'a [usize],
    /// The unique keys that ON CONFLICT has already locked and checked for the new rows, and registered for the commit's conflict check.
    pub(crate) arbiters: &'a [Arc<IndexedKey>],
    waiting: BufferedRows,
    keys: KeyChecks,
    /// The rows written so far, recorded if the table has foreign keys or exclusion constraints.
    written: Vec<RowEvents>,
    /// The positions of the foreign key and exclusion constraint columns that have changed in any row.
    changed: Vec<usize>,
    /// Whether a foreign key or exclusion constraint has to be enforced by the batch checks at the end of the statement.
    has_effects: bool,
    needs_footprint: bool,
}

/// Rows that have not been added to the transaction yet.
#[derive(Default)]
struct BufferedRows {
    /// The operation of the last row. Earlier rows have the same one, unless [`RowWriter::joins_buffer`] has allowed another.
    operation: Option<Operation>,
    ids: SmallVec<u64, 2>,
    /// The values of the old row versions in row-major order. Stored only if a trigger or key may need them.
    old: Vec<RowValue>,
    new: Vec<RowValue>,
    changes_computed_key: bool,
    /// The regions of the rows; empty if the write needs no footprint.
    regions: Vec<Region>,
}

impl<'a> RowWriter<'a> {
    pub(crate) fn new(
        cx: &StatementContext,
        table: &'a PreparedTable,
        what: &'static str,
        scope: &'a Scope,
        triggers: Option<Box<Triggers>>,
    ) -> RowWriter<'a> {
        let (waiting, keys) = Default::default();
        RowWriter {
            table,
            what,
            scope,
            triggers,
            drawn: &[],
            arbiters: &[],
            waiting,
            keys,
            written: vec![],
            changed: vec![],
            has_effects: false,
            needs_footprint: scope.needs_footprint(table.def.id, &cx.engine.client),
        }
    }

    #[inline]
    pub(super) fn has_before_triggers(&self, operation: Operation) -> bool {
        self.triggers.as_ref().is_some_and(|triggers| triggers.has_before_row(operation))
    }

    /// Fires the BEFORE ROW triggers, which see all earlier rows and may change the new row. Returns false if a trigger skips the row.
    pub(crate) async fn fire_before(
        &mut self,
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        old: Option<&[RowValue]>,
        new: Option<&mut Vec<RowValue>>,
    ) -> Result<bool, SqlError> {
        self.flush(cx, transaction)?;
        let (Some(triggers), table, mut pin) = (&self.triggers, self.table, IdPin::default()) else { return Ok(true) };
        if old.is_some() {
            transaction.write(self.what, table.def.id, table.def.version)?.pin_ids(&mut pin);
        }
        let batch = |row: Option<&[RowValue]>| row.map(|row| table.batch(row, &table.nullable_schema)).transpose();
        let events = RowEvents {
            operation: operation_of(old.is_some(), new.is_some()),
            old: batch(old)?,
            new: batch(new.as_ref().map(|row| row.as_slice()))?,
        };
        let (stays, made) = before_each(cx, triggers, events, transaction).await?;
        if stays.true_count() == 0 {
            return Ok(false);
        }
        if transaction.catalog().tables.get(&table.def.id).is_none_or(|now| now.version != table.def.version) {
            return Err(in_use("ALTER TABLE", &table.def));
        }
        if old.is_some() && !transaction.own().of(table.def.id).is_some_and(|write| write.is_pinned_by(&pin)) {
            return Err(in_use("TRUNCATE", &table.def));
        }
        if let (Some(new), Some(made)) = (new, made) {
            let given = std::mem::replace(new, table.row_of(&made, 0));
            if differs(Some(&given), Some(new), self.drawn) {
                self.drawn = &[];
            }
        }
        Ok(true)
    }

    /// Inserts, updates or deletes a row. The old version must be locked, and the new version must have passed [`PreparedTable::check`].
    pub(crate) fn write(
        &mut self,
        cx: &StatementContext,
        transaction: &mut Transaction,
        old: Option<OldRow<'_>>,
        new: Option<Vec<RowValue>>,
    ) -> Result<(), SqlError> {
        let (table, operation) = (self.table, operation_of(old.is_some(), new.is_some()));
        if !self.joins_buffer(operation) {
            self.flush(cx, transaction)?;
        }
        self.waiting.operation = Some(operation);
        self.note_unique_keys(old, new.as_deref(), transaction)?;
        if !table.effects.is_empty() {
            self.note_foreign_keys(old.map(|(_, row)| row), new.as_deref(), transaction)?;
        }
        if self.needs_footprint {
            self.waiting.regions.extend(regions_of_row(&table.access, old.map(|(_, row)| row), new.as_deref())?);
        }
        if let Some((id, row)) = old {
            self.waiting.ids.push(id);
            if self.triggers.is_some() || !table.effects.incoming.is_empty() || table.keys.iter().any(|key| key.key().form.is_some()) {
                self.waiting.old.extend_from_slice(row);
            }
        }
        match new {
            Some(row) if self.waiting.new.is_empty() => self.waiting.new = row,
            row => self.waiting.new.extend(row.into_iter().flatten()),
        }
        Ok(())
    }

    /// Whether a row may be buffered with the rows before it. Inserts and updates go together unless a trigger, a foreign key, an
    /// exclusion constraint or a computed key has to pair each new row with its old version.
    fn joins_buffer(&self, operation: Operation) -> bool {
        let Some(last) = self.waiting.operation.filter(|last| *last != operation) else { return true };
        ![last, operation].contains(&Operation::Delete)
            && self.triggers.is_none()
            && self.table.effects.is_empty()
            && self.table.keys.iter().all(|key| key.key().form.is_none())
    }

    fn note_unique_keys(
        &mut self,
        old: Option<OldRow<'_>>,
        new: Option<&[RowValue]>,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let table = self.table;
        for key in &table.keys {
            let positions = &key.key().positions;
            let row_key = table.row_key.as_ref().map(|own| own.key().ordinal);
            let is_locked = new.is_none() && old.is_some_and(|(id, _)| is_locked_with_row(key.key(), row_key, id >= OWN_SEGMENT_ROWS));
            if is_locked || !differs(old.map(|(_, row)| row), new, positions) || self.is_decided(key) {
                continue;
            }
            if key.key().form.is_some() {
                self.waiting.changes_computed_key = true;
                continue;
            }
            let value = |row: Option<&[RowValue]>| row.map_or(Ok(None), |row| key.value_at(row, positions));
            let is_drawn = old.is_none() && positions.iter().any(|position| self.drawn.contains(position));
            self.note_key(value(old.map(|(_, row)| row))?, value(new)?, !is_drawn, transaction)?;
        }
        Ok(())
    }

    fn is_decided(&self, key: &Arc<IndexedKey>) -> bool {
        self.waiting.operation == Some(Operation::Insert) && self.arbiters.iter().any(|arbiter| Arc::ptr_eq(arbiter, key))
    }

    /// Records that a row's value of a unique key changes from `old` to `new`, for later locking and checking.
    fn note_key(
        &mut self,
        old: Option<KeyValue>,
        new: Option<KeyValue>,
        needs_lock: bool,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        if old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| old.is_same(new)) {
            return Ok(());
        }
        self.keys.leaving.extend(old.filter(|old| new.as_ref().is_none_or(|new| new.hash != old.hash)).map(|old| old.lock_name()));
        let (Some(new), def) = (new, &self.table.def) else { return Ok(()) };
        let constraint = &def.constraints[new.key.key().ordinal as usize];
        match transaction.deferred.is_deferred(def.id, constraint) {
            true => transaction.deferred.added(def.id, &constraint.name, vec![new.to_batch()?]),
            false => self.keys.added.push((new, needs_lock)),
        }
        Ok(())
    }

    fn note_foreign_keys(
        &mut self,
        old: Option<&[RowValue]>,
        new: Option<&[RowValue]>,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let PreparedTable { def, effects, references, .. } = self.table;
        let mut changes = |positions: &[usize]| {
            let is_changed = differs(old, new, positions);
            if is_changed && !positions.iter().all(|position| self.changed.contains(position)) {
                self.changed.extend_from_slice(positions);
            }
            is_changed
        };
        for incoming in &effects.incoming {
            self.has_effects |= old.is_some() && changes(&incoming.positions);
        }
        let Some(row) = new else { return Ok(()) };
        for excluding in &effects.excluding {
            self.has_effects |= changes(&excluding.positions);
        }
        for (outgoing, reference) in effects.outgoing.iter().zip(references).filter(|(outgoing, _)| changes(&outgoing.positions)) {
            let is_immediate = !transaction.deferred.is_deferred(def.id, &def.constraints[outgoing.constraint]);
            let Some(Reference { parent, positions }) = reference.as_ref().filter(|_| is_immediate) else {
                self.has_effects = true;
                continue;
            };
            let value = match outgoing.key_match(positions.iter().filter(|position| row[**position].is_null()).count()) {
                KeyMatch::Required => parent.value_at(row, positions)?,
                KeyMatch::Exempt => None,
                KeyMatch::MixedNulls => {
                    // The end of the statement reports the row.
                    self.has_effects = true;
                    None
                }
            };
            let Some(value) = value else { continue };
            let last = self.keys.referenced.iter().rev().take(references.len()).find(|last| Arc::ptr_eq(&last.key, parent));
            if last.is_some_and(|last| last.is_same(&value)) {
                continue;
            }
            self.keys.referenced.push(value);
            if def.schema != TEMP_SCHEMA {
                let values = outgoing.positions.iter().map(|position| row[*position].clone().into_owned()).collect();
                transaction.checked_bytes += outgoing.positions.iter().map(|at| size_of::<u64>() + row[*at].heap_bytes()).sum::<usize>();
                transaction.locks().note_referenced((def.clone(), outgoing.constraint), values)?;
            }
        }
        Ok(())
    }

    /// Adds the buffered rows to the transaction.
    pub(crate) fn flush(&mut self, cx: &StatementContext, transaction: &mut Transaction) -> Result<(), SqlError> {
        let (Some(operation), table, held_rows) = (self.waiting.operation, self.table, &cx.engine.held_rows) else { return Ok(()) };

        let new = (operation != Operation::Delete).then(|| table.batch(&self.waiting.new, &table.schema)).transpose()?;
        if let Some(new) = new.as_ref().filter(|_| !table.places.is_empty()) {
            check_partition_constraints(&table.def, &table.places, new, &|| cx.statement_time_context())?;
        }
        if self.triggers.is_some() || !self.changed.is_empty() || self.waiting.changes_computed_key {
            self.note_batch(cx, transaction, operation, new.as_ref())?;
        }
        let (BufferedRows { ids, regions, .. }, is_temporary) = (std::mem::take(&mut self.waiting), table.def.schema == TEMP_SCHEMA);
        let written = new.as_ref().map_or(0, RecordBatch::num_rows) as u64;
        cx.engine.source.usage.written(cx.cell.database(), table.def.id, written, ids.len() as u64);
        let write = transaction.write(self.what, table.def.id, table.def.version)?;
        if self.needs_footprint {
            write.footprint.add(regions)
        } else {
            write.footprint.give_up()
        }
        // Inserts and updates may share the buffer.
        if new.as_ref().is_some_and(|new| new.num_rows() > ids.len()) {
            write.note(Actions::INSERT);
        }
        if !ids.is_empty() {
            write.note(if new.is_some() { Actions::UPDATE } else { Actions::DELETE });
            write.delete(ids)?;
        }
        let Some(new) = new else { return Ok(()) };
        write.push(new, (is_temporary || write.batch_bytes > UNCOUNTED_WRITE_BYTES_MAX).then_some(held_rows))?;
        if is_temporary { held_rows.check_temporary(write.batch_bytes) } else { Ok(()) }
    }

    /// Records the buffered rows as batches for computed keys, AFTER triggers and foreign keys.
    fn note_batch(
        &mut self,
        cx: &StatementContext,
        transaction: &mut Transaction,
        operation: Operation,
        new: Option<&RecordBatch>,
    ) -> Result<(), SqlError> {
        let (table, has_triggers) = (self.table, self.triggers.as_ref().is_some_and(|triggers| triggers.has_after(operation)));
        let needs_old = !self.waiting.old.is_empty() && (has_triggers || self.has_effects || self.waiting.changes_computed_key);
        let old = needs_old.then(|| table.batch(&self.waiting.old, &table.nullable_schema)).transpose()?;
        let new = new.map(|rows| table_rows(&table.nullable_schema, rows.columns().to_vec())).transpose()?;
        let events = RowEvents { operation, old, new };
        for key in &table.keys {
            if self.waiting.changes_computed_key && key.key().form.is_some() && !self.is_decided(key) {
                let old = events.old.as_ref().map_or_else(|| Ok(vec![None; events.rows()]), |rows| key.stored_values(rows))?;
                let new = events.new.as_ref().map_or_else(|| Ok(vec![None; events.rows()]), |rows| key.computed_values(rows))?;
                for (old, new) in old.into_iter().zip(new) {
                    self.note_key(old, new, true, transaction)?;
                }
            }
        }
        if let Some(triggers) = &mut self.triggers {
            triggers.note(operation, events.old.as_ref(), events.new.as_ref(), &cx.engine.held_rows)?;
        }
        self.written.extend((!self.changed.is_empty()).then_some(events));
        Ok(())
    }

    /// Flushes the buffered rows and checks the keys of all rows written so far. Fails with 23505 for a duplicate.
    pub(super) async fn check_keys(&mut self, cx: &mut StatementContext, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.flush(cx, transaction)?;
        if !self.keys.is_empty() {
            let planned = Box::pin(std::mem::take(&mut self.keys).plan(self.table, self.scope, transaction)).await?;
            self.has_effects |= !Box::pin(planned.run(cx, transaction, (self.table, self.what))).await?;
        }
        Ok(())
    }

    /// Whether constraints or triggers remain for [`RowWriter::end`] to process.
    #[inline]
    pub(super) fn has_end_work(&self) -> bool {
        self.has_effects || self.triggers.is_some()
    }

    /// Enforces the constraints other than the unique keys, which [`RowWriter::check_keys`] checks, at the end of a statement. Then fires
    /// or queues the AFTER triggers.
    pub(crate) async fn end(
        &mut self,
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        operations: &[Operation],
    ) -> Result<(), SqlError> {
        if self.has_effects {
            transaction.require_snapshot()?;
            let mut effects = self.table.effects.clone();
            effects.setting(&self.changed);
            for RowEvents { old, new, .. } in &self.written {
                old.iter().try_for_each(|old| effects.changed(old, new.as_ref()))?;
                new.iter().try_for_each(|new| effects.added(new))?;
            }
            if operations.iter().any(|operation| self.has_before_triggers(*operation)) {
                effects.may_be_outdated();
            }
            end_foreign_keys(cx, &self.table.def, effects, self.what, transaction).await?;
        }
        end_triggers(cx, self.triggers.take().map(|triggers| *triggers), operations, transaction).await
    }
}

/// Does what [`RowWriter::check_keys`] does for the writers of several tables, with one request for all their locks.
pub(super) async fn check_keys_together(
    writers: &mut [RowWriter<'_>],
    scope: &Scope,
    cx: &mut StatementContext,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for writer in &mut *writers {
        writer.flush(cx, transaction)?;
    }
    let (mut all, mut request) = (vec![], LockRequest::new(scope));
    for writer in writers {
        if !writer.keys.is_empty() {
            let mut planned = Box::pin(std::mem::take(&mut writer.keys).plan(writer.table, scope, transaction)).await?;
            request.wanted.append(&mut planned.request.wanted);
            all.push((writer, planned));
        }
    }
    request.send().await?;
    for (writer, planned) in all {
        writer.has_effects |= !Box::pin(planned.run(cx, transaction, (writer.table, writer.what))).await?;
    }
    Ok(())
}

#[inline]
pub(super) fn operation_of(has_old: bool, has_new: bool) -> Operation {
    match (has_old, has_new) {
        (false, _) => Operation::Insert,
        (true, true) => Operation::Update,
        (true, false) => Operation::Delete,
    }
}
