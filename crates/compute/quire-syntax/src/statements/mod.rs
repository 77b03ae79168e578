//! Syntax trees and parsers for the statements that sqlparser lacks or parses only in part.

pub mod absent_objects;
pub mod access;
pub(crate) mod access_parser;
pub mod alter_table;
pub mod copy;
pub mod event_triggers;
pub mod exclusions;
pub mod extensions;
pub mod foreign;
pub mod generic_options;
pub mod maintenance;
pub mod publications;
pub(crate) mod reader;
pub mod routine_parser;
pub mod routines;
pub mod sequence_options;
pub(crate) mod storage_clauses;
pub mod text_objects;
pub mod triggers;
pub mod user_types;

use std::sync::Arc;

use quire_error::SqlError;
use sqlparser::ast::{Expr, FetchDirection, Ident, ObjectName, Statement};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::DIALECT;
use crate::errors::AtSpan;
use crate::identifiers::fold;
use crate::rewrite;
use crate::statements::absent_objects::DropAbsent;
use crate::statements::access::{AccessStatement, RoleSetting};
use crate::statements::alter_table::ExtendedAlterTable;
use crate::statements::copy::CopyStatement;
use crate::statements::event_triggers::EventTriggerStatement;
use crate::statements::exclusions::CreateTableWithExclusions;
use crate::statements::extensions::ExtensionStatement;
use crate::statements::foreign::ForeignStatement;
use crate::statements::maintenance::{Cluster, Reindex, VACUUM, Vacuum};
use crate::statements::publications::PublicationStatement;
use crate::statements::reader::{TokenReader, text};
use crate::statements::routines::{RoutineName, RoutineStatement};
use crate::statements::sequence_options::SequenceStatement;
use crate::statements::text_objects::TextStatement;
use crate::statements::triggers::TriggerStatement;
use crate::statements::user_types::{CreateDomain, DomainAction, TypeAction};
use crate::words::{is_word, word};

/// A parsed statement, from either sqlparser or Quire's own parsers.
#[derive(Clone, Debug)]
pub enum Command {
    /// A statement that sqlparser parsed.
    Sql(Box<Statement>),
    /// A statement from Quire's own parsers.
    Pg(Arc<PgStatement>),
}

impl Command {
    /// Returns sqlparser's syntax tree, or `None` for a statement that Quire parses itself.
    pub fn sql(&self) -> Option<&Statement> {
        match self {
            Command::Sql(statement) => Some(statement),
            Command::Pg(_) => None,
        }
    }
}

/// A statement that sqlparser lacks or parses only in part, as Quire's own parsers read it.
#[derive(Clone, Debug)]
pub enum PgStatement {
    /// A statement about roles, privileges or ownership.
    Access(AccessStatement),
    /// A statement about functions, procedures or aggregates.
    Routine(RoutineStatement),
    Trigger(TriggerStatement),
    EventTrigger(Box<EventTriggerStatement>),
    /// COMMENT ON an object. Without a text, the comment is removed.
    Comment {
        on: CommentObject,
        text: Option<String>,
    },
    CreateDatabase(CreateDatabase),
    RewindDatabase {
        name: Ident,
        point: String,
    },
    Clone(CloneTable),
    Undrop(ObjectName),
    /// CREATE SCHEMA with nested statements that create its objects.
    CreateSchema(Box<CreateSchemaWithElements>),
    /// ALTER SCHEMA … RENAME TO
    RenameSchema {
        name: Ident,
        to: Ident,
    },
    AlterDatabase {
        name: Ident,
        action: DatabaseAction,
    },
    DropDatabase(DropDatabase),
    DropAbsent(DropAbsent),
    Copy(Box<CopyStatement>),
    CreateSequence(SequenceStatement),
    AlterSequence(SequenceStatement),
    Refresh(Refresh),
    AlterView(AlterView),
    /// CREATE TABLE with EXCLUDE constraints, which Quire parses itself.
    CreateTable(Box<CreateTableWithExclusions>),
    /// ALTER TABLE with actions that Quire parses itself, or ALTER FOREIGN TABLE.
    AlterTable(Box<ExtendedAlterTable>),
    CreateDomain(Box<CreateDomain>),
    AlterDomain {
        name: ObjectName,
        action: DomainAction,
    },
    /// DROP DOMAIN, for which sqlparser takes only one name.
    DropDomains {
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
    },
    AlterType {
        name: ObjectName,
        action: TypeAction,
    },
    DropIndexes(DropIndexes),
    AlterIndex {
        name: ObjectName,
        if_exists: bool,
        action: IndexAction,
    },
    /// MOVE, which repositions a cursor without returning rows.
    Move {
        cursor: Ident,
        direction: FetchDirection,
    },
    /// ALTER INDEX … ATTACH PARTITION
    AttachIndex {
        index: ObjectName,
        partition: ObjectName,
    },
    /// SET CONSTRAINTS. Without names it applies to ALL.
    SetConstraints {
        names: Option<Vec<ObjectName>>,
        deferred: bool,
    },
    /// PREPARE TRANSACTION, COMMIT PREPARED or ROLLBACK PREPARED.
    TwoPhase {
        step: TwoPhase,
        name: String,
    },
    Checkpoint,
    Do(DoBlock),
    Reindex(Reindex),
    Cluster(Cluster),
    Vacuum(Vacuum),
    Extension(ExtensionStatement),
    TextObject(Box<TextStatement>),
    Publication(Box<PublicationStatement>),
    /// A statement about servers or foreign tables.
    Foreign(ForeignStatement),
}

