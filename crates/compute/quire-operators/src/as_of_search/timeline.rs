//! The right rows of an ASOF join in the order of their times, with a directory that leads a search to within a few rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch, new_null_array};
use arrow::compute::{cast, concat_batches, interleave};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::runtime::JoinSet;
use datafusion::common::utils::memory::get_record_batch_memory_size;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quire_types::bytes_of_rows;

use super::Join;
use crate::allowance::allowance;
use crate::sort::{check_cancelled, unshared};

/// The most right rows that are searched. Their sort cannot be cancelled, and takes a second or two.
const ROWS_MAX: usize = 1 << 26;
/// The rows and bytes up to which right batches are joined into one. Gathering values costs some time for each batch.
const CHUNK_ROWS: usize = 1 << 16;
const CHUNK_BYTES: usize = 1 << 20;
/// The mean number of entries between two places of the directory: one cache line.
const ENTRIES_PER_BUCKET: usize = 4;
/// The memory for a right row beside its values: its entry twice while the partitions are merged, and half as much for the sort.
const ROW_BYTES: usize = 5 * size_of::<Entry>() / 2;

/// A right row: its time, and its place among the chunks.
#[derive(Clone, Copy)]
struct Entry {
    time: i64,
    chunk: u32,
    row: u32,
}

pub(super) enum RightRows {
    Sorted(Arc<Timeline>),
    /// The rows do not fit in memory. Each stream returns all rows of a partition, also those that have been read.
    TooMany(Mutex<Vec<SendableRecordBatchStream>>),
}

pub(super) struct Timeline {
    index: Index,
    /// For each carried value: an array with one NULL, and then the value's array in each chunk.
    values: Vec<Vec<ArrayRef>>,
    _reserved: Vec<MemoryReservation>,
}

/// What one partition of the right side has read.
struct Part {
    chunks: Vec<RecordBatch>,
    /// The entries of all rows in the order of their times, unless the partition has given up.
    entries: Vec<Entry>,
    rest: SendableRecordBatchStream,
    reserved: MemoryReservation,
}

/// Returns the times of a batch as numbers that ascend in the join's order.
fn times_of(join: &Join, rows: &RecordBatch) -> Result<Int64Array> {
    let times = cast(&join.time.expr.evaluate(rows)?.into_array(rows.num_rows())?, &DataType::Int64)?;
    let times = times.as_primitive::<Int64Type>();
    Ok(if join.time.options.descending { times.unary(|time| !time) } else { times.clone() })
}

impl Part {
    /// Reads and sorts the partition, unless it or another one finds the rows too many.
    async fn read(mut self, join: Arc<Join>, rows_max: usize, are_too_many: Arc<AtomicBool>) -> Result<Part> {
        let mut pending: Vec<RecordBatch> = vec![];
        let mut pending_rows = 0;
        let mut pending_bytes = 0;
        let mut rows = 0;
        loop {
            let batch = if are_too_many.load(Ordering::Relaxed) { None } else { self.rest.try_next().await? };
            let is_last = batch.is_none();
            pending_rows += batch.as_ref().map_or(0, RecordBatch::num_rows);
            pending_bytes += batch.as_ref().map_or(0, bytes_of_rows);
            pending.extend(batch);
            if pending_rows > 0 && (is_last || pending_rows >= CHUNK_ROWS || pending_bytes >= CHUNK_BYTES) {
                let chunk = unshared(concat_batches(&pending[0].schema(), &pending)?)?;
                rows += pending_rows;
                if rows > rows_max || self.reserved.try_grow(get_record_batch_memory_size(&chunk) + pending_rows * ROW_BYTES).is_err() {
                    are_too_many.store(true, Ordering::Relaxed);
                }
                self.chunks.push(chunk);
                (pending, pending_rows, pending_bytes) = Default::default();
            }
            if is_last {
                break;
            }
        }
        if are_too_many.load(Ordering::Relaxed) {
            return Ok(self);
        }
        self.entries.reserve_exact(rows);
        for (chunk, batch) in (0..).zip(&self.chunks) {
            let times = times_of(&join, batch)?;
            self.entries.extend((0..).zip(&times).filter_map(|(row, time)| Some(Entry { time: time?, chunk, row })));
        }
        check_cancelled()?;
        self.entries.sort_unstable_by_key(|entry| entry.time);
        Ok(self)
    }

