//! Counts against the memory limit the rows that are held outside of query operators: temporary tables, and the rows that a statement
//! collects for RETURNING, ON CONFLICT, triggers or the parts of a WITH.
//!
//! Savepoints, cursors and result streams share such rows, so no single owner knows when their memory is free. The charge therefore
//! belongs to each Arrow buffer: it ends when the last array that uses the buffer is dropped, and a shared buffer is charged once.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use arrow::array::{ArrayData, UInt64Array, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::compute::take_record_batch;
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use bytes::Bytes;
use datafusion::common::DataFusionError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_types::{bytes_of_rows, compact};

use crate::errors::datafusion_error;
use crate::tally::{CACHED, HELD, Tallies};
use crate::waiting_rows::WriteMemory;

/// The number of a statement's first batches that are not counted against the memory limit if they are small, so that a lookup by key takes
/// no mutex.
const UNCOUNTED_BATCHES_MAX: usize = 16;
/// The size up to which a batch is small.
pub const UNCOUNTED_BATCH_BYTES_MAX: usize = 64 << 10;
/// The bytes counted for each buffer's array, reference counts and entry in `charged`. They outweigh a batch of one row.
const BUFFER_OVERHEAD_BYTES: usize = 256;
/// The unused bytes for each column that are tolerated before a batch is copied to release them.
pub(crate) const COLUMN_SLACK_BYTES: usize = 1 << 10;
/// The size up to which a temporary table may always grow, even if the node's memory limit for all temporary tables is reached.
const SMALL_TABLE_BYTES_MAX: usize = 1 << 20;

/// Memory accounting for the rows that the sessions of a compute node hold outside of query operators.
pub struct HeldRows {
    /// Counts the rows and keys of statements and transactions that are never denied memory.
    pub tallies: Tallies,
    /// Counts the caches beside the page cache.
    pub caches: Tallies,
    pool: Arc<dyn MemoryPool>,
    reservation: MemoryReservation,
    /// The limit on the rows that temporary tables and statements hold outside of query operators; more fails as out of memory. It is seven
    /// eighths of the pool, since the small queries of other sessions need the rest.
    bytes_max: usize,
    /// The limit up to which temporary tables may grow: half of the pool. They live long, and a DELETE needs room for a copy of the
    /// remaining rows.
    temporary_bytes_max: usize,
    /// The buffers that are counted against the memory limit, by their addresses.
    charged: Mutex<BTreeMap<usize, Weak<ChargedBuffer>>>,
}

/// A reservation of bytes that counts against the memory limit until it is dropped.
pub struct Charge {
    held: Arc<HeldRows>,
    bytes: usize,
}

struct ChargedBuffer {
    buffer: Buffer,
    charge: Charge,
}

/// The owner of the bytes of a [`Buffer`] that is counted against the memory limit.
struct BufferOwner(Arc<ChargedBuffer>);

impl HeldRows {
    pub fn new(pool: &Arc<dyn MemoryPool>) -> Arc<HeldRows> {
        let limit = match pool.memory_limit() {
            MemoryLimit::Finite(limit) => limit,
            MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
        };
        Arc::new(HeldRows {
            tallies: Tallies::new(HELD, pool),
            caches: Tallies::new(CACHED, pool),
            pool: pool.clone(),
            reservation: MemoryConsumer::new("Temporary tables and rows held by statements").register(pool),
            bytes_max: limit / 8 * 7,
            temporary_bytes_max: limit / 2,
            charged: Mutex::default(),
        })
    }

    /// Counts a batch and appends it to the batches that a statement collects. Fails with 53200 when memory is exhausted.
    pub fn push(self: &Arc<Self>, batches: &mut Vec<RecordBatch>, rows: RecordBatch) -> Result<(), SqlError> {
        let rows = self.count_next(batches.len(), rows)?;
        batches.push(rows);
        Ok(())
    }

    /// Counts against the memory limit a batch that a statement keeps after `collected` others, unless the statement is still small.
    pub fn count_next(self: &Arc<Self>, collected: usize, rows: RecordBatch) -> Result<RecordBatch, SqlError> {
        let is_small = collected < UNCOUNTED_BATCHES_MAX && bytes_of_rows(&rows) <= UNCOUNTED_BATCH_BYTES_MAX;
        if is_small { Ok(rows) } else { self.count(rows) }
    }

