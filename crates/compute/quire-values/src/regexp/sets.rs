//! Sets of characters in regular expressions: classes, bracket expressions and the two cases of a letter.
//!
//! The classes are those of PostgreSQL with a UTF-8 locale of glibc, written as Unicode properties.

use std::sync::LazyLock;

use quire_error::SqlError;
use quire_kit::cancel;
use regex_syntax::hir::{Class, HirKind};

use super::syntax::{Lexer, TRANSLATED_BYTES_MAX, Token, bad_escape};
use super::{Dialect, invalid, too_complex};

const DIGIT: &str = "[0-9]";
/// The character class `[[:alpha:]]`. glibc counts the digits of other scripts as letters.
const ALPHA: &str = r"[\p{Alphabetic}\p{Nd}--0-9]";
const WORD: &str = r"[\p{Alphabetic}\p{Nd}_]";
/// The character class `[[:space:]]`, which excludes no-break spaces.
const SPACE: &str = r"[\p{White_Space}--[\x{85}\x{A0}\x{2007}\x{202F}]]";
pub(super) const NOTHING: &str = r"[^\x{0}-\x{10FFFF}]";

/// Names for `[[.name.]]`, in runs of consecutive characters: the first character of a run, and the names of each character.
const CHARACTER_NAMES: [(char, &str); 3] = [
    (
        '\0',
        "NUL SOH STX ETX EOT ENQ ACK BEL,alert BS,backspace HT,tab LF,newline VT,vertical-tab FF,form-feed CR,carriage-return SO SI DLE \
         DC1 DC2 DC3 DC4 NAK SYN ETB CAN EM SUB ESC IS4,FS IS3,GS IS2,RS IS1,US space exclamation-mark quotation-mark number-sign \
         dollar-sign percent-sign ampersand apostrophe left-parenthesis right-parenthesis asterisk plus-sign comma hyphen,hyphen-minus \
         period,full-stop slash,solidus zero one two three four five six seven eight nine colon semicolon less-than-sign equals-sign \
         greater-than-sign question-mark commercial-at",
    ),
    (
        '[',
        "left-square-bracket backslash,reverse-solidus right-square-bracket circumflex,circumflex-accent underscore,low-line grave-accent",
    ),
    ('{', "left-brace,left-curly-bracket vertical-line right-brace,right-curly-bracket tilde DEL"),
];

/// The characters that have another case, in ascending order.
static CASED: LazyLock<Vec<char>> =
    LazyLock::new(|| ranges_of(r"\p{Changes_When_Casemapped}").into_iter().flat_map(|(first, last)| first..=last).collect());

fn class(name: &str, is_insensitive: bool) -> Option<&'static str> {
    Some(match name {
        "alpha" => ALPHA,
        "upper" | "lower" if is_insensitive => ALPHA,
        "upper" => r"[\p{Uppercase}\p{Lt}]",
        // Four digraphs in title case are of both cases.
        "lower" => r"[\p{Lowercase}\x{1C5}\x{1C8}\x{1CB}\x{1F2}]",
        "alnum" => r"[\p{Alphabetic}\p{Nd}]",
        "word" => WORD,
        "digit" => DIGIT,
        "xdigit" => "[0-9A-Fa-f]",
        "ascii" => r"[\x{0}-\x{7F}]",
        "blank" => r"[\x{9}\x{20}]",
        "space" => SPACE,
        "cntrl" => r"[\p{Cc}]",
        "print" => r"[\p{Assigned}--[\p{Cc}\p{Zl}\p{Zp}]]",
        "graph" => r"[[\p{Assigned}--[\p{Cc}\p{White_Space}]]\x{A0}\x{2007}\x{202F}]",
        "punct" => r"[[\p{Assigned}--[\p{Cc}\p{White_Space}\p{Alphabetic}\p{Nd}]]\x{A0}\x{2007}\x{202F}]",
        _ => return None,
    })
}

