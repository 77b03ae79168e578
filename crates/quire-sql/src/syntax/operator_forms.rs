//! Operators that the planner does not know.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, FunctionArguments, ObjectNamePart, Value, ValueWithSpan};
use quire_functions::functions::{LIKE_PATTERN, SIMILAR_PATTERN, like_pattern, similar_pattern};

use crate::SqlError;
use crate::syntax::array_subqueries::array_of;
use crate::syntax::ast::call;
use crate::syntax::collations;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::identifiers::fold;
use crate::syntax::string_constants::constant;

pub(crate) fn rewrite(expr: &mut Expr, is_aggregate: &dyn Fn(&str) -> bool) -> Result<(), SqlError> {
    match expr {
        Expr::Collate { expr: inner, collation } => {
            collations::check(collation)?;
            // Text is compared byte by byte everywhere.
            *expr = inner.as_ref().clone();
        }
        // Taken, not copied: each term of a long condition has all before it on its left.
        Expr::BinaryOp { left, op, right } if is_pattern_match(op) => {
            let taken = |side: &mut Box<Expr>| std::mem::replace(side, Box::new(Expr::Value(Value::Null.into())));
            let (left, right) = (taken(left), taken(right));
            *expr = match op {
                BinaryOperator::PGLikeMatch => like(left, right, false),
                BinaryOperator::PGNotLikeMatch => like(left, right, true),
                BinaryOperator::PGILikeMatch => ilike(left, right, false),
                _ => ilike(left, right, true),
            };
        }
        Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
            if let Some(escape) = escape_char.take() {
                **pattern = escaped(pattern, escape_character(&escape)?, like_pattern, LIKE_PATTERN)?;
            }
        }
        Expr::SimilarTo { negated, expr: operand, pattern, escape_char } => {
            let escape = match escape_char {
                Some(escape) => escape_character(escape)?,
                None => Some('\\'),
            };
            let pattern = escaped(pattern, escape, similar_pattern, SIMILAR_PATTERN)?;
            let op = if *negated { BinaryOperator::PGRegexNotMatch } else { BinaryOperator::PGRegexMatch };
            *expr = Expr::BinaryOp { left: operand.clone(), op, right: Box::new(pattern) };
        }
        Expr::Function(function) => {
            let is_array = matches!(function.name.0.as_slice(), [ObjectNamePart::Identifier(name)] if fold(name) == "array");
            if let FunctionArguments::Subquery(query) = &function.args
                && is_array
            {
                *expr = array_of(query.as_ref().clone(), is_aggregate)?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Operators that are LIKE and ILIKE under another name.
fn is_pattern_match(op: &BinaryOperator) -> bool {
    use BinaryOperator::{PGILikeMatch, PGLikeMatch, PGNotILikeMatch, PGNotLikeMatch};
    matches!(op, PGLikeMatch | PGNotLikeMatch | PGILikeMatch | PGNotILikeMatch)
}

fn like(left: Box<Expr>, right: Box<Expr>, negated: bool) -> Expr {
    Expr::Like { negated, any: false, expr: left, pattern: right, escape_char: None }
}

fn ilike(left: Box<Expr>, right: Box<Expr>, negated: bool) -> Expr {
    Expr::ILike { negated, any: false, expr: left, pattern: right, escape_char: None }
}

fn text(value: String) -> Expr {
    Expr::Value(constant(value).into())
}

/// A pattern in other words: here if it is a constant, or else by a function where the statement runs.
fn escaped(
    pattern: &Expr,
    escape: Option<char>,
    in_words: fn(&str, Option<char>) -> Result<String, SqlError>,
    function: &str,
) -> Result<Expr, SqlError> {
    match literal(pattern) {
        Some(written) => Ok(text(in_words(&written, escape)?)),
        None => Ok(call(function, vec![pattern.clone(), text(escape.map(String::from).unwrap_or_default())])),
    }
}

/// A constant text; constants joined by `||` are one.
fn literal(pattern: &Expr) -> Option<String> {
    match pattern {
        Expr::Nested(inner) => literal(inner),
        Expr::Cast { expr, data_type: datafusion::sql::sqlparser::ast::DataType::Text, .. } => literal(expr),
        Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => Some(literal(left)? + &literal(right)?),
        Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text), .. }) => Some(text.clone()),
        _ => None,
    }
}

/// ESCAPE's character; `None` for the empty string, which turns escaping off.
fn escape_character(escape: &ValueWithSpan) -> Result<Option<char>, SqlError> {
    let Value::SingleQuotedString(text) = &escape.value else {
        return Err(SqlError::unsupported("ESCAPE with something else than a string"));
    };
    let mut characters = text.chars();
    match (characters.next(), characters.next()) {
        (first, None) => Ok(first),
        _ => Err(SqlError::new("22025", "invalid escape string").with_hint("Escape string must be empty or one character.")),
    }
}

/// `OPERATOR(pg_catalog.+)` is `+`, but binds as other operators do, which the parser has seen to. Users make no operators: those of other
/// schemas are an extension's. `~<~` and its kind compare bytes, as `<` does here.
pub(crate) fn unqualify(op: &mut BinaryOperator) {
    let (BinaryOperator::PGCustomBinaryOperator(_) | BinaryOperator::Custom(_)) = op else { return };
    let written = match &*op {
        BinaryOperator::PGCustomBinaryOperator(name) => name.last().cloned().unwrap_or_default(),
        other => other.to_string(),
    };
    let symbol = match written.strip_prefix('~').and_then(|rest| rest.strip_suffix('~')) {
        Some(comparison @ ("<" | "<=" | ">" | ">=")) => comparison,
        _ if matches!(op, BinaryOperator::Custom(_)) || written.contains(char::is_alphanumeric) => return,
        _ => &written,
    };
    if let Ok(Expr::BinaryOp { op: plain, .. }) = parse_sql_expression(&format!("a {symbol} b")) {
        *op = plain;
    }
}
