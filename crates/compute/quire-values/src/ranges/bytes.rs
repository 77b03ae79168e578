//! The stored form of ranges and multiranges: bytes that sort as PostgreSQL sorts the values.
//!
//! Each span is its lower bound, then its upper bound. An empty range has no bytes.
//!
//! | Bound | Lower | Upper |
//! |---|---|---|
//! | none | `01` | `02` |
//! | a point | `02`, the point, `00` if inclusive or `01` if not | `01`, the point, `00` if exclusive or `01` if not |
//!
//! A point is an integer, or days or microseconds since 1970, in four or eight bytes with the sign bit inverted; or the sort key of a
//! numeric. The scales of numerics follow all spans, after a `00`, in two bytes for each bound. So equal ranges differ only in their last
//! bytes.
//!
//! In a user-defined range type, a point is a number of eight bytes (floats too), the sort key of a numeric, or bytes that sort as the
//! values do. In those bytes, `00` is escaped as `00 FF`, and `00 00` ends them. If they differ from a value's binary format, the binary
//! forms follow all spans after a `00`, each with its length.

use quire_types::{RangeOver, SqlType};

use super::points::{is_whole, read_escaped, write_escaped};
use super::{Bound, Point, Span};
use crate::exact;

/// The lower of the two values of the tag byte before a stored range bound. The tag alone orders infinite bounds against finite ones.
const FIRST: u8 = 1;
const SECOND: u8 = 2;
/// The tags of a lower bound without and with a point.
pub(super) const LOWER: [u8; 2] = [FIRST, SECOND];
/// The tags of an upper bound without and with a point.
pub(super) const UPPER: [u8; 2] = [SECOND, FIRST];
/// The byte that separates the sortable part of a stored range from the scales or binary forms of its bounds, which follow.
const END: u8 = 0;

/// Whether a range type is over numerics, whose equal bounds may differ in scale.
pub fn of_numbers(over: RangeOver) -> bool {
    over.element() == SqlType::NUMERIC
}

/// Encodes the spans of a range or multirange in its stored form.
pub(crate) fn write(over: RangeOver, spans: &[Span]) -> Vec<u8> {
    let mut out = vec![];
    for span in spans {
        write_bound(over, &span.lower, LOWER, !span.lower.inclusive, &mut out);
        write_bound(over, &span.upper, UPPER, span.upper.inclusive, &mut out);
    }
    let bounds = || spans.iter().flat_map(|span| [&span.lower, &span.upper]);
    let differs = |bound: &Bound| matches!(&bound.point, Some(Point::Value { key, form }) if key != form);
    if bounds().any(differs) {
        out.push(END);
        for bound in bounds() {
            let form = if let (true, Some(Point::Value { form, .. })) = (differs(bound), &bound.point) { form.as_slice() } else { &[] };
            out.extend_from_slice(&(form.len() as u32).to_be_bytes());
            out.extend_from_slice(form);
        }
    }
    if of_numbers(over) && !spans.is_empty() {
        out.push(END);
        for bound in spans.iter().flat_map(|span| [&span.lower, &span.upper]) {
            let digits = if let Some(Point::Number(number)) = &bound.point { &number[exact::key(number).len()..] } else { &[0, 0] };
            out.extend_from_slice(digits);
        }
    }
    out
}

/// Appends the sortable part of the stored range that contains exactly one value, for containment tests.
pub fn write_point(over: RangeOver, point: Point, out: &mut Vec<u8>) {
    let bound = Bound::new(Some(point), true);
    write_bound(over, &bound, LOWER, false, out);
    write_bound(over, &bound, UPPER, true, out);
}

fn write_bound(over: RangeOver, bound: &Bound, [none, some]: [u8; 2], is_later: bool, out: &mut Vec<u8>) {
    match &bound.point {
        None => return out.push(none),
        Some(Point::Number(number)) => {
            out.push(some);
            out.extend_from_slice(exact::key(number));
        }
        Some(Point::Value { key, .. }) => {
            out.push(some);
            write_escaped(key, out);
        }
        Some(Point::Whole(value)) => {
            out.push(some);
            match over {
                RangeOver::Int4 | RangeOver::Date => out.extend_from_slice(&(*value as i32 ^ i32::MIN).to_be_bytes()),
                _ => out.extend_from_slice(&(value ^ i64::MIN).to_be_bytes()),
            }
        }
    }
    out.push(is_later.into());
}

