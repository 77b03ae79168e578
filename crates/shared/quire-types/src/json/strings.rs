//! Quoting and unquoting of JSON strings.

use std::borrow::Cow;
use std::fmt::Write;

/// Appends text as a quoted JSON string, with exactly the escapes that PostgreSQL writes.
pub fn write_quoted(text: &str, out: &mut String) {
    out.push('"');
    let mut written = 0;
    for (at, byte) in text.bytes().enumerate() {
        let escape = match byte {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            0x08 => "\\b",
            0x0c => "\\f",
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            0..0x20 => "",
            _ => continue,
        };
        out.push_str(&text[written..at]);
        written = at + 1;
        if escape.is_empty() {
            write!(out, "\\u{byte:04x}").expect("writing to a string does not fail");
        } else {
            out.push_str(escape);
        }
    }
    out.push_str(&text[written..]);
    out.push('"');
}

/// Returns text as a quoted JSON string.
pub fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    write_quoted(text, &mut out);
    out
}

/// Unquotes and unescapes an already validated JSON string. A lone surrogate, which `json` accepts, becomes U+FFFD.
pub fn plain(string: &str) -> Cow<'_, str> {
    let inner = string.strip_prefix('"').and_then(|s| s.strip_suffix('"')).unwrap_or(string);
    let Some(first) = inner.find('\\') else { return Cow::Borrowed(inner) };
    let mut out = String::with_capacity(inner.len());
    let (done, mut rest) = inner.split_at(first);
    out.push_str(done);
    while let Some(escape) = rest.strip_prefix('\\') {
        let mut chars = escape.chars();
        let named = match chars.next() {
            Some('u') => {
                let (c, length) = unicode(escape);
                out.push(c);
                rest = &escape[length..];
                None
            }
            Some('b') => Some('\u{8}'),
            Some('f') => Some('\u{c}'),
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some('t') => Some('\t'),
            other => other,
        };
        if let Some(c) = named {
            out.push(c);
            rest = chars.as_str();
        } else if escape.is_empty() {
            break;
        }
        let next = rest.find('\\').unwrap_or(rest.len());
        out.push_str(&rest[..next]);
        rest = &rest[next..];
    }
    Cow::Owned(out)
}

/// Decodes a `uXXXX` escape, together with a following low surrogate. Returns the character and the number of bytes consumed.
fn unicode(escape: &str) -> (char, usize) {
    let digits = |from: usize| escape.get(from..from + 4).and_then(|digits| u32::from_str_radix(digits, 16).ok());
    let Some(first) = digits(1) else { return (char::REPLACEMENT_CHARACTER, 1) };
    if (0xd800..0xdc00).contains(&first)
        && escape.get(5..7) == Some("\\u")
        && let Some(second @ 0xdc00..0xe000) = digits(7)
    {
        let code = 0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00);
        return (char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER), 11);
    }
    (char::from_u32(first).unwrap_or(char::REPLACEMENT_CHARACTER), 5)
}
