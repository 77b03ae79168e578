//! CREATE, ALTER, DROP and COMMENT ON PUBLICATION.

use quire_error::SqlError;
use sqlparser::ast::{Expr, ObjectName};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::{fold, split};
use crate::statements::access::RoleName;
use crate::statements::reader::{TokenReader, text};
use crate::words::closing_parenthesis;

#[derive(Clone, Debug)]
pub enum PublicationStatement {
    Create { name: String, all_tables: bool, members: Members, options: Options },
    Alter { name: String, action: PublicationAction },
    Comment { name: String, text: Option<String> },
    Drop { names: Vec<String>, if_exists: bool },
}

/// The options of a publication: each name, with its value if it has one.
pub type Options = Vec<(String, Option<String>)>;

#[derive(Clone, Debug)]
pub enum PublicationAction {
    Add(Members),
    Set(Members),
    Drop(Members),
    Options(Options),
    OwnerTo(RoleName),
    RenameTo(String),
}

/// The tables and schemas that a statement names.
#[derive(Clone, Debug, Default)]
pub struct Members {
    pub tables: Vec<MemberTable>,
    /// The names after TABLES IN SCHEMA; `None` for CURRENT_SCHEMA.
    pub schemas: Vec<Option<String>>,
}

#[derive(Clone, Debug)]
pub struct MemberTable {
    pub name: ObjectName,
    /// Whether ONLY leaves out the tables that inherit from this one.
    pub is_only: bool,
    pub columns: Option<Vec<String>>,
    pub filter: Option<Expr>,
}

impl PublicationStatement {
    /// Returns the statement's command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            PublicationStatement::Create { .. } => "CREATE PUBLICATION",
            PublicationStatement::Alter { .. } => "ALTER PUBLICATION",
            PublicationStatement::Comment { .. } => "COMMENT",
            PublicationStatement::Drop { .. } => "DROP PUBLICATION",
        }
    }

    /// Returns the tables that the statement names.
    pub fn tables(&self) -> &[MemberTable] {
        use PublicationAction::{Add, Drop, Set};
        match self {
            PublicationStatement::Create { members, .. }
            | PublicationStatement::Alter { action: Add(members) | Set(members) | Drop(members), .. } => &members.tables,
            _ => &[],
        }
    }
}

/// Parses a statement about publications. Returns `None` for other statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<PublicationStatement>, SqlError> {
    let reader = &mut TokenReader { tokens, at: 0 };
    let statement = if reader.words(&["CREATE", "PUBLICATION"]) {
        let name = folded(reader)?;
        let all_tables = reader.words(&["FOR", "ALL", "TABLES"]);
        let members = if !all_tables && reader.word("FOR") { members(reader)? } else { Members::default() };
        let options = if reader.word("WITH") { reader.in_parentheses(option)? } else { vec![] };
        PublicationStatement::Create { name, all_tables, members, options }
    } else if reader.words(&["ALTER", "PUBLICATION"]) {
        PublicationStatement::Alter { name: folded(reader)?, action: action(reader)? }
    } else if reader.words(&["DROP", "PUBLICATION"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        let names = reader.list(folded)?;
        // Nothing depends on a publication.
        reader.is_cascade();
        PublicationStatement::Drop { names, if_exists }
    } else if reader.words(&["COMMENT", "ON", "PUBLICATION"]) {
        let name = folded(reader)?;
        reader.expect(&["IS"])?;
        PublicationStatement::Comment { name, text: if reader.word("NULL") { None } else { Some(reader.string()?) } }
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(statement))
}

fn folded(reader: &mut TokenReader<'_>) -> Result<String, SqlError> {
    reader.ident().map(|name| fold(&name))
}

fn is_at_parenthesis(reader: &TokenReader<'_>) -> bool {
    reader.next().is_some_and(|token| token.token == Token::LParen)
}

fn action(reader: &mut TokenReader<'_>) -> Result<PublicationAction, SqlError> {
    Ok(if reader.word("ADD") {
        PublicationAction::Add(members(reader)?)
    } else if reader.word("DROP") {
        PublicationAction::Drop(members(reader)?)
    } else if reader.words(&["OWNER", "TO"]) {
        PublicationAction::OwnerTo(reader.role()?)
    } else if reader.words(&["RENAME", "TO"]) {
        PublicationAction::RenameTo(folded(reader)?)
    } else {
        reader.expect(&["SET"])?;
        match is_at_parenthesis(reader) {
            true => PublicationAction::Options(reader.in_parentheses(option)?),
            false => PublicationAction::Set(members(reader)?),
        }
    })
}

fn option(reader: &mut TokenReader<'_>) -> Result<(String, Option<String>), SqlError> {
    let name = folded(reader)?;
    if !reader.sign(&Token::Eq) {
        return Ok((name, None));
    }
    let value = match reader.next().map(|token| &token.token) {
        Some(Token::Word(_)) => return Ok((name, Some(folded(reader)?))),
        Some(Token::Number(digits, _)) => digits.clone(),
        other => match other.and_then(text) {
            Some(value) => value.to_string(),
            None => return reader.unexpected(),
        },
    };
    reader.at += 1;
    Ok((name, Some(value)))
}

