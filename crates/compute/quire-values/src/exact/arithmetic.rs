//! The operators `+ - * / %` for numerics, with PostgreSQL's result scales.

use std::cmp::Ordering;

use dashu_int::IBig;
use dashu_int::ops::{Abs, DivRem};
use quire_error::{SqlError, sqlstate};

use super::number::{digits, ten};
use super::{Exact, Finite, SCALE_MAX};

/// The minimum number of significant digits of a quotient, a root or a logarithm.
pub(super) const SIGNIFICANT: i64 = 16;
/// The maximum scale of a quotient, a root or a logarithm.
pub(super) const SHOWN_MAX: i64 = 1000;

pub(crate) fn division_by_zero() -> SqlError {
    SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero")
}

/// Divides integers, and rounds half away from zero.
pub(super) fn rounded_quotient(dividend: IBig, divisor: &IBig) -> IBig {
    let (quotient, rest) = dividend.div_rem(divisor);
    if rest.clone().abs() * 2 < divisor.clone().abs() {
        return quotient;
    }
    if (rest < IBig::ZERO) == (*divisor < IBig::ZERO) { quotient + 1 } else { quotient - 1 }
}

/// Returns the weight and the value of a number's first base-10000 digit, as PostgreSQL stores it.
pub(super) fn leading(number: &Finite) -> (i64, u32) {
    let digits = digits(&number.unscaled);
    if digits.is_empty() {
        return (0, 0);
    }
    let whole = digits.len() as i64 - number.scale as i64;
    let weight = (whole - 1).div_euclid(4);
    let shown = (whole - 4 * weight) as usize;
    let first = (0..shown).fold(0, |first, at| first * 10 + u32::from(digits.get(at).copied().unwrap_or(b'0') - b'0'));
    (weight, first)
}

/// Computes the scale of a quotient like PostgreSQL's `select_div_scale`, from the [leading](leading) digits of the dividend and the
/// divisor and the greater of their scales.
#[inline]
pub(super) fn quotient_scale((weight, first): (i64, u32), (other_weight, other_first): (i64, u32), scale: usize) -> usize {
    let weight = weight - other_weight - i64::from(first <= other_first);
    (SIGNIFICANT - 4 * weight).max(scale as i64).min(SHOWN_MAX) as usize
}

impl Finite {
    /// Returns the unscaled digits of the number at a scale that is not smaller than its own.
    pub(super) fn lengthened(&self, scale: usize) -> IBig {
        match scale - self.scale {
            0 => self.unscaled.clone(),
            more => &self.unscaled * ten(more),
        }
    }

    /// Rescales two numbers to the greater of their scales. Returns both unscaled values and that scale.
    pub(super) fn aligned(&self, other: &Finite) -> (IBig, IBig, usize) {
        let scale = self.scale.max(other.scale);
        (self.lengthened(scale), other.lengthened(scale), scale)
    }

    /// Rounds the number to a scale, half away from zero.
    pub fn rounded(&self, scale: usize) -> Finite {
        let unscaled = match self.scale.checked_sub(scale) {
            None | Some(0) => self.lengthened(scale),
            Some(fewer) => rounded_quotient(self.unscaled.clone(), &ten(fewer)),
        };
        Finite { unscaled, scale }
    }

    pub(super) fn quotient_scale(&self, divisor: &Finite) -> usize {
        quotient_scale(leading(self), leading(divisor), self.scale.max(divisor.scale))
    }

    /// Divides by a non-zero divisor, and rounds the quotient to `scale`.
    pub(super) fn quotient(&self, divisor: &Finite, scale: usize) -> Finite {
        let up = scale as i64 + divisor.scale as i64 - self.scale as i64;
        let power = ten(up.unsigned_abs() as usize);
        let unscaled = match up >= 0 {
            true => rounded_quotient(&self.unscaled * power, &divisor.unscaled),
            false => rounded_quotient(self.unscaled.clone(), &(&divisor.unscaled * power)),
        };
        Finite { unscaled, scale }
    }
}

/// Returns the numeric infinity with the given sign.
pub(super) fn infinite(sign: i32) -> Exact {
    if sign < 0 { Exact::NegativeInfinity } else { Exact::Infinity }
}

