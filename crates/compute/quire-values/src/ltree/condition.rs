//! `ltxtquery`: a condition on the labels that a path has anywhere, as `Europe & Russia*@ & !Transport`.

use std::fmt;

use quire_error::{SqlError, sqlstate};

use super::labels::{CHARACTERS_MAX, Reader, Word, is_of_label, labels};

/// The maximum number of operators, and of parentheses, in an `ltxtquery`, which bounds recursion. A printed condition has fewer
/// parentheses than operators, so it can be parsed again.
const OPERATORS_MAX: usize = 500;

/// A parsed `ltxtquery`, or a subexpression of one.
pub enum Condition<'a> {
    Has(Word<'a>),
    Not(Box<Condition<'a>>),
    And(Box<[Condition<'a>; 2]>),
    Or(Box<[Condition<'a>; 2]>),
}

impl<'a> Condition<'a> {
    pub fn parse(text: &'a str) -> Result<Condition<'a>, SqlError> {
        if text.matches(['!', '&', '|']).count().max(text.matches('(').count()) > OPERATORS_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "ltxtquery is too large")
                .with_detail(format!("At most {OPERATORS_MAX} operators are allowed.")));
        }
        let mut reader = Reader::new("ltxtquery", text);
        let condition = read_or(&mut reader).map_err(|(code, message)| SqlError::new(code, message))?;
        if reader.rest.is_empty() { Ok(condition) } else { Err(SqlError::new(sqlstate::SYNTAX_ERROR, "syntax error")) }
    }

    pub fn holds(&self, path: &str) -> bool {
        match self {
            Condition::Has(word) => labels(path).any(|label| word.matches(label)),
            Condition::Not(inner) => !inner.holds(path),
            Condition::And(both) => both.iter().all(|part| part.holds(path)),
            Condition::Or(both) => both.iter().any(|part| part.holds(path)),
        }
    }
}

/// The result of parsing an `ltxtquery`. The error is only a code and a message, which keeps the recursion's stack frames small.
type Read<'a> = Result<Condition<'a>, (&'static str, &'static str)>;

fn take(reader: &mut Reader<'_>, wanted: char) -> bool {
    reader.take_while(char::is_whitespace);
    reader.take(wanted)
}

fn read_or<'a>(reader: &mut Reader<'a>) -> Read<'a> {
    let mut condition = read_and(reader)?;
    while take(reader, '|') {
        condition = Condition::Or(Box::new([condition, read_and(reader)?]));
    }
    Ok(condition)
}

fn read_and<'a>(reader: &mut Reader<'a>) -> Read<'a> {
    let mut condition = read_operand(reader)?;
    while take(reader, '&') {
        condition = Condition::And(Box::new([condition, read_operand(reader)?]));
    }
    Ok(condition)
}

fn read_operand<'a>(reader: &mut Reader<'a>) -> Read<'a> {
    if take(reader, '!') {
        return Ok(Condition::Not(Box::new(read_operand(reader)?)));
    }
    if take(reader, '(') {
        let inner = read_or(reader)?;
        return if take(reader, ')') { Ok(inner) } else { Err((sqlstate::SYNTAX_ERROR, "syntax error")) };
    }
    let label = reader.take_while(is_of_label);
    let word = reader.word(label);
    match label.len() {
        0 => Err((sqlstate::SYNTAX_ERROR, "operand syntax error")),
        _ if reader.rest.starts_with(is_of_label) => Err((sqlstate::SYNTAX_ERROR, "modifiers syntax error")),
        1..=CHARACTERS_MAX => Ok(Condition::Has(word)),
        _ => Err((sqlstate::INVALID_PARAMETER_VALUE, "operand is too long")),
    }
}

impl fmt::Display for Condition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (both, operator) = match self {
            Condition::Has(word) => return word.fmt(f),
            Condition::Not(inner) if matches!(**inner, Condition::Has(_)) => return write!(f, "!{inner}"),
            Condition::Not(inner) => return write!(f, "!( {inner} )"),
            Condition::And(both) => (both, " & "),
            Condition::Or(both) => (both, " | "),
        };
        ["", operator].into_iter().zip(both.iter()).try_for_each(|(before, part)| match part {
            Condition::Or(_) => write!(f, "{before}( {part} )"),
            _ => write!(f, "{before}{part}"),
        })
    }
}
