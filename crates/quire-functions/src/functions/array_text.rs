//! Arrays as text: `array_to_string`, and what `string_agg` makes of what was gathered.

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};

use super::arrays::arrays_of;
use super::json::list_of_texts;
use super::native::{Call, no_function_of};
use super::overloads::{Function, Gives, Kind, each2, form};
use super::result_limits::joined;
use super::text::outputs;

use Kind::Text;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::of(
            "array_to_string",
            Volatility::Stable,
            vec![form(&[Kind::Array, Text], Gives::Is(Text), to_string), form(&[Kind::Array, Text, Text], Gives::Is(Text), to_string)],
        ),
        Function::udf("quire_joined", vec![form(&[Kind::Array, Kind::Array], Gives::Is(Text), join_gathered)]),
    ]
}

/// The items that are there, of all dimensions, and for NULL a text of its own or nothing.
fn to_string(call: &Call) -> Result<ArrayRef> {
    if *call.arrays[0].data_type() == DataType::Null {
        return call.texts((0..call.rows).map(|_| Ok(None::<String>)));
    }
    let lists = arrays_of(&call.arrays[0])?.lists;
    let DataType::List(item) = lists.data_type() else { return Err(no_function_of("array_to_string", call.fields)) };
    let items = outputs(lists.values(), item, call.home)?;
    let (separators, nulls) = (call.text(1), (call.arrays.len() > 2).then(|| call.text(2)));
    call.texts((0..call.rows).map(|row| {
        if lists.is_null(row) || separators.is_null(row) {
            return Ok(None);
        }
        let null = nulls.filter(|nulls| nulls.is_valid(row)).map(|nulls| nulls.value(row));
        let places = lists.value_offsets()[row] as usize..lists.value_offsets()[row + 1] as usize;
        let shown = places.filter_map(|at| if items.is_valid(at) { Some(items.value(at)) } else { null });
        joined(shown, separators.value(row)).map(Some)
    }))
}

/// Texts, each but the first with the text of the other array before it.
fn join_gathered(call: &Call) -> Result<ArrayRef> {
    let (texts, between) = (list_of_texts(&call.arrays[0])?, list_of_texts(&call.arrays[1])?);
    call.texts(each2(texts, between, |texts, between| {
        let mut out = String::new();
        for (at, (text, before)) in texts.into_iter().zip(between).enumerate() {
            out.extend(before.filter(|_| at > 0));
            out.extend(text);
        }
        Ok(Some(out))
    }))
}
