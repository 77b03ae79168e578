//! The probing of one partition of a hash join: it pairs the right input's rows with build rows, and turns the pairs into output.
//!
//! Rows come out in the order of the right input. If each row of a batch has exactly one match, the batch's columns pass without a copy.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::{Array, ArrayRef, BooleanArray, BooleanBufferBuilder, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::{BatchCoalescer, take};
use arrow::datatypes::SchemaRef;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{JoinSide, JoinType, Result};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::joins::utils::ColumnIndex;
use datafusion::physical_plan::metrics::Time;
use futures::TryStreamExt;
use quire_simd::{count, gather, positions};

use super::build::BuildSide;
use super::keys::{are_equal, evaluated};
use super::table::{NONE, Table};
use super::{Join, Partition};
use crate::sort::check_cancelled;

/// An output batch with fewer than the batch size divided by this number of rows is coalesced with others, which copies it once more.
const SMALL_BATCH_DIVISOR: usize = 8;

/// The state of one partition of a hash join, once its build side is complete.
pub(super) struct Probe {
    join: Arc<Join>,
    build: Arc<BuildSide>,
    /// The right input, until it has ended.
    input: Option<SendableRecordBatchStream>,
    /// A batch of the right input's schema without rows.
    no_rows: RecordBatch,
    step: Step,
    batch_rows: usize,
    small: BatchCoalescer,
    ready: VecDeque<RecordBatch>,
    earlier: Option<EarlierMatches>,
    time: Time,
}

/// What a probe knows if its build side is one of several blocks, which all meet the same probe rows in the same order.
pub(super) struct EarlierMatches {
    /// Whether each probe row has had a match so far.
    matched: BooleanBufferBuilder,
    /// The number of probe rows that the current block has met.
    rows: usize,
    /// Whether the current block is the last. Only then is it known that a probe row has no match.
    is_last: bool,
}

impl EarlierMatches {
    pub(super) fn new(probe_rows: usize) -> EarlierMatches {
        let mut matched = BooleanBufferBuilder::new(probe_rows);
        matched.append_n(probe_rows, false);
        EarlierMatches { matched, rows: 0, is_last: false }
    }

    pub(super) fn for_block(self, is_last: bool) -> EarlierMatches {
        EarlierMatches { rows: 0, is_last, ..self }
    }

    fn of_next(&self, rows: usize) -> Vec<bool> {
        (self.rows..self.rows + rows).map(|row| self.matched.get_bit(row)).collect()
    }

    fn advance(&mut self, matched: &[bool]) {
        matched.iter().zip(self.rows..).for_each(|(is_matched, row)| self.matched.set_bit(row, *is_matched));
        self.rows += matched.len();
    }
}

/// The next piece of work of a join's partition. None produces much more than one batch.
enum Step {
    /// Reads a batch of the right input.
    Read,
    /// Looks up the first rows of a batch of the right input.
    LookUp(RecordBatch),
    /// Produces the next pairs of rows that have been looked up. The second batch has the rows that follow them.
    Pair(Box<ProbeRows>, RecordBatch),
    /// Returns the first of these build rows, without a probe row. A mark join has a mark for each.
    ReturnBuildRows(UInt32Array, Option<BooleanArray>),
    Done,
}

/// Rows of the right input that are being joined, with the progress so far.
struct ProbeRows {
    batch: RecordBatch,
    keys: Vec<ArrayRef>,
    /// For each row, the next build row to pair it with, or `NONE`.
    candidates: Vec<u32>,
    /// The number of leading rows whose pairs have all been produced.
    done: usize,
    /// Whether each row has had a match, if the join's type depends on that.
    matched: Vec<bool>,
    /// The number of candidates that each row has been tried with, if one match is enough.
    tried: usize,
}

/// Pairs of a build row and a probe row, as row numbers. The probe rows are ascending.
struct Pairs {
    /// The build rows. A NULL stands for the missing partner of a probe row in an outer join.
    build: UInt32Array,
    /// The probe rows, or `None` if every row of the batch occurs once.
    probe: Option<UInt32Array>,
}

