//! Replaces the constants in a statement's text by parameters, so that statements which differ only in constants can share their
//! preparation.
//!
//! Only constants that are compared, assigned, added or listed are replaced. The scan is a heuristic: the session uses a template only
//! after checking that it binds to the same tree as the text.

use std::borrow::Cow;
use std::fmt::Write;

use quire_binder::Type;

/// The maximum number of constants in a statement template. A statement with more is a bulk statement, whose length seldom recurs.
const CONSTANTS_MAX: usize = 128;

/// A statement's text with parameters in place of its constants.
pub(crate) struct Template<'a> {
    pub(crate) text: String,
    /// The extracted constants, each with the type that the binder gives it: `unknown` for a string.
    pub(crate) constants: Vec<(Cow<'a, str>, Type)>,
}

impl<'a> Template<'a> {
    /// Replaces a statement's constants by parameters. Returns `None` if the text has no suitable constant, or has a comment, a parameter,
    /// a dollar quote or a backslash.
    pub(crate) fn of(sql: &'a str) -> Option<Template<'a>> {
        let mut template = Template { text: String::with_capacity(2 * sql.len()), constants: vec![] };
        // For each open parenthesis, whether it has the list of IN or a row of VALUES.
        let mut lists: Vec<bool> = vec![];
        let (mut rest, mut previous, mut has_closed_list) = (sql, "", false);
        while !rest.is_empty() {
            let is_after = |words: [&str; 2]| words.iter().any(|word| previous.eq_ignore_ascii_case(word));
            let expects_value = match previous {
                "=" | "<" | ">" | "<=" | ">=" | "<>" | "!=" | "+" | "-" | "*" => true,
                "(" | "," => lists.last() == Some(&true),
                _ => is_after(["between", "and"]),
            };
            let token;
            (token, rest) = rest.split_at(token_length(rest.as_bytes(), expects_value)?);
            match token {
                "(" => lists.push(is_after(["in", "values"]) || previous == "," && has_closed_list),
                ")" => has_closed_list = lists.pop()?,
                _ => {}
            }
            // A cast binds more tightly than a sign.
            let is_whole = || !token.starts_with('-') || !rest.trim_start().starts_with([':', '^', '[']);
            match (expects_value && is_whole()).then(|| constant(token)).flatten() {
                Some(constant) => {
                    template.constants.push(constant);
                    write!(template.text, " ${} ", template.constants.len()).ok()?;
                }
                None => template.text.push_str(token),
            }
            if !token.trim_ascii_start().is_empty() {
                previous = token;
            }
        }
        (1..=CONSTANTS_MAX).contains(&template.constants.len()).then_some(template)
    }
}

/// Returns the byte length of the first SQL token in `text`. Each token ends at an ASCII character, and so at a character boundary.
fn token_length(text: &[u8], expects_value: bool) -> Option<usize> {
    let run = |goes_on: fn(&u8) -> bool| 1 + text[1..].iter().take_while(|byte| goes_on(byte)).count();
    let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | 0x80..);
    let is_of_operator = |byte: &u8| b"+-*/<>=~!@#%^&|`?".contains(byte);
    match text {
        [] | [b'$' | b'\\', ..] => None,
        [quote @ (b'\'' | b'"'), ..] => quoted_length(text, *quote),
        [b'-', b'0'..=b'9', ..] if expects_value => Some(run(is_of_word)),
        [first, ..] if first.is_ascii_whitespace() => Some(run(u8::is_ascii_whitespace)),
        [first, ..] if is_of_word(first) => Some(run(is_of_word)),
        [first, ..] if is_of_operator(first) => {
            Some(run(is_of_operator)).filter(|length| !text[..*length].windows(2).any(|pair| pair == b"--" || pair == b"/*"))
        }
        _ => Some(1),
    }
}

fn quoted_length(text: &[u8], quote: u8) -> Option<usize> {
    let mut end = 0;
    while text.get(end) == Some(&quote) {
        end += 2 + text[end + 1..].iter().position(|byte| *byte == quote)?;
    }
    (!text[..end].contains(&b'\\')).then_some(end)
}

fn constant(token: &str) -> Option<(Cow<'_, str>, Type)> {
    if let Some(text) = token.strip_prefix('\'').and_then(|text| text.strip_suffix('\'')) {
        return Some((if text.contains('\'') { text.replace("''", "'").into() } else { text.into() }, Type::UNKNOWN));
    }
    if let Ok(number) = token.parse::<i64>() {
        return Some((token.into(), if i32::try_from(number).is_ok() { Type::INT4 } else { Type::INT8 }));
    }
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = token.strip_prefix('-').unwrap_or(token).split_once('.')?;
    (are_digits(whole) && are_digits(fraction)).then(|| (token.into(), Type::NUMERIC))
}

#[cfg(test)]
mod tests {
    use super::Template;

    fn shown(sql: &str) -> Option<String> {
        let Template { text, constants } = Template::of(sql)?;
        let constants: Vec<String> = constants.iter().map(|(value, ty)| format!("{value}:{}", ty.oid)).collect();
        Some(format!("{} | {}", text.split_whitespace().collect::<Vec<_>>().join(" "), constants.join(" ")))
    }

    #[test]
    fn values_become_parameters() {
        for (sql, expected) in [
            ("SELECT 1 FROM t2 WHERE é=7 ORDER BY 1 LIMIT 2", "SELECT 1 FROM t2 WHERE é= $1 ORDER BY 1 LIMIT 2 | 7:23"),
            ("SET a = a + -5, b = b -1.50", "SET a = a + $1 , b = b - $2 | -5:23 1.50:1700"),
            ("VALUES ('it''s', f(1, 2)), (3000000000)", "VALUES ( $1 , f(1, 2)), ( $2 ) | it's:705 3000000000:20"),
            ("\"a = 1\" BETWEEN '' AND date '2000-01-01'", "\"a = 1\" BETWEEN $1 AND date '2000-01-01' | :705"),
        ] {
            assert_eq!(shown(sql).as_deref(), Some(expected));
        }
    }

    #[test]
    fn other_texts_have_no_template() {
        for sql in
            ["", "BEGIN", "a = 1 -- x", "a = 1 /* x */", "a = 1 + $1", "a = 1 + E'\\''", "a = '", "a = 1)", "a = -1::text", "a = 1e3"]
        {
            assert_eq!(shown(sql), None, "{sql}");
        }
    }

    #[test]
    fn a_text_may_begin_and_end_anywhere() {
        let sql = "é = -1.5 AND \"ü\"\"\" IN ('ä''b', -é) <>-2";
        for (start, _) in sql.char_indices() {
            for (length, _) in sql[start..].char_indices() {
                shown(&sql[start..start + length]);
            }
        }
    }
}
