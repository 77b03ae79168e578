//! Reads the numeric literals of PostgreSQL 16 that sqlparser cuts in two or takes for bit strings: `0x1F`, `0o17`, `0b101` and `1e1_0`.

use quire_error::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::AtSpan;

/// The maximum number of digits after `0x`, `0o` or `0b`. The conversion to decimal digits takes quadratic time.
const DIGITS_MAX: usize = 4096;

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
    // The lowest digit comes first.
    let mut decimal = vec![0];
    for digit in digits.chars().filter(|c| *c != '_') {
        let mut carry = digit.to_digit(radix)?;
        for place in &mut decimal {
            carry += *place * radix;
            (*place, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            decimal.push(carry % 10);
            carry /= 10;
        }
    }
    decimal.into_iter().rev().map(|digit| char::from_digit(digit, 10)).collect()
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
