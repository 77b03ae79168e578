//! Parses JSON text: validates it for `json`, or converts it to the stored form of `jsonb`.

use std::borrow::Cow;

use quire_error::{SqlError, sqlstate};
use quire_types::json::{plain, write_quoted};

use super::number;
use super::write::ordered_members;

/// The offset in a JSON text up to which the parser does not check for cancellation, since short documents parse quickly.
const UNCHECKED_BYTES_MAX: usize = 1 << 16;

/// The maximum nesting depth of a JSON value. PostgreSQL is limited by its stack, to several thousand levels.
pub(crate) const DEPTH_MAX: usize = 1000;
/// The maximum length of a string in a `jsonb`, in bytes. PostgreSQL stores the length in 28 bits.
const STRING_BYTES_MAX: usize = 0x0FFF_FFFF;

/// Checks that a text is valid JSON.
pub fn check(text: &str) -> Result<(), SqlError> {
    let mut parser = Parser::new(text, false);
    parser.whole()
}

/// Parses a JSON text, and returns it in the stored form of `jsonb`.
pub fn canonical(text: &str) -> Result<String, SqlError> {
    let mut parser = Parser::new(text, true);
    parser.out.reserve(text.len());
    parser.whole()?;
    Ok(parser.out)
}

/// Creates the error for a JSON value that is nested too deeply (54001).
pub(crate) fn stack_depth() -> SqlError {
    SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_hint(format!("A JSON value may be nested {DEPTH_MAX} levels deep."))
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Token {
    ObjectStart,
    ObjectEnd,
    ArrayStart,
    ArrayEnd,
    Comma,
    Colon,
    String,
    Number,
    Word,
    End,
}

/// An array or object that the JSON parser has opened and not yet closed.
enum OpenContainer {
    Array,
    Object {
        /// The offset in the parser's `jsonb` output at which the open object's members begin.
        begins: usize,
        /// The offsets of each finished object member in the parser's `jsonb` output: its start, the end of its key, and its end.
        members: Vec<(usize, usize, usize)>,
        /// The offsets of the current object member in the parser's `jsonb` output: its start, and the end of its key.
        member: (usize, usize),
    },
}

struct Parser<'a> {
    text: &'a str,
    /// The byte offset at which the current token starts.
    start: usize,
    end: usize,
    token: Token,
    /// Whether the parser writes the `jsonb` form to `out`, or only validates.
    writes: bool,
    out: String,
}

type ParseResult = Result<(), SqlError>;

impl<'a> Parser<'a> {
    fn new(text: &'a str, writes: bool) -> Parser<'a> {
        Parser { text, start: 0, end: 0, token: Token::Comma, writes, out: String::new() }
    }

    /// Parses the whole JSON text in one loop. Open containers are kept in a vector, so that deep nesting cannot overflow the stack.
    fn whole(&mut self) -> ParseResult {
        let mut open: Vec<OpenContainer> = vec![];
        self.advance()?;
        loop {
            let begins = matches!(self.token, Token::ObjectStart | Token::ArrayStart);
            if begins && open.len() == DEPTH_MAX {
                return Err(stack_depth());
            }
            let is_open = match self.token {
                Token::ObjectStart => self.begin_object(&mut open)?,
                Token::ArrayStart => self.begin_array(&mut open)?,
                _ => {
                    self.scalar()?;
                    false
                }
            };
            // After a value, its container either continues with another value, or ends and is itself a finished value.
            if is_open {
                continue;
            }
            loop {
                match open.pop() {
                    None => return self.expect(Token::End, "end of input"),
                    Some(parent) => {
                        if self.goes_on(parent, &mut open)? {
                            break;
                        }
                    }
                }
            }
        }
    }

    fn begin_array(&mut self, open: &mut Vec<OpenContainer>) -> Result<bool, SqlError> {
        self.put("[");
        self.advance()?;
        if self.token == Token::ArrayEnd {
            self.put("]");
            self.advance()?;
            return Ok(false);
        }
        open.push(OpenContainer::Array);
        Ok(true)
    }

    fn begin_object(&mut self, open: &mut Vec<OpenContainer>) -> Result<bool, SqlError> {
        self.put("{");
        self.advance()?;
        match self.token {
            Token::ObjectEnd => {
                self.put("}");
                self.advance()?;
                Ok(false)
            }
            Token::String => {
                let begins = self.out.len();
                let member = self.key()?;
                open.push(OpenContainer::Object { begins, members: vec![], member });
                Ok(true)
            }
            _ => Err(self.unexpected("string or \"}\"")),
        }
    }

    /// Continues parsing a JSON array or object after one of its values. Returns true if another value follows, and otherwise closes the
    /// container.
    fn goes_on(&mut self, parent: OpenContainer, open: &mut Vec<OpenContainer>) -> Result<bool, SqlError> {
        let has_more = self.token == Token::Comma;
        match parent {
            OpenContainer::Array if has_more => {
                self.put(", ");
                self.advance()?;
                open.push(OpenContainer::Array);
            }
            OpenContainer::Array => {
                self.expect(Token::ArrayEnd, "\",\" or \"]\"")?;
                self.put("]");
            }
            OpenContainer::Object { begins, mut members, member: (begin, key) } => {
                if self.writes {
                    members.push((begin, key, self.out.len()));
                }
                if has_more {
                    self.advance()?;
                    if self.token != Token::String {
                        return Err(self.unexpected("string"));
                    }
                    self.put(", ");
                    let member = self.key()?;
                    open.push(OpenContainer::Object { begins, members, member });
                } else {
                    self.expect(Token::ObjectEnd, "\",\" or \"}\"")?;
                    if self.writes {
                        ordered_members(&mut self.out, begins, &members);
                    }
                    self.put("}");
                }
            }
        }
        Ok(has_more)
    }

    /// Parses an object key and its colon. Returns the start and end of the key in the output.
    fn key(&mut self) -> Result<(usize, usize), SqlError> {
        let begins = self.out.len();
        self.string()?;
        let ends = self.out.len();
        self.expect(Token::Colon, "\":\"")?;
        self.put(": ");
        Ok((begins, ends))
    }

    fn scalar(&mut self) -> ParseResult {
        match self.token {
            Token::String => return self.string(),
            Token::Number if self.writes => number::write(self.written(), &mut self.out)?,
            Token::Word if self.writes => self.out.push_str(&self.text[self.start..self.end]),
            Token::Number | Token::Word => {}
            _ => return Err(self.unexpected("JSON value")),
        }
        self.advance()
    }

    fn string(&mut self) -> ParseResult {
        if self.writes {
            let string = self.written();
            if string.len() > STRING_BYTES_MAX {
                let limit = format!("Due to an implementation restriction, jsonb strings cannot exceed {STRING_BYTES_MAX} bytes.");
                return Err(
                    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "string too long to represent as jsonb string").with_detail(limit)
                );
            }
            match plain(string) {
                // A string without a backslash needs no normalization.
                Cow::Borrowed(_) => self.out.push_str(string),
                Cow::Owned(text) => write_quoted(&text, &mut self.out),
            }
        }
        self.advance()
    }

