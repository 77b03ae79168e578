//! Sums of floats. DataFusion's `Sum` overflows to infinity; these accumulators fail with 22003, as the operator `+` does.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Float64Type;
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::NullState;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::fold::left_out;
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
