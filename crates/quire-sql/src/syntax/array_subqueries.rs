//! `ARRAY(SELECT …)`, by way of `array_agg`: in the query's own select list where that means the same, and else around it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArgumentClause, FunctionArguments, GroupByExpr, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr,
};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::syntax::ast::call;
use crate::syntax::casts::integer_literal;
use crate::syntax::column_names::{derived_names, item_name};
use crate::syntax::expressions::{column, quoted};
use crate::syntax::identifiers::fold;
use crate::syntax::outer_columns::relation_names;
use crate::syntax::queries;
use crate::syntax::set_returning::makes_rows;
use crate::syntax::user_calls::may_vary;

/// What an item is called that is collected from a query's rows.
const ITEM: &str = "quire:item";
/// And their relation.
pub(crate) const ITEMS: &str = "quire:items";

/// The array of what a query gives.
pub(super) fn array_of(mut query: Query, is_aggregate: &dyn Fn(&str) -> bool) -> Result<Expr, SqlError> {
    if derived_names(&query.body).is_some_and(|names| names.len() != 1) {
        return Err(SqlError::syntax("subquery must return only one column"));
    }
    let Some(collected) = collected_within(&query, is_aggregate) else { return Ok(array_of_rows(query)) };
    query.order_by = None;
    if let SetExpr::Select(select) = query.body.as_mut() {
        select.projection = vec![SelectItem::UnnamedExpr(collected)];
    }
    Ok(call("quire_array", vec![Expr::Subquery(Box::new(query))]))
}

/// Likewise of any query. Its rows come in its order.
pub(super) fn array_of_rows(query: Query) -> Expr {
    let rows = queries::derived(Box::new(query), quoted(ITEMS), vec![quoted(ITEM)]);
    let outer = queries::select(vec![SelectItem::UnnamedExpr(call("array_agg", vec![column(ITEM)]))], vec![rows], None);
    call("quire_array", vec![Expr::Subquery(outer)])
}

/// The aggregate that can take the place of a query's item and its ORDER BY, if the query has a row for each that it selects from.
fn collected_within(query: &Query, is_aggregate: &dyn Fn(&str) -> bool) -> Option<Expr> {
    let select = query.body.as_select()?;
    let [item @ (SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. })] = select.projection.as_slice() else {
        return None;
    };
    let mut order: Vec<OrderByExpr> = match query.order_by.as_ref().map(|order| &order.kind) {
        Some(OrderByKind::Expressions(order)) => order.clone(),
        Some(OrderByKind::All(_)) => return None,
        None => vec![],
    };
    let is_cut = query.limit_clause.is_some() || query.fetch.is_some() || !query.locks.is_empty() || select.distinct.is_some();
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty()) || select.having.is_some();
    let changes_rows = order.iter().map(|key| &key.expr).chain([value]).any(|expr| gathers(expr, is_aggregate) || makes_rows(expr));
    if is_cut || is_grouped || changes_rows || selects_outer_only(select) {
        return None;
    }
    for key in &mut order {
        let is_item = match (&key.expr, integer_literal(&key.expr)) {
            (_, Some(1)) => true,
            // The planner says that there is no such position.
            (_, Some(_)) => return None,
            (Expr::Identifier(name), _) => Some(fold(name)) == item_name(item),
            (key, _) => key == value,
        };
        if is_item && may_vary(value) {
            return None;
        }
        if is_item {
            key.expr = value.clone();
        }
    }
    let mut collected = call("array_agg", vec![value.clone()]);
    if let (Expr::Function(Function { args: FunctionArguments::List(list), .. }), false) = (&mut collected, order.is_empty()) {
        list.clauses.push(FunctionArgumentClause::OrderBy(order));
    }
    Some(collected)
}

/// Whether an expression has an aggregate or a window function.
fn gathers(expr: &Expr, is_aggregate: &dyn Fn(&str) -> bool) -> bool {
    let is_one =
        |call: &Function| call.over.is_some() || call.name.0.last().and_then(|p| p.as_ident()).is_some_and(|n| is_aggregate(&fold(n)));
    let found = visit_expressions(expr, |expr| match expr {
        Expr::Function(call) if is_one(call) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether what is selected reads the query around, and no relation of its own: an aggregate of it would be one of that query.
fn selects_outer_only(select: &Select) -> bool {
    let (own, mut reads_outer) = (relation_names(select), false);
    let reads_own = visit_expressions(&select.projection, |expr| {
        let is_own = match expr {
            Expr::Identifier(_) => !select.from.is_empty(),
            Expr::CompoundIdentifier(parts) => parts.iter().any(|part| own.contains(&fold(part))),
            _ => return ControlFlow::Continue(()),
        };
        reads_outer |= !is_own;
        if is_own { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    reads_outer && reads_own.is_continue()
}
