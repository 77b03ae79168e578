//! PostgreSQL's regular expressions, translated to the syntax of the regex crate.
//!
//! The two syntaxes look alike and differ in meaning: `\b` is a backspace in PostgreSQL, `\d` knows only ASCII, `[[:alpha:]]` knows all of
//! Unicode, and `[a&&b]` is four characters. So no part of a pattern is passed on as written. The translation needs no flags, has only ASCII
//! letters and digits as plain characters, and writes a back reference as `\k<1>`. [`super::backtracking`] relies on this form.

use quire_error::SqlError;

use super::sets::{self, Item, Set};
use super::{Dialect, Options, invalid, too_complex};

/// The largest count of a repetition, as in PostgreSQL.
const COUNT_MAX: u32 = 255;
/// The maximum nesting depth of groups in a pattern, which is the regex crate's limit.
const DEPTH_MAX: usize = 250;
/// The maximum length of a regular expression after translation to the regex crate's syntax. A longer one would exceed the limit on
/// compiled expressions anyway.
pub(super) const TRANSLATED_BYTES_MAX: usize = 8 << 20;
/// The maximum number of Unicode properties in a translated pattern. The regex crate expands each to some kilobytes before it checks any
/// limit.
const PROPERTIES_MAX: usize = 5_000;

/// The regex crate's syntax for a dot that also matches a line break.
pub(super) const ANY: &str = r"[\x{0}-\x{10FFFF}]";

/// A pattern in the syntax of the regex crate.
pub(super) struct TranslatedPattern {
    pub(super) pattern: String,
    /// Whether a pattern's back references ignore case. The rest of a case-insensitive pattern is translated to list both cases.
    pub(super) is_insensitive: bool,
    /// Whether the pattern has look-around or a back reference.
    pub(super) needs_backtracking: bool,
}

/// Translates a PostgreSQL pattern to the regex crate's syntax. Fails with 2201B if PostgreSQL would reject it.
pub(super) fn translate(pattern: &str, options: Options) -> Result<TranslatedPattern, SqlError> {
    let mut lexer = Lexer { rest: pattern, options, groups: 0, open: vec![] };
    lexer.prefixes()?;
    let mut writer = Writer { options: lexer.options, out: String::new(), last: PreviousToken::Start, needs_backtracking: false };
    while let Some(token) = lexer.token(writer.last)? {
        writer.write(token)?;
        if writer.out.len() > TRANSLATED_BYTES_MAX {
            return Err(too_complex());
        }
    }
    if !lexer.open.is_empty() {
        return Err(unbalanced());
    }
    if writer.out.matches(r"\p").count() > PROPERTIES_MAX {
        return Err(too_complex());
    }
    Ok(TranslatedPattern { pattern: writer.out, is_insensitive: writer.options.insensitive, needs_backtracking: writer.needs_backtracking })
}

fn unbalanced() -> SqlError {
    invalid("parentheses () not balanced")
}

pub(super) fn bad_escape() -> SqlError {
    invalid("invalid escape \\ sequence")
}

