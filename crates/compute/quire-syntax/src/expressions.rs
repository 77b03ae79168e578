//! Parses the text of one expression or type.

use quire_error::SqlError;
use sqlparser::ast::{DataType, Expr};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::depth_limit;
use crate::errors::parser_error;
use crate::parser::{parse_part, parse_tree, to_the_end};
use crate::precedence::OperatorRule;
use crate::rewrite::rewrite_fragment;
use crate::tokens::{array_types, fragment, names};

/// Parses the text of one expression that a user wrote, or that Quire shows to users.
pub fn parse_sql_expression(sql: &str) -> Result<Expr, SqlError> {
    expression(sql, OperatorRule::Postgres)
}

/// Parses an expression from the catalog, such as a DEFAULT or a CHECK. Its operators keep the [precedence](crate::precedence) that they had
/// when it was stored.
pub fn parse_stored_expression(sql: &str) -> Result<Expr, SqlError> {
    expression(sql, OperatorRule::Earlier)
}

fn expression(sql: &str, rule: OperatorRule) -> Result<Expr, SqlError> {
    let mut tokens = array_types::rewrite(fragment(sql)?);
    names::rewrite(&mut tokens);
    let tokens = rewrite_fragment(tokens);
    parse_tree(tokens, rule, &mut |parser| parser.parse_expr()).map_err(|error| parser_error(&error, sql))
}

/// Parses a text that is exactly one type, such as `varchar(10)[]`. Returns `None` for any other text.
pub fn parse_type(text: &str) -> Option<DataType> {
    // After the sign of a cast, each word is part of a type.
    let cast = std::iter::once(TokenWithSpan::wrap(Token::DoubleColon)).chain(fragment(text).ok()?);
    let mut tokens = array_types::rewrite(cast.collect());
    names::rewrite(&mut tokens);
    type_of_tokens(&tokens[1..])
}

/// Parses tokens that are exactly one type. Returns `None` for any others.
pub(crate) fn type_of_tokens(tokens: &[TokenWithSpan]) -> Option<DataType> {
    depth_limit::check(tokens).ok()?;
    parse_part(tokens.to_vec(), OperatorRule::Postgres, &mut |parser| to_the_end(parser, |parser| parser.parse_data_type())).ok()
}
