//! Aggregates that go by the order of an enum's values: `min`, `max` and `array_agg(DISTINCT …)`.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int32Array};
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Field, FieldRef, Int32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use quire_types::SqlType;

use super::enums::none_of;
use super::native::sql_error;

/// `min` or `max` of an enum with these labels.
pub fn enum_extreme(ty: SqlType, labels: &[String], greatest: bool) -> AggregateUDF {
    AggregateUDF::from(Extreme { ty, labels: labels.into(), greatest, signature: Signature::any(1, Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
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
        Ok(Box::new(ExtremePlace { labels: self.labels.clone(), greatest: self.greatest, found: None }))
    }
}

#[derive(Debug)]
struct ExtremePlace {
    labels: Arc<[String]>,
    greatest: bool,
    found: Option<i32>,
}

impl ExtremePlace {
    fn take(&mut self, place: i32) {
        let is_further = |found| if self.greatest { place > found } else { place < found };
        if self.found.is_none_or(is_further) {
            self.found = Some(place);
        }
    }
}

impl Accumulator for ExtremePlace {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = cast(&values[0], &DataType::Utf8View)?;
        let labels = self.labels.clone();
        for value in values.as_string_view().iter().flatten() {
            let place = labels.iter().position(|label| label == value).ok_or_else(|| sql_error(none_of(value)))?;
            self.take(place as i32);
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Utf8View(self.found.and_then(|place| self.labels.get(place as usize).cloned())))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::Int32(self.found)])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let places: &Int32Array = states[0].as_primitive();
        places.iter().flatten().for_each(|place| self.take(place));
        Ok(())
    }
}

/// The distinct values of an enum with these labels, as an array in their order.
pub fn enum_distinct(ty: SqlType, labels: &[String], order: SortOptions) -> AggregateUDF {
    AggregateUDF::from(Distinct { ty, labels: labels.into(), order, signature: Signature::any(1, Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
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
        Ok(Box::new(DistinctPlaces { ty: self.ty, labels: self.labels.clone(), order: self.order, found: BTreeSet::new() }))
    }
}

#[derive(Debug)]
struct DistinctPlaces {
    ty: SqlType,
    labels: Arc<[String]>,
    order: SortOptions,
    /// `None` for NULL.
    found: BTreeSet<Option<i32>>,
}

impl Accumulator for DistinctPlaces {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = cast(&values[0], &DataType::Utf8View)?;
        for value in values.as_string_view() {
            let place = |value: &str| self.labels.iter().position(|label| label == value).ok_or_else(|| sql_error(none_of(value)));
            self.found.insert(value.map(place).transpose()?.map(|place| place as i32));
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let array = self.ty.array().arrow();
        if self.found.is_empty() {
            return ScalarValue::try_from(array);
        }
        let mut labels: Vec<_> = self.found.iter().flatten().map(|place| self.labels.get(*place as usize).cloned()).collect();
        if self.order.descending {
            labels.reverse();
        }
        if self.found.contains(&None) {
            labels.insert(if self.order.nulls_first { 0 } else { labels.len() }, None);
        }
        let labels: Vec<ScalarValue> = labels.into_iter().map(ScalarValue::Utf8View).collect();
        ScalarValue::List(ScalarValue::new_list_nullable(&labels, &DataType::Utf8View)).cast_to(&array)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.found.len() * size_of::<Option<i32>>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let places: Vec<ScalarValue> = self.found.iter().copied().map(ScalarValue::Int32).collect();
        Ok(vec![ScalarValue::List(ScalarValue::new_list_nullable(&places, &DataType::Int32))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for places in states[0].as_list::<i32>().iter().flatten() {
            self.found.extend(places.as_primitive::<Int32Type>());
        }
        Ok(())
    }
}
