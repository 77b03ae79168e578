//! Reads numbers as people write them: `1.234,5`, `1'234.5`, `(3.25)`, `3.25-`.

use std::fmt::LowerExp;
use std::str::FromStr;

use clap::ValueEnum;

/// The words for values that are not finite. `Nan` is left out because it is a name.
const NOT_FINITE: &[&str] = &["NaN", "nan", "inf", "Inf", "INF", "infinity", "Infinity"];

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum DecimalMark {
    Point,
    Comma,
}

impl DecimalMark {
    pub(super) const ALL: [DecimalMark; 2] = [DecimalMark::Point, DecimalMark::Comma];
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Number<'a> {
    is_negative: bool,
    /// The digits before the decimal mark with their group separators, or the word of a value that is not finite.
    whole: &'a str,
    pub(super) fraction: &'a str,
    pub(super) exponent: Option<i16>,
    pub(super) is_finite: bool,
}

impl<'a> Number<'a> {
    /// Whether the number converts to a double without changing its digits.
    pub(super) fn fits_double(&self) -> bool {
        self.fits::<f64>(15)
    }

    /// Whether the number converts to a single-precision float without changing its digits.
    pub(super) fn fits_real(&self) -> bool {
        self.fits::<f32>(6)
    }

    /// Whether the number converts to `Float` without changing its digits. `Float` must represent all numbers of `safe_digits` significant
    /// digits.
    fn fits<Float: FromStr + LowerExp>(&self, safe_digits: usize) -> bool {
        if self.whole.len() + self.fraction.len() <= safe_digits {
            return true;
        }
        let whole = self.whole.replace(|c: char| !c.is_ascii_digit(), "");
        let written = format!("{whole}{}", self.fraction);
        let digits = written.trim_matches('0');
        let float = format!("0{whole}.{}e{}", self.fraction, self.exponent.unwrap_or(0)).parse::<Float>();
        digits.len() <= safe_digits
            || digits.len() <= safe_digits + 4
                && float.is_ok_and(|float| format!("{float:.*e}", digits.len() - 1).replace('.', "").starts_with(digits))
    }

    pub(super) fn is_zero(&self) -> bool {
        self.whole.bytes().chain(self.fraction.bytes()).all(|byte| byte == b'0')
    }

    pub(super) fn parse(text: &'a str, mark: DecimalMark) -> Option<Number<'a>> {
        let negated =
            text.strip_prefix(['-', '−']).or_else(|| text.strip_suffix('-')).or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
        let (is_negative, text) = (negated.is_some(), negated.or_else(|| text.strip_prefix('+')).unwrap_or(text));
        if !text.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
            return NOT_FINITE.contains(&text).then_some(Number {
                is_negative,
                whole: text,
                fraction: "",
                exponent: None,
                is_finite: false,
            });
        }
        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, Some(exponent.parse().ok()?)),
            None => (text, None),
        };
        let (whole, fraction) = match mantissa.split_once([if mark == DecimalMark::Point { '.' } else { ',' }]) {
            Some((_, "")) => return None,
            parts => parts.unwrap_or((mantissa, "")),
        };
        let is_valid = are_digits(fraction) && (are_digits(whole) || exponent.is_none() && is_grouped(whole));
        is_valid.then_some(Number { is_negative, whole, fraction, exponent, is_finite: true })
    }

    pub(super) fn whole_digits(&self) -> usize {
        self.whole.bytes().filter(u8::is_ascii_digit).count()
    }

    /// Returns a double near the number, if there is a finite one.
    pub(super) fn approximate(&self) -> Option<f64> {
        let digits = self.whole.bytes().chain(self.fraction.bytes()).filter(u8::is_ascii_digit);
        let mantissa = digits.fold(0.0_f64, |mantissa, digit| mantissa * 10.0 + f64::from(digit - b'0'));
        let exponent = i32::from(self.exponent.unwrap_or(0)) - i32::try_from(self.fraction.len()).ok()?;
        let size = mantissa * 10_f64.powi(exponent);
        (self.is_finite && size.is_finite()).then_some(if self.is_negative { -size } else { size })
    }

    /// Whether SQL writes the number without a separator of its `text`, or drops or moves its sign.
    pub(super) fn is_respelled(&self, text: &str) -> bool {
        self.is_finite && (!are_digits(self.whole) || text.starts_with(['+', '(']) || text.ends_with('-'))
    }

    /// Appends the number to `out` in SQL syntax.
    pub(super) fn write(&self, out: &mut String) {
        if self.is_negative && !self.whole.eq_ignore_ascii_case("nan") {
            out.push('-');
        }
        if self.whole.is_empty() {
            out.push('0');
        }
        out.extend(self.whole.chars().filter(char::is_ascii_alphanumeric));
        if !self.fraction.is_empty() {
            out.extend([".", self.fraction]);
        }
        if let Some(exponent) = self.exponent {
            out.extend(["e", &exponent.to_string()]);
        }
    }
}

/// Whether a text that parses as a number is more likely a code: `01234`, `+4930123456`, `123 456 789`, `12E3`, `10.100.100.100`.
pub(super) fn is_code(text: &str) -> bool {
    let consists_of_digits_and = |others: &[u8]| text.bytes().all(|byte| byte.is_ascii_digit() || others.contains(&byte));
    matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..] | [b'+' | b'-' | b'(', b'0', b'0'..=b'9', ..])
        || !are_digits(text)
            && (consists_of_digits_and(b"eE")
                || text.len() > 8 && (consists_of_digits_and(b"+ ") || text.parse::<std::net::Ipv4Addr>().is_ok()))
}

/// Whether an integer is written with a sign that codes also use: the country code `+44`, the area code `(212)`, the grade `2-`.
pub(super) fn has_sign_of_code(text: &str) -> bool {
    text.strip_prefix('+').or_else(|| text.strip_suffix('-')).or_else(|| text.strip_prefix('(')?.strip_suffix(')')).is_some_and(are_digits)
}

pub(super) fn are_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether an integer has valid thousands separators: groups of three digits, or India's groups of two before the last three.
fn is_grouped(whole: &str) -> bool {
    let Some(separator) = whole.chars().find(|c| ".,'’ \u{a0}\u{202f}\u{2009}".contains(*c)) else { return false };
    let mut groups = whole.split(separator);
    let (Some(first), Some(last)) = (groups.next(), groups.next_back()) else { return false };
    let inner_are = |length: usize| groups.clone().all(|group| group.len() == length);
    (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && last.len() == 3
        && (inner_are(3) || separator == ',' && first.len() <= 2 && inner_are(2))
        && whole.split(separator).all(are_digits)
}
