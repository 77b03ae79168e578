//! The lexer of `jsonpath`.

use quire_error::{SqlError, sqlstate};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    /// An unquoted name or a keyword.
    Word(String),
    /// A quoted string, with its escapes resolved.
    String(String),
    /// A variable such as `$name`.
    Variable(String),
    /// A number as written, and whether it is an integer literal.
    Number(String, bool),
    Symbol(&'static str),
    End,
}

/// The punctuation tokens of `jsonpath`, with longer ones first so that they match first.
const SYMBOLS: [&str; 30] = [
    "**", "&&", "||", "==", "!=", "<>", "<=", ">=", "$", "@", ".", "*", "[", "]", "(", ")", "{", "}", "?", "!", "<", ">", "=", "+", "-",
    "/", "%", ",", ":", "#",
];

pub(super) struct Lexer<'a> {
    text: &'a str,
    at: usize,
    /// The byte offset at which the last token started.
    pub(super) start: usize,
}

fn ends_word(c: char) -> bool {
    matches!(c, '?' | '%' | '$' | '.' | '[' | ']' | '{' | '}' | '(' | ')' | '|' | '&' | '!' | '=' | '<' | '>' | '@' | '#' | ',' | '*' | ':')
        || matches!(c, '-' | '+' | '/' | '"' | ' ' | '\t' | '\n' | '\r' | '\u{c}')
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str) -> Lexer<'a> {
        Lexer { text, at: 0, start: 0 }
    }

    /// Creates a `jsonpath` syntax error (42601) at the last token.
    pub(super) fn error(&self, message: &str) -> SqlError {
        let near = &self.text[self.start..self.at.max(self.start)];
        match near.is_empty() {
            true => SqlError::new(sqlstate::SYNTAX_ERROR, format!("{message} at end of jsonpath input")),
            false => SqlError::new(sqlstate::SYNTAX_ERROR, format!("{message} at or near \"{near}\" of jsonpath input")),
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn skip(&mut self) -> Result<(), SqlError> {
        loop {
            let rest = self.rest();
            self.at += rest.len() - rest.trim_start_matches([' ', '\t', '\n', '\r', '\u{c}']).len();
            if !self.rest().starts_with("/*") {
                return Ok(());
            }
            self.start = self.at;
            match self.rest().find("*/") {
                Some(end) => self.at += end + 2,
                None => {
                    self.at = self.text.len();
                    return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "unexpected end of comment at end of jsonpath input"));
                }
            }
        }
    }

    pub(super) fn next(&mut self) -> Result<Token, SqlError> {
        self.skip()?;
        self.start = self.at;
        let rest = self.rest();
        let Some(first) = rest.chars().next() else { return Ok(Token::End) };
        if first == '"' {
            return self.string().map(Token::String);
        }
        if first == '$' {
            self.at += 1;
            if self.rest().starts_with('"') {
                return self.string().map(Token::Variable);
            }
            let name = self.word()?;
            return Ok(if name.is_empty() { Token::Symbol("$") } else { Token::Variable(name) });
        }
        if first.is_ascii_digit() || first == '.' && rest[1..].starts_with(|c: char| c.is_ascii_digit()) {
            return self.number();
        }
        if let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
            self.at += symbol.len();
            return Ok(Token::Symbol(symbol));
        }
        match self.word()? {
            word if word.is_empty() => {
                self.at += first.len_utf8();
                Err(self.error("syntax error"))
            }
            word => Ok(Token::Word(word)),
        }
    }

    /// Whether the next character after any white space is `c`. A `(` after a name makes it a method call.
    pub(super) fn is_before(&self, c: char) -> bool {
        self.rest().trim_start_matches([' ', '\t', '\n', '\r', '\u{c}']).starts_with(c)
    }

    fn number(&mut self) -> Result<Token, SqlError> {
        let bytes = self.text.as_bytes();
        let digits = |from: usize| from + bytes[from..].iter().take_while(|b| b.is_ascii_digit()).count();
        let start = self.at;
        let whole = digits(start);
        let mut at = whole;
        if bytes.get(at) == Some(&b'.') {
            at = digits(at + 1);
        }
        if matches!(bytes.get(at), Some(b'e' | b'E')) {
            let sign = usize::from(matches!(bytes.get(at + 1), Some(b'+' | b'-')));
            let end = digits((at + 1 + sign).min(bytes.len()));
            if end > at + 1 + sign {
                at = end;
            }
        }
        self.at = at;
        let has_zeros = whole > start + 1 && bytes[start] == b'0';
        if has_zeros || self.rest().starts_with(|c: char| !ends_word(c)) {
            self.at += self.rest().chars().next().filter(|_| !has_zeros).map_or(0, char::len_utf8);
            return Err(self.error("trailing junk after numeric literal"));
        }
        Ok(Token::Number(self.text[start..at].to_string(), whole == at))
    }

    /// Scans an unquoted name, and resolves its escapes.
    fn word(&mut self) -> Result<String, SqlError> {
        let mut word = String::new();
        while let Some(c) = self.rest().chars().next().filter(|c| !ends_word(*c)) {
            self.at += c.len_utf8();
            if c == '\\' { self.escape(&mut word)? } else { word.push(c) }
        }
        Ok(word)
    }

    fn string(&mut self) -> Result<String, SqlError> {
        self.at += 1;
        let mut text = String::new();
        while let Some(c) = self.rest().chars().next() {
            self.at += c.len_utf8();
            match c {
                '"' => return Ok(text),
                '\\' => self.escape(&mut text)?,
                c => text.push(c),
            }
        }
        Err(SqlError::new(sqlstate::SYNTAX_ERROR, "unterminated quoted string at end of jsonpath input"))
    }

    fn escape(&mut self, out: &mut String) -> Result<(), SqlError> {
        let Some(c) = self.rest().chars().next() else { return Err(self.error("unexpected end after backslash")) };
        self.at += c.len_utf8();
        match c {
            'b' => out.push('\u{8}'),
            'f' => out.push('\u{c}'),
            'n' => out.push('\n'),
            'r' => out.push('\r'),
            't' => out.push('\t'),
            'v' => out.push('\u{b}'),
            'x' => {
                let code = self.hexadecimal(2)?;
                self.push(code, out)?;
            }
            'u' => {
                let code = self.unicode()?;
                let is_first = (0xd800..0xdc00).contains(&code);
                if is_first && self.rest().starts_with("\\u") {
                    self.at += 2;
                    let second = self.unicode()?;
                    if !(0xdc00..0xe000).contains(&second) {
                        return Err(self.surrogate());
                    }
                    return self.push(0x10000 + ((code - 0xd800) << 10) + (second - 0xdc00), out);
                }
                self.push(code, out)?;
            }
            c => out.push(c),
        }
        Ok(())
    }

    /// Parses the digits of a `\u` escape: `0041` or `{41}`.
    fn unicode(&mut self) -> Result<u32, SqlError> {
        if !self.rest().starts_with('{') {
            return self.hexadecimal(4);
        }
        self.at += 1;
        let length = self.rest().bytes().take_while(u8::is_ascii_hexdigit).count();
        let code =
            if (1..=6).contains(&length) { self.hexadecimal(length)? } else { return Err(self.error("invalid Unicode escape sequence")) };
        if !self.rest().starts_with('}') {
            return Err(self.error("invalid Unicode escape sequence"));
        }
        self.at += 1;
        Ok(code)
    }

    fn hexadecimal(&mut self, length: usize) -> Result<u32, SqlError> {
        let digits = self.rest().get(..length).and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let code = digits.ok_or_else(|| {
            self.error(if length == 2 { "invalid hexadecimal character sequence" } else { "invalid Unicode escape sequence" })
        })?;
        self.at += length;
        Ok(code)
    }

    fn push(&self, code: u32, out: &mut String) -> Result<(), SqlError> {
        match char::from_u32(code) {
            Some('\0') => {
                let error = SqlError::new(sqlstate::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence");
                Err(error.with_detail("\\u0000 cannot be converted to text."))
            }
            Some(c) => {
                out.push(c);
                Ok(())
            }
            None => Err(self.surrogate()),
        }
    }

    fn surrogate(&self) -> SqlError {
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type jsonpath")
            .with_detail("Unicode low surrogate must follow a high surrogate.")
    }
}
