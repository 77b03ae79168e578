//! Sums of floats. DataFusion's `Sum` overflows to infinity; these accumulators fail with 22003, as the operator `+` does.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Float64Type;
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::NullState;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::fold::{Fold, Rows, left_out, lists};
use crate::functions::base::native::sql_error;

/// Returns the error 22003 for a float that is too large.
#[cold]
pub(crate) fn float_overflow() -> DataFusionError {
    sql_error(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"))
}

/// Whether `result` is infinite although it was computed from two finite floats.
#[inline]
pub(crate) fn overflows(result: f64, left: f64, right: f64) -> bool {
    result.is_infinite() && left.is_finite() && right.is_finite()
}

/// Adds two floats. Fails with 22003 if the sum overflows.
#[inline]
pub(crate) fn float_sum(left: f64, right: f64) -> Result<f64> {
    let sum = left + right;
    if overflows(sum, left, right) { Err(float_overflow()) } else { Ok(sum) }
}

/// The accumulator for a sum of floats, for one group or a window frame.
#[derive(Debug, Default)]
pub(crate) struct FloatSum(Option<f64>);

impl Accumulator for FloatSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = values[0].as_primitive::<Float64Type>();
        let Some(of_batch) = arrow::compute::sum(values) else { return Ok(()) };
        let before = self.0.unwrap_or(0.0);
        let sum = before + of_batch;
        // Only the values one by one tell an overflow from an infinite value.
        self.0 = Some(if sum.is_finite() { sum } else { values.iter().flatten().try_fold(before, float_sum)? });
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.0))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}

/// The aggregate `sum(DISTINCT x)` of floats. Its input is canonical: equal values have equal bits.
#[derive(Debug)]
pub(crate) struct FloatDistinctSum;

impl Fold for FloatDistinctSum {
    type State = HashSet<u64>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = values[0].as_primitive::<Float64Type>();
        rows.each(values.nulls(), |seen, row| {
            seen.insert(values.value(row).to_bits());
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let sets = partial[0].as_list::<i32>();
        rows.each(sets.nulls(), |seen, row| {
            seen.extend(sets.value(row).as_primitive::<Float64Type>().iter().flatten().map(f64::to_bits));
            Ok(())
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let values = Float64Array::from_iter_values(states.iter().flatten().copied().map(f64::from_bits));
        Ok(vec![lists(states.iter().map(HashSet::len).collect(), Arc::new(values))?])
    }

    /// Adds each group's values in ascending order, as PostgreSQL does, so that the rounding is the same at each run.
    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        let sums = states.iter().map(|seen| {
            let mut values: Vec<f64> = seen.iter().copied().map(f64::from_bits).collect();
            values.sort_unstable_by(f64::total_cmp);
            (!values.is_empty()).then(|| values.into_iter().try_fold(0.0, float_sum)).transpose()
        });
        Ok(Arc::new(sums.collect::<Result<Float64Array>>()?))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.capacity() * size_of::<u64>()
    }
}

/// The accumulator for sums of floats with GROUP BY.
#[derive(Debug)]
pub(crate) struct FloatGroupSums {
    sums: Vec<f64>,
    nulls: NullState,
}

impl Default for FloatGroupSums {
    fn default() -> FloatGroupSums {
        FloatGroupSums { sums: vec![], nulls: NullState::new() }
    }
}

impl GroupsAccumulator for FloatGroupSums {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, count: usize) -> Result<()> {
        self.sums.resize(count, 0.0);
        let sums = self.sums.as_mut_slice();
        let mut has_overflown = false;
        self.nulls.accumulate(groups, values[0].as_primitive::<Float64Type>(), filter, count, |group, value| {
            let before = sums[group];
            sums[group] = before + value;
            if overflows(sums[group], before, value) {
                has_overflown = true;
            }
        });
        if has_overflown { Err(float_overflow()) } else { Ok(()) }
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        Ok(Arc::new(Float64Array::new(emit.take_needed(&mut self.sums).into(), self.nulls.build(emit))))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.update_batch(states, groups, None, count)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let values = values[0].as_primitive::<Float64Type>();
        let passed = filter.and_then(left_out);
        Ok(vec![Arc::new(Float64Array::new(values.values().clone(), NullBuffer::union(values.nulls(), passed.as_ref())))])
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<f64>() + self.nulls.size()
    }
}
