//! The text search parser, which splits a text into tokens as PostgreSQL's does: words, numbers, hosts, file paths and email addresses.
//!
//! At each position, the first token type that matches wins. Markup and separators are skipped.

use std::sync::LazyLock;

use quire_types::text_search::TokenType;
use regex::Regex;

/// The text search parser's maximum lookahead in bytes. No address or path is longer, and the limit keeps parsing linear.
const REACH: usize = 4096;

/// A token of the text search parser, with its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    pub text: &'a str,
    pub kind: TokenType,
}

macro_rules! patterns {
    ($($name:ident = $pattern:expr;)*) => {
        $(static $name: LazyLock<Regex> = LazyLock::new(|| Regex::new($pattern).expect("the pattern is a constant"));)*
    };
}

patterns! {
    TAG = r#"^<(?:/?[A-Za-z][A-Za-z0-9:._-]*|\?xml\??|(?i:!DOCTYPE))(?:\s(?:[A-Za-z0-9=_#/:.&?%~\s-]|"[^"]*"|'[^']*')*)?/?>"#;
    ENTITY = r"^&(?:[A-Za-z_:][A-Za-z0-9_:.-]*|#[0-9]+|#[xX][0-9A-Fa-f]+);";
    PROTOCOL = r"^[A-Za-z]+://";
    SCIENTIFIC = r"^[+-]?[0-9]+(?:\.[0-9]+)?[eE][+-]?[0-9]+";
    MAILBOX = r"^[A-Za-z0-9]+(?:[._-]+[A-Za-z0-9]+)*@";
    URL_PATH = r"^/[A-Za-z0-9!$%&'()*+,\-./:;=?@\[\]_~#]+";
    VERSION = r"^[+-]?([0-9]+(?:\.[0-9]+){2,})";
    NUMBER = r"^(?:[+-]?[0-9]+\.[0-9]+|[+-][0-9]+)";
    // A path segment between slashes, and the start of a path that does not begin with a slash.
    SEGMENT = r"^~?\.?[A-Za-z0-9_][A-Za-z0-9_-]*(?:\.[A-Za-z0-9_][A-Za-z0-9_-]*)*";
    DOTTED = r"^(?:[0-9]*[A-Za-z][A-Za-z0-9]*|[0-9]+\p{Alphabetic}[\p{Alphabetic}\p{M}\p{Nd}]*|\p{Alphabetic}[\p{Alphabetic}\p{M}]*[0-9][\p{Alphabetic}\p{M}\p{Nd}]*)(?:\.[A-Za-z0-9_][A-Za-z0-9_-]*)+";
    PLAIN = r"^[A-Za-z0-9]+";
    // Digits of other scripts count as letters.
    HYPHENATED = r"^[0-9]*[\p{Alphabetic}\p{Nd}--0-9][\p{Alphabetic}\p{M}\p{Nd}]*(?:-[0-9]*[\p{Alphabetic}\p{Nd}--0-9][\p{Alphabetic}\p{M}\p{Nd}]*)+";
    WORD = r"^[\p{Alphabetic}\p{Nd}][\p{Alphabetic}\p{M}\p{Nd}]*";
    BETWEEN = r"^[^\p{Alphabetic}\p{Nd}<&/+-]+";
}

/// Calls `found` with each text search token of a text, in order.
pub fn tokens<'a>(text: &'a str, found: &mut dyn FnMut(Token<'a>)) {
    tokens_while(text, &mut |token| {
        found(token);
        true
    });
}

/// Calls `found` with each text search token of a text, in order, until it returns false.
pub(super) fn tokens_while<'a>(text: &'a str, found: &mut dyn FnMut(Token<'a>) -> bool) {
    let (mut parser, mut goes_on) = (Parser { text, at: 0, is_hidden: false }, true);
    while goes_on && parser.at < text.len() {
        quire_kit::cancel::checkpoint();
        let before = parser.at;
        parser.next(&mut |token| goes_on = goes_on && found(token));
        assert!(parser.at > before, "each part takes some of the text");
    }
}

/// Returns the length of the HTML or XML tag at the start of a text, if there is one.
pub(super) fn tag(text: &str) -> Option<usize> {
    TAG.find(text).map(|found| found.end())
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// Whether the parser is inside a `script` or `style` element, whose text is not indexed.
    is_hidden: bool,
}

