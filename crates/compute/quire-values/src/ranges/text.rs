//! The text format of ranges and multiranges: `[1,5)`, `empty` and `{[1,5),[7,9)}`.

use std::collections::HashMap;
use std::io::Write;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, StructArray};
use arrow::datatypes::{DataType, Field, Fields};
use quire_error::sqlstate;
use quire_types::{RangeOver, SqlType};

use super::{Bound, Point, Span, column_of, merged};
use crate::builder::int;
use crate::datetime::{parse_date, parse_timestamp, write_date, write_timestamp};
use crate::{Style, TimeContext, ValueError, exact, is_blank, parse_text, write_styled};

/// Metadata key on the column of a `tstzrange`: the zone in which its bounds are shown.
const ZONE: &str = "quire.zone";

/// Tags a column of `timestamptz` ranges with the zone in which they are shown. Returns other columns unchanged.
pub fn in_zone(column: &ArrayRef, zone: &str) -> ArrayRef {
    let over = SqlType::of_arrow(column.data_type()).and_then(SqlType::range_over);
    let has_moments = over.is_some_and(|over| over.element() == SqlType::Timestamptz);
    let (true, Some(ranges)) = (has_moments, column.as_struct_opt()) else { return column.clone() };
    let (fields, columns, nulls) = ranges.clone().into_parts();
    let shown = |field: &Arc<Field>| field.as_ref().clone().with_metadata(HashMap::from([(ZONE.to_string(), zone.to_string())]));
    Arc::new(StructArray::new(fields.iter().map(shown).collect::<Fields>(), columns, nulls))
}

fn zone_of(data_type: &DataType) -> &str {
    let DataType::Struct(fields) = data_type else { return "UTC" };
    fields.first().and_then(|field| field.metadata().get(ZONE)).map_or("UTC", String::as_str)
}

/// Appends the range or multirange in a row of a column as text.
pub(crate) fn write_text(column: &ArrayRef, row: usize, ty: SqlType, style: Style, out: &mut Vec<u8>) {
    let Some(over) = ty.range_over() else { return };
    let spans = super::read(over, column.as_struct().column(0).as_binary::<i64>().value(row));
    let zone = zone_of(column.data_type());
    let is_set = matches!(ty, SqlType::Multirange(_));
    if !is_set && spans.is_empty() {
        return out.extend_from_slice(b"empty");
    }
    if is_set {
        out.push(b'{');
    }
    for (i, span) in spans.iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        out.push(if span.lower.inclusive { b'[' } else { b'(' });
        write_point(over, span.lower.point.as_ref(), style, zone, out);
        out.push(b',');
        write_point(over, span.upper.point.as_ref(), style, zone, out);
        out.push(if span.upper.inclusive { b']' } else { b')' });
    }
    if is_set {
        out.push(b'}');
    }
}

/// Appends a range bound as text, in quotes if it is empty or contains special characters.
fn write_point(over: RangeOver, point: Option<&Point>, style: Style, zone: &str, out: &mut Vec<u8>) {
    let mut text = vec![];
    match (point, over) {
        (None, _) => return,
        (Some(Point::Whole(micros)), over) if over.element() == SqlType::Timestamptz => {
            write_timestamp(*micros, Some(zone), style, &mut text)
        }
        (Some(point), RangeOver::User { element, .. }) => {
            let value = column_of(element.ty(), std::iter::once(Some(point.clone())));
            write_styled(&value, 0, element.ty(), style, &mut text);
        }
        (Some(Point::Number(number)), _) => exact::Decimal::read(number).write_text(&mut text),
        (Some(Point::Whole(days)), RangeOver::Date) => write_date(*days as i32, style, &mut text),
        (Some(Point::Whole(micros)), RangeOver::Timestamp) => write_timestamp(*micros, None, style, &mut text),
        (Some(Point::Whole(value)), _) => write!(text, "{value}").expect("writing to a vector does not fail"),
        (Some(Point::Value { form, .. }), _) => text.extend_from_slice(form),
    }
    let has_mark = |byte: &u8| is_blank(char::from(*byte)) || matches!(byte, b',' | b'"' | b'\\' | b'(' | b')' | b'[' | b']');
    if !text.is_empty() && !text.iter().any(has_mark) {
        return out.append(&mut text);
    }
    out.push(b'"');
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.push(byte);
        }
        out.push(byte);
    }
    out.push(b'"');
}

/// Parses a range or multirange literal into its spans.
pub(crate) fn parse(ty: SqlType, over: RangeOver, text: &str, time_context: &TimeContext<'_>) -> Result<Vec<Span>, ValueError> {
    match ty {
        SqlType::Multirange(_) => {
            let ranges = ranges_of(text)?.into_iter().map(|range| parse_range(over, range, time_context));
            Ok(merged(ranges.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect()))
        }
        _ => Ok(parse_range(over, text, time_context)?.into_iter().collect()),
    }
}

fn malformed(what: &str, text: &str, detail: &str) -> ValueError {
    let error = ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("malformed {what} literal: \"{text}\""));
    ValueError { detail: Some(detail.to_string()), ..error }
}

