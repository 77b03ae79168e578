//! Finite numerics whose digits fit into 128 bits, as nearly all do.
//!
//! Each operation gives the same digits as [`Exact`](super::Exact), or `None` if a value does not fit or the operation fails. The caller
//! then falls back to `Exact`, which also reports the errors.

use super::arithmetic::quotient_scale;
use super::words::{TENS, digit_count, multiply_divide, power_of_ten, product, root_of_product, signed};
use super::{RoundingMode, SCALE_MAX};

/// A finite numeric whose digits fit into 128 bits: `unscaled`, divided by 10 to the power of `scale`. The scale is at most [`SCALE_MAX`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ShortNumeric {
    pub unscaled: i128,
    pub scale: usize,
}

impl ShortNumeric {
    #[inline]
    pub fn whole(number: i64) -> ShortNumeric {
        ShortNumeric { unscaled: number.into(), scale: 0 }
    }

    /// Returns the unscaled digits at a scale that is not smaller than the number's own, or `None` on overflow.
    #[inline]
    fn lengthened(self, scale: usize) -> Option<i128> {
        if scale == self.scale { Some(self.unscaled) } else { product(self.unscaled, power_of_ten(scale - self.scale)? as i128) }
    }

    #[inline]
    pub fn checked_add(self, other: ShortNumeric) -> Option<ShortNumeric> {
        let scale = self.scale.max(other.scale);
        Some(ShortNumeric { unscaled: self.lengthened(scale)?.checked_add(other.lengthened(scale)?)?, scale })
    }

    #[inline]
    pub fn subtract(self, other: ShortNumeric) -> Option<ShortNumeric> {
        self.checked_add(ShortNumeric { unscaled: other.unscaled.checked_neg()?, ..other })
    }

    #[inline]
    pub fn multiply(self, other: ShortNumeric) -> Option<ShortNumeric> {
        let scale = self.scale + other.scale;
        if scale <= SCALE_MAX { Some(ShortNumeric { unscaled: product(self.unscaled, other.unscaled)?, scale }) } else { None }
    }

    pub fn divide(self, divisor: ShortNumeric) -> Option<ShortNumeric> {
        let scale = self.quotient_scale(divisor);
        let power = power_of_ten((scale + divisor.scale).checked_sub(self.scale)?)?;
        let magnitude = multiply_divide(self.unscaled.unsigned_abs(), power, divisor.unscaled.unsigned_abs())?;
        Some(ShortNumeric { unscaled: signed(magnitude, (self.unscaled < 0) != (divisor.unscaled < 0))?, scale })
    }

    /// Returns the scale that PostgreSQL gives the quotient of two numerics.
    #[inline]
    pub fn quotient_scale(self, divisor: ShortNumeric) -> usize {
        quotient_scale(self.leading(), divisor.leading(), self.scale.max(divisor.scale))
    }

    pub fn remainder(self, divisor: ShortNumeric) -> Option<ShortNumeric> {
        let scale = self.scale.max(divisor.scale);
        Some(ShortNumeric { unscaled: self.lengthened(scale)?.checked_rem(divisor.lengthened(scale)?)?, scale })
    }

    /// Returns the weight and the value of the number's first base-10000 digit, as PostgreSQL stores it.
    #[inline]
    fn leading(self) -> (i64, u32) {
        let magnitude = self.unscaled.unsigned_abs();
        if magnitude == 0 {
            return (0, 0);
        }
        let weight = (digit_count(magnitude) as i64 - self.scale as i64 - 1).div_euclid(4);
        let behind = self.scale as i64 + 4 * weight;
        let power = &TENS[behind.unsigned_abs() as usize];
        let first = if behind >= 0 { power.div_rem(magnitude).0 } else { magnitude * power.value };
        (weight, first as u32)
    }

    /// Rounds the number to `scale` in the given mode. Returns `None` for a negative scale or on overflow.
    pub fn cut(self, scale: i64, cut: RoundingMode) -> Option<ShortNumeric> {
        let scale = usize::try_from(scale).ok()?.min(SCALE_MAX);
        if scale >= self.scale {
            return Some(ShortNumeric { unscaled: self.lengthened(scale)?, scale });
        }
        let (power, is_negative) = (TENS.get(self.scale - scale)?, self.unscaled < 0);
        let (kept, lost) = power.div_rem(self.unscaled.unsigned_abs());
        let goes_away_from_zero = match cut {
            RoundingMode::Round => lost >= power.value - lost,
            RoundingMode::Truncate => false,
            RoundingMode::Floor => lost > 0 && is_negative,
            RoundingMode::Ceil => lost > 0 && !is_negative,
        };
        Some(ShortNumeric { unscaled: signed(kept + u128::from(goes_away_from_zero), is_negative)?, scale })
    }

    /// Rounds the number for a column of this precision and scale. Returns `None` if it does not fit.
    #[inline]
    pub fn within(self, precision: usize, scale: i64) -> Option<ShortNumeric> {
        self.cut(scale, RoundingMode::Round).filter(|rounded| digit_count(rounded.unscaled.unsigned_abs()) <= precision)
    }

    /// Computes a variance or standard deviation like [`Exact::variance`](super::Exact::variance), or returns `None` on overflow.
    pub fn variance(count: i64, degrees: i64, sum: ShortNumeric, squares: ShortNumeric, root: bool) -> Option<ShortNumeric> {
        let deviations = ShortNumeric::whole(count).multiply(squares)?.subtract(sum.multiply(sum)?)?;
        if deviations.unscaled <= 0 {
            return Some(ShortNumeric::whole(0));
        }
        let variance = deviations.divide(ShortNumeric::whole(count).multiply(ShortNumeric::whole(degrees))?)?;
        if !root {
            return Some(variance);
        }
        Some(ShortNumeric { unscaled: root_of_product(variance.unscaled.unsigned_abs(), power_of_ten(variance.scale)?)?, ..variance })
    }
}
