//! Arithmetic on the numbers of a JSON path, with the precision of numerics. Values are texts, as `jsonb` stores them.

use std::str::FromStr;

use dashu_float::DBig;
use quire_error::{SqlError, sqlstate};
use quire_types::Arithmetic;
use quire_values::json::canonical;

type NumberResult = Result<String, SqlError>;

/// Guard digits that a division computes beyond those of its result.
const GUARD: usize = 8;

fn exact(number: &str) -> DBig {
    // Without a precision nothing is rounded.
    DBig::from_str(number).unwrap_or(DBig::ZERO).with_precision(0).value()
}

/// Returns the number of digits after the decimal point of a JSON number.
fn scale(number: &str) -> usize {
    number.split_once('.').map_or(0, |(_, fraction)| fraction.len())
}

fn shown(value: &DBig, scale: usize) -> NumberResult {
    canonical(&format!("{value:.scale$}"))
}

pub(super) fn compute(op: Arithmetic, left: &str, right: &str) -> NumberResult {
    let (one, other) = (exact(left), exact(right));
    let (left_scale, right_scale) = (scale(left), scale(right));
    let larger = left_scale.max(right_scale);
    match op {
        Arithmetic::Add => shown(&(one + other), larger),
        Arithmetic::Subtract => shown(&(one - other), larger),
        Arithmetic::Multiply => shown(&(one * other), left_scale + right_scale),
        Arithmetic::Divide | Arithmetic::Modulo if is_zero(right) => Err(SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero")),
        _ if is_zero(left) => shown(&DBig::ZERO, if op == Arithmetic::Divide { quotient_scale(left, right) } else { larger }),
        Arithmetic::Divide => {
            let scale = quotient_scale(left, right);
            shown(&(with_digits(one, left.len() + right.len() + scale) / other), scale)
        }
        Arithmetic::Modulo => {
            let quotient = (with_digits(one.clone(), left.len() + right.len()) / other.clone()).trunc();
            shown(&(one - quotient.with_precision(0).value() * other), larger)
        }
    }
}

fn with_digits(value: DBig, digits: usize) -> DBig {
    value.with_precision(digits + GUARD).value()
}

fn is_zero(number: &str) -> bool {
    number.bytes().all(|b| matches!(b, b'0' | b'.' | b'-'))
}

/// Returns the scale of a quotient, by PostgreSQL's `select_div_scale`, which counts in base 10,000.
fn quotient_scale(left: &str, right: &str) -> usize {
    let ((left_weight, left_digit), (right_weight, right_digit)) = (leading(left), leading(right));
    let weight = left_weight - right_weight - i64::from(left_digit <= right_digit);
    let least = scale(left).max(scale(right));
    usize::try_from(16 - weight * 4).unwrap_or(0).max(least).min(1000)
}

/// Returns the weight and the value of a number's first nonzero digit in base 10,000.
fn leading(number: &str) -> (i64, u32) {
    let number = number.trim_start_matches('-');
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let pad = (4 - whole.len() % 4) % 4;
    let mut digits = "0".repeat(pad) + whole + fraction;
    digits.push_str(&"0".repeat((4 - digits.len() % 4) % 4));
    let groups = (whole.len() + pad) as i64 / 4;
    let found = digits.as_bytes().chunks(4).enumerate().find(|(_, group)| group.iter().any(|b| *b != b'0'));
    found.map_or((0, 0), |(at, group)| (groups - 1 - at as i64, group.iter().fold(0, |sum, b| sum * 10 + u32::from(b - b'0'))))
}

pub(super) fn negated(number: &str) -> NumberResult {
    number.strip_prefix('-').map_or_else(|| canonical(&format!("-{number}")), |positive| Ok(positive.to_string()))
}

pub(super) fn floor(number: &str) -> NumberResult {
    shown(&exact(number).floor(), 0)
}

pub(super) fn ceiling(number: &str) -> NumberResult {
    shown(&exact(number).ceil(), 0)
}

/// Truncates a JSON number to an array index; `None` if it is out of range.
pub(super) fn place(number: &str) -> Option<i32> {
    number.split('.').next()?.parse().ok()
}

/// Formats a float as a JSON number with 15 significant digits.
pub(super) fn of_float(value: f64) -> NumberResult {
    let shown = format!("{value:.14e}");
    let (mantissa, exponent) = shown.split_once('e').unwrap_or((&shown, "0"));
    canonical(&format!("{}e{exponent}", mantissa.trim_end_matches('0').trim_end_matches('.')))
}

#[cfg(test)]
mod tests {
    use super::{ceiling, compute, floor, of_float};
    use quire_types::Arithmetic as Op;

    #[test]
    fn numbers_have_the_digits_of_numerics() {
        for (left, op, right, expected) in [
            ("1.50", Op::Add, "2", "3.50"),
            ("0.1", Op::Multiply, "0.10", "0.010"),
            ("7", Op::Divide, "2", "3.5000000000000000"),
            ("2", Op::Divide, "3", "0.66666666666666666667"),
            ("100000", Op::Divide, "3", "33333.333333333333"),
            ("-7.5", Op::Modulo, "2", "-1.5"),
            ("0", Op::Divide, "3", "0.00000000000000000000"),
            ("99999999999999999999999999999999999999999999", Op::Add, "1", "100000000000000000000000000000000000000000000"),
        ] {
            assert_eq!(compute(op, left, right).unwrap_or_default(), expected, "{left} {op:?} {right}");
        }
        assert_eq!((floor("-1.5").unwrap_or_default(), ceiling("-1.5").unwrap_or_default()), ("-2".into(), "-1".into()));
        assert_eq!(of_float(1.23e3).unwrap_or_default(), "1230");
    }
}
