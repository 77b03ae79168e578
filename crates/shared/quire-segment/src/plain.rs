//! Parquet's PLAIN encoding of integers and texts.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{
    DECIMAL64_MAX_PRECISION, DataType, Date32Type, Decimal128Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType,
};
use parquet::basic::Type as PhysicalType;

use crate::SegmentError;

/// The values of a column that Parquet keeps as integers or as strings.
pub(crate) enum Values<'a> {
    Int16(&'a [i16]),
    Int32(&'a [i32]),
    Int64(&'a [i64]),
    /// Unscaled decimals that each fit into 64 bits.
    Decimal(&'a [i128]),
    Text(&'a StringViewArray),
}

impl<'a> Values<'a> {
    /// Borrows an array's integer or text values. Fails for an array of another type.
    pub(crate) fn of(array: &'a ArrayRef) -> Result<Values<'a>, SegmentError> {
        let wrong = || SegmentError::Inconsistent(format!("values of {} are neither integers nor texts", array.data_type()));
        Values::try_of(array.as_ref()).ok_or_else(wrong)
    }

    pub(crate) fn try_of(array: &'a dyn Array) -> Option<Values<'a>> {
        Some(match array.data_type() {
            DataType::Int16 => Values::Int16(array.as_primitive::<Int16Type>().values()),
            DataType::Int32 => Values::Int32(array.as_primitive::<Int32Type>().values()),
            DataType::Date32 => Values::Int32(array.as_primitive::<Date32Type>().values()),
            DataType::Int64 => Values::Int64(array.as_primitive::<Int64Type>().values()),
            DataType::Time64(TimeUnit::Microsecond) => Values::Int64(array.as_primitive::<Time64MicrosecondType>().values()),
            DataType::Timestamp(TimeUnit::Microsecond, _) => Values::Int64(array.as_primitive::<TimestampMicrosecondType>().values()),
            DataType::Decimal128(..=DECIMAL64_MAX_PRECISION, _) => Values::Decimal(array.as_primitive::<Decimal128Type>().values()),
            DataType::Utf8View => Values::Text(array.as_string_view()),
            _ => return None,
        })
    }

    /// Appends the integers of `rows`, without those that are NULL.
    pub(crate) fn append_integers(&self, rows: Range<usize>, nulls: Option<&NullBuffer>, out: &mut Vec<i64>) {
        let start = out.len();
        match self {
            Values::Int16(values) => out.extend(values[rows.clone()].iter().map(|value| i64::from(*value))),
            Values::Int32(values) => out.extend(values[rows.clone()].iter().map(|value| i64::from(*value))),
            Values::Int64(values) => out.extend_from_slice(&values[rows.clone()]),
            Values::Decimal(values) => out.extend(values[rows.clone()].iter().map(|value| *value as i64)),
            Values::Text(_) => unreachable!("only integers have differences"),
        }
        let Some(nulls) = nulls else { return };
        let mut end = start;
        for row in nulls.slice(rows.start, rows.len()).valid_indices() {
            out[end] = out[start + row];
            end += 1;
        }
        out.truncate(end);
    }
}

/// Appends the values of `rows`, without the NULLs, until `out` has `bytes_max` bytes. Returns the first row that is left.
pub(crate) fn write(
    array: &ArrayRef,
    physical: PhysicalType,
    rows: Range<usize>,
    bytes_max: usize,
    out: &mut Vec<u8>,
) -> Result<usize, SegmentError> {
    let (values, nulls, end) = (Values::of(array)?, array.nulls(), rows.end);
    for row in rows {
        if nulls.is_some_and(|nulls| nulls.is_null(row)) {
            continue;
        }
        match values {
            Values::Int16(values) => out.extend_from_slice(&i32::from(values[row]).to_le_bytes()),
            Values::Int32(values) => out.extend_from_slice(&values[row].to_le_bytes()),
            Values::Int64(values) => out.extend_from_slice(&values[row].to_le_bytes()),
            Values::Decimal(values) if physical == PhysicalType::INT32 => out.extend_from_slice(&(values[row] as i32).to_le_bytes()),
            Values::Decimal(values) => out.extend_from_slice(&(values[row] as i64).to_le_bytes()),
            Values::Text(texts) => {
                let text = texts.value(row);
                out.extend_from_slice(&(text.len() as u32).to_le_bytes());
                out.extend_from_slice(text.as_bytes());
            }
        }
        if out.len() >= bytes_max {
            return Ok(row + 1);
        }
    }
    Ok(end)
}

/// Returns the bytes that an integer takes in the plain encoding.
pub(crate) fn width(physical: PhysicalType) -> usize {
    if physical == PhysicalType::INT32 { size_of::<i32>() } else { size_of::<i64>() }
}
