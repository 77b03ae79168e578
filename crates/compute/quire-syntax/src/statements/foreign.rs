//! Parses the statements about servers and foreign tables. ALTER FOREIGN TABLE is an ALTER TABLE, and OWNER TO is in `access_parser`.

use quire_error::{SqlError, sqlstate};
use sqlparser::ast::{AlterTableOperation, CreateTable, Ident, ObjectName, Statement};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::fold;
use crate::rewrite;
use crate::statements::alter_table::{self, ExtendedAlterAction, ExtendedAlterTable};
use crate::statements::exclusions;
use crate::statements::generic_options::{self, ColumnOptions, OptionChange};
use crate::statements::reader::TokenReader;
use crate::tokens::names;
use crate::words::{closing_parenthesis, is, is_word, split_at_commas};

/// A parsed statement about servers or foreign tables.
#[derive(Clone, Debug)]
pub enum ForeignStatement {
    CreateServer(CreateServer),
    AlterServer { name: String, action: ServerAction },
    DropServers { names: Vec<String>, if_exists: bool, cascade: bool },
    CreateTable(Box<CreateForeignTable>),
    DropTables { names: Vec<ObjectName>, if_exists: bool, cascade: bool },
    Import(ImportSchema),
}

impl ForeignStatement {
    /// Returns the statement's command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            ForeignStatement::CreateServer(_) => "CREATE SERVER",
            ForeignStatement::AlterServer { .. } => "ALTER SERVER",
            ForeignStatement::DropServers { .. } => "DROP SERVER",
            ForeignStatement::CreateTable(_) => "CREATE FOREIGN TABLE",
            ForeignStatement::DropTables { .. } => "DROP FOREIGN TABLE",
            ForeignStatement::Import(_) => "IMPORT FOREIGN SCHEMA",
        }
    }
}

#[derive(Clone, Debug)]
pub struct CreateServer {
    pub name: String,
    pub if_not_exists: bool,
    pub server_type: Option<String>,
    pub version: Option<String>,
    pub wrapper: String,
    pub options: Vec<OptionChange>,
}

/// An action of ALTER SERVER other than OWNER TO.
#[derive(Clone, Debug)]
pub enum ServerAction {
    RenameTo(String),
    /// `version` is `None` without a VERSION clause, and `Some(None)` for VERSION NULL.
    Change {
        version: Option<Option<String>>,
        options: Vec<OptionChange>,
    },
}

#[derive(Clone, Debug)]
pub struct CreateForeignTable {
    pub name: ObjectName,
    pub if_not_exists: bool,
    /// The columns and constraints in the form of a CREATE TABLE. `None` if the statement has none, so that the files decide.
    pub declared: Option<CreateTable>,
    pub column_options: Vec<ColumnOptions>,
    pub server: String,
    pub options: Vec<OptionChange>,
}

/// A parsed IMPORT FOREIGN SCHEMA statement.
#[derive(Clone, Debug)]
pub struct ImportSchema {
    pub remote_schema: String,
    /// Whether `listed` follows LIMIT TO. Otherwise it has the tables after EXCEPT, if any.
    pub is_limited: bool,
    pub listed: Vec<String>,
    pub server: String,
    pub local_schema: String,
    pub options: Vec<OptionChange>,
}

impl ImportSchema {
    /// Whether the statement imports a table, which it may list by any of these names.
    pub fn takes(&self, names: &[&str]) -> bool {
        self.listed.iter().any(|listed| names.contains(&listed.as_str())) == self.is_limited
    }
}