impl Exact {
    pub fn add(&self, other: &Exact) -> Exact {
        match (self, other) {
            (Exact::Finite(a), Exact::Finite(b)) => {
                let (a, b, scale) = a.aligned(b);
                Exact::new(a + b, scale)
            }
            (Exact::NaN, _) | (_, Exact::NaN) | (Exact::Infinity, Exact::NegativeInfinity) | (Exact::NegativeInfinity, Exact::Infinity) => {
                Exact::NaN
            }
            (Exact::Finite(_), infinite) | (infinite, _) => infinite.clone(),
        }
    }

    pub fn negated(&self) -> Exact {
        match self {
            Exact::Finite(number) => Exact::new(-&number.unscaled, number.scale),
            Exact::Infinity => Exact::NegativeInfinity,
            Exact::NegativeInfinity => Exact::Infinity,
            Exact::NaN => Exact::NaN,
        }
    }

    pub fn subtract(&self, other: &Exact) -> Exact {
        match (self, other) {
            (Exact::Finite(a), Exact::Finite(b)) => {
                let (a, b, scale) = a.aligned(b);
                Exact::new(a - b, scale)
            }
            _ => self.add(&other.negated()),
        }
    }

    pub fn multiply(&self, other: &Exact) -> Exact {
        match (self, other) {
            (Exact::Finite(a), Exact::Finite(b)) => {
                let product = Finite { unscaled: &a.unscaled * &b.unscaled, scale: a.scale + b.scale };
                Exact::Finite(if product.scale > SCALE_MAX { product.rounded(SCALE_MAX) } else { product })
            }
            (Exact::NaN, _) | (_, Exact::NaN) => Exact::NaN,
            _ => match self.signum() * other.signum() {
                0 => Exact::NaN,
                sign => infinite(sign),
            },
        }
    }

    pub fn divide(&self, other: &Exact) -> Result<Exact, SqlError> {
        self.divided(other, |a, b| a.quotient(b, a.quotient_scale(b)))
    }

    /// Computes `div(a, b)`: the quotient truncated to an integer.
    pub fn divide_whole(&self, other: &Exact) -> Result<Exact, SqlError> {
        self.divided(other, |a, b| {
            let (a, b, _) = a.aligned(b);
            Finite { unscaled: a / b, scale: 0 }
        })
    }

    fn divided(&self, other: &Exact, of: impl Fn(&Finite, &Finite) -> Finite) -> Result<Exact, SqlError> {
        Ok(match (self, other) {
            (Exact::NaN, _) | (_, Exact::NaN) => Exact::NaN,
            (_, Exact::Finite(b)) if b.signum() == 0 => return Err(division_by_zero()),
            (Exact::Finite(a), Exact::Finite(b)) => Exact::Finite(of(a, b)),
            (Exact::Finite(_), _) => Exact::ZERO,
            (infinity, Exact::Finite(b)) => infinite(infinity.signum() * b.signum()),
            _ => Exact::NaN,
        })
    }

    pub fn remainder(&self, other: &Exact) -> Result<Exact, SqlError> {
        Ok(match (self, other) {
            (Exact::NaN, _) | (_, Exact::NaN) => Exact::NaN,
            (_, Exact::Finite(b)) if b.signum() == 0 => return Err(division_by_zero()),
            (Exact::Finite(a), Exact::Finite(b)) => {
                let (a, b, scale) = a.aligned(b);
                Exact::new(a % b, scale)
            }
            (Exact::Finite(_), _) => self.clone(),
            _ => Exact::NaN,
        })
    }

    /// Compares numerics in PostgreSQL's order: NaN equals NaN and is greater than all other values.
    pub fn compare(&self, other: &Exact) -> Ordering {
        let rank = |value: &Exact| match value {
            Exact::NegativeInfinity => 0,
            Exact::Finite(_) => 1,
            Exact::Infinity => 2,
            Exact::NaN => 3,
        };
        match (self, other) {
            (Exact::Finite(a), Exact::Finite(b)) => {
                let (a, b, _) = a.aligned(b);
                a.cmp(&b)
            }
            _ => rank(self).cmp(&rank(other)),
        }
    }
}
