//! Arbitrary-precision numerics: the values of `numeric` columns without a precision, and all values that do not fit into 128 bits.
//!
//! A value is stored as bytes that sort as the numbers do, followed by its scale ([`bytes`]). Parsing and formatting only move digits. For
//! arithmetic, a value becomes an integer and a scale: [`ShortNumeric`] if the integer fits into 128 bits, and otherwise [`Exact`].

mod bytes;
pub(crate) use bytes::split_key;
pub use bytes::{Decimal, Sign, canonical, key};

mod text;
pub use text::parse;

mod binary;
pub(crate) use binary::write_binary;

mod number;
pub use number::Exact;
pub(crate) use number::Finite;

mod short;
pub use short::ShortNumeric;
pub(crate) mod words;

mod column;
pub use column::{Column, is_exact};
mod sum;
pub use sum::Sum;

mod arithmetic;
mod functions;
pub use functions::RoundingMode;

mod convert;
pub(crate) use convert::to_numbers;
pub use convert::{from_numbers, nearest_float};

use quire_error::sqlstate;

use crate::ValueError;

/// The maximum number of digits before a numeric's decimal point.
pub(crate) const WHOLE_DIGITS_MAX: usize = 131_072;
pub(crate) const SCALE_MAX: usize = 16_383;

/// Creates the error for a number with more digits than a numeric can hold (22003).
pub(crate) fn overflow() -> ValueError {
    ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

#[cfg(test)]
mod tests;