/// Parses a statement about servers or foreign tables, except ALTER FOREIGN TABLE. Returns `None` for other statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<ForeignStatement>, SqlError> {
    let mut reader = TokenReader { tokens, at: 0 };
    let statement = if reader.words(&["CREATE", "SERVER"]) {
        ForeignStatement::CreateServer(create_server(&mut reader)?)
    } else if reader.words(&["ALTER", "SERVER"]) {
        ForeignStatement::AlterServer { name: folded_name(&mut reader)?, action: alter_server(&mut reader)? }
    } else if reader.words(&["DROP", "SERVER"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        ForeignStatement::DropServers { names: reader.list(folded_name)?, if_exists, cascade: reader.is_cascade() }
    } else if reader.words(&["CREATE", "FOREIGN", "TABLE"]) {
        ForeignStatement::CreateTable(Box::new(create_table(&mut reader)?))
    } else if reader.words(&["DROP", "FOREIGN", "TABLE"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        ForeignStatement::DropTables { names: reader.list(TokenReader::name)?, if_exists, cascade: reader.is_cascade() }
    } else if reader.words(&["IMPORT", "FOREIGN", "SCHEMA"]) {
        ForeignStatement::Import(import_schema(&mut reader)?)
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(statement))
}

/// Parses ALTER FOREIGN TABLE. Returns `None` for other statements.
pub(crate) fn parse_alter_table(tokens: &[TokenWithSpan]) -> Result<Option<ExtendedAlterTable>, SqlError> {
    let mut reader = TokenReader { tokens, at: 0 };
    if !reader.words(&["ALTER", "FOREIGN", "TABLE"]) {
        return Ok(None);
    }
    let plain = without_foreign(tokens);
    let alter = match alter_table::parse(&mut TokenReader { tokens: &plain, at: 2 })? {
        Some(alter) => alter,
        None => ExtendedAlterTable { known: alter_table::parse_known_actions(plain)?, further: vec![], is_foreign: true },
    };
    Ok(Some(ExtendedAlterTable { is_foreign: true, ..alter }))
}

/// Fails unless a foreign table can take all actions of an ALTER TABLE: with 42809, or with 0A000 where PostgreSQL allows the action.
pub fn check_actions(table: &str, operations: &[AlterTableOperation], further: &[ExtendedAlterAction]) -> Result<(), SqlError> {
    use AlterTableOperation as Known;
    use ExtendedAlterAction as Further;
    if further.iter().any(|action| matches!(action, Further::Place(_))) {
        return Err(no_inheritance());
    }
    let suits = |action: &Known| {
        matches!(action, Known::RenameTable { .. } | Known::RenameColumn { .. } | Known::RenameConstraint { .. } | Known::OwnerTo { .. })
            || matches!(action, Known::AddColumn { .. } | Known::DropColumn { .. } | Known::AlterColumn { .. })
            || matches!(action, Known::AddConstraint { .. } | Known::DropConstraint { .. } | Known::ValidateConstraint { .. })
    };
    let suits_further = |action: &Further| {
        matches!(action, Further::Options { .. } | Further::NewColumnOptions(_) | Further::SetSchema(_) | Further::Exclude(_))
            || matches!(action, Further::Storage { column: Some(_) })
    };
    if operations.iter().all(suits) && further.iter().all(suits_further) {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("ALTER action cannot be performed on relation \"{table}\""))
        .with_detail("This operation is not supported for foreign tables."))
}

/// Returns the error 0A000 for a foreign table as a parent, a child or a partition.
pub fn no_inheritance() -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "inheritance and partitions are not supported on foreign tables")
        .with_hint("A view with UNION ALL combines a foreign table with other tables.")
}

/// Removes a statement's second word, FOREIGN, and marks the names of the statement about a table that remains.
fn without_foreign(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut plain = [&tokens[..1], &tokens[2..]].concat();
    names::rewrite(&mut plain);
    plain
}

fn folded_name(reader: &mut TokenReader<'_>) -> Result<String, SqlError> {
    reader.ident().map(|name: Ident| fold(&name))
}

/// Parses `VERSION 'text'` or `VERSION NULL`, if it comes next.
fn version(reader: &mut TokenReader<'_>) -> Result<Option<Option<String>>, SqlError> {
    if !reader.word("VERSION") {
        return Ok(None);
    }
    Ok(Some(if reader.word("NULL") { None } else { Some(reader.string()?) }))
}

