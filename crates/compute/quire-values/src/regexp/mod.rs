//! PostgreSQL's regular expressions: their options, and their translation for the regex crate or a backtracking matcher.

use quire_error::{SqlError, sqlstate};

mod backtracking;
mod division;
mod expression;
pub use expression::{Expression, RegexMatch};
mod long_search;
mod released_syntax;
mod sequence;
mod sets;
mod syntax;
mod tree;

/// The syntax in which a regular expression is written.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Dialect {
    /// PostgreSQL's advanced regular expressions, the default.
    #[default]
    Advanced,
    /// POSIX extended regular expressions.
    Extended,
    /// POSIX basic regular expressions.
    Basic,
    /// A literal string, in which no character is special.
    Literal,
}

/// The flags of a regular expression.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Options {
    pub global: bool,
    pub insensitive: bool,
    /// Whether `.` and `[^…]` do not match a line break.
    pub dot_stops: bool,
    /// Whether `^` and `$` also match at line breaks.
    pub lines: bool,
    pub expanded: bool,
    pub dialect: Dialect,
    /// Whether a pattern that PostgreSQL rejects is retried in the regex crate's syntax, which earlier releases accepted.
    pub is_lenient: bool,
}

impl Options {
    /// Parses the flags argument of a regular expression function.
    pub fn parse(flags: &str) -> Result<Options, SqlError> {
        let mut options = Options::default();
        for flag in flags.chars() {
            let refused = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid regular expression option: \"{flag}\""));
            match flag {
                'g' => options.global = true,
                // In PostgreSQL only the embedded `(?e)` selects the extended syntax.
                'e' => options.dialect = Dialect::Basic,
                _ => options.set(flag).ok_or_else(refused)?,
            }
        }
        Ok(options)
    }

    /// Applies one flag letter. Returns `None` if the letter is not a valid flag.
    fn set(&mut self, letter: char) -> Option<()> {
        match letter {
            'i' => self.insensitive = true,
            'c' => self.insensitive = false,
            'm' | 'n' => (self.dot_stops, self.lines) = (true, true),
            's' => (self.dot_stops, self.lines) = (false, false),
            'p' => (self.dot_stops, self.lines) = (true, false),
            'w' => (self.dot_stops, self.lines) = (false, true),
            'x' => self.expanded = true,
            't' => self.expanded = false,
            'q' => self.dialect = Dialect::Literal,
            'e' => self.dialect = Dialect::Extended,
            'b' => self.dialect = Dialect::Basic,
            _ => return None,
        }
        Some(())
    }
}

pub fn compile(pattern: &str, options: Options) -> Result<Expression, SqlError> {
    let translated = syntax::translate(pattern, options).or_else(|error| {
        // The regex crate would take a misspelled `[[:alpah:]]` for a set of letters.
        let has_wrong_name = ["invalid character class", "invalid collating element"].into_iter().any(|end| error.message.ends_with(end));
        let may_retry = options.is_lenient
            && options.dialect == Dialect::Advanced
            && error.code == sqlstate::INVALID_REGULAR_EXPRESSION
            && !has_wrong_name;
        if may_retry { released_syntax::translate(pattern, options).ok_or(error) } else { Err(error) }
    });
    Expression::new(&translated?)
}

/// Parses a pattern into its syntax tree. Returns `None` if it is invalid, or has look-around or back references.
pub fn structure(pattern: &str) -> Option<regex_syntax::hir::Hir> {
    let translated = syntax::translate(pattern, Options::default()).ok().filter(|translated| !translated.needs_backtracking)?;
    regex_syntax::parse(&translated.pattern).ok()
}

/// Compiles the pattern of a `jsonpath` `like_regex`, whose flags are those of XQuery.
pub fn path_pattern(pattern: &str, flags: &str, is_lenient: bool) -> Result<Expression, SqlError> {
    let has = |flag| flags.contains(flag);
    if has('x') && !has('q') {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "XQuery \"x\" flag (expanded regular expressions) is not implemented"));
    }
    let dialect = if has('q') { Dialect::Literal } else { Dialect::Advanced };
    let options = Options { insensitive: has('i'), dot_stops: !has('s'), lines: has('m'), dialect, is_lenient, ..Options::default() };
    compile(pattern, options)
}

/// Creates the error "invalid regular expression" (2201B).
fn invalid(reason: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {reason}"))
}

fn too_complex() -> SqlError {
    invalid("regular expression is too complex")
}
