//! Parses VACUUM, ANALYZE, REINDEX and CLUSTER. All options in parentheses are checked, but only those that affect locks have an effect.

use quire_error::{SqlError, sqlstate};
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::tokenizer::Token;

use crate::errors::AtSpan;
use crate::identifiers::fold;
use crate::option_values::parse_boolean;
use crate::statements::reader::TokenReader;
use crate::statements::storage_clauses::{option_value, tablespace};
use crate::words::is;

/// A parsed VACUUM or ANALYZE statement.
#[derive(Clone, Debug)]
pub struct Vacuum {
    /// The command tag: `VACUUM` or `ANALYZE`.
    pub tag: &'static str,
    pub is_full: bool,
    pub analyzes: bool,
    pub skips_locked: bool,
    /// The tables that VACUUM or ANALYZE names, each with its listed columns.
    pub tables: Vec<(ObjectName, Vec<Ident>)>,
}

pub(crate) const VACUUM: &str = "VACUUM";

/// The options of VACUUM in PostgreSQL 15, followed from `process_main` on by those that version 16 added.
const OF_VACUUM: &[&str] = &[
    "verbose",
    "skip_locked",
    "analyze",
    "analyse",
    "freeze",
    "full",
    "disable_page_skipping",
    "index_cleanup",
    "process_toast",
    "truncate",
    "parallel",
    "process_main",
    "skip_database_stats",
    "only_database_stats",
    "buffer_usage_limit",
];
const OF_ANALYZE: &[&str] = &["verbose", "skip_locked", "buffer_usage_limit"];

/// A parsed CLUSTER statement. Without a table it applies to all tables.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub table: Option<ObjectName>,
    pub index: Option<Ident>,
}

/// A parsed REINDEX statement.
#[derive(Clone, Debug)]
pub struct Reindex {
    pub what: ReindexKind,
    pub is_concurrent: bool,
    pub name: ObjectName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReindexKind {
    Index,
    Table,
    Schema,
    Database,
}

impl Reindex {
    /// Returns the statement's name if this form of REINDEX cannot run inside a transaction block.
    pub fn non_transactional_name(&self) -> Option<&'static str> {
        match self.what {
            _ if self.is_concurrent => Some("REINDEX CONCURRENTLY"),
            ReindexKind::Schema => Some("REINDEX SCHEMA"),
            ReindexKind::Database => Some("REINDEX DATABASE"),
            ReindexKind::Index | ReindexKind::Table => None,
        }
    }
}

/// Parses VACUUM or ANALYZE from its first keyword, as in `VACUUM (VERBOSE) ANALYZE t (a, b), u`.
pub(crate) fn vacuum(reader: &mut TokenReader<'_>) -> Result<Vacuum, SqlError> {
    let tag = if reader.is(VACUUM) { VACUUM } else { "ANALYZE" };
    reader.at += 1;
    let mut enabled = options(reader, tag, if tag == VACUUM { OF_VACUUM } else { OF_ANALYZE })?;
    while let Some(word) =
        ["full", "freeze", "verbose", "analyze", "analyse", "table"].into_iter().find(|word| reader.word(&word.to_uppercase()))
    {
        enabled.push(word);
    }
    let (is_full, skips_locked) = (tag == VACUUM && enabled.contains(&"full"), enabled.contains(&"skip_locked"));
    let analyzes = tag != VACUUM || enabled.contains(&"analyze") || enabled.contains(&"analyse");
    let table = |reader: &mut TokenReader<'_>| {
        let name = reader.name()?;
        Ok((name, if is(reader.next(), &Token::LParen) { reader.in_parentheses(TokenReader::ident)? } else { vec![] }))
    };
    Ok(Vacuum { tag, is_full, analyzes, skips_locked, tables: if reader.next().is_some() { reader.list(table)? } else { vec![] } })
}

/// Parses the rest of a statement such as `REINDEX (VERBOSE) TABLE CONCURRENTLY t`.
pub(crate) fn reindex(reader: &mut TokenReader<'_>) -> Result<Reindex, SqlError> {
    const KINDS: [(&str, ReindexKind); 5] = [
        ("INDEX", ReindexKind::Index),
        ("TABLE", ReindexKind::Table),
        ("SCHEMA", ReindexKind::Schema),
        ("DATABASE", ReindexKind::Database),
        ("SYSTEM", ReindexKind::Database),
    ];
    let enabled = options(reader, "REINDEX", &["verbose", "concurrently", "tablespace"])?;
    let Some((word, what)) = KINDS.iter().find(|(word, _)| reader.is(word)) else { return reader.unexpected() };
    reader.word(word);
    let is_concurrent = reader.word("CONCURRENTLY") || enabled.contains(&"concurrently");
    Ok(Reindex { what: *what, is_concurrent, name: reader.name()? })
}

/// Parses the rest of `CLUSTER VERBOSE t USING i`, or of the older form `CLUSTER i ON t`.
pub(crate) fn cluster(reader: &mut TokenReader<'_>) -> Result<Cluster, SqlError> {
    options(reader, "CLUSTER", &["verbose"])?;
    reader.word("VERBOSE");
    if reader.next().is_none() {
        return Ok(Cluster { table: None, index: None });
    }
    let name = reader.name()?;
    if reader.word("ON") {
        let index = name.0.last().and_then(|part| part.as_ident().cloned());
        return Ok(Cluster { table: Some(reader.name()?), index });
    }
    let index = if reader.word("USING") { Some(reader.ident()?) } else { None };
    Ok(Cluster { table: Some(name), index })
}

/// Parses and checks the parenthesized options of a maintenance statement, such as `(VERBOSE, PARALLEL 2)`, if they come next. Returns the
/// options that are switched on.
fn options(reader: &mut TokenReader<'_>, statement: &str, known: &[&'static str]) -> Result<Vec<&'static str>, SqlError> {
    if !is(reader.next(), &Token::LParen) {
        return Ok(vec![]);
    }
    let enabled = reader.in_parentheses(|reader| {
        let written = reader.ident()?;
        let refused = |message: String| SqlError::syntax(message).at_span(written.span);
        let name = fold(&written);
        let name =
            *known.iter().find(|known| **known == name).ok_or_else(|| refused(format!("unrecognized {statement} option \"{name}\"")))?;
        if name == "tablespace" {
            return tablespace(reader).map(|()| None);
        }
        let has_value = !is(reader.next(), &Token::Comma) && !is(reader.next(), &Token::RParen);
        let value = if has_value { option_value(reader)? } else { "true".into() };
        match name {
            "parallel" if matches!(value.parse::<u16>(), Ok(0..=1024)) => Ok(None),
            "parallel" => Err(refused("parallel workers for vacuum must be between 0 and 1024".into())),
            "buffer_usage_limit" if value.starts_with(|c: char| c.is_ascii_digit()) => Ok(None),
            "buffer_usage_limit" => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "BUFFER_USAGE_LIMIT option must be a size")),
            "index_cleanup" if value.eq_ignore_ascii_case("auto") => Ok(None),
            _ => {
                parse_boolean(&value).map(|is_on| is_on.then_some(name)).ok_or_else(|| refused(format!("{name} requires a Boolean value")))
            }
        }
    })?;
    Ok(enabled.into_iter().flatten().collect())
}
