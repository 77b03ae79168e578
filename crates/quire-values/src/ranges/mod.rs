//! Ranges and multiranges: all values between two bounds, and sets of such.
//!
//! A multirange is its spans, of which each has a value, in order and with something between them. A range is one of them, or none where it is
//! empty. So whatever is asked of ranges is asked of spans, in [`sets`], and both are kept, read and written alike.

use std::cmp::Ordering;

use quire_error::sqlstate;
use quire_types::RangeOver;

use crate::{ValueError, exact};

mod bytes;
pub(crate) use bytes::write;
pub use bytes::{canonical, key, of_numbers, read};

mod points;
pub use points::{column_of, may_bound_ranges};

mod text;
pub use text::in_zone;
pub(crate) use text::{parse, write_text};

mod binary;
pub(crate) use binary::{receive, send};

mod sets;
pub use sets::{are_adjacent, common, contains, difference, ends_no_later, hull, is_left_of, meet, merged, starts_no_earlier};

/// A value that a range may begin or end with.
#[derive(Clone, Debug)]
pub enum Point {
    /// An integer, days or microseconds.
    Whole(i64),
    /// A numeric, in the bytes that it is kept as.
    Number(Vec<u8>),
    /// Anything else: bytes that sort as the values do, and its binary form.
    Value {
        /// Equal for equal values.
        key: Vec<u8>,
        /// What a client is sent.
        form: Vec<u8>,
    },
}

impl Ord for Point {
    fn cmp(&self, other: &Point) -> Ordering {
        match (self, other) {
            (Point::Whole(a), Point::Whole(b)) => a.cmp(b),
            // 1.5 and 1.50 are equal.
            (Point::Number(a), Point::Number(b)) => exact::key(a).cmp(exact::key(b)),
            (Point::Value { key: a, .. }, Point::Value { key: b, .. }) => a.cmp(b),
            // Of one range all are of one kind.
            (Point::Whole(_), _) | (Point::Number(_), Point::Value { .. }) => Ordering::Less,
            (Point::Number(_) | Point::Value { .. }, _) => Ordering::Greater,
        }
    }
}

impl PartialOrd for Point {
    fn partial_cmp(&self, other: &Point) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Point {
    fn eq(&self, other: &Point) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Point {}

/// Where a range begins or ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bound {
    /// `None` where it goes on for ever.
    pub point: Option<Point>,
    /// Whether the point is in the range.
    pub inclusive: bool,
}

impl Bound {
    pub fn new(point: Option<Point>, inclusive: bool) -> Bound {
        Bound { inclusive: inclusive && point.is_some(), point }
    }

    /// Where what is on its other side ends or begins.
    fn turned(&self) -> Bound {
        Bound::new(self.point.clone(), !self.inclusive)
    }
}

/// A place among all bounds: before or after all points, or at one, and then before it, at it or after it.
type Place<'a> = (i8, Option<&'a Point>, i8);

/// All values between two bounds, of which there is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub lower: Bound,
    pub upper: Bound,
}

impl Span {
    /// The span between two bounds; `None` if there is nothing. 22000 if they are in the wrong order.
    ///
    /// Between integers and days there is nothing: such a span begins with a value that it has, and ends before one that it has not.
    pub fn new(over: RangeOver, lower: Bound, upper: Bound) -> Result<Option<Span>, ValueError> {
        if let (Some(first), Some(last)) = (&lower.point, &upper.point)
            && first > last
        {
            return Err(ValueError::new(sqlstate::DATA_EXCEPTION, "range lower bound must be less than or equal to range upper bound"));
        }
        let span = Span { lower, upper };
        if span.is_empty() {
            return Ok(None);
        }
        let span = Span { lower: in_steps(over, span.lower, true)?, upper: in_steps(over, span.upper, false)? };
        Ok((!span.is_empty()).then_some(span))
    }

    /// A value by itself, to be looked for.
    pub fn of(point: Point) -> Span {
        let bound = Bound::new(Some(point), true);
        Span { lower: bound.clone(), upper: bound }
    }

    fn is_empty(&self) -> bool {
        self.lower.point.is_some() && self.lower.point == self.upper.point && !(self.lower.inclusive && self.upper.inclusive)
    }

    fn start(&self) -> Place<'_> {
        match &self.lower.point {
            None => (-1, None, 0),
            point => (0, point.as_ref(), i8::from(!self.lower.inclusive)),
        }
    }

    fn end(&self) -> Place<'_> {
        match &self.upper.point {
            None => (1, None, 0),
            point => (0, point.as_ref(), -i8::from(!self.upper.inclusive)),
        }
    }
}

/// A bound of integers or days, moved to the next of them where it is not as they are kept.
fn in_steps(over: RangeOver, bound: Bound, is_lower: bool) -> Result<Bound, ValueError> {
    let Some(Point::Whole(value)) = bound.point else { return Ok(bound) };
    let next = match over {
        _ if bound.inclusive == is_lower => return Ok(bound),
        RangeOver::Timestamp | RangeOver::Timestamptz | RangeOver::Numeric | RangeOver::User { .. } => return Ok(bound),
        // Of no other day it is next to.
        RangeOver::Date if [i64::from(i32::MIN), i64::from(i32::MAX)].contains(&value) => return Ok(bound),
        RangeOver::Date => {
            Some(value + 1).filter(|day| super::datetime::is_day(*day)).ok_or((sqlstate::DATETIME_FIELD_OVERFLOW, "date out of range"))
        }
        RangeOver::Int4 => Some(value + 1)
            .filter(|next| i32::try_from(*next).is_ok())
            .ok_or((sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range")),
        RangeOver::Int8 => value.checked_add(1).ok_or((sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range")),
    };
    let next = next.map_err(|(code, message)| ValueError::new(code, message))?;
    Ok(Bound::new(Some(Point::Whole(next)), is_lower))
}

#[cfg(test)]
mod tests;