/// Parses a list of tables and schemas. An item without TABLE or TABLES IN SCHEMA is of the same kind as the item before it.
fn members(reader: &mut TokenReader<'_>) -> Result<Members, SqlError> {
    let (mut members, mut is_schema) = (Members::default(), None);
    loop {
        if reader.word("TABLE") {
            is_schema = Some(false);
        } else if reader.words(&["TABLES", "IN", "SCHEMA"]) {
            is_schema = Some(true);
        }
        let table = if reader.word("CURRENT_SCHEMA") { None } else { Some(table(reader)?) };
        match (is_schema, table) {
            (None, _) => {
                return Err(SqlError::syntax("invalid publication object list")
                    .with_detail("One of TABLE or TABLES IN SCHEMA must be specified before a standalone table or schema name."));
            }
            (Some(false), table) => members.tables.push(table.ok_or_else(|| SqlError::syntax("invalid table name"))?),
            (Some(true), schema) => members.schemas.push(schema.as_ref().map(schema_name).transpose()?),
        }
        if !reader.sign(&Token::Comma) {
            return Ok(members);
        }
    }
}

fn table(reader: &mut TokenReader<'_>) -> Result<MemberTable, SqlError> {
    let is_only = reader.word("ONLY");
    let is_enclosed = is_only && reader.sign(&Token::LParen);
    let name = reader.name()?;
    if is_enclosed && !reader.sign(&Token::RParen) {
        return reader.unexpected();
    }
    if !is_only {
        reader.sign(&Token::Mul);
    }
    let columns = if is_at_parenthesis(reader) { Some(reader.in_parentheses(folded)?) } else { None };
    let filter = if reader.word("WHERE") { Some(condition(reader)?) } else { None };
    Ok(MemberTable { name, is_only, columns, filter })
}

/// Parses an expression in parentheses.
fn condition(reader: &mut TokenReader<'_>) -> Result<Expr, SqlError> {
    let Some(end) = closing_parenthesis(reader.tokens, reader.at).filter(|_| is_at_parenthesis(reader)) else {
        return reader.unexpected();
    };
    let condition = TokenReader { tokens: &reader.tokens[..end], at: reader.at + 1 }.expression()?;
    reader.at = end + 1;
    Ok(condition)
}

/// Returns the name of an item that stands in a list of schemas.
fn schema_name(item: &MemberTable) -> Result<String, SqlError> {
    match split(&item.name)? {
        _ if item.filter.is_some() => Err(SqlError::syntax("WHERE clause not allowed for schema")),
        _ if item.columns.is_some() => Err(SqlError::syntax("column specification not allowed for schema")),
        (None, name) if !item.is_only => Ok(name),
        _ => Err(SqlError::syntax("invalid schema name")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::statements::{Command, PgStatement};

    fn parsed(sql: &str) -> Result<PublicationStatement, SqlError> {
        let Command::Pg(statement) = crate::parse::split(&Arc::<str>::from(sql).into())?.remove(0).command else { panic!("{sql}") };
        let PgStatement::Publication(statement) = statement.as_ref() else { panic!("{sql}") };
        Ok(statement.as_ref().clone())
    }

    #[test]
    fn an_item_is_of_the_kind_of_the_item_before_it() {
        let sql = "CREATE PUBLICATION P FOR TABLE ONLY (a) (X, \"Y\") WHERE ((x) > 1), s.b *, TABLES IN SCHEMA s, CURRENT_SCHEMA, TABLE c \
                   WITH (publish = 'insert', publish_via_partition_root, other = ON)";
        let Ok(PublicationStatement::Create { name, all_tables: false, members, options }) = parsed(sql) else { panic!("{sql}") };
        assert_eq!(name, "p");
        let tables: Vec<_> = members.tables.iter().map(|table| (table.name.to_string(), table.is_only)).collect();
        assert_eq!(tables, [("a".to_string(), true), ("s.b".to_string(), false), ("c".to_string(), false)]);
        assert_eq!(members.tables[0].columns, Some(vec!["x".to_string(), "Y".to_string()]));
        assert_eq!(members.tables[0].filter.as_ref().map(Expr::to_string).as_deref(), Some("(x) > 1"));
        assert_eq!(members.schemas, [Some("s".to_string()), None]);
        assert_eq!(options.iter().map(|(_, value)| value.as_deref()).collect::<Vec<_>>(), [Some("insert"), None, Some("on")]);
    }

    #[test]
    fn malformed_lists_are_syntax_errors() {
        for (list, message) in [
            ("a", "invalid publication object list"),
            ("TABLE a, CURRENT_SCHEMA", "invalid table name"),
            ("TABLES IN SCHEMA a, b.c", "invalid schema name"),
            ("TABLES IN SCHEMA a, b WHERE (true)", "WHERE clause not allowed for schema"),
            ("TABLES IN SCHEMA a, b (c)", "column specification not allowed for schema"),
            ("TABLE a WHERE b", "syntax error at or near \"b\""),
            ("TABLE a ()", "syntax error at or near \")\""),
            ("TABLE a,", "syntax error at end of input"),
        ] {
            let error = parsed(&format!("ALTER PUBLICATION p ADD {list}")).expect_err(list);
            assert_eq!((error.code, error.message.as_str()), ("42601", message));
        }
    }
}
