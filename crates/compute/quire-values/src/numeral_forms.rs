//! The ways of writing a number that came with PostgreSQL 16: underscores between digits, and integers in base 16, 8 or 2.
//!
//! The parsers of numbers come here only after they have failed, so plain numbers cost nothing more.

use dashu_int::UBig;

use crate::trimmed;

/// The most digits of an integer in another base. Even binary digits overflow a numeric before that.
const DIGITS_MAX: usize = 500_000;

/// Rewrites a number with a base prefix or with underscores in plain decimal digits; `None` if it has neither, or has them wrongly.
pub(crate) fn in_plain_digits(text: &[u8]) -> Option<String> {
    let text = trimmed(std::str::from_utf8(text).ok()?);
    let (sign, unsigned) = text.split_at(usize::from(text.starts_with(['+', '-'])));
    let radix = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => return without_underscores(text, 10).filter(|plain| plain.len() < text.len()),
    };
    // An underscore may follow the prefix.
    let digits = without_underscores(unsigned[2..].strip_prefix('_').unwrap_or(&unsigned[2..]), radix)?;
    if digits.len() > DIGITS_MAX || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return None;
    }
    Some(format!("{sign}{}", UBig::from_str_radix(&digits, radix).ok()?))
}

/// Removes the underscores from a text; `None` unless each stands between two digits.
fn without_underscores(text: &str, radix: u32) -> Option<String> {
    let is_digit = |c: char| c.is_digit(radix);
    text.match_indices('_')
        .all(|(at, _)| text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit))
        .then(|| text.replace('_', ""))
}

#[cfg(test)]
mod tests {
    use super::in_plain_digits;

    #[test]
    fn only_well_placed_prefixes_and_underscores_are_rewritten() {
        for (text, plain) in [(" -0x_1F ", "-31"), ("0o1_7", "15"), ("+0B11", "+3"), ("1_0.0_1e1_0", "10.01e10")] {
            assert_eq!(in_plain_digits(text.as_bytes()).as_deref(), Some(plain));
        }
        for text in ["12", "", "_1", "1_", "1__0", "1._0", "0x", "0x_", "0x__1", "0x+1", "0b2", "0x1.0"] {
            assert_eq!(in_plain_digits(text.as_bytes()), None, "{text}");
        }
    }
}
