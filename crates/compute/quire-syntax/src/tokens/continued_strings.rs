//! Tokenizes a text so that a string constant which is continued on another line is one token.
//!
//! A continuation has the syntax of the first part: after `E'a'`, a backslash in `'b\'c'` escapes. The tokenizer would read the continuation
//! as a plain constant. So the quotes around each gap between two parts are replaced by a sign, which keeps the positions of all tokens, and
//! the gaps are cut out of the finished token.

use std::ops::Range;

use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, TokenizerError};

use crate::dialect::DIALECT;

/// The sign for the start and the end of a gap. No SQL text contains this character.
const GAP: char = '\0';

pub(crate) fn tokenize(sql: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    let gaps = if sql.contains('\n') && !sql.contains(GAP) { gaps(sql.as_bytes()) } else { vec![] };
    if !gaps.is_empty() {
        let mut tokens = Tokenizer::new(&DIALECT, &with_signs(sql, &gaps)).tokenize_with_location()?;
        // The counts differ if the tokenizer disagrees about where a constant begins, as after a comment that touches an operator.
        if tokens.iter_mut().map(|token| cut_gaps(&mut token.token)).sum::<usize>() == gaps.len() {
            return Ok(tokens);
        }
    }
    Tokenizer::new(&DIALECT, sql).tokenize_with_location()
}

/// Returns the text with each gap, which includes the quotes around it, as white space between two signs.
fn with_signs(sql: &str, gaps: &[Range<usize>]) -> String {
    let mut out = String::with_capacity(sql.len());
    let mut read = 0;
    for gap in gaps {
        out.push_str(&sql[read..gap.start]);
        out.push(GAP);
        out.extend(sql[gap.start + 1..gap.end - 1].chars().map(|c| if c == '\n' { c } else { ' ' }));
        out.push(GAP);
        read = gap.end;
    }
    out + &sql[read..]
}

/// Removes the gaps from a constant, and returns their number.
fn cut_gaps(token: &mut Token) -> usize {
    let (Token::SingleQuotedString(text)
    | Token::EscapedStringLiteral(text)
    | Token::NationalStringLiteral(text)
    | Token::HexStringLiteral(text)
    | Token::SingleQuotedByteStringLiteral(text)) = token
    else {
        return 0;
    };
    let gaps = text.matches(GAP).count() / 2;
    if gaps > 0 {
        *text = text.split(GAP).step_by(2).collect();
    }
    gaps
}

/// Finds the gaps in the string constants of a text, each from a closing quote to the next opening quote.
fn gaps(sql: &[u8]) -> Vec<Range<usize>> {
    let mut gaps = vec![];
    let mut at = 0;
    while at < sql.len() {
        at = end_of_element(sql, at, &mut gaps);
    }
    gaps
}

/// Returns the end of the comment, name, string or single other byte that begins at `at`, and adds the gaps of a string constant.
pub(super) fn end_of_element(sql: &[u8], at: usize, gaps: &mut Vec<Range<usize>>) -> usize {
    match &sql[at..] {
        [b'-', b'-', ..] => end_of_run(sql, at, |byte| byte != b'\n'),
        [b'/', b'*', ..] => end_of_comment(sql, at),
        [b'"', ..] => end_of_run(sql, at + 1, |byte| byte != b'"') + 1,
        [b'\'', ..] => end_of_constant(sql, at + 1, false, gaps),
        [b'e' | b'E', b'\'', ..] => end_of_constant(sql, at + 2, true, gaps),
        [b'$', ..] => end_of_dollar_quote(sql, at),
        [b'a'..=b'z' | b'A'..=b'Z' | b'_' | 0x80.., ..] => end_of_run(sql, at, |byte| is_of_name(byte) || byte == b'$'),
        _ => at + 1,
    }
}

fn is_of_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | 0x80..)
}

pub(super) fn end_of_run(sql: &[u8], from: usize, goes_on: fn(u8) -> bool) -> usize {
    from + sql[from..].iter().take_while(|byte| goes_on(**byte)).count()
}

fn end_of_comment(sql: &[u8], mut at: usize) -> usize {
    let mut depth = 0;
    while at < sql.len() {
        match &sql[at..] {
            [b'/', b'*', ..] => depth += 1,
            [b'*', b'/', ..] if depth == 1 => return at + 2,
            [b'*', b'/', ..] => depth -= 1,
            _ => {
                at += 1;
                continue;
            }
        }
        at += 2;
    }
    at
}

/// Returns the end of the dollar-quoted string or the parameter that begins at `start`.
fn end_of_dollar_quote(sql: &[u8], start: usize) -> usize {
    let last = end_of_run(sql, start + 1, is_of_name);
    if sql.get(last) != Some(&b'$') {
        return last;
    }
    let tag = &sql[start..=last];
    (last + 1..sql.len()).find(|at| sql[*at] == b'$' && sql[*at..].starts_with(tag)).map_or(sql.len(), |at| at + tag.len())
}

/// Returns the end of the string constant whose text begins at `at`, and adds the constant's gaps.
fn end_of_constant(sql: &[u8], mut at: usize, has_escapes: bool, gaps: &mut Vec<Range<usize>>) -> usize {
    while at < sql.len() {
        match &sql[at..] {
            [b'\'', b'\'', ..] => at += 2,
            [b'\\', ..] if has_escapes => at += 2,
            [b'\'', ..] => {
                let Some(next) = continuation(sql, at + 1) else { return at + 1 };
                gaps.push(at..next);
                at = next;
            }
            _ => at += 1,
        }
    }
    at
}

/// Returns where a constant's text goes on, if white space with a line break and another quote follow at `from`.
fn continuation(sql: &[u8], from: usize) -> Option<usize> {
    let mut at = end_of_run(sql, from, |byte| byte.is_ascii_whitespace());
    while sql[at..].starts_with(b"--") {
        at = end_of_run(sql, at, |byte| byte != b'\n');
        at = end_of_run(sql, at, |byte| byte.is_ascii_whitespace());
    }
    (sql.get(at) == Some(&b'\'') && sql[from..at].contains(&b'\n')).then_some(at + 1)
}
