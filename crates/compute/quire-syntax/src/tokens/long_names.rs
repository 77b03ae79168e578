//! Truncates identifiers to 63 bytes, as PostgreSQL does.

use quire_values::cut_name;
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Span, Token};

use crate::tokens::continued_strings;

/// The maximum length of an identifier in bytes, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// Truncates the identifiers in `sql` that exceed 63 bytes. Returns the new text with each name before and after, or `None` if no name is
/// too long.
pub fn cut(sql: &str) -> Option<(String, Vec<(String, String)>)> {
    if !may_have_long_name(sql) {
        return None;
    }
    let tokens = continued_strings::tokenize(sql).ok()?;
    let mut long: Vec<(Span, Ident, String)> = vec![];
    for token in tokens {
        if let Token::Word(word) = token.token
            && cut_name(&word.value).len() < word.value.len()
        {
            let name = Ident { value: cut_name(&word.value).to_string(), quote_style: word.quote_style, span: token.span };
            long.push((token.span, name, word.value));
        }
    }
    if long.is_empty() {
        return None;
    }
    let (mut out, mut line, mut column, mut next) = (String::with_capacity(sql.len()), 1, 1, 0);
    for c in sql.chars() {
        let place = (line, column);
        if c == '\n' {
            (line, column) = (line + 1, 1);
        } else {
            column += 1;
        }
        match long.get(next) {
            Some((span, name, _)) if place == (span.start.line, span.start.column) => out.push_str(&name.to_string()),
            Some((span, ..)) if place > (span.start.line, span.start.column) && place < (span.end.line, span.end.column) => {}
            _ => out.push(c),
        }
        if long.get(next).is_some_and(|(span, ..)| (line, column) >= (span.end.line, span.end.column)) {
            next += 1;
        }
    }
    Some((out, long.into_iter().map(|(_, name, was)| (was, name.value)).collect()))
}

/// Whether the text may have a word or quoted name of more than 63 bytes. This avoids tokenizing most texts.
///
/// Only the tokenizer knows whether a quote after a comment, a backslash or a dollar sign begins a string. So from the first of these on,
/// every long word and every long stretch between double quotes counts.
fn may_have_long_name(sql: &str) -> bool {
    let bytes = sql.as_bytes();
    let (mut length, mut in_string, mut in_quotes) = (0, false, false);
    for (at, &byte) in bytes.iter().enumerate() {
        match (byte, bytes.get(at + 1).copied()) {
            (b'\'', _) if !in_quotes => in_string = !in_string,
            (b'"', _) if !in_string => in_quotes = !in_quotes,
            (b'\\', Some(b'\'')) if in_string => return has_long_stretch(&bytes[at..]),
            (b'$', Some(b'0'..=b'9')) => {}
            (b'-', Some(b'-')) | (b'/', Some(b'*')) | (b'$', _) if !in_string && !in_quotes => {
                return has_long_stretch(&bytes[at.saturating_sub(length)..]);
            }
            _ => {}
        }
        length = if (in_quotes || continues_word(byte)) && !in_string { length + 1 } else { 0 };
        if length > NAME_BYTES_MAX {
            return true;
        }
    }
    false
}

fn continues_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

/// Whether a text has a word that is too long for a name, or two double quotes that are far enough apart to enclose such a name.
fn has_long_stretch(text: &[u8]) -> bool {
    let is_quote = |byte: &u8| *byte == b'"';
    let quotes = text.iter().position(is_quote).zip(text.iter().rposition(is_quote));
    let mut length = 0;
    // A doubled quote is part of a name, and any other one may begin or end a name.
    let is_long = |at: usize| {
        let is_doubled = text.get(at + 1) == Some(&b'"') || text[at - 1] == b'"';
        length = if text[at] == b'"' && !is_doubled { 0 } else { length + 1 };
        length > NAME_BYTES_MAX
    };
    text.split(|byte| !continues_word(*byte)).any(|word| word.len() > NAME_BYTES_MAX)
        || quotes.is_some_and(|(first, last)| (first + 1..last).any(is_long))
}

#[cfg(test)]
mod tests {
    use super::cut;

    #[test]
    fn long_names_are_cut_and_nothing_else() {
        let (long, short) = ("é".repeat(40), "é".repeat(31));
        let sql = format!("SELECT '{long}' AS \"{long}\",\n {long}1 FROM t");
        let (text, names) = cut(&sql).expect("two names are too long");
        assert_eq!(text, format!("SELECT '{long}' AS \"{short}\",\n {short} FROM t"));
        assert_eq!(names, [(long.clone(), short.clone()), (format!("{long}1"), short)]);
        assert_eq!(cut(&format!("SELECT '{long}', x AS \"{}\"", "a".repeat(63))), None);
    }

    #[test]
    fn a_stray_quote_hides_no_long_name() {
        for before in ["/* it's */", "-- it's\n", "/* \" */", "$$it's$$,", "$a$'$a$,", "E'\\'',"] {
            for name in ["a".repeat(64), format!("\"{}\"", "a ".repeat(32))] {
                assert!(cut(&format!("SELECT {before} {name}")).is_some(), "{before} {name}");
            }
        }
    }
}
