//! What operators mean where an operand is a `jsonb`: functions of ours, and comparisons of what such values compare by.

use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{BinaryExpr, Expr, lit, when};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quire_functions::functions::{as_document, document_among, jsonb_key};
use quire_types::SqlType;

use crate::planner::operands::{Kind, Planned, Side, is_untyped, no_operator, operand_field, operator_of, parameter, typed};

/// What `?` and its kind ask about a key. No other built-in type has them, so that a literal in quotes is a `jsonb` there.
pub(super) fn asked(op: &BinaryOperator, left: Side) -> Side {
    match matches!(op, BinaryOperator::Question | BinaryOperator::QuestionPipe | BinaryOperator::QuestionAnd) && is_untyped(&left) {
        true => Side { sql: Some(SqlType::Jsonb), ..Side::of(typed(&left, SqlType::Jsonb), SqlType::Jsonb.arrow()) },
        false => left,
    }
}

/// `None` when the operator is not one of `jsonb`.
pub(super) fn plan(kind: Kind, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Planned>> {
    use BinaryOperator as Op;
    let is_jsonb = |side: &Side| side.sql == Some(SqlType::Jsonb);
    if !is_jsonb(left) && !is_jsonb(right) {
        return Ok(None);
    }
    // Beside a jsonb a literal in quotes is one.
    let as_either = |side: &Side| is_jsonb(side) || is_untyped(side);
    let both_jsonb = as_either(left) && as_either(right);
    if kind == Kind::Comparison {
        if !both_jsonb {
            return Err(no_operator(op, left, right));
        }
        let key = |side| Box::new(jsonb_key(typed(side, SqlType::Jsonb)));
        return Ok(Some(Planned::Expr(Expr::BinaryExpr(BinaryExpr::new(key(left), operator_of(op), key(right))))));
    }
    let (name, swapped, ty) = match op {
        Op::AtArrow if both_jsonb => ("quire_jsonb_contains", false, Some(SqlType::Jsonb)),
        Op::ArrowAt if both_jsonb => ("quire_jsonb_contains", true, Some(SqlType::Jsonb)),
        Op::StringConcat if both_jsonb => ("quire_jsonb_concat", false, Some(SqlType::Jsonb)),
        _ if !is_jsonb(left) => return Ok(None),
        Op::Question => ("quire_jsonb_has", false, None),
        Op::QuestionPipe => ("quire_jsonb_has_any", false, None),
        Op::QuestionAnd => ("quire_jsonb_has_all", false, None),
        Op::Minus => ("quire_jsonb_delete", false, None),
        Op::HashMinus => ("quire_jsonb_delete_path", false, None),
        Op::AtQuestion => ("quire_jsonb_path_exists", false, Some(SqlType::Jsonpath)),
        Op::AtAt => ("quire_jsonb_path_match", false, Some(SqlType::Jsonpath)),
        _ => return Ok(None),
    };
    let value = |side: &Side| match ty {
        _ if is_jsonb(side) => side.expr.clone(),
        Some(ty) => typed(side, ty),
        None => parameter(op, side.expr.clone()),
    };
    let (first, second) = if swapped { (right, left) } else { (left, right) };
    Ok(Some(Planned::Call(name, vec![value(first), value(second)])))
}

/// What CASE chooses, as a document if it is one: the planner forgets that.
pub(super) fn chosen(expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::Case(case) = &expr else { return expr };
    let results = case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr);
    let fields: Vec<_> = results.filter_map(|result| operand_field(result, schema).ok()).collect();
    match document_among(fields.iter().map(|field| field.as_ref())) {
        Some(ty) => as_document(expr, ty),
        None => expr,
    }
}

/// An array of which it has forgotten so; anything else as it is.
pub(super) fn unnoted(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let is_noted = operand_field(&expr, schema)
        .is_ok_and(|field| field.data_type().is_nested() && document_among([field.as_ref()].into_iter()).is_some());
    if is_noted { when(lit(true), expr).end() } else { Ok(expr) }
}
