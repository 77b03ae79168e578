//! A statement's text without its constants, blanks and comments: what statements have in common that an application sends over and over.

use std::fmt::Write;
use std::sync::Arc;

use quire_syntax::source_text::{SourceText, WeakSourceText};
use xxhash_rust::xxh3::Xxh3;

/// The most bytes of a normalized statement text that are stored. The rest still goes into its id.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// The number of normalized statement texts that a session caches: the statements of a typical transaction.
const SHAPES_MAX: usize = 8;

/// A normalized statement. It is equal for statements that differ only in constants, whitespace and comments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    /// A hash of the normalized text, which is the same on every node and after a restart.
    pub id: i64,
    /// The normalized text, with `$1` for the first constant, and so on.
    pub text: Arc<str>,
}

impl Shape {
    /// Normalizes the text of a statement that has been parsed successfully.
    pub fn of(sql: &str) -> Shape {
        let room = || String::with_capacity(sql.len().min(TEXT_BYTES_MAX));
        let mut shape = Writer { text: room(), unhashed: room(), hash: Xxh3::new(), constants: 0, blank: false };
        let (mut rest, mut key_list) = (sql, KeyList::default());
        while let Some(first) = rest.chars().next() {
            let before = shape.text.as_bytes().last().copied().filter(|_| !shape.blank);
            let (piece, length) = piece(rest, first, before);
            let (token, after) = rest.split_at(length);
            shape.add(if key_list.is_position(&piece, token, after) { Piece::Plain } else { piece }, token);
            rest = after;
        }
        shape.hash.update(shape.unhashed.as_bytes());
        Shape { id: shape.hash.digest() as i64, text: shape.text.into() }
    }
}

/// Returns an expression's text with `?` in place of each constant.
pub fn without_constants(text: &str) -> String {
    let (mut shown, mut rest) = (String::new(), text);
    while let Some(first) = rest.chars().next() {
        let (piece, length) = piece(rest, first, shown.as_bytes().last().copied());
        // DataFusion names a computed column after its expression, with strings in double quotes.
        let is_string = first == '"' && (shown.ends_with("Utf8(") || shown.ends_with("Utf8View("));
        shown.push_str(if is_string || matches!(piece, Piece::Constant) { "?" } else { &rest[..length] });
        rest = &rest[length..];
    }
    shown
}

/// Returns a text with an empty string in place of each word that SET assigns to a parameter such as `app.key`.
pub(crate) fn without_assigned_words(text: &str) -> String {
    let mut shown = String::new();
    let mut rest = text;
    // The offset behind the last SET, until its value begins.
    let mut name_start = None;
    let mut expects_value = false;
    while let Some(first) = rest.chars().next() {
        let (piece, length) = piece(rest, first, shown.as_bytes().last().copied());
        let (token, after) = rest.split_at(length);
        let is = |word: &str| token.eq_ignore_ascii_case(word);
        let is_value = !matches!(piece, Piece::Blank) && std::mem::take(&mut expects_value);
        if is("set") {
            name_start = Some(text.len() - after.len());
        } else if (is("=") || is("to"))
            && let Some(start) = name_start.take()
        {
            // LOCAL or SESSION may stand before the name.
            let words: Vec<&str> = text[start..text.len() - rest.len()].split_whitespace().collect();
            expects_value = matches!(words[..], [name] | [_, name] if name.contains('.') && !name.starts_with("quire."));
        }
        let is_word = matches!(piece, Piece::Plain) && (first.is_alphabetic() || matches!(first, '_' | '"'));
        shown.push_str(if is_value && is_word && !is("default") { "''" } else { token });
        rest = after;
    }
    shown
}

/// Follows a statement's tokens to find the column positions in GROUP BY and ORDER BY, which are no constants.
#[derive(Default)]
struct KeyList {
    /// Whether the previous token was GROUP or ORDER.
    expects_by: bool,
    /// The number of open brackets within the list, while a list is being read.
    depth: Option<usize>,
    /// Whether the next token begins an item of the list.
    expects_item: bool,
}

impl KeyList {
    /// Takes the next token, and returns whether it is a column position. `after` is the text behind it.
    fn is_position(&mut self, piece: &Piece, token: &str, after: &str) -> bool {
        if matches!(piece, Piece::Blank) {
            return false;
        }
        let is = |word: &str| token.eq_ignore_ascii_case(word);
        let expects_by = std::mem::replace(&mut self.expects_by, is("group") || is("order"));
        let expects_item = std::mem::take(&mut self.expects_item);
        if expects_by && is("by") {
            (self.depth, self.expects_item) = (Some(0), true);
            return false;
        }
        let Some(depth) = self.depth else { return false };
        match token {
            "(" | "[" => self.depth = Some(depth + 1),
            ")" | "]" => self.depth = depth.checked_sub(1),
            "," => self.expects_item = depth == 0,
            // These begin the other lists that can follow.
            _ if depth == 0 && (is("select") || is("returning") || is("set") || token == ";") => self.depth = None,
            _ => {}
        }
        let ends_item = |next: char| next.is_alphabetic() || matches!(next, ',' | ')' | ';');
        expects_item && token.bytes().all(|byte| byte.is_ascii_digit()) && after.trim_start().chars().next().is_none_or(ends_item)
    }
}

