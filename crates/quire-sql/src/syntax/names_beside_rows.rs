//! `SELECT unnest(t.list), f(t.x) AS x`: the planner computes what stands beside such rows together with the columns that it reads, and would not
//! know the result `x` from the column. Nor does it keep a column for ORDER BY that is no result.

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
    let has_namesakes = has_namesakes(select);
    let sorts_made_rows = query.order_by.is_some() && select.projection.iter().any(makes_rows);
    if !has_namesakes && !sorts_made_rows {
        return;
    }
    if matches!(select.distinct, Some(Distinct::On(_))) || !query.locks.is_empty() {
        return;
    }
    let Some(names) = select.projection.iter().map(item_name).collect::<Option<Vec<String>>>() else { return };
    let keys = match query.order_by.as_mut().map(|order| &mut order.kind) {
        Some(OrderByKind::Expressions(keys)) => keys.as_mut_slice(),
        Some(OrderByKind::All(_)) => return,
        None => &mut [],
    };
    let is_result = |key: &Expr| match key {
        Expr::Identifier(name) => names.contains(&fold(name)),
        Expr::Value(position) => matches!(position.value, Value::Number(..)),
        _ => false,
    };
    let is_shown = |column: &Expr| {
        let is_item = |item: &SelectItem| expr_of(item).is_some_and(|item| parts(item).pop() == parts(column).pop());
        is_result(column) || select.projection.iter().any(is_item)
    };
    let reads_other = |key: &Expr| {
        let is_item = select.projection.iter().any(|item| expr_of(item) == Some(key));
        let other = |expr: &Expr| if is_column(expr) && !is_shown(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        !is_item && visit_expressions(key, other).is_break()
    };
    let needs_keys = select.distinct.is_none() && keys.iter().any(|key| reads_other(&key.expr));
    if !(needs_keys || has_namesakes && keys.iter().all(|key| is_result(&key.expr))) {
        return;
    }
    // What is no result is computed within, and ordered by around it.
    let mut hidden = vec![];
    for key in keys.iter_mut().filter(|key| !is_result(&key.expr)) {
        let name = Ident::with_quote('"', format!("quire:order{}", hidden.len()));
        hidden.push(SelectItem::ExprWithAlias { expr: std::mem::replace(&mut key.expr, Expr::Identifier(name.clone())), alias: name });
    }
    let mut shown = vec![];
    for (at, (item, name)) in select.projection.iter_mut().zip(names).enumerate() {
        let Some(expr) = expr_of(item) else { return };
        let alias = marked(&name, at);
        let called = if let SelectItem::ExprWithAlias { alias, .. } = &*item { alias.clone() } else { Ident::with_quote('"', name) };
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: alias.clone() };
        shown.push(SelectItem::ExprWithAlias { expr: Expr::Identifier(alias), alias: called });
    }
    select.projection.extend(hidden);
    let mut named = queries::select(vec![], vec![], None);
    std::mem::swap(&mut named.body, &mut query.body);
    query.body = queries::select(shown, vec![queries::derived(named, Ident::new("named"), vec![])], None).body;
}

/// Whether rows are made in the select list beside a result that has the name of a column it mentions, and is neither that column nor such rows.
fn has_namesakes(select: &Select) -> bool {
    if !select.projection.iter().any(makes_rows) {
        return false;
    }
    let (mut columns, mut beside) = (HashSet::new(), vec![]);
    for item in &select.projection {
        let Some(expr) = expr_of(item) else { return false };
        let _: ControlFlow<()> = visit_expressions(expr, |expr| {
            columns.extend(parts(expr).pop());
            ControlFlow::Continue(())
        });
        if let SelectItem::ExprWithAlias { expr, alias } = item
            && !makes_rows(item)
            && !is_column(expr)
        {
            beside.push(fold(alias));
        }
    }
    beside.iter().any(|name| columns.contains(name))
}

fn expr_of(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

fn makes_rows(item: &SelectItem) -> bool {
    let unnests = |expr: &Expr| match expr {
        Expr::Function(call) if is_unnest(call) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    expr_of(item).is_some_and(|expr| gives_rows(expr) || visit_expressions(expr, unnests).is_break())
}

fn is_unnest(call: &Function) -> bool {
    call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| fold(name) == "unnest")
}