impl Probe {
    pub(super) fn new(
        partition: &Partition,
        build: Arc<BuildSide>,
        input: SendableRecordBatchStream,
        earlier: Option<EarlierMatches>,
    ) -> Probe {
        let Partition { join, batch_rows, time, .. } = partition.clone();
        let no_rows = RecordBatch::new_empty(input.schema());
        let small = BatchCoalescer::new(join.schema.clone(), batch_rows);
        let is_needed = build.table.distinct() > 0 || join.keeps_unmatched_probe_rows() || join.not_in.is_some() || earlier.is_some();
        let input = is_needed.then_some(input);
        Probe { join, build, input, no_rows, step: Step::Read, batch_rows, small, ready: VecDeque::new(), earlier, time }
    }

    /// Returns the matches of this block and the earlier ones, once all output has been taken.
    pub(super) fn into_matches(self) -> Option<EarlierMatches> {
        self.earlier
    }

    /// Returns the partition's next batch.
    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while self.ready.is_empty() {
            check_cancelled()?;
            self.step = match std::mem::replace(&mut self.step, Step::Done) {
                Step::Read => self.read().await?,
                Step::LookUp(batch) => self.look_up(batch)?,
                Step::Pair(rows, rest) => self.pair(rows, rest)?,
                Step::ReturnBuildRows(rows, marks) => self.return_build_rows(&rows, marks)?,
                Step::Done => {
                    self.flush()?;
                    break;
                }
            };
        }
        Ok(self.ready.pop_front())
    }

    async fn read(&mut self) -> Result<Step> {
        if let Some(input) = &mut self.input
            && let Some(batch) = input.try_next().await?
        {
            return Ok(Step::LookUp(batch));
        }
        self.input = None;
        // The last partition to get here sees the matches of all others.
        let is_last = self.build.probing.fetch_sub(1, Ordering::AcqRel) == 1;
        Ok(if is_last && self.join.ends_with_build_rows() { self.final_build_rows() } else { Step::Done })
    }

    fn look_up(&self, batch: RecordBatch) -> Result<Step> {
        let _timer = self.time.timer();
        let (batch, rest) = match batch.num_rows() {
            0 => return Ok(Step::Read),
            rows if rows <= self.batch_rows => (batch, self.no_rows.clone()),
            rows => (batch.slice(0, self.batch_rows), batch.slice(self.batch_rows, rows - self.batch_rows)),
        };
        let keys = evaluated(&self.join.probe_keys, &batch)?;
        self.join.note_probed(&keys);
        let candidates = self.build.table.look_up(&keys)?;
        let matched = self.earlier.as_ref().map_or_else(|| vec![false; batch.num_rows()], |earlier| earlier.of_next(batch.num_rows()));
        Ok(Step::Pair(Box::new(ProbeRows { batch, keys, candidates, done: 0, matched, tried: 0 }), rest))
    }

    fn pair(&mut self, mut rows: Box<ProbeRows>, rest: RecordBatch) -> Result<Step> {
        let time = self.time.clone();
        let _timer = time.timer();
        let (is_single, start) = (self.build.table.is_unique() || self.join.needs_first_match_only(), rows.done);
        let pairs = match () {
            () if is_single => rows.first_pairs(),
            () if self.join.tests_probe_rows() => rows.next_trials(&self.build.table, self.batch_rows),
            () => rows.next_pairs(&self.build, self.batch_rows),
        };
        let (pairs, is_done) = (self.matching(pairs, &rows)?, rows.done == rows.batch.num_rows());
        if self.join.ends_with_build_rows() {
            for row in pairs.build.values().iter() {
                // Reading first keeps partitions from taking the cache line from each other.
                let matched = &self.build.matched[*row as usize];
                if !matched.load(Ordering::Relaxed) {
                    matched.store(true, Ordering::Relaxed);
                }
            }
        }
        let is_last = self.earlier.as_ref().is_none_or(|earlier| earlier.is_last);
        let is_whole = is_single && self.earlier.is_none();
        let output = match self.join.kind {
            JoinType::Inner | JoinType::Left => Some(pairs),
            JoinType::RightSemi if is_whole => Some(pairs),
            JoinType::Right | JoinType::Full if is_last => Some(rows.with_unmatched(&pairs, start, is_whole)),
            JoinType::Right | JoinType::Full => {
                rows.note_matches(&pairs);
                Some(pairs)
            }
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
                rows.note_matches(&pairs);
                (is_done && is_last).then(|| rows.without_partners(self.join.kind))
            }
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => None,
        };
        if let Some(pairs) = output.filter(|pairs| !pairs.build.is_empty()) {
            let marks = (self.join.kind == JoinType::RightMark).then(|| BooleanArray::from(rows.matched.clone()));
            self.give(pairs.batch(&self.join.schema, &self.join.columns, &self.build.rows, &rows.batch, marks)?)?;
        }
        if is_done && let Some(earlier) = &mut self.earlier {
            earlier.advance(&rows.matched);
        }
        Ok(if is_done { Step::LookUp(rest) } else { Step::Pair(rows, rest) })
    }

    /// Returns the pairs whose keys are equal, not only their codes, and that satisfy the join's filter.
    fn matching(&self, mut pairs: Pairs, rows: &ProbeRows) -> Result<Pairs> {
        if !self.join.has_exact_codes {
            for (build_key, probe_key) in self.build.keys.iter().zip(&rows.keys) {
                let equal = are_equal(&pairs.of_build(build_key)?, &pairs.of_probe(probe_key)?)?;
                pairs = pairs.kept(&equal);
            }
        }
        let Some(filter) = self.join.filter.as_ref().filter(|_| !pairs.build.is_empty()) else { return Ok(pairs) };
        let batch = pairs.batch(filter.schema(), filter.column_indices(), &self.build.rows, &rows.batch, None)?;
        let truths = filter.expression().evaluate(&batch)?.into_array(batch.num_rows())?;
        let truths = as_boolean_array(&truths)?;
        Ok(match truths.nulls() {
            Some(nulls) => pairs.kept(&(truths.values() & nulls.inner())),
            None => pairs.kept(truths.values()),
        })
    }

    /// Chooses the build rows that end the output: all in a mark join, those with a match in a semi join, and otherwise those without.
    fn final_build_rows(&self) -> Step {
        let _timer = self.time.timer();
        let mut matched: Vec<bool> = self.build.matched.iter().map(|matched| matched.load(Ordering::Relaxed)).collect();
        if self.join.needs_first_match_only() {
            // Only the first row of each key is marked so far. Its chain leads to later rows, so one pass marks them all.
            for row in 0..matched.len() as u32 {
                let next = self.build.table.next(row);
                if next != NONE {
                    matched[next as usize] = matched[row as usize];
                }
            }
        }
        if self.join.kind == JoinType::LeftMark {
            return Step::ReturnBuildRows(UInt32Array::from_iter_values(0..matched.len() as u32), Some(matched.into()));
        }
        // NOT IN is not true if the subquery has a NULL, nor for a NULL if the subquery has a row.
        match &self.join.not_in {
            Some(probed) if probed.has_null.load(Ordering::Relaxed) => return Step::Done,
            Some(probed) if probed.has_rows.load(Ordering::Relaxed) => {
                if let Some(valid) = self.build.keys[0].logical_nulls() {
                    (!valid.inner()).set_indices().for_each(|row| matched[row] = true);
                }
            }
            _ => {}
        }
        Step::ReturnBuildRows(rows_with(&matched, self.join.kind == JoinType::LeftSemi), None)
    }

    fn return_build_rows(&mut self, rows: &UInt32Array, marks: Option<BooleanArray>) -> Result<Step> {
        if rows.is_empty() {
            return Ok(Step::Done);
        }
        let time = self.time.clone();
        let _timer = time.timer();
        let now = rows.len().min(self.batch_rows);
        let pairs = Pairs { build: rows.slice(0, now), probe: None };
        let given = marks.as_ref().map(|marks| marks.slice(0, now));
        self.give(pairs.batch(&self.join.schema, &self.join.columns, &self.build.rows, &self.no_rows, given)?)?;
        Ok(Step::ReturnBuildRows(rows.slice(now, rows.len() - now), marks.map(|marks| marks.slice(now, rows.len() - now))))
    }

    /// Queues a batch for output. A small one waits for others, unless a limit may want no more, or it has no columns, which
    /// a coalescer cannot hold.
    fn give(&mut self, batch: RecordBatch) -> Result<()> {
        if batch.num_rows() < self.batch_rows / SMALL_BATCH_DIVISOR && batch.num_columns() > 0 && self.join.limit.is_none() {
            self.small.push_batch(batch)?;
            self.ready.extend(self.small.next_completed_batch());
        } else {
            self.flush()?;
            self.ready.push_back(batch);
        }
        Ok(())
    }

    /// Queues the rows of the small batches that are waiting.
    fn flush(&mut self) -> Result<()> {
        self.small.finish_buffered_batch()?;
        self.ready.extend(self.small.next_completed_batch());
        Ok(())
    }
}

