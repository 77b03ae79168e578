//! Order, equality and containment of `jsonb` values.

use super::write::key_order;
use crate::collation::Collator;
use quire_types::json::{Kind, items, kind, members, plain};

/// Appends a key that sorts as PostgreSQL sorts `jsonb` values. Equal values, such as `1` and `1.0`, have equal keys.
///
/// The order is objects > arrays > booleans > numbers > strings > null, and a container with more elements is greater. PostgreSQL treats a
/// top-level scalar as the least array of one element, so an empty array sorts before it.
pub fn sort_key(value: &str, out: &mut Vec<u8>) {
    collated_sort_key(value, None, out);
}

/// Appends the [`sort_key`] of a `jsonb` value, with strings and member names ordered by a collation.
pub fn collated_sort_key(value: &str, collator: Option<&Collator>, out: &mut Vec<u8>) {
    match kind(value) {
        Kind::Object => write(value, collator, out),
        Kind::Array => write_items(value, Some(1), collator, out),
        _ => {
            out.push(Kind::Array as u8);
            out.extend_from_slice(&[0, 0, 0, 1, 0]);
            write(value, collator, out);
        }
    }
}

/// Returns the lower bound of the sort keys of all top-level `jsonb` scalars of a kind. It sorts after the keys of all lesser kinds.
pub fn first_key_of(kind: u8) -> Vec<u8> {
    vec![Kind::Array as u8, 0, 0, 0, 1, 0, kind]
}

fn write(value: &str, collator: Option<&Collator>, out: &mut Vec<u8>) {
    quire_kit::cancel::checkpoint();
    let kind = kind(value);
    if kind == Kind::Array {
        return write_items(value, None, collator, out);
    }
    out.push(kind as u8);
    match kind {
        Kind::Null | Kind::Array => {}
        Kind::String => write_text(value, collator, out),
        Kind::Number => write_number(value, out),
        Kind::Bool => out.push(u8::from(value == "true")),
        Kind::Object => {
            let length = out.len();
            out.extend_from_slice(&[0; 4]);
            let mut count = 0;
            for (key, value) in members(value) {
                write_text(key, collator, out);
                write(value, collator, out);
                count += 1;
            }
            out[length..length + 4].copy_from_slice(&u32::to_be_bytes(count));
        }
    }
}

fn write_items(array: &str, mark: Option<u8>, collator: Option<&Collator>, out: &mut Vec<u8>) {
    out.push(Kind::Array as u8);
    let length = out.len();
    out.extend_from_slice(&[0; 4]);
    out.extend(mark);
    let mut count = 0;
    for item in items(array) {
        write(item, collator, out);
        count += 1;
    }
    out[length..length + 4].copy_from_slice(&u32::to_be_bytes(count));
}

/// Appends the sort key of a JSON string. A zero byte terminates it, since no text contains one.
fn write_text(string: &str, collator: Option<&Collator>, out: &mut Vec<u8>) {
    match collator {
        Some(collator) => collator.write_key(&plain(string), out),
        None => out.extend_from_slice(plain(string).as_bytes()),
    }
    out.push(0);
}

/// Appends the sort key of a JSON number: sign, decimal magnitude and significant digits. The bits of a negative number are inverted.
fn write_number(number: &str, out: &mut Vec<u8>) {
    let (negative, digits) = number.strip_prefix('-').map_or((false, number), |digits| (true, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let whole = whole.trim_start_matches('0');
    let fraction = fraction.trim_end_matches('0');
    if whole.is_empty() && fraction.is_empty() {
        return out.push(1);
    }
    out.push(if negative { 0 } else { 2 });
    let start = out.len();
    let (significant, magnitude) = match whole.is_empty() {
        true => {
            let significant = fraction.trim_start_matches('0');
            (["", significant], significant.len() as i32 - fraction.len() as i32)
        }
        false if fraction.is_empty() => ([whole.trim_end_matches('0'), ""], whole.len() as i32),
        false => ([whole, fraction], whole.len() as i32),
    };
    out.extend_from_slice(&(magnitude as u32 ^ 0x8000_0000).to_be_bytes());
    significant.iter().for_each(|digits| out.extend_from_slice(digits.as_bytes()));
    out.push(0);
    if negative {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

/// Removes trailing zeros from the fractions of all numbers in a `jsonb`, so that equal values have the same text.
pub fn with_fewest_digits(value: &str) -> String {
    quire_kit::cancel::checkpoint();
    let joined = |parts: Vec<String>| parts.join(", ");
    match kind(value) {
        _ if !value.contains('.') => value.to_string(),
        Kind::Number => value.trim_end_matches('0').trim_end_matches('.').to_string(),
        Kind::Array => format!("[{}]", joined(items(value).map(with_fewest_digits).collect())),
        Kind::Object => {
            format!("{{{}}}", joined(members(value).map(|(key, value)| format!("{key}: {}", with_fewest_digits(value))).collect()))
        }
        _ => value.to_string(),
    }
}

/// Whether two `jsonb` scalars are equal. Numbers are compared by value.
fn are_equal(one: &str, other: &str) -> bool {
    if one == other {
        return true;
    }
    if kind(one) != Kind::Number || kind(other) != Kind::Number || !(one.contains('.') || other.contains('.')) {
        return false;
    }
    let digits = |number| {
        let mut key = vec![];
        write_number(number, &mut key);
        key
    };
    digits(one) == digits(other)
}

/// Evaluates `value @> part` for `jsonb`: whether `value` contains everything in `part`, ignoring the order of array elements.
pub fn contains(value: &str, part: &str) -> bool {
    match (kind(value), kind(part)) {
        // At the top level, an array also contains its scalar elements.
        (Kind::Array, Kind::Array | Kind::Object) | (Kind::Object, _) | (_, Kind::Array | Kind::Object) => nested(value, part),
        (Kind::Array, _) => items(value).any(|item| are_equal(item, part)),
        _ => are_equal(value, part),
    }
}

fn nested(value: &str, part: &str) -> bool {
    quire_kit::cancel::checkpoint();
    match (kind(value), kind(part)) {
        (Kind::Object, Kind::Object) => {
            // Both objects are sorted by key.
            let mut held = members(value);
            members(part).all(|(key, wanted)| {
                let found = held.by_ref().find(|(name, _)| key_order(name, key).is_ge());
                found.is_some_and(|(name, value)| name == key && nested(value, wanted))
            })
        }
        (Kind::Array, Kind::Array) => items(part).all(|wanted| items(value).any(|item| nested(item, wanted))),
        (one, other) => one == other && are_equal(value, part),
    }
}
