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

/// Whether the text may have a word or quoted name of more than 63 bytes outside its strings and comments. This avoids tokenizing most texts.
fn may_have_long_name(sql: &str) -> bool {
    let bytes = sql.as_bytes();
    let mut at = 0;
    while at + NAME_BYTES_MAX < bytes.len() {
        let start = at;
        at = continued_strings::end_of_element(bytes, start, &mut vec![]);
        // A doubled quote is part of a name.
        while bytes[start] == b'"' && bytes.get(at) == Some(&b'"') {
            at = continued_strings::end_of_element(bytes, at, &mut vec![]);
        }
        let is_name = !matches!(bytes[start..], [b'-' | b'/' | b'\'' | b'$', ..] | [b'e' | b'E', b'\'', ..]);
        if is_name && at - start > NAME_BYTES_MAX {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::{cut, may_have_long_name};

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
    fn strings_and_comments_are_not_tokenized_for_their_words() {
        let long = "a".repeat(64);
        assert!(!may_have_long_name(&format!("SELECT $f$ \"{long}\" $f$, '{long}', E'\\'{long}' /* {long} */ -- {long}")));
    }

    #[test]
    fn a_stray_quote_hides_no_long_name() {
        for before in ["/* it's */", "-- it's\n", "/* \" */", "$$it's$$,", "$a$'$a$,", "E'\\'',"] {
            for name in ["a".repeat(64), format!("\"{}\"", "a ".repeat(32)), format!("\"{}\"", "a\"\"".repeat(32))] {
                assert!(cut(&format!("SELECT {before} {name}")).is_some(), "{before} {name}");
            }
        }
    }
}
