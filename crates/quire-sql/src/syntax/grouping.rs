//! What DISTINCT ON, GROUP BY and ORDER BY name, in forms that the planner knows.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, GroupByExpr, OrderBy, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr};
use datafusion::sql::sqlparser::tokenizer::Span;
use quire_walk::{Visit, visit_expressions};

use crate::SqlError;
use crate::syntax::ambiguous_names::is_same;
use crate::syntax::ast::{call, number, without_parentheses};
use crate::syntax::casts::integer_literal;
use crate::syntax::column_names::{is_column, item_name, marked, parts};
use crate::syntax::expressions::{binary, both, case, nested, taken};
use crate::syntax::grouping_sets;
use crate::syntax::identifiers::fold;

/// The item that a position means, as ORDER BY counts them.
enum At<'a> {
    Item(&'a SelectItem),
    /// What is behind a wildcard is not known here.
    Unknown,
    Nothing,
}

fn at(position: i32, items: &[SelectItem]) -> At<'_> {
    let Some(index) = usize::try_from(position).ok().and_then(|position| position.checked_sub(1)) else { return At::Nothing };
    let is_named = |item: &SelectItem| matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. });
    match items.get(index) {
        _ if !items.iter().take(index + 1).all(is_named) => At::Unknown,
        Some(item) => At::Item(item),
        None => At::Nothing,
    }
}

/// `SELECT 1 … GROUP BY x ORDER BY 1`: the planner finds what is computed and sorted by only under a name.
pub(crate) fn name_sorted_items(query: &mut Query) {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) = (query.body.as_mut(), &mut query.order_by)
    else {
        return;
    };
    if let Some(ast::Distinct::On(distinct)) = &mut select.distinct {
        // Of a column under its own name, it does not see that both mean the same.
        for key in keys.iter_mut().map(|key| &mut key.expr).chain(distinct) {
            if let Some(At::Item(SelectItem::ExprWithAlias { expr: column @ Expr::CompoundIdentifier(parts), alias })) =
                integer_literal(key).map(|position| at(position, &select.projection))
                && parts.last().map(fold) == Some(fold(alias))
            {
                *key = column.clone();
            }
        }
    }
    for position in keys.iter().filter_map(|key| integer_literal(&key.expr)) {
        let At::Item(item @ SelectItem::UnnamedExpr(expr)) = at(position, &select.projection) else { continue };
        let Some(name) = item_name(item).filter(|_| !is_column(expr)) else { continue };
        let index = position as usize - 1;
        select.projection[index] = SelectItem::ExprWithAlias { expr: expr.clone(), alias: marked(&name, index) };
    }
}

/// `DISTINCT ON (a, b) … ORDER BY b`: ORDER BY may begin with the keys in any order, and end before all are named. The planner wants
/// both to begin alike.
pub(crate) fn in_sorted_order(query: &mut Query) {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(order), .. })) = (query.body.as_mut(), &mut query.order_by)
    else {
        return;
    };
    if select.distinct == Some(ast::Distinct::Distinct) {
        // Behind DISTINCT it has only the results, and does not know them by their expressions.
        for sorted in order.iter_mut() {
            by_position(&mut sorted.expr, &select.projection);
        }
    }
    let Select { distinct: Some(ast::Distinct::On(keys)), projection: items, .. } = select.as_mut() else { return };
    let are_one = |one: &Expr, other: &Expr| is_same(meant(one, items), meant(other, items));
    let mut once: Vec<OrderByExpr> = vec![];
    for sorted in order.drain(..) {
        if !once.iter().any(|earlier| are_one(&earlier.expr, &sorted.expr)) {
            once.push(sorted);
        }
    }
    *order = once;
    let mut open = std::mem::take(keys);
    for sorted in order.iter() {
        let Some(at) = open.iter().position(|key| are_one(key, &sorted.expr)) else { break };
        keys.push(open.remove(at));
        open.retain(|key| !are_one(key, &sorted.expr));
    }
    if keys.len() == order.len() {
        order.extend(open.iter().cloned().map(|expr| OrderByExpr { expr, options: Default::default(), with_fill: None }));
    }
    keys.extend(open);
}

/// Makes a key the position of an item that is computed alike, if there is one.
pub(crate) fn by_position(key: &mut Expr, items: &[SelectItem]) -> bool {
    let is_it = |position: &i32| matches!(at(*position, items), At::Item(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) if expr == key);
    let is_computed = !is_column(key) && integer_literal(key).is_none();
    let found = (1..).take(items.len()).filter(|_| is_computed).find(is_it);
    found.map(|position| *key = number(position.into())).is_some()
}

/// The columns that a query, or one within it, groups by, without their relations.
pub(crate) fn grouped_columns(query: &Query) -> Vec<String> {
    struct Keys(Vec<String>);
    impl ast::Visitor for Keys {
        type Break = ();
        fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
            if let GroupByExpr::Expressions(keys, _) = &select.group_by {
                self.0.extend(keys.iter().filter_map(|key| parts(meant(key, &select.projection)).pop()));
            }
            ControlFlow::Continue(())
        }
    }
    let mut keys = Keys(vec![]);
    let _: ControlFlow<()> = query.visit(&mut keys);
    keys.0
}