fn create_server(reader: &mut TokenReader<'_>) -> Result<CreateServer, SqlError> {
    let if_not_exists = reader.words(&["IF", "NOT", "EXISTS"]);
    let name = folded_name(reader)?;
    let server_type = if reader.word("TYPE") { Some(reader.string()?) } else { None };
    let version = version(reader)?.flatten();
    reader.expect(&["FOREIGN", "DATA", "WRAPPER"])?;
    let wrapper = folded_name(reader)?;
    Ok(CreateServer { name, if_not_exists, server_type, version, wrapper, options: generic_options::parse_options(reader)? })
}

fn alter_server(reader: &mut TokenReader<'_>) -> Result<ServerAction, SqlError> {
    if reader.words(&["RENAME", "TO"]) {
        return folded_name(reader).map(ServerAction::RenameTo);
    }
    let version = version(reader)?;
    if reader.word("OPTIONS") {
        return Ok(ServerAction::Change { version, options: generic_options::parse_changes(reader)? });
    }
    if version.is_some() { Ok(ServerAction::Change { version, options: vec![] }) } else { reader.unexpected() }
}

fn create_table(reader: &mut TokenReader<'_>) -> Result<CreateForeignTable, SqlError> {
    let if_not_exists = reader.words(&["IF", "NOT", "EXISTS"]);
    let name = reader.name()?;
    let mut column_options = vec![];
    let mut declared = None;
    if is(reader.next(), &Token::LParen) {
        let open = reader.at;
        let close = closing_parenthesis(reader.tokens, open).ok_or_else(|| SqlError::syntax("syntax error at end of input"))?;
        if close > open + 1 {
            declared = Some(table_elements(&reader.tokens[..=close], open, &mut column_options)?);
        }
        reader.at = close + 1;
    }
    if is_word(reader.next(), "INHERITS") || is_word(reader.next(), "PARTITION") {
        return Err(no_inheritance());
    }
    reader.expect(&["SERVER"])?;
    let server = folded_name(reader)?;
    Ok(CreateForeignTable { name, if_not_exists, declared, column_options, server, options: generic_options::parse_options(reader)? })
}

/// Parses CREATE FOREIGN TABLE up to the end of its columns, whose list opens at the token `open`, as a CREATE TABLE. Moves the columns'
/// OPTIONS clauses to `options`.
fn table_elements(tokens: &[TokenWithSpan], open: usize, options: &mut Vec<ColumnOptions>) -> Result<CreateTable, SqlError> {
    let close = tokens.len() - 1;
    let mut elements = vec![];
    for element in split_at_commas(&tokens[open + 1..close]) {
        let mut element = element.to_vec();
        options.extend(generic_options::take_from_column(&mut element, 0)?);
        elements.push(element);
    }
    let elements: Vec<TokenWithSpan> = elements.join(&TokenWithSpan::wrap(Token::Comma));
    let plain = without_foreign(&[&tokens[..=open], elements.as_slice(), &tokens[close..]].concat());
    if exclusions::create_table(&plain)?.is_some() {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "exclusion constraints are not supported on foreign tables"));
    }
    match rewrite::parsed(plain)? {
        Statement::CreateTable(create) => Ok(create),
        _ => Err(SqlError::internal("a CREATE FOREIGN TABLE was read as something else")),
    }
}

