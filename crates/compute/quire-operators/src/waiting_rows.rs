//! New rows that wait to be written as a segment, and the share of the memory limit that their writer holds.
//!
//! A writer asks for memory before it takes rows, also for the copies that it will make of them. If it is denied, it writes what it has.
//! So little memory makes smaller segments, and never an error.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::concat_batches;
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::{MemoryPool, MemoryReservation};
use quire_types::{bytes_of, bytes_of_rows, compact};

use crate::allowance::allowance_in;
use crate::held_rows::{COLUMN_SLACK_BYTES, without_unused_bytes};

/// The memory that a writer has without asking, so that small statements do not touch the pool and every writer can go on.
pub const UNCOUNTED_BYTES_MAX: usize = 12 << 20;
/// The size above which a batch is divided. It is above that of COPY's batches, which are then not copied.
const PIECE_BYTES_MAX: usize = 16 << 20;
/// The bytes counted for each column of a batch beside its values: the array, its buffers and their reference counts.
const COLUMN_OVERHEAD_BYTES: usize = 256;
/// The bytes for each column below which a batch is tiny, as are those that a load gives to each of a thousand partitions.
const TINY_COLUMN_BYTES: usize = 4 * COLUMN_OVERHEAD_BYTES;
/// The number of consecutive tiny batches that are merged into one.
const TINY_BATCHES_MAX: usize = 16;

/// The memory that a statement holds for rows on their way into segments. It is released when this value is dropped.
pub struct WriteMemory {
    pool: Arc<dyn MemoryPool>,
    /// The reservation, from the first time that the writer needs more than [`UNCOUNTED_BYTES_MAX`].
    reservation: Option<MemoryReservation>,
}

impl WriteMemory {
    pub(crate) fn new(pool: Arc<dyn MemoryPool>) -> WriteMemory {
        WriteMemory { pool, reservation: None }
    }

    /// Holds `bytes` in all from now on. Returns false, and holds what it held before, if that would leave less memory free than it takes.
    pub fn try_hold(&mut self, bytes: usize) -> bool {
        let counted = bytes.saturating_sub(UNCOUNTED_BYTES_MAX);
        if counted == 0 && self.reservation.is_none() {
            return true;
        }
        // Half of an operator's allowance, because the statement's own query needs the rest.
        let reservation = self.reservation.get_or_insert_with(|| allowance_in("Rows on their way into segments", &self.pool, 2));
        reservation.try_resize(counted).is_ok()
    }
}

/// A queue of batches with one schema, which knows their rows and their size.
#[derive(Default)]
pub struct WaitingRows {
    /// The batches, oldest first, each with its size.
    batches: VecDeque<(RecordBatch, usize)>,
    rows: usize,
    bytes: usize,
    /// The number of tiny batches at the end of the queue.
    tiny_batches: usize,
}

impl WaitingRows {
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub fn row_count(&self) -> usize {
        self.rows
    }

    /// Returns the size of the rows, without the unused parts of their buffers.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn iter(&self) -> impl Iterator<Item = &RecordBatch> {
        self.batches.iter().map(|(rows, _)| rows)
    }

    /// Appends a batch as it is.
    pub fn push(&mut self, rows: RecordBatch) {
        if rows.num_rows() == 0 {
            return;
        }
        let bytes = counted_bytes(&rows);
        self.tiny_batches = if bytes < TINY_COLUMN_BYTES * rows.num_columns() { self.tiny_batches + 1 } else { 0 };
        self.rows += rows.num_rows();
        self.bytes += bytes;
        self.batches.push_back((rows, bytes));
    }

    /// Appends a batch, and copies what would keep much more memory than is counted: a few values of a page, or many tiny batches.
    pub fn push_compact(&mut self, rows: &RecordBatch) -> Result<(), ArrowError> {
        let columns = rows.columns().iter().map(trimmed_column).collect::<Result<Vec<_>, _>>()?;
        self.push(RecordBatch::try_new(rows.schema(), columns)?);
        if self.tiny_batches >= TINY_BATCHES_MAX {
            let tiny = self.batches.split_off(self.batches.len() - self.tiny_batches);
            let merged = compact(&concat_batches(rows.schema_ref(), tiny.iter().map(|(rows, _)| rows))?)?;
            self.rows -= merged.num_rows();
            self.bytes -= tiny.iter().map(|(_, bytes)| bytes).sum::<usize>();
            self.tiny_batches = 0;
            self.push(merged);
        }
        Ok(())
    }

    /// Removes the oldest rows: at most `rows_max`, and at most `bytes_max` bytes unless the first batch has more.
    pub fn take(&mut self, rows_max: usize, bytes_max: usize) -> Vec<RecordBatch> {
        let mut taken: Vec<RecordBatch> = vec![];
        let mut room = rows_max;
        let mut taken_bytes = 0;
        while room > 0
            && let Some((mut rows, bytes)) = self.batches.pop_front()
        {
            if taken_bytes + bytes > bytes_max && !taken.is_empty() {
                self.batches.push_front((rows, bytes));
                break;
            }
            self.bytes -= bytes;
            if rows.num_rows() > room {
                let rest = rows.slice(room, rows.num_rows() - room);
                let rest_bytes = counted_bytes(&rest);
                self.bytes += rest_bytes;
                self.batches.push_front((rest, rest_bytes));
                rows = rows.slice(0, room);
            }
            self.rows -= rows.num_rows();
            room -= rows.num_rows();
            taken_bytes += bytes;
            taken.push(rows);
        }
        self.tiny_batches = 0;
        taken
    }
}

