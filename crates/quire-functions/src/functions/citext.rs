//! `citext`: text that is compared by its lower case and keeps its spelling. Here are those keys, `min` and `max`, and functions that look for a text
//! in another.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringViewArray, StringViewBuilder};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Expr, GroupsAccumulator, ScalarUDF, Signature, Volatility};
use quire_types::SqlType;
use regex::{NoExpand, Regex, RegexBuilder};

use super::arrays::arrays_of;
use super::fold::{Fold, Rows, grouped, single};
use super::native::{Call, plain};
use super::overloads::{Function, Gives, Kind, each3, form};
use crate::SqlError;
use crate::values::without_case;

const KEY: &str = "quire_citext_key";

/// What the values of an expression are compared by; of arrays that of each item.
pub fn citext_key(expr: Expr) -> Expr {
    key_function().call(vec![expr])
}

pub(super) fn key_function() -> ScalarUDF {
    let texts = Gives::By(|_| plain(DataType::List(Arc::new(Field::new("item", DataType::Utf8View, true)))));
    Function::udf(
        KEY,
        vec![form(&[Kind::Text], Gives::Is(Kind::Text), |call| Ok(citext_keys(call.text(0)))), form(&[Kind::Array], texts, keys_of_items)],
    )
}

/// The keys by which a column's values compare.
pub(super) fn citext_keys(column: &StringViewArray) -> ArrayRef {
    let mut keys = StringViewBuilder::with_capacity(column.len());
    column.iter().for_each(|value| keys.append_option(value.map(without_case)));
    Arc::new(keys.finish())
}

fn keys_of_items(call: &Call) -> Result<ArrayRef> {
    let arrays = arrays_of(&call.arrays[0])?;
    let lists = &arrays.lists;
    let items = cast(lists.values(), &DataType::Utf8View)?;
    let field = Arc::new(Field::new("item", DataType::Utf8View, true));
    let keys = ListArray::try_new(field, lists.offsets().clone(), citext_keys(items.as_string_view()), lists.nulls().cloned())?;
    Ok(Arc::new(arrays.with_lists(keys).kept()))
}

/// `replace` and `split_part` without regard to case.
pub fn udfs() -> Vec<ScalarUDF> {
    let text = Gives::Is(Kind::Text);
    vec![
        Function::udf(
            "quire_citext_replace",
            vec![form(&[Kind::Text, Kind::Text, Kind::Text], text, |call| {
                call.texts(each3(call.text(0), call.text(1), call.text(2), |value, from, to| {
                    Ok(Some(if from.is_empty() {
                        value.to_string()
                    } else {
                        anywhere(from)?.replace_all(value, NoExpand(to)).into_owned()
                    }))
                }))
            })],
        ),
        Function::udf(
            "quire_citext_split_part",
            vec![form(&[Kind::Text, Kind::Text, Kind::Int8], text, |call| {
                call.texts(each3(call.text(0), call.text(1), call.int8(2), |value, separator, place| {
                    let Some(place) = usize::try_from(place).ok().and_then(|place| place.checked_sub(1)) else { return Ok(None) };
                    Ok(anywhere(separator)?.split(value).nth(place).map(str::to_string))
                }))
            })],
        ),
    ]
}

fn anywhere(text: &str) -> std::result::Result<Regex, SqlError> {
    RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build().map_err(|error| SqlError::new("2201B", error.to_string()))
}

/// `min` or `max`.
pub fn citext_extreme(greatest: bool) -> AggregateUDF {
    AggregateUDF::from(Extreme { greatest, signature: Signature::any(1, Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    greatest: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        if self.greatest { "quire_citext_max" } else { "quire_citext_min" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(SqlType::Citext.arrow())
    }

    fn return_field(&self, _: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::new(SqlType::Citext.field(self.name(), true)))
    }

    fn state_fields(&self, _: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new("value", DataType::Utf8View, true))])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(single(ExtremeValue { greatest: self.greatest }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(ExtremeValue { greatest: self.greatest }))
    }
}

#[derive(Debug)]
struct ExtremeValue {
    greatest: bool,
}

impl Fold for ExtremeValue {
    /// The value that is furthest so far, after its key.
    type State = Option<(String, String)>;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = cast(&values[0], &DataType::Utf8View)?;
        let values = values.as_string_view();
        rows.each(values.nulls(), |found, row| {
            let key = without_case(values.value(row));
            // Of equal ones it is the last.
            if found.as_ref().is_none_or(|found| if self.greatest { key >= found.0 } else { key <= found.0 }) {
                *found = Some((key, values.value(row).to_string()));
            }
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        self.update(partial, rows)
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(states.iter().map(|found| found.as_ref().map(|(_, value)| value.as_str())).collect::<StringViewArray>())])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        Ok(self.partial(states)?.remove(0))
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        state.as_ref().map_or(0, |(key, value)| key.capacity() + value.capacity())
    }
}
