//! The OPTIONS clause of servers, foreign tables and their columns. The wrapper gives the options their meaning.

use quire_error::{SqlError, sqlstate};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::identifiers::fold;
use crate::statements::reader::{TokenReader, text};
use crate::words::{is, is_word};

/// One item of an OPTIONS clause. Those of a CREATE statement all add an option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionChange {
    Add { name: String, value: String },
    Set { name: String, value: String },
    Drop { name: String },
}

/// The OPTIONS clause in a column's definition.
#[derive(Clone, Debug)]
pub struct ColumnOptions {
    pub column: Ident,
    pub changes: Vec<OptionChange>,
}

/// Applies a clause to the names and values of an object's options. Fails with 42710 if it adds an option that is there, and with 42704
/// if it sets or drops one that is not.
pub fn apply_changes(options: Vec<(&'static str, String)>, changes: &[OptionChange]) -> Result<Vec<(String, String)>, SqlError> {
    let mut options: Vec<(String, String)> = options.into_iter().map(|option| (option.0.to_string(), option.1)).collect();
    for change in changes {
        let (OptionChange::Add { name, .. } | OptionChange::Set { name, .. } | OptionChange::Drop { name }) = change;
        match (change, options.iter().position(|option| option.0 == *name)) {
            (OptionChange::Add { value, .. }, None) => options.push((name.clone(), value.clone())),
            (OptionChange::Add { .. }, Some(_)) => {
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("option \"{name}\" provided more than once")));
            }
            (OptionChange::Set { value, .. }, Some(at)) => options[at].1.clone_from(value),
            (OptionChange::Drop { .. }, Some(at)) => {
                options.remove(at);
            }
            (_, None) => return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("option \"{name}\" not found"))),
        }
    }
    Ok(options)
}

/// Parses `OPTIONS (name 'value', …)` if it comes next.
pub(crate) fn parse_options(reader: &mut TokenReader<'_>) -> Result<Vec<OptionChange>, SqlError> {
    if reader.word("OPTIONS") { reader.in_parentheses(addition) } else { Ok(vec![]) }
}

/// Parses `([ADD | SET | DROP] name ['value'], …)` after the word OPTIONS of an ALTER statement.
pub(crate) fn parse_changes(reader: &mut TokenReader<'_>) -> Result<Vec<OptionChange>, SqlError> {
    reader.in_parentheses(change)
}

fn addition(reader: &mut TokenReader<'_>) -> Result<OptionChange, SqlError> {
    Ok(OptionChange::Add { name: fold(&reader.ident()?), value: reader.string()? })
}

fn change(reader: &mut TokenReader<'_>) -> Result<OptionChange, SqlError> {
    // An option may be named like an action.
    if matches!(reader.tokens.get(reader.at + 1).map(|next| &next.token), Some(Token::Word(_))) {
        if reader.word("DROP") {
            return Ok(OptionChange::Drop { name: fold(&reader.ident()?) });
        }
        if reader.word("SET") {
            return Ok(OptionChange::Set { name: fold(&reader.ident()?), value: reader.string()? });
        }
        reader.word("ADD");
    }
    addition(reader)
}

/// Removes the OPTIONS clause from the definition of a column, which begins at the token `start`, and returns the clause.
pub(crate) fn take_from_column(tokens: &mut Vec<TokenWithSpan>, start: usize) -> Result<Option<ColumnOptions>, SqlError> {
    // The clause stands before the column's expressions, and its form tells it from a table or a type that is named `options`.
    let is_before_expressions = |at: &usize| !["DEFAULT", "CHECK", "AS"].iter().any(|word| is_word(tokens.get(*at), word));
    let begins_clause = |at: &usize| {
        *at >= start + 2
            && is_word(tokens.get(*at), "OPTIONS")
            && is(tokens.get(at + 1), &Token::LParen)
            && tokens.get(at + 3).is_some_and(|value| text(&value.token).is_some())
    };
    let Some(begin) = (start..tokens.len()).take_while(is_before_expressions).find(begins_clause) else { return Ok(None) };
    let mut reader = TokenReader { tokens: tokens.as_slice(), at: start };
    let column = reader.ident()?;
    reader.at = begin;
    let changes = parse_options(&mut reader)?;
    let end = reader.at;
    tokens.drain(begin..end);
    Ok(Some(ColumnOptions { column, changes }))
}

#[cfg(test)]
mod tests {
    use super::{apply_changes, parse_changes, take_from_column};
    use crate::statements::reader::TokenReader;
    use crate::words::tokens;

    fn after(clause: &str) -> String {
        let changes = parse_changes(&mut TokenReader { tokens: &tokens(clause), at: 0 }).expect(clause);
        match apply_changes(vec![("path", "a/".to_string())], &changes) {
            Ok(options) => options.iter().map(|option| format!("{}={}", option.0, option.1)).collect::<Vec<_>>().join(" "),
            Err(error) => format!("{} {}", error.code, error.message),
        }
    }

    #[test]
    fn changes_apply_in_their_order() {
        assert_eq!(after("(SET path 'b/', Format 'x', ADD \"table\" 't')"), "path=b/ format=x table=t");
        assert_eq!(after("(DROP path, path 'c', set 's')"), "path=c set=s");
        assert_eq!(after("(path 'b/')"), "42710 option \"path\" provided more than once");
        assert_eq!(after("(SET format 'x')"), "42704 option \"format\" not found");
        assert_eq!(after("(DROP format)"), "42704 option \"format\" not found");
    }

    #[test]
    fn only_a_clause_is_taken_from_a_column() {
        let rest = |column: &str| {
            let mut tokens = tokens(column);
            let changes = take_from_column(&mut tokens, 0).expect(column).map_or(0, |clause| clause.changes.len());
            format!("{changes}: {}", tokens.iter().map(|token| token.token.to_string()).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(rest("a numeric(5) OPTIONS (b 'c', d 'e') NOT NULL"), "2: a numeric ( 5 ) NOT NULL");
        assert_eq!(rest("a int REFERENCES options (id)"), "0: a int REFERENCES options ( id )");
        assert_eq!(rest("a int DEFAULT options(text 'x')"), "0: a int DEFAULT options ( text 'x' )");
    }
}
