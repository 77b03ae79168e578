//! Operators that the parser binds otherwise than Postgres, or the planner does not know.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArguments, Ident, ObjectNamePart, OrderByKind, Query, Select, SelectItem, SetExpr, UnaryOperator, Value,
    ValueWithSpan,
};
use quire_functions::functions::{LIKE_PATTERN, SIMILAR_PATTERN, is_own_pattern, like_pattern, similar_pattern};
use quire_types::SqlType;
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::syntax::ast::call;
use crate::syntax::casts::cast_parts;
use crate::syntax::collations;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::identifiers::fold;
use crate::syntax::outer_columns::relation_names;
use crate::syntax::queries;
use crate::syntax::set_returning::gives_rows;
use crate::syntax::type_operators::is_unnest;

/// What an item is called that ARRAY collects from a query's rows.
const ITEM: &str = "quire:item";

pub(crate) fn rewrite(expr: &mut Expr, is_aggregate: &dyn Fn(&str) -> bool) -> Result<(), SqlError> {
    match expr {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: power } if is_power(power) => {
            let mut power = std::mem::replace(power.as_mut(), Expr::Value(Value::Null.into()));
            negate_base(&mut power);
            *expr = power;
        }
        Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..) => bind_distinct(expr),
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

/// Writes `x ~ '(?=a)'` as a call of the function that knows look-around, back references, and the escapes that only PostgreSQL has.
/// In other patterns the dot is told to match the end of a line, too.
pub(crate) fn match_own_patterns(expr: &mut Expr) {
    use BinaryOperator::{PGRegexIMatch, PGRegexMatch, PGRegexNotIMatch, PGRegexNotMatch};
    let Expr::BinaryOp { left, op: op @ (PGRegexMatch | PGRegexIMatch | PGRegexNotMatch | PGRegexNotIMatch), right } = expr else { return };
    let written = written_text(right);
    if !written.as_deref().is_some_and(is_own_pattern) {
        const DOT_MATCHES_ALL: &str = "(?s)";
        match written {
            Some(pattern) if pattern.contains('.') => **right = text(format!("{DOT_MATCHES_ALL}{pattern}")),
            Some(_) => {}
            None => {
                let (flag, pattern) = (Box::new(text(DOT_MATCHES_ALL.into())), Box::new(Expr::Nested(right.clone())));
                **right = Expr::Nested(Box::new(Expr::BinaryOp { left: flag, op: BinaryOperator::StringConcat, right: pattern }));
            }
        }
        return;
    }
    let flags = if matches!(op, PGRegexIMatch | PGRegexNotIMatch) { "i" } else { "" };
    let matched = call("regexp_like", vec![left.as_ref().clone(), right.as_ref().clone(), text(flags.into())]);
    *expr = match op {
        PGRegexMatch | PGRegexIMatch => matched,
        _ => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(matched) },
    };
}

/// A constant in quotes, also as dumps write it: `'a'::text`.
fn written_text(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(value) => value.clone().into_string(),
        Expr::Nested(inner) => written_text(inner),
        _ => cast_parts(expr).filter(|(_, ty)| *ty == Some(SqlType::Text)).and_then(|(inner, _)| written_text(inner)),
    }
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

fn is_power(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryOp { op: BinaryOperator::PGExp, .. })
}

/// `-2 ^ 2` is `(-2) ^ 2`: the sign binds tighter.
fn negate_base(power: &mut Expr) {
    if let Expr::BinaryOp { left, op: BinaryOperator::PGExp, .. } = power {
        if is_power(left) {
            return negate_base(left);
        }
        let base = std::mem::replace(left.as_mut(), Expr::Value(Value::Null.into()));
        **left = Expr::Nested(Box::new(Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(base) }));
    }
}

/// `a IS DISTINCT FROM b AND c` is `(a IS DISTINCT FROM b) AND c`; the parser takes all that follows for the right side.
fn bind_distinct(expr: &mut Expr) {
    let (left, right, negated) = match expr {
        Expr::IsDistinctFrom(left, right) => (left, right, false),
        Expr::IsNotDistinctFrom(left, right) => (left, right, true),
        _ => return,
    };
    if !is_logical(right) {
        return;
    }
    let empty = || Expr::Value(Value::Null.into());
    let left = Box::new(std::mem::replace(left.as_mut(), empty()));
    let mut tree = std::mem::replace(right.as_mut(), empty());
    let mut leaf = &mut tree;
    while is_logical(leaf) {
        let Expr::BinaryOp { left, .. } = leaf else { return };
        leaf = left;
    }
    let operand = Box::new(std::mem::replace(leaf, empty()));
    *leaf = if negated { Expr::IsNotDistinctFrom(left, operand) } else { Expr::IsDistinctFrom(left, operand) };
    *expr = tree;
}

