//! Conversions that the fields of the argument and of the result describe: between the representations of one type, and to a modifier.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int32Array, StructArray, new_null_array};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, plan_err};
use datafusion::logical_expr::ScalarUDF;
use quire_error::sqlstate;
use quire_types::{SqlType, is_range};
use quire_values::keys::{has_blanks, without_blanks};
use quire_values::{ValueError, map_elements};

use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

/// Name of the kernel that converts a value to the representation that the result's field describes.
pub const REPRESENT: &str = "quire_represent";
/// Name of the kernel that applies the type modifier of a time or an interval.
pub const WITH_MODIFIER: &str = "quire_with_modifier";
/// Name of the kernel that converts each byte of a `bytea` to one character.
pub const BYTES_AS_CHARACTERS: &str = "quire_bytes_as_characters";
/// Name of the kernel that casts between `"char"` and `integer`.
pub const CHAR_CODE: &str = "quire_char_code";
/// The return type of an internal function, which is only called through [`TypedCall`](crate::functions::TypedCall): the caller supplies
/// the result's field.
pub(crate) const PINNED: ResultType = ResultType::By(|_| plan_err!("this function is internal"));

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let modified =
        |call: &Call| Ok(quire_values::with_modifier(call.arrays[0].clone(), call.int4(1).values().first().copied().unwrap_or(-1)));
    let characters = |call: &Call| {
        call.texts(call.bytes(0).iter().map(|bytes| Ok(bytes.map(|bytes| bytes.iter().copied().map(char::from).collect::<String>()))))
    };
    vec![
        Function::udf(REPRESENT, vec![form(&[Kind::Any], PINNED, |call| represent(&call.arrays[0], &call.fields[0], call.returns, call))]),
        Function::udf(WITH_MODIFIER, vec![form(&[Kind::Any, Kind::Int4], PINNED, modified)]),
        Function::udf(BYTES_AS_CHARACTERS, vec![form(&[Kind::Bytea], ResultType::Is(Kind::Text), characters)]),
        Function::udf(CHAR_CODE, vec![form(&[Kind::Text], PINNED, codes_of_chars), form(&[Kind::Int4], PINNED, chars_of_codes)]),
    ]
}

/// The field of an array's elements; `None` for a field of another type.
pub fn element_field(array: &Field) -> Option<Field> {
    let DataType::List(item) = array.data_type() else { return None };
    let ty = SqlType::of_field(array).and_then(SqlType::element).filter(|ty| ty.arrow() == *item.data_type());
    Some(ty.map_or_else(|| item.as_ref().clone(), |ty| ty.computed_field("item")))
}

fn represent(array: &ArrayRef, from: &Field, to: &Field, call: &Call) -> Result<ArrayRef> {
    if array.null_count() == array.len() {
        return Ok(new_null_array(to.data_type(), array.len()));
    }
    if let Some((from, to)) = element_field(from).zip(element_field(to)) {
        return map_elements(array.as_list(), &|elements| represent(elements, &from, &to, call));
    }
    match (SqlType::of_field(from), to.data_type()) {
        (held, DataType::Struct(fields)) if !is_range(to.data_type()) => {
            let rows = match held {
                Some(SqlType::Composite(id)) => quire_values::parts(array, id, call.time_context).map_err(sql_error)?,
                _ => array.clone(),
            };
            let rows = rows.as_struct();
            if rows.num_columns() != fields.len() {
                return Err(sql_error(ValueError::new(
                    sqlstate::DATATYPE_MISMATCH,
                    "records with different numbers of columns cannot stand in one column",
                )));
            }
            let columns = rows.columns().iter().zip(rows.fields()).zip(fields);
            let columns = columns.map(|((column, from), to)| represent(column, from, to, call)).collect::<Result<_>>()?;
            Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, rows.nulls().cloned(), rows.len())?))
        }
        _ if has_blanks(from) && !has_blanks(to) => Ok(without_blanks(array.as_string_view())),
        (held, _) if held == SqlType::of_field(to) => Ok(array.clone()),
        _ => quire_values::cast_to(array, from, SqlType::of_field(to).unwrap_or(SqlType::Text), call.time_context).map_err(sql_error),
    }
}

/// Casts `"char"` values to their integer codes. A `"char"` beyond ASCII is stored as a backslash and three octal digits, and its code is
/// negative.
fn codes_of_chars(call: &Call) -> Result<ArrayRef> {
    let byte = |text: &str| text.strip_prefix('\\').and_then(|octal| u8::from_str_radix(octal, 8).ok()).or(text.bytes().next());
    let codes = call.text(0).iter().map(|text| text.map(|text| i32::from(byte(text).unwrap_or(0) as i8)));
    Ok(Arc::new(codes.collect::<Int32Array>()))
}

fn chars_of_codes(call: &Call) -> Result<ArrayRef> {
    let text = |code: i32| match code {
        0 => Ok(String::new()),
        1..=127 => Ok(char::from(code as u8).to_string()),
        -128..=-1 => Ok(format!("\\{:03o}", code as u8)),
        _ => Err(ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "\"char\" out of range")),
    };
    call.texts(call.int4(0).iter().map(|code| Ok(code.map(text).transpose()?)))
}
