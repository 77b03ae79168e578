//! Counts against the memory limit the keys that constraints have to check.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_types::bytes_of_rows;

use crate::held_rows::HeldRows;
use crate::tally::{Tallies, Tally, bytes_of_batch};

/// The bytes that a check needs for each key beside two copies of it: its offset, and its place in a hash table.
const CHECK_OVERHEAD_BYTES: usize = 48;

/// Counts the keys that a statement collects for one table against the memory limit.
#[derive(Clone, Default)]
pub struct KeyMemory {
    /// The node's accounting; `None` for a statement that writes single rows, whose keys are few.
    pub held_rows: Option<Arc<HeldRows>>,
    tally: Tally,
}

impl KeyMemory {
    /// Counts a batch of keys, and returns it.
    pub fn count(&mut self, keys: RecordBatch) -> RecordBatch {
        if let Some(held_rows) = &self.held_rows {
            self.tally.add(bytes_of_batch(&keys), &held_rows.tallies);
        }
        keys
    }

    /// Stops counting batches that [`KeyMemory::count`] has returned.
    pub fn release(&mut self, keys: Vec<RecordBatch>) {
        if let Some(held_rows) = &self.held_rows {
            self.tally.set(self.tally.bytes().saturating_sub(keys.iter().map(bytes_of_batch).sum()), &held_rows.tallies);
        }
    }
}

/// Counts the copies that a check is about to make of these keys, until the tally is dropped.
pub fn count_copies<'a>(keys: impl Iterator<Item = &'a RecordBatch>, tallies: &Tallies) -> Tally {
    tallies.hold(keys.map(|keys| 2 * bytes_of_rows(keys) + CHECK_OVERHEAD_BYTES * keys.num_rows()).sum())
}