fn is_logical(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryOp { op: BinaryOperator::And | BinaryOperator::Or, .. })
}

fn text(value: String) -> Expr {
    Expr::Value(Value::SingleQuotedString(value).into())
}

/// A pattern in other words: here if it is a constant, or else by a function where the statement runs.
fn escaped(
    pattern: &Expr,
    escape: Option<char>,
    in_words: fn(&str, Option<char>) -> Result<String, SqlError>,
    function: &str,
) -> Result<Expr, SqlError> {
    match literal(pattern) {
        Some(constant) => Ok(text(in_words(&constant, escape)?)),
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

/// Likewise of a query whose rows are not those that it selects from. They come in its order.
pub(crate) fn array_of_rows(query: Query) -> Expr {
    let collect = call("array_agg", vec![Expr::Identifier(Ident::with_quote('"', ITEM))]);
    let rows = queries::derived(Box::new(query), Ident::with_quote('"', format!("{ITEM}s")), vec![Ident::with_quote('"', ITEM)]);
    let outer = queries::select(vec![SelectItem::UnnamedExpr(collect)], vec![rows], None);
    call("quire_array", vec![Expr::Subquery(outer)])
}

fn has_unnest(expr: &Expr) -> bool {
    visit_expressions(expr, |expr| if is_unnest(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// Whether what is selected reads the query around, and no relation of its own: an aggregate of it would be one of that query.
fn selects_outer_only(select: &Select) -> bool {
    let (own, mut reads_outer) = (relation_names(select), false);
    let reads_own = visit_expressions(&select.projection, |expr| {
        let is_own = match expr {
            Expr::Identifier(_) => !select.from.is_empty(),
            Expr::CompoundIdentifier(parts) => parts.iter().any(|part| own.contains(&fold(part))),
            _ => return ControlFlow::Continue(()),
        };
        reads_outer |= !is_own;
        if is_own { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    reads_outer && reads_own.is_continue()
}

/// `ARRAY(SELECT x … ORDER BY y)` by way of `array_agg`.
fn array_of(mut query: Query, is_aggregate: &dyn Fn(&str) -> bool) -> Result<Expr, SqlError> {
    let SetExpr::Select(select) = query.body.as_ref() else { return Ok(array_of_rows(query)) };
    let grouped = !matches!(&select.group_by, datafusion::sql::sqlparser::ast::GroupByExpr::Expressions(e, _) if e.is_empty());
    let several = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => gives_rows(expr) || has_unnest(expr),
        _ => false,
    };
    let is_cut = query.limit_clause.is_some() || query.fetch.is_some();
    let gathers = |expr: &Expr| match expr {
        Expr::Function(call)
            if call.over.is_some() || call.name.0.last().and_then(|p| p.as_ident()).is_some_and(|n| is_aggregate(&fold(n))) =>
        {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    };
    let has_others = select.having.is_some() || select.projection.iter().any(|item| visit_expressions(item, gathers).is_break());
    if is_cut || grouped || has_others || selects_outer_only(select) || select.distinct.is_some() || select.projection.iter().any(several) {
        return Ok(array_of_rows(query));
    }
    let order = match query.order_by.take().map(|order| order.kind) {
        Some(OrderByKind::Expressions(order)) => order,
        Some(OrderByKind::All(_)) => return Err(SqlError::unsupported("ORDER BY ALL")),
        None => vec![],
    };
    let SetExpr::Select(select) = query.body.as_mut() else { return Err(SqlError::internal("it is a select")) };
    let item = match select.projection.as_slice() {
        [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }] => expr.clone(),
        _ => return Err(SqlError::syntax("subquery must return only one column")),
    };
    let order = order.into_iter().map(|mut o| {
        // ORDER BY 1
        if let Expr::Value(ValueWithSpan { value: Value::Number(..), .. }) = o.expr {
            o.expr = item.clone();
        }
        o
    });
    let mut collect = call("array_agg", vec![item.clone()]);
    if let Expr::Function(function) = &mut collect
        && let FunctionArguments::List(list) = &mut function.args
    {
        let order: Vec<_> = order.collect();
        if !order.is_empty() {
            list.clauses.push(datafusion::sql::sqlparser::ast::FunctionArgumentClause::OrderBy(order));
        }
    }
    select.projection = vec![SelectItem::UnnamedExpr(collect)];
    Ok(call("quire_array", vec![Expr::Subquery(Box::new(query))]))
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
