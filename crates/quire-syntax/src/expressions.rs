//! Parses the text of one expression.

use quire_error::SqlError;
use sqlparser::ast::Expr;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, Tokenizer};

use crate::depth_limit::PARSER_LEVELS;
use crate::dialect::PgDialect;
use crate::errors::parser_error;
use crate::rewrite::rewrite_fragment;
use crate::tokens::join_l1_distances;

/// Parses the stored text of one expression, such as a DEFAULT or a CHECK.
pub fn parse_sql_expression(sql: &str) -> Result<Expr, SqlError> {
    let mut tokens = Tokenizer::new(&PgDialect, sql).tokenize_with_location().map_err(|e| parser_error(&e.into(), sql))?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let tokens = rewrite_fragment(join_l1_distances(tokens));
    let mut parser = Parser::new(&PgDialect).with_recursion_limit(PARSER_LEVELS).with_tokens_with_locations(tokens);
    parser.parse_expr().map_err(|e| parser_error(&e, sql))
}
