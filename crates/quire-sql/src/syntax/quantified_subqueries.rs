//! `x > ALL (SELECT …)` and its kind. The planner has a join for the plainest of them; for all others the rows become an array.

use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, Query, SelectItem, SetExpr};

use crate::syntax::ast::has_subquery;
use crate::syntax::expressions::taken;
use crate::syntax::{array_subqueries, function_forms, outer_columns, queries};

/// Within other queries (not `is_outermost`) the planner's join loses the columns of those further out.
pub(super) fn rewrite(expr: &mut Expr, is_outermost: bool) {
    let is_any = matches!(expr, Expr::AnyOp { .. });
    let (Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }) = expr else { return };
    let Expr::Subquery(query) = right.as_mut() else { return };
    if !(is_outermost && function_forms::is_comparison(compare_op) && name_item(query)) {
        let rows = array_subqueries::array_of_rows(*queries::take(query));
        *expr = function_forms::quantified(taken(left), &compare_op.clone(), rows, is_any);
    }
}

/// Whether a query gives a column of one table. That gets a name then: the planner joins both sides, and would take a column of the same name in
/// both for one. Out of other queries it would not take the conditions that depend on the row around.
fn name_item(query: &mut Query) -> bool {
    let is_plain = query.with.is_none() && query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none();
    let SetExpr::Select(select) = query.body.as_mut() else { return false };
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty()) || select.having.is_some();
    if !is_plain || is_grouped || select.distinct.is_some() || select.selection.as_ref().is_some_and(has_subquery) {
        return false;
    }
    let [SelectItem::UnnamedExpr(column) | SelectItem::ExprWithAlias { expr: column, .. }] = select.projection.as_slice() else {
        return false;
    };
    if !outer_columns::is_of_only_table(column, select) {
        return false;
    }
    select.projection = vec![queries::item(column.clone(), "quire:item")];
    true
}