impl PgStatement {
    /// Returns the statement's name if it cannot run inside a transaction block.
    pub fn non_transactional_name(&self) -> Option<&'static str> {
        match self {
            PgStatement::CreateDatabase(_) => Some("CREATE DATABASE"),
            PgStatement::DropDatabase(_) => Some("DROP DATABASE"),
            PgStatement::RewindDatabase { .. } => Some("REWIND DATABASE"),
            PgStatement::Clone(_) => Some("CREATE TABLE ... CLONE"),
            PgStatement::Undrop(_) => Some("UNDROP TABLE"),
            PgStatement::Cluster(Cluster { table: None, .. }) => Some("CLUSTER"),
            PgStatement::Vacuum(Vacuum { tag: VACUUM, .. }) => Some(VACUUM),
            PgStatement::Reindex(reindex) => reindex.non_transactional_name(),
            _ => None,
        }
    }
}

/// A parsed DO statement: an anonymous code block.
#[derive(Clone, Debug)]
pub struct DoBlock {
    /// The name after LANGUAGE, or `None` if the clause is missing.
    pub language: Option<String>,
    pub body: String,
    /// The line and column, from 1, at which the string constant with a DO block's body begins.
    pub place: (u64, u64),
}

/// A CREATE SCHEMA statement with nested statements, as in `CREATE SCHEMA s CREATE TABLE … GRANT …`.
#[derive(Clone, Debug)]
pub struct CreateSchemaWithElements {
    /// The CREATE SCHEMA statement without its nested statements.
    pub create: Command,
    pub elements: Vec<Command>,
}

#[derive(Clone, Debug)]
pub struct DropIndexes {
    pub names: Vec<ObjectName>,
    pub is_concurrent: bool,
    pub if_exists: bool,
    pub cascade: bool,
}

#[derive(Clone, Debug)]
pub enum IndexAction {
    RenameTo(Ident),
    /// SET (…) of storage parameters: each name, with its value if it has one.
    Set(Vec<(Ident, Option<String>)>),
    /// RESET (…) of the named storage parameters.
    Reset(Vec<Ident>),
    /// SET TABLESPACE or SET STATISTICS, which have no effect in Quire.
    Storage,
}

#[derive(Clone, Debug)]
pub struct CreateDatabase {
    pub name: Ident,
    pub options: Vec<(String, OptionValue)>,
}

impl CreateDatabase {
    /// Returns the value of an option of CREATE DATABASE, or `None` if the option is missing or DEFAULT.
    pub fn option(&self, wanted: &str) -> Option<String> {
        let value = self.options.iter().find(|(option, _)| option == wanted).map(|(_, value)| value.text());
        value.filter(|value| !value.eq_ignore_ascii_case("default"))
    }
}

/// A parsed CREATE TABLE … CLONE statement.
#[derive(Clone, Debug)]
pub struct CloneTable {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub source: ObjectName,
    pub as_of: Option<String>,
}

#[derive(Clone, Debug)]
pub struct DropDatabase {
    pub name: Ident,
    pub if_exists: bool,
    /// Whether WITH (FORCE) terminates the sessions that are connected to the database.
    pub force: bool,
}

