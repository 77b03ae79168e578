//! The final step of a hash aggregation. Groups are distributed into buckets by their hashes, and each bucket is merged in a table that
//! fits the processor's cache. When memory runs short, the groups go to disk ([`spill`], [`large_group`]).

mod large_group;
mod spill;

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use async_stream::try_stream;
use datafusion::common::runtime::JoinSet;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryReservation;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use parking_lot::Mutex;

use super::aggregation::{Aggregation, Batches, Merger};
use super::key_columns::compacted;
use super::partial::{GroupStream, Groups, Reason};
use crate::sort::{check_cancelled, unshared};
use crate::spill::Spill;
use crate::spill::parts::Part;

/// The number of hash buckets into which a final aggregation divides its groups, over all partitions. Ten million groups are merged 40,000
/// at a time.
const BUCKETS: usize = 256;
/// The fewest batches of groups that a final aggregation merges at once. Smaller hash buckets are merged together.
const MERGED_BATCHES_MIN: usize = 2;
/// The bytes of gathered values from which states are merged or written without waiting for more. They are copied before they are counted.
const CONCATENATED_BYTES_MAX: usize = 1 << 20;

/// Yields to other tasks, and fails if the statement was cancelled.
pub(super) async fn pause() -> Result<()> {
    tokio::task::yield_now().await;
    check_cancelled()
}

/// Merges one partition's partial groups into final groups.
pub(super) fn merged(step: Arc<Aggregation>, mut input: GroupStream) -> Batches {
    Box::pin(try_stream! {
        let buckets = Buckets::new(step.clone(), 1);
        let mut has_rows = false;
        while let Some(groups) = input.try_next().await? {
            if groups.reason == Reason::Finished {
                yield groups.batch;
                return;
            }
            has_rows = true;
            buckets.add(&groups)?;
        }
        let has_keys = !step.definition.group_expr().is_true_no_grouping();
        let mut batches = if has_rows || has_keys { buckets.merged(0) } else { step.over_no_rows()?.boxed() };
        while let Some(batch) = batches.try_next().await? {
            yield batch;
        }
    })
}

/// Merges the partial groups of all inputs into `count` output partitions. The inputs start as tasks when the first output is read, and
/// stop when all outputs are dropped.
pub(super) fn exchanged(step: &Arc<Aggregation>, inputs: Vec<GroupStream>, count: usize) -> Vec<Batches> {
    let buckets = Arc::new(Buckets::new(step.clone(), count));
    let filling = async move {
        let mut tasks = JoinSet::new();
        for input in inputs {
            let buckets = buckets.clone();
            tasks.spawn(input.try_for_each(move |groups| std::future::ready(buckets.add(&groups))));
        }
        while let Some(ended) = tasks.join_next().await {
            ended.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))??;
        }
        Ok::<_, DataFusionError>(buckets)
    };
    let filled = filling.map_err(Arc::new).boxed().shared();
    let output = |partition| {
        let merge = move |buckets: Arc<Buckets>| {
            // The end of the inputs has just woken the other partitions.
            quire_kit::processors::offer_woken_task();
            buckets.merged(partition)
        };
        filled.clone().map_err(DataFusionError::Shared).map_ok(merge).try_flatten_stream().boxed()
    };
    (0..count).map(output).collect()
}

struct Buckets {
    step: Arc<Aggregation>,
    partitions: Vec<Mutex<Partition>>,
    per_partition: usize,
    spill: OnceLock<Spill>,
}

struct Partition {
    pieces: Vec<Piece>,
    memory: MemoryReservation,
    /// The spilled groups of each bucket. It is empty if the partition has not spilled.
    spilled: Vec<Part>,
}

/// The groups that a partial aggregation flushed at once for one output partition, sorted by hash bucket.
struct Piece {
    batch: RecordBatch,
    hashes: Vec<u64>,
    /// The index of the first row of each hash bucket, and the end of the last bucket.
    starts: Vec<usize>,
}

