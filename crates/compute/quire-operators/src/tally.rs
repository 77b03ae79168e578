//! Counts against the memory limit what is in memory already, and can neither spill nor be denied.
//!
//! A tally takes room from cached pages. The pool never denies a tally, and denies nothing that cannot spill because of one.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use quire_types::bytes_of;

/// The name by which the pool knows the tallies of statements and transactions. Operators that can spill make room for these.
pub const HELD: &str = "Rows and keys of statements and transactions";
/// The name by which the pool knows the tallies of caches. Only pages make room for these, since a cache may stay full for ever.
pub const CACHED: &str = "Caches beside the pages";

/// The least growth that a tally reports to the pool, so that small statements take no lock.
const STEP_BYTES_MIN: usize = 64 << 10;
/// A tally reports growth once that is its counted bytes divided by this number, so that a large tally has few steps.
const STEP_ONE_IN: usize = 64;
/// The bytes counted for each column of a batch beside its values: the array, its buffers and their reference counts.
const COLUMN_OVERHEAD_BYTES: usize = 256;

/// The pool's consumer that tallies of one kind count for.
pub struct Tallies {
    /// An empty reservation, from which those of the steps are made.
    origin: MemoryReservation,
}

/// The size of something in memory, which counts against the memory limit until the tally is dropped.
///
/// Clones share what was counted before they were made, as a savepoint shares its transaction's rows.
#[derive(Clone, Default)]
pub struct Tally {
    bytes: usize,
    counted: Option<Arc<Steps>>,
}

/// The reservations of a tally, oldest first, with the sum of their sizes.
#[derive(Clone, Default)]
struct Steps {
    reservations: Vec<Arc<MemoryReservation>>,
    bytes: usize,
}

impl Tallies {
    /// Registers the consumer `name`, which is [`HELD`] or [`CACHED`].
    pub fn new(name: &str, pool: &Arc<dyn MemoryPool>) -> Tallies {
        Tallies { origin: MemoryConsumer::new(name).register(pool) }
    }

    /// Returns a new tally of `bytes`.
    pub fn hold(&self, bytes: usize) -> Tally {
        let mut tally = Tally::default();
        tally.set(bytes, self);
        tally
    }
}

impl Tally {
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts `bytes` in all from now on.
    #[inline]
    pub fn set(&mut self, bytes: usize, tallies: &Tallies) {
        self.bytes = bytes;
        let counted = self.counted.as_ref().map_or(0, |steps| steps.bytes);
        if bytes < counted || bytes - counted >= STEP_BYTES_MIN.max(counted / STEP_ONE_IN) {
            Arc::make_mut(self.counted.get_or_insert_default()).resize(bytes, tallies);
        }
    }

    /// Counts `bytes` more.
    pub fn add(&mut self, bytes: usize, tallies: &Tallies) {
        self.set(self.bytes + bytes, tallies);
    }
}

impl Steps {
    /// Adds or replaces the newest steps so that all have `bytes`, but for less than one step. No step changes, since clones may share it.
    fn resize(&mut self, bytes: usize, tallies: &Tallies) {
        // The replaced steps are dropped last, so that the page cache does not grow for a moment.
        let mut replaced = vec![];
        while self.bytes > bytes
            && let Some(step) = self.reservations.pop()
        {
            self.bytes -= step.size();
            replaced.push(step);
        }
        if bytes - self.bytes >= STEP_BYTES_MIN {
            let step = tallies.origin.new_empty();
            step.grow(bytes - self.bytes);
            self.reservations.push(Arc::new(step));
            self.bytes = bytes;
        }
        drop(replaced);
    }
}

/// Returns the bytes to count for a batch that is kept as it is. For a few rows, the arrays outweigh the values. Texts that share their
/// bytes, as those of a constant do, count at most as their buffers.
pub fn bytes_of_batch(rows: &RecordBatch) -> usize {
    rows.columns().iter().map(|column| bytes_of(column).min(column.get_buffer_memory_size()) + COLUMN_OVERHEAD_BYTES).sum()
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::GreedyMemoryPool;

    use super::*;

    const MIB: usize = 1 << 20;

    fn pool() -> (Arc<dyn MemoryPool>, Tallies) {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(60 * MIB));
        let tallies = Tallies::new(HELD, &pool);
        (pool, tallies)
    }

    #[test]
    fn a_tally_counts_in_steps_until_it_is_dropped() {
        let (pool, tallies) = pool();
        let mut tally = tallies.hold(STEP_BYTES_MIN - 1);
        assert_eq!(pool.reserved(), 0);
        for bytes in (0..50 * MIB).step_by(1000).chain((0..50).rev().map(|mebibytes| mebibytes * MIB + 1)) {
            tally.set(bytes, &tallies);
            assert!(bytes - pool.reserved() < STEP_BYTES_MIN.max(bytes / STEP_ONE_IN), "{bytes}");
        }
        tally.set(MIB, &tallies);
        drop(tally);
        assert_eq!(pool.reserved(), 0);
    }

    #[test]
    fn clones_share_what_was_counted_before() {
        let (pool, tallies) = pool();
        let savepoint = tallies.hold(MIB);
        let mut tally = savepoint.clone();
        tally.set(3 * MIB, &tallies);
        assert_eq!(pool.reserved(), 3 * MIB);
        tally.set(0, &tallies);
        assert_eq!(pool.reserved(), MIB);
        drop(savepoint);
        assert_eq!(pool.reserved(), 0);
    }
}
