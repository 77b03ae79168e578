//! Scalar forms for texts.

use std::sync::Arc;

use arrow::array::BinaryViewArray;
use md5::{Digest, Md5};
use quire_error::SqlError;
use quire_types::SqlType::{self, Int4, Text, Varchar};
use quire_values::characters::{count, prefix_bytes};
use quire_values::collation::Collator;
use quire_values::{LazyTimeContext, RowValue, upper_letter, without_case};

use super::casts::{cast, is_printed, printed};
use super::form::{FormCall, MakeForm, ScalarForm, binary, lenient, strict, unary};
use crate::functions::base::result_limits::{CallMemory, joined};
use crate::functions::datetime::to_char;
use crate::functions::text::basic::{cut, formatted, part, quoted_literal};
use crate::functions::text::patterns::matches_like;
use crate::functions::uuids;

/// The longest result of a string function's single-row implementation. Longer results are left to the vectorized implementation, which
/// accounts for their memory.
pub(super) const RESULT_BYTES_MAX: usize = 1 << 20;

/// Concatenates strings. Fails with 54000 if the result exceeds the maximum size of a value.
pub fn joined_texts(parts: &[&str]) -> Result<RowValue, SqlError> {
    Ok(RowValue::text(&joined(parts.iter().copied(), "")?))
}

fn text(text: &str) -> Option<RowValue> {
    Some(RowValue::text(text))
}

fn length(number: usize) -> Option<RowValue> {
    Some(RowValue::Int(number as i64))
}

/// Returns the value's text if it is short enough to be copied without memory accounting.
fn short(value: &RowValue) -> Option<&str> {
    value.as_str().filter(|text| text.len() <= RESULT_BYTES_MAX)
}

pub(super) fn operator(name: &str, operands: &[SqlType], result: SqlType, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
    match (name, operands) {
        ("||", [Text | Varchar(_), Text | Varchar(_)]) => binary(concatenated),
        ("||", [left, right]) if result == Text => {
            let (left, right) = (cast(*left, Text, time_context)?, cast(*right, Text, time_context)?);
            binary(move |a, b| concatenated(&left.apply(&[a])?, &right.apply(&[b])?))
        }
        ("~~" | "!~~" | "~~*" | "!~~*", [Text | Varchar(_), Text | Varchar(_)]) => {
            let (is_negated, test) = (name.starts_with('!'), if name.ends_with('*') { is_like_in_any_case } else { is_like });
            binary(move |text, pattern| Some(RowValue::Bool(test(text.as_str()?, pattern.as_str()?)? != is_negated)))
        }
        _ => None,
    }
}

fn concatenated(left: &RowValue, right: &RowValue) -> Option<RowValue> {
    let (RowValue::Text(left), RowValue::Text(right)) = (left, right) else { return None };
    (left.heap_bytes() + right.heap_bytes() <= RESULT_BYTES_MAX).then(|| RowValue::Text(left.followed_by(right)))
}

/// Evaluates LIKE. Returns `None`, which leaves the row to the vectorized implementation, if matching could take long.
fn is_like(text: &str, pattern: &str) -> Option<bool> {
    /// The most steps for matching LIKE on a single row. They take about as long as the vectorized implementation needs to compile a
    /// regular expression.
    const STEPS_MAX: usize = 1 << 16;
    if pattern.ends_with('\\') || text.len().saturating_mul(pattern.len()) > STEPS_MAX {
        return None;
    }
    Some(matches_like(text, pattern))
}

/// Evaluates ILIKE, as LIKE over the lower case of both operands.
fn is_like_in_any_case(text: &str, pattern: &str) -> Option<bool> {
    (text.len().max(pattern.len()) <= RESULT_BYTES_MAX).then(|| is_like(&without_case(text), &without_case(pattern)))?
}

