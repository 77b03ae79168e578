//! PostgreSQL's hashes of values of all types, such as `hashint8extended` and `hash_record_extended`.
//!
//! With the seed 0, the lower half of each is the value of the function without a seed.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field, Float32Type, Float64Type};
use quire_error::sqlstate;
use quire_types::json::{Kind, items, kind, members, plain};
use quire_types::{RangeOver, SqlType, TypeId, is_range};

use super::hash_bytes;
use crate::ranges::{self, Bound, Span};
use crate::{DAY_MICROS, Shape, ValueError, lower_letter, write_binary, write_text};

/// The marks of an array and of an object in the hash of a `jsonb`.
const JSON_ARRAY: u64 = 0x4000_0000_4000_0000;
const JSON_OBJECT: u64 = 0x2000_0000_2000_0000;
/// The decimal digits in one digit of PostgreSQL's `numeric`.
const GROUP_DIGITS: usize = 4;

/// Hashes a non-NULL value of a column that [`shown`](crate::shown) returned for `field`. Fails with 42883 for a type without a hash.
///
/// An enum has the hash of its label. PostgreSQL hashes the label's oid, which differs from one database to the next.
pub fn hash_value(array: &ArrayRef, row: usize, field: &Field, seed: u64) -> Result<u64, ValueError> {
    let of_part = |parts: &ArrayRef, at: usize, field: &Field| if parts.is_null(at) { Ok(0) } else { hash_value(parts, at, field, seed) };
    match array.data_type() {
        DataType::List(item) => {
            let (_, items) = Shape::split(&array.as_list::<i32>().value(row));
            (0..items.len()).try_fold(1, |hash, at| of_part(&items, at, item).map(|part| chained(hash, part)))
        }
        DataType::Struct(fields) if !is_range(array.data_type()) => {
            let mut columns = array.as_struct().columns().iter().zip(fields);
            columns.try_fold(0, |hash, (column, field)| of_part(column, row, field).map(|part| chained(hash, part)))
        }
        _ => hash_scalar(array, row, SqlType::of_field(field).unwrap_or(SqlType::Text), seed),
    }
}

fn hash_scalar(array: &ArrayRef, row: usize, ty: SqlType, seed: u64) -> Result<u64, ValueError> {
    let written = |write: fn(&ArrayRef, usize, SqlType, &mut Vec<u8>)| {
        let mut bytes = vec![];
        write(array, row, ty, &mut bytes);
        bytes
    };
    let text = || array.as_string_view().value(row);
    let spans = |over: RangeOver| ranges::read(over, array.as_struct().column(0).as_binary::<i64>().value(row));
    Ok(match ty {
        SqlType::Text | SqlType::Varchar(_) | SqlType::Name | SqlType::Enum(_) => hash_bytes(text().as_bytes(), seed),
        SqlType::Char(_) | SqlType::Bpchar => hash_bytes(text().trim_end_matches(' ').as_bytes(), seed),
        SqlType::Citext => hash_bytes(text().chars().map(lower_letter).collect::<String>().as_bytes(), seed),
        SqlType::QuotedChar => {
            let escaped = text().strip_prefix('\\').and_then(|octal| u8::from_str_radix(octal, 8).ok());
            hash_integer(escaped.or(text().bytes().next()).unwrap_or(0).cast_signed().into(), seed)
        }
        SqlType::Bytea | SqlType::Uuid | SqlType::Macaddr | SqlType::Macaddr8 => hash_bytes(&written(write_binary), seed),
        SqlType::Bool | SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Oid | SqlType::Reg(_) => {
            hash_integer(integer_of(&written(write_binary)), seed)
        }
        SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz => hash_integer(integer_of(&written(write_binary)), seed),
        SqlType::Float4 => hash_float(array.as_primitive::<Float32Type>().value(row).into(), seed),
        SqlType::Float8 => hash_float(array.as_primitive::<Float64Type>().value(row), seed),
        SqlType::Numeric { .. } | SqlType::Exact(_) => hash_numeric(&String::from_utf8_lossy(&written(write_text)), seed),
        SqlType::Timetz => {
            let bytes = written(write_binary);
            hash_integer(integer_of(&bytes[..8]), seed) ^ hash_integer(integer_of(&bytes[8..]), seed)
        }
        SqlType::Interval => {
            let bytes = written(write_binary);
            let days = 30 * integer_of(&bytes[12..]) + integer_of(&bytes[8..12]);
            hash_integer(days.wrapping_mul(DAY_MICROS).wrapping_add(integer_of(&bytes[..8])), seed)
        }
        SqlType::Inet | SqlType::Cidr => {
            // The family, the length of the prefix, and the address.
            let bytes = written(write_binary);
            hash_bytes(&[&bytes[..2], &bytes[4..]].concat(), seed)
        }
        SqlType::Tid => hash_bytes(&written(write_binary).chunks(2).flat_map(|half| [half[1], half[0]]).collect::<Vec<u8>>(), seed),
        SqlType::Jsonb => hash_document(text(), seed),
        SqlType::Range(over) => hash_span(over, spans(over).first(), seed)?,
        SqlType::Multirange(over) => {
            spans(over).iter().try_fold(1, |hash, span| hash_span(over, Some(span), seed).map(|part| chained(hash, part)))?
        }
        SqlType::Hstore | SqlType::Composite(TypeId::RECORD) => {
            return Err(ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("the hash of this {} is not supported", ty.name())));
        }
        _ => {
            let message = format!("could not identify a hash function for type {}", ty.name());
            return Err(ValueError::new(sqlstate::UNDEFINED_FUNCTION, message));
        }
    })
}

