//! Mathematical functions of numerics, with PostgreSQL's result scales.

use dashu_float::DBig;
use dashu_int::IBig;
use dashu_int::ops::{Abs, Gcd, SquareRoot, UnsignedAbs};
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;

use super::arithmetic::{SHOWN_MAX, SIGNIFICANT, leading};
use super::number::{digits, ten};
use super::{Exact, Finite, SCALE_MAX, WHOLE_DIGITS_MAX, overflow};

/// The limit for the argument of `exp`, above which the result has too many digits to compute.
const EXPONENT_MAX: f64 = 6000.0;
/// The number of guard digits that are computed beyond the result's scale.
const SPARE: i64 = 12;
/// The greatest number whose factorial fits into a numeric.
const FACTORIAL_MAX: i64 = 32_177;

/// The rounding mode for reducing a number's scale.
#[derive(Clone, Copy, PartialEq)]
pub enum RoundingMode {
    /// Rounds half away from zero.
    Round,
    Truncate,
    Floor,
    Ceil,
}

fn no_logarithm(of: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_LOGARITHM, format!("cannot take logarithm of {of}"))
}

/// Approximates a numeric as a float. A value that is too large becomes the greatest finite float.
fn float(number: &Finite) -> f64 {
    let digits = digits(&number.unscaled);
    let shown = digits.iter().take(17).fold(0.0, |value, digit| value * 10.0 + f64::from(digit - b'0'));
    let power = digits.len() as i64 - digits.len().min(17) as i64 - number.scale as i64;
    let size = (shown * 10f64.powi(power.clamp(-400, 400) as i32)).min(f64::MAX);
    f64::from(number.signum()) * size
}

fn big(number: &Finite, precision: i64) -> DBig {
    DBig::from_parts(number.unscaled.clone(), -(number.scale as isize)).with_precision(precision.max(1) as usize).value()
}

/// Converts a big float to a numeric, rounded to `scale`.
fn shown(value: &DBig, scale: i64) -> Exact {
    let (significand, exponent) = (value.repr().significand().clone(), value.repr().exponent());
    let whole = match exponent >= 0 {
        true => Finite { unscaled: significand * ten(exponent as usize), scale: 0 },
        false => Finite { unscaled: significand, scale: exponent.unsigned_abs() },
    };
    Exact::Finite(whole.rounded(scale as usize))
}

/// Chooses the scale of a result whose first digit is at the decimal position `weight`: enough for 16 significant digits, and at least the
/// arguments' scales.
fn scale_for(weight: i64, arguments: &[&Finite]) -> i64 {
    let given = arguments.iter().map(|number| number.scale as i64).max().unwrap_or(0);
    (SIGNIFICANT - weight).max(given).clamp(0, SHOWN_MAX)
}

/// Estimates the decimal position of the first digit of a number's natural logarithm.
fn logarithm_weight(number: &Finite) -> i64 {
    let tenths = |tenths: i32| number.compare(&Finite { unscaled: tenths.into(), scale: 1 });
    if tenths(9).is_ge() && tenths(11).is_le() {
        let (value, one, scale) = number.aligned(&Finite { unscaled: IBig::ONE, scale: 0 });
        let (weight, first) = leading(&Finite { unscaled: value - one, scale });
        return if first == 0 { 0 } else { 4 * weight + i64::from(first.ilog10()) };
    }
    let digits = digits(&number.unscaled);
    let shown = digits.iter().take(8).fold(0.0, |value, digit| value * 10.0 + f64::from(digit - b'0'));
    let power = digits.len() as f64 - digits.len().min(8) as f64 - number.scale as f64;
    let logarithm: f64 = shown.ln() + power * std::f64::consts::LN_10;
    logarithm.abs().log10() as i64
}

impl Finite {
    fn compare(&self, other: &Finite) -> std::cmp::Ordering {
        let (a, b, _) = self.aligned(other);
        a.cmp(&b)
    }

    fn is_one(&self) -> bool {
        self.compare(&Finite { unscaled: IBig::ONE, scale: 0 }).is_eq()
    }

    /// Returns the number as an integer, or `None` if it has a fraction.
    fn integer(&self) -> Option<IBig> {
        let size = ten(self.scale);
        (&self.unscaled % &size == IBig::ZERO).then(|| &self.unscaled / size)
    }

