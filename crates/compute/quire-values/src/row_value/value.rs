//! The type `RowValue`: one value of any SQL type.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, IntervalMonthDayNanoArray};
use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType};
use quire_types::{SqlType, bytes_of};

use super::Text;
use crate::exact::{RoundingMode, ShortNumeric};

/// One SQL value, in the form that tables store. It does not know its SQL type, and it is cheap to clone.
///
/// Its equality, order and hash are those of a key: see [`RowValue::is_own_key`].
#[derive(Clone, Debug, Default)]
pub enum RowValue {
    /// NULL of any type.
    #[default]
    Null,
    /// A `boolean`.
    Bool(bool),
    /// An integer or an OID, a date in days, or a time or timestamp in microseconds.
    Int(i64),
    /// A `double precision`, or a `real` widened to 64 bits.
    Float(f64),
    /// A `numeric` that fits into 128 bits: its unscaled value and its non-negative scale.
    Decimal(i128, i8),
    /// A value of any type that is stored as text.
    Text(Text),
    /// A computed one-dimensional array with lower bound 1. Keys and function results also hold the fields of a row in this form.
    List(Arc<Vec<RowValue>>),
    /// A value of any other type, held as a non-NULL row of an Arrow array.
    Other(ArrayRef, usize),
}

impl RowValue {
    /// Creates a text value by copying a string.
    #[inline]
    pub fn text(text: &str) -> RowValue {
        RowValue::Text(Text::new(text))
    }

    /// Creates a one-dimensional array value from its elements.
    #[inline]
    pub fn list(elements: Vec<RowValue>) -> RowValue {
        RowValue::List(Arc::new(elements))
    }

    /// Creates an integer value, or returns `None` if the number is out of range for the type `ty`.
    #[inline]
    pub fn checked_int(number: i64, ty: SqlType) -> Option<RowValue> {
        let fits = match ty {
            SqlType::Int2 => i16::try_from(number).is_ok(),
            SqlType::Int4 => i32::try_from(number).is_ok(),
            _ => true,
        };
        fits.then_some(RowValue::Int(number))
    }

    /// Whether a cast between two types leaves every `RowValue` unchanged.
    pub fn is_unchanged_by_cast(from: SqlType, to: SqlType) -> bool {
        use SqlType::{Enum, Exact, Float4, Float8, Int2, Int4, Int8, Json, Jsonb, Numeric, Text, Uuid, Varchar};
        match (from, to) {
            (Int2, Int4) | (Int2 | Int4, Int8) | (Float4, Float8) | (Numeric { .. } | Exact(_), Exact(None)) | (Jsonb, Json) => true,
            (SqlType::Bpchar, _) => from == to,
            (_, Text | Varchar(None)) => from.is_read_as_text() || matches!(from, Uuid | Json | Jsonb | Enum(_) | SqlType::Citext),
            (SqlType::Array(from), SqlType::Array(to)) if matches!((from.ty(), to.ty()), (Text | Varchar(_), Text | Varchar(None))) => true,
            _ => from == to,
        }
    }