    /// Returns the rows in buffers that count against the memory limit until they are dropped. Fails with 53200 when memory is exhausted.
    pub fn count(self: &Arc<Self>, rows: RecordBatch) -> Result<RecordBatch, SqlError> {
        let rows = without_unused_bytes(rows).map_err(arrow_error)?;
        let columns = rows.columns().iter().map(|column| self.count_array(column.to_data()).map(make_array));
        let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        RecordBatch::try_new_with_options(rows.schema(), columns.collect::<Result<_, _>>()?, &options).map_err(arrow_error)
    }

    /// Fails with 53200 if temporary tables may not grow any more. `table_bytes` is the size of the table that has just grown.
    pub fn check_temporary(&self, table_bytes: usize) -> Result<(), SqlError> {
        if table_bytes <= SMALL_TABLE_BYTES_MAX || self.reservation.size() <= self.temporary_bytes_max {
            return Ok(());
        }
        let detail = format!("The temporary tables of all sessions of this node may take {} MiB.", self.temporary_bytes_max >> 20);
        let hint = "Drop temporary tables, use an ordinary table, or raise --memory-limit.";
        Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(detail).with_hint(hint))
    }

    /// Reserves memory that is in no batch, such as a hash table of keys. Returns `None` for amounts too small to count.
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Result<Option<Charge>, SqlError> {
        (bytes > UNCOUNTED_BATCHES_MAX * UNCOUNTED_BATCH_BYTES_MAX).then(|| self.charge(bytes)).transpose()
    }

    /// Returns an empty reservation for the rows that a statement writes into segments.
    pub fn write_memory(&self) -> WriteMemory {
        WriteMemory::new(self.pool.clone())
    }

    fn charge(self: &Arc<Self>, bytes: usize) -> Result<Charge, SqlError> {
        if self.reservation.size().saturating_add(bytes) > self.bytes_max {
            let detail = format!(
                "Temporary tables and the rows that statements hold for RETURNING, ON CONFLICT, triggers or WITH may take {} MiB on this node.",
                self.bytes_max >> 20
            );
            return Err(datafusion_error(DataFusionError::ResourcesExhausted(detail)));
        }
        self.reservation.try_grow(bytes).map_err(datafusion_error)?;
        Ok(Charge { held: self.clone(), bytes })
    }

    fn count_array(self: &Arc<Self>, array: ArrayData) -> Result<ArrayData, SqlError> {
        let buffers = array.buffers().iter().map(|buffer| self.count_buffer(buffer)).collect::<Result<_, _>>()?;
        let children = array.child_data().iter().map(|child| self.count_array(child.clone())).collect::<Result<_, _>>()?;
        let nulls = match array.nulls() {
            Some(nulls) => Some(NullBuffer::new(BooleanBuffer::new(self.count_buffer(nulls.buffer())?, nulls.offset(), nulls.len()))),
            None => None,
        };
        array.into_builder().buffers(buffers).child_data(children).nulls(nulls).build().map_err(arrow_error)
    }

    /// Counts a buffer against the memory limit, and returns a buffer over the same bytes that keeps the reservation alive.
    fn count_buffer(self: &Arc<Self>, buffer: &Buffer) -> Result<Buffer, SqlError> {
        if buffer.is_empty() {
            return Ok(buffer.clone());
        }
        let start = address(buffer);
        // A `ChargedBuffer` takes the lock when it is dropped, so none may be dropped while the lock is held.
        let nearest = self.charged.lock().range(..=start).next_back().and_then(|(_, charged)| charged.upgrade());
        let charged = match nearest.filter(|known| start + buffer.len() <= address(&known.buffer) + known.buffer.len()) {
            Some(known) => known,
            None => {
                let charge = self.charge(buffer.capacity() + BUFFER_OVERHEAD_BYTES)?;
                let new = Arc::new(ChargedBuffer { buffer: buffer.clone(), charge });
                self.charged.lock().insert(start, Arc::downgrade(&new));
                new
            }
        };
        let offset = start - address(&charged.buffer);
        Ok(Buffer::from(Bytes::from_owner(BufferOwner(charged))).slice_with_length(offset, buffer.len()))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.held.reservation.shrink(self.bytes);
    }
}