impl<'a> Parser<'a> {
    /// Returns the text at the current position, up to the lookahead limit.
    fn ahead(&self) -> &'a str {
        let rest = &self.text[self.at..];
        &rest[..rest.floor_char_boundary(REACH)]
    }

    fn next(&mut self, found: &mut dyn FnMut(Token<'a>)) {
        let ahead = self.ahead();
        let other = |length: usize, kind| Token { text: &ahead[..length], kind };
        let length = |pattern: &Regex| pattern.find(ahead).map(|found| found.end());
        if let Some(length) = self.markup(ahead) {
            self.at += length;
        } else if self.is_hidden {
            self.at += ahead.bytes().skip(1).position(|byte| byte == b'<').map_or(ahead.len(), |at| at + 1);
        } else if let Some(word) = plain_word(ahead) {
            found(word);
            self.at += word.text.len();
        } else if ahead.strip_prefix(' ').is_some_and(|rest| rest.starts_with(is_common_letter)) {
            self.at += 1;
        } else if begins_no_token(ahead) {
            self.at += 1 + BETWEEN.find(&ahead[1..]).map_or(0, |between| between.end());
        } else if let Some(length) = length(&PROTOCOL) {
            self.at += length;
        } else if let Some((length, kind)) =
            length(&SCIENTIFIC).zip(Some(TokenType::Scientific)).or_else(|| mail(ahead).zip(Some(TokenType::Email)))
        {
            found(other(length, kind));
            self.at += length;
        } else if let Some(host) = host(ahead) {
            match URL_PATH.find(&ahead[host..]) {
                Some(path) => {
                    found(other(host + path.end(), TokenType::Url));
                    found(other(host, TokenType::Host));
                    found(Token { text: path.as_str(), kind: TokenType::UrlPath });
                    self.at += host + path.end();
                }
                None => {
                    found(other(host, TokenType::Host));
                    self.at += host;
                }
            }
        } else if let Some(version) = VERSION.captures(ahead) {
            found(Token { text: version.get(1).map_or("", |version| version.as_str()), kind: TokenType::Version });
            self.at += version[0].len();
        } else if let Some(length) = file(ahead) {
            found(other(length, TokenType::File));
            self.at += length;
        } else if let Some(length) = length(&NUMBER) {
            found(other(length, if ahead[..length].contains('.') { TokenType::Float } else { TokenType::Int }));
            self.at += length;
        } else {
            self.words(ahead, found);
        }
    }

    /// Returns the length of the tag, comment or character entity at the current position, if any.
    fn markup(&mut self, ahead: &str) -> Option<usize> {
        match ahead.as_bytes()[0] {
            b'&' if !self.is_hidden => ENTITY.find(ahead).map(|found| found.end()),
            b'<' if ahead.starts_with("<!--") => ahead.find("-->").map(|end| end + 3),
            b'<' => {
                let tag = TAG.find(ahead)?.as_str();
                let is = |name: &str| tag.get(..name.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(name));
                self.is_hidden = (self.is_hidden || is("<script") || is("<style")) && !is("</script") && !is("</style");
                Some(tag.len())
            }
            _ => None,
        }
    }

    /// Scans a word, or a hyphenated word, which yields the whole and each part. Otherwise it skips separators.
    fn words(&mut self, ahead: &'a str, found: &mut dyn FnMut(Token<'a>)) {
        if let Some(joined) = HYPHENATED.find(ahead) {
            found(word(joined.as_str(), [TokenType::AsciiHyphenated, TokenType::Hyphenated, TokenType::NumHyphenated]));
            joined.as_str().split('-').for_each(|part| found(word(part, [TokenType::AsciiPart, TokenType::Part, TokenType::NumPart])));
            // A hyphen after the word is not the sign of a number.
            self.at += joined.end();
            if let Some(rest) = ahead[joined.end()..].strip_prefix('-') {
                self.at += 1 + BETWEEN.find(rest).map_or(0, |between| between.end());
            }
            return;
        }
        if let Some(alone) = WORD.find(ahead) {
            found(word(alone.as_str(), WORDS));
            self.at += alone.end();
            return;
        }
        let first = ahead.chars().next().map_or(1, char::len_utf8);
        self.at += first + BETWEEN.find(&ahead[first..]).map_or(0, |between| between.end());
    }
}

const WORDS: [TokenType; 3] = [TokenType::AsciiWord, TokenType::Word, TokenType::NumWord];