/// Translates the class escapes `\d`, `\s`, `\w` and their complements.
pub(super) fn shorthand(letter: char) -> Option<Item> {
    let class = match letter.to_ascii_lowercase() {
        'd' => DIGIT,
        's' => SPACE,
        'w' => WORD,
        _ => return None,
    };
    Some(Item::Class { class, is_negated: letter.is_ascii_uppercase() })
}

/// Whether a character is in `[[:space:]]`.
pub(super) fn is_space(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

/// Whether a character is in `[[:word:]]`.
pub(super) fn is_word(c: char) -> bool {
    static RANGES: LazyLock<Vec<(char, char)>> = LazyLock::new(|| ranges_of(WORD));
    contains(&RANGES, c)
}

/// Whether a character is in one of these ascending ranges.
pub(super) fn contains(ranges: &[(char, char)], c: char) -> bool {
    let at = ranges.partition_point(|(_, last)| *last < c);
    ranges.get(at).is_some_and(|(first, _)| *first <= c)
}

/// Returns the ascending character ranges of a character or set that is written in the regex crate's syntax.
pub(super) fn ranges_of(translated: &str) -> Vec<(char, char)> {
    match regex_syntax::parse(translated).expect("a translated set is valid").kind() {
        HirKind::Class(Class::Unicode(class)) => class.iter().map(|range| (range.start(), range.end())).collect(),
        HirKind::Literal(literal) => String::from_utf8_lossy(&literal.0).chars().map(|c| (c, c)).collect(),
        // The empty set.
        _ => vec![],
    }
}

/// A single character or a character class in a pattern, inside or outside brackets.
#[derive(Clone, Copy)]
pub(super) enum Item {
    /// A code point. PostgreSQL also accepts numbers that are not characters, and never matches them.
    Char(u32),
    Class {
        class: &'static str,
        is_negated: bool,
    },
}

impl Item {
    pub(super) fn translated(self, is_insensitive: bool) -> String {
        match self {
            Item::Char(code) => match char::from_u32(code).map(|c| if is_insensitive { cases(c) } else { [c, c] }) {
                Some([lower, upper]) if lower == upper => escaped(lower),
                Some([lower, upper]) => format!("[{}{}]", escaped(lower), escaped(upper)),
                None => NOTHING.into(),
            },
            Item::Class { class, is_negated: false } => class.into(),
            Item::Class { class, is_negated: true } => format!("[^{class}]"),
        }
    }
}

pub(super) fn escaped(c: char) -> String {
    if c.is_ascii_alphanumeric() { c.to_string() } else { format!(r"\x{{{:X}}}", u32::from(c)) }
}

/// Returns the lower and upper case of a character. The regex crate's case folding would find more: it treats the Kelvin sign as a `k`.
fn cases(c: char) -> [char; 2] {
    let mut upper = c.to_uppercase();
    [c.to_lowercase().next().unwrap_or(c), if upper.len() == 1 { upper.next().unwrap_or(c) } else { c }]
}

/// A bracket expression of a pattern, such as `[a-z]`.
pub(super) struct Set {
    is_negated: bool,
    /// The members of the bracket expression, in the regex crate's syntax.
    members: String,
}

impl Set {
    pub(super) fn translated(&self) -> String {
        format!("[{}{}]", if self.is_negated { "^" } else { "" }, self.members)
    }

    fn add_range(&mut self, first: u32, last: u32, is_insensitive: bool) {
        // The ends may be surrogates, or lie beyond Unicode.
        let from = char::from_u32(first).or((first < 0xe000).then_some('\u{e000}'));
        let to = char::from_u32(last).unwrap_or(if last < 0xe000 { '\u{d7ff}' } else { char::MAX });
        let Some(from) = from.filter(|from| *from <= to) else { return self.members.push_str(NOTHING) };
        self.members += &format!("{}-{}", escaped(from), escaped(to));
        if is_insensitive {
            let cased = CASED[CASED.partition_point(|c| *c < from)..].iter().take_while(|c| **c <= to);
            self.members.extend(cased.flat_map(|c| cases(*c)).filter(|other| !(from..=to).contains(other)).map(escaped));
        }
    }
}

/// A part of a bracket expression.
enum Member {
    Item(Item),
    /// An equivalence class such as `[=a=]`. It matches only the character itself, and cannot be the end of a range.
    Equivalent(u32),
    /// A hyphen that is neither first nor last in the brackets, and so forms a range.
    Hyphen,
    End,
}

/// Reads a bracket expression after its `[`.
pub(super) fn bracket_expression(lexer: &mut Lexer<'_>) -> Result<Set, SqlError> {
    let bad_range = || invalid("invalid character range");
    let is_insensitive = lexer.options.insensitive;
    let mut set = Set { is_negated: lexer.take("^"), members: String::new() };
    let mut next = member(lexer, true)?;
    loop {
        let current = match next {
            Member::End => break,
            Member::Hyphen => return Err(bad_range()),
            current => current,
        };
        next = member(lexer, false)?;
        match (current, &next) {
            (Member::Item(Item::Char(first)), Member::Hyphen) => {
                let last = match member(lexer, false)? {
                    Member::Item(Item::Char(last)) => Some(last),
                    Member::Hyphen => Some('-'.into()),
                    _ => None,
                };
                cancel::check()?;
                set.add_range(first, last.filter(|last| first <= *last).ok_or_else(bad_range)?, is_insensitive);
                next = member(lexer, false)?;
            }
            (Member::Item(item), _) => set.members += &item.translated(is_insensitive),
            (Member::Equivalent(code), _) => set.members += &Item::Char(code).translated(is_insensitive),
            (Member::Hyphen | Member::End, _) => {}
        }
        if set.members.len() > TRANSLATED_BYTES_MAX {
            return Err(too_complex());
        }
    }
    if set.is_negated && lexer.options.dot_stops {
        set.members += &escaped('\n');
    }
    Ok(set)
}

fn member(lexer: &mut Lexer<'_>, is_first: bool) -> Result<Member, SqlError> {
    let item = match lexer.next_char().ok_or_else(unbalanced)? {
        ']' if !is_first => return Ok(Member::End),
        '-' if !is_first && !lexer.rest.starts_with(']') => return Ok(Member::Hyphen),
        '[' if lexer.take(":") => {
            let class = class(name(lexer, ":]")?, lexer.options.insensitive).ok_or_else(|| invalid("invalid character class"))?;
            Item::Class { class, is_negated: false }
        }
        '[' if lexer.take(".") => Item::Char(collating_element(name(lexer, ".]")?)?),
        '[' if lexer.take("=") => return collating_element(name(lexer, "=]")?).map(Member::Equivalent),
        '\\' if lexer.options.dialect == Dialect::Advanced => match lexer.escape()? {
            Token::Item(item) => item,
            _ => return Err(bad_escape()),
        },
        other => Item::Char(other.into()),
    };
    Ok(Member::Item(item))
}

fn unbalanced() -> SqlError {
    invalid("brackets [] not balanced")
}

/// Consumes a name and its closing delimiter, as in `[:alpha:]`, and returns the name.
fn name<'p>(lexer: &mut Lexer<'p>, closing: &str) -> Result<&'p str, SqlError> {
    let (name, rest) = lexer.rest.split_once(closing).ok_or_else(unbalanced)?;
    lexer.rest = rest;
    Ok(name)
}

fn collating_element(name: &str) -> Result<u32, SqlError> {
    let mut chars = name.chars();
    if let (Some(only), None) = (chars.next(), chars.next()) {
        return Ok(only.into());
    }
    let mut named = CHARACTER_NAMES.iter().flat_map(|(first, names)| (u32::from(*first)..).zip(names.split(' ')));
    let found = named.find(|(_, names)| names.split(',').any(|known| known == name));
    found.map(|(code, _)| code).ok_or_else(|| invalid("invalid collating element"))
}