impl Drop for ChargedBuffer {
    fn drop(&mut self) {
        let start = address(&self.buffer);
        let mut charged = self.charge.held.charged.lock();
        // A longer buffer at the same address may have replaced this entry.
        if charged.get(&start).is_some_and(|entry| entry.strong_count() == 0) {
            charged.remove(&start);
        }
    }
}

impl AsRef<[u8]> for BufferOwner {
    fn as_ref(&self) -> &[u8] {
        self.0.buffer.as_slice()
    }
}

fn address(buffer: &Buffer) -> usize {
    buffer.as_ptr().addr()
}

/// Copies a batch into smaller buffers if its rows use less than half of theirs, as with a few rows of a page or those that a DELETE has
/// left.
pub(crate) fn without_unused_bytes(rows: RecordBatch) -> Result<RecordBatch, ArrowError> {
    let buffer_bytes: usize = rows.columns().iter().map(|column| column.get_buffer_memory_size()).sum();
    if buffer_bytes <= 2 * bytes_of_rows(&rows) + COLUMN_SLACK_BYTES * rows.num_columns() {
        return Ok(rows);
    }
    // `compact` copies texts, and `take` values of a fixed width. `compact` comes first because it cuts off the items of other rows'
    // arrays, for which `take` would allocate room.
    take_record_batch(&compact(&rows)?, &UInt64Array::from_iter_values(0..rows.num_rows() as u64))
}

fn arrow_error(error: ArrowError) -> SqlError {
    SqlError::internal(format!("cannot count the memory of rows: {error}"))
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int64Array, ListArray, StringViewArray};
    use arrow::datatypes::Int32Type;
    use datafusion::execution::memory_pool::GreedyMemoryPool;

    use super::*;

    const ROWS: usize = 10_000;

    fn pool(bytes: usize) -> (Arc<dyn MemoryPool>, Arc<HeldRows>) {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(bytes));
        let held = HeldRows::new(&pool);
        (pool, held)
    }

    fn rows() -> RecordBatch {
        let numbers: Int64Array = (0..ROWS as i64).map(|i| (i % 3 > 0).then_some(i)).collect();
        let texts: StringViewArray = (0..ROWS).map(|i| (i % 5 > 0).then(|| format!("{i:0100}"))).collect();
        let lists = ListArray::from_iter_primitive::<Int32Type, _, _>((0..ROWS as i32).map(|i| (i % 7 > 0).then_some([Some(i), None])));
        RecordBatch::try_from_iter([("n", Arc::new(numbers) as ArrayRef), ("t", Arc::new(texts)), ("l", Arc::new(lists))]).expect("rows")
    }

    #[test]
    fn shared_rows_count_once_until_the_last_is_dropped() {
        let (pool, held) = pool(64 << 20);
        let first = held.count(rows()).expect("room");
        let reserved = pool.reserved();
        assert!(reserved >= bytes_of_rows(&first), "{reserved}");
        let second = held.count(first.slice(3, ROWS - 3)).expect("room");
        drop(first);
        assert_eq!(second, rows().slice(3, ROWS - 3));
        assert_eq!(pool.reserved(), reserved);
        drop(second);
        assert_eq!((pool.reserved(), held.charged.lock().len()), (0, 0));
    }

    #[test]
    fn a_few_rows_do_not_keep_their_page() {
        let (pool, held) = pool(64 << 20);
        let few = held.count(held.count(rows()).expect("room").slice(501, 10)).expect("room");
        assert_eq!(few, rows().slice(501, 10));
        assert!(pool.reserved() < 8 << 10, "{}", pool.reserved());
    }

    #[test]
    fn rows_that_do_not_fit_leave_no_charge() {
        let (pool, held) = pool(512 << 10);
        assert_eq!(held.count(rows()).map_err(|error| error.code), Err("53200"));
        assert_eq!(pool.reserved(), 0);
    }
}