/// Creates a word token, whose type depends on whether it has only ASCII letters, any letters, or letters and digits.
fn word(text: &str, [ascii, letters, mixed]: [TokenType; 3]) -> Token<'_> {
    let kind = match text.bytes().filter(u8::is_ascii_digit).count() {
        0 if text.is_ascii() => ascii,
        0 => letters,
        digits if digits == text.len() => TokenType::Uint,
        _ => mixed,
    };
    Token { text, kind }
}

/// Whether a character is a Latin, Greek or Cyrillic letter, on which all versions of Unicode agree.
fn is_common_letter(c: char) -> bool {
    c.is_ascii_alphabetic() || matches!(c, 'À'..='ɏ' | 'Α'..='ѿ') && c.is_alphabetic()
}

/// Whether a text begins with a blank or with punctuation that cannot be part of a token.
fn begins_no_token(text: &str) -> bool {
    matches!(text.as_bytes(), [b' ' | b',' | b'\n' | b';' | b'!' | b'?' | b'(' | b')' | b'"', ..] | [b'.', b' ' | b'\n', ..])
}

/// The fast path for most tokens: a plain word or integer before a blank or punctuation, which needs no regular expression.
fn plain_word(text: &str) -> Option<Token<'_>> {
    let end = text.find(|c: char| !is_common_letter(c) && !c.is_ascii_digit()).unwrap_or(text.len());
    let is_plain = text.starts_with(is_common_letter) || end > 0 && text[..end].bytes().all(|byte| byte.is_ascii_digit());
    (is_plain && (end == text.len() || begins_no_token(&text[end..]))).then(|| word(&text[..end], WORDS))
}

/// Returns the length of a leading host name such as `sub.example.com:80`. Its last label must be at least two letters.
fn host(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let is_letter = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_alphabetic);
    let is_plain = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_alphanumeric);
    let (mut at, mut end) = (0, None);
    loop {
        let begin = at;
        while is_plain(at) || at > begin && matches!(bytes.get(at), Some(b'-' | b'_')) && is_plain(at + 1) {
            at += 1;
        }
        if at == begin {
            break;
        }
        let letters = (begin..).take_while(|at| is_letter(*at)).count();
        if begin > 0 && letters >= 2 && !is_plain(begin + letters) {
            end = Some(begin + letters);
        }
        if bytes.get(at) != Some(&b'.') {
            break;
        }
        at += 1;
    }
    let end = end?;
    let port = text[end..].strip_prefix(':').map_or(0, |port| port.bytes().take_while(u8::is_ascii_digit).count());
    Some(if port > 0 { end + 1 + port } else { end })
}

fn mail(text: &str) -> Option<usize> {
    let mailbox = MAILBOX.find(text)?.end();
    host(&text[mailbox..]).map(|host| mailbox + host)
}

/// Returns the length of a leading file path such as `/usr/bin`, `../x`, `~/x`, `dir/file.txt` or `x.y`.
fn file(text: &str) -> Option<usize> {
    let ends = |at: usize| text[at..].chars().next().is_none_or(|c| c == '/' || c.is_whitespace());
    let dots = ["..", ".", "~", ""].into_iter().find(|begin| text.starts_with(begin)).map_or(0, str::len);
    if text[dots..].starts_with('/')
        && let Some(end) = segments(text, dots)
    {
        return Some(end);
    }
    if text.starts_with("..") && ends(2) {
        return Some(2);
    }
    if text.starts_with('~') {
        let begin = SEGMENT.find(text).filter(|found| !found.as_str().starts_with("~."))?.end();
        return Some(segments(text, begin).unwrap_or(begin));
    }
    match DOTTED.find(text) {
        Some(dotted) => Some(segments(text, dotted.end()).unwrap_or(dotted.end())),
        None => segments(text, PLAIN.find(text)?.end()),
    }
}

/// Scans the segments of a file path from a slash at the offset `at`, and returns the path's end.
fn segments(text: &str, mut at: usize) -> Option<usize> {
    let mut end = None;
    while let Some(rest) = text[at..].strip_prefix('/') {
        at += 1;
        let is_end = |length: usize| rest[length..].chars().next().is_none_or(|c| c == '/' || c.is_whitespace());
        if let Some(segment) = SEGMENT.find(rest) {
            at += segment.end();
        } else if rest.starts_with("..") && is_end(2) {
            at += 2;
        } else if rest.starts_with("./") {
            // A path cannot end with `./`.
            at += 1;
            continue;
        } else {
            break;
        }
        end = Some(at);
    }
    end
}