    /// Whether the value is NULL.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, RowValue::Null)
    }

    /// Whether the value is true, and so neither false nor NULL.
    #[inline]
    pub fn is_true(&self) -> bool {
        matches!(self, RowValue::Bool(true))
    }

    /// Returns the boolean if the value is a [`RowValue::Bool`].
    #[inline]
    pub fn as_bool(&self) -> Option<bool> {
        if let RowValue::Bool(truth) = self { Some(*truth) } else { None }
    }

    /// Returns the integer if the value is a [`RowValue::Int`].
    #[inline]
    pub fn as_int(&self) -> Option<i64> {
        if let RowValue::Int(number) = self { Some(*number) } else { None }
    }

    /// Returns the float if the value is a [`RowValue::Float`].
    #[inline]
    pub fn as_float(&self) -> Option<f64> {
        if let RowValue::Float(number) = self { Some(*number) } else { None }
    }

    /// Returns the string if the value is a [`RowValue::Text`].
    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        if let RowValue::Text(text) = self { Some(text.as_str()) } else { None }
    }

    /// Returns the bytes of a text, or of a value whose Arrow type is binary.
    #[inline]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            RowValue::Text(text) => Some(text.as_bytes()),
            RowValue::Other(array, row) => binary(array, *row),
            _ => None,
        }
    }

    /// Returns the unscaled digits of an integer or numeric at `scale`, or `None` if digits would be lost or overflow.
    pub fn unscaled(&self, scale: i8) -> Option<i128> {
        let own = self.as_short()?;
        if own.scale == scale as usize {
            return Some(own.unscaled);
        }
        let rescaled = own.cut(scale.into(), RoundingMode::Truncate)?;
        (rescaled.subtract(own)?.unscaled == 0).then_some(rescaled.unscaled)
    }

    /// Returns the bytes of heap memory that the value uses.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        match self {
            RowValue::Text(text) => text.heap_bytes(),
            RowValue::List(elements) => list_bytes(elements),
            RowValue::Other(array, row) => row_bytes(array, *row),
            _ => 0,
        }
    }

    /// Whether two values of one type are certainly identical, including the scale of numerics and the bits of floats.
    pub fn is_identical(&self, other: &RowValue) -> bool {
        use RowValue::{Decimal, Float, List, Other};
        match (self, other) {
            (Float(left), Float(right)) => left.to_bits() == right.to_bits(),
            (Decimal(left, left_scale), Decimal(right, right_scale)) => left == right && left_scale == right_scale,
            (List(left), List(right)) => {
                Arc::ptr_eq(left, right) || left.len() == right.len() && left.iter().zip(right.iter()).all(|(a, b)| a.is_identical(b))
            }
            (Other(left, at), Other(right, row)) => {
                Arc::ptr_eq(left, right) && at == row || left.slice(*at, 1).to_data() == right.slice(*row, 1).to_data()
            }
            (Other(..), _) | (_, Other(..)) => false,
            _ => self == other,
        }
    }

    #[inline]
    pub fn as_short(&self) -> Option<ShortNumeric> {
        match self {
            RowValue::Decimal(unscaled, scale) => Some(ShortNumeric { unscaled: *unscaled, scale: *scale as usize }),
            RowValue::Int(number) => Some(ShortNumeric::whole(*number)),
            RowValue::Other(array, row) => ShortNumeric::read(array.as_binary_opt::<i64>()?.value(*row)),
            _ => None,
        }
    }

    #[inline]
    pub fn of_short(number: ShortNumeric) -> Option<RowValue> {
        Some(RowValue::Decimal(number.unscaled, i8::try_from(number.scale).ok()?))
    }

    #[inline]
    pub fn as_interval(&self) -> Option<IntervalMonthDayNano> {
        let RowValue::Other(array, row) = self else { return None };
        Some(array.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(*row))
    }

    pub fn of_interval(span: IntervalMonthDayNano) -> RowValue {
        RowValue::Other(Arc::new(IntervalMonthDayNanoArray::new(vec![span].into(), None)), 0)
    }
}

fn binary(array: &ArrayRef, row: usize) -> Option<&[u8]> {
    match array.data_type() {
        DataType::BinaryView => Some(array.as_binary_view().value(row)),
        DataType::LargeBinary => Some(array.as_binary::<i64>().value(row)),
        DataType::FixedSizeBinary(_) => Some(array.as_fixed_size_binary().value(row)),
        _ => None,
    }
}

fn list_bytes(elements: &[RowValue]) -> usize {
    size_of_val(elements) + elements.iter().map(RowValue::heap_bytes).sum::<usize>()
}

fn row_bytes(array: &ArrayRef, row: usize) -> usize {
    size_of_val(array.as_ref()) + binary(array, row).map_or_else(|| bytes_of(&array.slice(row, 1)), <[u8]>::len)
}

impl From<bool> for RowValue {
    #[inline]
    fn from(truth: bool) -> RowValue {
        RowValue::Bool(truth)
    }
}

impl From<i64> for RowValue {
    #[inline]
    fn from(number: i64) -> RowValue {
        RowValue::Int(number)
    }
}

impl From<f64> for RowValue {
    #[inline]
    fn from(number: f64) -> RowValue {
        RowValue::Float(number)
    }
}
