//! Splits a function body into tokens, as PostgreSQL's scanner does.

use crate::error::Error;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Token {
    pub(crate) kind: Kind,
    /// The byte offset at which the token starts.
    pub(crate) start: usize,
    pub(crate) end: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind {
    /// An unquoted identifier or keyword, in lower case.
    Word(String),
    /// A double-quoted identifier.
    Quoted(String),
    Text(String),
    /// An integer literal, which has only digits.
    Integer,
    /// A numeric literal with a decimal point or an exponent, or a string literal with the prefix B, X or N.
    Number,
    /// A positional parameter such as `$1`.
    Parameter(usize),
    /// An operator, a bracket or other punctuation.
    Sign,
    /// The token that marks the end of the input.
    End,
}

const OPERATOR: &str = "~!@#^&|`?+-*/%<>=";

/// Splits a text into tokens, followed by an end token.
pub(crate) fn tokens(text: &str) -> Result<Vec<Token>, Error> {
    let mut scanner = Scanner { text, at: 0, signs_end: 0 };
    let mut tokens = vec![];
    loop {
        scanner.skip_space()?;
        let start = scanner.at;
        let kind = scanner.token()?;
        let is_end = kind == Kind::End;
        tokens.push(Token { kind, start, end: scanner.at });
        if is_end {
            return Ok(tokens);
        }
    }
}

struct Scanner<'a> {
    text: &'a str,
    at: usize,
    /// The end of the signs that were split off the latest operator. Each is a token.
    signs_end: usize,
}

fn begins_word(c: char) -> bool {
    c.is_ascii_alphabetic() || c == '_' || !c.is_ascii()
}

fn continues_word(c: char) -> bool {
    begins_word(c) || c.is_ascii_digit() || c == '$'
}

/// Returns the length of the white space and line comments that a text begins with, if they have a line break and a quote follows. The
/// string constant before the text goes on at that quote.
fn gap_length(text: &str) -> Option<usize> {
    let mut rest = text.trim_ascii_start();
    while rest.starts_with("--") {
        rest = rest.split_once('\n')?.1.trim_ascii_start();
    }
    let length = text.len() - rest.len();
    (rest.starts_with('\'') && text[..length].contains('\n')).then_some(length)
}

