//! Parses SQL text into statements.

use std::sync::Arc;

use quire_error::{SqlError, sqlstate};
use quire_types::Catalog;
use sqlparser::ast::Statement;
use sqlparser::tokenizer::{Span, TokenWithSpan};

use crate::errors::parser_error;
use crate::parser::parse_tree;
use crate::precedence::OperatorRule;
use crate::rewrite::asof_joins;
use crate::source_text::SourceText;
use crate::statements::{Command, CreateSchemaWithElements, PgStatement};
use crate::tokens::StatementGroup;
use crate::tokens::own_database::OwnDatabase;
use crate::{clauses, depth_limit, tokens, work_limit};

/// The maximum number of characters of SQL text in a log record.
const LOGGED_CHARACTERS: usize = 500;

/// One parsed statement of a query string, with the text that it came from.
#[derive(Clone, Debug)]
pub struct ParsedStatement {
    pub command: Command,
    /// The whole query string, for positions in errors. Passwords are masked.
    pub source: SourceText,
}

/// Trims and truncates SQL text for logs.
pub fn summary(text: &str) -> String {
    let text = text.trim();
    match text.char_indices().nth(LOGGED_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_string(),
    }
}

/// The origin of a SQL text, which decides whether unsupported clauses in its queries are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextSource {
    /// Text that a user has just sent. Clauses that Quire does not implement are rejected.
    User,
    /// A function's body in quotes, or text from Quire's own code. An earlier release may have stored a query with a clause that it
    /// ignored, and that query still runs.
    Stored,
    /// A view's query or a body with BEGIN ATOMIC, from the catalog. It is read like a stored text, and its operators keep the
    /// [precedence](crate::precedence) that they had when it was stored.
    Definition,
}

/// Parses stored or built-in SQL text into sqlparser's statements.
pub fn parse(sql: &str) -> Result<Vec<Statement>, SqlError> {
    parse_from(sql, TextSource::Stored)
}

/// Parses SQL text into sqlparser's statements. Fails if the text has a statement that Quire parses itself.
pub fn parse_from(sql: &str, from: TextSource) -> Result<Vec<Statement>, SqlError> {
    let statement = |parsed: ParsedStatement| match parsed.command {
        Command::Sql(statement) => Ok(*statement),
        Command::Pg(_) => Err(SqlError::syntax("such a statement cannot stand here")),
    };
    split_from(&Arc::<str>::from(sql).into(), from)?.into_iter().map(statement).collect()
}

/// Parses a user's query string into statements. Fails with 42601 for a syntax error and with 54001 for too deep nesting.
pub fn split(source: &SourceText) -> Result<Vec<ParsedStatement>, SqlError> {
    split_in(source, None)
}

/// Parses a user's query string into statements, allowing names that are qualified by the session's database.
pub fn split_in(source: &SourceText, own: Option<&OwnDatabase>) -> Result<Vec<ParsedStatement>, SqlError> {
    split_text(source, own, TextSource::User)
}

/// Parses a function's body, or a text that a function runs, into statements. The catalog's database may qualify names.
pub fn split_body(source: &SourceText, catalog: &Catalog, from: TextSource) -> Result<Vec<ParsedStatement>, SqlError> {
    split_text(source, Some(&OwnDatabase::current(catalog)), from)
}

/// Parses a text of the given origin into statements.
pub fn split_from(source: &SourceText, from: TextSource) -> Result<Vec<ParsedStatement>, SqlError> {
    split_text(source, None, from)
}

fn split_text(source: &SourceText, own: Option<&OwnDatabase>, from: TextSource) -> Result<Vec<ParsedStatement>, SqlError> {
    work_limit::as_one_text(|| parsed_statements(source, own, from))
}