    fn put(&mut self, text: &str) {
        if self.writes {
            self.out.push_str(text);
        }
    }

    fn written(&self) -> &'a str {
        &self.text[self.start..self.end]
    }

    fn expect(&mut self, token: Token, expected: &str) -> ParseResult {
        match self.token {
            found if found != token => Err(self.unexpected(expected)),
            Token::End => Ok(()),
            _ => self.advance(),
        }
    }

    fn unexpected(&self, expected: &str) -> SqlError {
        match self.token {
            Token::End => self.invalid("The input string ended unexpectedly."),
            _ => self.invalid(&format!("Expected {expected}, but found \"{}\".", self.written())),
        }
    }

    /// Scans the next JSON token.
    fn advance(&mut self) -> ParseResult {
        let bytes = self.text.as_bytes();
        let mut at = self.end;
        if at > UNCHECKED_BYTES_MAX {
            quire_kit::cancel::checkpoint();
        }
        while bytes.get(at).is_some_and(|b| matches!(b, b' ' | b'\t' | b'\n' | b'\r')) {
            at += 1;
        }
        self.start = at;
        let single = |token| (token, at + 1);
        (self.token, self.end) = match bytes.get(at) {
            None => (Token::End, at),
            Some(b'{') => single(Token::ObjectStart),
            Some(b'}') => single(Token::ObjectEnd),
            Some(b'[') => single(Token::ArrayStart),
            Some(b']') => single(Token::ArrayEnd),
            Some(b',') => single(Token::Comma),
            Some(b':') => single(Token::Colon),
            Some(b'"') => (Token::String, self.string_end(at)?),
            Some(b'-' | b'0'..=b'9') => (Token::Number, self.number_end(at)?),
            Some(_) => (Token::Word, self.word_end(at)?),
        };
        Ok(())
    }

    fn word_end(&mut self, start: usize) -> Result<usize, SqlError> {
        let end = start + self.text.as_bytes()[start..].iter().take_while(|b| is_alphanumeric(**b)).count();
        self.end = end;
        if end == start {
            self.end = self.after_character(start);
            return Err(self.invalid_token());
        }
        match &self.text[start..end] {
            "true" | "false" | "null" => Ok(end),
            _ => Err(self.invalid_token()),
        }
    }

    fn number_end(&mut self, start: usize) -> Result<usize, SqlError> {
        let bytes = self.text.as_bytes();
        let digits = |from: usize| from + bytes[from.min(bytes.len())..].iter().take_while(|b| b.is_ascii_digit()).count();
        let mut at = start + usize::from(bytes[start] == b'-');
        let whole = if bytes.get(at) == Some(&b'0') { at + 1 } else { digits(at) };
        let mut is_valid = whole > at;
        at = whole;
        if bytes.get(at) == Some(&b'.') {
            let end = digits(at + 1);
            is_valid &= end > at + 1;
            at = end;
        }
        if matches!(bytes.get(at), Some(b'e' | b'E')) {
            let sign = usize::from(matches!(bytes.get(at + 1), Some(b'+' | b'-')));
            let end = digits(at + 1 + sign);
            is_valid &= end > at + 1 + sign;
            at = end;
        }
        let end = at + bytes[at..].iter().take_while(|b| is_alphanumeric(**b)).count();
        self.end = end;
        if is_valid && end == at { Ok(end) } else { Err(self.invalid_token()) }
    }

    fn string_end(&mut self, start: usize) -> Result<usize, SqlError> {
        let bytes = self.text.as_bytes();
        let mut at = start + 1;
        // Whether the last escape was a high surrogate, which a low surrogate must follow.
        let mut is_half = false;
        loop {
            let Some(&byte) = bytes.get(at) else {
                self.end = at;
                return Err(self.invalid_token());
            };
            let escaped_unit = byte == b'\\' && bytes.get(at + 1) == Some(&b'u');
            if is_half && !escaped_unit {
                self.end = self.after_character(at);
                return Err(self.lone_surrogate());
            }
            match byte {
                b'"' => return Ok(at + 1),
                0..0x20 => {
                    self.end = at;
                    return Err(self.invalid(&format!("Character with value 0x{byte:02x} must be escaped.")));
                }
                b'\\' if escaped_unit => {
                    let unit = self.unit(at + 2)?;
                    at += 6;
                    // Only `jsonb` validates surrogates and `\u0000`.
                    if self.writes {
                        let before = std::mem::replace(&mut self.end, at);
                        is_half = self.is_first_half(unit, is_half)?;
                        self.end = before;
                    }
                }
                b'\\' => match bytes.get(at + 1) {
                    Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => at += 2,
                    None => {
                        self.end = at + 1;
                        return Err(self.invalid_token());
                    }
                    Some(_) => {
                        (self.start, self.end) = (at + 1, self.after_character(at + 1));
                        return Err(self.invalid(&format!("Escape sequence \"\\{}\" is invalid.", self.written())));
                    }
                },
                _ => at += 1,
            }
        }
    }

    /// Parses the four hexadecimal digits of a `\u` escape.
    fn unit(&mut self, start: usize) -> Result<u32, SqlError> {
        let mut unit = 0;
        for at in start..start + 4 {
            let Some(&byte) = self.text.as_bytes().get(at) else {
                self.end = at;
                return Err(self.invalid_token());
            };
            let Some(digit) = char::from(byte).to_digit(16) else {
                self.end = self.after_character(at);
                return Err(self.invalid("\"\\u\" must be followed by four hexadecimal digits."));
            };
            unit = unit * 16 + digit;
        }
        Ok(unit)
    }

    fn is_first_half(&self, unit: u32, after_half: bool) -> Result<bool, SqlError> {
        match (unit, after_half) {
            (0xd800..0xdc00, true) => Err(self.invalid("Unicode high surrogate must not follow a high surrogate.")),
            (0xd800..0xdc00, false) => Ok(true),
            (0xdc00..0xe000, true) => Ok(false),
            (0xdc00..0xe000, false) | (_, true) => Err(self.lone_surrogate()),
            (0, _) => {
                let error = SqlError::new(sqlstate::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence");
                Err(error.with_detail("\\u0000 cannot be converted to text.").with_context(self.context()))
            }
            _ => Ok(false),
        }
    }

    fn lone_surrogate(&self) -> SqlError {
        self.invalid("Unicode low surrogate must follow a high surrogate.")
    }

    fn after_character(&self, at: usize) -> usize {
        at + self.text[at..].chars().next().map_or(0, char::len_utf8)
    }

    fn invalid_token(&self) -> SqlError {
        self.invalid(&format!("Token \"{}\" is invalid.", self.written()))
    }

    fn invalid(&self, detail: &str) -> SqlError {
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json")
            .with_detail(detail)
            .with_context(self.context())
    }

    /// Builds the CONTEXT of a JSON syntax error: the current line up to the parser's position, shortened if it is long.
    fn context(&self) -> String {
        const SHOWN_BYTES: usize = 50;
        let before = &self.text[..self.end];
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        let mut start = line_start;
        while self.end - start >= SHOWN_BYTES {
            start = self.after_character(start);
        }
        if start - line_start <= 3 {
            start = line_start;
        }
        let is_more = self.token != Token::End && self.text[self.end..].bytes().next().is_some_and(|b| !matches!(b, b'\n' | b'\r'));
        format!(
            "JSON data, line {}: {}{}{}",
            1 + before.matches('\n').count(),
            if start > line_start { "..." } else { "" },
            &self.text[start..self.end],
            if is_more { "..." } else { "" }
        )
    }
}

fn is_alphanumeric(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80
}
