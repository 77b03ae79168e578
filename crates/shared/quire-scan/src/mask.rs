//! Evaluating predicates to a selection of rows.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use arrow::array::{Array, ArrayRef, BooleanBufferBuilder, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion_common::cast::as_boolean_array;
use quire_segment::unpack;
use quire_simd::gather;
use quire_types::RowSet;

use crate::packed_test::PackedTest;
use crate::tabulate::{CurrentPredicate, PredicateCache};
use crate::{Predicate, ScanCounters, ScanError, ScanSpec};

/// The cost of gathering one column value of a row, in bytes that a vector comparison reads in the same time. The next two are the costs of
/// a lookup in a join's keys and of unpacking a row for DataFusion.
const GATHER_COST: usize = 48;
const KEYS_COST: usize = 14;
const UNPACKED_COST: usize = 32;

/// The number of rows after which a scan checks an optional predicate's selectivity, and skips the predicate if it keeps most rows.
const JUDGED_AFTER: usize = 65_536;
/// The fraction of rows kept above which an optional predicate costs more than it saves.
const KEEPS_MOST: f64 = 0.8;

/// The least average length of the runs of selected rows at which a column is copied run by run. A run costs as much as gathering some
/// twenty rows.
const RUN_ROWS_MIN: usize = 32;
/// The fraction of selected rows above which Arrow's filter copies runs.
const COPIES_RUNS_ABOVE: f64 = 0.8;

/// The runtime statistics of one predicate in a scan: the rows seen and kept.
#[derive(Debug, Default)]
pub(crate) struct PredicateStatistics {
    generation: AtomicU64,
    seen: AtomicUsize,
    kept: AtomicUsize,
    tabulated: PredicateCache,
}

impl PredicateStatistics {
    /// Whether an optional predicate keeps so many rows that it should be skipped from now on.
    fn is_useless(&self, predicate: &Predicate) -> bool {
        let seen = self.seen.load(Ordering::Relaxed);
        predicate.is_optional() && seen >= JUDGED_AFTER && self.kept.load(Ordering::Relaxed) as f64 > seen as f64 * KEEPS_MOST
    }

    /// Returns the number of rows that the predicate has been evaluated on.
    pub(crate) fn seen(&self) -> usize {
        self.seen.load(Ordering::Relaxed)
    }

    fn note(&self, seen: usize, kept: usize) {
        self.seen.fetch_add(seen, Ordering::Relaxed);
        self.kept.fetch_add(kept, Ordering::Relaxed);
    }

    /// Returns the fraction of rows that the predicate has dropped, or a half before it has seen any.
    fn dropped_share(&self) -> f64 {
        let seen = self.seen();
        (seen.saturating_sub(self.kept.load(Ordering::Relaxed)) + 1) as f64 / (seen + 2) as f64
    }

    /// Resets a predicate's counts of rows seen and kept if its runtime filter has changed since the last call. It should be called
    /// periodically.
    fn look(&self, predicate: &Predicate) {
        if predicate.is_optional() {
            let generation = predicate.generation();
            if self.generation.swap(generation, Ordering::Relaxed) != generation {
                self.seen.store(0, Ordering::Relaxed);
                self.kept.store(0, Ordering::Relaxed);
            }
        }
    }
}

/// The selection of rows, within a range of a scan's rows, that have passed the predicates so far.
#[derive(Default)]
pub(crate) struct Survivors {
    pub(crate) range: Range<usize>,
    count: usize,
    form: Form,
}

/// The representation of a row selection: all rows, a bit mask, or positions. Rows count from the start of the range.
#[derive(Default)]
pub(crate) enum Form {
    #[default]
    All,
    Mask(BooleanBuffer),
    Positions(UInt32Array),
}

