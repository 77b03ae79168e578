//! Converts sqlparser's errors to PostgreSQL's.

use quire_error::{SqlError, sqlstate};
use sqlparser::parser::ParserError;
use sqlparser::tokenizer::Span;

/// Lets an error point at a token or a node of the syntax tree.
pub trait AtSpan {
    /// Sets the error's position to the start of the span, unless the span is empty.
    fn at_span(self, span: Span) -> SqlError;
}

impl AtSpan for SqlError {
    fn at_span(self, span: Span) -> SqlError {
        self.at_place(span.start.line, span.start.column)
    }
}

/// Converts a sqlparser error to 42601, with its character position in `sql`.
pub fn parser_error(error: &ParserError, sql: &str) -> SqlError {
    let mut out = syntax_error(error).located_in(sql);
    if out.message == AT_END {
        out.position = Some(sql.chars().count() + 1);
    }
    out
}

const AT_END: &str = "syntax error at end of input";
/// The start of the parser's message about an unknown name after FORMAT JSON ENCODING, which is not a syntax error.
pub(crate) const UNKNOWN_JSON_ENCODING: &str = "unrecognized JSON encoding: ";

/// Converts a sqlparser error to 42601, at the line and column that sqlparser reports.
pub(crate) fn syntax_error(error: &ParserError) -> SqlError {
    let text = match error {
        ParserError::TokenizerError(text) | ParserError::ParserError(text) => text.clone(),
        ParserError::RecursionLimitExceeded => return too_deep(),
    };
    // After a cancellation the parser may have backtracked and failed with another message.
    if quire_kit::cancel::check().is_err() {
        return SqlError::cancelled();
    }
    if text.starts_with(UNKNOWN_JSON_ENCODING) {
        return SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, text);
    }
    let found = text.split("found: ").nth(1).map(|f| f.split(" at Line").next().unwrap_or(f).trim().to_string());
    let message = match found.as_deref() {
        Some("EOF" | "") => return SqlError::syntax(AT_END),
        Some(token) => format!("syntax error at or near \"{token}\""),
        None => {
            let plain = text.split(" at Line").next().unwrap_or(&text);
            match plain.split_once(" is not allowed in a ").filter(|_| plain.ends_with("merge clause")) {
                Some((action, _)) => format!("syntax error at or near \"{action}\""),
                None => format!("syntax error: {plain}"),
            }
        }
    };
    let out = SqlError::syntax(message);
    match line_and_column(&text) {
        Some((line, column)) => out.or_at_place(line, column),
        None => out,
    }
}

fn line_and_column(text: &str) -> Option<(u64, u64)> {
    let rest = text.rsplit_once("Line: ")?.1;
    let (line, rest) = rest.split_once(", Column: ")?;
    let column: String = rest.chars().take_while(char::is_ascii_digit).collect();
    Some((line.trim().parse().ok()?, column.parse().ok()?))
}

pub(crate) fn too_deep() -> SqlError {
    SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
}
