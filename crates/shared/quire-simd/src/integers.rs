//! Comparisons of integers in their stored width.

use arrow::array::{Array, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{
    DataType, Date32Type, Int8Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};

use crate::masks::{mask, mask_of_pairs};

/// The values of a column of integers, dates, times or packed numerics. A NULL has an arbitrary value.
#[derive(Clone, Copy)]
pub enum Integers<'a> {
    Int8(&'a [i8]),
    Int16(&'a [i16]),
    Int32(&'a [i32]),
    Int64(&'a [i64]),
}

/// Evaluates an expression over a column's integer values, whatever their width.
macro_rules! of_any_width {
    ($integers:expr, $values:ident => $work:expr) => {
        match $integers {
            Integers::Int8($values) => $work,
            Integers::Int16($values) => $work,
            Integers::Int32($values) => $work,
            Integers::Int64($values) => $work,
        }
    };
}
pub(crate) use of_any_width;

impl<'a> Integers<'a> {
    /// Returns a column's values as integers of their stored width, or `None` if its type is not stored as integers.
    pub fn of(column: &'a dyn Array) -> Option<Integers<'a>> {
        Some(match column.data_type() {
            DataType::Int8 => Integers::Int8(column.as_primitive::<Int8Type>().values()),
            DataType::Int16 => Integers::Int16(column.as_primitive::<Int16Type>().values()),
            DataType::Int32 => Integers::Int32(column.as_primitive::<Int32Type>().values()),
            DataType::Date32 => Integers::Int32(column.as_primitive::<Date32Type>().values()),
            DataType::Int64 => Integers::Int64(column.as_primitive::<Int64Type>().values()),
            DataType::Time64(TimeUnit::Microsecond) => Integers::Int64(column.as_primitive::<Time64MicrosecondType>().values()),
            DataType::Timestamp(TimeUnit::Microsecond, _) => Integers::Int64(column.as_primitive::<TimestampMicrosecondType>().values()),
            _ => return None,
        })
    }

    /// Returns the mask of the rows whose value is from `min` to `max`, inclusive.
    pub fn between(self, min: i128, max: i128) -> BooleanBuffer {
        of_any_width!(self, values => between(values, min, max))
    }

    /// Returns the mask of the rows whose value is less than the same row's value in `other`, or `None` if the columns' widths differ.
    pub fn less(self, other: Integers<'_>) -> Option<BooleanBuffer> {
        Some(match (self, other) {
            (Integers::Int8(left), Integers::Int8(right)) => less(left, right),
            (Integers::Int16(left), Integers::Int16(right)) => less(left, right),
            (Integers::Int32(left), Integers::Int32(right)) => less(left, right),
            (Integers::Int64(left), Integers::Int64(right)) => less(left, right),
            _ => return None,
        })
    }

    /// Returns, for each row but the last, whether the next row has another value. The column must not be empty.
    pub fn changes(self) -> BooleanBuffer {
        of_any_width!(self, values => changes(values))
    }
}

/// Returns the mask of the string views that have exactly the bits of `wanted`.
pub fn equal_views(views: &[u128], wanted: u128) -> BooleanBuffer {
    vectorized!(mask(views, move |view| view == wanted))
}

fn between<T: Copy + Ord + TryFrom<i128>>(values: &[T], min: i128, max: i128) -> BooleanBuffer {
    let half = 1 << (8 * size_of::<T>() - 1);
    match (T::try_from(min.max(-half)), T::try_from(max.min(half - 1))) {
        (Ok(min), Ok(max)) => vectorized!(mask(values, move |value| (min <= value) & (value <= max))),
        _ => BooleanBuffer::new_unset(values.len()),
    }
}

fn less<T: Copy + Ord>(left: &[T], right: &[T]) -> BooleanBuffer {
    vectorized!(mask_of_pairs(left, right, |left, right| left < right))
}

fn changes<T: Copy + Eq>(values: &[T]) -> BooleanBuffer {
    vectorized!(mask_of_pairs(&values[..values.len() - 1], &values[1..], |value, next| value != next))
}