pub(super) enum Token {
    /// A regular expression token that is a character or a class of characters.
    Item(Item),
    /// A bracket expression.
    Set(Set),
    Any,
    Caret,
    Dollar,
    /// A zero-width assertion other than `^` and `$`, in the regex crate's syntax.
    Assertion(&'static str),
    Open(Group),
    Close(Group),
    Or,
    /// A quantifier, in the regex crate's syntax.
    Repeat(String),
    BackReference(usize),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Group {
    /// A capturing group with its number, from 1.
    Capturing(usize),
    Plain,
    /// Look-ahead or look-behind, with its opening text.
    Look(&'static str),
}

/// The previous token, as far as the meaning of the next token depends on it.
#[derive(Clone, Copy, PartialEq)]
enum PreviousToken {
    /// The lexer is at the start of the pattern or of a group.
    Start,
    Caret,
    /// The previous token is an atom, which a quantifier may follow.
    Atom,
    Other,
}

/// Splits a pattern into tokens.
pub(super) struct Lexer<'p> {
    pub(super) rest: &'p str,
    pub(super) options: Options,
    /// The number of capturing groups that have been opened so far.
    groups: usize,
    /// The regular expression's groups that are not closed yet, from the outermost.
    open: Vec<Group>,
}

impl Lexer<'_> {
    pub(super) fn take(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    pub(super) fn next_char(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Reads `***=`, `***:` and embedded options such as `(?ix)`, which count only at the start of a pattern.
    fn prefixes(&mut self) -> Result<(), SqlError> {
        if self.options.dialect == Dialect::Literal {
            return Ok(());
        }
        if self.take("***=") {
            self.options.dialect = Dialect::Literal;
        } else if self.take("***:") {
            self.options.dialect = Dialect::Advanced;
        }
        let embedded = self.rest.strip_prefix("(?").filter(|rest| rest.starts_with(char::is_alphabetic));
        let Some(embedded) = embedded.filter(|_| self.options.dialect == Dialect::Advanced) else { return Ok(()) };
        let refused = || invalid("invalid embedded option");
        let (letters, rest) = embedded.split_once(')').ok_or_else(refused)?;
        self.rest = rest;
        letters.chars().try_for_each(|letter| self.options.set(letter).ok_or_else(refused))
    }

    /// Skips white space and `#` comments in the expanded syntax.
    fn skip_blanks(&mut self) {
        while self.options.expanded {
            self.rest = self.rest.trim_start_matches(sets::is_space);
            if !self.take("#") {
                break;
            }
            self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
        }
    }

    fn token(&mut self, last: PreviousToken) -> Result<Option<Token>, SqlError> {
        let dialect = self.options.dialect;
        if dialect == Dialect::Literal {
            return Ok(self.next_char().map(plain));
        }
        self.skip_blanks();
        while dialect == Dialect::Advanced && self.take("(?#") {
            self.rest = self.rest.split_once(')').map_or("", |(_, rest)| rest);
            self.skip_blanks();
        }
        let Some(first) = self.next_char() else { return Ok(None) };
        Ok(Some(match first {
            '.' => Token::Any,
            '[' if self.take("[:<:]]") => Token::Assertion(r"\b{start}"),
            '[' if self.take("[:>:]]") => Token::Assertion(r"\b{end}"),
            '[' => Token::Set(sets::bracket_expression(self)?),
            _ if dialect == Dialect::Basic => self.basic_token(first, last)?,
            '^' => Token::Caret,
            '$' => Token::Dollar,
            '|' => Token::Or,
            '(' => self.open_group()?,
            ')' if dialect == Dialect::Extended && self.open.is_empty() => plain(')'),
            ')' => self.close_group()?,
            '*' | '+' | '?' => self.quantifier(first.to_string()),
            '{' => {
                self.skip_blanks();
                if self.rest.starts_with(|c: char| c.is_ascii_digit()) { self.bound("}")? } else { plain('{') }
            }
            '\\' if dialect == Dialect::Advanced => match self.escape()? {
                Token::BackReference(number) => self.back_reference(number)?,
                other => other,
            },
            '\\' => plain(self.next_char().ok_or_else(bad_escape)?),
            other => plain(other),
        }))
    }

    /// Scans a token of POSIX's basic syntax, in which the position decides what `*`, `^` and `$` mean.
    fn basic_token(&mut self, first: char, last: PreviousToken) -> Result<Token, SqlError> {
        Ok(match first {
            '*' if !matches!(last, PreviousToken::Start | PreviousToken::Caret) => Token::Repeat("*".into()),
            '^' if last == PreviousToken::Start => Token::Caret,
            '$' => {
                self.skip_blanks();
                if self.rest.is_empty() || self.rest.starts_with(r"\)") { Token::Dollar } else { plain('$') }
            }
            '\\' => match self.next_char().ok_or_else(bad_escape)? {
                '(' => self.open_group()?,
                ')' => self.close_group()?,
                '{' => self.bound(r"\}")?,
                '<' => Token::Assertion(r"\b{start}"),
                '>' => Token::Assertion(r"\b{end}"),
                digit @ '1'..='9' => self.back_reference(usize::from(digit as u8 - b'0'))?,
                other => plain(other),
            },
            other => plain(other),
        })
    }

    fn open_group(&mut self) -> Result<Token, SqlError> {
        if self.open.len() >= DEPTH_MAX {
            return Err(too_complex());
        }
        let group = self.group()?;
        self.open.push(group);
        Ok(Token::Open(group))
    }

    fn close_group(&mut self) -> Result<Token, SqlError> {
        self.open.pop().map(Token::Close).ok_or_else(unbalanced)
    }

    fn is_in_look_around(&self) -> bool {
        self.open.iter().any(|group| matches!(group, Group::Look(_)))
    }

    fn back_reference(&self, number: usize) -> Result<Token, SqlError> {
        if number > self.groups || self.is_in_look_around() || self.open.contains(&Group::Capturing(number)) {
            return Err(invalid("invalid backreference number"));
        }
        Ok(Token::BackReference(number))
    }

    /// Parses the text after an opening parenthesis to determine the kind of group.
    fn group(&mut self) -> Result<Group, SqlError> {
        if self.options.dialect != Dialect::Advanced || !self.rest.starts_with('?') {
            if self.is_in_look_around() {
                return Ok(Group::Plain);
            }
            self.groups += 1;
            return Ok(Group::Capturing(self.groups));
        }
        // Views and checks that earlier releases stored have the `%` and `_` of SIMILAR TO in this form.
        let is_stored_wildcard = self.rest.starts_with("?s:.*)") || self.rest.starts_with("?s:.)");
        if self.take("?:") || is_stored_wildcard && self.take("?s:") {
            return Ok(Group::Plain);
        }
        let look = ["(?=", "(?!", "(?<=", "(?<!"].into_iter().find(|opening| self.take(&opening[1..]));
        look.map(Group::Look).ok_or_else(|| invalid("quantifier operand invalid"))
    }

    fn quantifier(&mut self, mut text: String) -> Token {
        if self.options.dialect == Dialect::Advanced && self.take("?") {
            text.push('?');
        }
        Token::Repeat(text)
    }

    /// Parses the rest of a counted repetition: `2}`, `2,}` or `2,5}`.
    fn bound(&mut self, closing: &str) -> Result<Token, SqlError> {
        let least = self.count().unwrap_or(0);
        let most = self.take(",").then(|| self.count());
        if self.rest.is_empty() {
            return Err(invalid("braces {} not balanced"));
        }
        let largest = most.flatten().unwrap_or(least);
        if !self.take(closing) || least > largest || largest > COUNT_MAX {
            return Err(invalid("invalid repetition count(s)"));
        }
        Ok(self.quantifier(match most {
            None => format!("{{{least}}}"),
            Some(None) => format!("{{{least},}}"),
            Some(Some(most)) => format!("{{{least},{most}}}"),
        }))
    }

    fn count(&mut self) -> Option<u32> {
        self.skip_blanks();
        let count = self.number(10, 1, usize::MAX);
        self.skip_blanks();
        count
    }

    /// Parses a number with `digits_min` to `digits_max` digits. A number that overflows is `u32::MAX`.
    fn number(&mut self, radix: u32, digits_min: usize, digits_max: usize) -> Option<u32> {
        let length = self.rest.chars().take(digits_max).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        (length >= digits_min).then(|| u32::from_str_radix(digits, radix).unwrap_or(u32::MAX))
    }

    /// Parses the escape after a backslash in the advanced syntax, inside or outside brackets.
    pub(super) fn escape(&mut self) -> Result<Token, SqlError> {
        if self.rest.starts_with(|c: char| c.is_ascii_digit()) {
            return self.numeric_escape();
        }
        let code =
            |number: Option<u32>| number.filter(|code| *code < i32::MAX as u32).map(Item::Char).map(Token::Item).ok_or_else(bad_escape);
        Ok(match self.next_char().ok_or_else(bad_escape)? {
            'a' => plain('\x07'),
            'b' => plain('\x08'),
            'B' => plain('\\'),
            'c' => code(self.next_char().map(|c| u32::from(c) & 0x1f))?,
            'e' => plain('\x1b'),
            'f' => plain('\x0c'),
            'n' => plain('\n'),
            'r' => plain('\r'),
            't' => plain('\t'),
            'v' => plain('\x0b'),
            'u' => code(self.number(16, 4, 4))?,
            'U' => code(self.number(16, 8, 8))?,
            'x' => code(self.number(16, 1, 255))?,
            'A' => Token::Assertion(r"\A"),
            'Z' => Token::Assertion(r"\z"),
            'm' => Token::Assertion(r"\b{start}"),
            'M' => Token::Assertion(r"\b{end}"),
            'y' => Token::Assertion(r"\b"),
            'Y' => Token::Assertion(r"\B"),
            letter if letter.is_ascii_alphabetic() => Token::Item(sets::shorthand(letter).ok_or_else(bad_escape)?),
            other => plain(other),
        })
    }

    /// Parses a numeric escape: a back reference if it has one digit or names a group, and otherwise an octal character code.
    fn numeric_escape(&mut self) -> Result<Token, SqlError> {
        let digits = self.rest;
        if !digits.starts_with('0') {
            let number = self.number(10, 1, 255).ok_or_else(bad_escape)? as usize;
            if number < 10 || number <= self.groups {
                return Ok(Token::BackReference(number));
            }
            self.rest = digits;
        }
        // A third digit belongs to the code only if the code then fits in a byte.
        let digits_max = if digits.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
        Ok(Token::Item(Item::Char(self.number(8, 1, digits_max).ok_or_else(bad_escape)?)))
    }
}

fn plain(c: char) -> Token {
    Token::Item(Item::Char(c.into()))
}

/// Writes tokens in the syntax of the regex crate, and checks their order.
struct Writer {
    options: Options,
    out: String,
    last: PreviousToken,
    needs_backtracking: bool,
}

impl Writer {
    fn write(&mut self, token: Token) -> Result<(), SqlError> {
        let Options { insensitive, dot_stops, lines, .. } = self.options;
        let (text, last): (String, PreviousToken) = match token {
            Token::Item(item) => (item.translated(insensitive), PreviousToken::Atom),
            Token::Set(set) => (set.translated(), PreviousToken::Atom),
            Token::Any => (if dot_stops { r"[^\x{A}]" } else { ANY }.into(), PreviousToken::Atom),
            Token::Caret => (if lines { "(?m:^)" } else { r"\A" }.into(), PreviousToken::Caret),
            Token::Dollar => (if lines { "(?m:$)" } else { r"\z" }.into(), PreviousToken::Other),
            Token::Assertion(text) => (text.into(), PreviousToken::Other),
            Token::Or => ("|".into(), PreviousToken::Other),
            Token::Repeat(_) if self.last != PreviousToken::Atom => return Err(invalid("quantifier operand invalid")),
            Token::Repeat(text) => (text, PreviousToken::Other),
            Token::Open(group) => {
                self.needs_backtracking |= matches!(group, Group::Look(_));
                let opening = match group {
                    Group::Capturing(_) => "(",
                    Group::Plain => "(?:",
                    Group::Look(opening) => opening,
                };
                (opening.into(), PreviousToken::Start)
            }
            Token::Close(Group::Look(_)) => (")".into(), PreviousToken::Other),
            Token::Close(_) => (")".into(), PreviousToken::Atom),
            Token::BackReference(number) => {
                self.needs_backtracking = true;
                (format!(r"\k<{number}>"), PreviousToken::Atom)
            }
        };
        self.out.push_str(&text);
        self.last = last;
        Ok(())
    }
}
