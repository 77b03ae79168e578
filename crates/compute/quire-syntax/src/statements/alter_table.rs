//! Parses the actions of ALTER TABLE that sqlparser lacks or parses only in part, and those, such as ATTACH PARTITION, that run with them.

use quire_error::SqlError;
use quire_types::Deferrable;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{AlterTable, CreateTable, Expr, ForValues, Ident, ObjectName, Statement};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::statements::exclusions::Exclusion;
use crate::statements::generic_options::{self, ColumnOptions, OptionChange};
use crate::statements::reader::TokenReader;
use crate::statements::sequence_options::SequenceOptions;
use crate::statements::{exclusions, storage_clauses};
use crate::storage_parameters::Owner;
use crate::words::{closing_parenthesis, is, is_word, split_at_commas};
use crate::{rewrite, storage_parameters};

/// An ALTER TABLE statement with at least one action that Quire parses itself, or an ALTER FOREIGN TABLE.
#[derive(Clone, Debug)]
pub struct ExtendedAlterTable {
    /// The table and those actions of an ALTER TABLE that sqlparser parsed.
    pub known: AlterTable,
    pub further: Vec<ExtendedAlterAction>,
    /// Whether the statement is an ALTER FOREIGN TABLE.
    pub is_foreign: bool,
}

#[derive(Clone, Debug)]
pub enum ExtendedAlterAction {
    /// An action on PostgreSQL's physical storage or statistics of a table or column, which has no effect in Quire.
    Storage {
        column: Option<Ident>,
    },
    /// SET (…) of a table's storage parameters. They are checked once the relation is known to be a table, and are not stored.
    Parameters(Vec<(String, String)>),
    /// RESET (…) of storage parameters, with those of their names that have no namespace.
    Reset(Vec<Ident>),
    /// ADD CONSTRAINT … EXCLUDE, which adds an exclusion constraint.
    Exclude(Box<Exclusion>),
    /// CLUSTER ON with the name of an index, or SET WITHOUT CLUSTER.
    ClusterOn(Option<Ident>),
    SetSchema(Ident),
    /// ALTER CONSTRAINT. An attribute that is `None` stays as it is.
    AlterConstraint {
        name: Ident,
        deferrable: Option<Deferrable>,
        enforced: Option<bool>,
    },
    /// SET GENERATED on an identity column, and changes to the options of its sequence.
    AlterIdentity {
        column: Ident,
        always: Option<bool>,
        options: Box<SequenceOptions>,
    },
    /// The SEQUENCE NAME option of ADD GENERATED. sqlparser parses the rest of that action.
    NameIdentity {
        column: Ident,
        name: Ident,
    },
    DropIdentity {
        column: Ident,
        if_exists: bool,
    },
    DropExpression {
        column: Ident,
        if_exists: bool,
    },
    /// SET EXPRESSION AS, which gives a generated column another expression.
    SetExpression {
        column: Ident,
        expression: Box<Expr>,
    },
    /// A change of partitioning or inheritance, which alters a table's parent.
    Place(Box<InheritanceChange>),
    /// OPTIONS (…) of a foreign table, or of one of its columns.
    Options {
        column: Option<Ident>,
        changes: Vec<OptionChange>,
    },
    /// The OPTIONS clause of ADD COLUMN. sqlparser parses the rest of that action.
    NewColumnOptions(ColumnOptions),
}

#[derive(Clone, Debug)]
pub enum InheritanceChange {
    /// ATTACH PARTITION, with the partition's bound.
    Attach { partition: ObjectName, bound: ForValues },
    /// DETACH PARTITION
    Detach { partition: ObjectName, concurrently: bool },
    /// INHERIT, which adds the named parent table.
    Inherit(ObjectName),
    /// NO INHERIT, which removes the named parent table.
    NoInherit(ObjectName),
}

/// Parses the rest of ALTER TABLE after these two keywords. Returns `None` if sqlparser can parse all its actions.
pub(crate) fn parse(reader: &mut TokenReader<'_>) -> Result<Option<ExtendedAlterTable>, SqlError> {
    let tokens = reader.tokens;
    let if_exists = reader.words(&["IF", "EXISTS"]);
    let only = reader.word("ONLY");
    // sqlparser reports an invalid name.
    let Ok(name) = reader.name() else { return Ok(None) };
    let begin = reader.at;
    let mut known: Vec<Vec<TokenWithSpan>> = vec![];
    let mut further = vec![];
    for action in split_at_commas(&tokens[begin..]) {
        match parse_action(action)? {
            Some(action) => further.push(action),
            None => {
                further.extend(named_identity(action));
                let mut action = action.to_vec();
                further.extend(take_column_options(&mut action)?.map(ExtendedAlterAction::NewColumnOptions));
                known.push(action);
            }
        }
    }
    if further.is_empty() {
        return Ok(None);
    }
    reader.at = tokens.len();
    let comma = TokenWithSpan::wrap(Token::Comma);
    let known = match known.is_empty() {
        true => {
            let (operations, end_token) = (vec![], AttachedToken::empty());
            AlterTable { name, if_exists, only, operations, location: None, on_cluster: None, table_type: None, end_token }
        }
        false => parse_known_actions([&tokens[..begin], &known.join(&comma)].concat())?,
    };
    Ok(Some(ExtendedAlterTable { known, further, is_foreign: false }))
}

