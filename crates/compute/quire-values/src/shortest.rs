//! The shortest digits of a float, as PostgreSQL chooses them.
//!
//! They differ from those of `ryu` in one case: PostgreSQL takes no number that lies exactly halfway between two floats, so `1e23` is printed
//! as `9.999999999999999e+22`. Rust's own formatting also rounds ties in the last digit up, and not to even.

use std::fmt;

/// A finite float, which is shown with its shortest digits in scientific notation, like `-1.25e-5`.
#[derive(Clone, Copy)]
pub(crate) enum Shortest {
    Single(f32),
    Double(f64),
}

/// The number `digits × 10^exponent`.
#[derive(Clone, Copy)]
struct Digits {
    digits: u64,
    exponent: i32,
}

impl Digits {
    /// Reads the magnitude of a numeral with at most 19 significant digits.
    fn of(numeral: &str) -> Digits {
        let (mantissa, exponent) = numeral.split_once('e').unwrap_or((numeral, "0"));
        let decimals = mantissa.split_once('.').map_or(0, |(_, decimals)| decimals.len() as i32);
        let digits = mantissa.bytes().filter(u8::is_ascii_digit).fold(0, |number, digit| 10 * number + u64::from(digit - b'0'));
        Digits { digits, exponent: exponent.parse::<i32>().expect("the exponent is an integer") - decimals }
    }

    /// Whether the number is halfway between two floats with mantissas of so many bits: its odd part has one bit more. A fraction is never
    /// shorter than the floats beside it.
    fn is_halfway(mut self, mantissa_bits: u32) -> bool {
        while self.exponent < 0 && self.digits != 0 && self.digits.is_multiple_of(10) {
            (self.digits, self.exponent) = (self.digits / 10, self.exponent + 1);
        }
        let odd = || (self.digits >> self.digits.trailing_zeros()).checked_mul(5_u64.checked_pow(self.exponent.try_into().ok()?)?);
        self.digits != 0 && odd().is_some_and(|odd| odd.ilog2() == mantissa_bits)
    }
}

impl fmt::Display for Shortest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut buffer = ryu::Buffer::new();
        let (value, numeral, bits) = match *self {
            Shortest::Single(value) => (value.into(), buffer.format_finite(value), f32::MANTISSA_DIGITS),
            Shortest::Double(value) => (value, buffer.format_finite(value), f64::MANTISSA_DIGITS),
        };
        let mut found = Digits::of(numeral);
        if found.is_halfway(bits) {
            let reads_back = |text: &String| match *self {
                Shortest::Single(value) => text.parse() == Ok(value),
                Shortest::Double(value) => text.parse() == Ok(value),
            };
            let mut longer = (0..17).map(|decimals| format!("{value:.decimals$e}")).filter(reads_back).map(|text| Digits::of(&text));
            found = longer.find(|digits| !digits.is_halfway(bits)).unwrap_or(found);
        }
        let mut buffer = itoa::Buffer::new();
        let (first, rest) = buffer.format(found.digits).split_at(1);
        let exponent = if found.digits == 0 { 0 } else { found.exponent + rest.len() as i32 };
        write!(f, "{}{first}.{rest}e{exponent}", if value.is_sign_negative() { "-" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use crate::Style;

    #[test]
    fn floats_have_the_digits_that_postgresql_prints() {
        let printed = |value: f64, sure| {
            let mut out = vec![];
            Style::default().write_float(value, sure, &mut out);
            String::from_utf8(out).expect("digits are text")
        };
        for text in ["8.3310003e+08", "1.34139904e+08", "0.33789062", "-0", "1e-45", "3.4028235e+38", "1.6777216e+07", "100000", "1e+06"] {
            assert_eq!(printed(text.parse::<f32>().expect("a float").into(), 6), text);
        }
        for text in ["9.999999999999999e+22", "1e+22", "-0.0001", "1e-05", "5e-324", "123456789012345", "9.007199254740992e+15", "0"] {
            assert_eq!(printed(text.parse().expect("a float"), 15), text);
        }
    }
}
