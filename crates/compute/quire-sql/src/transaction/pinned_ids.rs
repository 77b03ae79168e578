//! Keeps the ids of a transaction's own rows stable while a statement runs.
//!
//! The id of an own row is its position among the table's own rows, including deleted ones. Dropping the deleted rows renumbers the others,
//! so it waits until no statement has pinned the table. Statements of functions and triggers run inside other statements.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use smallvec::SmallVec;

/// The number of statements that have pinned the ids of a transaction's own rows in one table. All copies of the transaction share the
/// count.
#[derive(Clone, Default)]
pub(crate) struct PinCount(Arc<AtomicUsize>);

impl PinCount {
    pub(super) fn is_zero(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }
}

/// A guard that keeps the ids of a transaction's own rows from being renumbered until it is dropped, also on error or cancellation.
#[derive(Default)]
pub(crate) struct IdPin(SmallVec<PinCount, 2>);

impl IdPin {
    pub(super) fn add(&mut self, count: &PinCount) {
        count.0.fetch_add(1, Ordering::Relaxed);
        self.0.push(count.clone());
    }

    pub(super) fn has(&self, count: &PinCount) -> bool {
        self.0.iter().any(|own| Arc::ptr_eq(&own.0, &count.0))
    }
}

impl Drop for IdPin {
    fn drop(&mut self) {
        for count in &self.0 {
            count.0.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