/// A cache of the normalized texts of a session's last statements, so that prepared statements are not normalized again.
#[derive(Default)]
pub struct LastShapes {
    /// The cached statement texts with their normalized versions, most recent first.
    known: Vec<(WeakSourceText, Shape)>,
}

impl LastShapes {
    pub fn note(&mut self, text: &SourceText) {
        match self.known.iter().position(|(known, _)| known.is(text)) {
            Some(place) => self.known[..=place].rotate_right(1),
            None => {
                self.known.truncate(SHAPES_MAX - 1);
                self.known.insert(0, (text.downgrade(), Shape::of(text)));
            }
        }
    }

    pub fn latest(&self) -> Option<&Shape> {
        self.known.first().map(|(_, shape)| shape)
    }
}

enum Piece {
    Blank,
    Constant,
    /// A word or a symbol, which is copied unchanged into the normalized statement text.
    Plain,
}

struct Writer {
    text: String,
    /// The normalized statement text that is not hashed yet. Tokens are buffered, since each is too short to hash by itself.
    unhashed: String,
    hash: Xxh3,
    constants: usize,
    /// Whether a space must be written before the next token of the normalized statement text.
    blank: bool,
}

impl Writer {
    fn add(&mut self, piece: Piece, text: &str) {
        match piece {
            Piece::Blank => self.blank = !self.text.is_empty(),
            Piece::Constant => {
                self.constants += 1;
                let number = self.constants;
                self.write(|out| write!(out, "${number}").expect("a string takes all that is written to it"));
            }
            Piece::Plain => self.write(|out| out.push_str(text)),
        }
    }

    fn write(&mut self, piece: impl FnOnce(&mut String)) {
        let from = self.unhashed.len();
        if std::mem::take(&mut self.blank) {
            self.unhashed.push(' ');
        }
        piece(&mut self.unhashed);
        if self.text.len() + self.unhashed.len() - from <= TEXT_BYTES_MAX {
            self.text.push_str(&self.unhashed[from..]);
        }
        if self.unhashed.len() >= TEXT_BYTES_MAX {
            self.hash.update(self.unhashed.as_bytes());
            self.unhashed.clear();
        }
    }
}

/// Returns the kind and byte length of the token at the front of `text`. `before` is the preceding byte, which tells `a1` from `1`.
fn piece(text: &str, first: char, before: Option<u8>) -> (Piece, usize) {
    let up_to = |found: Option<usize>| found.unwrap_or(text.len());
    let within = |from: usize, end: &str| up_to(text.get(from..).and_then(|rest| rest.find(end)).map(|at| from + at + end.len()));
    let word = |text: &str| text.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == '$')).unwrap_or(text.len());
    match first {
        first if first.is_whitespace() => (Piece::Blank, up_to(text.find(|c: char| !c.is_whitespace()))),
        '-' if text.starts_with("--") => (Piece::Blank, up_to(text.find(['\n', '\r']))),
        '/' if text.starts_with("/*") => (Piece::Blank, comment(text)),
        '\'' => (Piece::Constant, quoted(text, 0, false)),
        'e' | 'E' if text[1..].starts_with('\'') => (Piece::Constant, quoted(text, 1, true)),
        'b' | 'B' | 'x' | 'X' | 'n' | 'N' if text[1..].starts_with('\'') => (Piece::Constant, quoted(text, 1, false)),
        '"' => (Piece::Plain, within(1, "\"")),
        '$' => match text[1..].find('$').filter(|at| text[1..1 + at].chars().all(|c| c.is_alphanumeric() || c == '_')) {
            Some(at) if !text[1..].starts_with(|c: char| c.is_ascii_digit()) => (Piece::Constant, within(at + 2, &text[..at + 2])),
            _ => (Piece::Plain, 1 + word(&text[1..])),
        },
        '0'..='9' if before.is_none_or(|before| !before.is_ascii_alphanumeric()) => {
            let digits = up_to(text.find(|c: char| !(c.is_ascii_alphanumeric() || c == '.' || c == '_')));
            let has_exponent = text[..digits].ends_with(['e', 'E']) && !text.starts_with("0x");
            let exponent = &text[digits..];
            let signed = has_exponent && exponent.starts_with(['+', '-']);
            (Piece::Constant, if signed { digits + 1 + word(&exponent[1..]) } else { digits })
        }
        first if first.is_alphabetic() || first == '_' => (Piece::Plain, word(text)),
        first => (Piece::Plain, first.len_utf8()),
    }
}

/// Returns the end of the comment at the front of `text`. Comments nest.
fn comment(text: &str) -> usize {
    let mut depth = 0usize;
    let mut end = 0;
    while let Some(pair) = text.as_bytes().get(end..end + 2) {
        match pair {
            b"/*" => depth += 1,
            b"*/" if depth == 1 => return end + 2,
            b"*/" => depth -= 1,
            _ => {
                end += 1;
                continue;
            }
        }
        end += 2;
    }
    text.len()
}

