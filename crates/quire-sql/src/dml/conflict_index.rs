//! The unique index that an ON CONFLICT means by its expressions and its WHERE, as PostgreSQL infers it.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Ident, UnaryOperator, Value};
use quire_types::{ConstraintKind, IndexForm, KeyPart, TableDef};

use crate::pg_catalog::deparse;
use crate::syntax::conflict_target::Inferred;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::mentioned_columns::mentioned_columns;

/// Whether a unique index is over just the keys that a statement gives, and has all the rows that it speaks of.
pub(crate) fn is_meant(table: &TableDef, kind: &ConstraintKind, inferred: &Inferred) -> bool {
    let columns;
    let form = match (kind.index_form(), kind.index_columns()) {
        (Some(form), _) => form,
        (None, Some(own)) => {
            columns = IndexForm::over(own);
            &columns
        }
        (None, None) => return false,
    };
    let own: Vec<String> = form.keys.iter().filter_map(|key| key_text(table, &key.part)).collect();
    let given: Vec<String> = inferred.keys.iter().map(|expr| plain_text(table, expr)).collect();
    own.len() == form.keys.len()
        && own.iter().all(|key| given.contains(key))
        && given.iter().all(|key| own.contains(key))
        && form.predicate.as_deref().is_none_or(|sql| follows(table, sql, inferred.condition.as_ref()))
}

fn key_text(table: &TableDef, part: &KeyPart) -> Option<String> {
    let expr = match part {
        KeyPart::Column(id) => Expr::Identifier(Ident::with_quote('"', &table.column(*id)?.name)),
        KeyPart::Expression { sql, .. } => parse_sql_expression(sql).ok()?,
    };
    Some(plain_text(table, &expr))
}

/// An expression as PostgreSQL writes it back: alike for all ways to write it.
fn plain_text(table: &TableDef, expr: &Expr) -> String {
    match expr {
        Expr::Nested(inner) => plain_text(table, inner),
        expr => deparse::check(table, &expr.to_string(), false),
    }
}

/// Whether a predicate is true wherever the condition is.
fn follows(table: &TableDef, predicate: &str, condition: Option<&Expr>) -> bool {
    let (Ok(predicate), Some(condition)) = (parse_sql_expression(predicate), condition) else { return false };
    let given = terms(condition, &BinaryOperator::And);
    terms(&predicate, &BinaryOperator::And).into_iter().all(|wanted| {
        // Any part of an OR will do.
        let ways = terms(wanted, &BinaryOperator::Or);
        given.iter().any(|given| term_follows(table, wanted, given) || ways.iter().any(|way| term_follows(table, way, given)))
    })
}

/// The parts that an operator joins.
fn terms<'a>(expr: &'a Expr, operator: &BinaryOperator) -> Vec<&'a Expr> {
    match expr {
        Expr::Nested(inner) => terms(inner, operator),
        Expr::BinaryOp { left, op, right } if op == operator => [terms(left, operator), terms(right, operator)].concat(),
        other => vec![other],
    }
}

fn term_follows(table: &TableDef, wanted: &Expr, given: &Expr) -> bool {
    let text = |expr: &Expr| plain_text(table, &as_truth(expr));
    if text(wanted) == text(given) {
        return true;
    }
    match wanted {
        // What is compared is not NULL.
        Expr::IsNotNull(inner) => {
            let sides = match given {
                Expr::BinaryOp { left, op, right } if is_comparison(op) => vec![left.as_ref(), right.as_ref()],
                Expr::Between { expr, negated: false, .. } | Expr::InList { expr, negated: false, .. } => vec![expr.as_ref()],
                other if !mentioned_columns(other).is_empty() && matches!(other, Expr::Identifier(_)) => vec![other],
                _ => vec![],
            };
            sides.into_iter().any(|side| text(side) == text(inner))
        }
        _ => match (bound(wanted), bound(given)) {
            (Some((wanted, op, limit)), Some((given, given_op, value))) if text(wanted) == text(given) => {
                reaches(&op, limit, &given_op, value)
            }
            _ => false,
        },
    }
}

/// `active = true` and `active IS TRUE` say no more than `active` where they are true.
fn as_truth(expr: &Expr) -> Expr {
    let is = |expr: &Expr, wanted: bool| matches!(expr, Expr::Value(value) if value.value == Value::Boolean(wanted));
    match expr {
        Expr::Nested(inner) | Expr::IsTrue(inner) => as_truth(inner),
        Expr::IsFalse(inner) => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(as_truth(inner)) },
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } if is(right, true) => as_truth(left),
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } if is(right, false) => {
            Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(as_truth(left)) }
        }
        other => other.clone(),
    }
}

fn is_comparison(op: &BinaryOperator) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
}

/// A comparison with a whole number.
fn bound(expr: &Expr) -> Option<(&Expr, BinaryOperator, i64)> {
    let Expr::BinaryOp { left, op, right } = expr else { return None };
    match right.as_ref() {
        Expr::Value(value) if is_comparison(op) => match &value.value {
            Value::Number(digits, _) => Some((left, op.clone(), digits.parse().ok()?)),
            _ => None,
        },
        _ => None,
    }
}

/// Whether `x op limit` is true wherever `x given value` is.
fn reaches(op: &BinaryOperator, limit: i64, given: &BinaryOperator, value: i64) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    match (op, given) {
        (Eq, Eq) => value == limit,
        (Gt, Gt) | (GtEq, GtEq | Gt | Eq) => value >= limit,
        (Gt, GtEq | Eq) => value > limit,
        (Lt, Lt) | (LtEq, LtEq | Lt | Eq) => value <= limit,
        (Lt, LtEq | Eq) => value < limit,
        (NotEq, Eq) => value != limit,
        (NotEq, Gt) => value >= limit,
        (NotEq, Lt) => value <= limit,
        (NotEq, GtEq) => value > limit,
        (NotEq, LtEq) => value < limit,
        _ => false,
    }
}
