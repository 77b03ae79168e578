//! The partial step of a hash aggregation: a partition's rows are grouped in a small table, which is flushed whenever it is full.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::record_batch::RecordBatch;
use async_stream::try_stream;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateOutputMode;
use foldhash::HashSet;
use futures::TryStreamExt;
use futures::stream::BoxStream;

use super::aggregation::{Accumulators, Aggregation};
use super::codes::Codes;
use super::limited::Limit;
use super::repeats::Repeats;
use super::sets;
use super::table::{Table, hashes};

/// The number of batches of groups at which a partial aggregation's hash table is full. With one batch more, its slots fill a cache of 1
/// MiB.
const TABLE_BATCHES: usize = 15;
/// The ratio of groups to rows above which a partial aggregation's full hash table counts as not reducing its input. The next few tables
/// then make each row a group without a lookup.
const UNREDUCED_SHARE: f64 = 0.8;
const UNSEARCHED_TABLES: usize = 7;
/// The average number of times that a partial aggregation may flush a group before its hash table grows to hold all groups. Memory then
/// grows with the groups, not with the rows.
const REPEATS_MAX: usize = 4;
/// The sampling rate for counting repeated groups: one in this many hashes.
const HASHES_PER_SAMPLE: usize = 256;
/// The most groups in a partial aggregation's hash table. A larger table would keep too few bits of each hash.
const GROUPS_MAX: usize = 1 << 24;
/// The average number of rows per group from which a full table counts as reducing its input well. Small tables would then make far more
/// partial groups.
const WELL_REDUCED_ROWS: usize = 3;
/// The most bytes that a small table reserves. It counts the shared buffers of its input again for each batch.
const SMALL_TABLE_BYTES_MAX: usize = 16 << 20;
/// The most bytes of values that functions such as `array_agg` gather in a table. A larger table would not make them fewer, and they are
/// copied on their way to the final step.
const GATHERED_BYTES_MAX: usize = 16 << 20;

/// A batch of partial groups with their hashes. Other batches may have more states for the same groups.
pub(super) struct Groups {
    pub(super) batch: RecordBatch,
    pub(super) hashes: Vec<u64>,
    pub(super) reason: Reason,
}

impl Groups {
    /// Returns the groups at the given positions.
    pub(super) fn at(&self, rows: &UInt32Array) -> Result<Groups> {
        let columns = self.batch.columns().iter().map(|column| quire_simd::gather(column, rows)).collect::<Result<_, _>>()?;
        let hashes = rows.values().iter().map(|row| self.hashes[*row as usize]).collect();
        Ok(Groups { batch: RecordBatch::try_new(self.batch.schema(), columns)?, hashes, reason: self.reason })
    }
}

/// The reason why a partial aggregation flushed its groups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    FullTable,
    NoMemory,
    EndOfInput,
    /// The input of an aggregation has ended, the flushed batch has all its groups, and no final aggregation follows. The batch has final
    /// values instead of states.
    Finished,
}

pub(super) type GroupStream = BoxStream<'static, Result<Groups>>;

/// What the operators above need from the partial steps that feed one final step.
pub(super) struct Demand {
    /// Whether rare groups are dropped afterwards, while the others repeat within a batch. Large tables then gain nothing.
    pub(super) prefers_small_tables: AtomicBool,
    pub(super) limit: Option<Limit>,
}

pub(super) fn groups(step: Arc<Aggregation>, demand: Arc<Demand>, partition: usize) -> Result<GroupStream> {
    let (mut input, accumulators) = step.input(partition)?;
    let mut partial = Partial {
        table: accumulators.table(),
        accumulators,
        codes: Codes::default(),
        memory: step.reservation(),
        rows: 0,
        groups_max: TABLE_BATCHES * step.batch_rows,
        unsearched: 0,
        may_be_small: false,
        is_small: false,
        sample: HashSet::default(),
        sampled: 0,
        demand,
        step: step.clone(),
    };
    let mut is_finished = step.definition.mode().output_mode() == AggregateOutputMode::Final;
    let groups: GroupStream = Box::pin(try_stream! {
        while let Some(batch) = input.try_next().await? {
            if let Some(reason) = partial.add(&batch)? {
                is_finished = false;
                yield partial.take(reason)?;
            }
        }
        drop(input);
        if partial.table.len() > 0 {
            yield partial.take(if is_finished { Reason::Finished } else { Reason::EndOfInput })?;
        }
    });
    Ok(if step.definition.group_expr().is_single() { groups } else { sets::expanded(step, groups) })
}

struct Partial {
    step: Arc<Aggregation>,
    demand: Arc<Demand>,
    accumulators: Accumulators,
    table: Table,
    codes: Codes,
    memory: MemoryReservation,
    /// The number of rows added since a partial aggregation last flushed its hash table.
    rows: usize,
    groups_max: usize,
    /// How many more times a partial aggregation fills its hash table without looking up existing groups.
    unsearched: usize,
    /// Whether the last large table has reduced its input so little that small tables may take its place.
    may_be_small: bool,
    /// Whether the table is flushed after about one batch. It then stays in a core's cache, and does not copy long keys.
    is_small: bool,
    /// The distinct sampled hashes of the flushed groups. `sampled` counts them with repeats.
    sample: HashSet<u64>,
    sampled: usize,
}

