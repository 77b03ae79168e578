//! Aggregates that go by the order of an enum's values: `min`, `max` and `array_agg(DISTINCT …)`.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int32Array, ListBuilder, StringViewArray, StringViewBuilder};
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Field, FieldRef, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility};
use quire_types::SqlType;

use super::enums::none_of;
use super::fold::{Fold, Rows, grouped, lists, single};
use super::native::sql_error;

/// `min` or `max` of an enum with these labels.
pub fn enum_extreme(ty: SqlType, labels: &[String], greatest: bool) -> AggregateUDF {
    AggregateUDF::from(Extreme { ty, labels: labels.into(), greatest, signature: Signature::any(1, Volatility::Immutable) })
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Extreme {
    ty: SqlType,
    labels: Arc<[String]>,
    greatest: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        if self.greatest { "quire_enum_max" } else { "quire_enum_min" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.ty.arrow())
    }

    fn return_field(&self, _: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::new(self.ty.field(self.name(), true)))
    }

    fn state_fields(&self, _: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new("place", DataType::Int32, true))])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(single(self.clone()))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(self.clone()))
    }
}

fn place_of(labels: &[String], value: &str) -> Result<i32> {
    labels.iter().position(|label| label == value).map(|place| place as i32).ok_or_else(|| sql_error(none_of(value)))
}

fn label_at(labels: &[String], place: Option<i32>) -> Option<&str> {
    labels.get(place? as usize).map(String::as_str)
}

impl Extreme {
    fn take(&self, found: &mut Option<i32>, place: i32) {
        if found.is_none_or(|found| if self.greatest { place > found } else { place < found }) {
            *found = Some(place);
        }
    }
}

impl Fold for Extreme {
    /// The place of a label.
    type State = Option<i32>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = cast(&values[0], &DataType::Utf8View)?;
        let values = values.as_string_view();
        rows.each(values.nulls(), |found, row| {
            self.take(found, place_of(&self.labels, values.value(row))?);
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let places = partial[0].as_primitive::<Int32Type>();
        rows.each(places.nulls(), |found, row| {
            self.take(found, places.value(row));
            Ok(())
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(Int32Array::from(states.to_vec()))])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(Arc::new(states.iter().map(|place| label_at(&self.labels, *place)).collect::<StringViewArray>()))
    }
}

/// The distinct values of an enum with these labels, as an array in their order.
pub fn enum_distinct(ty: SqlType, labels: &[String], order: SortOptions) -> AggregateUDF {
    AggregateUDF::from(Distinct { ty, labels: labels.into(), order, signature: Signature::any(1, Volatility::Immutable) })
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Distinct {
    ty: SqlType,
    labels: Arc<[String]>,
    order: SortOptions,
    signature: Signature,
}

impl AggregateUDFImpl for Distinct {
    fn name(&self) -> &str {
        "quire_enum_distinct"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.ty.array().arrow())
    }

    fn return_field(&self, _: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::new(self.ty.array().field(self.name(), true)))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new_list(format!("{}[places]", args.name), Field::new_list_field(DataType::Int32, true), true))])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(single(self.clone()))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(self.clone()))
    }
}

impl Fold for Distinct {
    /// The places of labels, and `None` for NULL.
    type State = BTreeSet<Option<i32>>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = cast(&values[0], &DataType::Utf8View)?;
        let values = values.as_string_view();
        rows.each(None, |found, row| {
            found.insert(values.is_valid(row).then(|| place_of(&self.labels, values.value(row))).transpose()?);
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let sets = partial[0].as_list::<i32>();
        rows.each(sets.nulls(), |found, row| {
            found.extend(sets.value(row).as_primitive::<Int32Type>());
            Ok(())
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let places: Int32Array = states.iter().flatten().copied().collect();
        Ok(vec![lists(states.iter().map(BTreeSet::len).collect(), Arc::new(places))?])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        let mut arrays = ListBuilder::new(StringViewBuilder::new());
        for found in states {
            let mut places: Vec<_> = found.iter().copied().filter(Option::is_some).collect();
            if self.order.descending {
                places.reverse();
            }
            if found.contains(&None) {
                places.insert(if self.order.nulls_first { 0 } else { places.len() }, None);
            }
            for place in places {
                arrays.values().append_option(label_at(&self.labels, place));
            }
            arrays.append(!found.is_empty());
        }
        Ok(cast(&arrays.finish(), &self.ty.array().arrow())?)
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.len() * size_of::<Option<i32>>()
    }
}