/// Decodes a stored range or multirange into its spans. Decoding stops at invalid bytes, since values are validated when they are written.
pub fn read(over: RangeOver, mut bytes: &[u8]) -> Vec<Span> {
    let mut spans = vec![];
    while let Some((span, rest)) = read_span(over, bytes) {
        spans.push(span);
        bytes = rest;
    }
    let mut forms = bytes.get(1..).unwrap_or_default();
    if !of_numbers(over) {
        for bound in spans.iter_mut().flat_map(|span| [&mut span.lower, &mut span.upper]) {
            let Some((length, rest)) = forms.split_first_chunk::<4>() else { break };
            let Some((own, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize) else { break };
            if let (false, Some(Point::Value { form, .. })) = (own.is_empty(), &mut bound.point) {
                *form = own.to_vec();
            }
            forms = rest;
        }
        return spans;
    }
    let mut digits = forms.chunks(2);
    for bound in spans.iter_mut().flat_map(|span| [&mut span.lower, &mut span.upper]) {
        let shown = digits.next().unwrap_or(&[0, 0]);
        if let Some(Point::Number(number)) = &mut bound.point {
            number.extend_from_slice(shown);
        }
    }
    spans
}

fn read_span(over: RangeOver, bytes: &[u8]) -> Option<(Span, &[u8])> {
    let (lower, is_later, rest) = read_bound(over, bytes, LOWER)?;
    let (upper, is_with, rest) = read_bound(over, rest, UPPER)?;
    Some((Span { lower: Bound::new(lower, !is_later), upper: Bound::new(upper, is_with) }, rest))
}

fn read_bound(over: RangeOver, bytes: &[u8], tags: [u8; 2]) -> Option<(Option<Point>, bool, &[u8])> {
    let (point, is_later, rest) = split_bound(over, bytes, tags)?;
    let Some(point) = point else { return Some((None, is_later, rest)) };
    let point = match over {
        RangeOver::Int4 | RangeOver::Date => Point::Whole((i32::from_be_bytes(*point.first_chunk::<4>()?) ^ i32::MIN).into()),
        _ if of_numbers(over) => Point::Number(point.to_vec()),
        RangeOver::User { element, .. } if !is_whole(element.ty()) => {
            let (key, _) = read_escaped(point)?;
            Point::Value { form: key.clone(), key }
        }
        _ => Point::Whole(i64::from_be_bytes(*point.first_chunk::<8>()?) ^ i64::MIN),
    };
    Some((Some(point), is_later, rest))
}

/// Splits a stored bound off the front of `bytes`. Returns its point's bytes if it has a point, whether the bound lies after the other kind
/// of bound at that point, and the remaining bytes.
#[inline]
pub(super) fn split_bound(over: RangeOver, bytes: &[u8], [none, some]: [u8; 2]) -> Option<(Option<&[u8]>, bool, &[u8])> {
    let (head, rest) = bytes.split_first()?;
    if *head == none {
        return Some((None, false, rest));
    }
    let length = match over {
        _ if *head != some => return None,
        RangeOver::Int4 | RangeOver::Date => 4,
        RangeOver::Int8 | RangeOver::Timestamp | RangeOver::Timestamptz => 8,
        _ if of_numbers(over) => exact::split_key(rest)?.0.len(),
        _ if is_whole(over.element()) => 8,
        _ => rest.windows(2).position(|pair| matches!(pair, [0, 0]))? + 2,
    };
    let (point, rest) = rest.split_at_checked(length)?;
    let (is_later, rest) = rest.split_first()?;
    Some((Some(point), *is_later == 1, rest))
}

/// Returns the sort key of a stored range: its bytes without the scales and binary forms of its bounds, which are the same for equal
/// ranges.
pub fn key(over: RangeOver, bytes: &[u8]) -> &[u8] {
    let mut rest = bytes;
    let has_more = of_numbers(over) || matches!(over, RangeOver::User { .. });
    while let (true, Some((_, after))) = (has_more, read_span(over, rest)) {
        rest = after;
    }
    if has_more { &bytes[..bytes.len() - rest.len()] } else { bytes }
}

/// Re-encodes a range of numerics with the smallest scale for each bound, or one of `bpchar` without trailing blanks, so that equal
/// ranges have equal bytes.
pub fn canonical(over: RangeOver, bytes: &[u8]) -> Vec<u8> {
    let mut spans = read(over, bytes);
    for bound in spans.iter_mut().flat_map(|span| [&mut span.lower, &mut span.upper]) {
        if let Some(Point::Number(number)) = &mut bound.point {
            let mut fewest = vec![];
            exact::canonical(number, &mut fewest);
            *number = fewest;
        }
        if let (SqlType::Bpchar, Some(Point::Value { key, form })) = (over.element(), &mut bound.point) {
            form.clone_from(key);
        }
    }
    write(over, &spans)
}
