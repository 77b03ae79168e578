//! Helpers that inspect and build small parts of syntax trees.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, JoinConstraint, JoinOperator,
    ObjectName, ObjectNamePart, UnaryOperator, Value,
};
use datafusion::sql::sqlparser::parser::Parser;
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::syntax::dialect::PgDialect;
use crate::syntax::identifiers::fold;

/// A call.
pub(crate) fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    let arguments = arguments.into_iter().map(|e| FunctionArg::Unnamed(FunctionArgExpr::Expr(e))).collect();
    call_with(ObjectName::from(vec![Ident::new(name)]), arguments)
}

/// A call with arguments as they stand in another one.
pub(crate) fn call_with(name: ObjectName, args: Vec<FunctionArg>) -> Expr {
    Expr::Function(Function {
        name,
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: vec![] }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: vec![],
    })
}

/// `a.b`, as it is written in a string.
pub(crate) fn object_name(text: &str) -> Result<ObjectName, SqlError> {
    let parsed = Parser::new(&PgDialect).try_with_sql(text).and_then(|mut p| p.parse_object_name(false));
    parsed.map_err(|_| SqlError::new("42602", "invalid name syntax"))
}

pub(crate) fn number(value: i64) -> Expr {
    let digits = Expr::Value(Value::Number(value.unsigned_abs().to_string(), false).into());
    if value < 0 { Expr::Nested(Box::new(Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(digits) })) } else { digits }
}

/// What a join says of its two sides, if it is one of PostgreSQL's.
pub(crate) fn constraint(operator: &JoinOperator) -> Option<&JoinConstraint> {
    match operator {
        JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint)
        | JoinOperator::Right(constraint)
        | JoinOperator::RightOuter(constraint)
        | JoinOperator::FullOuter(constraint)
        | JoinOperator::CrossJoin(constraint) => Some(constraint),
        _ => None,
    }
}

pub(crate) fn constraint_mut(operator: &mut JoinOperator) -> Option<&mut JoinConstraint> {
    match operator {
        JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint)
        | JoinOperator::Right(constraint)
        | JoinOperator::RightOuter(constraint)
        | JoinOperator::FullOuter(constraint) => Some(constraint),
        _ => None,
    }
}

/// Makes texts of the names behind dots, `zip` in `(c).zip`, so that nobody who visits an expression takes them for columns or relations.
pub(crate) fn hide_attributes(expr: &mut Expr) {
    let Expr::CompoundFieldAccess { access_chain, .. } = expr else { return };
    for access in access_chain {
        if let AccessExpr::Dot(name) = access
            && let Expr::Identifier(ident) = name
        {
            *name = Expr::Value(Value::SingleQuotedString(fold(ident)).into());
        }
    }
}

/// Makes them names again.
pub(crate) fn show_attributes(expr: &mut Expr) {
    let Expr::CompoundFieldAccess { access_chain, .. } = expr else { return };
    for access in access_chain {
        if let AccessExpr::Dot(name) = access
            && let Expr::Value(value) = name
            && let Value::SingleQuotedString(text) = &value.value
        {
            *name = Expr::Identifier(Ident::with_quote('"', text));
        }
    }
}

pub(crate) fn is_row(name: &ObjectName) -> bool {
    matches!(name.0.as_slice(), [ObjectNamePart::Identifier(name)] if name.quote_style.is_none() && fold(name) == "row")
}

pub(crate) fn has_subquery(expr: &Expr) -> bool {
    visit_expressions(expr, |expr| if is_subquery(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// Whether an expression itself is a subquery, EXISTS, or IN over one.
pub(crate) fn is_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. })
}

pub(crate) fn without_parentheses(expr: &Expr) -> &Expr {
    match expr {
        Expr::Nested(inner) => without_parentheses(inner),
        other => other,
    }
}

/// Whether an expression is the word DEFAULT.
pub(crate) fn is_default(expr: &Expr) -> bool {
    matches!(without_parentheses(expr), Expr::Identifier(ident) if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("default"))
}

/// A number as it is written behind a minus, with that. It is a numeric, whose zero has no sign, whatever it is read as.
pub(crate) fn negated(digits: &str) -> String {
    let mantissa = digits.split(['e', 'E']).next().unwrap_or(digits);
    if mantissa.chars().all(|digit| matches!(digit, '0' | '.' | '_')) { digits.to_string() } else { format!("-{digits}") }
}