impl Buckets {
    fn new(step: Arc<Aggregation>, count: usize) -> Buckets {
        let partitions =
            (0..count).map(|_| Mutex::new(Partition { pieces: vec![], memory: step.reservation(), spilled: vec![] })).collect();
        Buckets { step, partitions, per_partition: BUCKETS.div_ceil(count), spill: OnceLock::new() }
    }

    fn add(&self, groups: &Groups) -> Result<()> {
        let _timer = self.step.time.timer();
        let (order, starts) = self.sorted(&groups.hashes);
        for (number, partition) in self.partitions.iter().enumerate() {
            let starts = &starts[number * self.per_partition..][..=self.per_partition];
            let rows = order.slice(starts[0], starts[self.per_partition] - starts[0]);
            if rows.is_empty() {
                continue;
            }
            let columns = groups.batch.columns().iter().map(|column| copied(column, &rows)).collect::<Result<_>>()?;
            let piece = Piece {
                batch: RecordBatch::try_new(self.step.states.clone(), columns)?,
                hashes: rows.values().iter().map(|row| groups.hashes[*row as usize]).collect(),
                starts: starts.iter().map(|start| start - starts[0]).collect(),
            };
            let bytes = piece.batch.get_array_memory_size() + 8 * (piece.hashes.len() + piece.starts.len());
            let mut held = partition.lock();
            held.pieces.push(piece);
            if held.memory.try_grow(bytes).is_ok() {
                continue;
            }
            // Other inputs go on while these groups are written.
            let mut full = Partition { pieces: std::mem::take(&mut held.pieces), memory: held.memory.take(), spilled: vec![] };
            drop(held);
            full.spill(&self.step, self.spill.get_or_init(|| self.step.spill()), 0..self.per_partition)?;
            let mut held = partition.lock();
            held.spilled.resize(self.per_partition, vec![]);
            held.spilled.iter_mut().zip(full.spilled).for_each(|(bucket, more)| bucket.extend(more));
        }
        Ok(())
    }

    /// Returns the row numbers sorted by bucket, and where each bucket starts. A row's partition is its hash modulo the partition count, as
    /// in DataFusion's exchange.
    fn sorted(&self, hashes: &[u64]) -> (UInt32Array, Vec<usize>) {
        let (count, per_partition) = (self.partitions.len() as u64, self.per_partition as u64);
        let (reciprocal, mut starts, mut buckets) =
            (u64::MAX / count, vec![0; (count * per_partition) as usize + 1], vec![0; hashes.len()]);
        for (bucket, &hash) in buckets.iter_mut().zip(hashes) {
            // Without a division, which would take longer than all the rest. The quotient may be one too small.
            let rest = hash - ((u128::from(hash) * u128::from(reciprocal)) >> 64) as u64 * count;
            *bucket = (rest.min(rest.wrapping_sub(count)) * per_partition + (((hash >> 48) * per_partition) >> 16)) as u32;
            starts[*bucket as usize + 1] += 1;
        }
        (1..starts.len()).for_each(|bucket| starts[bucket] += starts[bucket - 1]);
        let (mut next, mut order) = (starts.clone(), vec![0; hashes.len()]);
        for (row, bucket) in buckets.iter().enumerate() {
            order[next[*bucket as usize]] = row as u32;
            next[*bucket as usize] += 1;
        }
        (order.into(), starts)
    }

    /// Takes one partition's buckets and streams their final groups. All groups must have been added.
    fn merged(&self, number: usize) -> Batches {
        let (step, count, mut held) = (self.step.clone(), self.per_partition, self.partitions[number].lock());
        let mut partition =
            Partition { pieces: std::mem::take(&mut held.pieces), memory: held.memory.take(), spilled: std::mem::take(&mut held.spilled) };
        Box::pin(try_stream! {
            let mut merger = step.merger(&Vec::from_iter(0..step.definition.group_expr().num_group_exprs()))?;
            let (memory, mut next) = (step.reservation(), 0);
            while partition.spilled.is_empty() && partition.rows(next..count) > 0 {
                if next > 0 {
                    pause().await?;
                }
                let end = (next + 1..count).find(|end| partition.rows(next..*end) >= MERGED_BATCHES_MIN * step.batch_rows).unwrap_or(count);
                let Some(batch) = partition.merge(&step, next..end, &mut merger, &memory)? else { break };
                yield batch;
                next = end;
            }
            drop((merger, memory));
            if partition.rows(next..count) > 0 {
                partition.spill(&step, &step.spill(), next..count)?;
            }
            let mut batches = spill::merged(step, partition.spilled);
            while let Some(batch) = batches.try_next().await? {
                yield batch;
            }
        })
    }
}

