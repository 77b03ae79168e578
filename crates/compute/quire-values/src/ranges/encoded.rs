//! Overlap and containment of ranges and multiranges in their stored form.
//!
//! Filters, joins and exclusion constraints test many pairs, so these functions neither decode a bound nor allocate.

use quire_types::RangeOver;

use super::bytes::{LOWER, UPPER, split_bound};

/// Whether two stored ranges or multiranges overlap.
pub fn meet(over: RangeOver, mut a: &[u8], mut b: &[u8]) -> bool {
    while let Some(one) = first_span(over, a)
        && let Some(other) = first_span(over, b)
    {
        if one.end < other.start {
            a = one.rest;
        } else if other.end < one.start {
            b = other.rest;
        } else {
            return true;
        }
    }
    false
}

/// Whether the stored range or multirange `a` contains all values of `b`.
pub fn contains(over: RangeOver, mut a: &[u8], mut b: &[u8]) -> bool {
    while let Some(inner) = first_span(over, b) {
        match first_span(over, a) {
            Some(outer) if outer.end < inner.end => a = outer.rest,
            Some(outer) if outer.start <= inner.start => b = inner.rest,
            _ => return false,
        }
    }
    true
}

/// Appends a sort key of the lowest bound of a stored range or multirange, whether the bound is inclusive or not.
///
/// An empty range starts after all bounds and ends before all. So the keys of any range enclose its keys, and it reaches no other range.
pub fn write_start(over: RangeOver, bytes: &[u8], out: &mut Vec<u8>) {
    write_key(first_span(over, bytes).map_or((AFTER_ALL, &[][..], 0), |span| span.start), out);
}

/// Appends a sort key of the highest bound of a stored range or multirange, which is comparable with those of [`write_start`].
pub fn write_end(over: RangeOver, mut bytes: &[u8], out: &mut Vec<u8>) {
    let mut end: Place<'_> = (BEFORE_ALL, &[][..], 0);
    while let Some(span) = first_span(over, bytes) {
        (end, bytes) = (span.end, span.rest);
    }
    write_key(end, out);
}

fn write_key((region, point, _): Place<'_>, out: &mut Vec<u8>) {
    out.push(region);
    out.extend_from_slice(point);
}

/// A sortable position of a stored bound: one of the regions below; the stored point; and -1, 0 or 1 for just before, at or just after it.
type Place<'a> = (u8, &'a [u8], i8);

const BEFORE_ALL: u8 = 0;
const NO_LOWER_BOUND: u8 = 1;
const FINITE: u8 = 2;
const NO_UPPER_BOUND: u8 = 3;
const AFTER_ALL: u8 = 4;

/// One span of a stored range or multirange, with the bytes that follow it.
struct StoredSpan<'a> {
    start: Place<'a>,
    end: Place<'a>,
    rest: &'a [u8],
}

#[inline]
fn first_span(over: RangeOver, bytes: &[u8]) -> Option<StoredSpan<'_>> {
    let (lower, is_exclusive, rest) = split_bound(over, bytes, LOWER)?;
    let (upper, is_inclusive, rest) = split_bound(over, rest, UPPER)?;
    Some(StoredSpan {
        start: lower.map_or((NO_LOWER_BOUND, &[][..], 0), |point| (FINITE, point, i8::from(is_exclusive))),
        end: upper.map_or((NO_UPPER_BOUND, &[][..], 0), |point| (FINITE, point, -i8::from(!is_inclusive))),
        rest,
    })
}
