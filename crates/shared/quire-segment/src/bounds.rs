//! Lower and upper bounds of a page's values.

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use arrow::compute::{max, max_binary, max_boolean, min, min_binary, min_boolean};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType,
    TimestampMicrosecondType,
};
use quire_types::{Datum, SqlType};

/// The maximum length of a page's minimum or maximum text in its statistics: enough to tell pages apart, and small enough for every page to
/// carry two.
const TEXT_BYTES_MAX: usize = 32;

/// A lower and an upper bound.
pub type Bounds = (Option<Datum>, Option<Datum>);

/// Bounds of the non-null values; `None` where there is no value or the type keeps none.
pub fn bounds(array: &ArrayRef, ty: SqlType) -> Bounds {
    if !ty.has_bounds() {
        return (None, None);
    }
    macro_rules! ints {
        ($t:ty) => {{
            let values = array.as_primitive::<$t>();
            (min(values).map(|v| Datum::Int(i64::from(v))), max(values).map(|v| Datum::Int(i64::from(v))))
        }};
    }
    match array.data_type() {
        DataType::Boolean => (min_boolean(array.as_boolean()).map(Datum::Bool), max_boolean(array.as_boolean()).map(Datum::Bool)),
        DataType::Int16 => ints!(Int16Type),
        DataType::Int32 => ints!(Int32Type),
        DataType::Int64 => ints!(Int64Type),
        DataType::Date32 => ints!(Date32Type),
        DataType::Time64(_) => ints!(Time64MicrosecondType),
        DataType::Timestamp(_, _) => ints!(TimestampMicrosecondType),
        DataType::Decimal128(_, _) => {
            let values = array.as_primitive::<Decimal128Type>();
            (min(values).map(Datum::Decimal), max(values).map(Datum::Decimal))
        }
        DataType::Float32 => {
            let values = array.as_primitive::<Float32Type>();
            float_bounds(values.iter().flatten().map(f64::from))
        }
        DataType::Float64 => float_bounds(array.as_primitive::<Float64Type>().iter().flatten()),
        DataType::Utf8View => text_bounds(array.as_string_view()),
        DataType::FixedSizeBinary(_) => {
            let values = || array.as_fixed_size_binary().iter().flatten();
            (values().min().map(|v| Datum::Bytes(v.to_vec())), values().max().map(|v| Datum::Bytes(v.to_vec())))
        }
        DataType::LargeBinary => {
            let values = array.as_binary::<i64>();
            (min_binary(values).map(at_least), max_binary(values).and_then(at_most))
        }
        _ => (None, None),
    }
}

/// Returns an encoded numeric without its last two bytes, the display scale, so that equal numbers have equal bytes.
pub(crate) fn number_key(value: &[u8]) -> &[u8] {
    &value[..value.len().saturating_sub(2)]
}

/// Returns a truncated lower bound for an encoded numeric, which sorts before every number at least as great.
fn at_least(value: &[u8]) -> Datum {
    let key = number_key(value);
    Datum::Bytes(key[..key.len().min(TEXT_BYTES_MAX)].to_vec())
}

/// Returns a truncated upper bound for an encoded numeric, which sorts after every number at most as great.
fn at_most(value: &[u8]) -> Option<Datum> {
    let key = number_key(value);
    if key.len() <= TEXT_BYTES_MAX {
        return Some(Datum::Bytes([key, &[0xFF, 0xFF]].concat()));
    }
    let mut cut = key[..TEXT_BYTES_MAX].to_vec();
    let raised = cut.iter().rposition(|byte| *byte < 0xFF)?;
    cut.truncate(raised + 1);
    cut[raised] += 1;
    Some(Datum::Bytes(cut))
}

/// Computes the bounds of floats. A page with a NaN, which sorts above everything in PostgreSQL, gets none. -0 and 0 count as equal.
fn float_bounds(values: impl Iterator<Item = f64>) -> Bounds {
    let mut bounds: Option<(f64, f64)> = None;
    for value in values {
        if value.is_nan() {
            return (None, None);
        }
        let (low, high) = bounds.unwrap_or((value, value));
        bounds = Some((low.min(value), high.max(value)));
    }
    let unsigned = |v: f64, zero: f64| if v == 0.0 { zero } else { v };
    (bounds.map(|(low, _)| Datum::Float(unsigned(low, -0.0))), bounds.map(|(_, high)| Datum::Float(unsigned(high, 0.0))))
}

/// Computes the truncated bounds of a text array. The four-byte prefix in each view rules out most texts without reading the rest.
fn text_bounds(texts: &StringViewArray) -> Bounds {
    let mut heads =
        texts.views().iter().map(|view| ((*view >> 32) as u32).swap_bytes()).enumerate().filter(|(row, _)| texts.is_valid(*row));
    let Some((row, head)) = heads.next() else { return (None, None) };
    let mut least = (head, texts.value(row));
    let mut greatest = least;
    for (row, head) in heads {
        if head <= least.0 {
            least = least.min((head, texts.value(row)));
        }
        if head >= greatest.0 {
            greatest = greatest.max((head, texts.value(row)));
        }
    }
    (Some(Datum::Text(prefix(least.1).to_string())), rounded_up(greatest.1).map(Datum::Text))
}

fn prefix(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Returns an upper bound for a text: the text itself if short, otherwise its prefix with the last character incremented. `None` if no
/// character can be incremented.
fn rounded_up(text: &str) -> Option<String> {
    let cut = prefix(text);
    if cut.len() == text.len() {
        return Some(text.to_string());
    }
    let mut characters: Vec<char> = cut.chars().collect();
    while let Some(last) = characters.pop() {
        if let Some(next) = successor(last) {
            characters.push(next);
            return Some(characters.into_iter().collect());
        }
    }
    None
}

/// The next character in code point (and so in UTF-8 byte) order.
fn successor(c: char) -> Option<char> {
    match c {
        '\u{D7FF}' => Some('\u{E000}'),
        char::MAX => None,
        c => char::from_u32(c as u32 + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::{prefix, rounded_up};

    #[test]
    fn long_text_is_bounded_from_both_sides() {
        let long = "é".repeat(40);
        assert!(prefix(&long) <= long.as_str() && prefix(&long).len() <= 32);
        assert!(rounded_up(&long).is_some_and(|up| up > long));
        assert_eq!(rounded_up("short"), Some("short".into()));
        assert_eq!(rounded_up(&"\u{10FFFF}".repeat(20)), None);
    }
}
