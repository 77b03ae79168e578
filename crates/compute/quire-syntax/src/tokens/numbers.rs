//! Converts the integers `0x1F`, `0o17` and `0b101` to decimal digits, the only ones that later code reads. Respells `1._000` and `1_e5`,
//! which Quire accepts and the tokenizer refuses.

use quire_error::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::AtSpan;
use crate::tokens::continued_strings::{end_of_element, end_of_run};

/// The maximum number of digits after `0x`, `0o` or `0b`. The conversion to decimal digits takes quadratic time.
const DIGITS_MAX: usize = 4096;
/// The decimal digits that the conversion keeps in one integer, which has room for 16 times their value.
const GROUP_DIGITS: usize = 18;
const GROUP_END: u64 = 10_u64.pow(GROUP_DIGITS as u32);

/// Returns the text without the underscores after the point or before the exponent of a number, or `None` if it has none. Such a number
/// is padded in front, so that all positions in the text stay the same.
pub(super) fn without_stray_underscores(sql: &str) -> Option<String> {
    let bytes = sql.as_bytes();
    let mut respelled = sql.to_string();
    let mut at = 0;
    while at < bytes.len() {
        if !matches!(&bytes[at..], [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..]) {
            at = end_of_element(bytes, at, &mut vec![]);
            continue;
        }
        let end = end_of_run(bytes, at, |byte| matches!(byte, b'0'..=b'9' | b'.' | b'_' | b'e' | b'E'));
        let written = &sql[at..end];
        if written.contains('_') && !written.ends_with('_') {
            let number = written.replace("._", ".").replace("_e", "e").replace("_E", "E");
            let pad = if written.starts_with('.') { " " } else { "0" };
            let padded = format!("{}{number}", pad.repeat(written.len() - number.len()));
            respelled.replace_range(at..end, &padded);
        }
        at = end;
    }
    (respelled != sql).then_some(respelled)
}

/// Gives a number of another radix its decimal digits. Leaves any other token as it is.
pub(super) fn to_decimal(token: &mut TokenWithSpan) -> Result<(), SqlError> {
    let Token::Number(text, _) = &mut token.token else { return Ok(()) };
    let (radix, name) = match text.get(..2) {
        Some("0x" | "0X") => (16, "hexadecimal"),
        Some("0o" | "0O") => (8, "octal"),
        Some("0b" | "0B") => (2, "binary"),
        _ => return Ok(()),
    };
    let Some(number) = decimal(&text[2..], radix) else {
        return Err(SqlError::syntax(format!("invalid {name} integer at or near \"{text}\"")).at_span(token.span));
    };
    *text = number;
    Ok(())
}

/// Converts digits of a radix, each of which may follow one underscore, to decimal digits. Returns `None` for any other text.
fn decimal(digits: &str, radix: u32) -> Option<String> {
    if digits.is_empty() || digits.len() > DIGITS_MAX || digits.ends_with('_') || digits.contains("__") {
        return None;
    }
    // Each group has `GROUP_DIGITS` decimal digits, and the lowest group comes first.
    let mut groups = vec![0_u64];
    for digit in digits.chars().filter(|c| *c != '_') {
        let mut carry = u64::from(digit.to_digit(radix)?);
        for group in &mut groups {
            carry += *group * u64::from(radix);
            *group = carry % GROUP_END;
            carry /= GROUP_END;
        }
        if carry > 0 {
            groups.push(carry);
        }
    }
    let highest = groups.pop()?.to_string();
    Some(groups.iter().rev().fold(highest, |number, group| number + &format!("{group:0GROUP_DIGITS$}")))
}

#[cfg(test)]
mod tests {
    use crate::tokens::{check, tokens};

    #[test]
    fn an_underscore_may_follow_the_point_or_precede_the_exponent() {
        check("SELECT 1._000, 1_e5, .5_E-3, 1_000, '1_e5', t1._e", "SELECT 01.000, 01e5, .5E-3, 1_000, '1_e5', t1._e");
        for wrong in ["1._", "1__e5", "1_e", "1_.5", "1.__0"] {
            assert!(tokens(&format!("SELECT {wrong}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn integers_of_other_radixes_become_decimal() {
        check("SELECT 0x1F, 0X_1f, 0o17, 0b1_01, 0xFFFFFFFFFFFFFFFFFF", "SELECT 31, 31, 15, 5, 4722366482869645213695");
        check("SELECT 0x_1F, 0O_17, 1e1_0", "SELECT 31, 15, 1e1_0");
        for wrong in ["0x", "0b2", "0o", "0x1G", "1b1", "0b1_"] {
            assert!(tokens(&format!("SELECT {wrong}")).is_err(), "{wrong}");
        }
    }
}
