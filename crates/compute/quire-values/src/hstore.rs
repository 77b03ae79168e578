//! `hstore`: a map from keys to texts or NULLs. A value is stored as PostgreSQL prints it, in PostgreSQL's key order.

use quire_error::sqlstate;

use crate::{ValueError, json};

/// An `hstore` key with its value, which may be NULL.
pub type Pair = (String, Option<String>);

/// Parses an `hstore` in any accepted notation, and returns its stored text.
pub(crate) fn canonical(text: &str) -> Result<String, ValueError> {
    read(text).map(|pairs| write(ordered(pairs)))
}

/// Returns the key-value pairs of a stored `hstore`, in order.
pub fn pairs(value: &str) -> Vec<Pair> {
    read(value).unwrap_or_default()
}

/// Sorts `hstore` pairs by key length and then by key. For a duplicate key, the first pair is kept.
pub fn ordered(mut pairs: Vec<Pair>) -> Vec<Pair> {
    pairs.sort_by(|(one, _), (other, _)| (one.len(), one).cmp(&(other.len(), other)));
    pairs.dedup_by(|(later, _), (first, _)| later == first);
    pairs
}

/// Formats sorted pairs as a stored `hstore`.
pub fn write(pairs: impl IntoIterator<Item = Pair>) -> String {
    let mut out = String::new();
    for (key, value) in pairs {
        out.push_str(if out.is_empty() { "" } else { ", " });
        write_quoted(&key, &mut out);
        out.push_str("=>");
        match value {
            Some(value) => write_quoted(&value, &mut out),
            None => out.push_str("NULL"),
        }
    }
    out
}

fn write_quoted(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            out.push('\\');
        }
        out.push(c);
    }
    out.push('"');
}

fn invalid(what: impl std::fmt::Display) -> ValueError {
    ValueError::new(sqlstate::SYNTAX_ERROR, format!("syntax error in hstore{what}"))
}

fn ended() -> ValueError {
    invalid(": unexpected end of string")
}

fn read(text: &str) -> Result<Vec<Pair>, ValueError> {
    let mut reader = Reader { text, at: 0 };
    let mut pairs = vec![];
    while let Some((key, _)) = reader.word(false)? {
        quire_kit::cancel::checkpoint();
        reader.arrow()?;
        let (value, is_quoted) = reader.word(true)?.ok_or_else(ended)?;
        let is_null = !is_quoted && value.eq_ignore_ascii_case("null");
        pairs.push((key, (!is_null).then_some(value)));
        match reader.next_non_blank() {
            None => break,
            Some(',') => {}
            Some(_) => return Err(reader.unexpected()),
        }
    }
    Ok(pairs)
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        let next = self.text[self.at..].chars().next()?;
        self.at += next.len_utf8();
        Some(next)
    }

    fn next_non_blank(&mut self) -> Option<char> {
        loop {
            match self.next() {
                Some(c) if is_space(c) => {}
                next => return next,
            }
        }
    }

    /// Creates an `hstore` syntax error at the character that was read last.
    fn unexpected(&self) -> ValueError {
        let (at, last) = self.text[..self.at].char_indices().next_back().unwrap_or_default();
        invalid(format_args!(", near \"{last}\" at position {at}"))
    }

    fn arrow(&mut self) -> Result<(), ValueError> {
        for (expected, next) in [('=', Self::next_non_blank as fn(&mut Self) -> Option<char>), ('>', Self::next)] {
            match next(self) {
                Some(c) if c == expected => {}
                Some(_) => return Err(self.unexpected()),
                None => return Err(ended()),
            }
        }
        Ok(())
    }

    /// Parses an `hstore` key or value. Also returns whether it was quoted. Returns `None` at the end of the input.
    fn word(&mut self, is_value: bool) -> Result<Option<(String, bool)>, ValueError> {
        let ends = if is_value { ',' } else { '=' };
        let mut word = String::new();
        match self.next_non_blank() {
            None => return Ok(None),
            Some('"') => loop {
                match self.next().ok_or_else(ended)? {
                    '"' => return Ok(Some((word, true))),
                    '\\' => word.push(self.next().ok_or_else(ended)?),
                    c => word.push(c),
                }
            },
            Some('=') if !is_value => return Err(self.unexpected()),
            Some('\\') => word.push(self.next().ok_or_else(ended)?),
            Some(c) => word.push(c),
        }
        loop {
            let before = self.at;
            match self.next() {
                Some(c) if c == ends => {
                    self.at = before;
                    break;
                }
                Some('\\') => word.push(self.next().ok_or_else(ended)?),
                Some(c) if !is_space(c) => word.push(c),
                _ => break,
            }
        }
        Ok(Some((word, false)))
    }
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// Appends an `hstore` in binary format: the number of pairs, then the length and bytes of each key and value. NULL has the length -1.
pub(crate) fn write_binary(value: &str, out: &mut Vec<u8>) {
    let pairs = pairs(value);
    out.extend_from_slice(&(pairs.len() as i32).to_be_bytes());
    for (key, value) in pairs {
        for text in [Some(key), value] {
            let length = text.as_ref().map_or(-1, |text| text.len() as i32);
            out.extend_from_slice(&length.to_be_bytes());
            out.extend_from_slice(text.unwrap_or_default().as_bytes());
        }
    }
}