/// Divides a batch into slices of at most 16 MiB, or of one row.
pub fn split_by_bytes(rows: RecordBatch) -> Vec<RecordBatch> {
    let half = rows.num_rows() / 2;
    if half == 0 || bytes_of_rows(&rows) <= PIECE_BYTES_MAX {
        return vec![rows];
    }
    [rows.slice(0, half), rows.slice(half, rows.num_rows() - half)].into_iter().flat_map(split_by_bytes).collect()
}

fn counted_bytes(rows: &RecordBatch) -> usize {
    bytes_of_rows(rows) + COLUMN_OVERHEAD_BYTES * rows.num_columns()
}

/// Copies a column if its values use less than half of its buffers.
fn trimmed_column(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    if column.get_buffer_memory_size() <= 2 * bytes_of(column) + COLUMN_SLACK_BYTES {
        return Ok(column.clone());
    }
    if let Some(texts) = column.as_string_view_opt().filter(|texts| !texts.data_buffers().is_empty()) {
        return Ok(Arc::new(texts.gc()));
    }
    let alone = RecordBatch::try_from_iter([("values", column.clone())])?;
    Ok(without_unused_bytes(alone)?.column(0).clone())
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int64Array, StringViewArray};
    use datafusion::execution::memory_pool::GreedyMemoryPool;

    use super::*;

    fn rows(count: usize, width: usize) -> RecordBatch {
        let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..count as i64));
        let texts: ArrayRef = Arc::new(StringViewArray::from_iter_values((0..count).map(|row| "x".repeat(width) + &row.to_string())));
        RecordBatch::try_from_iter([("n", numbers), ("t", texts)]).expect("rows")
    }

    #[test]
    fn wide_rows_are_taken_by_their_bytes() {
        let mut waiting = WaitingRows::default();
        split_by_bytes(rows(40, 1 << 20)).into_iter().for_each(|piece| waiting.push(piece));
        let taken: Vec<usize> = waiting.take(1000, 25 << 20).iter().map(RecordBatch::num_rows).collect();
        assert_eq!(taken, [10, 10]);
        assert_eq!(waiting.take(3, 0)[0].num_rows(), 3);
        assert_eq!(waiting.row_count(), 17);
        waiting.take(usize::MAX, usize::MAX);
        assert_eq!((waiting.row_count(), waiting.bytes()), (0, 0));
    }

    #[test]
    fn a_few_rows_keep_neither_their_page_nor_many_batches() {
        let page = rows(10_000, 100);
        let mut waiting = WaitingRows::default();
        (0..100).for_each(|row| waiting.push_compact(&page.slice(row, 1)).expect("a copy"));
        assert!(waiting.iter().count() < 2 * TINY_BATCHES_MAX);
        assert!(waiting.iter().map(RecordBatch::get_array_memory_size).sum::<usize>() < 64 << 10);
        assert_eq!(concat_batches(page.schema_ref(), waiting.iter()).expect("rows"), page.slice(0, 100));
        assert_eq!(waiting.row_count(), 100);
    }

    #[test]
    fn a_writer_leaves_half_of_the_pool_and_gives_its_memory_back() {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(100 << 20));
        let mut memory = WriteMemory::new(pool.clone());
        assert!(memory.try_hold(UNCOUNTED_BYTES_MAX + (50 << 20)));
        assert!(!memory.try_hold(UNCOUNTED_BYTES_MAX + (51 << 20)));
        assert_eq!(pool.reserved(), 50 << 20);
        drop(memory);
        assert_eq!(pool.reserved(), 0);
    }
}
