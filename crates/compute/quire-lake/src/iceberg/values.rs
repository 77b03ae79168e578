//! Converts the partition values and the bounds of manifests to the values of a foreign table's columns.

use std::ops::RangeInclusive;

use quire_types::{ColumnDef, Datum, SqlType};
use quire_values::datetime::{write_date, write_time, write_timestamp};
use quire_values::{DAY_MICROS, Style};
use serde::{Deserialize, Serialize};

use super::schema::FieldType;

/// PostgreSQL's first and last date, in days since 1970.
const DAYS: RangeInclusive<i64> = -2_440_588..=2_145_042_905;
/// PostgreSQL's finite timestamps, in microseconds since 1970.
const MOMENTS: RangeInclusive<i64> = -2_440_588 * DAY_MICROS..=i64::MAX - 1;
/// The digits after the point of a timestamp in microseconds.
const MICROSECOND_DIGITS: u8 = 6;

/// A partition value. It is the same before and after a promotion of its type, so that partitions can be compared.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Literal {
    Null,
    Bool(bool),
    /// Also a date, a time or a timestamp.
    Int(i64),
    /// The bits of a double.
    Float(u64),
    Decimal(i128),
    Text(String),
    Bytes(Vec<u8>),
}

impl Literal {
    pub(super) fn float(value: f64) -> Literal {
        Literal::Float(if value.is_nan() { f64::NAN } else { value }.to_bits())
    }

    /// Prints the value of a field in PostgreSQL's text form, for a column of the type `to`. Returns `None` for NULL, and for a value that
    /// the field's type does not have.
    pub(super) fn text(&self, ty: &FieldType, to: SqlType) -> Option<String> {
        let ty = match (ty, self) {
            (FieldType::Nanoseconds(ty), Literal::Int(nanos)) => return integer_text(nanos / 1000, *ty),
            (FieldType::Plain(ty), _) => *ty,
            _ => return None,
        };
        match (self, ty) {
            (Literal::Bool(value), SqlType::Bool) => Some(value.to_string()),
            (Literal::Int(value), _) => integer_text(*value, ty),
            (Literal::Float(bits), SqlType::Float4) if to != SqlType::Float8 => Some((f64::from_bits(*bits) as f32).to_string()),
            (Literal::Float(bits), SqlType::Float4 | SqlType::Float8) => Some(f64::from_bits(*bits).to_string()),
            (Literal::Decimal(value), SqlType::Numeric { scale, .. }) => Some(decimal_text(*value, scale)),
            (Literal::Bytes(bytes), SqlType::Numeric { scale, .. }) => Some(decimal_text(unscaled(bytes)?, scale)),
            (Literal::Text(text), SqlType::Text | SqlType::Uuid) => Some(text.clone()),
            (Literal::Bytes(bytes), SqlType::Bytea) => Some(format!("\\x{}", hexadecimal(bytes))),
            (Literal::Bytes(bytes), SqlType::Uuid) if bytes.len() == 16 => {
                Some([&bytes[..4], &bytes[4..6], &bytes[6..8], &bytes[8..10], &bytes[10..]].map(hexadecimal).join("-"))
            }
            _ => None,
        }
    }
}

fn integer_text(value: i64, ty: SqlType) -> Option<String> {
    let mut text = vec![];
    match ty {
        SqlType::Int4 | SqlType::Int8 => return Some(value.to_string()),
        SqlType::Date if DAYS.contains(&value) => write_date(value as i32, Style::default(), &mut text),
        SqlType::Time if (0..=DAY_MICROS).contains(&value) => write_time(value, &mut text),
        SqlType::Timestamp if MOMENTS.contains(&value) => write_timestamp(value, None, Style::default(), &mut text),
        SqlType::Timestamptz if MOMENTS.contains(&value) => write_timestamp(value, Some("UTC"), Style::default(), &mut text),
        _ => return None,
    }
    String::from_utf8(text).ok()
}

fn decimal_text(value: i128, scale: i8) -> String {
    let scale = usize::from(scale.unsigned_abs());
    let mut text = format!("{:0digits$}", value.unsigned_abs(), digits = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if value < 0 { format!("-{text}") } else { text }
}

fn hexadecimal(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(u32::from(digit), 16)).collect()
}

