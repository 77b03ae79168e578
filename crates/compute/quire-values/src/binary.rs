//! PostgreSQL's binary wire formats: the send and receive functions.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use quire_error::sqlstate;
use quire_types::SqlType;
use quire_types::interval::{INFINITY, NEGATIVE_INFINITY};

use crate::arrays::write_binary_array;
use crate::network::write_network_binary;
use crate::records::write_binary_record;
use crate::{DAY_MICROS, ValueError, bits, exact, geometry, hstore, money, ranges, text_search, tid, timetz, vectors, write_text};

/// The days from 1970-01-01 to 2000-01-01, the epoch of PostgreSQL's binary dates.
const EPOCH_DAYS: i32 = 10_957;
const EPOCH_MICROS: i64 = EPOCH_DAYS as i64 * DAY_MICROS;
/// PostgreSQL's valid range of dates, in days since 2000-01-01.
const DATES: std::ops::Range<i32> = -2_451_545..2_145_031_949;
const TIMESTAMPS: std::ops::Range<i64> = -211_813_488_000_000_000..9_223_371_331_200_000_000;

/// Appends a non-NULL value in PostgreSQL's binary format. The array must have the Arrow type of `ty`, and composite values must be
/// structs.
pub fn write_binary(array: &ArrayRef, row: usize, ty: SqlType, out: &mut Vec<u8>) {
    debug_assert!(array.is_valid(row), "NULL has no bytes");
    match ty {
        SqlType::Bool => out.push(array.as_boolean().value(row).into()),
        SqlType::Int2 => out.extend_from_slice(&array.as_primitive::<Int16Type>().value(row).to_be_bytes()),
        SqlType::Int4 => out.extend_from_slice(&array.as_primitive::<Int32Type>().value(row).to_be_bytes()),
        SqlType::Oid | SqlType::Reg(_) => out.extend_from_slice(&(array.as_primitive::<Int64Type>().value(row) as u32).to_be_bytes()),
        SqlType::Int8 => out.extend_from_slice(&array.as_primitive::<Int64Type>().value(row).to_be_bytes()),
        SqlType::Float4 => out.extend_from_slice(&array.as_primitive::<Float32Type>().value(row).to_be_bytes()),
        SqlType::Float8 => out.extend_from_slice(&array.as_primitive::<Float64Type>().value(row).to_be_bytes()),
        SqlType::Numeric { scale, .. } => write_numeric(array.as_primitive::<Decimal128Type>().value(row), scale, out),
        SqlType::Uuid => {
            let parsed = uuid::Uuid::try_parse(array.as_string_view().value(row)).unwrap_or_default();
            out.extend_from_slice(parsed.as_bytes());
        }
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Citext | SqlType::Json | SqlType::Enum(_) => {
            write_text(array, row, ty, out)
        }
        SqlType::Name | SqlType::QuotedChar | SqlType::Void | SqlType::Xml => write_text(array, row, ty, out),
        SqlType::Figure(figure) => geometry::write_binary(array.as_string_view().value(row), figure, out),
        SqlType::Jsonb | SqlType::Jsonpath | SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery => {
            // The version.
            out.push(1);
            write_text(array, row, ty, out);
        }
        SqlType::Hstore => hstore::write_binary(array.as_string_view().value(row), out),
        SqlType::Tsvector | SqlType::Tsquery => text_search::write_binary(array.as_string_view().value(row), ty, out),
        SqlType::Bit(_) | SqlType::Varbit(_) => bits::write_binary(array.as_string_view().value(row), out),
        SqlType::Bytea => out.extend_from_slice(array.as_binary_view().value(row)),
        SqlType::Vector(kind, _) => vectors::send(kind, array.as_binary_view().value(row), out),
        SqlType::Date => out.extend_from_slice(&days_bytes(array.as_primitive::<Date32Type>().value(row))),
        SqlType::Time => out.extend_from_slice(&array.as_primitive::<Time64MicrosecondType>().value(row).to_be_bytes()),
        SqlType::Timestamp | SqlType::Timestamptz => {
            out.extend_from_slice(&micros_bytes(array.as_primitive::<TimestampMicrosecondType>().value(row)))
        }
        SqlType::Interval => {
            let value = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
            let micros = match value {
                _ if value == INFINITY => i64::MAX,
                _ if value == NEGATIVE_INFINITY => i64::MIN,
                _ => value.nanoseconds / 1000,
            };
            out.extend_from_slice(&micros.to_be_bytes());
            out.extend_from_slice(&value.days.to_be_bytes());
            out.extend_from_slice(&value.months.to_be_bytes());
        }
        SqlType::Inet | SqlType::Cidr | SqlType::Macaddr | SqlType::Macaddr8 => {
            write_network_binary(array.as_fixed_size_binary().value(row), ty, out)
        }
        SqlType::Timetz => timetz::write_binary(array.as_fixed_size_binary().value(row), out),
        SqlType::Tid => tid::write_binary(array.as_fixed_size_binary().value(row), out),
        SqlType::Money => out.extend_from_slice(&money::of_bytes(array.as_fixed_size_binary().value(row)).to_be_bytes()),
        SqlType::Composite(_) => write_binary_record(array.as_struct(), row, out),
        SqlType::Array(element) => write_binary_array(&array.as_list::<i32>().value(row), element.ty(), out),
        SqlType::Exact(_) => exact::write_binary(&exact::Decimal::read(array.as_binary::<i64>().value(row)), out),
        SqlType::Range(over) | SqlType::Multirange(over) => {
            ranges::send(ty, over, array.as_struct().column(0).as_binary::<i64>().value(row), out);
        }
    }
}

