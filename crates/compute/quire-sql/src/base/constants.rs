//! Constants of the bound tree: from literals and Arrow values, and back to text.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use quire_binder::Type;
use quire_binder::tree::Constant;
use quire_error::sqlstate;
use quire_types::{Catalog, Reg, SqlType};
use quire_values::{Field, Fields, TimeContext};

use crate::SqlError;

/// The longest numeric literal that is parsed directly. A longer one goes through the type's input function, which knows the limits of
/// `numeric`.
const PLAIN_DIGITS_MAX: usize = 40;

/// Converts the most common literals to constants without an input function. Returns `None` if the text must go through [`read`].
pub(crate) fn read_plain(text: &str, ty: Type) -> Option<Constant> {
    match ty.plain() {
        Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::UNKNOWN if !text.contains('\0') => Some(Constant::Text(text.into())),
        Type::INT2 => text.parse::<i16>().ok().map(|number| Constant::Integer(number.into())),
        Type::INT4 => text.parse::<i32>().ok().map(|number| Constant::Integer(number.into())),
        Type::INT8 => text.parse().ok().map(Constant::Integer),
        Type::NUMERIC if is_plain_decimal(text) => Some(Constant::Text(text.into())),
        _ => None,
    }
}

/// Whether a text is a number without a sign, exactly as `numeric` prints it.
fn is_plain_decimal(text: &str) -> bool {
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    text.len() <= PLAIN_DIGITS_MAX && are_digits(whole) && are_digits(fraction) && (whole == "0" || !whole.starts_with('0'))
}

/// Converts a literal to a constant with its type's input function.
pub(crate) fn read(text: &str, ty: Type, catalog: &Arc<Catalog>, time_context: &TimeContext<'_>) -> Result<Constant, SqlError> {
    let held = ty.plain().sql_type(catalog);
    let held =
        held.ok_or_else(|| SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot accept a value of type {}", ty.name(catalog))))?;
    let value = match ty.plain() {
        // An infinite interval has no fields to drop or round.
        Type::INTERVAL if ty.modifier >= 0 && !text.to_ascii_lowercase().contains("infinity") => return read_interval(text, ty),
        Type::INT2VECTOR | Type::OIDVECTOR if !text.starts_with('{') => {
            quire_values::parse_text(held, &format!("{{{}}}", text.split_whitespace().collect::<Vec<_>>().join(",")), time_context)?
        }
        Type::REGOPER | Type::REGOPERATOR | Type::REGCOLLATION if text == "-" => return Ok(Constant::Integer(0)),
        _ => quire_values::parse_text(held, text, time_context)?,
    };
    Ok(of_value(&value, held, catalog))
}

/// Parses an interval literal. The type's fields, such as DAY TO SECOND, decide what the numbers in the text mean.
fn read_interval(text: &str, ty: Type) -> Result<Constant, SqlError> {
    const FIELDS: [Field; 6] = [Field::Year, Field::Month, Field::Day, Field::Hour, Field::Minute, Field::Second];
    let fields = ty.interval_fields().map(|(first, last)| Fields { first: FIELDS[first as usize], last: FIELDS[last as usize] });
    Ok(Constant::Text(quire_values::interval_within(text, fields, ty.second_digits().map(u32::from))?.into()))
}

/// Whether a literal may mean another value later under the same settings.
pub(crate) fn is_transient(text: &str, held: SqlType) -> bool {
    let scalar = held.element().unwrap_or(held);
    match scalar.range_over().map_or(scalar, |over| over.element()) {
        SqlType::Reg(Reg::Config | Reg::Dictionary) => false,
        SqlType::Reg(_) | SqlType::Composite(_) | SqlType::Timetz => true,
        SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz => {
            let is_relative = |word: &str| ["now", "today", "tomorrow", "yesterday"].iter().any(|known| word.eq_ignore_ascii_case(known));
            text.split(|c: char| !c.is_ascii_alphabetic()).any(is_relative)
        }
        _ => false,
    }
}

/// Converts the first value of an array to a constant of the bound tree.
pub(crate) fn of_value(value: &ArrayRef, held: SqlType, catalog: &Arc<Catalog>) -> Constant {
    match value.data_type() {
        _ if value.is_null(0) => Constant::Null,
        // A stored composite value has slots for dropped attributes, and a literal has none.
        _ if matches!(held.element().unwrap_or(held), SqlType::Composite(_)) => {
            Constant::Text(quire_values::shown_text(value, 0, held, &TimeContext::unknown().with_types_of(catalog.clone())).into())
        }
        DataType::Boolean => Constant::Boolean(value.as_boolean().value(0)),
        DataType::Int16 => Constant::Integer(value.as_primitive::<Int16Type>().value(0).into()),
        DataType::Int32 => Constant::Integer(value.as_primitive::<Int32Type>().value(0).into()),
        DataType::Int64 => Constant::Integer(value.as_primitive::<Int64Type>().value(0)),
        DataType::Utf8View => Constant::Text(value.as_string_view().value(0).into()),
        arrow => {
            // Only the Arrow type tells which representation a numeric has. It does not tell a vector from a `bytea`.
            let is_vector = matches!(held.element().unwrap_or(held), SqlType::Vector(..));
            let written = SqlType::of_arrow(arrow).filter(|ty| !is_vector && ty.element() != Some(SqlType::Text)).unwrap_or(held);
            let mut text = vec![];
            quire_values::write_text(value, 0, written, &mut text);
            Constant::Text(String::from_utf8_lossy(&text).into())
        }
    }
}

/// Converts a constant to an array of one value. `time_context` must know the user-defined types that the constant needs.
pub(crate) fn to_value(constant: &Constant, held: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
    Ok(match constant {
        Constant::Null => arrow::array::new_null_array(&held.arrow(), 1),
        Constant::Boolean(truth) => quire_values::parse_text(held, &truth.to_string(), time_context)?,
        Constant::Integer(number) => quire_values::parse_text(held, &number.to_string(), time_context)?,
        Constant::Text(text) => quire_values::parse_text(held, text, time_context)?,
    })
}

/// Formats a constant as text in a session's styles and time zone.
pub(crate) fn show(constant: &Constant, ty: Type, catalog: &Arc<Catalog>, time_context: &TimeContext<'_>) -> Result<String, SqlError> {
    let held = ty.sql_type(catalog).unwrap_or(SqlType::Text);
    let value = to_value(constant, held, &TimeContext::unknown().with_types_of(catalog.clone()))?;
    let texts = quire_values::nested_text(&value, &held.field("", true), time_context)?;
    let text = texts.as_string_view().iter().flatten().next().unwrap_or("NULL");
    Ok(if matches!(ty, Type::INT2VECTOR | Type::OIDVECTOR) { text.trim_matches(['{', '}']).replace(',', " ") } else { text.to_string() })
}