impl ProbeRows {
    /// Pairs each row with its first candidate, if it has one, and with no other.
    fn first_pairs(&mut self) -> Pairs {
        let candidates = std::mem::take(&mut self.candidates);
        self.done = candidates.len();
        let found = candidates.contains(&NONE).then(|| present(&candidates));
        let pairs = Pairs { build: candidates.into(), probe: None };
        match found {
            Some(found) => pairs.kept(&found),
            None => pairs,
        }
    }

    /// Pairs the next rows with all their candidates that may need a match, up to `pairs_max` pairs.
    fn next_pairs(&mut self, side: &BuildSide, pairs_max: usize) -> Pairs {
        let (mut build, mut probe) = (Vec::with_capacity(self.candidates.len()), Vec::with_capacity(self.candidates.len()));
        while let Some(rest) = self.candidates.get_mut(self.done) {
            let mut candidate = side.next_wanted(*rest);
            while candidate != NONE && build.len() < pairs_max {
                build.push(candidate);
                probe.push(self.done as u32);
                candidate = side.next_wanted(side.table.next(candidate));
            }
            if candidate != NONE {
                *rest = candidate;
                break;
            }
            self.done += 1;
        }
        Pairs { build: build.into(), probe: Some(probe.into()) }
    }

    /// Pairs each row that has no match yet with its next candidates: about as many as it has been tried with, so that a row with an early
    /// match costs few pairs, and a row without one few rounds.
    fn next_trials(&mut self, table: &Table, pairs_max: usize) -> Pairs {
        let is_open = |row: &usize| self.candidates[*row] != NONE && !self.matched[*row];
        let open: Vec<usize> = (0..self.candidates.len()).filter(is_open).collect();
        let each = self.tried.min(pairs_max / open.len().max(1)).max(1);
        self.tried += each;
        let mut build = Vec::with_capacity(open.len());
        let mut probe = Vec::with_capacity(open.len());
        for &row in &open {
            for _ in 0..each {
                if self.candidates[row] == NONE {
                    break;
                }
                build.push(self.candidates[row]);
                probe.push(row as u32);
                self.candidates[row] = table.next(self.candidates[row]);
            }
        }
        if open.iter().all(|row| self.candidates[*row] == NONE) {
            self.done = self.candidates.len();
        }
        Pairs { build: build.into(), probe: Some(probe.into()) }
    }

