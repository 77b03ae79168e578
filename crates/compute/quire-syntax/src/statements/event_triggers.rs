//! CREATE, ALTER, DROP and COMMENT ON EVENT TRIGGER.

use quire_error::SqlError;
use quire_types::TriggerEnabled;
use sqlparser::ast::ObjectName;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::fold;
use crate::statements::access::RoleName;
use crate::statements::reader::TokenReader;

#[derive(Clone, Debug)]
pub enum EventTriggerStatement {
    Create(CreateEventTrigger),
    Alter { name: String, action: EventTriggerAction },
    Comment { name: String, text: Option<String> },
    Drop { names: Vec<String>, if_exists: bool },
}

/// A parsed CREATE EVENT TRIGGER. The event and the filters are not checked yet, because a missing privilege is reported first.
#[derive(Clone, Debug)]
pub struct CreateEventTrigger {
    pub name: String,
    pub event: String,
    /// The conditions after WHEN.
    pub filters: Vec<EventFilter>,
    pub function: ObjectName,
}

/// A condition such as `tag IN ('CREATE TABLE', 'DROP TABLE')`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventFilter {
    pub variable: String,
    pub values: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum EventTriggerAction {
    /// ENABLE, ENABLE REPLICA, ENABLE ALWAYS or DISABLE.
    Enable(TriggerEnabled),
    OwnerTo(RoleName),
    RenameTo(String),
}

impl EventTriggerStatement {
    /// Returns the statement's command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            EventTriggerStatement::Create(_) => "CREATE EVENT TRIGGER",
            EventTriggerStatement::Alter { .. } => "ALTER EVENT TRIGGER",
            EventTriggerStatement::Comment { .. } => "COMMENT",
            EventTriggerStatement::Drop { .. } => "DROP EVENT TRIGGER",
        }
    }
}

/// Parses a statement about event triggers. Returns `None` for other statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<EventTriggerStatement>, SqlError> {
    let reader = &mut TokenReader { tokens, at: 0 };
    let statement = if reader.words(&["CREATE", "EVENT", "TRIGGER"]) {
        EventTriggerStatement::Create(creation(reader)?)
    } else if reader.words(&["ALTER", "EVENT", "TRIGGER"]) {
        EventTriggerStatement::Alter { name: folded(reader)?, action: action(reader)? }
    } else if reader.words(&["DROP", "EVENT", "TRIGGER"]) {
        let if_exists = reader.words(&["IF", "EXISTS"]);
        let names = reader.list(folded)?;
        // Nothing depends on an event trigger.
        reader.is_cascade();
        EventTriggerStatement::Drop { names, if_exists }
    } else if reader.words(&["COMMENT", "ON", "EVENT", "TRIGGER"]) {
        let name = folded(reader)?;
        reader.expect(&["IS"])?;
        EventTriggerStatement::Comment { name, text: if reader.word("NULL") { None } else { Some(reader.string()?) } }
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(statement))
}

fn folded(reader: &mut TokenReader<'_>) -> Result<String, SqlError> {
    reader.ident().map(|name| fold(&name))
}

fn creation(reader: &mut TokenReader<'_>) -> Result<CreateEventTrigger, SqlError> {
    let name = folded(reader)?;
    reader.expect(&["ON"])?;
    let event = folded(reader)?;
    let mut filters = vec![];
    while reader.word(if filters.is_empty() { "WHEN" } else { "AND" }) {
        let variable = folded(reader)?;
        reader.expect(&["IN"])?;
        filters.push(EventFilter { variable, values: reader.in_parentheses(|reader| reader.string())? });
    }
    reader.expect(&["EXECUTE"])?;
    if !reader.word("FUNCTION") {
        reader.expect(&["PROCEDURE"])?;
    }
    let function = reader.name()?;
    if !reader.sign(&Token::LParen) || !reader.sign(&Token::RParen) {
        return reader.unexpected();
    }
    Ok(CreateEventTrigger { name, event, filters, function })
}

fn action(reader: &mut TokenReader<'_>) -> Result<EventTriggerAction, SqlError> {
    const STATES: [(&[&str], TriggerEnabled); 4] = [
        (&["ENABLE", "REPLICA"], TriggerEnabled::Replica),
        (&["ENABLE", "ALWAYS"], TriggerEnabled::Always),
        (&["ENABLE"], TriggerEnabled::Origin),
        (&["DISABLE"], TriggerEnabled::Disabled),
    ];
    if let Some((_, enabled)) = STATES.into_iter().find(|(words, _)| reader.words(words)) {
        return Ok(EventTriggerAction::Enable(enabled));
    }
    if reader.words(&["OWNER", "TO"]) {
        return Ok(EventTriggerAction::OwnerTo(reader.role()?));
    }
    reader.expect(&["RENAME", "TO"])?;
    Ok(EventTriggerAction::RenameTo(folded(reader)?))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::statements::{Command, PgStatement};

    fn parsed(sql: &str) -> Result<EventTriggerStatement, SqlError> {
        let Command::Pg(statement) = crate::parse::split(&Arc::<str>::from(sql).into())?.remove(0).command else { panic!("{sql}") };
        let PgStatement::EventTrigger(statement) = statement.as_ref() else { panic!("{sql}") };
        Ok(statement.as_ref().clone())
    }

    #[test]
    fn filters_are_kept_as_they_are_written() {
        let sql = "CREATE EVENT TRIGGER \"E\" ON SQL_DROP WHEN TAG IN ('drop table', $$x$$) AND food IN ('a') EXECUTE PROCEDURE s.f()";
        let Ok(EventTriggerStatement::Create(create)) = parsed(sql) else { panic!("{sql}") };
        assert_eq!([create.name, create.event, create.function.to_string()], ["E", "sql_drop", "s.f"]);
        let tags = EventFilter { variable: "tag".into(), values: vec!["drop table".into(), "x".into()] };
        assert_eq!(create.filters, [tags, EventFilter { variable: "food".into(), values: vec!["a".into()] }]);
    }

    #[test]
    fn malformed_statements_are_syntax_errors() {
        for (sql, message) in [
            ("CREATE EVENT TRIGGER e ON sql_drop EXECUTE FUNCTION f('a')", "syntax error at or near \"'a'\""),
            ("CREATE EVENT TRIGGER e ON sql_drop WHEN tag IN () EXECUTE FUNCTION f()", "syntax error at or near \")\""),
            ("CREATE EVENT TRIGGER s.e ON sql_drop EXECUTE FUNCTION f()", "syntax error at or near \".\""),
            ("ALTER EVENT TRIGGER e DISABLE ALWAYS", "syntax error at or near \"ALWAYS\""),
            ("DROP EVENT TRIGGER e,", "syntax error at end of input"),
        ] {
            let error = parsed(sql).expect_err(sql);
            assert_eq!((error.code, error.message.as_str()), ("42601", message));
        }
    }
}