/// Removes the OPTIONS clause from an ADD COLUMN action, and returns the clause.
fn take_column_options(action: &mut Vec<TokenWithSpan>) -> Result<Option<ColumnOptions>, SqlError> {
    let mut reader = TokenReader { tokens: action.as_slice(), at: 0 };
    if !reader.word("ADD") {
        return Ok(None);
    }
    reader.word("COLUMN");
    reader.words(&["IF", "NOT", "EXISTS"]);
    let start = reader.at;
    generic_options::take_from_column(action, start)
}

fn named_identity(tokens: &[TokenWithSpan]) -> Option<ExtendedAlterAction> {
    let mut reader = TokenReader { tokens, at: 0 };
    reader.word("ALTER").then(|| reader.word("COLUMN"))?;
    let column = reader.ident().ok()?;
    reader.at = tokens.windows(2).position(|pair| is_word(pair.first(), "SEQUENCE") && is_word(pair.last(), "NAME"))? + 2;
    Some(ExtendedAlterAction::NameIdentity { column, name: reader.name().ok()?.0.last()?.as_ident()?.clone() })
}

pub(super) fn parse_known_actions(tokens: Vec<TokenWithSpan>) -> Result<AlterTable, SqlError> {
    match rewrite::parsed(tokens)? {
        Statement::AlterTable(alter) => Ok(alter),
        _ => Err(SqlError::internal("an ALTER TABLE was read as something else")),
    }
}

fn parse_action(tokens: &[TokenWithSpan]) -> Result<Option<ExtendedAlterAction>, SqlError> {
    const OF_TABLE: [&[&str]; 3] = [&["SET", "LOGGED"], &["SET", "UNLOGGED"], &["SET", "WITHOUT", "OIDS"]];
    let mut reader = TokenReader { tokens, at: 0 };
    let action = if OF_TABLE.iter().any(|words| reader.words(words)) {
        ExtendedAlterAction::Storage { column: None }
    } else if reader.words(&["SET", "TABLESPACE"]) {
        storage_clauses::tablespace(&mut reader)?;
        ExtendedAlterAction::Storage { column: None }
    } else if reader.words(&["SET", "ACCESS", "METHOD"]) {
        storage_clauses::access_method(&mut reader)?;
        ExtendedAlterAction::Storage { column: None }
    } else if is(tokens.get(1), &Token::LParen) && reader.word("SET") {
        ExtendedAlterAction::Parameters(storage_clauses::parameters(&mut reader)?)
    } else if reader.word("RESET") {
        let names = reader.in_parentheses(TokenReader::name)?;
        ExtendedAlterAction::Reset(names.iter().filter(|name| name.0.len() == 1).filter_map(|name| name.0[0].as_ident().cloned()).collect())
    } else if let Some(exclusion) = exclusions::added(&mut reader)? {
        ExtendedAlterAction::Exclude(Box::new(exclusion))
    } else if reader.words(&["CLUSTER", "ON"]) {
        ExtendedAlterAction::ClusterOn(Some(reader.ident()?))
    } else if reader.words(&["SET", "WITHOUT", "CLUSTER"]) {
        ExtendedAlterAction::ClusterOn(None)
    } else if reader.word("OPTIONS") {
        ExtendedAlterAction::Options { column: None, changes: generic_options::parse_changes(&mut reader)? }
    } else if reader.words(&["SET", "SCHEMA"]) {
        ExtendedAlterAction::SetSchema(reader.ident()?)
    } else if reader.words(&["ALTER", "CONSTRAINT"]) {
        alter_constraint(&mut reader)?
    } else if reader.words(&["ATTACH", "PARTITION"]) {
        let partition = reader.name()?;
        let bound = for_values(&tokens[reader.at..])?;
        reader.at = tokens.len();
        ExtendedAlterAction::Place(Box::new(InheritanceChange::Attach { partition, bound }))
    } else if reader.words(&["DETACH", "PARTITION"]) {
        let partition = reader.name()?;
        let concurrently = reader.word("CONCURRENTLY") || reader.word("FINALIZE");
        ExtendedAlterAction::Place(Box::new(InheritanceChange::Detach { partition, concurrently }))
    } else if reader.word("INHERIT") {
        ExtendedAlterAction::Place(Box::new(InheritanceChange::Inherit(reader.name()?)))
    } else if reader.words(&["NO", "INHERIT"]) {
        ExtendedAlterAction::Place(Box::new(InheritanceChange::NoInherit(reader.name()?)))
    } else if reader.word("ALTER") {
        reader.word("COLUMN");
        let column = reader.ident()?;
        match of_column(&mut reader, column)? {
            Some(action) => action,
            None => return Ok(None),
        }
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(action))
}