    fn note_matches(&mut self, pairs: &Pairs) {
        match &pairs.probe {
            Some(probe) => probe.values().iter().for_each(|row| self.matched[*row as usize] = true),
            None => self.matched.fill(true),
        }
    }

    /// Returns the rows of a semi, anti or mark join, without build rows.
    fn without_partners(&self, kind: JoinType) -> Pairs {
        if kind == JoinType::RightMark {
            return Pairs { build: UInt32Array::new_null(self.matched.len()), probe: None };
        }
        let probe = rows_with(&self.matched, kind == JoinType::RightSemi);
        Pairs { build: UInt32Array::new_null(probe.len()), probe: (probe.len() < self.matched.len()).then_some(probe) }
    }

    /// Returns the pairs of an outer join: the matches, and in their places the rows from `start` on that are done without a match. With
    /// `is_single`, the matches are all that the batch has, and at most one for each row.
    fn with_unmatched(&mut self, matches: &Pairs, start: usize, is_single: bool) -> Pairs {
        let Some(matched_rows) = &matches.probe else { return Pairs { build: matches.build.clone(), probe: None } };
        self.note_matches(matches);
        let (mut build, mut probe) = (Vec::with_capacity(self.matched.len()), Vec::with_capacity(self.matched.len()));
        let mut matches = matches.build.values().iter().zip(matched_rows.values().iter()).peekable();
        // The row after those that are done may have some of its matches here.
        for row in start as u32..=self.done as u32 {
            while let Some((partner, _)) = matches.next_if(|(_, of)| **of == row) {
                build.push(*partner);
                probe.push(row);
            }
            if (row as usize) < self.done && !self.matched[row as usize] {
                build.push(NONE);
                probe.push(row);
            }
        }
        let nulls = NullBuffer::new(present(&build));
        // Arrow's kernels may read the row that a NULL names.
        let build: Vec<u32> = build.into_iter().map(|row| if row == NONE { 0 } else { row }).collect();
        Pairs { build: UInt32Array::new(build.into(), Some(nulls)), probe: (!is_single).then(|| probe.into()) }
    }
}