/// The string functions that have single-row implementations, by name.
pub(super) const FUNCTIONS: &[(&str, MakeForm)] = &[
    ("length char_length character_length", |call| of_text(call, |own| length(count(own)))),
    ("octet_length", |call| of_text(call, |own| length(own.len()))),
    ("ascii", |call| of_text(call, |own| length(own.chars().next().map_or(0, |first| first as usize)))),
    ("lower", |call| of_text(call, |own| text(&without_case(own)))),
    ("upper", |call| {
        of_text(call, |own| text(&if own.is_ascii() { own.to_ascii_uppercase() } else { own.chars().map(upper_letter).collect() }))
    }),
    ("btrim", |call| of_text(call, |own| text(own.trim_matches(' ')))),
    ("ltrim", |call| of_text(call, |own| text(own.trim_start_matches(' ')))),
    ("rtrim", |call| of_text(call, |own| text(own.trim_end_matches(' ')))),
    ("reverse", |call| of_text(call, |own| text(&own.chars().rev().collect::<String>()))),
    ("md5", |call| of_text(call, |own| text(&hex::encode(Md5::digest(own.as_bytes()))))),
    ("quote_ident", |call| of_text(call, |own| text(&quire_error::quoted(own)))),
    ("quote_literal", |call| of_text(call, |own| text(&quoted_literal(own)))),
    ("strpos position", |call| of_texts(call, &[], |own, sought, _| length(own.find(sought).map_or(0, |at| count(&own[..at]) + 1)))),
    ("starts_with", |call| of_texts(call, &[], |own, start, _| Some(RowValue::Bool(own.starts_with(start))))),
    ("replace", |call| of_texts(call, &[Text], replace)),
    ("split_part", |call| of_texts(call, &[Int4], split_part)),
    ("substr substring", |call| {
        of_text_and_count(call, |own, start, count| text(cut(own, part(start, count.and_then(RowValue::as_int).map(|n| n as i32)).ok()?)))
    }),
    ("left", |call| of_text_and_count(call, |own, kept, _| text(cut(own, (0, kept.try_into().ok()?))))),
    ("right", |call| {
        of_text_and_count(call, |own, kept, _| text(cut(own, (count(own).saturating_sub(kept.try_into().ok()?), usize::MAX))))
    }),
    ("repeat", |call| {
        of_text_and_count(call, |own, times, _| {
            text(&own.repeat(usize::try_from(times).ok().filter(|times| times * own.len() <= RESULT_BYTES_MAX)?))
        })
    }),
    ("lpad", |call| of_text_and_count(call, |own, length, fill| padding(own, length, fill).and_then(|(kept, pad)| text(&(pad + kept))))),
    ("rpad", |call| {
        of_text_and_count(call, |own, length, fill| padding(own, length, fill).and_then(|(kept, pad)| text(&(kept.to_string() + &pad))))
    }),
    ("concat", |call| of_outputs(call, |texts| Some(texts.iter().flatten().copied().collect()))),
    ("concat_ws", |call| of_outputs(call, |texts| Some(texts[1..].iter().flatten().copied().collect::<Vec<_>>().join(texts[0]?)))),
    ("format", |call| {
        of_outputs(call, |texts| formatted(texts[0].filter(|template| !has_width(template))?, &texts[1..], &CallMemory::uncounted()).ok())
    }),
    ("gen_random_uuid uuid_generate_v4", |_| {
        lenient(|_| text(uuids::random().hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer())))
    }),
    ("chr", chr),
    ("to_char", to_char),
    ("quire_collation_key", collation_key),
];

fn chr(call: &FormCall<'_>) -> Option<ScalarForm> {
    let [Int4] = call.arguments else { return None };
    unary(|code| text(char::from_u32(code.as_int()? as u32).filter(|c| *c != '\0')?.encode_utf8(&mut [0; 4])))
}

fn to_char(call: &FormCall<'_>) -> Option<ScalarForm> {
    let &[ty, Text] = call.arguments else { return None };
    let time_context = (call.time_context)();
    binary(move |value, pattern| text(&to_char::of_value(value, ty, short(pattern)?, time_context.zone())?))
}

