//! Memoizes costly predicates on one integer column. Those that joins produce, a hash table lookup or a key list, take longer per row than
//! all else that a scan does.
//!
//! Such a predicate is a function of one number. If the column has fewer distinct values than rows, the results are kept in a lookup table
//! with one bit per value, filled a block at a time on first use. If equal values are adjacent, as in a clustering key, the predicate is
//! evaluated once per run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanBufferBuilder, PrimitiveArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Date32Type, Int16Type, Int32Type, Int64Type};
use arrow::record_batch::RecordBatch;
use datafusion_common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, Literal, NotExpr};
use datafusion_physical_expr_common::physical_expr::{is_volatile, snapshot_generation, snapshot_physical_expr};
use parking_lot::Mutex;

use crate::branches::any_branch;
use crate::mask::truth;
use crate::packed_test::PackedTest;
use crate::{Predicate, ScanCounters, ScanError, ScanSpec, equal_texts};

/// The number of integers for which a scan predicate is evaluated at once, when its results are precomputed into a lookup table.
const BLOCK: usize = 4096;
/// The most values in a predicate's lookup table: 8 MiB of bits.
const NUMBERS_MAX: u64 = 64 << 20;
/// The number of distinct integers up to which a predicate's results are precomputed in a lookup table, however few rows the scan has.
const NUMBERS_FREE: u64 = 65_536;

/// The most per-partition IN lists of a join's runtime filter that are all searched in turn. With more, the filter first computes which
/// partition's list applies.
const LISTS_MAX: usize = 8;

/// A cache of one scan predicate as it is currently evaluated, valid until its runtime filter changes.
#[derive(Debug, Default)]
pub(crate) struct PredicateCache {
    current: Mutex<Option<Arc<CurrentPredicate>>>,
}

/// A scan predicate with the current value of its runtime filter. It may also have a lookup table of precomputed results, and a test that
/// runs directly on narrowed or dictionary-encoded columns.
#[derive(Debug)]
pub(crate) struct CurrentPredicate {
    generation: u64,
    expr: Arc<dyn PhysicalExpr>,
    costly: bool,
    table: Option<Table>,
    pub(crate) packed: Option<PackedTest>,
}

/// A lookup table of a predicate's results for the integers from `base` on.
#[derive(Debug)]
struct Table {
    base: i64,
    numbers: usize,
    /// For each block of the lookup table, whether its results have been computed.
    ready: Vec<AtomicBool>,
    answers: Vec<AtomicU64>,
}

impl PredicateCache {
    /// Returns the predicate prepared for evaluation with its runtime filter's current value. The result is cached until that filter
    /// changes.
    pub(crate) fn current(&self, predicate: &Predicate, spec: &ScanSpec) -> Result<Arc<CurrentPredicate>, ScanError> {
        let generation = if predicate.is_optional() { snapshot_generation(&predicate.expr) } else { 0 };
        let mut held = self.current.lock();
        if let Some(current) = held.as_ref().filter(|current| current.generation == generation) {
            return Ok(current.clone());
        }
        let expr = if predicate.is_optional() { at_present(predicate)? } else { predicate.expr.clone() };
        let costly = spec.tabulated && !predicate.calls_user_function && is_of_a_number(predicate) && is_costly(&expr)?;
        let table = if costly { Table::over(predicate, spec) } else { None };
        let packed = if predicate.calls_user_function || is_volatile(&expr) { None } else { PackedTest::of(&expr, &predicate.schema) };
        let current = Arc::new(CurrentPredicate { generation, expr, costly, table, packed });
        *held = Some(current.clone());
        Ok(current)
    }
}

/// Returns the current expression of a join's runtime filter. If the filter has a key list for each of a few partitions, the result
/// searches all lists, which is cheaper than computing a row's partition.
fn at_present(predicate: &Predicate) -> Result<Arc<dyn PhysicalExpr>, ScanError> {
    let now = snapshot_physical_expr(predicate.expr.clone())?;
    let any = any_branch(&now);
    let mut lists = 0;
    any.apply(|node| {
        lists += usize::from(node.is::<InListExpr>());
        Ok(TreeNodeRecursion::Continue)
    })?;
    let looks_into_a_table = is_any(&any, |node| !(is_cheap(node) || node.is::<InListExpr>() || node.is::<CastExpr>()))?;
    Ok(if looks_into_a_table || lists > LISTS_MAX { now } else { any })
}

fn is_of_a_number(predicate: &Predicate) -> bool {
    let fields = predicate.schema.fields();
    let number = |ty: &DataType| matches!(ty, DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32);
    fields.len() == 1 && number(fields[0].data_type())
}

/// Whether an expression is deterministic and does more than simple comparisons.
fn is_costly(expr: &Arc<dyn PhysicalExpr>) -> Result<bool, ScanError> {
    Ok(!is_volatile(expr) && is_any(expr, |node| !is_cheap(node))?)
}

fn is_cheap(node: &Arc<dyn PhysicalExpr>) -> bool {
    node.is::<BinaryExpr>()
        || node.is::<Column>()
        || node.is::<Literal>()
        || node.is::<NotExpr>()
        || node.is::<IsNullExpr>()
        || node.is::<IsNotNullExpr>()
}

/// Whether any node of an expression passes the test `such`.
fn is_any(expr: &Arc<dyn PhysicalExpr>, such: impl Fn(&Arc<dyn PhysicalExpr>) -> bool) -> Result<bool, ScanError> {
    expr.exists(|node| Ok(such(node))).map_err(ScanError::from)
}