/// Gathers rows of a column and compacts its strings in the new order, so that a bucket's strings are adjacent or few.
fn copied(column: &ArrayRef, rows: &UInt32Array) -> Result<ArrayRef> {
    let taken = quire_simd::gather(column, rows)?;
    if taken.data_type().is_nested() {
        return Ok(unshared(RecordBatch::try_from_iter([("", taken)])?)?.column(0).clone());
    }
    Ok(match (taken.as_string_view_opt(), taken.as_binary_view_opt()) {
        (Some(texts), _) if !texts.data_buffers().is_empty() => Arc::new(compacted(texts)),
        (_, Some(bytes)) if !bytes.data_buffers().is_empty() => Arc::new(compacted(bytes)),
        _ => taken,
    })
}

impl Partition {
    fn rows(&self, buckets: Range<usize>) -> usize {
        self.pieces.iter().map(|piece| piece.starts[buckets.end] - piece.starts[buckets.start]).sum()
    }

    /// Merges a range of buckets into final groups. Returns `None` if they do not fit in memory.
    fn merge(
        &self,
        step: &Aggregation,
        buckets: Range<usize>,
        merger: &mut Merger,
        memory: &MemoryReservation,
    ) -> Result<Option<RecordBatch>> {
        let (_timer, mut parts, mut hashes) = (step.time.timer(), vec![], vec![]);
        let mut bytes = 0;
        for (number, piece) in self.pieces.iter().enumerate() {
            let rows = piece.starts[buckets.start]..piece.starts[buckets.end];
            let part = piece.batch.slice(rows.start, rows.len());
            bytes += step.gathered_bytes(&part);
            parts.push(part);
            hashes.extend_from_slice(&piece.hashes[rows]);
            let is_enough = 2 * hashes.len() >= step.batch_rows || bytes >= CONCATENATED_BYTES_MAX || number + 1 == self.pieces.len();
            if is_enough && !hashes.is_empty() {
                merger.add(&concat_batches(&step.states, &parts)?, &hashes)?;
                parts.clear();
                hashes.clear();
                bytes = 0;
                // Groups are copied when they are taken.
                if memory.try_resize(2 * merger.bytes()).is_err() {
                    return Ok(None);
                }
            }
        }
        step.finish(merger, memory).map(Some)
    }

    /// Spills the groups of some buckets, up to the last, and frees the partition's memory.
    fn spill(&mut self, step: &Aggregation, spill: &Spill, buckets: Range<usize>) -> Result<()> {
        self.spilled.resize(buckets.end, vec![]);
        for bucket in buckets {
            let mut parts = vec![];
            let mut rows = 0;
            let mut bytes = 0;
            for (number, Piece { batch, starts, .. }) in self.pieces.iter().enumerate() {
                let part = batch.slice(starts[bucket], starts[bucket + 1] - starts[bucket]);
                rows += part.num_rows();
                bytes += step.gathered_bytes(&part);
                parts.push(part);
                let is_enough = 2 * rows >= step.batch_rows || bytes >= CONCATENATED_BYTES_MAX || number + 1 == self.pieces.len();
                if is_enough && rows > 0 {
                    self.spilled[bucket].push(spill.write(&concat_batches(&step.states, &parts)?)?);
                    parts.clear();
                    rows = 0;
                    bytes = 0;
                }
            }
        }
        self.pieces.clear();
        self.memory.free();
        Ok(())
    }
}
