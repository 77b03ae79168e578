//! Analyzes bound expressions for the planner of row programs.

use quire_binder::tree::walk::Node;
use quire_binder::tree::{CastContext, Constant, Expr, ExprKind, Function, Id, Quantifier, Test, Volatility};
use quire_binder::{Type, builtins};
use quire_types::Catalog;

/// Adds the conjuncts of a condition, in their order.
#[recursive::recursive]
pub(super) fn split(condition: Expr, conjuncts: &mut Vec<Expr>) {
    match condition.kind {
        ExprKind::And(parts) => parts.into_iter().for_each(|part| split(part, conjuncts)),
        ExprKind::Constant(Constant::Boolean(true)) => {}
        _ => conjuncts.push(condition),
    }
}

pub(super) fn conjuncts(condition: Option<Expr>) -> Vec<Expr> {
    let mut all = vec![];
    condition.into_iter().for_each(|condition| split(condition, &mut all));
    all
}

pub(super) fn each_column(expr: &Expr, visit: &mut dyn FnMut(Id)) {
    expr.walk(&mut |node| {
        if let Node::Expr(Expr { kind: ExprKind::Column(id), .. }) = node {
            visit(*id);
        }
        true
    });
}

pub(super) fn has_column(expr: &Expr) -> bool {
    expr.any(&mut |part| part.as_column().is_some())
}

/// Whether an expression's top node calls a volatile or user-defined function, and so must not be repeated. Even a stable user-defined
/// function may raise a notice.
pub(super) fn is_effect(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call(call) if matches!(call.function, Function::User(_)) || call.function.volatility() == Volatility::Volatile)
}

pub(super) fn has_effects(expr: &Expr) -> bool {
    expr.any(&mut is_effect)
}

pub(super) fn is_text(ty: Type) -> bool {
    matches!(ty.plain(), Type::TEXT | Type::VARCHAR)
}

/// Whether two types differ at most in the range or the length of their values.
pub(super) fn are_alike(one: Type, other: Type) -> bool {
    one.is(other) || one.is_integer() && other.is_integer() || is_text(one) && is_text(other)
}

/// Strips COLLATE, and the casts that can neither fail nor change the value, from the top of an expression.
pub(super) fn bare<'e>(mut expr: &'e Expr, catalog: &Catalog) -> &'e Expr {
    let is_lossless = |from: Type, to: Type| {
        let widens = matches!((from, to), (Type::INT2, Type::INT4) | (Type::INT2 | Type::INT4, Type::INT8));
        widens || from == to || to == to.plain() && (from.is(to) || is_text(from) && is_text(to))
    };
    loop {
        match &expr.kind {
            ExprKind::Collate(inner, _) => expr = inner,
            ExprKind::Cast(inner, _) if is_lossless(inner.ty.base(catalog), expr.ty) => expr = inner,
            _ => return expr,
        }
    }
}

/// Casts a value implicitly to a type, unless it has that type.
pub(super) fn converted(value: Expr, ty: Type) -> Expr {
    if value.ty == ty { value } else { Expr::new(ExprKind::Cast(Box::new(value), CastContext::Implicit), ty) }
}

pub(super) fn integer_of(expr: &Expr, catalog: &Catalog) -> Option<i64> {
    if let Constant::Integer(number) = bare(expr, catalog).as_constant()? { Some(*number) } else { None }
}

/// Returns an operator's name if it compares values by their type's sort keys. Geometric types have no such keys.
pub(super) fn comparison_name(operator: &builtins::Operator) -> Option<&'static str> {
    let has_keys = || builtins::type_info(operator.operands[0].oid).is_none_or(|info| info.category != b'G');
    (matches!(operator.name, "=" | "<>" | "<" | "<=" | ">" | ">=") && has_keys()).then_some(operator.name)
}

pub(super) fn comparison(condition: &Expr) -> Option<(&'static str, [&Expr; 2])> {
    let ExprKind::Operator(operator, operands) = &condition.kind else { return None };
    let [left, right] = &operands[..] else { return None };
    Some((comparison_name(operator)?, [left, right]))
}

/// Returns the operands of an `=` condition, if it is true exactly when their comparison keys are equal.
pub(super) fn equality(condition: &Expr) -> Option<[&Expr; 2]> {
    let ("=", [left, right]) = comparison(condition)? else { return None };
    let have_one_key = left.ty == right.ty || are_alike(left.ty, right.ty) && (left.ty.is_integer() || is_text(left.ty));
    (have_one_key && !is_anonymous(left.ty)).then_some([left, right])
}

pub(super) fn is_anonymous(ty: Type) -> bool {
    matches!(ty.plain(), Type::RECORD | Type::RECORD_ARRAY | Type::UNKNOWN)
}

/// Whether a condition only compares columns, constants and parameters. It then reveals nothing about a row, and treats equal values alike.
#[recursive::recursive]
pub(super) fn is_leakproof(condition: &Expr, catalog: &Catalog) -> bool {
    let is_value = |operand: &Expr| {
        let operand = bare(operand, catalog);
        matches!(operand.kind, ExprKind::Column(_) | ExprKind::Constant(_) | ExprKind::Parameter(_)) && !is_anonymous(operand.ty)
    };
    match &condition.kind {
        ExprKind::And(parts) | ExprKind::Or(parts) | ExprKind::Array(parts) => {
            parts.iter().all(|part| part.ty.element(catalog).is_none() && is_leakproof(part, catalog))
        }
        ExprKind::Not(part) | ExprKind::Is(part, _) => is_leakproof(part, catalog),
        ExprKind::Quantified(operator, _, pair) => {
            let is_of_one_type = are_alike(operator.operands[0], operator.operands[1]);
            comparison_name(operator).is_some() && is_of_one_type && is_value(&pair[0]) && is_leakproof(&pair[1], catalog)
        }
        _ => match comparison(condition) {
            Some((_, [left, right])) => are_alike(left.ty, right.ty) && is_value(left) && is_value(right),
            None => is_value(condition),
        },
    }
}

/// Whether a condition cannot be true if an operand for which `test` holds is NULL.
pub(super) fn rejects_null(condition: &Expr, catalog: &Catalog, test: &dyn Fn(&Expr) -> bool) -> bool {
    let passes = |operand: &Expr| test(bare(operand, catalog));
    match &condition.kind {
        ExprKind::Operator(operator, operands) => operator.function.is_strict && operands.iter().any(passes),
        ExprKind::Quantified(operator, Quantifier::Any, pair) => operator.function.is_strict && passes(&pair[0]),
        ExprKind::RowComparison(pairs) => pairs[0].1.iter().any(passes),
        ExprKind::Is(value, Test::NotNull | Test::True | Test::False) | ExprKind::Not(value) => passes(value),
        _ => passes(condition),
    }
}
