//! Limits the jobs of one worker by their number and their estimated memory.
//!
//! A quarter of the memory is kept for one quick job at a time, so that small merges, which commits may wait for, never queue behind large
//! ones. A job that alone exceeds its share of the memory runs alone in that share.

use std::sync::Arc;

use quire_types::SegmentMeta;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::compact::choose::decoded_bytes;

/// The estimated memory up to which a merge is quick.
const QUICK_BYTES_MAX: u64 = 64 << 20;
/// The memory that a merge takes for each input row to find the order, and for each row of an output to sort one index's keys.
const ORDER_BYTES: u64 = 24;
const RUN_BYTES: u64 = 96;

/// What a job asks of its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobSize {
    /// The estimated peak of the job's memory.
    pub(crate) bytes: u64,
    pub(crate) is_quick: bool,
}

impl JobSize {
    /// Estimates a merge into so many segments. The merge holds all stored inputs, one output twice, and one decoded column twice.
    pub(crate) fn of_merge(inputs: &[Arc<SegmentMeta>], outputs: usize) -> JobSize {
        let sum = |of: &dyn Fn(&SegmentMeta) -> u64| inputs.iter().map(|input| of(input)).fold(0, u64::saturating_add);
        let (stored, rows, column) = (sum(&|input| input.bytes), sum(&|input| input.rows), sum(&widest_column));
        let all_outputs = stored.saturating_add(column).saturating_mul(2).saturating_add(rows.saturating_mul(RUN_BYTES));
        let bytes = stored.saturating_add(rows.saturating_mul(ORDER_BYTES)).saturating_add(all_outputs / outputs.max(1) as u64);
        JobSize { bytes, is_quick: bytes <= QUICK_BYTES_MAX }
    }

    /// Estimates a conversion, which holds its output and one decoded row group. It is quick, since Iceberg's next snapshot waits for it.
    pub(crate) fn of_conversion(segment: &SegmentMeta) -> JobSize {
        JobSize { bytes: segment.bytes.saturating_mul(2), is_quick: true }
    }
}

/// Estimates the size of a segment's widest column when it is decoded.
fn widest_column(segment: &SegmentMeta) -> u64 {
    let stored =
        |ordinal: usize| segment.row_groups.iter().filter_map(|group| group.pages.get(ordinal)).map(|page| u64::from(page.length)).sum();
    let widest: u64 = (0..segment.columns.len()).map(stored).max().unwrap_or(0);
    decoded_bytes(segment).min(segment.rows.saturating_mul(16).saturating_add(2 * widest))
}

/// The room of one worker for jobs.
pub(crate) struct Budget {
    quick: Arc<Semaphore>,
    /// The memory for large jobs, in MiB.
    large: Arc<Semaphore>,
    large_mib: u32,
    slots: u32,
}

impl Budget {
    /// Creates the room for `slots` large jobs and one quick job, which take `memory_bytes` together.
    pub(crate) fn new(memory_bytes: u64, slots: u32) -> Budget {
        let large_mib = ((memory_bytes >> 20) / 4 * 3).clamp(1, 1 << 28) as u32;
        let large = Arc::new(Semaphore::new(large_mib as usize));
        Budget { quick: Arc::new(Semaphore::new(1)), large, large_mib, slots: slots.clamp(1, large_mib) }
    }

    /// Waits until there is room for a job. Jobs of one kind get their room in the order in which they asked.
    pub(crate) async fn reserve(&self, size: JobSize) -> OwnedSemaphorePermit {
        let mib = size.bytes.div_ceil(1 << 20).clamp(u64::from(self.large_mib / self.slots), u64::from(self.large_mib)) as u32;
        let (room, permits) = if size.is_quick { (&self.quick, 1) } else { (&self.large, mib) };
        room.clone().acquire_many_owned(permits).await.expect("the semaphore is never closed")
    }

    /// Returns the memory for large jobs that is not reserved.
    pub(crate) fn free_bytes(&self) -> u64 {
        (self.large.available_permits() as u64) << 20
    }

    /// Returns the number of large jobs that may run at once, and the memory that one of them may take.
    pub(crate) fn capacity(&self) -> (usize, u64) {
        (self.slots as usize, u64::from(self.large_mib) << 20)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn jobs_are_limited_by_number_and_by_memory() {
        let budget = Budget::new(400 << 20, 3);
        let reserve = |mib: u64, is_quick| budget.reserve(JobSize { bytes: mib << 20, is_quick }).now_or_never();
        assert_eq!([70, 70, 70, 70].map(|mib| reserve(mib, false)).map(|room| room.is_some()), [true, true, true, false]);
        assert_eq!([200, 101, 100].map(|mib| reserve(mib, false)).map(|room| room.is_some()), [true, false, true]);
        let oversized = reserve(9000, false);
        assert!(oversized.is_some() && reserve(70, false).is_none());
        assert_eq!([1, 1].map(|mib| reserve(mib, true)).map(|room| room.is_some()), [true, false]);
    }
}