impl Partial {
    /// Aggregates a batch into the partial aggregation's hash table, and returns the reason if that table must be flushed now.
    fn add(&mut self, batch: &RecordBatch) -> Result<Option<Reason>> {
        if self.rows == 0 {
            self.choose_size();
        }
        let _timer = self.step.time.timer();
        let kept = self.demand.limit.as_ref().map_or(Ok(None), |limit| limit.kept_rows(&self.accumulators, batch))?;
        let batch = kept.as_ref().unwrap_or(batch);
        let rows = batch.num_rows();
        if rows == 0 {
            return Ok(None);
        }
        let Accumulators { expressions, keys, functions } = &mut self.accumulators;
        let (values, searches) = (expressions.of(batch), self.unsearched == 0);
        let tries_codes = searches && self.step.options.direct && !self.is_small && !keys.is_empty();
        let by_codes = if tries_codes { self.codes.find_or_insert(&values, keys, &mut self.table)? } else { None };
        let groups = match by_codes {
            Some(groups) => groups,
            None if keys.is_empty() => vec![self.table.find_or_insert(&[], &[0])?[0]; rows],
            None => {
                let keys = values.arrays(keys)?;
                let mut by_hashes = |keys: &[ArrayRef]| -> Result<Vec<usize>> {
                    let hashes = hashes(keys, keys.first().map_or(rows, |key| key.len()))?;
                    if searches { self.table.find_or_insert(keys, &hashes) } else { self.table.append(keys, &hashes) }
                };
                match Repeats::of(&keys) {
                    Some(repeats) => repeats.groups(&by_hashes(&repeats.keys(&keys)?)?),
                    None => by_hashes(&keys)?,
                }
            }
        };
        functions.update(&values, &groups, self.table.len())?;
        self.rows += rows;
        // Groups are copied when they are taken.
        let bytes = 2 * (self.table.bytes() + functions.bytes());
        if self.is_small {
            let is_full = 2 * self.table.len() > self.step.batch_rows || bytes > SMALL_TABLE_BYTES_MAX;
            return Ok((is_full || self.memory.try_resize(bytes).is_err()).then_some(Reason::FullTable));
        }
        if self.memory.try_resize(bytes + self.codes.bytes()).is_err() {
            self.codes.give_up();
            if self.memory.try_resize(bytes).is_err() {
                return Ok(Some(Reason::NoMemory));
            }
        }
        let is_full = self.table.len() > self.groups_max.max(self.codes.capacity()) || functions.gathered_bytes() > GATHERED_BYTES_MAX;
        Ok(is_full.then_some(Reason::FullTable))
    }

    /// Decides whether the table, which must be empty, is small until it is flushed.
    fn choose_size(&mut self) {
        let was_small = self.is_small;
        self.is_small = self.may_be_small && self.demand.prefers_small_tables.load(Ordering::Relaxed);
        if self.is_small && !was_small {
            (self.table, self.unsearched) = (self.accumulators.table(), 0);
        }
        if self.is_small {
            self.table.share_buffers();
        }
    }

    fn take(&mut self, reason: Reason) -> Result<Groups> {
        let step = self.step.clone();
        let _timer = step.time.timer();
        let (mut columns, hashes) = self.table.take()?;
        let (mode, schema) = match reason {
            Reason::Finished => (AggregateOutputMode::Final, step.definition.schema()),
            _ => (AggregateOutputMode::Partial, step.states.clone()),
        };
        columns.extend(sets::unset_id(&step, hashes.len())?);
        columns.extend(self.accumulators.functions.take(EmitTo::All, mode)?);
        self.codes.forget();
        match reason {
            Reason::FullTable if self.is_small => {}
            Reason::FullTable => self.adapt(&hashes),
            _ => (self.table, self.unsearched) = (self.accumulators.table(), 0),
        }
        self.memory.resize(if reason == Reason::Finished { self.memory.size() / 2 } else { 0 });
        self.rows = 0;
        let groups = Groups { batch: RecordBatch::try_new(schema, columns)?, hashes, reason };
        match &self.demand.limit {
            Some(limit) => limit.kept_groups(groups),
            None => Ok(groups),
        }
    }

    /// Decides, from the hashes in a partial aggregation's full hash table, whether the next table skips lookups, grows or may be small.
    fn adapt(&mut self, hashes: &[u64]) {
        self.may_be_small = WELL_REDUCED_ROWS * hashes.len() > self.rows && self.step.definition.group_expr().is_single();
        let is_unreduced = hashes.len() as f64 > UNREDUCED_SHARE * self.rows as f64;
        self.unsearched = self.unsearched.checked_sub(1).unwrap_or(if is_unreduced { UNSEARCHED_TABLES } else { 0 });
        if self.sample.len() * HASHES_PER_SAMPLE > GROUPS_MAX {
            return;
        }
        for hash in hashes {
            if ((hash >> 24) as usize).is_multiple_of(HASHES_PER_SAMPLE) {
                self.sampled += 1;
                self.sample.insert(*hash);
            }
        }
        if self.sampled > REPEATS_MAX * self.sample.len() {
            self.groups_max = (2 * HASHES_PER_SAMPLE * self.sample.len()).min(GROUPS_MAX).max(self.groups_max);
            self.unsearched = 0;
        }
    }
}