impl Survivors {
    pub(crate) fn all(range: Range<usize>) -> Survivors {
        Survivors { count: range.len(), range, form: Form::All }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the positions of the selected rows from the start of the range, or `None` if all rows are selected.
    pub(crate) fn positions(&mut self) -> Option<UInt32Array> {
        if let Form::Mask(mask) = &self.form {
            self.form = Form::Positions(quire_simd::positions(mask));
        }
        if let Form::Positions(positions) = &self.form { Some(positions.clone()) } else { None }
    }

    /// Returns the form in which the selected rows are quickest to copy. That is a mask only if it has long runs, as scattered deletes
    /// leave them.
    pub(crate) fn for_copying(self) -> Form {
        let is_dense = self.count as f64 > self.range.len() as f64 * COPIES_RUNS_ABOVE;
        match self.form {
            Form::Mask(mask) if !is_dense || quire_simd::runs(&mask) * RUN_ROWS_MIN > self.count => {
                Form::Positions(quire_simd::positions(&mask))
            }
            form => form,
        }
    }

    /// Removes the deleted rows from the selection. `ids` has the id of each row of the range.
    pub(crate) fn remove_deleted(&mut self, ids: &[i64], deleted: &RowSet) {
        let is_sparse = 2 * self.count < self.range.len() || matches!(self.form, Form::Positions(_));
        let positions = if is_sparse { self.positions() } else { None };
        let selected: Option<Vec<i64>> = positions.map(|positions| positions.values().iter().map(|at| ids[*at as usize]).collect());
        self.keep(deleted.absent_among(selected.as_deref().unwrap_or(ids)));
    }

    /// Narrows the selection to the rows in `passed`, which has a bit for each selected position or, before there are positions, for each
    /// row of the range.
    fn keep(&mut self, passed: BooleanBuffer) {
        let mask = match &self.form {
            Form::All => passed,
            Form::Mask(mask) => mask & &passed,
            Form::Positions(positions) => {
                let positions: &[u32] = positions.values();
                let kept: UInt32Array = quire_simd::positions(&passed).unary(|at| positions[at as usize]);
                (self.count, self.form) = (kept.len(), Form::Positions(kept));
                return;
            }
        };
        self.count = quire_simd::count(&mask);
        self.form = if self.count == self.range.len() { Form::All } else { Form::Mask(mask) };
    }
}

/// One predicate of a scan, ready to be applied, with the encoded columns that it reads and its cost.
struct Step<'a> {
    ordinal: usize,
    predicate: &'a Predicate,
    tally: &'a PredicateStatistics,
    current: Arc<CurrentPredicate>,
    columns: Vec<ArrayRef>,
    /// The part of a runtime filter that runs on packed pages, if the whole does not. For a sort by a number and a text, it compares the
    /// number.
    weakened: Option<PackedTest>,
    cost: usize,
    /// The predicate's cost per dropped row, by which predicates are ordered.
    rank: f64,
}

/// Selects the rows of a range that are not deleted and satisfy every predicate. Optional predicates that are not worth their cost are
/// skipped. An error on a row that another predicate drops is ignored.
pub(crate) fn select(
    conditions: &[(&Predicate, &PredicateStatistics)],
    range: Range<usize>,
    undeleted: Option<BooleanBuffer>,
    pages: &HashMap<usize, ArrayRef>,
    spec: &ScanSpec,
    counters: &ScanCounters,
) -> Result<Survivors, ScanError> {
    let mut steps = Vec::with_capacity(conditions.len());
    for (ordinal, &(predicate, tally)) in conditions.iter().enumerate() {
        tally.look(predicate);
        if tally.is_useless(predicate) {
            continue;
        }
        let columns: Vec<ArrayRef> = predicate.columns.iter().map(|column| rows_of(&pages[column], &range)).collect();
        let current = tally.tabulated.current(predicate, spec)?;
        let packed = if predicate.has_keys() { Some(KEYS_COST) } else { current.packed.as_ref().and_then(|test| test.cost(&columns)) };
        let cost = packed.unwrap_or(UNPACKED_COST + predicate.cost() as usize);
        let rank = if predicate.calls_user_function { f64::INFINITY } else { cost as f64 / tally.dropped_share() };
        let weakened =
            current.packed.as_ref().filter(|_| packed.is_none() && predicate.is_optional()).and_then(|test| test.weakened(&columns));
        steps.push(Step { ordinal, predicate, tally, current, columns, weakened, cost, rank });
    }
    // Which parts of documents are computed depends on a fixed order.
    if spec.parts.is_empty() {
        steps.sort_by(|one, other| one.rank.total_cmp(&other.rank));
    }
    let (mut survivors, mut failed) = (Survivors::all(range), vec![]);
    undeleted.into_iter().for_each(|mask| survivors.keep(mask));
    for step in &steps {
        if let Some(passed) = step.weakened.as_ref().and_then(|test| test.rows(&step.columns, survivors.range.len())) {
            let before = survivors.count;
            survivors.keep(passed);
            // The rows that remain are counted when the whole predicate sees them.
            step.tally.note(before - survivors.count, 0);
        }
    }
    for step in &steps {
        if step.predicate.calls_user_function && !failed.is_empty() {
            failed.push(step);
            continue;
        }
        let before = survivors.count;
        let are_few = before * (step.cost + GATHER_COST * step.columns.len()) < survivors.range.len() * step.cost;
        match step.apply(&mut survivors, are_few || step.predicate.calls_user_function, spec, counters) {
            Ok(()) => step.tally.note(before, survivors.count),
            Err(_) => failed.push(step),
        }
    }
    // An error on a deleted or filtered row must not count, so failed predicates are retried on the surviving rows only.
    failed.sort_by_key(|step| step.ordinal);
    failed.into_iter().try_for_each(|step| step.apply(&mut survivors, true, spec, counters))?;
    Ok(survivors)
}