impl Pairs {
    /// Returns the pairs whose bit is set. Every pair must have a build row.
    fn kept(self, mask: &BooleanBuffer) -> Pairs {
        if count(mask) == self.build.len() {
            return self;
        }
        let kept = positions(mask);
        let of = |rows: &UInt32Array| -> UInt32Array {
            let rows: &[u32] = rows.values();
            kept.unary(|pair| rows[pair as usize])
        };
        Pairs { build: of(&self.build), probe: Some(self.probe.as_ref().map_or_else(|| kept.clone(), of)) }
    }

    /// Builds a batch with a row for each pair. The columns of an input without rows are NULL.
    fn batch(
        &self,
        schema: &SchemaRef,
        columns: &[ColumnIndex],
        build: &RecordBatch,
        probe: &RecordBatch,
        marks: Option<BooleanArray>,
    ) -> Result<RecordBatch> {
        let column = |column: &ColumnIndex| match column.side {
            JoinSide::Left => self.of_build(build.column(column.index)),
            JoinSide::Right => self.of_probe(probe.column(column.index)),
            JoinSide::None => Ok(Arc::new(marks.clone().expect("only a mark join has a column of neither side")) as ArrayRef),
        };
        let columns = columns.iter().map(column).collect::<Result<Vec<_>>>()?;
        Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &RecordBatchOptions::new().with_row_count(Some(self.build.len())))?)
    }

    fn of_build(&self, column: &ArrayRef) -> Result<ArrayRef> {
        Ok(match self.build.null_count() {
            nulls if nulls == self.build.len() => new_null_array(column.data_type(), nulls),
            0 => gather(column.as_ref(), &self.build)?,
            _ => take(column.as_ref(), &self.build, None)?,
        })
    }

    fn of_probe(&self, column: &ArrayRef) -> Result<ArrayRef> {
        Ok(match &self.probe {
            _ if column.is_empty() => new_null_array(column.data_type(), self.build.len()),
            Some(rows) => gather(column.as_ref(), rows)?,
            None => column.clone(),
        })
    }
}

/// Returns the mask of the row numbers that are not `NONE`.
pub(super) fn present(rows: &[u32]) -> BooleanBuffer {
    BooleanBuffer::collect_bool(rows.len(), |at| rows[at] != NONE)
}

/// Returns the positions of the flags that have this value.
fn rows_with(flags: &[bool], value: bool) -> UInt32Array {
    positions(&BooleanBuffer::collect_bool(flags.len(), |row| flags[row] == value))
}