impl Scanner<'_> {
    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    fn next(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// Consumes and returns characters while they satisfy `wanted`.
    fn take(&mut self, wanted: impl Fn(char) -> bool) -> String {
        let rest = self.rest();
        let taken = rest.find(|c| !wanted(c)).map_or(rest, |end| &rest[..end]).to_string();
        self.at += taken.len();
        taken
    }

    fn unterminated(&self, what: &str, start: usize) -> Error {
        let shown: String = self.text[start..].chars().take(40).collect();
        Error::syntax(format!("unterminated {what} at or near \"{shown}\"")).at(start)
    }

    fn skip_space(&mut self) -> Result<(), Error> {
        loop {
            self.take(char::is_whitespace);
            if self.rest().starts_with("--") {
                self.take(|c| c != '\n');
            } else if self.rest().starts_with("/*") {
                self.comment()?;
            } else {
                return Ok(());
            }
        }
    }

    /// Skips a `/* … */` comment. Such comments may be nested.
    fn comment(&mut self) -> Result<(), Error> {
        let (start, mut depth) = (self.at, 0);
        loop {
            if self.rest().starts_with("/*") {
                depth += 1;
                self.at += 2;
            } else if self.rest().starts_with("*/") {
                depth -= 1;
                self.at += 2;
                if depth == 0 {
                    return Ok(());
                }
            } else {
                self.at += self.next().ok_or_else(|| self.unterminated("/* comment", start))?.len_utf8();
            }
        }
    }

    fn token(&mut self) -> Result<Kind, Error> {
        let Some(c) = self.next() else { return Ok(Kind::End) };
        let start = self.at;
        match c {
            '\'' => self.string(false),
            '"' => {
                let name = self.between('"', false).ok_or_else(|| self.unterminated("quoted identifier", start))?;
                Ok(Kind::Quoted(name))
            }
            'e' | 'E' if self.rest()[1..].starts_with('\'') => {
                self.at += 1;
                self.string(true)
            }
            'b' | 'B' | 'x' | 'X' | 'n' | 'N' if self.rest()[1..].starts_with('\'') => {
                // This is not a plain string. The host interprets the literal.
                self.at += 1;
                self.string(false).map(|_| Kind::Number)
            }
            '$' => self.dollar(),
            c if begins_word(c) => Ok(Kind::Word(self.take(continues_word).to_lowercase())),
            '0'..='9' => Ok(self.number()),
            '.' if self.rest()[1..].starts_with(|c: char| c.is_ascii_digit()) => Ok(self.number()),
            _ => {
                self.sign(c);
                Ok(Kind::Sign)
            }
        }
    }

    fn string(&mut self, escapes: bool) -> Result<Kind, Error> {
        let start = self.at;
        let mut text = String::new();
        loop {
            text += &self.between('\'', escapes).ok_or_else(|| self.unterminated("quoted string", start))?;
            let Some(length) = gap_length(self.rest()) else { return Ok(Kind::Text(text)) };
            self.at += length;
        }
    }

    /// Consumes a string that is quoted with `mark`, and returns its contents. A doubled quote stands for one. Returns `None` if the string
    /// is unterminated.
    fn between(&mut self, mark: char, escapes: bool) -> Option<String> {
        self.at += 1;
        let mut out = String::new();
        loop {
            let c = self.next()?;
            self.at += c.len_utf8();
            if c == mark {
                if self.next() != Some(mark) {
                    return Some(out);
                }
                self.at += 1;
            } else if c == '\\' && escapes {
                let escaped = self.next()?;
                self.at += escaped.len_utf8();
                out.push(self.escaped(escaped));
                continue;
            }
            out.push(c);
        }
    }

    fn escaped(&mut self, c: char) -> char {
        let digits = |scanner: &mut Self, radix: u32, most: usize| {
            let rest = scanner.rest();
            let count = rest.chars().take(most).take_while(|c| c.is_digit(radix)).count();
            let number = u32::from_str_radix(&rest[..count], radix).ok();
            scanner.at += count;
            number
        };
        match c {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'x' => digits(self, 16, 2).and_then(char::from_u32).unwrap_or('x'),
            'u' => digits(self, 16, 4).and_then(char::from_u32).unwrap_or('u'),
            'U' => digits(self, 16, 8).and_then(char::from_u32).unwrap_or('U'),
            '0'..='7' => {
                self.at -= 1;
                digits(self, 8, 3).and_then(char::from_u32).unwrap_or(c)
            }
            c => c,
        }
    }

    /// Scans a token that begins with `$`: a parameter such as `$1`, or a dollar-quoted string.
    fn dollar(&mut self) -> Result<Kind, Error> {
        let start = self.at;
        self.at += 1;
        if self.next().is_some_and(|c| c.is_ascii_digit()) {
            let digits = self.take(|c| c.is_ascii_digit());
            return digits.parse().map(Kind::Parameter).map_err(|_| Error::syntax("parameter number too large").at(start));
        }
        self.take(|c| continues_word(c) && c != '$');
        if self.next() != Some('$') {
            self.at = start + 1;
            return Ok(Kind::Sign);
        }
        self.at += 1;
        let tag = self.text[start..self.at].to_string();
        let Some(length) = self.rest().find(&tag) else { return Err(self.unterminated("dollar-quoted string", start)) };
        let text = self.rest()[..length].to_string();
        self.at += length + tag.len();
        Ok(Kind::Text(text))
    }

    fn number(&mut self) -> Kind {
        let is_digit = |c: char| c.is_ascii_digit() || c == '_';
        // The SQL parser checks the digits and the underscores.
        if self.rest().strip_prefix('0').is_some_and(|rest| rest.starts_with(['x', 'X', 'o', 'O', 'b', 'B'])) {
            self.take(continues_word);
            return Kind::Number;
        }
        self.take(is_digit);
        let mut kind = Kind::Integer;
        // `1..3` are two numbers.
        if self.rest().starts_with('.') && !self.rest().starts_with("..") {
            self.at += 1;
            self.take(is_digit);
            kind = Kind::Number;
        }
        let rest = self.rest();
        if let Some(exponent) = rest.strip_prefix(['e', 'E']) {
            let sign = usize::from(exponent.starts_with(['+', '-']));
            if exponent[sign..].starts_with(is_digit) {
                self.at += 1 + sign;
                self.take(is_digit);
                kind = Kind::Number;
            }
        }
        kind
    }

    fn sign(&mut self, first: char) {
        for two in [":=", "..", "::", "=>"] {
            if self.rest().starts_with(two) {
                self.at += 2;
                return;
            }
        }
        if !OPERATOR.contains(first) {
            self.at += first.len_utf8();
            return;
        }
        if self.at < self.signs_end {
            self.at += 1;
            return;
        }
        let rest = self.rest();
        let ends =
            |&(at, c): &(usize, char)| !OPERATOR.contains(c) || at > 0 && (rest[at..].starts_with("--") || rest[at..].starts_with("/*"));
        let run = &rest[..rest.char_indices().find(ends).map_or(rest.len(), |(at, _)| at)];
        // An operator of several characters may end in + or - only if it contains one of these characters.
        let keeps_signs = run.contains(['~', '!', '@', '#', '%', '^', '&', '|', '`', '?']);
        let length = if keeps_signs { run.len() } else { run.trim_end_matches(['+', '-']).len().max(1) };
        self.signs_end = self.at + run.len();
        self.at += length;
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, tokens};

    fn check(text: &str, expected: &[&str]) {
        let tokens = tokens(text).expect("it has tokens");
        let found: Vec<&str> = tokens.iter().filter(|token| token.kind != Kind::End).map(|token| &text[token.start..token.end]).collect();
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn texts_fall_apart_as_in_postgres() {
        check("x:=-1; -- no\n/* a /* b */ c */ y", &["x", ":=", "-", "1", ";", "y"]);
        check("1..10 1.5 .5e3 1e x=-1 a@-b", &["1", "..", "10", "1.5", ".5e3", "1", "e", "x", "=", "-", "1", "a", "@-", "b"]);
        check(
            "<<a>> $1 $$it's$$ $f$ $$ $f$ 'it''s' E'\\'' \"A\"\"b\"",
            &["<<", "a", ">>", "$1", "$$it's$$", "$f$ $$ $f$", "'it''s'", "E'\\''", "\"A\"\"b\""],
        );
        check("r.a[1].b::int a*/**/b", &["r", ".", "a", "[", "1", "]", ".", "b", "::", "int", "a", "*", "b"]);
    }

    #[test]
    fn what_does_not_end_is_an_error() {
        for text in ["'a", "\"a", "/* a", "$$ a"] {
            assert!(tokens(text).expect_err("it does not end").message.starts_with("unterminated"), "{text}");
        }
    }
}