/// Decodes an `hstore` from its binary format, and returns its stored text.
pub(crate) fn read_binary(bytes: &[u8]) -> Result<String, ValueError> {
    let mut rest = bytes;
    let too_short = || ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message");
    let number = |rest: &mut &[u8]| -> Result<i32, ValueError> {
        let (head, tail) = rest.split_first_chunk::<4>().ok_or_else(too_short)?;
        *rest = tail;
        Ok(i32::from_be_bytes(*head))
    };
    let text = |rest: &mut &[u8]| -> Result<Option<String>, ValueError> {
        let Ok(length) = usize::try_from(number(rest)?) else { return Ok(None) };
        let (head, tail) = rest.split_at_checked(length).ok_or_else(too_short)?;
        *rest = tail;
        let text = std::str::from_utf8(head).map_err(|error| super::builder::invalid_utf8(head, error.valid_up_to()))?;
        Ok(Some(text.to_string()))
    };
    let count = number(&mut rest)?;
    let mut pairs = vec![];
    for _ in 0..count {
        let key =
            text(&mut rest)?.ok_or_else(|| ValueError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key"))?;
        pairs.push((key, text(&mut rest)?));
    }
    if !rest.is_empty() {
        return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"));
    }
    Ok(write(ordered(pairs)))
}

/// Converts an `hstore` to a JSON object of strings. If `is_loose` is set, values that look like numbers or booleans are not quoted.
pub fn as_json(value: &str, is_loose: bool) -> String {
    let item = |value: Option<String>| match value {
        None => "null".to_string(),
        Some(value) if is_loose && value == "t" => "true".to_string(),
        Some(value) if is_loose && value == "f" => "false".to_string(),
        Some(value) if is_loose && is_number(&value) => value,
        Some(value) => json::quoted(&value),
    };
    let members = pairs(value).into_iter().map(|(key, value)| format!("{}: {}", json::quoted(&key), item(value)));
    format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
}

/// Whether a text is a valid JSON number.
fn is_number(text: &str) -> bool {
    text.starts_with(|c: char| c == '-' || c.is_ascii_digit()) && json::check(text).is_ok() && text.ends_with(|c: char| c.is_ascii_digit())
}

/// Appends a key that sorts as PostgreSQL sorts `hstore` values: all keys and values concatenated, then the number of pairs and the end
/// offsets.
pub fn sort_key(value: &str, out: &mut Vec<u8>) {
    let pairs = pairs(value);
    let (mut ends, mut end) = (vec![], 0u32);
    for (key, value) in &pairs {
        for text in [Some(key), value.as_ref()] {
            let bytes = text.map_or(&[][..], |text| text.as_bytes());
            out.extend_from_slice(bytes);
            end += bytes.len() as u32;
            ends.extend_from_slice(&end.to_be_bytes());
            ends.push(u8::from(text.is_none()));
        }
    }
    if !pairs.is_empty() {
        // Texts never contain a zero byte.
        out.push(0);
        out.extend_from_slice(&(pairs.len() as u32).to_be_bytes());
        out.extend_from_slice(&ends);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_one_spelling() {
        let check = |text: &str, expected: &str| {
            assert_eq!(canonical(text).as_deref().map_err(|error| error.message.as_str()), Ok(expected), "{text}");
            assert_eq!(canonical(expected).as_deref().ok(), Some(expected));
            let mut bytes = vec![];
            write_binary(expected, &mut bytes);
            assert_eq!(read_binary(&bytes).as_deref().ok(), Some(expected));
        };
        check("", "");
        check("a=>1,a=>2", r#""a"=>"1""#);
        check(r#"aa=>1,b=>2, c=>null, d=>"null", e=>NULL"#, r#""b"=>"2", "c"=>NULL, "d"=>"null", "e"=>NULL, "aa"=>"1""#);
        check(r#"a\ b=>x\=y, c => d\"e"#, r#""c"=>"d\"e", "a b"=>"x=y""#);
        check("a=>b=c", r#""a"=>"b=c""#);
        check("a=>,b=>1", r#""a"=>",b=>1""#);
        check(",a=>1", r#"",a"=>"1""#);
        check("a=>1,", r#""a"=>"1""#);
    }

    #[test]
    fn others_are_refused() {
        let check = |text: &str, expected: &str| {
            assert_eq!(canonical(text).map_err(|error| error.message), Err(format!("syntax error in hstore{expected}")), "{text}");
        };
        check("a", ": unexpected end of string");
        check("a=>", ": unexpected end of string");
        check("\"a", ": unexpected end of string");
        check("=>1", ", near \"=\" at position 0");
        check("a=1", ", near \"1\" at position 2");
        check("a=>1 b=>2", ", near \"b\" at position 5");
    }
}