fn collation_key(call: &FormCall<'_>) -> Option<ScalarForm> {
    let [Text | Varchar(_), Text, SqlType::Bool] = call.arguments else { return None };
    strict(|values| {
        let key = Collator::new(values[1].as_str()?, values[2].is_true()).ok()?.key(short(values[0])?);
        Some(RowValue::Other(Arc::new(BinaryViewArray::from_iter_values([key])), 0))
    })
}

fn replace(own: &str, old: &str, rest: &[&RowValue]) -> Option<RowValue> {
    let new = rest[0].as_str().filter(|new| !old.is_empty() && new.len() * own.len() <= RESULT_BYTES_MAX)?;
    text(&own.replace(old, new))
}

fn split_part(own: &str, separator: &str, rest: &[&RowValue]) -> Option<RowValue> {
    let before = usize::try_from(rest[0].as_int()? - 1).ok().filter(|_| !separator.is_empty())?;
    text(own.split(separator).nth(before).unwrap_or_default())
}

/// Returns the single-row implementation of a function with one text argument.
fn of_text(call: &FormCall<'_>, step: fn(&str) -> Option<RowValue>) -> Option<ScalarForm> {
    let [Text] = call.arguments else { return None };
    unary(move |value| step(short(value)?))
}

/// Returns the single-row implementation of a function with two text arguments, followed by arguments of the types `others`.
fn of_texts(call: &FormCall<'_>, others: &[SqlType], step: fn(&str, &str, &[&RowValue]) -> Option<RowValue>) -> Option<ScalarForm> {
    if !matches!(call.arguments, [Text, Text, rest @ ..] if rest == others) {
        return None;
    }
    strict(move |values| step(short(values[0])?, short(values[1])?, &values[2..]))
}

/// Returns the single-row implementation of a function that takes a text, an integer and an optional third argument.
fn of_text_and_count(call: &FormCall<'_>, step: fn(&str, i32, Option<&RowValue>) -> Option<RowValue>) -> Option<ScalarForm> {
    let [Text, Int4, ..] = call.arguments else { return None };
    strict(move |values| step(short(values[0])?, values[1].as_int()? as i32, values.get(2).copied()))
}

/// For `lpad` and `rpad`: returns the text truncated to `length` characters, and the padding that fills it up to that length.
fn padding<'t>(text: &'t str, length: i32, fill: Option<&RowValue>) -> Option<(&'t str, String)> {
    let length = usize::try_from(length).ok().filter(|length| *length <= RESULT_BYTES_MAX / size_of::<char>())?;
    let kept = &text[..prefix_bytes(text, length)];
    Some((kept, fill.map_or(Some(" "), RowValue::as_str)?.chars().cycle().take(length - count(kept)).collect()))
}

/// Returns the single-row implementation of a function such as `concat`, which works on the text output of arguments of any type.
fn of_outputs(call: &FormCall<'_>, step: fn(&[Option<&str>]) -> Option<String>) -> Option<ScalarForm> {
    if call.arguments.is_empty() || !call.arguments.iter().all(|ty| is_printed(*ty)) {
        return None;
    }
    let (types, time_context) = (call.arguments.to_vec(), (call.time_context)());
    lenient(move |values| {
        if values.iter().any(|value| value.heap_bytes() * values.len() > RESULT_BYTES_MAX) {
            return None;
        }
        let mut outputs = Vec::with_capacity(values.len());
        for (value, ty) in values.iter().zip(&types) {
            outputs.push(if value.is_null() { RowValue::Null } else { printed(value, *ty, time_context.zone(), time_context.style())? });
        }
        text(&step(&outputs.iter().map(RowValue::as_str).collect::<Vec<_>>())?)
    })
}

/// Whether a template of `format` may have a width or a position, which can make the result much longer than the arguments.
fn has_width(template: &str) -> bool {
    template.split('%').skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit() || c == '-' || c == '*'))
}