fn parsed_statements(source: &SourceText, own: Option<&OwnDatabase>, from: TextSource) -> Result<Vec<ParsedStatement>, SqlError> {
    let sql: &str = source;
    let pieces = tokens::pieces(sql, own, from).map_err(|error| error.located_in(sql))?;
    let kept = if pieces.passwords.is_empty() { source.clone() } else { Arc::<str>::from(masked(sql, &pieces.passwords)).into() };
    let mut parsed = vec![];
    for piece in pieces.pieces {
        parsed.extend(commands(sql, piece, from)?.into_iter().map(|command| ParsedStatement { command, source: kept.clone() }));
    }
    Ok(parsed)
}

fn commands(sql: &str, piece: StatementGroup, from: TextSource) -> Result<Vec<Command>, SqlError> {
    let command = |statement| Command::Sql(Box::new(statement));
    Ok(match piece {
        StatementGroup::Sql(tokens) => sql_statements(sql, tokens, from)?.into_iter().map(command).collect(),
        StatementGroup::Pg(statement) => vec![Command::Pg(Arc::new(statement))],
        StatementGroup::Schema(parts) => {
            let mut parts = parts.into_iter().map(|part| commands(sql, part, from)).collect::<Result<Vec<_>, _>>()?.into_iter().flatten();
            let Some(create) = parts.next() else { return Ok(vec![]) };
            let filled = CreateSchemaWithElements { create, elements: parts.collect() };
            vec![Command::Pg(Arc::new(PgStatement::CreateSchema(Box::new(filled))))]
        }
    })
}

fn sql_statements(sql: &str, tokens: Vec<TokenWithSpan>, from: TextSource) -> Result<Vec<Statement>, SqlError> {
    depth_limit::check(&tokens)?;
    let rule = if from == TextSource::Definition { OperatorRule::Earlier } else { OperatorRule::Postgres };
    let lacks_condition = asof_joins::lacks_condition(&tokens);
    let statements = parse_tree(tokens, rule, &mut |parser| parser.parse_statements()).map_err(|error| {
        let error = parser_error(&error, sql);
        if lacks_condition && error.code == sqlstate::SYNTAX_ERROR { error.with_hint(asof_joins::HINT) } else { error }
    })?;
    for statement in &statements {
        if from != TextSource::User && reads_or_changes_rows(statement) {
            clauses::check_stored(statement)?;
        } else {
            clauses::check(statement)?;
        }
    }
    Ok(statements)
}

fn reads_or_changes_rows(statement: &Statement) -> bool {
    matches!(statement, Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_))
}

/// Replaces the characters of the string constants at `secrets`, which are in order, with stars. All positions in the text stay the same.
fn masked(sql: &str, secrets: &[Span]) -> String {
    let (mut line, mut column) = (1, 1);
    let mut secrets = secrets.iter().peekable();
    let mask = |c: char| {
        let at = (line, column);
        if c == '\n' {
            (line, column) = (line + 1, 1)
        } else {
            column += 1
        }
        while secrets.next_if(|span| (span.end.line, span.end.column) <= at).is_some() {}
        let is_secret = secrets.peek().is_some_and(|span| (span.start.line, span.start.column) <= at);
        if is_secret && !matches!(c, '\'' | '\n') { '*' } else { c }
    };
    sql.chars().map(mask).collect()
}

#[cfg(test)]
mod tests {
    use super::split;
    use crate::statements::Command;

    #[test]
    fn passwords_are_masked_in_the_text_that_is_kept() {
        let text = "SELECT 1;\nCREATE USER a PASSWORD 'it''s\nso' LOGIN; ALTER ROLE a SET x.y = 'z'";
        let parsed = split(&std::sync::Arc::<str>::from(text).into()).expect("it parses");
        assert_eq!(parsed.len(), 3);
        assert!(matches!(parsed[1].command, Command::Pg(_)));
        for statement in parsed {
            assert_eq!(&*statement.source, "SELECT 1;\nCREATE USER a PASSWORD '**''*\n**' LOGIN; ALTER ROLE a SET x.y = 'z'");
        }
    }
}
