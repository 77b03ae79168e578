//! Parses the sequence options of CREATE SEQUENCE, ALTER SEQUENCE and GENERATED … AS IDENTITY (…).

use quire_error::{SqlError, sqlstate};
use quire_types::{SequenceDef, SqlType};
use sqlparser::ast::{self, DataType, Expr, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::DIALECT;
use crate::errors::{AtSpan, syntax_error};
use crate::identifiers::split;

/// The sequence options that a statement gives. Each may appear at most once.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SequenceOptions {
    pub ty: Option<SequenceType>,
    pub increment: Option<i64>,
    /// The MINVALUE option. `Some(None)` means NO MINVALUE.
    pub min: Option<Option<i64>>,
    pub max: Option<Option<i64>>,
    pub start: Option<i64>,
    /// The RESTART option. `Some(None)` means RESTART without a value.
    pub restart: Option<Option<i64>>,
    pub cache: Option<i64>,
    pub cycle: Option<bool>,
    /// The column of OWNED BY. `Some(None)` means OWNED BY NONE.
    pub owned_by: Option<Option<ObjectName>>,
}

/// The data type that a statement requests for a sequence.
#[derive(Clone, Debug, PartialEq)]
pub enum SequenceType {
    /// The type name after AS, which is resolved when the statement runs.
    Written(DataType),
    /// The type of the identity column that owns the sequence.
    OfColumn(SqlType),
}

/// A parsed CREATE SEQUENCE or ALTER SEQUENCE statement.
#[derive(Clone, Debug)]
pub struct SequenceStatement {
    pub is_temporary: bool,
    /// Whether the statement has IF NOT EXISTS or IF EXISTS.
    pub lenient: bool,
    pub name: ObjectName,
    pub options: SequenceOptions,
    pub action: SequenceAction,
}

/// The action of ALTER SEQUENCE: setting options, renaming, or moving to another schema.
#[derive(Clone, Debug, Default)]
pub enum SequenceAction {
    #[default]
    Options,
    Rename(ast::Ident),
    SetSchema(ast::Ident),
}

/// Returns the integer type that `smallserial`, `serial` or `bigserial` stands for, or `None` for other types.
pub fn serial_type(data_type: &DataType) -> Option<SqlType> {
    let DataType::Custom(name, modifiers) = data_type else { return None };
    let (None, name) = split(name).ok()? else { return None };
    if !modifiers.is_empty() {
        return None;
    }
    Some(match name.as_str() {
        "serial" | "serial4" => SqlType::Int4,
        "bigserial" | "serial8" => SqlType::Int8,
        "smallserial" | "serial2" => SqlType::Int2,
        _ => return None,
    })
}

/// Parses the tokens that follow the keywords CREATE SEQUENCE or ALTER SEQUENCE.
pub fn parse(mut parser: Parser<'_>) -> Result<SequenceStatement, SqlError> {
    let failed = |error: ParserError| syntax_error(&error);
    let lenient =
        parser.parse_keywords(&[Keyword::IF, Keyword::NOT, Keyword::EXISTS]) || parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = parser.parse_object_name(false).map_err(failed)?;
    let mut action = SequenceAction::Options;
    let mut options = SequenceOptions::default();
    if parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
        action = SequenceAction::Rename(parser.parse_identifier().map_err(failed)?);
    } else if parser.parse_keywords(&[Keyword::SET, Keyword::SCHEMA]) {
        action = SequenceAction::SetSchema(parser.parse_identifier().map_err(failed)?);
    } else {
        while parser.peek_token().token != Token::EOF {
            options.parse_one(&mut parser).map_err(failed)??;
        }
    }
    let next = parser.peek_token();
    if next.token != Token::EOF {
        return Err(SqlError::syntax(format!("syntax error at or near \"{}\"", next.token)).at_span(next.span));
    }
    Ok(SequenceStatement { is_temporary: false, lenient, name, options, action })
}

fn set<T>(option: &mut Option<T>, value: T) -> Result<(), SqlError> {
    if option.replace(value).is_some() {
        return Err(SqlError::syntax("conflicting or redundant options"));
    }
    Ok(())
}

fn whole(expr: &Expr) -> Result<i64, SqlError> {
    let text = expr.to_string().replace(' ', "");
    text.parse()
        .map_err(|_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{text}\" is out of range for type bigint")))
}

fn number(parser: &mut Parser<'_>) -> Result<Result<i64, SqlError>, ParserError> {
    parser.parse_number().map(|expr| whole(&expr))
}

