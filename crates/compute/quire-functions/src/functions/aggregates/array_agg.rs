//! `array_agg`. Aggregating arrays yields an array with one more dimension, where DataFusion's function would yield a list of lists.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature, Volatility,
};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::{Arrays, Gatherer, Shape};

use super::gathered_in_order::{self, OneGroup, OrderedGroups, is_ordered};
use crate::functions::arrays::making::stack;
use crate::functions::base::fold::left_out;
use crate::functions::base::native::sql_error;

const ONCE: &str = "quire_array_agg_once";
pub(super) const RANKED_VALUES: &str = "quire_ranked_values";

static WITH_CONSTANTS: LazyLock<Signature> = LazyLock::new(|| Signature::variadic_any(Volatility::Immutable));

pub(crate) fn array_agg() -> AggregateUDF {
    AggregateUDF::from(ArrayAgg { function: array_agg_udaf(), name: "array_agg" })
}

/// Returns a variant of `array_agg` that keeps one row for each distinct ORDER BY key. It implements DISTINCT for values that compare by
/// keys or were converted.
pub fn array_agg_once() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(ArrayAgg { function: array_agg_udaf(), name: ONCE }))
}

/// Returns a variant of `array_agg` for consumers that ignore the order of the elements. The planner preserves no row order for it.
pub fn array_agg_unordered() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(ArrayAgg { function: array_agg_udaf(), name: "quire_array_agg_unordered" }))
}

/// Returns a variant of [`array_agg_unordered`] for a percentile or `mode`. Constants follow the value: whether the order is descending,
/// and a percentile's fractions. By these, an aggregation that is short of memory omits the values that are not needed.
pub fn ranked_values() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(ArrayAgg { function: array_agg_udaf(), name: RANKED_VALUES }))
}

/// Creates an aggregate's accumulator that keeps the requested order. The planner may reverse an aggregate to use the input's order; with
/// DISTINCT the values are sorted at the end, and would stay reversed.
pub(crate) fn in_asked_order(function: &AggregateUDF, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
    if !(args.is_distinct && args.is_reversed) {
        return function.accumulator(args);
    }
    let order: Vec<_> = args.order_bys.iter().map(|key| key.reverse()).collect();
    function.accumulator(AccumulatorArgs { order_bys: &order, is_reversed: false, ..args })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayAgg {
    function: Arc<AggregateUDF>,
    name: &'static str,
}

impl ArrayAgg {
    fn in_order(&self, args: &AccumulatorArgs) -> Result<Option<OrderedGroups>> {
        match (is_ordered(args), self.name == ONCE) {
            (true, true) => OrderedGroups::once(args).map(Some),
            (true, false) => OrderedGroups::new(args, None).map(Some),
            (false, true) => Err(sql_error(SqlError::internal("different rows are told by their order"))),
            (false, false) => Ok(None),
        }
    }
}

impl AggregateUDFImpl for ArrayAgg {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        if self.name == RANKED_VALUES { LazyLock::force(&WITH_CONSTANTS) } else { self.function.signature() }
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        match given {
            [arrays @ DataType::List(_)] => Ok(arrays.clone()),
            _ => self.function.return_type(given),
        }
    }

    /// Returns the field of the resulting array. Types that are stored as text are told apart only by field metadata, so the array's field
    /// carries it too.
    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        let types: Vec<DataType> = given.iter().map(|field| field.data_type().clone()).collect();
        let plain = Field::new(self.name(), self.return_type(&types)?, true);
        let item = given.first().and_then(|field| SqlType::of_field(field)).map(|ty| ty.element().unwrap_or(ty));
        let noted = item.filter(|ty| ty.is_noted_in_arrays()).map(|ty| ty.array().field(self.name(), true));
        Ok(Arc::new(noted.filter(|noted| noted.data_type() == plain.data_type()).unwrap_or(plain)))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        gathered_in_order::state_fields(&args).map_or_else(|| self.function.state_fields(args), Ok)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if let Some(rows) = self.in_order(&args)? {
            return Ok(Box::new(ArrayAccumulator { size: Size::default(), has_constants: false, inner: Box::new(OneGroup::of(rows)) }));
        }
        let has_constants = self.name == RANKED_VALUES;
        Ok(Box::new(ArrayAccumulator { size: Size::default(), has_constants, inner: in_asked_order(&self.function, args)? }))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(ArrayAccumulator {
            size: Size::default(),
            has_constants: false,
            inner: self.function.create_sliding_accumulator(args)?,
        }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        is_ordered(&args) || self.function.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let has_constants = self.name == RANKED_VALUES && !is_ordered(&args);
        let inner: Box<dyn GroupsAccumulator> = match (self.in_order(&args)?, Gatherer::of(args.expr_fields[0].data_type())) {
            (Some(rows), _) => Box::new(rows),
            (None, Some(gatherer)) if !args.ignore_nulls => Box::new(FixedWidthGroups(gatherer)),
            (None, _) => self.function.create_groups_accumulator(args)?,
        };
        Ok(Box::new(ArrayGroupsAccumulator { size: Size::default(), has_constants, inner }))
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
            ReversedUDAF::Reversed(function) => {
                ReversedUDAF::Reversed(Arc::new(AggregateUDF::from(ArrayAgg { function, name: self.name })))
            }
            other => other,
        }
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.function.supports_null_handling_clause()
    }
}