/// Returns the end of the string literal whose opening quote is at `at`. A quote within is doubled, or follows a backslash if
/// `backslashes`. Backslashes keep that meaning in a part that continues the literal on another line.
fn quoted(text: &str, at: usize, backslashes: bool) -> usize {
    let bytes = text.as_bytes();
    let mut end = at + 1;
    while end < bytes.len() {
        match bytes[end] {
            b'\\' if backslashes => end += 2,
            b'\'' if bytes.get(end + 1) == Some(&b'\'') => end += 2,
            b'\'' if backslashes && text[end + 1..].trim_start().starts_with('\'') => {
                end = text.len() - text[end + 1..].trim_start().len() + 1;
            }
            b'\'' => return end + 1,
            _ => end += 1,
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{LastShapes, SHAPES_MAX, Shape, SourceText, without_constants};

    #[test]
    fn the_latest_shape_is_that_of_the_latest_text() {
        let texts: Vec<SourceText> = (0..=SHAPES_MAX).map(|n| Arc::<str>::from(format!("SELECT a{n}")).into()).collect();
        let mut shapes = LastShapes::default();
        for n in [0, 1, 2, 0, 0, 2].into_iter().chain(0..=SHAPES_MAX).chain([0, 2]) {
            shapes.note(&texts[n]);
            assert_eq!(shapes.latest(), Some(&Shape::of(&texts[n])));
        }
        assert_eq!(shapes.known.len(), SHAPES_MAX);
    }

    #[test]
    fn constants_blanks_and_comments_make_no_difference() {
        for (sql, shape) in [
            ("SELECT  a1 FROM t2 -- why\n WHERE x = 7 AND y='it''s'", "SELECT a1 FROM t2 WHERE x = $1 AND y=$2"),
            ("select $1, $$a'b$$, $x$ $ $x$, 1.5e-3, 0x1F, -2", "select $1, $1, $2, $3, $4, -$5"),
            ("/* a */ SELECT E'\\'', \"a 'b' 1\", x.y /* b */", "SELECT $1, \"a 'b' 1\", x.y"),
            ("INSERT INTO t VALUES (1,'ü'),(NULL, x'ff')", "INSERT INTO t VALUES ($1,$2),(NULL, $3)"),
            ("EXECUTE p(1e-5", "EXECUTE p($1"),
            ("SELECT $1, $2", "SELECT $1, $2"),
            ("SELECT $$never ended", "SELECT $1"),
            ("SELECT 'never ended", "SELECT $1"),
            ("SELECT /* never ended", "SELECT"),
            ("SELECT é, 'é', $é$x$é$", "SELECT é, $1, $2"),
            ("SELECT a, 5 FROM t GROUP BY 1, f(a, 2), 3 + a", "SELECT a, $1 FROM t GROUP BY 1, f(a, $2), $3 + a"),
            ("select (select a order by 1), 2 order by 2 desc, 1 limit 3", "select (select a order by 1), $1 order by 2 desc, 1 limit $2"),
            ("SELECT a GROUP BY 1 UNION SELECT a, 2", "SELECT a GROUP BY 1 UNION SELECT a, $1"),
            ("SELECT /* a /* b */ it's */ 'c' -- d\r, 'e\nf'", "SELECT $1 , $2"),
            ("SELECT E'a'\n'b\\'c', 'd'", "SELECT $1, $2"),
            ("", ""),
        ] {
            assert_eq!(&*Shape::of(sql).text, shape, "{sql}");
        }
        assert_eq!(Shape::of("SELECT 1"), Shape::of("SELECT\t'two'"));
        assert_ne!(Shape::of("SELECT a"), Shape::of("SELECT b"));
    }

    #[test]
    fn an_expression_loses_only_its_constants() {
        assert_eq!(without_constants("((a1 > 1.5) AND (b = 'it''s'::text))"), "((a1 > ?) AND (b = ?::text))");
        assert_eq!(without_constants("f(\"A\",Utf8View(\"b\"),Int64(1))"), "f(\"A\",Utf8View(?),Int64(?))");
    }

    #[test]
    fn every_beginning_and_end_of_a_text_has_a_shape() {
        let sql = "SELECT $1, 'é''\\', E'\\é', $é$ x $é$, 1.5e-3, \"ü\" /* é */ -- é\n, x'f', 1e+, $2";
        for at in (0..=sql.len()).filter(|at| sql.is_char_boundary(*at)) {
            assert!(Shape::of(&sql[..at]).text.len() <= 2 * sql.len() && Shape::of(&sql[at..]).text.len() <= 2 * sql.len());
        }
    }

    #[test]
    fn a_long_text_is_cut_and_still_tells_shapes_apart() {
        let long = |last: &str| format!("SELECT {} {last}", "a + ".repeat(3000));
        assert!(Shape::of(&long("b")).text.len() <= super::TEXT_BYTES_MAX);
        assert_eq!(Shape::of(&long("b")).text, Shape::of(&long("c")).text);
        assert_ne!(Shape::of(&long("b")).id, Shape::of(&long("c")).id);
    }
}