/// An action of ALTER DATABASE other than OWNER TO.
#[derive(Clone, Debug)]
pub enum DatabaseAction {
    RenameTo(Ident),
    Options(Vec<(String, OptionValue)>),
    Setting(RoleSetting),
}

/// The value of an option in a statement: an identifier, or a string or number.
#[derive(Clone, Debug)]
pub enum OptionValue {
    Name(Ident),
    Text(String),
}

impl OptionValue {
    pub fn text(&self) -> String {
        match self {
            OptionValue::Name(name) => fold(name),
            OptionValue::Text(text) => text.clone(),
        }
    }

    /// Returns the option's value as an identifier. A string becomes a quoted identifier.
    pub fn ident(&self) -> Ident {
        match self {
            OptionValue::Name(name) => name.clone(),
            OptionValue::Text(text) => Ident::with_quote('"', text),
        }
    }
}

/// A parsed REFRESH MATERIALIZED VIEW statement.
#[derive(Clone, Debug)]
pub struct Refresh {
    pub view: ObjectName,
    pub is_concurrent: bool,
    /// False if the statement says WITH NO DATA.
    pub has_data: bool,
}

/// A parsed ALTER VIEW or ALTER MATERIALIZED VIEW statement.
#[derive(Clone, Debug)]
pub struct AlterView {
    pub is_materialized: bool,
    pub if_exists: bool,
    pub view: ObjectName,
    pub action: ViewAction,
}

#[derive(Clone, Debug)]
pub enum ViewAction {
    RenameTo(Ident),
    RenameColumn {
        column: Ident,
        to: Ident,
    },
    SetSchema(Ident),
    /// SET (…) of view options: each name, with its value if it has one.
    Set(Vec<(Ident, Option<String>)>),
    /// RESET (…) of the named view options.
    Reset(Vec<Ident>),
    /// ALTER COLUMN actions: each column with the expression of SET DEFAULT, or with none for DROP DEFAULT.
    Defaults(Vec<(Ident, Option<Expr>)>),
}

