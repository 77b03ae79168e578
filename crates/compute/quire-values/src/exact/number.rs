//! Numerics in the form for arithmetic: a big integer and a scale.

use dashu_int::{IBig, UBig};

use super::words::{DIGITS_MAX, power_of_ten};
use super::{Decimal, SCALE_MAX, ShortNumeric, Sign, ValueError};

/// An arbitrary-precision numeric, which may be infinite or NaN.
#[derive(Clone, Debug, PartialEq)]
pub enum Exact {
    NegativeInfinity,
    Finite(Finite),
    Infinity,
    NaN,
}

/// A finite numeric: the big integer `unscaled`, divided by 10 to the power of `scale`.
#[derive(Clone, Debug, PartialEq)]
pub struct Finite {
    pub unscaled: IBig,
    pub scale: usize,
}

/// Returns 10 to a power, as a big integer.
pub(super) fn ten(power: usize) -> IBig {
    match power_of_ten(power) {
        Some(small) => IBig::from(small),
        None => IBig::from(10).pow(power),
    }
}

impl Exact {
    pub const ZERO: Exact = Exact::Finite(Finite { unscaled: IBig::ZERO, scale: 0 });

    pub fn whole(number: impl Into<IBig>) -> Exact {
        Exact::new(number, 0)
    }

    pub fn new(unscaled: impl Into<IBig>, scale: usize) -> Exact {
        Exact::Finite(Finite { unscaled: unscaled.into(), scale })
    }

    /// Decodes a stored numeric.
    pub fn read(bytes: &[u8]) -> Exact {
        ShortNumeric::read(bytes).map_or_else(|| Exact::from(Decimal::read(bytes)), Exact::from)
    }

    /// Encodes the numeric in its stored form. Fails with 22003 if it has too many digits.
    pub fn bytes(&self) -> Result<Vec<u8>, ValueError> {
        let mut out = vec![];
        self.write(&mut out)?;
        Ok(out)
    }

    /// Appends the numeric's stored form.
    pub(super) fn write(&self, out: &mut Vec<u8>) -> Result<(), ValueError> {
        if let Exact::Finite(number) = self
            && let Some(short) = number.short()
        {
            short.write(out);
            return Ok(());
        }
        self.decimal().write(out)
    }

    pub fn decimal(&self) -> Decimal {
        match self {
            Exact::NegativeInfinity => Decimal::special(Sign::NegativeInfinity),
            Exact::Infinity => Decimal::special(Sign::Infinity),
            Exact::NaN => Decimal::special(Sign::NaN),
            Exact::Finite(Finite { unscaled, scale }) => {
                let sign = if *unscaled < IBig::ZERO { Sign::Negative } else { Sign::Positive };
                Decimal { sign, digits: digits(unscaled), scale: *scale }
            }
        }
    }

    /// Returns the bytes of memory that the numeric's digits use.
    pub fn size(&self) -> usize {
        match self {
            Exact::Finite(number) => std::mem::size_of_val(number.unscaled.as_sign_words().1),
            _ => 0,
        }
    }

    /// Returns the sign as -1, 0 or 1. NaN gives 0.
    pub fn signum(&self) -> i32 {
        match self {
            Exact::NegativeInfinity => -1,
            Exact::Infinity => 1,
            Exact::NaN => 0,
            Exact::Finite(number) => number.signum(),
        }
    }
}

impl Finite {
    fn short(&self) -> Option<ShortNumeric> {
        (self.scale <= SCALE_MAX).then_some(ShortNumeric { unscaled: i128::try_from(&self.unscaled).ok()?, scale: self.scale })
    }

    pub fn signum(&self) -> i32 {
        match self.unscaled.cmp(&IBig::ZERO) {
            std::cmp::Ordering::Less => -1,
            std::cmp::Ordering::Equal => 0,
            std::cmp::Ordering::Greater => 1,
        }
    }
}

/// Returns the ASCII digits of an integer's absolute value. Zero has no digits.
pub(super) fn digits(number: &IBig) -> Vec<u8> {
    if *number == IBig::ZERO {
        return vec![];
    }
    let text = match i128::try_from(number) {
        Ok(small) => small.unsigned_abs().to_string(),
        Err(_) => number.clone().into_parts().1.to_string(),
    };
    text.into_bytes()
}

impl From<ShortNumeric> for Exact {
    fn from(short: ShortNumeric) -> Exact {
        Exact::new(short.unscaled, short.scale)
    }
}

impl From<Decimal> for Exact {
    fn from(decimal: Decimal) -> Exact {
        let is_negative = match decimal.sign {
            Sign::NegativeInfinity => return Exact::NegativeInfinity,
            Sign::Infinity => return Exact::Infinity,
            Sign::NaN => return Exact::NaN,
            sign => sign == Sign::Negative,
        };
        let number = match decimal.digits.len() {
            0..=DIGITS_MAX => IBig::from(decimal.digits.iter().fold(0u128, |number, digit| number * 10 + u128::from(digit - b'0'))),
            _ => {
                let text = String::from_utf8_lossy(&decimal.digits);
                IBig::from(UBig::from_str_radix(&text, 10).unwrap_or(UBig::ZERO))
            }
        };
        Exact::new(if is_negative { -number } else { number }, decimal.scale)
    }
}