/// Encodes a date, in days since 1970, in PostgreSQL's binary format. `i32::MIN` and `i32::MAX` are the infinities in both.
#[inline]
pub fn days_bytes(days: i32) -> [u8; 4] {
    let days = if matches!(days, i32::MIN | i32::MAX) { days } else { days.saturating_sub(EPOCH_DAYS) };
    days.to_be_bytes()
}

/// Encodes a timestamp, in microseconds since 1970, in PostgreSQL's binary format. `i64::MIN` and `i64::MAX` are the infinities in both.
#[inline]
pub fn micros_bytes(micros: i64) -> [u8; 8] {
    let micros = if matches!(micros, i64::MIN | i64::MAX) { micros } else { micros.saturating_sub(EPOCH_MICROS) };
    micros.to_be_bytes()
}

/// Appends a decimal in PostgreSQL's binary `numeric` format: group count, weight, sign, scale, and base-10000 digit groups.
pub fn write_numeric(value: i128, scale: i8, out: &mut Vec<u8>) {
    let (mut buffer, scale) = (itoa::Buffer::new(), scale.max(0) as usize);
    let digits = buffer.format(value.unsigned_abs()).as_bytes();
    // Zeros on both sides align the point with a group boundary.
    let padded = digits.len() + scale.next_multiple_of(4) - scale;
    let leading = padded.next_multiple_of(4) - padded;
    // The 39 digits of 128 bits touch at most eleven groups.
    let (mut groups, mut count) = ([0u16; 11], 0);
    for (i, digit) in digits.iter().enumerate() {
        let place = leading + i;
        groups[place / 4] += u16::from(digit - b'0') * [1000, 100, 10, 1][place % 4];
        if *digit != b'0' {
            count = place / 4 + 1;
        }
    }
    let weight = if value == 0 { 0 } else { padded.div_ceil(4) as i16 - scale.div_ceil(4) as i16 - 1 };
    let [high, low] = weight.to_be_bytes();
    out.extend_from_slice(&[0, count as u8, high, low, if value < 0 { 0x40 } else { 0 }, 0, 0, scale as u8]);
    for group in &groups[..count] {
        out.extend_from_slice(&group.to_be_bytes());
    }
}

/// Converts a binary value to exactly `N` bytes. Fails if it has another length.
pub(crate) fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], ValueError> {
    bytes.try_into().map_err(|_| wrong_length(bytes.len() < N))
}

/// Creates the error for a binary value that ends too early (08P01).
pub(crate) fn truncated_error() -> ValueError {
    ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message")
}

fn wrong_length(is_short: bool) -> ValueError {
    match is_short {
        true => truncated_error(),
        false => ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"),
    }
}

fn out_of_range(what: &str) -> ValueError {
    ValueError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("{what} out of range"))
}

