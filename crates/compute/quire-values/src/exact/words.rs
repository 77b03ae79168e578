//! Integer arithmetic in machine words, for numerics: powers of ten, rounded quotients and square roots.
//!
//! A division instruction takes as long as thirty multiplications, so a constant divisor is applied by multiplying with its reciprocal.

/// A constant divisor with its precomputed reciprocal, for fast division.
#[derive(Clone, Copy)]
pub(crate) struct Divisor {
    pub(crate) value: u128,
    reciprocal: u128,
}

impl Divisor {
    /// Precomputes the reciprocal of a divisor, which must not be 0.
    pub(crate) const fn new(value: u128) -> Divisor {
        Divisor { value, reciprocal: u128::MAX / value }
    }

    /// Divides `dividend` by this divisor. Returns the quotient and the remainder.
    #[inline]
    pub(crate) fn div_rem(&self, dividend: u128) -> (u128, u128) {
        // The reciprocal is rounded down, so this estimate is the quotient or one less.
        let (_, quotient) = dividend.carrying_mul(self.reciprocal, 0);
        let remainder = dividend - quotient * self.value;
        if remainder >= self.value { (quotient + 1, remainder - self.value) } else { (quotient, remainder) }
    }
}

/// The number of decimal digits that always fit into a signed 128-bit integer.
pub(super) const DIGITS_MAX: usize = 38;

/// The powers of ten that fit into 128 bits, indexed by exponent.
pub(crate) static TENS: [Divisor; DIGITS_MAX + 1] = {
    let mut powers = [Divisor::new(1); DIGITS_MAX + 1];
    let mut exponent = 1;
    while exponent <= DIGITS_MAX {
        powers[exponent] = Divisor::new(10u128.pow(exponent as u32));
        exponent += 1;
    }
    powers
};

/// Returns 10 to a power, or `None` if that exceeds 128 bits.
#[inline]
pub(crate) fn power_of_ten(exponent: usize) -> Option<u128> {
    if exponent <= DIGITS_MAX { Some(TENS[exponent].value) } else { None }
}

/// Counts the decimal digits of a number. Zero has none.
#[inline]
pub(super) fn digit_count(number: u128) -> usize {
    // 1233 / 4096 is just below log10(2).
    let at_least = ((u128::BITS - number.leading_zeros()) as usize * 1233) >> 12;
    at_least + usize::from(number >= TENS[at_least].value)
}

/// Applies a sign to a magnitude. Returns `None` if the magnitude does not fit into an `i128`.
#[inline]
pub(crate) fn signed(magnitude: u128, is_negative: bool) -> Option<i128> {
    let value = i128::try_from(magnitude).ok()?;
    Some(if is_negative { -value } else { value })
}

/// Multiplies two integers, or returns `None` on overflow. Factors that fit into 64 bits take one instruction.
#[inline]
pub(crate) fn product(a: i128, b: i128) -> Option<i128> {
    match (i64::try_from(a), i64::try_from(b)) {
        (Ok(a), Ok(b)) => Some(i128::from(a) * i128::from(b)),
        _ => a.checked_mul(b),
    }
}

/// Computes `a * b / divisor`, rounding half up. The product may have 256 bits. Returns `None` if the quotient overflows or the divisor is
/// 0.
#[inline]
pub(crate) fn multiply_divide(a: u128, b: u128, divisor: u128) -> Option<u128> {
    let (low, high) = a.carrying_mul(b, 0);
    if high >= divisor {
        return None;
    }
    let quotient = if high == 0 { low / divisor } else { long_division(high, low, divisor) };
    let remainder = low.wrapping_sub(quotient.wrapping_mul(divisor));
    quotient.checked_add(u128::from(remainder >= divisor - remainder))
}

/// Divides a 256-bit number by a divisor that is greater than its high half, in two 64-bit digits (Knuth's algorithm D).
fn long_division(high: u128, low: u128, divisor: u128) -> u128 {
    // With the divisor's top bit set, an estimate from its first digit is at most two too large.
    let shift = divisor.leading_zeros();
    let (divisor, mut remainder, mut low) = (divisor << shift, (high << shift) | low.unbounded_shr(u128::BITS - shift), low << shift);
    let mut quotient = 0;
    for _ in 0..2 {
        let (top, bottom) = (remainder >> 64, (remainder << 64) | (low >> 64));
        let mut digit = (remainder / (divisor >> 64)).min(u64::MAX.into());
        remainder = loop {
            let (taken_bottom, taken_top) = digit.carrying_mul(divisor, 0);
            if (taken_top, taken_bottom) <= (top, bottom) {
                break bottom.wrapping_sub(taken_bottom);
            }
            digit -= 1;
        };
        (quotient, low) = ((quotient << 64) | digit, low << 64);
    }
    quotient
}

/// The limit for the fast integer square root. A double's root has 50 correct bits, so below this limit its square is off by less than
/// 2¹²⁷.
const SQUARE_MAX: f64 = 1e50;

/// Returns the integer nearest to the square root of `a * b`, or `None` if the product is 0 or too large.
pub(super) fn root_of_product(a: u128, b: u128) -> Option<i128> {
    let square = a as f64 * b as f64;
    if !(1.0..SQUARE_MAX).contains(&square) {
        return None;
    }
    let excess = |root: i128| (a.wrapping_mul(b) as i128).wrapping_sub(root.wrapping_mul(root));
    // One step of Newton's method brings the estimate within a unit or two.
    let estimate = square.sqrt();
    let mut root = estimate as i128;
    root += i128::from((excess(root) as f64 / (2.0 * estimate)) as i64);
    while excess(root) > root {
        root += 1;
    }
    while excess(root) <= -root {
        root -= 1;
    }
    Some(root)
}
