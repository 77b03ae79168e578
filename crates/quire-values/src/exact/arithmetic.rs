//! `+ - * / %`, with the digits after the point that PostgreSQL gives their results.

use std::cmp::Ordering;

use dashu_int::IBig;
use dashu_int::ops::{Abs, DivRem};
use quire_error::{SqlError, sqlstate};

use super::number::{digits, ten};
use super::{Exact, Finite, SCALE_MAX};

/// Significant digits that a quotient, a root or a logarithm has at least.
pub(super) const SIGNIFICANT: i64 = 16;
/// Digits after the point that they have at most.
pub(super) const SHOWN_MAX: i64 = 1000;

pub(crate) fn division_by_zero() -> SqlError {
    SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero")
}

/// A quotient of integers, half rounded away from zero.
pub(super) fn rounded_quotient(dividend: IBig, divisor: &IBig) -> IBig {
    let (quotient, rest) = dividend.div_rem(divisor);
    if rest.clone().abs() * 2 < divisor.clone().abs() {
        return quotient;
    }
    if (rest < IBig::ZERO) == (*divisor < IBig::ZERO) { quotient + 1 } else { quotient - 1 }
}

/// Where a number begins, in groups of four digits as PostgreSQL keeps them: which group before the point is the first, and what it says.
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

/// PostgreSQL's `select_div_scale`, from where the dividend and the divisor [begin](leading) and from the greater of their scales.
#[inline]
pub(super) fn quotient_scale((weight, first): (i64, u32), (other_weight, other_first): (i64, u32), scale: usize) -> usize {
    let weight = weight - other_weight - i64::from(first <= other_first);
    (SIGNIFICANT - 4 * weight).max(scale as i64).min(SHOWN_MAX) as usize
}

impl Finite {
    /// With so many digits after the point, which must not be fewer than there are.
    pub(super) fn lengthened(&self, scale: usize) -> IBig {
        match scale - self.scale {
            0 => self.unscaled.clone(),
            more => &self.unscaled * ten(more),
        }
    }

    /// Both with the digits of the longer one.
    pub(super) fn aligned(&self, other: &Finite) -> (IBig, IBig, usize) {
        let scale = self.scale.max(other.scale);
        (self.lengthened(scale), other.lengthened(scale), scale)
    }

    /// With so many digits after the point, half rounded away from zero.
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

    /// The quotient with so many digits after the point. The divisor is not 0.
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

/// An infinity with a sign.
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

    /// `div(a, b)`: the quotient without its fraction.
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

    /// As Postgres sorts them: NaN equals NaN and is above all else.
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
