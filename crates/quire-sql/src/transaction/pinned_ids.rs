//! Keeps the ids of a transaction's own rows usable for a statement that deletes some of those rows between its reads.
//!
//! The id of a row in [`PendingWrite::batches`](super::pending_write::PendingWrite) is its position there, so each deletion renumbers
//! the rows. They keep their order, and new rows come last. To find a row by an earlier id it is therefore enough to know which of the
//! rows of that time are left.

use std::sync::{Arc, Weak};

use roaring::RoaringTreemap;

/// Ids stay pinned until this is dropped, also when the statement fails or is cancelled.
#[derive(Default)]
pub(crate) struct IdPin(Arc<()>);

/// The pinned ids of one table, by statement: those of triggers run within others.
#[derive(Clone, Default)]
pub(crate) struct PinnedIds(Vec<Pinned>);

#[derive(Clone)]
struct Pinned {
    pin: Weak<()>,
    /// The id of the first row when the ids were pinned.
    first: u64,
    rows: u64,
    /// The positions that the remaining rows had then.
    left: Arc<RoaringTreemap>,
}

/// What has become of the row that had an id.
pub(super) enum PinnedRow {
    At(u64),
    Deleted,
}

impl PinnedIds {
    /// Pins so many ids, from `first` on.
    pub(super) fn add(&mut self, pin: &IdPin, first: u64, rows: u64) {
        self.forget_dropped();
        let mut left = RoaringTreemap::new();
        left.insert_range(0..rows);
        self.0.push(Pinned { pin: Arc::downgrade(&pin.0), first, rows, left: Arc::new(left) });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, pin: &IdPin) -> bool {
        self.0.iter().any(|pinned| pinned.pin.as_ptr() == Arc::as_ptr(&pin.0))
    }

    /// Records that the rows at these positions are deleted.
    pub(super) fn delete(&mut self, positions: &RoaringTreemap) {
        self.forget_dropped();
        for pinned in &mut self.0 {
            // From the last one, so that the other positions stay right.
            for position in positions.iter().rev() {
                if let Some(then) = pinned.left.select(position) {
                    Arc::make_mut(&mut pinned.left).remove(then);
                }
            }
        }
    }

    /// The present position of the row that had an id; `None` when the id is not pinned.
    pub(super) fn find(&self, id: u64) -> Option<PinnedRow> {
        let pinned = self.0.iter().find(|pinned| (pinned.first..pinned.first + pinned.rows).contains(&id))?;
        let then = id - pinned.first;
        Some(if pinned.left.contains(then) { PinnedRow::At(pinned.left.rank(then) - 1) } else { PinnedRow::Deleted })
    }

    fn forget_dropped(&mut self) {
        self.0.retain(|pinned| pinned.pin.strong_count() > 0);
    }
}
