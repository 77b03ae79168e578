//! Keeps the ids of a transaction's own rows usable while a statement is under way.
//!
//! The id of an own row is its position among the table's own rows, deleted ones included. Dropping the deleted rows renumbers the others,
//! so that waits until no statement has pinned the table. Statements of functions and triggers run within others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use smallvec::SmallVec;

/// The number of pins on one table's rows. All copies of a transaction share it.
#[derive(Clone, Default)]
pub(crate) struct PinCount(Arc<AtomicUsize>);

impl PinCount {
    pub(super) fn is_zero(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }
}

/// Ids stay pinned until this is dropped, also when the statement fails or is cancelled.
#[derive(Default)]
pub(crate) struct IdPin(SmallVec<[PinCount; 2]>);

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
