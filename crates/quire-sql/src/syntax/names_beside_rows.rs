//! `SELECT unnest(t.list), f(t.x) AS x`: the planner computes what stands beside such rows together with the columns that it reads, and would not
//! know the result `x` from the column.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Distinct, Expr, Function, Ident, OrderByKind, Query, Select, SelectItem, SetExpr, Value};
use quire_walk::visit_expressions;

use crate::syntax::column_names::{is_column, item_name, marked, parts};
use crate::syntax::identifiers::fold;
use crate::syntax::queries;
use crate::syntax::set_returning::gives_rows;

/// Gives the results of such a query names that no column has, and has a query around it call them as they were.
pub(crate) fn tell_apart(query: &mut Query) {
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    if !has_namesakes(select) || matches!(select.distinct, Some(Distinct::On(_))) || !query.locks.is_empty() {
        return;
    }
    let Some(names) = select.projection.iter().map(item_name).collect::<Option<Vec<String>>>() else { return };
    // What is no result can only be ordered by within.
    let is_result = |key: &Expr| match key {
        Expr::Identifier(name) => names.contains(&fold(name)),
        Expr::Value(position) => matches!(position.value, Value::Number(..)),
        _ => false,
    };
    if let Some(order) = &query.order_by
        && !matches!(&order.kind, OrderByKind::Expressions(keys) if keys.iter().all(|key| is_result(&key.expr)))
    {
        return;
    }
    let mut shown = vec![];
    for (at, (item, name)) in select.projection.iter_mut().zip(names).enumerate() {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = &*item else { return };
        let alias = marked(&name, at);
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: alias.clone() };
        shown.push(SelectItem::ExprWithAlias { expr: Expr::Identifier(alias), alias: Ident::with_quote('"', name) });
    }
    let mut named = queries::select(vec![], vec![], None);
    std::mem::swap(&mut named.body, &mut query.body);
    query.body = queries::select(shown, vec![queries::derived(named, Ident::new("named"), vec![])], None).body;
}

/// Whether rows are made in the select list beside a result that has the name of a column it mentions, and is neither that column nor such rows.
fn has_namesakes(select: &Select) -> bool {
    let (mut columns, mut beside, mut makes_rows) = (HashSet::new(), vec![], false);
    for item in &select.projection {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { return false };
        let mut is_of_rows = gives_rows(expr);
        let _: ControlFlow<()> = visit_expressions(expr, |expr| {
            is_of_rows |= matches!(expr, Expr::Function(call) if is_unnest(call));
            columns.extend(parts(expr).pop());
            ControlFlow::Continue(())
        });
        makes_rows |= is_of_rows;
        if let SelectItem::ExprWithAlias { expr, alias } = item
            && !is_of_rows
            && !is_column(expr)
        {
            beside.push(fold(alias));
        }
    }
    makes_rows && beside.iter().any(|name| columns.contains(name))
}

fn is_unnest(call: &Function) -> bool {
    call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| fold(name) == "unnest")
}
