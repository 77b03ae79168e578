//! Reads the numeric literals of PostgreSQL 16 that sqlparser cuts in two or takes for bit strings: `0x1F`, `0o17`, `0b101` and `1e1_0`.

use quire_error::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::AtSpan;

/// The maximum number of digits after `0x`, `0o` or `0b`. The conversion to decimal digits takes quadratic time.
const DIGITS_MAX: usize = 4096;
/// The decimal digits that the conversion keeps in one integer, which has room for 16 times their value.
const GROUP_DIGITS: usize = 18;
const GROUP_END: u64 = 10_u64.pow(GROUP_DIGITS as u32);

/// Turns the token of `0x1F` into a number. The tokenizer gives `X'1F'` the same token, which is one character wider in the text.
pub(super) fn read_hexadecimal(token: &mut TokenWithSpan) -> Result<(), SqlError> {
    let (Token::HexStringLiteral(digits), span) = (&token.token, token.span) else { return Ok(()) };
    if span.start.line == span.end.line && span.end.column == span.start.column + 2 + digits.chars().count() as u64 {
        let invalid = || SqlError::syntax(format!("invalid hexadecimal integer at or near \"0x{digits}\"")).at_span(span);
        let number = decimal(digits, 16).ok_or_else(invalid)?;
        token.token = Token::Number(number, false);
    }
    Ok(())
}

/// Adds a word to the number right before it, if together they are one literal. Returns whether they are.
pub(super) fn continue_number(number: &mut TokenWithSpan, next: &TokenWithSpan) -> bool {
    let (Token::Number(digits, _), Token::Word(word)) = (&mut number.token, &next.token) else { return false };
    let is_zero = *digits == "0" && number.span.end.column == number.span.start.column + 1;
    let whole = match word.value.split_at_checked(1).filter(|_| word.quote_style.is_none()) {
        Some(("X", rest)) if is_zero => decimal(rest, 16),
        Some(("o" | "O", rest)) if is_zero => decimal(rest, 8),
        Some(("b" | "B", rest)) if is_zero => decimal(rest, 2),
        Some(("_", rest)) if digits.contains(['e', 'E']) && decimal(&word.value, 10).is_some() => Some(format!("{digits}_{rest}")),
        _ => None,
    };
    let Some(whole) = whole else { return false };
    *digits = whole;
    number.span.end = next.span.end;
    true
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
    fn integers_of_other_radixes_become_decimal() {
        check("SELECT 0x1F, 0X_1f, 0o17, 0b1_01, 0xFFFFFFFFFFFFFFFFFF", "SELECT 31, 31, 15, 5, 4722366482869645213695");
        for wrong in ["0x", "0b2", "0o", "0x1G", "1b1", "0b1_"] {
            assert!(tokens(&format!("SELECT {wrong}")).is_err(), "{wrong}");
        }
    }
}
