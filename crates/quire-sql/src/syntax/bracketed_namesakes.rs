//! `sum(a * (b - c)), sum(a * b - c)`: keys of groups, aggregates and windows that differ only in their parentheses.
//!
//! The planner calls these by their texts without any, and refuses two of one name. In a select that has such, each operation on the right of an
//! operator stands in a call that gives what it is given. That goes by the tree, so equal expressions stay equal however they are written.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, UnaryOperator};
use quire_walk::{visit_expressions, visit_expressions_mut};

use crate::syntax::ast::call;
use crate::syntax::expressions::taken;
use crate::syntax::subquery_keys::keys_and_items;

pub(super) fn name_apart(query: &mut Query) {
    if let SetExpr::Select(select) = query.body.as_mut() {
        name_apart_in(select, query.order_by.as_mut());
    }
}

/// Likewise in one side of a set operation, which has no order.
pub(super) fn name_apart_in(select: &mut Select, order: Option<&mut OrderBy>) {
    let (mut values, items) = keys_and_items(select);
    values.extend(items.iter_mut().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }));
    if let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = order {
        values.extend(keys.iter_mut().map(|key| &mut key.expr));
    }
    if !values.iter().any(|value| has_brackets(value)) || !has_namesakes(&values) {
        return;
    }
    for value in values {
        let _: ControlFlow<()> = visit_expressions_mut(value, |expr| {
            if let Expr::BinaryOp { right, .. } | Expr::UnaryOp { op: UnaryOperator::Not, expr: right } = expr
                && is_operation(right)
            {
                **right = call("coalesce", vec![taken(right)]);
            }
            ControlFlow::Continue(())
        });
    }
}

fn has_brackets(value: &Expr) -> bool {
    let found = visit_expressions(value, |expr| match expr {
        Expr::Nested(inner) if is_operation(inner) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether two of the values, or of the calls and lists of keys in them, read alike but for their parentheses.
fn has_namesakes(values: &[&mut Expr]) -> bool {
    let mut texts = HashMap::new();
    let mut note = |expr: &Expr| {
        let text = spelled(expr);
        match *texts.entry(text.replace(['(', ')'], "")).or_insert_with(|| text.clone()) == text {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    };
    let found = values.iter().try_for_each(|value| {
        note(value)?;
        visit_expressions(&**value, |expr| match expr {
            Expr::Function(_) => note(expr),
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => sets.iter().flatten().try_for_each(&mut note),
            _ => ControlFlow::Continue(()),
        })
    });
    found.is_break()
}

/// The text of an expression, whichever way it names its columns.
fn spelled(expr: &Expr) -> String {
    let mut expr = expr.clone();
    let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |expr| {
        if let Expr::CompoundIdentifier(parts) = expr
            && let Some(column) = parts.pop()
        {
            *expr = Expr::Identifier(column);
        }
        ControlFlow::Continue(())
    });
    expr.to_string().to_lowercase().replace('"', "")
}

fn is_operation(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_operation(inner),
        Expr::BinaryOp { .. } | Expr::UnaryOp { op: UnaryOperator::Not, .. } | Expr::InList { .. } | Expr::Between { .. } => true,
        Expr::Like { .. } | Expr::ILike { .. } | Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..) => true,
        Expr::IsNull(_) | Expr::IsTrue(_) | Expr::IsFalse(_) | Expr::IsUnknown(_) => true,
        Expr::IsNotNull(_) | Expr::IsNotTrue(_) | Expr::IsNotFalse(_) | Expr::IsNotUnknown(_) => true,
        _ => false,
    }
}
