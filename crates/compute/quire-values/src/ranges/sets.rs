//! Predicates and set operations on ranges and multiranges, both given as sorted lists of spans.

use quire_types::RangeOver;

use super::{Bound, Span};
use crate::ValueError;

/// Whether all values of the ranges `a` lie before all values of `b`. False if either is empty.
pub fn is_left_of(a: &[Span], b: &[Span]) -> bool {
    a.last().zip(b.first()).is_some_and(|(a, b)| a.end() < b.start())
}

/// Whether the ranges `a` do not extend to the right of `b`. False if either is empty.
pub fn ends_no_later(a: &[Span], b: &[Span]) -> bool {
    a.last().zip(b.last()).is_some_and(|(a, b)| a.end() <= b.end())
}

/// Whether the ranges `a` do not extend to the left of `b`. False if either is empty.
pub fn starts_no_earlier(a: &[Span], b: &[Span]) -> bool {
    a.first().zip(b.first()).is_some_and(|(a, b)| a.start() >= b.start())
}

/// Whether one of two ranges or multiranges begins exactly where the other ends.
pub fn are_adjacent(a: &[Span], b: &[Span]) -> bool {
    let touch = |a: &[Span], b: &[Span]| a.last().zip(b.first()).is_some_and(|(a, b)| touch(&a.upper, &b.lower));
    touch(a, b) || touch(b, a)
}

fn touch(upper: &Bound, lower: &Bound) -> bool {
    upper.point.is_some() && upper.point == lower.point && upper.inclusive != lower.inclusive
}

/// Sorts spans, and merges those that overlap or touch, to form a multirange.
pub fn merged(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_by(|a, b| a.start().cmp(&b.start()));
    let mut out: Vec<Span> = Vec::with_capacity(spans.len());
    for span in spans {
        match out.last_mut() {
            Some(last) if span.start() <= last.end() || touch(&last.upper, &span.lower) => {
                if last.end() < span.end() {
                    last.upper = span.upper;
                }
            }
            _ => out.push(span),
        }
    }
    out
}

/// Computes the intersection of two ranges or multiranges.
pub fn common(a: &[Span], b: &[Span]) -> Vec<Span> {
    let (mut a, mut b) = (a.iter().peekable(), b.iter().peekable());
    let mut out = vec![];
    while let (Some(one), Some(other)) = (a.peek(), b.peek()) {
        if one.start() <= other.end() && other.start() <= one.end() {
            let lower = if one.start() < other.start() { &other.lower } else { &one.lower };
            let upper = if one.end() < other.end() { &one.upper } else { &other.upper };
            out.push(Span { lower: lower.clone(), upper: upper.clone() });
        }
        if one.end() < other.end() {
            a.next()
        } else {
            b.next()
        };
    }
    out
}

/// Computes the values that are in the ranges `a` and not in `b`.
pub fn difference(over: RangeOver, a: &[Span], b: &[Span]) -> Result<Vec<Span>, ValueError> {
    let mut out = vec![];
    for span in a {
        let mut rest = Some(span.clone());
        let first = b.partition_point(|taken| taken.end() < span.start());
        for taken in &b[first..] {
            let Some(left) = rest.take() else { break };
            if left.end() < taken.start() {
                rest = Some(left);
                break;
            }
            if left.start() < taken.start() {
                out.extend(Span::new(over, left.lower.clone(), taken.lower.turned())?);
            }
            if taken.end() < left.end() {
                rest = Span::new(over, taken.upper.turned(), left.upper)?;
            }
        }
        out.extend(rest);
    }
    Ok(out)
}

/// Returns the smallest range that contains all of the sorted spans.
pub fn hull(spans: &[Span]) -> Option<Span> {
    let (first, last) = (spans.first()?, spans.last()?);
    Some(Span { lower: first.lower.clone(), upper: last.upper.clone() })
}
