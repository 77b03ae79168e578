//! `sum(a / b) FILTER (WHERE b <> 0)`: what FILTER leaves out is not computed, and its error not met.
//!
//! DataFusion 55.2 computes the arguments of an aggregate for all rows, and filters then. So a part that may fail stands in a CASE.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, OrderByExpr,
};
use quire_optimizer::refuses_values;
use quire_types::SqlType;
use quire_walk::{visit_expressions, visit_expressions_mut};

use crate::syntax::ast::has_subquery;
use crate::syntax::column_names::{column_name, is_column};
use crate::syntax::expressions::{case, taken};
use crate::syntax::identifiers::fold;
use crate::syntax::mentioned_columns::names_column;
use crate::syntax::type_names::{domain_of, sql_type};
use crate::syntax::user_calls::{called, may_vary};

/// Holds those parts back, if the expression is such an aggregate.
pub(crate) fn hold_back(expr: &mut Expr) {
    let Expr::Function(Function { filter: Some(filter), args: FunctionArguments::List(list), within_group, over, .. }) = expr else {
        return;
    };
    if may_vary(filter) || has_subquery(filter) {
        return;
    }
    let of_order = |order: &mut Vec<OrderByExpr>| order.iter_mut().for_each(|key| only_where(filter, &mut key.expr));
    if !within_group.is_empty() {
        // Its other arguments are of no row.
        return of_order(within_group);
    }
    for clause in &mut list.clauses {
        if let FunctionArgumentClause::OrderBy(order) = clause {
            of_order(order);
        }
    }
    for argument in &mut list.args {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument {
            let mut held = value.clone();
            only_where(filter, &mut held);
            // Any part of a window's argument may be a key of GROUP BY, and has to stay as that is.
            *value = if over.is_some() && held != *value { case([(*filter.clone(), taken(value))], None) } else { held };
        }
    }
}

fn only_where(filter: &Expr, value: &mut Expr) {
    // Within a query the filter would read other columns.
    if has_subquery(value) {
        return;
    }
    let _: ControlFlow<()> = visit_expressions_mut(value, |expr| {
        if let Some(part) = refused(expr, filter).filter(|part| names_column(part)) {
            *part = case([(filter.clone(), taken(part))], None);
        }
        ControlFlow::Continue(())
    });
}

/// What has to be NULL for an expression not to fail, if it refuses values that people test for first.
fn refused<'a>(expr: &'a mut Expr, filter: &Expr) -> Option<&'a mut Expr> {
    let is_whole = match &*expr {
        Expr::Function(call) => {
            called(&call.name).is_some()
                || call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| refuses_values(&fold(name)))
        }
        Expr::Cast { data_type, .. } => domain_of(data_type).is_some(),
        // Of infinite moments. Most differences are of numbers, and not worth a CASE.
        Expr::BinaryOp { left, op: BinaryOperator::Minus, right } => is_tested(left, filter) || is_tested(right, filter),
        _ => false,
    };
    let takes_all = |ty: SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Composite(_));
    match expr {
        _ if is_whole => Some(expr),
        Expr::BinaryOp { op: BinaryOperator::Divide | BinaryOperator::Modulo, right, .. } => Some(right),
        Expr::Cast { expr, data_type, .. } => sql_type(data_type).is_ok_and(|ty| !takes_all(ty)).then_some(&mut **expr),
        _ => None,
    }
}

/// Whether a filter speaks of a column of a value.
fn is_tested(value: &Expr, filter: &Expr) -> bool {
    let name = |expr: &Expr| is_column(expr).then(|| column_name(expr));
    let has = |within: &Expr, test: &dyn Fn(&Expr) -> bool| {
        visit_expressions(within, |expr| if test(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
    };
    has(value, &|expr| name(expr).is_some_and(|column| has(filter, &|expr| name(expr).as_ref() == Some(&column))))
}
