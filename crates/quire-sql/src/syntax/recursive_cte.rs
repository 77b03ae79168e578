//! WITH RECURSIVE: the planner wants both terms alike to the last note on a column, where Postgres wants one type.
//!
//! A column of a table is noted to be that table's, and NOT NULL; what is computed from it is neither. So the columns that the terms select
//! are made values that are no table's, and those of the first may be NULL. A number with a fraction in the first is a numeric of any precision, as
//! it is in Postgres, so that the steps keep their digits.

pub(crate) mod form;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Function, Ident, Query, Select, SelectItem, SetExpr, SetOperator, Value, With};
use quire_functions::functions::TERM;
use quire_types::SqlType;
use quire_walk::visit_expressions;

use crate::syntax::ast::call;
use crate::syntax::casts::{type_number, typed_cast};
use crate::syntax::column_names::is_column;
use crate::syntax::identifiers::fold;
use crate::syntax::set_returning::gives_rows;

/// Makes the terms of recursive queries alike.
pub(crate) fn separate(with: &mut With) {
    if !with.recursive {
        return;
    }
    for cte in &mut with.cte_tables {
        let name = fold(&cte.alias.name);
        let Query { body, .. } = cte.query.as_mut();
        let SetExpr::SetOperation { op: SetOperator::Union, left, right, .. } = body.as_mut() else { continue };
        let (SetExpr::Select(_) | SetExpr::Values(_), SetExpr::Select(recursive)) = (left.as_ref(), right.as_mut()) else { continue };
        if !mentions(recursive, &name) || has_wildcard(recursive) {
            continue;
        }
        if let SetExpr::Select(first) = left.as_mut() {
            if has_wildcard(first) {
                continue;
            }
            let computed = recursive.projection.iter().map(|item| is_computed(expr_of(item)));
            first.projection.iter_mut().zip(computed).for_each(|(item, is_computed)| {
                if is_computed {
                    free_numeric(item);
                }
                first_item(item);
            });
        }
        recursive.projection.iter_mut().enumerate().for_each(recursive_item);
    }
}

fn mentions(select: &Select, name: &str) -> bool {
    select.from.iter().any(|from| from.to_string().to_lowercase().contains(&name.to_lowercase()))
}

fn has_wildcard(select: &Select) -> bool {
    select.projection.iter().any(|item| !matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. }))
}

fn is_plain(expr: &Expr) -> bool {
    is_column(expr) || matches!(expr, Expr::Value(_) | Expr::UnaryOp { .. } | Expr::Cast { .. })
}

/// What the first term selects gives the result its names.
fn first_item(item: &mut SelectItem) {
    match item {
        SelectItem::ExprWithAlias { expr, .. } if is_plain(expr) => value(expr),
        SelectItem::UnnamedExpr(expr) => {
            let name = match &*expr {
                Expr::Identifier(name) => Some(name.clone()),
                Expr::CompoundIdentifier(parts) => parts.last().cloned(),
                _ => None,
            };
            if let Some(alias) = name {
                value(expr);
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
        }
        _ => {}
    }
}

fn expr_of(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Whether a term's value is of a type of its own: a literal takes that of the first term. What gives rows is left to who makes rows of it.
fn is_computed(expr: Option<&Expr>) -> bool {
    expr.is_some_and(|expr| !is_column(expr) && !matches!(expr, Expr::Value(_)) && !gives_rows(expr) && !unnests(expr))
}

fn unnests(expr: &Expr) -> bool {
    let is_unnest = |call: &Function| call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| fold(name) == "unnest");
    let found = visit_expressions(expr, |expr| match expr {
        Expr::Function(call) if is_unnest(call) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Makes a numeric of any precision of a number with a fraction.
fn free_numeric(item: &mut SelectItem) {
    if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
        && let Expr::Value(literal) = &*expr
        && matches!(&literal.value, Value::Number(digits, _) if digits.contains('.'))
    {
        *expr = typed_cast(expr.clone(), SqlType::NUMERIC);
    }
}

fn recursive_item((position, item): (usize, &mut SelectItem)) {
    match item {
        SelectItem::ExprWithAlias { expr, .. } if is_column(expr) || is_computed(Some(expr)) => value(expr),
        SelectItem::UnnamedExpr(expr) if is_column(expr) || is_computed(Some(expr)) => {
            value(expr);
            let alias = Ident::with_quote('"', format!("{TERM}:{position}"));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
        _ => {}
    }
}

fn value(expr: &mut Expr) {
    type_number(expr);
    *expr = call(TERM, vec![expr.clone()]);
}
