//! Converts between range bounds and Arrow columns of the range's subtype.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Date32Array, Float32Array, Float64Array, Int16Array, Int32Array, Int64Array, LargeBinaryArray,
    Time64MicrosecondArray, TimestampMicrosecondArray,
};
use arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType, TimestampMicrosecondType,
};
use quire_types::SqlType;

use super::Point;
use crate::{ColumnBuilder, TimeContext, exact, without_case, write_binary};

/// Whether a type may be the subtype of a user-defined range.
pub fn may_bound_ranges(ty: SqlType) -> bool {
    let ty = ty.element().unwrap_or(ty);
    let is_long =
        matches!(ty, SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar | SqlType::Citext | SqlType::Name | SqlType::QuotedChar);
    let is_fixed = matches!(ty, SqlType::Inet | SqlType::Cidr | SqlType::Macaddr | SqlType::Macaddr8 | SqlType::Timetz | SqlType::Money);
    let is_other = matches!(ty, SqlType::Bytea | SqlType::Uuid | SqlType::Bit(None) | SqlType::Varbit(None) | SqlType::NUMERIC);
    is_long || is_fixed || is_other || is_whole(ty)
}

/// Whether range bounds of this type are held as 64-bit integers.
pub(super) fn is_whole(ty: SqlType) -> bool {
    let is_number = matches!(ty, SqlType::Bool | SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Oid);
    let is_time = matches!(ty, SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz);
    is_number || is_time || matches!(ty, SqlType::Float4 | SqlType::Float8)
}

/// Maps a float to an integer with the same order. NaN is the greatest.
fn of_float(value: f64) -> i64 {
    let value = if value.is_nan() { f64::NAN } else { value + 0.0 };
    let bits = value.to_bits() as i64;
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

fn to_float(value: i64) -> f64 {
    f64::from_bits((if value < 0 { value ^ i64::MAX } else { value }) as u64)
}

impl Point {
    /// Reads a range bound from a row of a column. Returns `None` for NULL.
    pub fn of(column: &ArrayRef, row: usize, ty: SqlType) -> Option<Point> {
        if column.is_null(row) {
            return None;
        }
        Some(match column.data_type() {
            DataType::Boolean => Point::Whole(column.as_boolean().value(row).into()),
            DataType::Int16 => Point::Whole(column.as_primitive::<Int16Type>().value(row).into()),
            DataType::Int32 => Point::Whole(column.as_primitive::<Int32Type>().value(row).into()),
            DataType::Int64 => Point::Whole(column.as_primitive::<Int64Type>().value(row)),
            DataType::Date32 => Point::Whole(column.as_primitive::<Date32Type>().value(row).into()),
            DataType::Time64(_) => Point::Whole(column.as_primitive::<Time64MicrosecondType>().value(row)),
            DataType::Timestamp(..) => Point::Whole(column.as_primitive::<TimestampMicrosecondType>().value(row)),
            DataType::Float32 => Point::Whole(of_float(column.as_primitive::<Float32Type>().value(row).into())),
            DataType::Float64 => Point::Whole(of_float(column.as_primitive::<Float64Type>().value(row))),
            DataType::LargeBinary => Point::Number(column.as_binary::<i64>().value(row).to_vec()),
            _ => {
                let mut form = vec![];
                write_binary(column, row, ty, &mut form);
                Point::Value { key: key(column, row, ty, &form), form }
            }
        })
    }

    /// Appends the byte-comparable sort key of a range bound's value.
    fn write_key(&self, out: &mut Vec<u8>) {
        match self {
            Point::Whole(value) => out.extend_from_slice(&(value ^ i64::MIN).to_be_bytes()),
            Point::Number(number) => out.extend_from_slice(exact::key(number)),
            Point::Value { key, .. } => write_escaped(key, out),
        }
    }
}

/// Computes the sort key of a range bound that is neither a 64-bit number nor a numeric.
fn key(column: &ArrayRef, row: usize, ty: SqlType, form: &[u8]) -> Vec<u8> {
    const END: u8 = 1;
    const ITEM: u8 = 2;
    const NULL: u8 = 3;
    match (column.data_type(), ty) {
        (DataType::FixedSizeBinary(_), _) => column.as_fixed_size_binary().value(row).to_vec(),
        (DataType::Utf8View, SqlType::Bpchar) => column.as_string_view().value(row).trim_end_matches(' ').as_bytes().to_vec(),
        (DataType::Utf8View, SqlType::Citext) => without_case(column.as_string_view().value(row)).into_bytes(),
        (DataType::Utf8View, SqlType::Bit(_) | SqlType::Varbit(_)) => column.as_string_view().value(row).as_bytes().to_vec(),
        (DataType::List(_), SqlType::Array(element)) => {
            let items = column.as_list::<i32>().value(row);
            let mut out = vec![];
            for item in 0..items.len() {
                match Point::of(&items, item, element.ty()) {
                    Some(point) => {
                        out.push(ITEM);
                        point.write_key(&mut out);
                    }
                    None => out.push(NULL),
                }
            }
            out.push(END);
            out
        }
        // Text, bytes and UUIDs sort as their binary format does.
        _ => form.to_vec(),
    }
}

const ESCAPED: u8 = 0xFF;

/// Appends bytes with zeros escaped and with a terminator, so that a prefix sorts before longer values.
pub(super) fn write_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        out.push(*byte);
        if *byte == 0 {
            out.push(ESCAPED);
        }
    }
    out.extend_from_slice(&[0, 0]);
}