/// What a key stands for, if it is the position or the name of an item.
pub(crate) fn meant<'a>(key: &'a Expr, items: &'a [SelectItem]) -> &'a Expr {
    let is_named = |item: &&SelectItem| matches!((item, key), (SelectItem::ExprWithAlias { alias, .. }, Expr::Identifier(name)) if fold(alias) == fold(name));
    let item = match integer_literal(key).map(|position| at(position, items)) {
        Some(At::Item(item)) => Some(item),
        _ => items.iter().find(is_named),
    };
    match item {
        Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) => expr,
        _ => key,
    }
}

/// `DISTINCT ON (1)` means the first item. What is there twice, by whatever name, the planner would look for twice.
pub(crate) fn of_distinct(select: &mut Select) {
    let Some(ast::Distinct::On(keys)) = &mut select.distinct else { return };
    for key in keys.iter_mut() {
        match integer_literal(key).map(|position| at(position, &select.projection)) {
            Some(At::Item(SelectItem::UnnamedExpr(expr))) => *key = expr.clone(),
            Some(At::Item(SelectItem::ExprWithAlias { alias, .. })) => *key = Expr::Identifier(alias.clone()),
            _ => {}
        }
    }
    let mut once: Vec<Expr> = vec![];
    keys.retain(|key| {
        let key = meant(key, &select.projection).clone();
        let is_new = !once.contains(&key);
        once.push(key);
        is_new
    });
}

pub(crate) fn of_groups(select: &mut Select) -> Result<(), SqlError> {
    let GroupByExpr::Expressions(keys, _) = &mut select.group_by else { return Ok(()) };
    for key in keys.iter_mut() {
        grouping_sets::write_out_nested(key)?;
        if let Expr::GroupingSets(sets) | Expr::Rollup(sets) | Expr::Cube(sets) = key {
            sets.iter_mut().flatten().try_for_each(|key| in_set(key, &select.projection))?;
        }
        grouping_sets::rolled_up_once(key);
        without_signs(key)?;
    }
    let flat = |key: Expr| match without_parentheses(&key) {
        Expr::Tuple(parts) if !parts.is_empty() => parts.clone(),
        _ => vec![key],
    };
    *keys = std::mem::take(keys).into_iter().flat_map(flat).collect();
    grouping_sets::without_empty(keys);
    grouping_sets::mark_end(keys);
    // Without keys the planner makes a group only for an aggregate, or for a literal.
    let is_subquery = |expr: &Expr| match expr {
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    let is_aggregate = |expr: &Expr| match expr {
        Expr::Function(call) if ["count", "sum", "min", "max", "avg"].contains(&call.name.to_string().to_lowercase().as_str()) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    };
    let may_lack_one =
        |having: &Expr| visit_expressions(having, is_subquery).is_break() || visit_expressions(having, is_aggregate).is_continue();
    if keys.is_empty()
        && let Some(having) = select.having.as_mut().filter(|having| may_lack_one(having))
    {
        let counted = binary(call("count", vec![number(1)]), ast::BinaryOperator::GtEq, number(0));
        *having = both(nested(taken(having)), counted);
    }
    Ok(())
}

/// Minus signs are a part of a number: it is a position still, or no key at all. A parameter's value, which stands nowhere, is neither.
fn without_signs(key: &mut Expr) -> Result<(), SqlError> {
    let (mut inner, mut has_sign) = (&*key, false);
    while let Expr::Nested(next) | Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr: next } = inner {
        has_sign |= matches!(inner, Expr::UnaryOp { .. });
        inner = next;
    }
    let (true, Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(..), span })) = (has_sign, inner) else { return Ok(()) };
    if *span == Span::empty() {
        *key = case([(Expr::Value(ast::Value::Boolean(true).into()), taken(key))], None);
        return Ok(());
    }
    match integer_literal(key) {
        Some(position @ 1..) => *key = number(position.into()),
        Some(position) => return Err(SqlError::new("42P10", format!("GROUP BY position {position} is not in select list"))),
        None => return Err(SqlError::syntax("non-integer constant in GROUP BY")),
    }
    Ok(())
}

/// The planner knows positions as keys of their own, and takes them for constants in sets.
fn in_set(key: &mut Expr, items: &[SelectItem]) -> Result<(), SqlError> {
    let Some(position) = integer_literal(key) else { return Ok(()) };
    match at(position, items) {
        At::Item(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) => *key = expr.clone(),
        At::Item(_) | At::Unknown => return Err(SqlError::unsupported("a position behind * in GROUPING SETS, ROLLUP and CUBE")),
        At::Nothing => return Err(SqlError::new("42P10", format!("GROUP BY position {position} is not in select list"))),
    }
    Ok(())
}