fn import_schema(reader: &mut TokenReader<'_>) -> Result<ImportSchema, SqlError> {
    let remote_schema = folded_name(reader)?;
    let is_limited = reader.words(&["LIMIT", "TO"]);
    let listed = if is_limited || reader.word("EXCEPT") { reader.in_parentheses(folded_name)? } else { vec![] };
    reader.expect(&["FROM", "SERVER"])?;
    let server = folded_name(reader)?;
    reader.expect(&["INTO"])?;
    let local_schema = folded_name(reader)?;
    Ok(ImportSchema { remote_schema, is_limited, listed, server, local_schema, options: generic_options::parse_options(reader)? })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{ForeignStatement, ServerAction};
    use crate::parse::split;
    use crate::statements::alter_table::ExtendedAlterAction;
    use crate::statements::{Command, PgStatement};

    fn parsed(sql: &str) -> Result<PgStatement, String> {
        match split(&Arc::<str>::from(sql).into()).map(|mut parsed| parsed.remove(0).command) {
            Ok(Command::Pg(statement)) => Ok(PgStatement::clone(&statement)),
            Ok(Command::Sql(statement)) => Err(statement.to_string()),
            Err(error) => Err(format!("{} {}", error.code, error.message)),
        }
    }

    fn foreign(sql: &str) -> ForeignStatement {
        let Ok(PgStatement::Foreign(statement)) = parsed(sql) else { panic!("{sql}: {:?}", parsed(sql)) };
        statement
    }

    #[test]
    fn servers_have_all_their_clauses() {
        let sql = "CREATE SERVER IF NOT EXISTS Sales TYPE 't' VERSION '2' FOREIGN DATA WRAPPER lake OPTIONS (location 'a')";
        let ForeignStatement::CreateServer(create) = foreign(sql) else { panic!("it creates a server") };
        assert_eq!([create.name, create.wrapper], ["sales", "lake"]);
        assert_eq!([create.server_type.as_deref(), create.version.as_deref()], [Some("t"), Some("2")]);
        let altered = foreign("ALTER SERVER s VERSION NULL");
        assert!(matches!(altered, ForeignStatement::AlterServer { action: ServerAction::Change { version: Some(None), .. }, .. }));
        assert_eq!(parsed("ALTER SERVER s").expect_err("it has no action"), "42601 syntax error at end of input");
    }

    #[test]
    fn columns_are_declared_or_left_to_the_files() {
        let sql = "CREATE FOREIGN TABLE s.t (a int OPTIONS (column_name 'A') NOT NULL, b text) SERVER x OPTIONS (path 'p')";
        let ForeignStatement::CreateTable(create) = foreign(sql) else { panic!("it creates a table") };
        assert_eq!(create.declared.expect("it has columns").to_string(), "CREATE TABLE s.t (a INT NOT NULL, b TEXT)");
        assert_eq!(create.column_options[0].column.value, "a");
        for sql in ["CREATE FOREIGN TABLE t () SERVER x", "CREATE FOREIGN TABLE t SERVER x"] {
            assert!(matches!(foreign(sql), ForeignStatement::CreateTable(create) if create.declared.is_none()), "{sql}");
        }
        for sql in ["CREATE FOREIGN TABLE t PARTITION OF p DEFAULT SERVER x", "CREATE FOREIGN TABLE t (EXCLUDE (a WITH =)) SERVER x"] {
            assert!(parsed(sql).expect_err(sql).starts_with("0A000"), "{sql}");
        }
    }

    #[test]
    fn alter_foreign_table_is_an_alter_table() {
        let sql = "ALTER FOREIGN TABLE ONLY t ADD COLUMN b int OPTIONS (field_id '2'), ALTER a OPTIONS (DROP x), OPTIONS (SET path 'p')";
        let Ok(PgStatement::AlterTable(alter)) = parsed(sql) else { panic!("{:?}", parsed(sql)) };
        assert!(alter.is_foreign);
        assert_eq!(alter.known.to_string(), "ALTER TABLE ONLY t ADD COLUMN b INT");
        assert!(matches!(
            alter.further.as_slice(),
            [
                ExtendedAlterAction::NewColumnOptions(_),
                ExtendedAlterAction::Options { column: Some(_), .. },
                ExtendedAlterAction::Options { column: None, .. }
            ]
        ));
        assert!(matches!(parsed("ALTER FOREIGN TABLE t RENAME a TO b"), Ok(PgStatement::AlterTable(alter)) if alter.is_foreign));
    }

    #[test]
    fn an_import_takes_the_listed_tables_or_the_others() {
        let takes = |clause: &str| match foreign(&format!("IMPORT FOREIGN SCHEMA web {clause} FROM SERVER s INTO ext")) {
            ForeignStatement::Import(import) => ["a", "b"].map(|name| import.takes(&[name])),
            other => panic!("{other:?}"),
        };
        assert_eq!([takes(""), takes("LIMIT TO (A)"), takes("EXCEPT (a, c)")], [[true, true], [true, false], [false, true]]);
    }
}