/// Parses the name and the attributes after ALTER CONSTRAINT.
fn alter_constraint(reader: &mut TokenReader<'_>) -> Result<ExtendedAlterAction, SqlError> {
    let name = reader.ident()?;
    let (mut enforced, mut others) = (None, vec![]);
    while let Some(token) = reader.next().cloned() {
        let says_not = reader.words(&["NOT", "ENFORCED"]);
        if says_not || reader.word("ENFORCED") {
            if enforced.replace(!says_not) == Some(says_not) {
                return Err(SqlError::syntax("conflicting constraint properties"));
            }
        } else if reader.is("INHERIT") {
            return Err(SqlError::unsupported("ALTER CONSTRAINT … [NO] INHERIT").with_hint("Drop the constraint and add it again."));
        } else {
            others.push(token);
            reader.at += 1;
        }
    }
    let says_when = enforced.is_none() || !others.is_empty();
    let deferrable = says_when.then(|| deferrable(&mut TokenReader { tokens: &others, at: 0 })).transpose()?;
    Ok(ExtendedAlterAction::AlterConstraint { name, deferrable, enforced })
}

/// Parses an expression in parentheses.
fn enclosed_expression(reader: &mut TokenReader<'_>) -> Result<Expr, SqlError> {
    let close = closing_parenthesis(reader.tokens, reader.at).filter(|_| is(reader.next(), &Token::LParen));
    let Some(close) = close else { return reader.unexpected() };
    let expression = TokenReader { tokens: &reader.tokens[..close], at: reader.at + 1 }.expression()?;
    reader.at = close + 1;
    Ok(expression)
}

/// Parses a partition bound, `FOR VALUES …` or DEFAULT, by wrapping it in a CREATE TABLE for sqlparser.
fn for_values(said: &[TokenWithSpan]) -> Result<ForValues, SqlError> {
    let table = ["CREATE", "TABLE", "a", "PARTITION", "OF", "b"].map(|word| TokenWithSpan::wrap(Token::make_word(word, None)));
    match rewrite::parsed_as_written([&table, said].concat())? {
        Statement::CreateTable(CreateTable { for_values: Some(bound), query: None, partition_by: None, on_commit: None, .. }) => Ok(bound),
        _ => Err(SqlError::syntax("syntax error in the bound of a partition")),
    }
}

fn of_column(reader: &mut TokenReader<'_>, column: Ident) -> Result<Option<ExtendedAlterAction>, SqlError> {
    let is_list = |reader: &TokenReader<'_>| reader.tokens.get(reader.at + 1).is_some_and(|token| token.token == Token::LParen);
    Ok(Some(if reader.words(&["SET", "STATISTICS"]) {
        storage_clauses::statistics_target(reader)?;
        ExtendedAlterAction::Storage { column: Some(column) }
    } else if reader.words(&["SET", "STORAGE"]) {
        storage_clauses::choice(reader, storage_clauses::STORAGE_TYPES, "storage type")?;
        ExtendedAlterAction::Storage { column: Some(column) }
    } else if reader.words(&["SET", "COMPRESSION"]) {
        storage_clauses::choice(reader, storage_clauses::COMPRESSION_METHODS, "compression method")?;
        ExtendedAlterAction::Storage { column: Some(column) }
    } else if is_list(reader) && reader.word("SET") {
        storage_parameters::check(Owner::Column, &storage_clauses::parameters(reader)?)?;
        ExtendedAlterAction::Storage { column: Some(column) }
    } else if is_list(reader) && reader.word("RESET") {
        reader.in_parentheses(TokenReader::name)?;
        ExtendedAlterAction::Storage { column: Some(column) }
    } else if reader.word("OPTIONS") {
        ExtendedAlterAction::Options { column: Some(column), changes: generic_options::parse_changes(reader)? }
    } else if reader.words(&["DROP", "IDENTITY"]) {
        ExtendedAlterAction::DropIdentity { column, if_exists: reader.words(&["IF", "EXISTS"]) }
    } else if reader.words(&["DROP", "EXPRESSION"]) {
        ExtendedAlterAction::DropExpression { column, if_exists: reader.words(&["IF", "EXISTS"]) }
    } else if reader.words(&["SET", "EXPRESSION"]) {
        reader.expect(&["AS"])?;
        ExtendedAlterAction::SetExpression { column, expression: Box::new(enclosed_expression(reader)?) }
    } else if reader.is("RESTART") || reader.is("SET") && !["DEFAULT", "NOT", "DATA"].iter().any(|word| follows(reader, word)) {
        let (always, options) = identity(reader)?;
        ExtendedAlterAction::AlterIdentity { column, always, options: Box::new(options) }
    } else {
        return Ok(None);
    }))
}