fn parse_range(over: RangeOver, text: &str, time_context: &TimeContext<'_>) -> Result<Option<Span>, ValueError> {
    let malformed = |detail: &str| malformed("range", text, detail);
    let trimmed = text.trim_start_matches(is_blank);
    if let Some((word, rest)) = trimmed.split_at_checked(5).filter(|(word, _)| word.eq_ignore_ascii_case("empty")) {
        debug_assert_eq!(word.len(), 5);
        return if rest.chars().all(is_blank) { Ok(None) } else { Err(malformed("Junk after \"empty\" key word.")) };
    }
    let begin = trimmed.strip_prefix(['[', '(']).ok_or_else(|| malformed("Missing left parenthesis or bracket."))?;
    let ended = || malformed("Unexpected end of input.");
    let (lower, rest) = bound_text(begin).ok_or_else(ended)?;
    let rest = rest.strip_prefix(',').ok_or_else(|| malformed("Missing comma after lower bound."))?;
    let (upper, rest) = bound_text(rest).ok_or_else(ended)?;
    let end = rest.strip_prefix([']', ')']).ok_or_else(|| malformed("Too many commas."))?;
    if !end.chars().all(is_blank) {
        return Err(malformed("Junk after right parenthesis or bracket."));
    }
    let bound = |text: Option<String>, inclusive: bool| {
        let point = text.map(|text| parse_point(over, &text, time_context)).transpose()?;
        Ok::<_, ValueError>(Bound::new(point, inclusive))
    };
    Span::new(over, bound(lower, trimmed.starts_with('['))?, bound(upper, rest.starts_with(']'))?)
}

/// Parses one bound of a range literal, and resolves quotes and escapes. Returns its text, or `None` for an omitted bound, and the
/// remaining input. Fails with `None` if the bound is unterminated.
fn bound_text(text: &str) -> Option<(Option<String>, &str)> {
    let ends = |c: char| matches!(c, ',' | ')' | ']');
    if text.starts_with(ends) {
        return Some((None, text));
    }
    let (mut bound, mut is_quoted) = (String::new(), false);
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => bound.push(chars.next()?.1),
            '"' if is_quoted && chars.next_if(|(_, next)| *next == '"').is_some() => bound.push('"'),
            '"' => is_quoted = !is_quoted,
            c if ends(c) && !is_quoted => return Some((Some(bound), &text[at..])),
            c => bound.push(c),
        }
    }
    None
}

fn parse_point(over: RangeOver, text: &str, time_context: &TimeContext<'_>) -> Result<Point, ValueError> {
    let element = over.element();
    Ok(match over {
        RangeOver::User { .. } => {
            let value = parse_text(element, text, time_context)?;
            Point::of(&value, 0, element).ok_or_else(|| ValueError::invalid(element, text))?
        }
        RangeOver::Int4 => {
            let value = int(element, text)?;
            Point::Whole(i32::try_from(value).map_err(|_| ValueError::out_of_range(element, text))?.into())
        }
        RangeOver::Int8 => Point::Whole(int(element, text)?),
        RangeOver::Date => Point::Whole(parse_date(text, time_context)?.into()),
        RangeOver::Timestamp | RangeOver::Timestamptz => Point::Whole(parse_timestamp(text, element, time_context)?),
        RangeOver::Numeric => {
            let mut number = vec![];
            exact::parse(text.as_bytes(), None)?.write(&mut number)?;
            Point::Number(number)
        }
    })
}

/// Splits a multirange literal into the texts of its ranges.
fn ranges_of(text: &str) -> Result<Vec<&str>, ValueError> {
    let malformed = |detail: &str| malformed("multirange", text, detail);
    let ended = || malformed("Unexpected end of input.");
    let mut rest = text.trim_start_matches(is_blank).strip_prefix('{').ok_or_else(|| malformed("Missing left brace."))?;
    let (mut ranges, mut is_first) = (vec![], true);
    loop {
        rest = rest.trim_start_matches(is_blank);
        let word = rest.split_at_checked(5).filter(|(word, _)| word.eq_ignore_ascii_case("empty"));
        rest = match (rest.chars().next().ok_or_else(ended)?, word) {
            ('}', _) if is_first => rest,
            ('[' | '(', _) => {
                let length = range_length(rest).ok_or_else(ended)?;
                ranges.push(&rest[..length]);
                &rest[length..]
            }
            (_, Some((_, after))) => after,
            _ => return Err(malformed("Expected range start.")),
        };
        is_first = false;
        rest = rest.trim_start_matches(is_blank);
        let mut next = rest.chars();
        match next.next().ok_or_else(ended)? {
            ',' => rest = next.as_str(),
            '}' if next.as_str().chars().all(is_blank) => return Ok(ranges),
            '}' => return Err(malformed("Junk after closing right brace.")),
            _ => return Err(malformed("Expected comma or end of multirange.")),
        }
    }
}

/// Returns the length of the range literal at the start of a text.
fn range_length(text: &str) -> Option<usize> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (at, c) in text.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            ']' | ')' if !is_quoted => return Some(at + 1),
            _ => {}
        }
    }
    None
}
