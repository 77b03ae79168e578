//! The constraint checks and triggers that a transaction has deferred.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use imbl::{OrdMap, Vector};
use quire_operators::held_rows::UNCOUNTED_BATCH_BYTES_MAX;
use quire_operators::tally::bytes_of_batch;
use quire_types::{ConstraintDef, Deferrable, TableId, TriggerDef, bytes_of_rows, compact};

use crate::transaction::row_events::RowEvents;

/// Identifies a constraint by its table and name.
pub(crate) type Key = (TableId, String);

/// The constraint checks and triggers that are deferred to the end of a transaction.
#[derive(Clone, Default)]
pub(crate) struct DeferredChecks {
    /// Whether SET CONSTRAINTS ALL has deferred all constraints; `None` if it has not been run.
    all: Option<bool>,
    /// Whether each constraint named by SET CONSTRAINTS is deferred. SET CONSTRAINTS ALL clears this map.
    named: BTreeMap<Key, bool>,
    pub(crate) waiting: OrdMap<Key, PendingKeys>,
    /// The deferred constraint triggers with their events, in firing order.
    fired: Vector<(Arc<TriggerDef>, RowEvents)>,
    /// The size of the keys in `waiting`.
    pub(super) key_bytes: usize,
    /// The size of the events in `fired` that may have no reservation.
    pub(super) event_bytes: usize,
}

/// The keys that a constraint still has to check, in the constraint's column order.
#[derive(Clone, Default)]
pub(crate) struct PendingKeys {
    /// The keys that new rows reference by a foreign key.
    pub(crate) pointed: Vec<RecordBatch>,
    /// The keys referenced by a foreign key that were deleted or changed, and must still be checked.
    pub(crate) gone: Vec<RecordBatch>,
    /// The keys of new rows, which a deferred constraint must still check for conflicts.
    pub(crate) added: Vec<RecordBatch>,
}

impl PendingKeys {
    pub(super) fn bytes(&self) -> usize {
        self.pointed.iter().chain(&self.gone).chain(&self.added).map(bytes_of_rows).sum()
    }

    pub(crate) fn add(&mut self, more: PendingKeys) {
        append(&mut self.pointed, more.pointed);
        append(&mut self.gone, more.gone);
        append(&mut self.added, more.added);
    }
}

/// Returns the size of the small batches of a trigger's events. Larger ones are reserved when they are collected.
fn small_event_bytes(events: &RowEvents) -> usize {
    events.old.iter().chain(&events.new).map(bytes_of_batch).filter(|bytes| *bytes <= UNCOUNTED_BATCH_BYTES_MAX).sum()
}

/// Appends batches to a list, merging small ones, so that a transaction of many statements has few batches and stays cheap to clone.
fn append(batches: &mut Vec<RecordBatch>, more: Vec<RecordBatch>) {
    const JOINED_ROWS_MAX: usize = 16_384;
    for mut last in more {
        while let Some(before) = batches.last()
            && before.num_rows() <= 2 * last.num_rows()
            && before.num_rows() + last.num_rows() <= JOINED_ROWS_MAX
            && before.schema() == last.schema()
            && let Ok(joined) = concat_batches(&last.schema(), [before, &last]).and_then(|joined| compact(&joined))
        {
            batches.pop();
            last = joined;
        }
        batches.push(last);
    }
}

impl DeferredChecks {
    /// Whether a constraint is checked at the end of the transaction.
    pub(crate) fn is_deferred(&self, table: TableId, constraint: &ConstraintDef) -> bool {
        self.waits(table, &constraint.name, constraint.deferrable)
    }

    /// Whether the constraint or constraint trigger with this name is deferred to the end of the transaction.
    pub(crate) fn waits(&self, table: TableId, name: &str, deferrable: Deferrable) -> bool {
        if deferrable == Deferrable::Not {
            return false;
        }
        let said = self.named.get(&(table, name.to_string())).copied().or(self.all);
        said.unwrap_or(deferrable == Deferrable::InitiallyDeferred)
    }

    /// Queues a deferred trigger to fire for these rows.
    pub(crate) fn fires(&mut self, trigger: &Arc<TriggerDef>, events: RowEvents) {
        if events.rows() > 0 {
            self.event_bytes += small_event_bytes(&events);
            self.fired.push_back((trigger.clone(), events));
        }
    }

    /// Removes and returns the deferred triggers to fire now: all, or those of the given constraints.
    pub(crate) fn take_pending_triggers(&mut self, keys: Option<&[Key]>) -> Vec<(Arc<TriggerDef>, RowEvents)> {
        let is_meant = |trigger: &TriggerDef| keys.is_none_or(|keys| keys.contains(&(trigger.table, trigger.name.clone())));
        let (now, later): (Vec<_>, Vec<_>) = std::mem::take(&mut self.fired).into_iter().partition(|(trigger, _)| is_meant(trigger));
        self.event_bytes = later.iter().map(|(_, events)| small_event_bytes(events)).sum();
        self.fired = later.into();
        now
    }

    /// Whether a table has deferred triggers that have not fired yet.
    pub(crate) fn has_pending_triggers(&self, table: TableId) -> bool {
        self.fired.iter().any(|(trigger, _)| trigger.table == table)
    }

    /// Queues a deferred foreign key check for the keys that new rows of the table reference.
    pub(crate) fn pointed(&mut self, table: TableId, name: &str, keys: Vec<RecordBatch>) {
        self.queue(table, name, PendingKeys { pointed: keys, ..PendingKeys::default() });
    }

    /// Queues a deferred foreign key check for removed keys that rows of the table may still reference.
    pub(crate) fn gone(&mut self, table: TableId, name: &str, keys: RecordBatch) {
        self.queue(table, name, PendingKeys { gone: vec![keys], ..PendingKeys::default() });
    }

    /// Queues a deferred check of the keys of a table's new rows.
    pub(crate) fn added(&mut self, table: TableId, name: &str, keys: Vec<RecordBatch>) {
        self.queue(table, name, PendingKeys { added: keys, ..PendingKeys::default() });
    }

    fn queue(&mut self, table: TableId, name: &str, keys: PendingKeys) {
        self.key_bytes += keys.bytes();
        self.waiting.entry((table, name.to_string())).or_default().add(keys);
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty() || !self.fired.is_empty()
    }

    /// Moves a constraint's deferred checks and SET CONSTRAINTS mode to its new name.
    pub(crate) fn renamed(&mut self, table: TableId, old: &str, new: &str) {
        let (old, new) = ((table, old.to_string()), (table, new.to_string()));
        if let Some(waiting) = self.waiting.remove(&old) {
            self.waiting.insert(new.clone(), waiting);
        }
        if let Some(deferred) = self.named.remove(&old) {
            self.named.insert(new, deferred);
        }
    }

    pub(crate) fn set(&mut self, keys: Option<&[Key]>, deferred: bool) {
        match keys {
            None => {
                self.all = Some(deferred);
                self.named.clear();
            }
            Some(keys) => self.named.extend(keys.iter().map(|key| (key.clone(), deferred))),
        }
    }

    pub(crate) fn take(&mut self, keys: Option<&[Key]>) -> OrdMap<Key, PendingKeys> {
        let taken = match keys {
            None => std::mem::take(&mut self.waiting),
            Some(keys) => keys.iter().filter_map(|key| self.waiting.remove_with_key(key)).collect(),
        };
        self.key_bytes = self.waiting.values().map(PendingKeys::bytes).sum();
        taken
    }
}
