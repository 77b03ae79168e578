//! VACUUM, ANALYZE, REINDEX and CLUSTER. Their options make no difference here.

use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::SqlError;
use crate::syntax::reader::Reader;
use crate::syntax::words::is;

/// VACUUM or ANALYZE
#[derive(Clone, Debug)]
pub(crate) struct Vacuum {
    /// Which of the two.
    pub(crate) tag: &'static str,
    /// With the columns that are named of each.
    pub(crate) tables: Vec<(ObjectName, Vec<Ident>)>,
}

pub(crate) const VACUUM: &str = "VACUUM";

/// CLUSTER of a table, by an index; of all of them without one.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) table: Option<ObjectName>,
    pub(crate) index: Option<Ident>,
}

/// REINDEX
#[derive(Clone, Debug)]
pub(crate) struct Reindex {
    pub(crate) what: Reindexed,
    pub(crate) is_concurrent: bool,
    pub(crate) name: ObjectName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reindexed {
    Index,
    Table,
    Schema,
    Database,
}

impl Reindex {
    /// What cannot be a part of a transaction.
    pub(crate) fn alone(&self) -> Option<&'static str> {
        match self.what {
            _ if self.is_concurrent => Some("REINDEX CONCURRENTLY"),
            Reindexed::Schema => Some("REINDEX SCHEMA"),
            Reindexed::Database => Some("REINDEX DATABASE"),
            Reindexed::Index | Reindexed::Table => None,
        }
    }
}

/// `VACUUM (VERBOSE) ANALYZE t (a, b), u`, from its first word.
pub(super) fn vacuum(reader: &mut Reader<'_>) -> Result<Vacuum, SqlError> {
    let tag = if reader.is(VACUUM) { VACUUM } else { "ANALYZE" };
    reader.at += 1;
    skip_options(reader)?;
    while ["FULL", "FREEZE", "VERBOSE", "ANALYZE", "ANALYSE", "TABLE"].iter().any(|option| reader.word(option)) {}
    let table = |reader: &mut Reader<'_>| {
        let name = reader.name()?;
        Ok((name, if is(reader.next(), &Token::LParen) { reader.in_parentheses(Reader::ident)? } else { vec![] }))
    };
    Ok(Vacuum { tag, tables: if reader.next().is_some() { reader.list(table)? } else { vec![] } })
}

/// `REINDEX (VERBOSE) TABLE CONCURRENTLY t`
pub(super) fn reindex(reader: &mut Reader<'_>) -> Result<Reindex, SqlError> {
    const KINDS: [(&str, Reindexed); 5] = [
        ("INDEX", Reindexed::Index),
        ("TABLE", Reindexed::Table),
        ("SCHEMA", Reindexed::Schema),
        ("DATABASE", Reindexed::Database),
        ("SYSTEM", Reindexed::Database),
    ];
    skip_options(reader)?;
    let Some((word, what)) = KINDS.iter().find(|(word, _)| reader.is(word)) else { return reader.unexpected() };
    reader.word(word);
    let is_concurrent = reader.word("CONCURRENTLY");
    Ok(Reindex { what: *what, is_concurrent, name: reader.name()? })
}

/// `CLUSTER VERBOSE t USING i`, and the older `CLUSTER i ON t`.
pub(super) fn cluster(reader: &mut Reader<'_>) -> Result<Cluster, SqlError> {
    skip_options(reader)?;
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

/// `(VERBOSE, TABLESPACE x)`: how it is to be done.
fn skip_options(reader: &mut Reader<'_>) -> Result<(), SqlError> {
    if reader.next().is_some_and(|token| token.token == Token::LParen) {
        reader.in_parentheses(|reader| {
            while reader.next().is_some_and(|token| !matches!(token.token, Token::Comma | Token::RParen)) {
                reader.at += 1;
            }
            Ok(())
        })?;
    }
    Ok(())
}