/// Reads a signed big-endian integer of one to eight bytes.
fn integer_of(bytes: &[u8]) -> i64 {
    bytes[1..].iter().fold(bytes[0].cast_signed().into(), |value: i64, byte| (value << 8) | i64::from(*byte))
}

/// Hashes an integer of any width. Equal values of different widths have the same hash.
fn hash_integer(value: i64, seed: u64) -> u64 {
    let high = (value >> 32) as u32;
    hash_bytes(&(value as u32 ^ if value >= 0 { high } else { !high }).to_le_bytes(), seed)
}

fn hash_float(value: f64, seed: u64) -> u64 {
    if value == 0.0 { seed } else { hash_bytes(&if value.is_nan() { f64::NAN } else { value }.to_le_bytes(), seed) }
}

/// Hashes a `numeric`, given as text, by its weight and its digits in base 10,000. Neither its sign nor its scale counts.
fn hash_numeric(text: &str, seed: u64) -> u64 {
    if !text.ends_with(|last: char| last.is_ascii_digit()) {
        return seed;
    }
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let zeros = |digits: &str| "0".repeat(digits.len().next_multiple_of(GROUP_DIGITS) - digits.len());
    let aligned = format!("{}{whole}{fraction}{}", zeros(whole), zeros(fraction));
    let value_of = |group: &[u8]| group.iter().fold(0, |value: u16, digit| 10 * value + u16::from(digit - b'0'));
    let groups: Vec<u16> = aligned.as_bytes().chunks(GROUP_DIGITS).map(value_of).collect();
    let Some(first) = groups.iter().position(|group| *group != 0) else { return seed.wrapping_sub(1) };
    let last = groups.iter().rposition(|group| *group != 0).unwrap_or(first);
    let weight = whole.len().div_ceil(GROUP_DIGITS) as i64 - 1 - first as i64;
    hash_bytes(&groups[first..=last].iter().flat_map(|group| group.to_le_bytes()).collect::<Vec<u8>>(), seed) ^ weight as u64
}

/// Hashes a range by its flags and its bounds. `None` is the empty range.
fn hash_span(over: RangeOver, span: Option<&Span>, seed: u64) -> Result<u64, ValueError> {
    let Some(Span { lower, upper }) = span else { return Ok(rotated(hash_integer(1, seed))) };
    let flags = [lower.inclusive, upper.inclusive, lower.point.is_none(), upper.point.is_none()];
    let flags: i64 = flags.iter().zip([2, 4, 8, 16]).map(|(is_set, bit)| if *is_set { bit } else { 0i64 }).sum();
    let of_bound = |bound: &Bound| match &bound.point {
        Some(point) => hash_scalar(&ranges::column_of(over.element(), std::iter::once(Some(point.clone()))), 0, over.element(), seed),
        None => Ok(0),
    };
    Ok(rotated(hash_integer(flags, seed) ^ of_bound(lower)?) ^ of_bound(upper)?)
}

/// Hashes a `jsonb`. A scalar counts as an array of one element.
fn hash_document(document: &str, seed: u64) -> u64 {
    match kind(document) {
        _ if document == "[]" || document == "{}" => seed,
        Kind::Array | Kind::Object => add_json(0, document, seed),
        _ => add_json(JSON_ARRAY, document, seed),
    }
}

/// Adds a part of a `jsonb` to the hash of the parts before it.
fn add_json(hash: u64, value: &str, seed: u64) -> u64 {
    quire_kit::cancel::checkpoint();
    let own = match kind(value) {
        Kind::Array => return items(value).fold(hash ^ JSON_ARRAY, |hash, item| add_json(hash, item, seed)),
        Kind::Object => {
            return members(value).fold(hash ^ JSON_OBJECT, |hash, (key, value)| add_json(add_json(hash, key, seed), value, seed));
        }
        Kind::Null => seed.wrapping_add(1),
        Kind::String => hash_bytes(plain(value).as_bytes(), seed),
        Kind::Number => hash_numeric(value, seed),
        Kind::Bool if seed != 0 => hash_integer(i64::from(value == "true"), seed),
        Kind::Bool if value == "true" => 2,
        Kind::Bool => 4,
    };
    rotated(hash) ^ own
}

/// Adds the hash of an element or a field to that of the ones before it.
fn chained(hash: u64, part: u64) -> u64 {
    hash.wrapping_mul(31).wrapping_add(part)
}

/// Rotates each half by one bit.
fn rotated(hash: u64) -> u64 {
    (u64::from(((hash >> 32) as u32).rotate_left(1)) << 32) | u64::from((hash as u32).rotate_left(1))
}
