//! Numerics with all their digits: those of columns without a precision, and of whatever has no room in 128 bits.
//!
//! A value is kept as bytes that sort as the numbers do, with the number of digits that are shown after them ([`bytes`]). Reading and writing text
//! moves digits only; to calculate, they become an integer and a scale: [`Short`] where the integer fits into 128 bits, and else [`Exact`].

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
pub use short::Short;
pub(crate) mod words;

mod column;
pub use column::{Column, is_exact};
mod sum;
pub use sum::Sum;

mod arithmetic;
mod functions;
pub use functions::Cut;

mod convert;
pub(crate) use convert::to_numbers;
pub use convert::{from_numbers, nearest_float};

use quire_error::sqlstate;

use crate::ValueError;

/// Digits before the point, and after it.
pub(crate) const WHOLE_DIGITS_MAX: usize = 131_072;
pub(crate) const SCALE_MAX: usize = 16_383;

/// 22003, of a number that has more digits than a numeric can.
pub(crate) fn overflow() -> ValueError {
    ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

#[cfg(test)]
mod tests;
