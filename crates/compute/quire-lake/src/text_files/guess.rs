//! The type that a value's text suggests. A type is suggested only if reading the value as that type loses nothing.

use quire_types::SqlType;
use quire_types::json::{Kind, kind, plain};

/// The most digits of an exponent. `numeric` writes out all the zeros, and a `double precision` needs no more.
const EXPONENT_DIGITS_MAX: usize = 3;
/// The digits of a second's fraction that a timestamp keeps.
const FRACTION_DIGITS_MAX: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guess {
    /// There has been no value but NULL.
    Nothing,
    Boolean,
    Integer,
    Decimal,
    Date,
    Timestamp,
    Timestamptz,
    Text,
    Json,
}

impl Guess {
    /// Judges a CSV field by its form alone, so a date may still be one that the calendar lacks.
    pub(super) fn of_field(field: &str) -> Guess {
        let text = field.trim_matches(' ');
        if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
            return Guess::Boolean;
        }
        of_number(text).or_else(|| of_moment(text)).unwrap_or(Guess::Text)
    }

    /// Judges a valid JSON value. A string is never taken for a number.
    pub(super) fn of_json(value: &str) -> Guess {
        match kind(value) {
            Kind::Null => Guess::Nothing,
            Kind::Bool => Guess::Boolean,
            Kind::Number if value.parse::<i64>().is_ok() => Guess::Integer,
            Kind::Number => Guess::Decimal,
            Kind::String => of_moment(&plain(value)).unwrap_or(Guess::Text),
            Kind::Array | Kind::Object => Guess::Json,
        }
    }

    /// Returns the guess that leads to a type, if that type does not hold every value.
    pub(super) fn leading_to(ty: SqlType) -> Option<Guess> {
        let narrow = [Guess::Boolean, Guess::Integer, Guess::Decimal, Guess::Date, Guess::Timestamp, Guess::Timestamptz];
        narrow.into_iter().find(|guess| guess.ty() == ty)
    }

    /// Returns the guess for a column that has values of both kinds.
    pub(super) fn and(self, other: Guess) -> Guess {
        match (self, other) {
            (Guess::Nothing, one) | (one, Guess::Nothing) => one,
            _ if self == other => self,
            (Guess::Json, _) | (_, Guess::Json) => Guess::Json,
            (Guess::Integer | Guess::Decimal, Guess::Integer | Guess::Decimal) => Guess::Decimal,
            (Guess::Date | Guess::Timestamp, Guess::Date | Guess::Timestamp) => Guess::Timestamp,
            _ => Guess::Text,
        }
    }

    pub(super) fn ty(self) -> SqlType {
        match self {
            Guess::Boolean => SqlType::Bool,
            Guess::Integer => SqlType::Int8,
            Guess::Decimal => SqlType::NUMERIC,
            Guess::Date => SqlType::Date,
            Guess::Timestamp => SqlType::Timestamp,
            Guess::Timestamptz => SqlType::Timestamptz,
            Guess::Nothing | Guess::Text => SqlType::Text,
            Guess::Json => SqlType::Jsonb,
        }
    }
}

/// Returns what follows the digits that a text begins with, if there are between one and `count_max`.
fn after_digits(text: &str, count_max: usize) -> Option<&str> {
    let count = text.bytes().take_while(u8::is_ascii_digit).count();
    (1..=count_max).contains(&count).then(|| &text[count..])
}

/// Returns what follows an ASCII pattern, in which `0` stands for any digit.
fn after_pattern<'a>(text: &'a str, pattern: &str) -> Option<&'a str> {
    let beginning = text.get(..pattern.len())?;
    let is_alike = beginning.bytes().zip(pattern.bytes()).all(|(byte, wanted)| byte == wanted || wanted == b'0' && byte.is_ascii_digit());
    is_alike.then(|| &text[pattern.len()..])
}

/// Recognizes a number. Codes such as `007`, `+4930` and `12E3` are none.
fn of_number(text: &str) -> Option<Guess> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let after_whole = after_digits(unsigned, usize::MAX)?;
    if unsigned.starts_with('0') && unsigned.len() - after_whole.len() > 1 {
        return None;
    }
    if after_whole.is_empty() {
        return Some(if text.parse::<i64>().is_ok() { Guess::Integer } else { Guess::Decimal });
    }
    let fraction = after_whole.strip_prefix('.');
    let rest = fraction.map_or(Some(after_whole), |digits| after_digits(digits, usize::MAX))?;
    if rest.is_empty() {
        return Some(Guess::Decimal);
    }
    let exponent = rest.strip_prefix(['e', 'E'])?;
    let digits = exponent.strip_prefix(['+', '-']).or(fraction.and(Some(exponent)))?;
    after_digits(digits, EXPONENT_DIGITS_MAX)?.is_empty().then_some(Guess::Decimal)
}

/// Recognizes a date or a timestamp in the form of ISO 8601.
fn of_moment(text: &str) -> Option<Guess> {
    let after_date = after_pattern(text, "0000-00-00")?;
    if after_date.is_empty() {
        return Some(Guess::Date);
    }
    let mut rest = after_pattern(after_date.strip_prefix([' ', 'T'])?, "00:00")?;
    if let Some(after_seconds) = after_pattern(rest, ":00") {
        rest = after_seconds.strip_prefix('.').map_or(Some(after_seconds), |digits| after_digits(digits, FRACTION_DIGITS_MAX))?;
    }
    match rest {
        "" => Some(Guess::Timestamp),
        "Z" => Some(Guess::Timestamptz),
        _ => {
            let offset = rest.strip_prefix(['+', '-'])?;
            ["00", "00:00", "0000"].iter().any(|pattern| after_pattern(offset, pattern) == Some("")).then_some(Guess::Timestamptz)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Guess;

    #[test]
    fn a_guess_loses_nothing() {
        let cases: [(Guess, &[&str]); 7] = [
            (Guess::Boolean, &["true", "FALSE"]),
            (Guess::Integer, &["0", "-12", " 7", "9223372036854775807"]),
            (Guess::Decimal, &["0.50", "-1.5e10", "1E-05", "9223372036854775808"]),
            (Guess::Date, &["2024-02-29"]),
            (Guess::Timestamp, &["2024-02-29 10:00", "2024-02-29T10:00:01.123456"]),
            (Guess::Timestamptz, &["2024-02-29T10:00:01Z", "2024-02-29 10:00:01.5+05:30", "2024-02-29 10:00-08"]),
            (
                Guess::Text,
                &["", "-", "007", "+49", "12E3", "1.", "1,5", "1e+1000", "t", "01/02/2024", "2024-02-2é", "2024-02-29 10:00:01.1234567"],
            ),
        ];
        for (guess, fields) in cases {
            fields.iter().for_each(|field| assert_eq!(Guess::of_field(field), guess, "{field}"));
        }
    }

    #[test]
    fn mixed_values_get_a_type_that_holds_both() {
        assert_eq!(Guess::Integer.and(Guess::Decimal), Guess::Decimal);
        assert_eq!(Guess::Timestamp.and(Guess::Date), Guess::Timestamp);
        assert_eq!(Guess::Timestamp.and(Guess::Timestamptz), Guess::Text);
        assert_eq!(Guess::Text.and(Guess::Json), Guess::Json);
        assert_eq!(Guess::Date.and(Guess::Nothing), Guess::Date);
    }
}