    /// Returns the rows that have been read, which give their memory back as they go, and then the others.
    fn into_stream(self) -> SendableRecordBatchStream {
        let Part { chunks, rest, reserved, .. } = self;
        reserved.resize(chunks.iter().map(get_record_batch_memory_size).sum());
        let released = move |chunk: RecordBatch| {
            reserved.shrink(get_record_batch_memory_size(&chunk));
            Ok(chunk)
        };
        Box::pin(RecordBatchStreamAdapter::new(rest.schema(), stream::iter(chunks).map(released).chain(rest)))
    }
}

impl RightRows {
    /// Reads all partitions of the right side at once.
    pub(super) async fn read(join: Arc<Join>, right: Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> Result<RightRows> {
        let partitions = right.output_partitioning().partition_count();
        let are_too_many = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for partition in 0..partitions {
            let rows = right.execute(partition, context.clone())?;
            let rest = Box::pin(RecordBatchStreamAdapter::new(rows.schema(), rows.fuse()));
            let part = Part { chunks: vec![], entries: vec![], rest, reserved: allowance("ASOF join", &context, partitions) };
            tasks.spawn(part.read(join.clone(), ROWS_MAX / partitions, are_too_many.clone()));
        }
        let mut parts = vec![];
        while let Some(part) = tasks.join_next().await {
            parts.push(part.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))??);
        }
        Ok(match are_too_many.load(Ordering::Relaxed) {
            true => RightRows::TooMany(Mutex::new(parts.into_iter().map(Part::into_stream).collect())),
            false => RightRows::Sorted(Arc::new(Timeline::new(&join, parts)?)),
        })
    }
}

impl Timeline {
    fn new(join: &Join, parts: Vec<Part>) -> Result<Timeline> {
        let carried = join.schema.fields().iter().skip(join.schema.fields().len() - join.values.len());
        let mut values: Vec<Vec<ArrayRef>> = carried.map(|field| vec![new_null_array(field.data_type(), 1)]).collect();
        let mut entries = Vec::with_capacity(parts.iter().map(|part| part.entries.len()).sum());
        let mut reserved = vec![];
        let mut first_chunk = 1;
        for part in parts {
            entries.extend(part.entries.iter().map(|entry| Entry { chunk: first_chunk + entry.chunk, ..*entry }));
            first_chunk += part.chunks.len() as u32;
            for chunk in &part.chunks {
                values.iter_mut().zip(join.values_of(chunk)?).for_each(|(arrays, array)| arrays.push(array));
            }
            part.reserved.shrink(part.entries.len() * (ROW_BYTES - size_of::<Entry>() - size_of::<u32>()));
            reserved.push(part.reserved);
        }
        check_cancelled()?;
        // This sort finds the partitions' sorted runs, and only merges them.
        entries.sort_by_key(|entry| entry.time);
        Ok(Timeline { index: Index::new(entries), values, _reserved: reserved })
    }

    /// Returns the carried values for a batch of left rows.
    pub(super) fn partners(&self, join: &Join, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        check_cancelled()?;
        let picks = self.index.last_before(&times_of(join, rows)?, join.takes_equal_times());
        // An array with a NULL makes the gathering slower, so it takes part only if a row needs it.
        let skipped = usize::from(!picks.is_empty() && !picks.contains(&NO_PARTNER));
        let picks: Vec<(usize, usize)> = picks.into_iter().map(|(chunk, row)| (chunk - skipped, row)).collect();
        let gathered = |arrays: &Vec<ArrayRef>| {
            let arrays: Vec<&dyn Array> = arrays[skipped..].iter().map(AsRef::as_ref).collect();
            let values = RecordBatch::try_from_iter([("values", interleave(&arrays, &picks)?)])?;
            Ok(unshared(values)?.column(0).clone())
        };
        self.values.iter().map(gathered).collect()
    }
}

