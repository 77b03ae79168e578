//! Parses CREATE, ALTER and DROP TRIGGER.

use quire_error::{SqlError, sqlstate};
use quire_types::{Deferrable, TriggerEvents, TriggerTiming};
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::statements::reader::{TokenReader, text};
use crate::statements::routine_parser::{as_text, expression};
use crate::words::closing_parenthesis;

/// A parsed CREATE, ALTER or DROP TRIGGER statement.
#[derive(Clone, Debug)]
pub enum TriggerStatement {
    Create(Box<CreateTrigger>),
    Rename { name: Ident, table: ObjectName, to: Ident },
    Drop { name: Ident, table: ObjectName, if_exists: bool },
}

/// A parsed CREATE TRIGGER statement.
#[derive(Clone, Debug)]
pub struct CreateTrigger {
    pub or_replace: bool,
    pub name: Ident,
    pub table: ObjectName,
    pub timing: TriggerTiming,
    pub events: TriggerEvents,
    /// The columns of a trigger's UPDATE OF.
    pub columns: Vec<Ident>,
    pub for_each_row: bool,
    pub condition: Option<String>,
    pub function: ObjectName,
    pub arguments: Vec<String>,
    pub old_table: Option<Ident>,
    pub new_table: Option<Ident>,
    /// For a constraint trigger: its deferrability, and the table after FROM.
    pub constraint: Option<(Deferrable, Option<ObjectName>)>,
}

/// Parses CREATE, ALTER or DROP TRIGGER. Returns `None` for other statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<TriggerStatement>, SqlError> {
    let mut reader = TokenReader { tokens, at: 0 };
    let statement = if reader.word("CREATE") {
        let or_replace = reader.words(&["OR", "REPLACE"]);
        let is_constraint = reader.word("CONSTRAINT");
        if !reader.word("TRIGGER") {
            return Ok(None);
        }
        TriggerStatement::Create(Box::new(create(&mut reader, or_replace, is_constraint)?))
    } else if reader.words(&["ALTER", "TRIGGER"]) {
        let name = reader.ident()?;
        reader.expect(&["ON"])?;
        let table = reader.name()?;
        reader.expect(&["RENAME", "TO"])?;
        TriggerStatement::Rename { name, table, to: reader.ident()? }
    } else if reader.words(&["DROP", "TRIGGER"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        let name = reader.ident()?;
        reader.expect(&["ON"])?;
        let table = reader.name()?;
        if !reader.word("CASCADE") {
            reader.word("RESTRICT");
        }
        TriggerStatement::Drop { name, table, if_exists }
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(statement))
}

fn create(reader: &mut TokenReader<'_>, or_replace: bool, is_constraint: bool) -> Result<CreateTrigger, SqlError> {
    let name = reader.ident()?;
    let timing = match () {
        () if reader.word("BEFORE") => TriggerTiming::Before,
        () if reader.word("AFTER") => TriggerTiming::After,
        () if reader.words(&["INSTEAD", "OF"]) => TriggerTiming::InsteadOf,
        () => return reader.unexpected(),
    };
    let (mut events, mut columns) = (TriggerEvents::default(), vec![]);
    loop {
        let event = match () {
            () if reader.word("INSERT") => &mut events.insert,
            () if reader.word("DELETE") => &mut events.delete,
            () if reader.word("TRUNCATE") => &mut events.truncate,
            () if reader.word("UPDATE") => {
                if reader.word("OF") {
                    columns = reader.list(TokenReader::ident)?;
                }
                &mut events.update
            }
            () => return reader.unexpected(),
        };
        if std::mem::replace(event, true) {
            return Err(SqlError::syntax("duplicate trigger events specified"));
        }
        if !reader.word("OR") {
            break;
        }
    }
    reader.expect(&["ON"])?;
    let table = reader.name()?;
    let from = if reader.word("FROM") { Some(reader.name()?) } else { None };
    let deferrable = deferrable(reader)?;
    let (mut old_table, mut new_table) = (None, None);
    if reader.word("REFERENCING") {
        loop {
            let place = match () {
                () if reader.words(&["OLD", "TABLE"]) => &mut old_table,
                () if reader.words(&["NEW", "TABLE"]) => &mut new_table,
                () if reader.is("OLD") || reader.is("NEW") => {
                    return Err(SqlError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        "ROW variable naming in the REFERENCING clause is not supported",
                    )
                    .with_hint("Use OLD TABLE or NEW TABLE for naming transition tables."));
                }
                () => break,
            };
            reader.word("AS");
            *place = Some(reader.ident()?);
        }
    }
    let mut for_each_row = false;
    if reader.word("FOR") {
        reader.word("EACH");
        for_each_row = reader.word("ROW");
        if !for_each_row {
            reader.expect(&["STATEMENT"])?;
        }
    }
    let condition = if reader.word("WHEN") { Some(condition(reader)?) } else { None };
    reader.expect(&["EXECUTE"])?;
    if !reader.word("FUNCTION") {
        reader.expect(&["PROCEDURE"])?;
    }
    let function = reader.name()?;
    let arguments = arguments(reader)?;
    if !is_constraint && (from.is_some() || deferrable != Deferrable::Not) {
        return reader.unexpected();
    }
    let constraint = is_constraint.then_some((deferrable, from));
    Ok(CreateTrigger {
        or_replace,
        name,
        table,
        timing,
        events,
        columns,
        for_each_row,
        condition,
        function,
        arguments,
        old_table,
        new_table,
        constraint,
    })
}

fn deferrable(reader: &mut TokenReader<'_>) -> Result<Deferrable, SqlError> {
    let mut deferrable = Deferrable::Not;
    loop {
        if reader.words(&["NOT", "DEFERRABLE"]) || reader.words(&["INITIALLY", "IMMEDIATE"]) {
            continue;
        }
        if reader.word("DEFERRABLE") {
            deferrable = if deferrable == Deferrable::Not { Deferrable::InitiallyImmediate } else { deferrable };
        } else if reader.words(&["INITIALLY", "DEFERRED"]) {
            deferrable = Deferrable::InitiallyDeferred;
        } else {
            return Ok(deferrable);
        }
    }
}

/// Parses a trigger's parenthesized WHEN condition, and returns its text.
fn condition(reader: &mut TokenReader<'_>) -> Result<String, SqlError> {
    let end = closing_parenthesis(reader.tokens, reader.at).filter(|_| reader.next().is_some_and(|token| token.token == Token::LParen));
    let Some(end) = end else { return reader.unexpected() };
    let tokens = &reader.tokens[reader.at + 1..end];
    expression(tokens)?;
    reader.at = end + 1;
    Ok(as_text(tokens))
}

/// Parses the argument list of a trigger function. Each argument is a number, a word or a string, and is returned as text.
fn arguments(reader: &mut TokenReader<'_>) -> Result<Vec<String>, SqlError> {
    if !reader.sign(&Token::LParen) {
        return reader.unexpected();
    }
    let mut arguments = vec![];
    while !reader.sign(&Token::RParen) {
        if !arguments.is_empty() && !reader.sign(&Token::Comma) {
            return reader.unexpected();
        }
        let argument = match reader.next().map(|token| &token.token) {
            Some(Token::Number(digits, _)) => digits.clone(),
            Some(Token::Word(word)) => word.value.clone(),
            Some(token) if text(token).is_some() => text(token).unwrap_or_default().to_string(),
            _ => return reader.unexpected(),
        };
        reader.at += 1;
        arguments.push(argument);
    }
    Ok(arguments)
}