impl CurrentPredicate {
    /// Evaluates the predicate on a batch of its columns. `counters` counts the rows whose result was memoized: in a lookup table, or once
    /// for a run of equal values.
    pub(crate) fn evaluate(&self, predicate: &Predicate, batch: &RecordBatch, counters: &ScanCounters) -> Result<BooleanBuffer, ScanError> {
        let answered = match batch.columns() {
            [column] if self.costly && column.null_count() == 0 => match column.data_type() {
                DataType::Int16 => self.answer::<Int16Type>(predicate, column)?,
                DataType::Int32 => self.answer::<Int32Type>(predicate, column)?,
                DataType::Int64 => self.answer::<Int64Type>(predicate, column)?,
                DataType::Date32 => self.answer::<Date32Type>(predicate, column)?,
                _ => None,
            },
            _ => None,
        };
        match answered {
            Some(rows) => {
                ScanCounters::add(&counters.rows_tabulated, rows.len());
                Ok(rows)
            }
            None => match equal_texts::rows(&self.expr, batch) {
                Some(rows) => Ok(rows),
                None => truth(self.expr.evaluate(batch)?.into_array(batch.num_rows())?),
            },
        }
    }

    fn answer<T>(&self, predicate: &Predicate, column: &ArrayRef) -> Result<Option<BooleanBuffer>, ScanError>
    where
        T: ArrowPrimitiveType,
        T::Native: Into<i64> + TryFrom<i64>,
    {
        let values: &[T::Native] = column.as_primitive::<T>().values();
        match &self.table {
            Some(table) => Ok(table.look_up::<T>(self, predicate, values)),
            None => self.by_runs::<T>(predicate, values),
        }
    }

    /// Evaluates the predicate once for each run of equal values. Returns `None` if the runs are too short.
    fn by_runs<T: ArrowPrimitiveType>(&self, predicate: &Predicate, values: &[T::Native]) -> Result<Option<BooleanBuffer>, ScanError> {
        let changes = values.windows(2).filter(|pair| pair[0] != pair[1]).count();
        if (changes + 1) * 2 > values.len() {
            return Ok(None);
        }
        let mut firsts = Vec::with_capacity(changes + 1);
        firsts.extend((0..values.len()).filter(|&i| i == 0 || values[i] != values[i - 1]));
        let numbers = PrimitiveArray::<T>::from_iter_values(firsts.iter().map(|&i| values[i]));
        let answers = self.ask(predicate, Arc::new(numbers))?;
        let mut rows = BooleanBufferBuilder::new(values.len());
        for (run, &first) in firsts.iter().enumerate() {
            let end = firsts.get(run + 1).copied().unwrap_or(values.len());
            rows.append_n(end - first, answers.value(run));
        }
        Ok(Some(rows.finish()))
    }

    fn ask(&self, predicate: &Predicate, numbers: ArrayRef) -> Result<BooleanBuffer, ScanError> {
        let asked = numbers.len();
        let batch = RecordBatch::try_new(predicate.schema.clone(), vec![numbers])?;
        truth(self.expr.evaluate(&batch)?.into_array(asked)?)
    }
}

impl Table {
    /// Creates an empty table that memoizes a predicate's result for each integer in its column's range. Returns `None` unless that range
    /// is small compared to the segments' rows.
    fn over(predicate: &Predicate, spec: &ScanSpec) -> Option<Table> {
        let (min, max, rows) = spec.bounds(*predicate.columns.first()?)?;
        let numbers = max.checked_sub(min).and_then(|width| u64::try_from(width).ok())?.checked_add(1)?;
        if numbers > NUMBERS_MAX || numbers > (rows / 2).max(NUMBERS_FREE) {
            return None;
        }
        let numbers = numbers as usize;
        let ready = (0..numbers.div_ceil(BLOCK)).map(|_| AtomicBool::new(false)).collect();
        let answers = (0..numbers.div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
        Some(Table { base: min, numbers, ready, answers })
    }

    /// Evaluates the predicate through the lookup table. Returns `None`, so that rows are evaluated singly, if a value is outside the table
    /// (as in delta rows) or the predicate fails for any value of its block.
    fn look_up<T>(&self, current: &CurrentPredicate, predicate: &Predicate, values: &[T::Native]) -> Option<BooleanBuffer>
    where
        T: ArrowPrimitiveType,
        T::Native: Into<i64> + TryFrom<i64>,
    {
        let mut missing = false;
        let rows = BooleanBuffer::collect_bool(values.len(), |i| {
            let place = values[i].into().wrapping_sub(self.base) as u64 as usize;
            if place >= self.numbers {
                missing = true;
                return false;
            }
            if !missing && !self.ready[place / BLOCK].load(Ordering::Acquire) {
                missing = self.fill::<T>(current, predicate, place / BLOCK).is_err();
            }
            self.answers[place / 64].load(Ordering::Relaxed) >> (place % 64) & 1 == 1
        });
        (!missing).then_some(rows)
    }

    /// Evaluates a predicate for one block of consecutive integers, and stores the results in its lookup table. Two threads may do so at
    /// once, with the same result.
    fn fill<T>(&self, current: &CurrentPredicate, predicate: &Predicate, block: usize) -> Result<(), ScanError>
    where
        T: ArrowPrimitiveType,
        T::Native: TryFrom<i64>,
    {
        let places = block * BLOCK..self.numbers.min((block + 1) * BLOCK);
        let numbers = places.clone().map(|place| T::Native::try_from(self.base + place as i64).unwrap_or_default());
        let answers = current.ask(predicate, Arc::new(PrimitiveArray::<T>::from_iter_values(numbers)))?;
        for word in (0..answers.len()).step_by(64) {
            let bits = (word..answers.len().min(word + 64)).filter(|&i| answers.value(i)).fold(0u64, |bits, i| bits | 1 << (i - word));
            self.answers[(places.start + word) / 64].store(bits, Ordering::Relaxed);
        }
        self.ready[block].store(true, Ordering::Release);
        Ok(())
    }
}
