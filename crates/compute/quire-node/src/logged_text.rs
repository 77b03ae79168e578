//! Decides what the log and traces show of a statement's text and of its error's message, so that neither has a key or a password.

use std::sync::Arc;

use quire_error::sqlstate::class;
use quire_error::{SqlError, sqlstate};
use quire_syntax::parse::summary;
use quire_syntax::source_text::{SourceText, WeakSourceText};

use crate::secrets::{begins_with, mentions_secret};
use crate::statement_shape::{Shape, without_assigned_words, without_constants};

const NOT_LOGGED: &str = "(not logged: it may hold a password)";
/// The most bytes of a text that are kept until its statement has ended.
const KEPT_BYTES_MAX: usize = 4 << 10;

/// The SQLSTATEs and classes whose messages name objects and limits, but quote no values.
const WITHOUT_VALUES: [&str; 11] = [
    class::CONNECTION_EXCEPTION,
    class::INTEGRITY_CONSTRAINT_VIOLATION,
    class::TRANSACTION_ROLLBACK,
    class::INSUFFICIENT_RESOURCES,
    class::OPERATOR_INTERVENTION,
    sqlstate::DIVISION_BY_ZERO,
    sqlstate::IN_FAILED_SQL_TRANSACTION,
    sqlstate::INSUFFICIENT_PRIVILEGE,
    sqlstate::LOCK_NOT_AVAILABLE,
    sqlstate::READ_ONLY_SQL_TRANSACTION,
    sqlstate::TRANSACTION_TIMEOUT,
];

/// The start of a query string, for the events of its statements. It is cheap to clone, and does not keep a long text alive.
#[derive(Clone, Default)]
pub struct LoggedText {
    pub(crate) start: SourceText,
    /// Whether the statement may have a secret that `start` does not show.
    has_unseen_secret: bool,
}

/// What an event shows of a statement.
pub(crate) struct Shown<'a> {
    pub(crate) sql: String,
    pub(crate) error: Option<&'a str>,
}

impl LoggedText {
    pub fn new(text: &str) -> LoggedText {
        let trimmed = text.trim();
        let start = &trimmed[..trimmed.floor_char_boundary(KEPT_BYTES_MAX)];
        let has_unseen_secret = start.len() < trimmed.len() && mentions_secret(trimmed);
        LoggedText { start: Arc::<str>::from(start).into(), has_unseen_secret }
    }

    /// Like [`LoggedText::new`], but does not copy a short text.
    pub fn shared(text: &SourceText) -> LoggedText {
        match text.len() {
            ..=KEPT_BYTES_MAX => LoggedText { start: text.clone(), has_unseen_secret: false },
            _ => LoggedText::new(text),
        }
    }

    /// Wraps the text of a statement that runs stored definitions, whose constants an error may quote.
    pub fn of_definitions(text: &SourceText) -> LoggedText {
        LoggedText { has_unseen_secret: true, ..LoggedText::shared(text) }
    }

    pub(crate) fn mentions_secret(&self) -> bool {
        self.has_unseen_secret || mentions_secret(&self.start)
    }