    /// Raises the number to an integer power. The exponent must not be negative if the number is 0.
    fn whole_power(&self, exponent: i32) -> Result<Exact, SqlError> {
        let scale = SIGNIFICANT.max(self.scale as i64).min(SHOWN_MAX);
        if exponent == 0 {
            return Ok(Exact::new(ten(scale as usize), scale as usize));
        }
        if self.signum() == 0 {
            return Ok(Exact::new(0, scale as usize));
        }
        let weight = float_logarithm(self) * f64::from(exponent);
        if weight > WHOLE_DIGITS_MAX as f64 {
            return Err(overflow().into());
        }
        if weight + 1.0 < -(scale as f64) {
            return Ok(Exact::new(0, scale as usize));
        }
        // Each multiplication may lose some of the last digits.
        let digits = (weight as i64 + scale).max(0) + 2 * SPARE;
        Ok(shown(&big(self, digits).powi(exponent.into()), scale))
    }

    /// Computes the square root of a non-negative number, rounded to `scale`.
    fn root(&self, scale: usize) -> Finite {
        let up = 2 * scale as i64 - self.scale as i64;
        let power = ten(up.unsigned_abs() as usize);
        let square = if up >= 0 { &self.unscaled * power } else { &self.unscaled / power }.unsigned_abs();
        let root = square.sqrt();
        let is_nearer_above = square - &root * &root > root;
        Finite { unscaled: IBig::from(root) + i32::from(is_nearer_above), scale }
    }

    /// Returns the number's scale without trailing zeros, as `min_scale` does.
    pub fn needed_scale(&self) -> usize {
        let digits = digits(&self.unscaled);
        let zeros = digits.iter().rev().take_while(|digit| **digit == b'0').count();
        if digits.is_empty() { 0 } else { self.scale.saturating_sub(zeros) }
    }

    /// Rounds the number to `scale` in the given mode. A negative scale rounds to tens, hundreds and so on.
    pub fn cut(&self, scale: i64, cut: RoundingMode) -> Finite {
        let scale = scale.clamp(-(WHOLE_DIGITS_MAX as i64), SCALE_MAX as i64);
        let fewer = self.scale as i64 - scale;
        if fewer <= 0 {
            return self.rounded(scale as usize);
        }
        let size = ten(fewer as usize);
        let whole = match cut {
            RoundingMode::Round => super::arithmetic::rounded_quotient(self.unscaled.clone(), &size),
            RoundingMode::Truncate | RoundingMode::Floor | RoundingMode::Ceil => {
                let (quotient, rest) = (&self.unscaled / &size, &self.unscaled % &size);
                match cut {
                    RoundingMode::Floor if rest < IBig::ZERO => quotient - 1,
                    RoundingMode::Ceil if rest > IBig::ZERO => quotient + 1,
                    _ => quotient,
                }
            }
        };
        let unscaled = if scale < 0 { whole * ten(scale.unsigned_abs() as usize) } else { whole };
        Finite { unscaled, scale: scale.max(0) as usize }
    }
}

impl Exact {
    pub fn cut(&self, scale: i64, cut: RoundingMode) -> Exact {
        match self {
            Exact::Finite(number) => Exact::Finite(number.cut(scale, cut)),
            special => special.clone(),
        }
    }

    pub fn absolute(&self) -> Exact {
        if self.signum() < 0 { self.negated() } else { self.clone() }
    }

    pub fn sign(&self) -> Exact {
        if *self == Exact::NaN { Exact::NaN } else { Exact::whole(self.signum()) }
    }

    pub fn trimmed(&self) -> Exact {
        match self {
            Exact::Finite(number) => Exact::Finite(number.cut(number.needed_scale() as i64, RoundingMode::Truncate)),
            special => special.clone(),
        }
    }