impl SequenceOptions {
    /// Returns the options that create a copy of an existing sequence, positioned at its start value.
    pub fn like(sequence: &SequenceDef) -> SequenceOptions {
        SequenceOptions {
            increment: Some(sequence.increment),
            min: Some(Some(sequence.min)),
            max: Some(Some(sequence.max)),
            start: Some(sequence.start),
            cache: Some(sequence.cache),
            cycle: Some(sequence.cycle),
            ..SequenceOptions::default()
        }
    }

    /// Parses the next sequence option into `self`. Options may come in any order.
    fn parse_one(&mut self, parser: &mut Parser<'_>) -> Result<Result<(), SqlError>, ParserError> {
        let word = parser.next_token();
        let keyword = match &word.token {
            Token::Word(w) if w.quote_style.is_none() => w.keyword,
            _ => Keyword::NoKeyword,
        };
        Ok(match keyword {
            Keyword::AS => set(&mut self.ty, SequenceType::Written(parser.parse_data_type()?)),
            Keyword::INCREMENT => {
                let _by = parser.parse_keyword(Keyword::BY);
                number(parser)?.and_then(|n| set(&mut self.increment, n))
            }
            Keyword::MINVALUE => number(parser)?.and_then(|n| set(&mut self.min, Some(n))),
            Keyword::MAXVALUE => number(parser)?.and_then(|n| set(&mut self.max, Some(n))),
            Keyword::NO if parser.parse_keyword(Keyword::MINVALUE) => set(&mut self.min, None),
            Keyword::NO if parser.parse_keyword(Keyword::MAXVALUE) => set(&mut self.max, None),
            Keyword::NO if parser.parse_keyword(Keyword::CYCLE) => set(&mut self.cycle, false),
            Keyword::START => {
                let _with = parser.parse_keyword(Keyword::WITH);
                number(parser)?.and_then(|n| set(&mut self.start, n))
            }
            Keyword::RESTART => {
                let with = parser.parse_keyword(Keyword::WITH);
                if with || matches!(parser.peek_token().token, Token::Number(..) | Token::Minus) {
                    number(parser)?.and_then(|n| set(&mut self.restart, Some(n)))
                } else {
                    set(&mut self.restart, None)
                }
            }
            Keyword::CACHE => number(parser)?.and_then(|n| set(&mut self.cache, n)),
            Keyword::CYCLE => set(&mut self.cycle, true),
            Keyword::OWNED => {
                parser.expect_keyword(Keyword::BY)?;
                match parser.parse_keyword(Keyword::NONE) {
                    true => set(&mut self.owned_by, None),
                    false => parser.parse_object_name(false).map(|name| set(&mut self.owned_by, Some(name)))?,
                }
            }
            _ => Err(SqlError::syntax(format!("syntax error at or near \"{}\"", word.token)).at_span(word.span)),
        })
    }

    /// Parses tokens that consist only of sequence options.
    pub(crate) fn of_tokens(tokens: Vec<TokenWithSpan>) -> Result<SequenceOptions, SqlError> {
        let mut parser = Parser::new(&DIALECT).with_tokens_with_locations(tokens);
        let mut options = SequenceOptions::default();
        while parser.peek_token().token != Token::EOF {
            options.parse_one(&mut parser).map_err(|error| syntax_error(&error))??;
        }
        Ok(options)
    }

    /// Returns sequence options that set only the data type.
    pub fn of_type(ty: SqlType) -> SequenceOptions {
        SequenceOptions { ty: Some(SequenceType::OfColumn(ty)), ..SequenceOptions::default() }
    }

    /// Converts the options that sqlparser parsed in a column's GENERATED … AS IDENTITY (…).
    pub fn of_ast(options: &[ast::SequenceOptions]) -> Result<SequenceOptions, SqlError> {
        let mut out = SequenceOptions::default();
        for option in options {
            match option {
                ast::SequenceOptions::IncrementBy(n, _) => out.increment = Some(whole(n)?),
                ast::SequenceOptions::MinValue(n) => out.min = Some(n.as_ref().map(whole).transpose()?),
                ast::SequenceOptions::MaxValue(n) => out.max = Some(n.as_ref().map(whole).transpose()?),
                ast::SequenceOptions::StartWith(n, _) => out.start = Some(whole(n)?),
                ast::SequenceOptions::Cache(n) => out.cache = Some(whole(n)?),
                // The parser says true for NO CYCLE.
                ast::SequenceOptions::Cycle(no) => out.cycle = Some(!no),
                ast::SequenceOptions::DataType(_) | ast::SequenceOptions::OwnedBy(_) => {
                    return Err(crate::identifiers::syntax_error(option));
                }
            }
        }
        Ok(out)
    }
}
