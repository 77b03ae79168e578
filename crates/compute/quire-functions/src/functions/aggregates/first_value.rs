//! The aggregate `first_value`, of which DISTINCT ON is made.
//!
//! DataFusion 55.2 keeps a group's array or row as a slice of its batch, and counts the whole batch for each group. Such values are kept as bytes here.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};

use super::gathered_in_order::{OneGroup, OrderedGroups, state_of_rows};
use crate::functions::base::fold::{Fold, OwnedValue, Rows, grouped, left_out};

/// Returns the aggregate `first_value`: a group's first value in the call's order, or any value if the call has no order.
pub fn first_value() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(FirstValue { function: first_value_udaf() }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FirstValue {
    function: Arc<AggregateUDF>,
}

fn has_parts(data_type: &DataType) -> bool {
    matches!(data_type, DataType::List(_)) || matches!(data_type, DataType::Struct(fields) if !fields.is_empty())
}

fn as_bytes(args: &AccumulatorArgs) -> Result<Option<OrderedGroups>> {
    let keys = args.order_bys.iter().map(|key| key.expr.data_type(args.schema)).collect::<Result<Vec<_>>>()?;
    keys.iter().chain([args.return_field.data_type()]).any(has_parts).then(|| OrderedGroups::first(args)).transpose()
}

impl AggregateUDFImpl for FirstValue {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        self.function.return_field(given)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let is_as_bytes = args.ordering_fields.iter().chain([&args.return_field]).any(|field| has_parts(field.data_type()));
        if is_as_bytes { Ok(state_of_rows(args.name)) } else { self.function.state_fields(args) }
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        as_bytes(&args)?.map_or_else(|| self.function.accumulator(args), |rows| Ok(Box::new(OneGroup::of(rows))))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        takes_any(&args) || matches!(as_bytes(&args), Ok(Some(_))) || self.function.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        match as_bytes(&args)? {
            Some(rows) => Ok(Box::new(rows)),
            None if takes_any(&args) => Ok(grouped(AnyValue(args.return_field.data_type().clone()))),
            None => self.function.create_groups_accumulator(args),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.function.order_sensitivity()
    }

    fn with_beneficial_ordering(self: Arc<Self>, is_ordered: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let told = self.function.as_ref().clone().with_beneficial_ordering(is_ordered)?;
        Ok(told.map(|function| Arc::new(FirstValue { function: Arc::new(function) }) as _))
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.function.supports_null_handling_clause()
    }
}

fn takes_any(args: &AccumulatorArgs) -> bool {
    args.order_bys.is_empty() && !args.ignore_nulls
}

/// An aggregate that keeps the first value that it sees, of the given type. Its partial state has DataFusion's columns: the value, and
/// whether there is one.
struct AnyValue(DataType);

fn keep_first(first: &mut Option<OwnedValue>, values: &ArrayRef, row: usize) -> Result<()> {
    if first.is_none() {
        *first = Some(OwnedValue::of(values, row)?);
    }
    Ok(())
}

impl Fold for AnyValue {
    type State = Option<OwnedValue>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        rows.each(None, |first, row| keep_first(first, &values[0], row))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        rows.each(left_out(partial[1].as_boolean()).as_ref(), |first, row| keep_first(first, &partial[0], row))
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let are_there: ArrayRef = Arc::new(BooleanArray::from(states.iter().map(Option::is_some).collect::<Vec<_>>()));
        Ok(vec![OwnedValue::column(&self.0, states.iter().map(Option::as_ref).collect())?, are_there])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(self.partial(states)?.remove(0))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.as_ref().map_or(0, |kept| kept.bytes)
    }
}