/// The object that a COMMENT ON statement applies to.
#[derive(Clone, Debug)]
pub enum CommentObject {
    Table(ObjectName),
    ForeignTable(ObjectName),
    View(ObjectName),
    MaterializedView(ObjectName),
    Sequence(ObjectName),
    Index(ObjectName),
    /// A type or a domain.
    Type(ObjectName),
    Column {
        relation: ObjectName,
        column: Ident,
    },
    Constraint {
        name: Ident,
        table: ObjectName,
    },
    DomainConstraint {
        name: Ident,
        domain: ObjectName,
    },
    Policy {
        name: Ident,
        table: ObjectName,
    },
    Schema(Ident),
    Database(Ident),
    Role(Ident),
    Extension(Ident),
    Server(Ident),
    Routine(RoutineName),
    Trigger {
        name: Ident,
        table: ObjectName,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TwoPhase {
    Prepare,
    Commit,
    Rollback,
}

/// Parses a statement that sqlparser lacks or parses only in part. Returns `None` for a statement that is left to sqlparser.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<PgStatement>, SqlError> {
    if let Some(routine) = routine_parser::parse(tokens)? {
        return Ok(Some(PgStatement::Routine(routine)));
    }
    if let Some(statement) = event_triggers::parse(tokens)? {
        return Ok(Some(PgStatement::EventTrigger(Box::new(statement))));
    }
    if let Some(trigger) = triggers::parse(tokens)? {
        return Ok(Some(PgStatement::Trigger(trigger)));
    }
    if let Some(statement) = text_objects::parse(tokens)? {
        return Ok(Some(PgStatement::TextObject(Box::new(statement))));
    }
    if let Some(statement) = publications::parse(tokens)? {
        return Ok(Some(PgStatement::Publication(Box::new(statement))));
    }
    if let Some(access) = access_parser::parse(tokens)? {
        return Ok(Some(PgStatement::Access(access)));
    }
    if let Some(statement) = foreign::parse(tokens)? {
        return Ok(Some(PgStatement::Foreign(statement)));
    }
    if let Some(alter) = foreign::parse_alter_table(tokens)? {
        return Ok(Some(PgStatement::AlterTable(Box::new(alter))));
    }
    if let Some(drop) = absent_objects::parse(tokens)? {
        return Ok(Some(PgStatement::DropAbsent(drop)));
    }
    let begins = |words: [&str; 2]| is_word(tokens.first(), words[0]) && is_word(tokens.get(1), words[1]);
    if begins(["CREATE", "RULE"]) || begins(["CREATE", "OR"]) && is_word(tokens.get(3), "RULE") {
        return Err(SqlError::unsupported("CREATE RULE").with_hint("Use a trigger: INSTEAD OF triggers do for views what rules do."));
    }
    let mut reader = TokenReader { tokens, at: 2 };
    let statement = if begins(["COMMENT", "ON"]) {
        comment(&mut reader)?
    } else if begins(["CREATE", "DATABASE"]) {
        let name = reader.ident()?;
        reader.word("WITH");
        PgStatement::CreateDatabase(CreateDatabase { name, options: database_options(&mut reader)? })
    } else if begins(["REWIND", "DATABASE"]) {
        let name = reader.ident()?;
        reader.expect(&["TO"])?;
        PgStatement::RewindDatabase { name, point: reader.string()? }
    } else if begins(["UNDROP", "TABLE"]) {
        PgStatement::Undrop(reader.name()?)
    } else if begins(["CREATE", "TABLE"])
        && let Some(clone) = clone_table(&mut reader)?
    {
        PgStatement::Clone(clone)
    } else if begins(["ALTER", "DATABASE"]) {
        PgStatement::AlterDatabase { name: reader.ident()?, action: alter_database(&mut reader)? }
    } else if begins(["ALTER", "SCHEMA"]) {
        let name = reader.ident()?;
        reader.expect(&["RENAME", "TO"])?;
        PgStatement::RenameSchema { name, to: reader.ident()? }
    } else if begins(["DROP", "DATABASE"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        let name = reader.ident()?;
        reader.word("WITH");
        let force = reader.next().is_some();
        if force {
            reader.in_parentheses(|reader| reader.expect(&["FORCE"]))?;
        }
        PgStatement::DropDatabase(DropDatabase { name, if_exists, force })
    } else if begins(["CREATE", "SEQUENCE"]) {
        return Ok(Some(PgStatement::CreateSequence(sequence(tokens)?)));
    } else if is_word(tokens.first(), "CREATE") && is_word(tokens.get(2), "SEQUENCE") {
        let is_temporary = ["TEMP", "TEMPORARY"].iter().any(|word| is_word(tokens.get(1), word));
        if !is_temporary && !is_word(tokens.get(1), "UNLOGGED") {
            return Ok(None);
        }
        return Ok(Some(PgStatement::CreateSequence(SequenceStatement { is_temporary, ..sequence(&tokens[1..])? })));
    } else if begins(["ALTER", "SEQUENCE"]) {
        return Ok(Some(PgStatement::AlterSequence(sequence(tokens)?)));
    } else if begins(["ALTER", "INDEX"]) && tokens.iter().any(|token| is_word(Some(token), "ATTACH")) {
        let index = reader.name()?;
        reader.expect(&["ATTACH", "PARTITION"])?;
        PgStatement::AttachIndex { index, partition: reader.name()? }
    } else if begins(["ALTER", "TABLE"]) {
        match alter_table::parse(&mut reader)? {
            Some(alter) => PgStatement::AlterTable(Box::new(alter)),
            None => return Ok(None),
        }
    } else if is_word(tokens.first(), "CREATE")
        && let Some(create) = exclusions::create_table(tokens)?
    {
        return Ok(Some(PgStatement::CreateTable(Box::new(create))));
    } else if begins(["CREATE", "DOMAIN"]) {
        PgStatement::CreateDomain(Box::new(user_types::create_domain(&mut reader)?))
    } else if begins(["ALTER", "DOMAIN"]) {
        PgStatement::AlterDomain { name: reader.name()?, action: user_types::alter_domain(&mut reader)? }
    } else if begins(["DROP", "DOMAIN"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        PgStatement::DropDomains { names: reader.list(TokenReader::name)?, if_exists, cascade: reader.is_cascade() }
    } else if begins(["ALTER", "TYPE"]) {
        let name = reader.name()?;
        match user_types::alter_type(&mut reader)? {
            Some(action) => PgStatement::AlterType { name, action },
            None => return Ok(None),
        }
    } else if begins(["DROP", "INDEX"]) {
        let (is_concurrent, if_exists) = (reader.word("CONCURRENTLY"), reader.words(&["IF", "EXISTS"]));
        let names = reader.list(TokenReader::name)?;
        PgStatement::DropIndexes(DropIndexes { names, is_concurrent, if_exists, cascade: reader.is_cascade() })
    } else if begins(["ALTER", "INDEX"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        PgStatement::AlterIndex { name: reader.name()?, if_exists, action: alter_index(&mut reader)? }
    } else if is_word(tokens.first(), "MOVE") {
        return move_cursor(tokens).map(Some);
    } else if begins(["REFRESH", "MATERIALIZED"]) {
        refresh(&mut reader)?
    } else if begins(["ALTER", "VIEW"]) || begins(["ALTER", "MATERIALIZED"]) {
        reader.at = 1;
        PgStatement::AlterView(alter_view(&mut reader)?)
    } else if begins(["SET", "CONSTRAINTS"]) && ["DEFERRED", "IMMEDIATE"].iter().any(|mode| is_word(tokens.last(), mode)) {
        let names = if reader.word("ALL") { None } else { Some(reader.list(TokenReader::name)?) };
        let deferred = reader.word("DEFERRED");
        if !deferred {
            reader.expect(&["IMMEDIATE"])?;
        }
        PgStatement::SetConstraints { names, deferred }
    } else if let Some(step) = two_phase(tokens) {
        PgStatement::TwoPhase { step, name: reader.string()? }
    } else if is_word(tokens.first(), "REINDEX") {
        reader.at = 1;
        PgStatement::Reindex(maintenance::reindex(&mut reader)?)
    } else if is_word(tokens.first(), "CLUSTER") {
        reader.at = 1;
        PgStatement::Cluster(maintenance::cluster(&mut reader)?)
    } else if ["VACUUM", "ANALYZE", "ANALYSE"].iter().any(|first| is_word(tokens.first(), first)) {
        reader.at = 0;
        PgStatement::Vacuum(maintenance::vacuum(&mut reader)?)
    } else if begins(["CREATE", "EXTENSION"]) {
        PgStatement::Extension(extensions::create(&mut reader)?)
    } else if begins(["ALTER", "EXTENSION"]) {
        PgStatement::Extension(extensions::alter(&mut reader)?)
    } else if is_word(tokens.first(), "COPY") {
        reader.at = 1;
        PgStatement::Copy(Box::new(copy::parse(&mut reader)?))
    } else if is_word(tokens.first(), "DO") {
        reader.at = 1;
        PgStatement::Do(do_block(&mut reader)?)
    } else if is_word(tokens.first(), "CHECKPOINT") {
        reader.at = 1;
        PgStatement::Checkpoint
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(statement))
}

/// Parses `[IF NOT EXISTS] a CLONE b [AS OF '…']` after CREATE TABLE. Returns `None` for any other CREATE TABLE.
fn clone_table(reader: &mut TokenReader<'_>) -> Result<Option<CloneTable>, SqlError> {
    let if_not_exists = reader.words(&["IF", "NOT", "EXISTS"]);
    let Some(name) = reader.name().ok().filter(|_| reader.word("CLONE")) else { return Ok(None) };
    let source = reader.name()?;
    Ok(Some(CloneTable { name, if_not_exists, source, as_of: reader.words(&["AS", "OF"]).then(|| reader.string()).transpose()? }))
}

/// Parses the rest of a DO statement: its LANGUAGE clause and its body, in either order.
fn do_block(reader: &mut TokenReader<'_>) -> Result<DoBlock, SqlError> {
    let (mut language, mut body) = (None, None);
    while let Some(token) = reader.next() {
        let start = token.span.start;
        let is_twice = match reader.word("LANGUAGE") {
            true => {
                let name =
                    if reader.next().is_some_and(|token| text(&token.token).is_some()) { reader.string()? } else { fold(&reader.ident()?) };
                language.replace(name.to_lowercase()).is_some()
            }
            false => body.replace((reader.string()?, (start.line, start.column))).is_some(),
        };
        if is_twice {
            return Err(SqlError::syntax("conflicting or redundant options").or_at_place(start.line, start.column));
        }
    }
    let (body, place) = body.ok_or_else(|| SqlError::syntax("no inline code specified"))?;
    Ok(DoBlock { language, body, place })
}

fn two_phase(tokens: &[TokenWithSpan]) -> Option<TwoPhase> {
    let begins = |words: [&str; 2]| is_word(tokens.first(), words[0]) && is_word(tokens.get(1), words[1]);
    if begins(["PREPARE", "TRANSACTION"]) && matches!(tokens.get(2)?.token, Token::SingleQuotedString(_)) {
        Some(TwoPhase::Prepare)
    } else if begins(["COMMIT", "PREPARED"]) {
        Some(TwoPhase::Commit)
    } else if begins(["ROLLBACK", "PREPARED"]) {
        Some(TwoPhase::Rollback)
    } else {
        None
    }
}

fn sequence(tokens: &[TokenWithSpan]) -> Result<SequenceStatement, SqlError> {
    sequence_options::parse(Parser::new(&DIALECT).with_tokens_with_locations(tokens[2..].to_vec()))
}

/// Parses MOVE, whose syntax after the keyword is that of FETCH.
fn move_cursor(tokens: &[TokenWithSpan]) -> Result<PgStatement, SqlError> {
    let fetch = [&[word(tokens[0].span, "FETCH")], &tokens[1..]].concat();
    match rewrite::parsed(fetch)? {
        Statement::Fetch { name, direction, into: None, .. } => Ok(PgStatement::Move { cursor: name, direction }),
        _ => Err(SqlError::syntax("syntax error at or near \"INTO\"")),
    }
}

/// Parses the rest of REFRESH MATERIALIZED VIEW from the keyword VIEW on.
fn refresh(reader: &mut TokenReader<'_>) -> Result<PgStatement, SqlError> {
    reader.expect(&["VIEW"])?;
    let is_concurrent = reader.word("CONCURRENTLY");
    let view = reader.name()?;
    let has_data = reader.words(&["WITH", "DATA"]) || !reader.words(&["WITH", "NO", "DATA"]);
    Ok(PgStatement::Refresh(Refresh { view, is_concurrent, has_data }))
}

fn alter_index(reader: &mut TokenReader<'_>) -> Result<IndexAction, SqlError> {
    Ok(if reader.words(&["RENAME", "TO"]) {
        IndexAction::RenameTo(reader.ident()?)
    } else if reader.words(&["SET", "TABLESPACE"]) {
        storage_clauses::tablespace(reader)?;
        IndexAction::Storage
    } else if reader.word("SET") {
        IndexAction::Set(reader.in_parentheses(option)?)
    } else if reader.word("RESET") {
        IndexAction::Reset(reader.in_parentheses(TokenReader::ident)?)
    } else {
        reader.expect(&["ALTER"])?;
        reader.word("COLUMN");
        value(reader)?;
        reader.expect(&["SET", "STATISTICS"])?;
        storage_clauses::statistics_target(reader)?;
        IndexAction::Storage
    })
}

fn alter_view(reader: &mut TokenReader<'_>) -> Result<AlterView, SqlError> {
    let is_materialized = reader.word("MATERIALIZED");
    reader.expect(&["VIEW"])?;
    let if_exists = reader.words(&["IF", "EXISTS"]);
    let view = reader.name()?;
    let action = if reader.words(&["RENAME", "TO"]) {
        ViewAction::RenameTo(reader.ident()?)
    } else if reader.word("RENAME") {
        reader.word("COLUMN");
        let column = reader.ident()?;
        reader.expect(&["TO"])?;
        ViewAction::RenameColumn { column, to: reader.ident()? }
    } else if reader.words(&["SET", "SCHEMA"]) {
        ViewAction::SetSchema(reader.ident()?)
    } else if reader.word("SET") {
        ViewAction::Set(reader.in_parentheses(option)?)
    } else if reader.word("RESET") {
        ViewAction::Reset(reader.in_parentheses(TokenReader::ident)?)
    } else if reader.is("ALTER") {
        ViewAction::Defaults(reader.list(column_default)?)
    } else if let Some(token) = reader.next() {
        return Err(SqlError::unsupported(format!("ALTER VIEW … {}", token.token)).at_span(token.span));
    } else {
        return reader.unexpected();
    };
    Ok(AlterView { is_materialized, if_exists, view, action })
}

/// Parses a view's action ALTER COLUMN … SET DEFAULT or DROP DEFAULT.
fn column_default(reader: &mut TokenReader<'_>) -> Result<(Ident, Option<Expr>), SqlError> {
    reader.expect(&["ALTER"])?;
    reader.word("COLUMN");
    let column = reader.ident()?;
    if reader.words(&["SET", "DEFAULT"]) {
        // The expression ends before the first comma outside of parentheses and brackets.
        let (tokens, mut depth) = (reader.tokens, 0);
        let length = tokens[reader.at..].iter().position(|token| {
            match token.token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth -= 1,
                _ => {}
            }
            depth == 0 && token.token == Token::Comma
        });
        let end = length.map_or(tokens.len(), |length| reader.at + length);
        let value = TokenReader { tokens: &tokens[..end], at: reader.at }.expression()?;
        reader.at = end;
        return Ok((column, Some(value)));
    }
    if reader.words(&["DROP", "DEFAULT"]) {
        return Ok((column, None));
    }
    match reader.next() {
        Some(token) => Err(SqlError::unsupported(format!("ALTER VIEW … ALTER COLUMN … {}", token.token)).at_span(token.span)),
        None => reader.unexpected(),
    }
}

/// Parses `name = value`, or a name without a value.
fn option(reader: &mut TokenReader<'_>) -> Result<(Ident, Option<String>), SqlError> {
    let name = reader.ident()?;
    match reader.sign(&Token::Eq) {
        true => Ok((name, Some(value(reader)?.text()))),
        false => Ok((name, None)),
    }
}

fn value(reader: &mut TokenReader<'_>) -> Result<OptionValue, SqlError> {
    let sign = if reader.sign(&Token::Minus) { "-" } else { "" };
    if let Some(Token::Number(digits, _)) = reader.next().map(|token| &token.token) {
        let text = format!("{sign}{digits}");
        reader.at += 1;
        return Ok(OptionValue::Text(text));
    }
    match reader.next().map(|token| &token.token) {
        Some(Token::Word(_)) => reader.ident().map(OptionValue::Name),
        _ => reader.string().map(OptionValue::Text),
    }
}

/// Parses options such as `OWNER = a ENCODING 'UTF8' CONNECTION LIMIT 5` into lower-case names and their values.
fn database_options(reader: &mut TokenReader<'_>) -> Result<Vec<(String, OptionValue)>, SqlError> {
    let mut options: Vec<(String, OptionValue)> = vec![];
    while reader.next().is_some() {
        let name = match reader.words(&["CONNECTION", "LIMIT"]) {
            true => "connection_limit".to_string(),
            false if reader.words(&["AS", "OF"]) => "as of".to_string(),
            false => fold(&reader.ident()?),
        };
        reader.sign(&Token::Eq);
        if options.iter().any(|(other, _)| *other == name) {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
        options.push((name, value(reader)?));
    }
    Ok(options)
}

fn alter_database(reader: &mut TokenReader<'_>) -> Result<DatabaseAction, SqlError> {
    if reader.words(&["RENAME", "TO"]) {
        return Ok(DatabaseAction::RenameTo(reader.ident()?));
    }
    if let Some(setting) = reader.setting()? {
        return Ok(DatabaseAction::Setting(setting));
    }
    reader.word("WITH");
    database_options(reader).map(DatabaseAction::Options)
}

fn comment(reader: &mut TokenReader<'_>) -> Result<PgStatement, SqlError> {
    let on = commented(reader)?;
    reader.expect(&["IS"])?;
    let text = if reader.word("NULL") { None } else { Some(reader.string()?) };
    Ok(PgStatement::Comment { on, text })
}

fn commented(reader: &mut TokenReader<'_>) -> Result<CommentObject, SqlError> {
    const NAMED: [(&[&str], fn(ObjectName) -> CommentObject); 8] = [
        (&["TABLE"], CommentObject::Table),
        (&["FOREIGN", "TABLE"], CommentObject::ForeignTable),
        (&["VIEW"], CommentObject::View),
        (&["MATERIALIZED", "VIEW"], CommentObject::MaterializedView),
        (&["SEQUENCE"], CommentObject::Sequence),
        (&["INDEX"], CommentObject::Index),
        (&["TYPE"], CommentObject::Type),
        (&["DOMAIN"], CommentObject::Type),
    ];
    const WITHOUT_SCHEMA: [(&str, fn(Ident) -> CommentObject); 5] = [
        ("SCHEMA", CommentObject::Schema),
        ("DATABASE", CommentObject::Database),
        ("ROLE", CommentObject::Role),
        ("EXTENSION", CommentObject::Extension),
        ("SERVER", CommentObject::Server),
    ];
    for (words, commented) in NAMED {
        if reader.words(words) {
            return reader.name().map(commented);
        }
    }
    for (word, commented) in WITHOUT_SCHEMA {
        if reader.word(word) {
            return reader.ident().map(commented);
        }
    }
    if reader.word("COLUMN") {
        let mut relation = reader.name()?;
        let column = relation.0.pop().and_then(|part| part.as_ident().cloned()).filter(|_| !relation.0.is_empty());
        return match column {
            Some(column) => Ok(CommentObject::Column { relation, column }),
            None => Err(SqlError::syntax("column name must be qualified")),
        };
    }
    if let Some(kind) = reader.kind() {
        return reader.routine(kind).map(CommentObject::Routine);
    }
    if reader.word("TRIGGER") {
        let name = reader.ident()?;
        reader.expect(&["ON"])?;
        return Ok(CommentObject::Trigger { name, table: reader.name()? });
    }
    if reader.word("POLICY") {
        let name = reader.ident()?;
        reader.expect(&["ON"])?;
        return Ok(CommentObject::Policy { name, table: reader.name()? });
    }
    if reader.word("CONSTRAINT") {
        let name = reader.ident()?;
        reader.expect(&["ON"])?;
        // A table may be named `domain`.
        let is_domain = reader.is("DOMAIN") && !is_word(reader.tokens.get(reader.at + 1), "IS");
        if is_domain && reader.word("DOMAIN") {
            return Ok(CommentObject::DomainConstraint { name, domain: reader.name()? });
        }
        return Ok(CommentObject::Constraint { name, table: reader.name()? });
    }
    unsupported_comment(reader)
}

/// The first keywords of the object kinds that PostgreSQL's COMMENT ON accepts and Quire's does not.
const UNSUPPORTED_COMMENT_KINDS: [&str; 15] = [
    "ACCESS",
    "CAST",
    "CONVERSION",
    "FOREIGN",
    "LANGUAGE",
    "LARGE",
    "OPERATOR",
    "PROCEDURAL",
    "RULE",
    "STATISTICS",
    "SUBSCRIPTION",
    "TABLESPACE",
    "TEXT",
    "TRANSFORM",
    "TRUSTED",
];

fn unsupported_comment(reader: &TokenReader<'_>) -> Result<CommentObject, SqlError> {
    match (reader.next(), UNSUPPORTED_COMMENT_KINDS.iter().find(|what| reader.is(what))) {
        (Some(token), Some(what)) => Err(SqlError::unsupported(format!("COMMENT ON {what}")).at_span(token.span)),
        _ => reader.unexpected(),
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::split;

    fn said(sql: &str) -> String {
        match split(&std::sync::Arc::<str>::from(sql).into()) {
            Ok(parsed) => format!("{:?}", parsed.into_iter().next().expect("a statement").command),
            Err(error) => format!("{} {}", error.code, error.message),
        }
    }

    #[test]
    fn what_is_not_one_of_these_is_the_parsers() {
        for sql in ["SET constraints = 'x'", "PREPARE transaction AS SELECT 1", "COMMIT", "CREATE TABLE sequence (a int)"] {
            assert!(said(sql).starts_with("Sql("), "{sql}: {}", said(sql));
        }
        for sql in ["SET CONSTRAINTS a, s.b DEFERRED", "PREPARE TRANSACTION 'a'", "CHECKPOINT", "REFRESH MATERIALIZED VIEW v WITH NO DATA"]
        {
            assert!(said(sql).starts_with("Pg("), "{sql}: {}", said(sql));
        }
    }

    #[test]
    fn comments_are_refused_where_there_are_none() {
        assert_eq!(said("COMMENT ON COLUMN a IS 'x'"), "42601 column name must be qualified");
        assert_eq!(said("COMMENT ON TABLE t IS x"), "42601 syntax error at or near \"x\"");
        assert_eq!(said("COMMENT ON TABLE t IS 'x' 1"), "42601 syntax error at or near \"1\"");
        assert!(said("COMMENT ON RULE a ON t IS 'x'").starts_with("0A000"));
    }
}
