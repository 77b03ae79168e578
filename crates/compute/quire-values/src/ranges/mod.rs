//! Ranges and multiranges.
//!
//! Both are represented as a sorted list of non-empty spans with gaps between them. A range has one span, or none if it is empty. So the
//! set operations in [`sets`] work on spans, and both kinds of type share their stored form, input and output.

use std::cmp::Ordering;

use quire_error::sqlstate;
use quire_types::RangeOver;

use crate::{ValueError, exact};

mod bytes;
pub(crate) use bytes::write;
pub use bytes::{canonical, key, of_numbers, read, write_point};

mod encoded;
pub use encoded::{contains, meet, write_end, write_start};

mod points;
pub use points::{column_of, may_bound_ranges};

mod text;
pub use text::in_zone;
pub(crate) use text::{parse, write_text};

mod binary;
pub(crate) use binary::{receive, send};

mod sets;
pub use sets::{are_adjacent, common, difference, ends_no_later, hull, is_left_of, merged, starts_no_earlier};

/// The value of a finite range bound.
#[derive(Clone, Debug)]
pub enum Point {
    /// A range bound that is held as an integer: a number, days or microseconds.
    Whole(i64),
    /// A range bound of type `numeric`, in its stored form.
    Number(Vec<u8>),
    /// A range bound that is held neither as an integer nor as a numeric: a sort key, and the value's binary format.
    Value {
        /// Bytes that sort as the values of range bounds do, and are equal for equal values.
        key: Vec<u8>,
        /// The range bound's value in PostgreSQL's binary format.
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
            // The bounds of one range type are always of the same variant.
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

/// The lower or upper bound of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bound {
    /// The range bound's value. `None` for an infinite bound.
    pub point: Option<Point>,
    /// Whether the bound's value belongs to the range.
    pub inclusive: bool,
}

impl Bound {
    pub fn new(point: Option<Point>, inclusive: bool) -> Bound {
        Bound { inclusive: inclusive && point.is_some(), point }
    }

    /// Returns the complementary bound: the same value with the opposite inclusiveness.
    fn turned(&self) -> Bound {
        Bound::new(self.point.clone(), !self.inclusive)
    }
}

/// A sortable position of a range bound: -1, 0 or 1 for minus infinity, a value or infinity; the value; and -1, 0 or 1 for just before, at
/// or just after it.
type Place<'a> = (i8, Option<&'a Point>, i8);

/// A non-empty range: all values between a lower and an upper bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub lower: Bound,
    pub upper: Bound,
}

impl Span {
    /// Creates the span between two bounds, or `None` if it is empty. Fails with 22000 if the bounds are in the wrong order.
    ///
    /// Ranges of integers and dates are canonicalized to an inclusive lower and an exclusive upper bound.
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

    /// Returns the span that contains exactly one value, for containment tests.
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

/// Canonicalizes a bound of an integer or date range: a lower bound becomes inclusive, and an upper bound exclusive.
fn in_steps(over: RangeOver, bound: Bound, is_lower: bool) -> Result<Bound, ValueError> {
    let Some(Point::Whole(value)) = bound.point else { return Ok(bound) };
    let next = match over {
        _ if bound.inclusive == is_lower => return Ok(bound),
        RangeOver::Timestamp | RangeOver::Timestamptz | RangeOver::Numeric | RangeOver::User { .. } => return Ok(bound),
        // An infinite date has no next day.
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
