//! What the kernels of vectors share: the kinds of their arguments, checks of dimensions, and rounding.

use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, internal_err};
use half::f16;
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, VectorKind};

use crate::functions::base::native::plain;
use crate::functions::base::overloads::ResultType;

pub(super) type Checked<T> = std::result::Result<T, SqlError>;

/// The result type of a kernel that returns a vector. Lowering adds the kind to the field.
pub(super) const VECTOR: ResultType = ResultType::By(|_| plain(DataType::BinaryView));

pub(super) fn kind_of(field: &Field) -> Result<VectorKind> {
    match SqlType::of_field(field) {
        Some(SqlType::Vector(kind, _)) => Ok(kind),
        other => internal_err!("a kernel of vectors got the type {other:?}"),
    }
}

/// Fails unless two operands have equally many dimensions.
pub(super) fn check_same(kind: VectorKind, one: usize, other: usize) -> Checked<()> {
    if one == other {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::DATA_EXCEPTION, format!("different {} dimensions {one} and {other}", kind.name())))
}

/// Fails unless a value has the expected number of dimensions.
pub(super) fn check_expected(expected: i64, found: i64) -> Checked<()> {
    if expected == found {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::DATA_EXCEPTION, format!("expected {expected} dimensions, not {found}")))
}

/// Returns the error for an "overflow" or an "underflow".
pub(super) fn out_of_range(reason: &str) -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {reason}"))
}

/// Rounds the result of arithmetic to the precision of a kind's elements, and fails if it is too large for them.
#[inline]
pub(super) fn rounded(kind: VectorKind, number: f32) -> Checked<f32> {
    let number = if kind == VectorKind::Half { f16::from_f32(number).to_f32() } else { number };
    if number.is_infinite() { Err(out_of_range("overflow")) } else { Ok(number) }
}
