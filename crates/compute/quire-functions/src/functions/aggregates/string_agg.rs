//! `string_agg` of texts, with a check that the result does not exceed the maximum size of a value.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::string_agg::string_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature};
use datafusion::physical_expr::expressions::Literal;
use quire_error::SqlError;
use quire_values::VALUE_BYTES_MAX;

use super::array_agg::in_asked_order;
use super::gathered_in_order::{self, OneGroup, OrderedGroups, is_ordered};
use crate::functions::base::native::sql_error;
use crate::functions::base::result_limits::requested;

pub(crate) fn string_agg() -> AggregateUDF {
    BoundedStringAgg::of(string_agg_udaf())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct BoundedStringAgg {
    function: Arc<AggregateUDF>,
}

impl BoundedStringAgg {
    fn of(function: Arc<AggregateUDF>) -> AggregateUDF {
        AggregateUDF::from(BoundedStringAgg { function })
    }
}

impl AggregateUDFImpl for BoundedStringAgg {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.function.return_type(given)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        gathered_in_order::state_fields(&args).map_or_else(|| self.function.state_fields(args), Ok)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if is_ordered(&args) {
            return Ok(Box::new(OneGroup::of(in_order(&args)?)));
        }
        Ok(Box::new(BoundedText { inner: in_asked_order(&self.function, args)? }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        is_ordered(&args) || self.function.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        if is_ordered(&args) {
            return Ok(Box::new(in_order(&args)?));
        }
        Ok(Box::new(BoundedTexts { inner: self.function.create_groups_accumulator(args)? }))
    }

    /// Declares that the input need not be sorted, because the accumulators sort.
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.function.reverse_udf() {
            ReversedUDAF::Reversed(function) => ReversedUDAF::Reversed(Arc::new(BoundedStringAgg::of(function))),
            other => other,
        }
    }
}

/// Creates the accumulator for `string_agg` with ORDER BY. The delimiter must be a constant; other calls are planned as lists.
fn in_order(args: &AccumulatorArgs) -> Result<OrderedGroups> {
    let between = args.exprs.get(1).and_then(|between| between.downcast_ref::<Literal>());
    let between = between.ok_or_else(|| sql_error(SqlError::unsupported("this delimiter of string_agg")))?;
    OrderedGroups::new(args, Some(between.value().try_as_str().flatten().unwrap_or_default().to_string()))
}

#[derive(Debug)]
struct BoundedText {
    inner: Box<dyn Accumulator>,
}

impl BoundedText {
    /// Fails if the accumulated text exceeds the maximum size of a value. A growing buffer may be up to twice as large as its contents.
    fn check(&self) -> Result<()> {
        requested(Some(self.inner.size() / 2)).map(|_| ()).map_err(sql_error)
    }
}

impl Accumulator for BoundedText {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(values)?;
        self.check()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let value = self.inner.evaluate()?;
        requested(value.try_as_str().flatten().map(str::len).or(Some(0))).map_err(sql_error)?;
        Ok(value)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)?;
        self.check()
    }
}

struct BoundedTexts {
    inner: Box<dyn GroupsAccumulator>,
}

impl GroupsAccumulator for BoundedTexts {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        opt_filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        self.inner.update_batch(values, group_indices, opt_filter, total_num_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let texts = self.inner.evaluate(emit_to)?;
        if let Some(texts) = texts.as_string_opt::<i64>().filter(|texts| texts.value_data().len() > VALUE_BYTES_MAX) {
            (0..texts.len()).try_for_each(|i| requested(Some(texts.value_length(i) as usize)).map(|_| ())).map_err(sql_error)?;
        }
        Ok(texts)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn merge_batch(&mut self, values: &[ArrayRef], group_indices: &[usize], total_num_groups: usize) -> Result<()> {
        self.inner.merge_batch(values, group_indices, total_num_groups)
    }

    fn convert_to_state(&self, values: &[ArrayRef], opt_filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(values, opt_filter)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}
