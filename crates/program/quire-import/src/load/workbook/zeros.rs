//! Finds the zeros that a number format such as `00000` shows before a number. They belong to a postal code or an article's number.

use calamine::Style;

use crate::load::numbers::are_digits;

/// Excel's limit on the length of a number format.
const FORMAT_BYTES_MAX: usize = 255;

/// For each style, the places for digits in its number format: `0` shows a missing digit as zero, and `#` shows nothing.
pub(super) struct Zeros(Vec<String>);

impl Zeros {
    pub(super) fn of(styles: &[Style]) -> Zeros {
        let formats = styles.iter().map(|style| style.number_format.as_ref());
        Zeros(formats.map(|format| format.and_then(|format| parse_places(&format.format_code)).unwrap_or_default()).collect())
    }

    /// Returns the number of zeros that a style shows before a number, if that is whole and has no sign.
    pub(super) fn count_before(&self, number: &str, style: usize) -> usize {
        let Some(places) = self.0.get(style) else { return 0 };
        let unused = &places[..places.len().saturating_sub(number.len())];
        if are_digits(number) { unused.matches('0').count() } else { 0 }
    }
}

/// Returns the places for digits in the part of a format for positive numbers, or `None` if the format is one for quantities.
fn parse_places(format: &str) -> Option<String> {
    if format.len() > FORMAT_BYTES_MAX {
        return None;
    }
    let mut places = String::new();
    let mut characters = format.chars();
    while let Some(character) = characters.next() {
        match character {
            ';' => break,
            '0' | '#' => places.push(character),
            '.' | ',' | '%' | '/' | '?' | 'E' | 'e' => return None,
            '\\' | '_' | '*' => _ = characters.next()?,
            '"' => _ = characters.find(|next| *next == '"')?,
            '[' => _ = characters.find(|next| *next == ']')?,
            _ => {}
        }
    }
    Some(places)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_format_for_codes_adds_zeros() {
        for (format, number, expected) in [
            ("00000", "2134", 1),
            ("00000", "123456", 0),
            ("00000", "-21", 0),
            ("00000", "2.5", 0),
            (r"000\-00\-0000;0", "1234567", 2),
            (r"[$-40C]0#\ ##\ ##\ ##\ ##", "612345678", 1),
            ("\"No. 10-\"000", "7", 2),
            ("###0", "7", 0),
            ("#,##0", "7", 0),
            ("0.00", "7", 0),
            ("0E+00", "7", 0),
            ("General", "7", 0),
        ] {
            assert_eq!(Zeros(vec![parse_places(format).unwrap_or_default()]).count_before(number, 0), expected, "{format}");
        }
    }
}
