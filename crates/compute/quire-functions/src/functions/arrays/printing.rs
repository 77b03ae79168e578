//! Joining array elements into text: `array_to_string`, and the final step of `string_agg` over collected values.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute::{cast, nullif};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF, Volatility};
use quire_error::SqlError;
use quire_types::SqlType;
use quire_values::{TimeContext, parse_text};

use crate::functions::base::array_arguments::{arrays_of, item_field, list_of_texts};
use crate::functions::base::native::{Call, no_function_of, plain};
use crate::functions::base::overloads::{Function, Kind, ResultType, each2, form};
use crate::functions::base::result_limits::{joined, requested};
use crate::functions::text::basic::outputs;

use Kind::Text;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::of(
            "array_to_string",
            Volatility::Stable,
            vec![
                form(&[Kind::Array, Text], ResultType::Is(Text), to_string),
                form(&[Kind::Array, Text, Text], ResultType::Is(Text), to_string),
            ],
        ),
        Function::of(
            "quire_joined",
            Volatility::Stable,
            vec![
                form(
                    &[Kind::Array, Text],
                    ResultType::By(of_items),
                    |call| if gives_bytes(call) { join_bytes(call) } else { join_texts(call) },
                ),
                form(&[Kind::Array, Kind::Array], ResultType::By(of_items), |call| {
                    if gives_bytes(call) { join_bytes(call) } else { join_gathered(call) }
                }),
            ],
        ),
    ]
}

/// Computes `array_to_string`: joins the elements of all dimensions. NULL elements are skipped, or replaced by the third argument.
fn to_string(call: &Call) -> Result<ArrayRef> {
    if *call.arrays[0].data_type() == DataType::Null {
        return call.texts((0..call.rows).map(|_| Ok(None::<String>)));
    }
    let lists = arrays_of(&call.arrays[0])?.lists;
    let DataType::List(item) = lists.data_type() else { return Err(no_function_of("array_to_string", call.fields)) };
    let items = outputs(lists.values(), &item_field(&call.fields[0], item), call.time_context)?;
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

/// Joins array elements like `array_to_string`, but returns NULL if all elements are NULL.
fn join_texts(call: &Call) -> Result<ArrayRef> {
    let joined = to_string(call)?;
    let Some(lists) = call.arrays[0].as_list_opt::<i32>().filter(|lists| lists.values().logical_null_count() > 0) else {
        return Ok(joined);
    };
    let has_none: BooleanArray = lists.iter().map(|items| items.map(|items| items.logical_null_count() == items.len())).collect();
    Ok(nullif(&joined, &has_none)?)
}

/// Joins an array of texts, with a second array that holds the delimiter before each text. The first text has no delimiter.
fn join_gathered(call: &Call) -> Result<ArrayRef> {
    let (texts, between) = (list_of_texts(&call.arrays[0])?, list_of_texts(&call.arrays[1])?);
    call.texts(each2(texts, between, |texts, between| {
        let mut out: Option<String> = None;
        for (text, before) in texts.into_iter().zip(between).filter(|(text, _)| text.is_some()) {
            let before = before.filter(|_| out.is_some());
            out.get_or_insert_default().extend(before.into_iter().chain(text));
        }
        Ok(out)
    }))
}

fn has_bytes(ty: &DataType) -> bool {
    matches!(ty, DataType::List(item) if is_bytes(item.data_type()))
}

/// Returns the result field of joining an array: `bytea` for `bytea` elements, otherwise `text`.
fn of_items(args: &ReturnFieldArgs) -> Result<Field> {
    plain(if has_bytes(args.arg_fields[0].data_type()) { SqlType::Bytea } else { SqlType::Text }.arrow())
}

fn gives_bytes(call: &Call) -> bool {
    has_bytes(call.arrays[0].data_type())
}

/// Joins an array of `bytea` values. The delimiter is a constant, or a second array with one delimiter for each value.
fn join_bytes(call: &Call) -> Result<ArrayRef> {
    let as_lists = |array| cast(array, &DataType::new_list(DataType::BinaryView, true));
    let values = as_lists(&call.arrays[0])?;
    let others = (!call.arrays[1].data_type().is_string()).then(|| as_lists(&call.arrays[1])).transpose()?;
    call.blobs(values.as_list::<i32>().iter().enumerate().map(|(row, values)| {
        let Some(values) = values else { return Ok(None) };
        let others = others.as_ref().map(|others| others.as_list::<i32>().value(row));
        let constant = if others.is_none() { as_bytes(call.text(1).value(row))? } else { vec![] };
        let mut others = others.iter().flat_map(|others| others.as_binary_view());
        let mut joined = None;
        for bytes in values.as_binary_view() {
            let before = others.next().flatten().unwrap_or(&constant);
            if let Some(bytes) = bytes {
                append(&mut joined, before, bytes)?;
            }
        }
        Ok(joined)
    }))
}

/// Appends `bytes` to `joined`, after the delimiter `between` unless they are the first value.
fn append(joined: &mut Option<Vec<u8>>, between: &[u8], bytes: &[u8]) -> std::result::Result<(), SqlError> {
    let between = if joined.is_some() { between } else { &[] };
    let joined = joined.get_or_insert_default();
    requested(Some(joined.len() + between.len() + bytes.len()))?;
    joined.extend_from_slice(between);
    joined.extend_from_slice(bytes);
    Ok(())
}

/// Parses a quoted literal as `bytea`, for use as a delimiter.
fn as_bytes(text: &str) -> std::result::Result<Vec<u8>, SqlError> {
    Ok(parse_text(SqlType::Bytea, text, &TimeContext::unknown())?.as_binary_view().value(0).to_vec())
}

fn is_bytes(ty: &DataType) -> bool {
    matches!(ty, DataType::BinaryView | DataType::Binary)
}