    /// Returns what the log shows: the text as it is, or without constants if the statement may have a secret.
    pub(crate) fn for_log<'a>(&self, has_secret: bool, error: Option<&'a SqlError>) -> Shown<'a> {
        if has_secret {
            let shown = self.for_trace(has_secret, error);
            return if mentions_password(&summary(&self.start)) { Shown::nothing() } else { Shown { sql: summary(&shown.sql), ..shown } };
        }
        let Some(text) = self.readable_part(has_secret, error) else { return Shown::nothing() };
        let sql = summary(&text);
        let error = error.filter(|error| error.code != sqlstate::SYNTAX_ERROR || quotes_only(&error.message, &sql));
        Shown { error: error.map(|error| error.message.as_str()), sql }
    }

    /// Returns what a trace shows: the text without constants, and the error's message if it quotes no value.
    pub(crate) fn for_trace<'a>(&self, has_secret: bool, error: Option<&'a SqlError>) -> Shown<'a> {
        let Some(text) = self.readable_part(has_secret, error) else { return Shown::nothing() };
        let text = if has_secret { without_assigned_words(&text) } else { text };
        let sql = Shape::of(&text).text.to_string();
        let error = error.filter(|error| {
            let is_about_names = error.code.starts_with(class::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION);
            sqlstate::is_in(error.code, &WITHOUT_VALUES) || is_about_names && quotes_only(&error.message, &sql)
        });
        Shown { error: error.map(|error| error.message.as_str()), sql }
    }

    /// Returns the part of the text in which constants can be told from other words, or `None` if any word may be a secret.
    fn readable_part(&self, has_secret: bool, error: Option<&SqlError>) -> Option<String> {
        let text = self.start.trim();
        let is_malformed = error.is_some_and(|error| error.code == sqlstate::SYNTAX_ERROR);
        let is_misread = is_malformed || error.is_some_and(|error| error.code == sqlstate::FEATURE_NOT_SUPPORTED);
        // SET also takes a value without quotes.
        let sets_word = has_secret && begins_with(text, "set") && !text.contains('\'');
        if sets_word || is_misread && (defines_role(text) || mentions_password(text)) {
            return None;
        }
        // In a text that does not parse, any word may be mistyped, and any quote may be missing.
        let end = match has_secret {
            true if is_misread => text.find(['\'', '$', '"', ':', '=', '(']),
            false if is_malformed => first_constant(text),
            _ => None,
        };
        Some(end.map_or_else(|| text.to_string(), |end| format!("{}…", &text[..end])))
    }
}

/// What the log has last shown of a text that may have a secret. All statements of a query string have the same text, and removing its
/// constants takes longer than many a statement.
#[derive(Default)]
pub(crate) struct LastMasked {
    source: WeakSourceText,
    sql: String,
}

impl LastMasked {
    /// Returns what the log shows of a statement that has succeeded and may have a secret.
    pub(crate) fn for_log(&mut self, text: &LoggedText) -> Shown<'static> {
        if !self.source.is(&text.start) {
            *self = LastMasked { source: text.start.downgrade(), sql: text.for_log(true, None).sql };
        }
        Shown { sql: self.sql.clone(), error: None }
    }
}

impl Shown<'_> {
    fn nothing() -> Self {
        Shown { sql: NOT_LOGGED.into(), error: None }
    }
}

/// Returns a whole query string that has been parsed, without its constants if one of its strings may be a secret.
pub fn without_secrets(sql: &str) -> String {
    if !mentions_secret(sql) {
        return sql.to_string();
    }
    let sql = without_assigned_words(sql);
    if sql.contains(['\'', '$']) { without_constants(&sql) } else { sql }
}

/// Whether all that a message has in quotes is also in the text that is shown with it.
fn quotes_only(message: &str, shown: &str) -> bool {
    let shown = shown.to_lowercase();
    !message.contains('\'') && message.split('"').skip(1).step_by(2).all(|quoted| shown.contains(&quoted.to_lowercase()))
}

fn mentions_password(sql: &str) -> bool {
    let word = b"password";
    sql.as_bytes().windows(word.len()).any(|part| part.eq_ignore_ascii_case(word))
}

/// Whether the text has CREATE or ALTER before ROLE, USER or GROUP.
fn defines_role(sql: &str) -> bool {
    let words = || sql.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let is_among = |word: &str, among: &[&str]| among.iter().any(|one| word.eq_ignore_ascii_case(one));
    words().zip(words().skip(1)).any(|(verb, noun)| is_among(verb, &["create", "alter"]) && is_among(noun, &["role", "user", "group"]))
}

/// Returns the offset of the first quote or dollar quote in `sql`. A parameter such as `$1` does not count.
fn first_constant(sql: &str) -> Option<usize> {
    let is_parameter = |at: usize| sql[at..].starts_with('$') && sql[at + 1..].starts_with(|c: char| c.is_ascii_digit());
    sql.match_indices(['\'', '$']).map(|(at, _)| at).find(|at| !is_parameter(*at))
}

#[cfg(test)]
mod tests {
    use super::mentions_password;

    #[test]
    fn statements_about_passwords() {
        assert!(mentions_password("ALTER ROLE quire PassWord 'x'") && mentions_password("password"));
        assert!(!mentions_password("SELECT pass, word") && !mentions_password(""));
    }
}
