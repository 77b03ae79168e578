//! Whether an expression matches an index's key, and whether a condition implies an index's predicate.

use std::cmp::Ordering;

use crate::Type;
use crate::tree::walk::NodeMut;
use crate::tree::{CallForm, CastContext, Constant, Expr, ExprKind, Quantifier, Test};

impl Expr {
    /// Whether this expression of a statement computes the same value as an index's key expression.
    pub fn matches_key(&self, key: &Expr) -> bool {
        self.ty.is(key.ty) && is_same(self, key)
    }

    /// Whether `wanted` is provably true for every row for which this condition is true.
    pub fn implies(&self, wanted: &Expr) -> bool {
        implies(self, wanted)
    }
}

/// Whether two expressions are the same, ignoring whether their casts are explicit. Stored text spells out casts that a statement leaves to
/// the binder.
pub(crate) fn is_same(one: &Expr, other: &Expr) -> bool {
    normalized(one).is_same(&normalized(other))
}

fn normalized(expr: &Expr) -> Expr {
    let mut expr = expr.without_implicit_casts().clone();
    expr.walk_mut(&mut |node| {
        let NodeMut::Expr(expr) = node else { return true };
        while let ExprKind::Collate(value, _) = &mut expr.kind {
            *expr = value.take();
        }
        match &mut expr.kind {
            ExprKind::Cast(value, _) if value.as_constant().is_some() && is_relabeled(value.ty, expr.ty) => expr.kind = value.take().kind,
            ExprKind::Cast(_, context) => *context = CastContext::Explicit,
            ExprKind::Call(call) => call.form = CallForm::default(),
            _ => {}
        }
        true
    });
    expr
}

fn is_relabeled(from: Type, to: Type) -> bool {
    from.is_integer() && to.is_integer() || [from, to].iter().all(|ty| matches!(*ty, Type::TEXT | Type::VARCHAR))
}

/// Whether `wanted` is provably true for every row for which `given` is true.
#[recursive::recursive]
pub(crate) fn implies(given: &Expr, wanted: &Expr) -> bool {
    match (&given.kind, &wanted.kind) {
        (_, ExprKind::And(all)) => all.iter().all(|wanted| implies(given, wanted)),
        (ExprKind::Or(any), _) => any.iter().all(|given| implies(given, wanted)),
        (ExprKind::And(all), _) if all.iter().any(|given| implies(given, wanted)) => true,
        (_, ExprKind::Or(any)) => any.iter().any(|wanted| implies(given, wanted)),
        _ => term_implies(given, wanted),
    }
}

fn term_implies(given: &Expr, wanted: &Expr) -> bool {
    let ((tested, truth), (wanted_tested, wanted_truth)) = (as_test(given), as_test(wanted));
    if truth == wanted_truth && is_same(tested, wanted_tested) {
        return true;
    }
    if let ExprKind::Is(value, Test::NotNull) = &wanted.kind {
        return match &given.kind {
            _ if is_same(tested, value) => true,
            ExprKind::Operator(operator, operands) => operator.function.is_strict && operands.iter().any(|operand| is_same(operand, value)),
            ExprKind::Quantified(_, Quantifier::Any, operands) => is_same(&operands[0], value),
            _ => false,
        };
    }
    let (Some((compared, given, value)), Some((wanted_compared, wanted, limit))) = (comparison(given), comparison(wanted)) else {
        return false;
    };
    let follows = match value.cmp(&limit) {
        Ordering::Equal => given.iter().all(|order| wanted.contains(order)),
        side => wanted.contains(&side) && !given.contains(&side.reverse()),
    };
    follows && is_same(compared, wanted_compared)
}

/// Returns the Boolean expression that a condition tests, and the value for which it passes. `active = true` and `active IS TRUE` both test
/// `active` for true.
fn as_test(condition: &Expr) -> (&Expr, bool) {
    match &condition.kind {
        ExprKind::Is(value, Test::True) => (value, true),
        ExprKind::Is(value, Test::False) | ExprKind::Not(value) => (value, false),
        ExprKind::Operator(operator, operands) if operator.name == "=" => match operands[1].as_constant() {
            Some(Constant::Boolean(truth)) => (&operands[0], *truth),
            _ => (condition, true),
        },
        _ => (condition, true),
    }
}

/// Splits a comparison with an integer constant into the compared expression, the orderings for which it is true, and the integer.
fn comparison(condition: &Expr) -> Option<(&Expr, &'static [Ordering], i64)> {
    use Ordering::{Equal, Greater, Less};
    let ExprKind::Operator(operator, operands) = &condition.kind else { return None };
    let orders: &[Ordering] = match operator.name {
        "=" => &[Equal],
        "<>" => &[Less, Greater],
        "<" => &[Less],
        "<=" => &[Less, Equal],
        ">" => &[Greater],
        ">=" => &[Greater, Equal],
        _ => return None,
    };
    let Constant::Integer(limit) = operands[1].without_implicit_casts().as_constant()? else { return None };
    Some((&operands[0], orders, *limit))
}
