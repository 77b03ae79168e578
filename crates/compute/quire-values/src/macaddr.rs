//! MAC addresses: `macaddr` is stored as six bytes, and `macaddr8` as eight.

use std::io::Write;

use arrow::array::{Array, ArrayRef, AsArray};
use quire_error::sqlstate;
use quire_types::SqlType;

use crate::{ColumnBuilder, ValueError, trimmed};

/// Parses a `macaddr` such as `08:00:2b:01:02:03`: six, three or two groups of digits separated by `:`, `-` or `.`, or all digits together.
pub(crate) fn parse_macaddr(text: &str) -> Result<[u8; 6], ValueError> {
    let read = || -> Option<[u8; 6]> {
        let text = trimmed(text);
        let separator = text.chars().find(|c| !c.is_ascii_hexdigit());
        let parts: Vec<&str> = separator.map_or_else(|| vec![text], |separator| text.split(separator).collect());
        let width = match (parts.len(), separator) {
            (6, Some(':' | '-')) => 2,
            (3, Some('.' | '-')) => 4,
            (2, Some(':' | '-')) => 6,
            (1, None) => 12,
            _ => return None,
        };
        // In a pair, a leading zero may be omitted.
        let fits = |part: &&str| part.len() == width || width == 2 && part.len() == 1;
        if !parts.iter().all(fits) || !parts.iter().all(|part| part.bytes().all(|b| b.is_ascii_hexdigit())) {
            return None;
        }
        let digits: String = parts.iter().map(|part| format!("{part:0>width$}")).collect();
        let number = u64::from_str_radix(&digits, 16).ok()?.to_be_bytes();
        number[2..].try_into().ok()
    };
    read().ok_or_else(|| ValueError::invalid(SqlType::Macaddr, text))
}

/// Parses a `macaddr8`: pairs of digits with one consistent separator, or none. A six-byte address is widened.
pub(crate) fn parse_macaddr8(text: &str) -> Result<[u8; 8], ValueError> {
    let read = || -> Option<[u8; 8]> {
        let mut rest = trimmed(text);
        let (mut bytes, mut separator) = (vec![], None);
        while !rest.is_empty() {
            let (pair, behind) = rest.split_at_checked(2)?;
            if !pair.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return None;
            }
            bytes.push(u8::from_str_radix(pair, 16).ok()?);
            rest = behind;
            if let Some(between) = rest.chars().next().filter(|c| matches!(c, ':' | '-' | '.')) {
                if *separator.get_or_insert(between) != between {
                    return None;
                }
                rest = &rest[1..];
            }
        }
        widened(&bytes)
    };
    read().ok_or_else(|| ValueError::invalid(SqlType::Macaddr8, text))
}

/// Decodes a binary `macaddr8`. A six-byte address is widened.
pub(crate) fn read_macaddr8(bytes: &[u8]) -> Result<[u8; 8], ValueError> {
    widened(bytes).ok_or_else(|| ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"))
}

/// Converts a MAC address to eight bytes, by inserting FF FE into the middle of a six-byte address.
fn widened(bytes: &[u8]) -> Option<[u8; 8]> {
    match *bytes {
        [a, b, c, d, e, f] => Some([a, b, c, 0xFF, 0xFE, d, e, f]),
        _ => bytes.try_into().ok(),
    }
}

/// Casts a column between `macaddr` and `macaddr8`.
pub(crate) fn between(array: &ArrayRef, to: SqlType) -> Result<ArrayRef, ValueError> {
    let mut out = ColumnBuilder::for_rows(to, array.len());
    for value in array.as_fixed_size_binary() {
        match (value, to) {
            (None, _) => out.append_null(),
            (Some(&[a, b, c, 0xFF, 0xFE, d, e, f]), SqlType::Macaddr) => out.append_fixed(&[a, b, c, d, e, f]),
            (Some(bytes), SqlType::Macaddr) if bytes.len() > 6 => return Err(not_convertible_error()),
            (Some(bytes), SqlType::Macaddr) => out.append_fixed(bytes),
            (Some(bytes), _) => out.append_fixed(&read_macaddr8(bytes)?),
        }
    }
    Ok(out.finish())
}

fn not_convertible_error() -> ValueError {
    let mut error = ValueError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "macaddr8 data out of range to convert to macaddr");
    let hint = "Only addresses that have FF and FE as values in the 4th and 5th bytes from the left, for example xx:xx:xx:ff:fe:xx:xx:xx, are eligible to be converted from macaddr8 to macaddr.";
    error.hint = Some(hint.into());
    error
}

pub(crate) fn write_macaddr(bytes: &[u8], out: &mut Vec<u8>) {
    for (i, byte) in bytes.iter().enumerate() {
        let colon = if i > 0 { ":" } else { "" };
        write!(out, "{colon}{byte:02x}").expect("writing to a vector does not fail");
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn hardware_addresses_have_many_forms() {
        let forms =
            ["08:00:2b:01:02:03", "8:0:2b:1:2:3", "08-00-2b-01-02-03", "08002b:010203", "08002b-010203", "0800.2b01.0203", "08002b010203"];
        for text in forms {
            let mut out = vec![];
            write_macaddr(&parse_macaddr(text).unwrap(), &mut out);
            assert_eq!(out, b"08:00:2b:01:02:03", "{text}");
        }
        assert!(parse_macaddr("08:00:2b:01:02").is_err() && parse_macaddr("08:00:2b-01-02-03").is_err());
    }

    #[test]
    fn longer_ones_take_shorter_ones_in() {
        let check = |text: &str, expected: Option<[u8; 8]>| assert_eq!(parse_macaddr8(text).ok(), expected, "{text}");
        let filled = Some([8, 0, 0x2b, 0xFF, 0xFE, 1, 2, 3]);
        for text in ["08:00:2b:01:02:03", " 08002b010203 ", "0800.2b01.0203", "08-00-2b-ff-fe-01-02-03"] {
            check(text, filled);
        }
        for text in ["08:00:2b:01:02", "08:00-2b:01:02:03", "8:0:2b:1:2:3", "08::002b0102030405", "08002b010203040506", "é8002b010203"] {
            check(text, None);
        }
    }
}