/// A cached estimate of an accumulator's memory, which is requested after each batch. DataFusion's accumulators visit all their batches to
/// measure it, so they are measured only when they may have grown by an eighth.
#[derive(Debug, Default)]
struct Size {
    measured: AtomicUsize,
    added: AtomicUsize,
}

impl Size {
    fn add(&mut self, values: &[ArrayRef]) {
        *self.added.get_mut() += values.iter().map(|column| column.get_array_memory_size()).sum::<usize>();
    }

    fn get(&self, measure: impl FnOnce() -> usize) -> usize {
        if 8 * self.added.load(Relaxed) >= self.measured.load(Relaxed) {
            self.measured.store(measure(), Relaxed);
            self.added.store(0, Relaxed);
        }
        self.measured.load(Relaxed) + self.added.load(Relaxed)
    }
}

#[derive(Debug)]
struct ArrayAccumulator {
    size: Size,
    /// Whether constants follow the values, which `inner` does not take.
    has_constants: bool,
    inner: Box<dyn Accumulator>,
}

impl Accumulator for ArrayAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = if self.has_constants { &values[..1] } else { values };
        self.size.add(values);
        self.inner.update_batch(values)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(match self.inner.evaluate()? {
            ScalarValue::List(lists) => ScalarValue::List(Arc::new(whole(&lists)?)),
            other => other,
        })
    }

    fn size(&self) -> usize {
        self.size.get(|| self.inner.size())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.size.add(states);
        self.inner.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }
}

struct ArrayGroupsAccumulator {
    size: Size,
    /// Whether constants follow the values, which `inner` does not take.
    has_constants: bool,
    inner: Box<dyn GroupsAccumulator>,
}

impl GroupsAccumulator for ArrayGroupsAccumulator {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        opt_filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        let values = if self.has_constants { &values[..1] } else { values };
        self.size.add(values);
        self.inner.update_batch(values, group_indices, opt_filter, total_num_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        self.size = Size::default();
        Ok(Arc::new(whole(self.inner.evaluate(emit_to)?.as_list::<i32>())?))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.size = Size::default();
        self.inner.state(emit_to)
    }

    fn merge_batch(&mut self, values: &[ArrayRef], group_indices: &[usize], total_num_groups: usize) -> Result<()> {
        self.size.add(values);
        self.inner.merge_batch(values, group_indices, total_num_groups)
    }

    fn convert_to_state(&self, values: &[ArrayRef], opt_filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(if self.has_constants { &values[..1] } else { values }, opt_filter)
    }

    fn size(&self) -> usize {
        self.size.get(|| self.inner.size())
    }
}

/// Gathers values of a fixed width, with the states of DataFusion's accumulator. That one would look up each value by its batch and row.
struct FixedWidthGroups(Gatherer);

impl GroupsAccumulator for FixedWidthGroups {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, count: usize) -> Result<()> {
        self.0.add_values(&values[0], groups, filter.and_then(left_out).as_ref(), count);
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(match emit_to {
            EmitTo::All => self.0.take_all()?,
            EmitTo::First(count) => self.0.take_first(count)?,
        })
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.0.add_lists(states[0].as_list::<i32>(), groups, count);
        Ok(())
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let item = Arc::new(Field::new_list_field(values[0].data_type().clone(), true));
        let offsets = OffsetBuffer::from_repeated_length(1, values[0].len());
        Ok(vec![Arc::new(ListArray::try_new(item, offsets, values[0].clone(), filter.and_then(left_out))?)])
    }

    fn size(&self) -> usize {
        self.0.bytes()
    }
}

/// Converts aggregated lists to stored SQL arrays. A list of arrays becomes an array with one more dimension.
fn whole(gathered: &ListArray) -> Result<ListArray> {
    let Some(inner) = gathered.values().as_list_opt::<i32>() else { return Ok(Arrays::new(gathered.clone(), None).into_stored()) };
    let inner = Arrays::of(inner);
    let mut shapes = Vec::with_capacity(gathered.len());
    for row in 0..gathered.len() {
        let (from, to) = (gathered.value_offsets()[row] as usize, gathered.value_offsets()[row + 1] as usize);
        let shape = if gathered.is_valid(row) { stacked(&inner, from, to).map_err(sql_error)? } else { Shape::default() };
        shapes.push(shape);
    }
    // No inner array is NULL or empty, so their elements are contiguous.
    let ends = gathered.value_offsets().iter().map(|end| inner.lists.value_offsets()[*end as usize]);
    let DataType::List(item) = inner.lists.data_type() else { return Err(sql_error(SqlError::internal("arrays are lists"))) };
    let offsets = OffsetBuffer::new(ends.collect());
    let lists = ListArray::try_new(item.clone(), offsets, inner.lists.values().clone(), gathered.nulls().cloned())?;
    Ok(Arrays::new(lists, Some(shapes)).into_stored())
}

/// Returns the shape of the array whose elements are the arrays `from..to`. Fails if any of them is NULL, empty or of a different shape.
fn stacked(arrays: &Arrays, from: usize, to: usize) -> std::result::Result<Shape, SqlError> {
    let first = arrays.shape(from);
    for row in from..to {
        if arrays.lists.is_null(row) {
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays"));
        }
        let shape = arrays.shape(row);
        if shape.items() == 0 {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot accumulate empty arrays"));
        }
        if shape != first {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot accumulate arrays of different dimensionality"));
        }
    }
    stack(first, to - from)
}
