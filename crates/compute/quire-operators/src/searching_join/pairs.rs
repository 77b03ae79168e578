//! Produces one partition of a searching join: first the matching pairs, then the rows that outer, semi, anti and mark joins return without
//! a partner.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use arrow::array::{ArrayRef, AsArray, BooleanArray, UInt32Array, new_null_array};
use arrow::compute::{FilterBuilder, concat_batches, take};
use arrow::datatypes::{Field, SchemaRef, UInt32Type};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::{DataFusionError, JoinSide, JoinType, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::metrics::Time;
use futures::TryStreamExt;
use quire_kit::cancel;
use quire_types::bytes_of_rows;

use super::search::{Finder, Search, SortedSide};
use crate::guarded_operators::copied_arrays::{copies_at_once, copy_bytes};

/// The most rows of the right side that are sorted at a time. The sort takes about 100 ms and cannot be cancelled.
const SORTED_ROWS_MAX: usize = 1 << 20;
/// The most rows of a join that search its sorted side at a time, however few matches they find.
const LOOKS_MAX: u32 = 8192;
/// The most candidates that a join's searches go through at a time, however few of them it pairs. They take a few milliseconds.
const CANDIDATES_MAX: usize = 1 << 20;
/// The memory of a sorted join key for one row: two copies of the value, its position and its skip.
const KEY_BYTES: usize = 40;
/// The memory of a tree over two join keys for one row: a rank in the tree, its share of the upper levels, and a rank while the tree is
/// built.
const TREE_BYTES: usize = 9;
/// The number of right rows that left rows meet first, if each needs one partner and no key says where it is. Also the factor by which the
/// following parts grow, so that a row with an early partner costs few pairs, and a row without one few rounds.
const TRIAL_ROWS: usize = 4;

/// The definition of a join that sorts one side and searches it, shared by all its partitions.
pub(super) struct Join {
    pub(super) kind: JoinType,
    pub(super) search: Search,
    pub(super) filter: JoinFilter,
    pub(super) columns: Vec<ColumnIndex>,
    pub(super) schema: SchemaRef,
}

impl Join {
    fn gives_pairs(&self) -> bool {
        tested_side(self.kind).is_none()
    }

    /// Whether the join returns a row of `side` without a partner, given whether the row has matched any.
    fn gives_alone(&self, side: JoinSide, has_met: bool) -> bool {
        match (self.kind, side) {
            (JoinType::LeftMark, JoinSide::Left) | (JoinType::RightMark, JoinSide::Right) => true,
            (JoinType::LeftSemi, JoinSide::Left) | (JoinType::RightSemi, JoinSide::Right) => has_met,
            (JoinType::Left | JoinType::LeftAnti, JoinSide::Left) | (JoinType::Right | JoinType::RightAnti, JoinSide::Right) => !has_met,
            (kind, _) => kind == JoinType::Full && !has_met,
        }
    }

    /// Builds the output for the rows of one side that are returned without a partner. `met` has each row's number and whether it has
    /// matched.
    fn alone(&self, side: JoinSide, rows: &RecordBatch, met: impl Iterator<Item = (u32, bool)>) -> Result<RecordBatch> {
        let (numbers, marks): (Vec<u32>, Vec<bool>) = met.filter(|(_, has_met)| self.gives_alone(side, *has_met)).unzip();
        let numbers = UInt32Array::from(numbers);
        batch(&self.schema, &self.columns, numbers.len(), |column, field| match column.side {
            JoinSide::None => Ok(Arc::new(BooleanArray::from(marks.clone()))),
            own if own == side => Ok(take(rows.column(column.index), &numbers, None)?),
            _ => Ok(new_null_array(field.data_type(), numbers.len())),
        })
    }
}

/// Returns the side of which a semi, anti or mark join only asks whether each row has a partner.
pub(super) fn tested_side(kind: JoinType) -> Option<JoinSide> {
    match kind {
        JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => Some(JoinSide::Left),
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => Some(JoinSide::Right),
        JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full => None,
    }
}

/// Returns the memory needed to concatenate a batch with others and sort it by the join's keys.
pub(super) fn room_for(rows: &RecordBatch, join: &Join) -> usize {
    let row_bytes = size_of::<u32>() + join.search.keys.len() * KEY_BYTES + join.search.trees.len() * TREE_BYTES;
    2 * bytes_of_rows(rows) + rows.num_rows() * row_bytes
}

fn batch(
    schema: &SchemaRef,
    columns: &[ColumnIndex],
    rows: usize,
    values: impl Fn(&ColumnIndex, &Field) -> Result<ArrayRef>,
) -> Result<RecordBatch> {
    let arrays = columns.iter().zip(schema.fields()).map(|(column, field)| values(column, field)).collect::<Result<_>>()?;
    Ok(RecordBatch::try_new_with_options(schema.clone(), arrays, &RecordBatchOptions::new().with_row_count(Some(rows)))?)
}

/// The buffered left side of a join that sorts one side and searches it.
pub(super) struct BuildSide {
    rows: RecordBatch,
    array_bytes: usize,
    /// The sorted keys, if the join's left side is the one that is searched.
    sorted: Option<Arc<SortedSide>>,
    met: Vec<AtomicBool>,
    /// The number of a join's partitions that may still match rows. The last one returns the left rows that have no partner.
    open: AtomicUsize,
    _memory: MemoryReservation,
}

impl BuildSide {
    pub(super) fn new(rows: RecordBatch, join: &Join, partitions: usize, memory: MemoryReservation) -> Result<BuildSide> {
        let too_many = |_| DataFusionError::ResourcesExhausted("a join keeps more rows than it can number".into());
        let met = (0..u32::try_from(rows.num_rows()).map_err(too_many)?).map(|_| AtomicBool::new(false)).collect();
        let sorted = (join.search.sorted == JoinSide::Left).then(|| join.search.sort(&rows));
        Ok(BuildSide { array_bytes: copy_bytes(rows.columns()), rows, sorted, met, open: AtomicUsize::new(partitions), _memory: memory })
    }
}

/// A batch of the join's right side, with the progress of its pairing.
struct Part {
    rows: RecordBatch,
    array_bytes: usize,
    met: Vec<bool>,
    finder: Finder,
    /// The rows of a join's unsorted side that have yet to search the sorted side.
    seeking: std::ops::Range<u32>,
    /// The matches in a join's sorted side that the last search found, and that are not paired yet.
    found: Vec<u32>,
}

impl Part {
    /// Returns up to `most` further candidate pairs of a join, as the row numbers of the searching side and of the sorted side.
    fn pairs(&mut self, most: usize, join: &Join, left: &BuildSide) -> (Vec<u32>, Vec<u32>) {
        let (mut seeking, mut found, mut candidates) = (vec![], vec![], 0);
        // A row that is only tested for a partner needs no second one.
        let (tested, met) = (tested_side(join.kind).filter(|side| *side == join.search.sorted), &self.met);
        let is_open = |row: u32| match tested {
            Some(JoinSide::Left) => !left.met[row as usize].load(Ordering::Relaxed),
            Some(_) => !met[row as usize],
            None => true,
        };
        let tests_seeking_rows = tested_side(join.kind) == Some(JoinSide::Left) && join.search.sorted == JoinSide::Right;
        let last = self.seeking.start.saturating_add(LOOKS_MAX);
        while found.len() < most && candidates < CANDIDATES_MAX {
            if self.found.is_empty() {
                let Some(row) = (self.seeking.start < last).then(|| self.seeking.next()).flatten() else { break };
                if tests_seeking_rows && left.met[row as usize].load(Ordering::Relaxed) {
                    continue;
                }
                candidates += self.finder.find(row as usize, is_open, &mut self.found);
                self.found.reverse();
            }
            let from = self.found.len().saturating_sub(most - found.len());
            found.extend(self.found.drain(from..).rev());
            seeking.resize(found.len(), self.seeking.start - 1);
        }
        (seeking, found)
    }
}

enum Step {
    /// The join must read the next rows of its right side.
    Read,
    Pair(Box<Part>),
    /// The join is returning the right rows without a partner, from this row on.
    RightAlone(Box<Part>, usize),
    LeftAlone(usize),
    Done,
}

pub(super) struct JoinPartition {
    join: Arc<Join>,
    left: Arc<BuildSide>,
    /// The join's right input, or `None` after its end.
    right: Option<SendableRecordBatchStream>,
    /// The rows that have been read from the right input, and that the last part had no room for.
    rest: Option<RecordBatch>,
    /// The most rows of the next part: see [`TRIAL_ROWS`].
    part_rows_max: usize,
    step: Step,
    batch_rows: usize,
    memory: MemoryReservation,
    time: Time,
}

impl JoinPartition {
    pub(super) fn new(
        join: Arc<Join>,
        left: Arc<BuildSide>,
        right: SendableRecordBatchStream,
        context: &TaskContext,
        time: Time,
    ) -> JoinPartition {
        let memory = MemoryConsumer::new("SearchingJoin").register(context.memory_pool());
        let has_trials = tested_side(join.kind) == Some(JoinSide::Left) && join.search.keys.is_empty();
        let part_rows_max = if has_trials { TRIAL_ROWS } else { usize::MAX };
        JoinPartition {
            join,
            left,
            right: Some(right),
            rest: None,
            part_rows_max,
            step: Step::Read,
            batch_rows: context.session_config().batch_size(),
            memory,
            time,
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            cancel::check().map_err(|cancelled| DataFusionError::External(Box::new(cancelled)))?;
            let rows = match std::mem::replace(&mut self.step, Step::Done) {
                Step::Read => {
                    self.step = match self.next_part().await? {
                        Some(part) => Step::Pair(Box::new(part)),
                        None if self.left.open.fetch_sub(1, Ordering::AcqRel) == 1 => Step::LeftAlone(0),
                        None => Step::Done,
                    };
                    continue;
                }
                Step::Pair(mut part) => {
                    let rows = self.paired(&mut part)?;
                    self.step = if part.seeking.is_empty() && part.found.is_empty() { Step::RightAlone(part, 0) } else { Step::Pair(part) };
                    rows
                }
                Step::RightAlone(part, from) => {
                    let to = part.met.len().min(from + self.batch_rows);
                    let rows = self.join.alone(JoinSide::Right, &part.rows, (from..to).map(|row| (row as u32, part.met[row])))?;
                    self.step = if to < part.met.len() { Step::RightAlone(part, to) } else { Step::Read };
                    rows
                }
                Step::LeftAlone(from) => {
                    let BuildSide { rows, met, .. } = self.left.as_ref();
                    let to = met.len().min(from + self.batch_rows);
                    self.step = if to < met.len() { Step::LeftAlone(to) } else { Step::Done };
                    self.join.alone(JoinSide::Left, rows, (from..to).map(|row| (row as u32, met[row].load(Ordering::Relaxed))))?
                }
                Step::Done => return Ok(None),
            };
            if rows.num_rows() > 0 {
                return Ok(Some(rows));
            }
        }
    }

    /// Reads the next rows of a join's right side. If that side is sorted, reads as many rows as the left side has, or fewer when memory is
    /// short.
    async fn read(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(rest) = self.rest.take() {
            return Ok(Some(rest));
        }
        let wanted = if self.left.sorted.is_some() { 1 } else { self.left.rows.num_rows().clamp(1, SORTED_ROWS_MAX) };
        let (mut batches, mut count) = (vec![], 0);
        self.memory.free();
        while let Some(right) = self.right.as_mut().filter(|_| count < wanted) {
            let Some(batch) = right.try_next().await? else {
                self.right = None;
                break;
            };
            let has_room = self.memory.try_grow(room_for(&batch, &self.join)).is_ok();
            count += batch.num_rows();
            batches.push(batch);
            if !has_room {
                break;
            }
        }
        let Some(first) = batches.first() else { return Ok(None) };
        let _timer = self.time.timer();
        Ok(Some(concat_batches(&first.schema(), &batches)?))
    }

    /// Prepares the next rows of a join's right side for pairing.
    async fn next_part(&mut self) -> Result<Option<Part>> {
        let Some(mut rows) = self.read().await? else { return Ok(None) };
        if rows.num_rows() > self.part_rows_max {
            self.rest = Some(rows.slice(self.part_rows_max, rows.num_rows() - self.part_rows_max));
            rows = rows.slice(0, self.part_rows_max);
            self.part_rows_max *= TRIAL_ROWS;
        }
        let _timer = self.time.timer();
        let search = &self.join.search;
        let (sorted, seeking) = match &self.left.sorted {
            Some(sorted) => (sorted.clone(), &rows),
            None => (search.sort(&rows), &self.left.rows),
        };
        let (finder, seeking) = (search.finder(sorted, seeking), 0..seeking.num_rows() as u32);
        Ok(Some(Part { met: vec![false; rows.num_rows()], array_bytes: copy_bytes(rows.columns()), rows, finder, seeking, found: vec![] }))
    }

    /// Evaluates the join condition on the next candidate pairs, and returns the joined rows.
    fn paired(&self, part: &mut Part) -> Result<RecordBatch> {
        let _timer = self.time.timer();
        let Join { filter, schema, columns, search, .. } = self.join.as_ref();
        let most = self.batch_rows.min(copies_at_once(self.left.array_bytes + part.array_bytes));
        let (seeking, found) = part.pairs(most, &self.join, &self.left);
        if found.is_empty() {
            return Ok(RecordBatch::new_empty(schema.clone()));
        }
        let (left, right) = if search.sorted == JoinSide::Left { (found, seeking) } else { (seeking, found) };
        let of_pairs = |schema, columns, left: &UInt32Array, right: &UInt32Array| {
            batch(schema, columns, left.len(), |column, _| match column.side {
                JoinSide::Left => Ok(take(self.left.rows.column(column.index), left, None)?),
                _ => Ok(take(part.rows.column(column.index), right, None)?),
            })
        };
        let (mut left, mut right) = (UInt32Array::from(left), UInt32Array::from(right));
        if !search.is_among || part.finder.has_failed() {
            let pairs = of_pairs(filter.schema(), filter.column_indices(), &left, &right)?;
            let truths = filter.expression().evaluate(&pairs)?.into_array(left.len())?;
            let matching = FilterBuilder::new(truths.as_boolean()).build();
            left = matching.filter(&left)?.as_primitive::<UInt32Type>().clone();
            right = matching.filter(&right)?.as_primitive::<UInt32Type>().clone();
        }
        let rows = if self.join.gives_pairs() { of_pairs(schema, columns, &left, &right)? } else { RecordBatch::new_empty(schema.clone()) };
        left.values().iter().for_each(|row| self.left.met[*row as usize].store(true, Ordering::Relaxed));
        right.values().iter().for_each(|row| part.met[*row as usize] = true);
        Ok(rows)
    }
}
