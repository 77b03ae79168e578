//! Positions of expressions in the statement's text.
//!
//! sqlparser records the positions of names, literals and a few keywords. The position of any other token is estimated from a neighbour,
//! and is exact if the statement has the usual spacing.

use sqlparser::ast::{self, Expr as E};

use crate::tree::Position;

/// Returns the position of an expression's first token.
pub(crate) fn start(mut written: &ast::Expr) -> Position {
    let of_name = |name: &ast::ObjectName| name.0.first().and_then(|part| part.as_ident()).map(|word| word.span.into());
    let mut before = 0;
    let found: Option<Position> = loop {
        let (first, width): (&ast::Expr, usize) = match written {
            E::Identifier(word) => break Some(word.span.into()),
            E::CompoundIdentifier(words) => break words.first().map(|word| word.span.into()),
            E::Value(value) => break Some(value.span.into()),
            E::TypedString(typed) => break Some(Position::from(typed.value.span).back(typed.data_type.to_string().len() + 1)),
            E::Function(ast::Function { name, .. }) | E::QualifiedWildcard(name, _) => break of_name(name),
            E::Case { case_token, .. } => break Some(case_token.0.span.into()),
            E::Subquery(query) => break Some(of_subquery(query)),
            E::Exists { subquery, .. } => break Some(of_subquery(subquery).back("EXISTS ".len())),
            E::Tuple(items) if let Some(first) = items.first() => (first, 1),
            E::Array(array) if let Some(first) = array.elem.first() => (first, if array.named { "ARRAY[".len() } else { 1 }),
            E::UnaryOp { op: ast::UnaryOperator::Not, expr } => (expr, "NOT ".len()),
            E::Nested(expr) | E::UnaryOp { expr, .. } => (expr, 1),
            E::Interval(interval) => (&interval.value, "INTERVAL ".len()),
            E::Cast { kind: ast::CastKind::Cast, expr, .. } | E::Ceil { expr, .. } | E::Trim { expr, .. } => (expr, "CAST(".len()),
            E::Floor { expr, .. } => (expr, "FLOOR(".len()),
            E::Position { expr, .. } => (expr, "POSITION(".len()),
            E::Overlay { expr, .. } => (expr, "OVERLAY(".len()),
            E::Substring { expr, shorthand, .. } => (expr, if *shorthand { "SUBSTR(".len() } else { "SUBSTRING(".len() }),
            E::Extract { field, expr, .. } => (expr, "EXTRACT( FROM ".len() + field.to_string().len()),
            E::BinaryOp { left, .. } | E::AnyOp { left, .. } | E::AllOp { left, .. } | E::CompoundFieldAccess { root: left, .. } => {
                (left, 0)
            }
            E::Cast { expr, .. } | E::Collate { expr, .. } | E::AtTimeZone { timestamp: expr, .. } | E::Between { expr, .. } => (expr, 0),
            E::In { expr, target: ast::InTarget::List(_), .. } | E::Like { expr, .. } | E::IsNull(expr) | E::IsNotNull(expr) => (expr, 0),
            _ => break None,
        };
        (written, before) = (first, before + width);
    };
    found.unwrap_or_default().back(before)
}

/// Returns the position of the parenthesis that opens a subquery.
pub(super) fn of_subquery(query: &ast::Query) -> Position {
    let mut body = &*query.body;
    while let ast::SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    match (&query.with, body) {
        (Some(with), _) => Position::from(with.with_token.0.span).back(1),
        (None, ast::SetExpr::Select(select)) => Position::from(select.select_token.0.span).back(1),
        _ => Position::default(),
    }
}

/// Returns the position after an expression's last name or literal, if only closing brackets follow. An error at that position is reported
/// at the next token.
pub(super) fn end(mut written: &ast::Expr) -> Option<Position> {
    let span = loop {
        written = match written {
            E::Identifier(word) => break word.span,
            E::CompoundIdentifier(words) => break words.last()?.span,
            E::Value(value) | E::TypedString(ast::TypedString { value, .. }) => break value.span,
            E::BinaryOp { right: last, .. } | E::UnaryOp { expr: last, .. } | E::Nested(last) => last,
            E::Tuple(items) | E::Array(ast::Array { elem: items, .. }) => items.last()?,
            E::Function(ast::Function { args: ast::FunctionArguments::List(list), filter: None, over: None, .. }) => {
                match list.args.last()? {
                    ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(last)) => last,
                    _ => return None,
                }
            }
            _ => return None,
        };
    };
    Some(Position { line: span.end.line as u32, column: span.end.column as u32 })
}

/// Returns the position of the operator symbol or keyword after `left`. `right` is the position of the right operand.
pub(super) fn of_operator(left: &ast::Expr, symbol: &str, right: Position) -> Position {
    end(left).unwrap_or(right.back(symbol.len() + 1))
}
