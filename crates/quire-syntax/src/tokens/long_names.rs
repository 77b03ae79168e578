//! Truncates identifiers to 63 bytes, as PostgreSQL does.

use quire_values::cut_name;
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Span, Token, Tokenizer};

use crate::dialect::PgDialect;

/// Truncates the identifiers in `sql` that exceed 63 bytes. Returns the new text with each name before and after, or `None` if no name is
/// too long.
pub fn cut(sql: &str) -> Option<(String, Vec<(String, String)>)> {
    if !may_have_long_name(sql) {
        return None;
    }
    let tokens = Tokenizer::new(&PgDialect, sql).tokenize_with_location().ok()?;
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

/// Whether the text, outside string constants, has a word or quoted name of more than 63 bytes. This avoids tokenizing most texts.
fn may_have_long_name(sql: &str) -> bool {
    let (mut length, mut in_string, mut in_quotes) = (0, false, false);
    sql.bytes().any(|byte| {
        match byte {
            b'\'' if !in_quotes => in_string = !in_string,
            b'"' if !in_string => in_quotes = !in_quotes,
            _ => {}
        }
        let goes_on = in_quotes || byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..);
        length = if goes_on && !in_string { length + 1 } else { 0 };
        length > 63
    })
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
}
