//! An aggregate function of an aggregation without keys. Its accumulator for a single group takes whole columns, and every function has one.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::compute::filter;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

/// The accumulator of a single group, in the form of one for many.
pub(super) struct OneGroup {
    function: Arc<AggregateFunctionExpr>,
    accumulator: Box<dyn Accumulator>,
}

impl OneGroup {
    pub(super) fn new(function: &Arc<AggregateFunctionExpr>) -> Result<OneGroup> {
        Ok(OneGroup { function: function.clone(), accumulator: function.create_accumulator()? })
    }

    /// Takes the accumulator out, and leaves an empty one.
    fn take(&mut self) -> Result<Box<dyn Accumulator>> {
        let empty = self.function.create_accumulator()?;
        Ok(std::mem::replace(&mut self.accumulator, empty))
    }
}

impl GroupsAccumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef], _: &[usize], kept: Option<&BooleanArray>, _: usize) -> Result<()> {
        let Some(kept) = kept else { return self.accumulator.update_batch(values) };
        let values = values.iter().map(|column| filter(column, kept)).collect::<Result<Vec<_>, _>>()?;
        self.accumulator.update_batch(&values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], _: &[usize], _: usize) -> Result<()> {
        self.accumulator.merge_batch(states)
    }

    fn state(&mut self, _: EmitTo) -> Result<Vec<ArrayRef>> {
        let states = self.take()?.state()?;
        states.iter().map(ScalarValue::to_array).collect()
    }

    fn evaluate(&mut self, _: EmitTo) -> Result<ArrayRef> {
        let result = self.take()?.evaluate()?;
        result.to_array()
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("a grouping never skips its partial step")
    }

    fn size(&self) -> usize {
        self.accumulator.size()
    }
}
