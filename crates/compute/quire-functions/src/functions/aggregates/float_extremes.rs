//! `min` and `max` of floats with GROUP BY. DataFusion's accumulators start from the largest finite number, which loses infinities, and
//! keep whichever value comes last when one is NaN. Here NaN is greater than all other values, as in PostgreSQL.

use std::hint::select_unpredictable;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, FieldRef, Float64Type};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature};

/// The bits that mark a group without values. They are those of a NaN, so a value that has them is stored as the next NaN.
const NO_VALUE: u64 = u64::MAX;

/// Wraps DataFusion's `min` or `max` for a float argument, so that NaN and infinities behave as in PostgreSQL.
pub fn float_extreme(function: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(Extreme { function }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    function: Arc<AggregateUDF>,
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce_types(given)
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.function.return_type(given)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.function.state_fields(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.function.accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.function.create_sliding_accumulator(args)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Extremes { is_max: self.name() == "max", ty: args.return_field.data_type().clone(), found: vec![] }))
    }
}

struct Extremes {
    is_max: bool,
    ty: DataType,
    /// The bits of each group's minimum or maximum so far, or [`NO_VALUE`].
    found: Vec<u64>,
}

/// Compares without a branch, which would wait for a group's state to come from memory.
#[inline(always)]
fn is_less(one: f64, other: f64) -> bool {
    !one.is_nan() & (other.is_nan() | (one < other))
}

impl GroupsAccumulator for Extremes {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, count: usize) -> Result<()> {
        self.found.resize(count, NO_VALUE);
        let values = cast(&self.convert_to_state(values, filter)?[0], &DataType::Float64)?;
        let nulls = values.nulls();
        let floats: &[f64] = values.as_primitive::<Float64Type>().values();
        let all_found = self.found.as_mut_slice();
        for (row, (&value, group)) in floats.iter().zip(groups).enumerate() {
            if nulls.is_some_and(|nulls| nulls.is_null(row)) {
                continue;
            }
            let found = &mut all_found[*group];
            let is_better = if self.is_max { is_less(f64::from_bits(*found), value) } else { is_less(value, f64::from_bits(*found)) };
            *found = select_unpredictable(is_better | (*found == NO_VALUE), value.to_bits().min(NO_VALUE - 1), *found);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let found = emit_to.take_needed(&mut self.found);
        let floats: Float64Array = found.into_iter().map(|bits| (bits != NO_VALUE).then_some(f64::from_bits(bits))).collect();
        Ok(cast(&floats, &self.ty)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.update_batch(values, groups, None, count)
    }

    /// Converts input rows to partial states: the values, with NULL for rows that the filter rejects.
    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let Some(filter) = filter else { return Ok(vec![values[0].clone()]) };
        let left_out: BooleanArray = filter.iter().map(|passes| Some(passes != Some(true))).collect();
        Ok(vec![arrow::compute::nullif(&values[0], &left_out)?])
    }

    fn size(&self) -> usize {
        self.found.capacity() * size_of::<u64>()
    }
}
