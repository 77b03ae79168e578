//! The precedence of operators: PostgreSQL's, and the one that releases up to 0.4 had.
//!
//! In PostgreSQL, all operators without a level of their own share one level, and group from the left. The earlier rule puts `~`, `~~` and
//! their variants beside `=`, and `OPERATOR(…)` beside LIKE. So `a ~ b || c` is `(a ~ b) || c` by the one rule, and `a ~ (b || c)` by the
//! other.

use sqlparser::ast::{BinaryOperator, CastKind, DataType, Expr, SelectItem, SetExpr, Statement};
use sqlparser::tokenizer::Token;

use crate::identifiers::without_parentheses;

/// The rule by which operators without parentheses are grouped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperatorRule {
    Postgres,
    /// The rule for the definitions in the catalog. Releases 0.1 and 0.2 stored them with only the parentheses that the user wrote. Later
    /// releases store texts that mean the same by both rules.
    Earlier,
}

/// Whether a token is one of the operators that match a pattern, such as `~` and `!~~*`.
pub(crate) fn is_match(token: &Token) -> bool {
    use Token as T;
    matches!(token, T::Tilde | T::TildeAsterisk | T::ExclamationMarkTilde | T::ExclamationMarkTildeAsterisk)
        || matches!(token, T::DoubleTilde | T::DoubleTildeAsterisk | T::ExclamationMarkDoubleTilde | T::ExclamationMarkDoubleTildeAsterisk)
}

/// Returns how tightly an operator of PostgreSQL's common level binds by the earlier rule, or `None` for an operator with a level of its own.
fn earlier_level(operator: &BinaryOperator) -> Option<u8> {
    use BinaryOperator as B;
    match operator {
        B::Plus | B::Minus | B::Multiply | B::Divide | B::Modulo | B::PGExp => None,
        B::Eq | B::NotEq | B::Lt | B::LtEq | B::Gt | B::GtEq | B::And | B::Or | B::Xor | B::Overlaps | B::Assignment => None,
        B::PGRegexMatch | B::PGRegexIMatch | B::PGRegexNotMatch | B::PGRegexNotIMatch => Some(0),
        B::PGLikeMatch | B::PGILikeMatch | B::PGNotLikeMatch | B::PGNotILikeMatch => Some(0),
        B::PGCustomBinaryOperator(_) => Some(1),
        _ => Some(2),
    }
}

/// One operation in a chain of operators that share PostgreSQL's common level.
struct Link<'e> {
    left: &'e Expr,
    operator: &'e BinaryOperator,
    right: &'e Expr,
    earlier_level: u8,
}

/// Returns the operations of the chain that an expression ends, from the last to the first.
fn links(chain: &Expr) -> impl Iterator<Item = Link<'_>> {
    fn link(expr: &Expr) -> Option<Link<'_>> {
        let Expr::BinaryOp { left, op, right } = expr else { return None };
        Some(Link { left, operator: op, right, earlier_level: earlier_level(op)? })
    }
    std::iter::successors(link(chain), |last| link(last.left))
}

/// Whether an expression is a chain of operators in which the earlier rule makes another operator the outermost.
pub fn has_earlier_grouping(chain: &Expr) -> bool {
    let mut links = links(chain);
    links.next().is_some_and(|last| links.any(|link| link.earlier_level < last.earlier_level))
}

/// Returns a chain of operators with the outermost operator that the earlier rule gives it. The operands of that operator keep PostgreSQL's
/// grouping.
pub fn earlier_grouping(chain: &Expr) -> Option<Expr> {
    let (later, outermost) = links(chain).enumerate().min_by_key(|(_, link)| link.earlier_level)?;
    let operation = |left: Expr, operator: &BinaryOperator, right: Expr| Expr::BinaryOp {
        left: Box::new(left),
        op: operator.clone(),
        right: Box::new(right),
    };
    let following: Vec<Link<'_>> = links(chain).take(later).collect();
    let right = following.iter().rev().fold(outermost.right.clone(), |left, link| operation(left, link.operator, link.right.clone()));
    Some(operation(outermost.left.clone(), outermost.operator, right))
}

/// Returns the second operator if an expression has two in a row that PostgreSQL refuses without parentheses, as in `a < b = c`,
/// `a LIKE b IN (c)` and `a IS DISTINCT FROM b IS NULL`.
pub fn unassociated_operator(expr: &Expr) -> Option<String> {
    use BinaryOperator as B;
    use Expr as E;
    let is_comparison = |operator: &B| matches!(operator, B::Eq | B::NotEq | B::Lt | B::LtEq | B::Gt | B::GtEq);
    let is_match =
        |left: &E| matches!(left, E::Like { any: false, .. } | E::ILike { any: false, .. } | E::SimilarTo { .. } | E::Between { .. });
    let is_test = |right: &E| {
        matches!(
            right,
            E::IsNull(_) | E::IsNotNull(_) | E::IsDistinctFrom(..) | E::IsNotDistinctFrom(..) | E::IsUnknown(_) | E::IsNotUnknown(_)
        ) || matches!(right, E::IsTrue(_) | E::IsNotTrue(_) | E::IsFalse(_) | E::IsNotFalse(_))
    };
    let word = match expr {
        E::BinaryOp { left, op, .. } | E::AnyOp { left, compare_op: op, .. } | E::AllOp { left, compare_op: op, .. } => {
            let follows_comparison = matches!(left.as_ref(), E::BinaryOp { op: first, .. } if is_comparison(first));
            return (follows_comparison && is_comparison(op)).then(|| op.to_string());
        }
        E::Like { expr: left, .. } if is_match(left) => "LIKE",
        E::ILike { expr: left, .. } if is_match(left) => "ILIKE",
        E::SimilarTo { expr: left, .. } if is_match(left) => "SIMILAR",
        E::Between { expr: left, .. } if is_match(left) => "BETWEEN",
        E::In { expr: left, .. } if is_match(left) => "IN",
        E::IsDistinctFrom(_, right) | E::IsNotDistinctFrom(_, right) if is_test(right) => "IS",
        _ => return None,
    };
    Some(word.to_string())
}

/// Returns a query such as `SELECT a ~ b || c` with its result cast to `boolean`, or `None` for any other statement. The cast tells the
/// binder that a function needs a Boolean result, which only the earlier rule gives.
pub fn with_boolean_result(statement: &Statement) -> Option<Statement> {
    let Statement::Query(query) = statement else { return None };
    let [SelectItem::UnnamedExpr(result) | SelectItem::ExprWithAlias { expr: result, .. }] = query.body.as_select()?.projection.as_slice()
    else {
        return None;
    };
    if !has_earlier_grouping(without_parentheses(result)) {
        return None;
    }
    let cast = Expr::Cast { kind: CastKind::Cast, expr: Box::new(result.clone()), data_type: DataType::Boolean, format: None };
    let mut query = query.clone();
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    let [SelectItem::UnnamedExpr(result) | SelectItem::ExprWithAlias { expr: result, .. }] = select.projection.as_mut_slice() else {
        return None;
    };
    *result = cast;
    Some(Statement::Query(query))
}