/// Decodes bytes that `write_escaped` wrote. Also returns the remaining input.
pub(super) fn read_escaped(bytes: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (mut out, mut rest) = (vec![], bytes);
    loop {
        match rest {
            [0, 0, rest @ ..] => return Some((out, rest)),
            [0, ESCAPED, after @ ..] => {
                out.push(0);
                rest = after;
            }
            [byte, after @ ..] => {
                out.push(*byte);
                rest = after;
            }
            [] => return None,
        }
    }
}

/// Builds a column of the type `ty` from range bounds.
pub fn column_of(ty: SqlType, points: impl Iterator<Item = Option<Point>>) -> ArrayRef {
    if ty == SqlType::NUMERIC {
        let number = |point: Option<Point>| if let Some(Point::Number(number)) = point { Some(number) } else { None };
        return Arc::new(points.map(number).collect::<LargeBinaryArray>());
    }
    if !is_whole(ty) {
        let mut column = ColumnBuilder::new(ty);
        for point in points {
            let form = if let Some(Point::Value { form, .. }) = point { Some(form) } else { None };
            // The binary form was valid when it was written.
            if form.is_none_or(|form| column.append_binary(&form, &TimeContext::unknown()).is_err()) {
                column.append_null();
            }
        }
        return column.finish();
    }
    let wholes = points.map(|point| if let Some(Point::Whole(value)) = point { Some(value) } else { None });
    match ty {
        SqlType::Bool => Arc::new(wholes.map(|value| value.map(|value| value != 0)).collect::<BooleanArray>()),
        SqlType::Int2 => Arc::new(wholes.map(|value| value.map(|value| value as i16)).collect::<Int16Array>()),
        SqlType::Int4 => Arc::new(wholes.map(|value| value.map(|value| value as i32)).collect::<Int32Array>()),
        SqlType::Date => Arc::new(wholes.map(|value| value.map(|value| value as i32)).collect::<Date32Array>()),
        SqlType::Time => Arc::new(wholes.collect::<Time64MicrosecondArray>()),
        SqlType::Timestamp => Arc::new(wholes.collect::<TimestampMicrosecondArray>()),
        SqlType::Timestamptz => Arc::new(wholes.collect::<TimestampMicrosecondArray>().with_data_type(ty.arrow())),
        SqlType::Float4 => Arc::new(wholes.map(|value| value.map(|value| to_float(value) as f32)).collect::<Float32Array>()),
        SqlType::Float8 => Arc::new(wholes.map(|value| value.map(to_float)).collect::<Float64Array>()),
        _ => Arc::new(wholes.collect::<Int64Array>()),
    }
}