/// Reads a decimal's digits: two's complement, with the most significant byte first.
pub(super) fn unscaled(bytes: &[u8]) -> Option<i128> {
    let mut wide = [if *bytes.first()? < 0x80 { 0u8 } else { 0xff }; 16];
    wide[16usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    Some(i128::from_be_bytes(wide))
}

/// Which of a file's two bounds a value is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Lower,
    Upper,
}

/// Converts a bound of a field in a file with this many NaNs. Returns `None` unless it surely bounds the values that the column gets.
///
/// A file that is older than a promotion has the bounds of the earlier type, which their length shows. A text may be cut, and is then
/// rounded up as an upper bound, as in Quire's own pages. Writers disagree on the order of UUIDs.
pub(super) fn bound(bytes: &[u8], side: Side, nans: Option<u64>, ty: &FieldType, column: &ColumnDef) -> Option<Datum> {
    if column.digits.is_some_and(|digits| digits < MICROSECOND_DIGITS) {
        return None;
    }
    let int = || bytes.try_into().ok().map(i32::from_le_bytes).map(i64::from);
    let long = || bytes.try_into().ok().map(i64::from_le_bytes);
    let ty = match ty {
        FieldType::Plain(ty) => *ty,
        FieldType::Nanoseconds(ty) if *ty == column.ty => {
            return Some(Datum::Int(long()?.div_euclid(1000) + i64::from(side == Side::Upper)));
        }
        _ => return None,
    };
    let within = |value: i64, range: RangeInclusive<i64>| range.contains(&value).then_some(Datum::Int(value));
    match (ty, column.ty) {
        (SqlType::Bool, SqlType::Bool) if bytes.len() == 1 => Some(Datum::Bool(bytes[0] != 0)),
        (SqlType::Int4 | SqlType::Int8, SqlType::Int2) => within(int().or(long())?, i64::from(i16::MIN)..=i64::from(i16::MAX)),
        (SqlType::Int4 | SqlType::Int8, SqlType::Int4) => within(int().or(long())?, i64::from(i32::MIN)..=i64::from(i32::MAX)),
        (SqlType::Int4 | SqlType::Int8, SqlType::Int8) => int().or(long()).map(Datum::Int),
        (SqlType::Date, SqlType::Date) => within(int()?, DAYS),
        (SqlType::Time, SqlType::Time) => within(long()?, 0..=DAY_MICROS),
        (SqlType::Timestamp, SqlType::Timestamp) | (SqlType::Timestamptz, SqlType::Timestamptz) => within(long()?, MOMENTS),
        (SqlType::Float4, SqlType::Float4 | SqlType::Float8) | (SqlType::Float8, SqlType::Float8) if nans == Some(0) => {
            float_bound(bytes, side)
        }
        (SqlType::Numeric { scale, .. }, SqlType::Numeric { precision, scale: to }) if scale == to => {
            let value = unscaled(bytes)?;
            (value.unsigned_abs() < 10u128.checked_pow(u32::from(precision))?).then_some(Datum::Decimal(value))
        }
        (SqlType::Text, SqlType::Text | SqlType::Varchar(None)) => str::from_utf8(bytes).ok().map(|text| Datum::Text(text.to_string())),
        _ => None,
    }
}

fn float_bound(bytes: &[u8], side: Side) -> Option<Datum> {
    let single = bytes.try_into().ok().map(f32::from_le_bytes).map(f64::from);
    let value = single.or(bytes.try_into().ok().map(f64::from_le_bytes))?;
    // Not all writers tell the two zeros apart.
    let zero = if side == Side::Lower { -0.0 } else { 0.0 };
    (!value.is_nan()).then_some(Datum::Float(if value == 0.0 { zero } else { value }))
}

/// Whether a lower bound lies above an upper bound, so that neither can be trusted.
pub(super) fn are_crossed(lower: &Datum, upper: &Datum) -> bool {
    match (lower, upper) {
        (Datum::Bool(lower), Datum::Bool(upper)) => *lower && !*upper,
        (Datum::Int(lower), Datum::Int(upper)) => lower > upper,
        (Datum::Float(lower), Datum::Float(upper)) => lower > upper,
        (Datum::Decimal(lower), Datum::Decimal(upper)) => lower > upper,
        (Datum::Text(lower), Datum::Text(upper)) => lower > upper,
        _ => true,
    }
}
