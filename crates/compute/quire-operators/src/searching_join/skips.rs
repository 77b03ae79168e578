//! Passes over the rows of a list that need no further partner, without visiting each of them every time.

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// For each position of a list, a later one such that all positions in between are closed. A closed position never opens again, so
/// partitions may share the list and overwrite each other's values.
pub(super) struct Skips(Vec<AtomicU32>);

impl Skips {
    pub(super) fn new(length: usize) -> Skips {
        Skips((1..=length as u32).map(AtomicU32::new).collect())
    }

    /// Returns the open positions of a range. Each call halves the steps that later calls take over the same closed positions.
    pub(super) fn open_among(&self, mut positions: Range<usize>, is_open: impl Fn(usize) -> bool) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            while positions.start < positions.end && !is_open(positions.start) {
                let skip = &self.0[positions.start];
                let next = skip.load(Ordering::Relaxed) as usize;
                if next < positions.end && !is_open(next) {
                    skip.store(self.0[next].load(Ordering::Relaxed), Ordering::Relaxed);
                }
                positions.start = next;
            }
            positions.next()
        })
    }
}