/// Slices a column to a range. The whole column is returned as it is, because slicing would recount its NULLs.
pub(crate) fn rows_of(column: &ArrayRef, range: &Range<usize>) -> ArrayRef {
    if range.len() == column.len() { column.clone() } else { column.slice(range.start, range.len()) }
}

impl Step<'_> {
    /// Applies the predicate to the selection. With `gathers`, it is evaluated on the surviving rows only.
    fn apply(&self, survivors: &mut Survivors, gathers: bool, spec: &ScanSpec, counters: &ScanCounters) -> Result<(), ScanError> {
        if survivors.count == 0 {
            return Ok(());
        }
        let positions = if gathers || matches!(survivors.form, Form::Positions(_)) { survivors.positions() } else { None };
        let passed = match positions {
            Some(positions) => {
                let columns = self.columns.iter().map(|column| gather(column, &positions)).collect::<Result<Vec<_>, _>>()?;
                self.passed(&columns, positions.len(), spec, counters)?
            }
            None => self.passed(&self.columns, survivors.range.len(), spec, counters)?,
        };
        survivors.keep(passed);
        Ok(())
    }

    fn passed(&self, columns: &[ArrayRef], rows: usize, spec: &ScanSpec, counters: &ScanCounters) -> Result<BooleanBuffer, ScanError> {
        if let Some(passed) = self.predicate.rows_by_keys(columns) {
            ScanCounters::add(&counters.rows_by_keys, rows);
            return Ok(passed);
        }
        if let Some(passed) = self.current.packed.as_ref().and_then(|test| test.cost(columns).and_then(|_| test.rows(columns, rows))) {
            return Ok(passed);
        }
        // A batch at a time, so that unpacked values and intermediate results stay in the cache of the core.
        let (schema, mut passed) = (&self.predicate.schema, BooleanBufferBuilder::new(rows));
        for start in (0..rows).step_by(spec.batch_rows) {
            let range = start..rows.min(start + spec.batch_rows);
            let columns = columns.iter().zip(schema.fields()).map(|(column, field)| unpack(&rows_of(column, &range), field.data_type()));
            let options = RecordBatchOptions::new().with_row_count(Some(range.len()));
            let batch = RecordBatch::try_new_with_options(schema.clone(), columns.collect::<Result<_, _>>()?, &options)?;
            passed.append_buffer(&self.current.evaluate(self.predicate, &batch, counters)?);
        }
        Ok(passed.finish())
    }
}

/// Converts a predicate's result to a bit mask, with NULL as false.
pub(crate) fn truth(result: ArrayRef) -> Result<BooleanBuffer, ScanError> {
    let result = as_boolean_array(&result)?;
    Ok(match result.nulls() {
        Some(nulls) => result.values() & nulls.inner(),
        None => result.values().clone(),
    })
}