/// Decodes a binary `date` into days since 1970.
pub(crate) fn read_date(bytes: &[u8]) -> Result<i32, ValueError> {
    match i32::from_be_bytes(exactly(bytes)?) {
        infinite @ (i32::MIN | i32::MAX) => Ok(infinite),
        days if DATES.contains(&days) => Ok(days + EPOCH_DAYS),
        _ => Err(out_of_range("date")),
    }
}

/// Decodes a binary `time` into microseconds since midnight. 24:00 is valid.
pub(crate) fn read_time(bytes: &[u8]) -> Result<i64, ValueError> {
    let micros = i64::from_be_bytes(exactly(bytes)?);
    if (0..=DAY_MICROS).contains(&micros) { Ok(micros) } else { Err(out_of_range("time")) }
}

/// Decodes a binary timestamp into microseconds since 1970. The range ends thirty years before PostgreSQL's, which counts from 2000.
pub(crate) fn read_timestamp(bytes: &[u8]) -> Result<i64, ValueError> {
    match i64::from_be_bytes(exactly(bytes)?) {
        infinite @ (i64::MIN | i64::MAX) => Ok(infinite),
        micros => {
            let since_1970 = Some(micros).filter(|m| TIMESTAMPS.contains(m)).and_then(|m| m.checked_add(EPOCH_MICROS));
            since_1970.filter(|m| *m != i64::MAX).ok_or_else(|| out_of_range("timestamp"))
        }
    }
}

pub(crate) fn read_interval(bytes: &[u8]) -> Result<IntervalMonthDayNano, ValueError> {
    let [a, b, c, d, e, f, g, h, days @ .., i, j, k, l] = exactly::<16>(bytes)?;
    match (i32::from_be_bytes([i, j, k, l]), i32::from_be_bytes(days), i64::from_be_bytes([a, b, c, d, e, f, g, h])) {
        (i32::MAX, i32::MAX, i64::MAX) => Ok(INFINITY),
        (i32::MIN, i32::MIN, i64::MIN) => Ok(NEGATIVE_INFINITY),
        (months, days, micros) => {
            Ok(IntervalMonthDayNano::new(months, days, micros.checked_mul(1000).ok_or_else(|| out_of_range("interval"))?))
        }
    }
}

/// Converts a binary `numeric` to decimal text, truncated to its declared scale.
pub(crate) fn numeric_text(bytes: &[u8]) -> Result<String, ValueError> {
    let invalid =
        |what: &str| ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, format!("invalid {what} in external \"numeric\" value"));
    let Some((head, groups)) = bytes.split_first_chunk::<8>() else { return Err(wrong_length(true)) };
    let word = |at: usize| u16::from_be_bytes([head[at], head[at + 1]]);
    let (count, weight, sign, scale) = (usize::from(word(0)), i32::from(word(2) as i16), word(4), usize::from(word(6)));
    if groups.len() != 2 * count {
        return Err(wrong_length(groups.len() < 2 * count));
    }
    if scale > 0x3FFF {
        return Err(invalid("scale"));
    }
    let mut text = match sign {
        0 => String::new(),
        0x4000 => "-".to_string(),
        0xC000 => return Ok("NaN".into()),
        0xD000 => return Ok("Infinity".into()),
        0xF000 => return Ok("-Infinity".into()),
        _ => return Err(invalid("sign")),
    };
    if groups.chunks(2).any(|group| u16::from_be_bytes([group[0], group[1]]) >= 10_000) {
        return Err(invalid("digit"));
    }
    // The first group counts units of 10000 to the power of the weight.
    let group = |power: i32| {
        let at = usize::try_from(weight - power).ok().filter(|at| *at < count);
        at.map_or(0, |at| u16::from_be_bytes([groups[2 * at], groups[2 * at + 1]]))
    };
    text.push_str(&group(weight.max(0)).to_string());
    for power in (0..weight).rev() {
        text.push_str(&format!("{:04}", group(power)));
    }
    if scale > 0 {
        text.push('.');
        let whole = text.len();
        for power in 1..=scale.div_ceil(4) as i32 {
            text.push_str(&format!("{:04}", group(-power)));
        }
        text.truncate(whole + scale);
    }
    Ok(text)
}