/// The chunk and row of the NULL that a left row without a partner gets.
const NO_PARTNER: (usize, usize) = (0, 0);

/// Sorted entries, and where each of some equally long spans of time begins among them.
struct Index {
    entries: Vec<Entry>,
    least: i64,
    /// A time's distance from `least`, shifted right by this, is its bucket.
    shift: u32,
    /// The position of the first entry of each bucket, and then the number of entries twice.
    starts: Vec<u32>,
}

impl Index {
    fn new(entries: Vec<Entry>) -> Index {
        // A few far times, such as infinity, must not crowd all others into one bucket.
        let margin = entries.len() / 1000;
        let time_at = |position: usize| entries.get(position).map_or(0, |entry| entry.time);
        let least = time_at(margin);
        let span = time_at(entries.len().saturating_sub(margin + 1)).abs_diff(least);
        let buckets_max = (entries.len() / ENTRIES_PER_BUCKET).max(2) as u64;
        let shift = (0..u64::BITS).find(|shift| span >> shift < buckets_max).expect("one bit is less than two");
        let mut index = Index { entries, least, shift, starts: vec![0; (span >> shift) as usize + 3] };
        for position in 0..index.entries.len() {
            let bucket = index.bucket(index.entries[position].time);
            index.starts[bucket + 1] += 1;
        }
        for bucket in 1..index.starts.len() {
            index.starts[bucket] += index.starts[bucket - 1];
        }
        index
    }

    /// Returns a time's bucket. The first and the last bucket also have all times beyond the span.
    fn bucket(&self, time: i64) -> usize {
        ((time.max(self.least).abs_diff(self.least) >> self.shift) as usize).min(self.starts.len() - 2)
    }

    /// Returns the chunk and row of the last entry before each time, or at it if `takes_equal`.
    fn last_before(&self, times: &Int64Array, takes_equal: bool) -> Vec<(usize, usize)> {
        // Each pass reads memory at random, but no read waits for another, so the processor overlaps them.
        let buckets = times.values().iter().map(|time| self.bucket(*time));
        let ranges: Vec<(usize, usize)> = buckets.map(|bucket| (self.starts[bucket] as usize, self.starts[bucket + 1] as usize)).collect();
        let time_at = |position: usize| self.entries.get(position).map_or(0, |entry| entry.time);
        std::hint::black_box(
            ranges.iter().fold(0, |all, (first, end)| all ^ time_at(first.wrapping_sub(1)) ^ time_at(end.wrapping_sub(1))),
        );
        let partner = |(time, (first, end)): (Option<i64>, (usize, usize))| {
            let time = time?;
            let before = self.entries[first..end].partition_point(|entry| entry.time < time || takes_equal && entry.time == time);
            let entry = self.entries[(first + before).checked_sub(1)?];
            Some((entry.chunk as usize, entry.row as usize))
        };
        times.iter().zip(ranges).map(|sought| partner(sought).unwrap_or(NO_PARTNER)).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_search_finds_what_a_walk_finds(
            mut right in prop::collection::vec(prop_oneof![-40i64..40, any::<i64>(), Just(i64::MIN), Just(i64::MAX)], 0..200),
            left in prop::collection::vec(prop::option::of(prop_oneof![-50i64..50, any::<i64>(), Just(i64::MIN), Just(i64::MAX)]), 0..50),
            takes_equal: bool,
        ) {
            right.sort_unstable();
            let index = Index::new((0..).zip(&right).map(|(row, time)| Entry { time: *time, chunk: 1, row }).collect());
            let walked = |time: &Option<i64>| right.iter().rposition(|own| Some(*own) < *time || takes_equal && Some(*own) == *time);
            let expected: Vec<_> = left.iter().map(|time| walked(time).map_or(NO_PARTNER, |row| (1, row))).collect();
            prop_assert_eq!(index.last_before(&Int64Array::from(left), takes_equal), expected);
        }
    }
}