    pub fn square_root(&self) -> Result<Exact, SqlError> {
        if self.signum() < 0 {
            return Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION, "cannot take square root of a negative number"));
        }
        let Exact::Finite(number) = self else { return Ok(self.clone()) };
        let (weight, _) = leading(number);
        // The root has half the digits before the point, which PostgreSQL counts in groups of four.
        let scale = scale_for((weight + 1) * 4 / 2 - 1, &[number]);
        Ok(Exact::Finite(number.root(scale as usize)))
    }

    /// Computes the variance of `count` numbers from their sum and sum of squares, or the standard deviation if `root` is set. `degrees`
    /// (of freedom) must be positive.
    pub fn variance(count: i64, degrees: i64, sum: &Exact, squares: &Exact, root: bool) -> Exact {
        let deviations = Exact::whole(count).multiply(squares).subtract(&sum.multiply(sum));
        let Exact::Finite(deviations) = deviations else { return Exact::NaN };
        if deviations.signum() <= 0 {
            return Exact::ZERO;
        }
        let divisor = Finite { unscaled: IBig::from(count) * degrees, scale: 0 };
        let scale = deviations.quotient_scale(&divisor);
        let variance = deviations.quotient(&divisor, scale);
        Exact::Finite(if root { variance.root(scale) } else { variance })
    }

    pub fn exponential(&self) -> Result<Exact, SqlError> {
        let number = match self {
            Exact::Finite(number) => number,
            Exact::NegativeInfinity => return Ok(Exact::ZERO),
            special => return Ok(special.clone()),
        };
        let size = float(number);
        let weight = (size * std::f64::consts::LOG10_E).clamp(-2000.0, 2000.0) as i64;
        let scale = scale_for(weight, &[number]);
        if size.abs() >= EXPONENT_MAX {
            return if size > 0.0 { Err(overflow().into()) } else { Ok(Exact::new(0, scale as usize)) };
        }
        let digits = ((size * std::f64::consts::LOG10_E) as i64 + scale).max(0) + SPARE;
        Ok(shown(&big(number, digits + SPARE).exp(), scale))
    }

    /// Checks the argument of a logarithm. Returns the finite number, or the special value (NaN or infinity) that is itself the result.
    /// Fails for zero and negative numbers.
    fn positive(&self) -> Result<Result<&Finite, Exact>, SqlError> {
        match self {
            Exact::NaN => Ok(Err(Exact::NaN)),
            value if value.signum() < 0 => Err(no_logarithm("a negative number")),
            value if value.signum() == 0 => Err(no_logarithm("zero")),
            Exact::Finite(number) => Ok(Ok(number)),
            infinity => Ok(Err(infinity.clone())),
        }
    }

    pub fn natural_logarithm(&self) -> Result<Exact, SqlError> {
        let number = match self.positive()? {
            Ok(number) => number,
            Err(special) => return Ok(special),
        };
        let scale = scale_for(logarithm_weight(number), &[number]);
        if number.is_one() {
            return Ok(Exact::new(0, scale as usize));
        }
        Ok(shown(&big(number, scale + SPARE).ln(), scale))
    }

    /// Computes the logarithm of the number to a base.
    pub fn logarithm(&self, base: &Exact) -> Result<Exact, SqlError> {
        if *self == Exact::NaN || *base == Exact::NaN {
            return Ok(Exact::NaN);
        }
        let (base, number) = match (base.positive()?, self.positive()?) {
            (Ok(base), Ok(number)) => (base, number),
            (Err(_), Err(_)) => return Ok(Exact::NaN),
            // The base is infinite.
            (Err(_), Ok(_)) => return Ok(Exact::ZERO),
            (Ok(_), Err(infinity)) => return Ok(infinity),
        };
        let (base_weight, weight) = (logarithm_weight(base), logarithm_weight(number));
        let scale = scale_for(weight - base_weight, &[base, number]);
        if base.is_one() {
            return Err(super::arithmetic::division_by_zero());
        }
        if number.is_one() {
            return Ok(Exact::new(0, scale as usize));
        }
        let digits = scale + weight.abs() + 2 * base_weight.abs() + SPARE;
        Ok(shown(&(big(number, digits).ln() / big(base, digits).ln()), scale))
    }

    pub fn power(&self, exponent: &Exact) -> Result<Exact, SqlError> {
        let (base, exponent) = match (self, exponent) {
            (Exact::Finite(base), Exact::Finite(exponent)) => (base, exponent),
            _ => return self.infinite_power(exponent),
        };
        check_power(base.signum(), exponent.signum(), exponent.integer().is_some())?;
        if let Some(whole) = exponent.integer().and_then(|whole| i32::try_from(&whole).ok()) {
            return base.whole_power(whole);
        }
        if base.signum() == 0 {
            return Ok(Exact::new(0, SIGNIFICANT as usize));
        }
        let weight = float_logarithm(base) * float(exponent);
        if weight.abs() >= EXPONENT_MAX * std::f64::consts::LOG10_E {
            return if weight > 0.0 { Err(overflow().into()) } else { Ok(Exact::new(0, SHOWN_MAX as usize)) };
        }
        let scale = scale_for(weight as i64, &[base, exponent]);
        // A negative base has an integer exponent here, though one that exceeds 32 bits.
        let is_negative = base.signum() < 0 && exponent.integer().is_some_and(|whole| whole % 2 != 0);
        let size = Finite { unscaled: base.unscaled.clone().abs(), scale: base.scale };
        let power = match size.is_one() {
            true => Exact::Finite(size.rounded(scale as usize)),
            false => {
                let digits = (weight as i64 + scale).max(0) + 2 * SPARE + float(exponent).abs().max(1.0).log10() as i64;
                shown(&big(&size, digits).powf(&big(exponent, digits)), scale)
            }
        };
        Ok(if is_negative { power.negated() } else { power })
    }

    /// Computes a power whose base or exponent is NaN or infinite, by the POSIX rules for `pow`.
    fn infinite_power(&self, exponent: &Exact) -> Result<Exact, SqlError> {
        let one = Exact::whole(1);
        let is_one = |value: &Exact| value.compare(&one).is_eq();
        let is_zero = |value: &Exact| matches!(value, Exact::Finite(number) if number.signum() == 0);
        if *self == Exact::NaN {
            return Ok(if is_zero(exponent) { one } else { Exact::NaN });
        }
        if *exponent == Exact::NaN {
            return Ok(if is_one(self) { one } else { Exact::NaN });
        }
        let integer = match exponent {
            Exact::Finite(number) => number.integer(),
            _ => None,
        };
        let is_infinite = !matches!(exponent, Exact::Finite(_));
        check_power(self.signum(), exponent.signum(), is_infinite || integer.is_some())?;
        if is_one(self) || is_zero(exponent) {
            return Ok(one);
        }
        if is_zero(self) {
            return Ok(Exact::ZERO);
        }
        let grows = exponent.signum() > 0;
        if is_infinite {
            return Ok(match self.absolute().compare(&one) {
                std::cmp::Ordering::Equal => one,
                size if size.is_gt() == grows => Exact::Infinity,
                _ => Exact::ZERO,
            });
        }
        let is_odd = integer.is_some_and(|whole| whole % 2 != 0);
        Ok(match (grows, self) {
            (false, _) => Exact::ZERO,
            (true, Exact::NegativeInfinity) if is_odd => Exact::NegativeInfinity,
            _ => Exact::Infinity,
        })
    }

    /// Computes the greatest common divisor of two numerics.
    pub fn common_divisor(&self, other: &Exact) -> Exact {
        let (Exact::Finite(a), Exact::Finite(b)) = (self, other) else { return Exact::NaN };
        let (a, b, scale) = a.aligned(b);
        Exact::new(gcd(&a, &b), scale)
    }

    /// Computes the least common multiple of two numerics.
    pub fn common_multiple(&self, other: &Exact) -> Exact {
        let (Exact::Finite(a), Exact::Finite(b)) = (self, other) else { return Exact::NaN };
        let (a, b, scale) = a.aligned(b);
        if a == IBig::ZERO || b == IBig::ZERO {
            return Exact::new(0, scale);
        }
        let divisor = gcd(&a, &b);
        Exact::new((a / divisor * b).abs(), scale)
    }

    /// Returns the index, from 0, of the bucket that holds the number, among `count` equal buckets between `low` and `high`. The quotient
    /// is rounded, so a number just below a boundary may fall above it.
    pub fn part_of(&self, low: &Exact, high: &Exact, count: i32) -> i64 {
        let part = self.subtract(low).multiply(&Exact::whole(count)).divide(&high.subtract(low));
        match part.map(|part| part.cut(0, RoundingMode::Floor)) {
            Ok(Exact::Finite(part)) => i64::try_from(&part.unscaled).unwrap_or_default(),
            _ => 0,
        }
    }

    pub fn factorial(number: i64) -> Result<Exact, SqlError> {
        if number < 0 {
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "factorial of a negative number is undefined"));
        }
        if number > FACTORIAL_MAX {
            return Err(overflow().into());
        }
        let mut product = IBig::ONE;
        for factor in 2..=number {
            if factor % 1024 == 0 && cancel::check().is_err() {
                return Err(SqlError::cancelled());
            }
            product *= factor;
        }
        Ok(Exact::whole(product))
    }
}

fn gcd(a: &IBig, b: &IBig) -> IBig {
    if *a == IBig::ZERO && *b == IBig::ZERO { IBig::ZERO } else { a.gcd(b).into() }
}

/// Approximates log10 of a number's absolute value as a float.
fn float_logarithm(number: &Finite) -> f64 {
    let digits = digits(&number.unscaled);
    let shown = digits.iter().take(16).fold(0.0, |value, digit| value * 10.0 + f64::from(digit - b'0'));
    let logarithm: f64 = shown.log10();
    logarithm + digits.len() as f64 - digits.len().min(16) as f64 - number.scale as f64
}

fn check_power(sign: i32, exponent: i32, is_whole: bool) -> Result<(), SqlError> {
    if sign == 0 && exponent < 0 {
        return Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION, "zero raised to a negative power is undefined"));
    }
    if sign < 0 && !is_whole {
        return Err(SqlError::new(
            sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION,
            "a negative number raised to a non-integer power yields a complex result",
        ));
    }
    Ok(())
}
