//! Decodes Unicode escapes in names and constants, such as `U&"d\0061t"`, with an optional `UESCAPE '!'`.

use quire_error::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::errors::AtSpan;
use crate::words::is_word;

/// Replaces each `U&` identifier and string constant with its decoded form. The tokens must still include white space.
pub(crate) fn decode(tokens: &mut Vec<TokenWithSpan>) -> Result<(), SqlError> {
    let mut edits = Edits::default();
    for (at, parts) in tokens.windows(3).enumerate() {
        if parts[1].token != Token::Ampersand || !is_word(parts.first(), "U") {
            continue;
        }
        let (text, quote) = match &parts[2].token {
            Token::SingleQuotedString(text) => (text, None),
            Token::Word(name) if name.quote_style == Some('"') => (&name.value, name.quote_style),
            _ => continue,
        };
        let span = parts[0].span.union(&parts[2].span);
        let (escape, clause_length) = escape_behind(&tokens[at + 3..]).unwrap_or(('\\', 0));
        let value = decoded(text, escape).map_err(|error| error.at_span(span))?;
        let token = match quote {
            Some(_) => Token::make_word(&value, quote),
            None => Token::SingleQuotedString(value),
        };
        edits.replace(at..at + 3 + clause_length, [TokenWithSpan { token, span }]);
    }
    edits.apply(tokens);
    Ok(())
}

/// Returns the escape character of a UESCAPE clause at the start of `tokens`, and the number of tokens in the clause.
fn escape_behind(tokens: &[TokenWithSpan]) -> Option<(char, usize)> {
    let mut words = tokens.iter().enumerate().filter(|(_, token)| !matches!(token.token, Token::Whitespace(_)));
    words.next().filter(|(_, token)| is_word(Some(*token), "UESCAPE"))?;
    let (at, TokenWithSpan { token: Token::SingleQuotedString(escape), .. }) = words.next()? else { return None };
    let mut characters = escape.chars();
    let escape = characters.next()?;
    characters.next().is_none().then_some((escape, at + 1))
}

fn decoded(text: &str, escape: char) -> Result<String, SqlError> {
    let invalid = || {
        let error = SqlError::syntax("invalid Unicode escape");
        error.with_hint("Unicode escapes must be \\XXXX or \\+XXXXXX.")
    };
    let (mut out, mut rest, mut high) = (String::new(), text, None);
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        if c != escape || rest.starts_with(escape) {
            rest = if c == escape { &rest[escape.len_utf8()..] } else { rest };
            out.push(c);
            continue;
        }
        let (digits, length) = rest.strip_prefix('+').map_or((rest, 4), |long| (long, 6));
        let (digits, after) = digits.split_at_checked(length).ok_or_else(invalid)?;
        let number = u32::from_str_radix(digits, 16).map_err(|_| invalid())?;
        rest = after;
        // A UTF-16 surrogate pair makes one character.
        match (high.take(), number) {
            (None, 0xd800..=0xdbff) => high = Some(number),
            (Some(high), 0xdc00..=0xdfff) => {
                out.extend(char::from_u32(0x10000 + ((high - 0xd800) << 10) + (number - 0xdc00)));
            }
            (None, _) => out.push(char::from_u32(number).filter(|c| *c != '\0').ok_or_else(invalid)?),
            (Some(_), _) => return Err(SqlError::syntax("invalid Unicode surrogate pair")),
        }
    }
    if high.is_some() { Err(SqlError::syntax("invalid Unicode surrogate pair")) } else { Ok(out) }
}