fn follows(reader: &TokenReader<'_>, word: &str) -> bool {
    is_word(reader.tokens.get(reader.at + 1), word)
}

/// Parses changes of an identity column, such as `SET GENERATED ALWAYS SET INCREMENT BY 2 RESTART`. Returns whether ALWAYS or BY DEFAULT
/// was set, and the sequence options.
fn identity(reader: &mut TokenReader<'_>) -> Result<(Option<bool>, SequenceOptions), SqlError> {
    let (mut always, mut options) = (None, vec![]);
    while let Some(token) = reader.next().cloned() {
        if reader.words(&["SET", "GENERATED"]) {
            let is_always = reader.word("ALWAYS");
            if !is_always {
                reader.expect(&["BY", "DEFAULT"])?;
            }
            if always.replace(is_always).is_some() {
                return Err(SqlError::syntax("conflicting or redundant options"));
            }
        } else if !reader.word("SET") {
            options.push(token);
            reader.at += 1;
        }
    }
    Ok((always, SequenceOptions::of_tokens(options)?))
}

/// Parses a constraint's attributes, such as `DEFERRABLE INITIALLY DEFERRED`, to the end of the tokens. The default is NOT DEFERRABLE.
pub(crate) fn deferrable(reader: &mut TokenReader<'_>) -> Result<Deferrable, SqlError> {
    let (mut deferrable, mut deferred) = (None, None);
    while reader.next().is_some() {
        if reader.words(&["NOT", "DEFERRABLE"]) {
            deferrable = Some(false);
        } else if reader.word("DEFERRABLE") {
            deferrable = Some(true);
        } else if reader.words(&["INITIALLY", "DEFERRED"]) {
            deferred = Some(true);
        } else if reader.words(&["INITIALLY", "IMMEDIATE"]) {
            deferred = Some(false);
        } else {
            return reader.unexpected();
        }
    }
    match (deferrable, deferred) {
        (Some(false), Some(true)) => Err(SqlError::syntax("constraint declared INITIALLY DEFERRED must be DEFERRABLE")),
        (_, Some(true)) => Ok(Deferrable::InitiallyDeferred),
        (Some(true), _) => Ok(Deferrable::InitiallyImmediate),
        _ => Ok(Deferrable::Not),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::parse::split;
    use crate::statements::{Command, PgStatement};

    /// Parses a statement, and prints the actions that sqlparser parsed and the other actions.
    fn read(sql: &str) -> (String, String) {
        let parsed = split(&Arc::<str>::from(sql).into()).map(|mut parsed| parsed.remove(0).command);
        match parsed {
            Ok(Command::Pg(statement)) => match statement.as_ref() {
                PgStatement::AlterTable(alter) => (alter.known.to_string(), format!("{:?}", alter.further)),
                other => (format!("{other:?}"), String::new()),
            },
            Ok(Command::Sql(statement)) => (statement.to_string(), String::new()),
            Err(error) => (error.into_fields().message, String::new()),
        }
    }

    #[test]
    fn each_reads_what_it_knows() {
        assert_eq!(read("ALTER TABLE t ADD a int, ALTER b SET DEFAULT 1").1, "");
        let (known, further) =
            read("ALTER TABLE s.t ADD c numeric(5, 2), ALTER a SET STATISTICS -1, SET SCHEMA x, ALTER b DROP IDENTITY IF EXISTS");
        assert!(known.starts_with("ALTER TABLE s.t ADD c NUMERIC(5,2)"), "{known}");
        assert!(further.contains("Storage") && further.contains("DropIdentity") && further.contains("if_exists: true"), "{further}");
        let (known, further) = read("ALTER TABLE t ALTER a SET GENERATED ALWAYS SET INCREMENT BY 5 RESTART");
        assert_eq!(known.trim(), "ALTER TABLE t");
        assert!(further.contains("always: Some(true)") && further.contains("increment: Some(5)"), "{further}");
        assert!(read("ALTER TABLE t ALTER CONSTRAINT c DEFERRABLE INITIALLY DEFERRED").1.contains("InitiallyDeferred"));
        assert_eq!(read("ALTER TABLE t CLUSTER ON i j").0, "syntax error at or near \"j\"");
    }
}
