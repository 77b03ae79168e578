//! Subqueries in keys of groups, in aggregates and in windows: `SELECT sum((SELECT …)), sum((SELECT …)) … GROUP BY (SELECT name …), t.name`.
//!
//! The planner finds these again by their names. That of a subquery is its column's, or `EXISTS` or `IN`: so it would take one for another,
//! or for a column of a relation. Here each gets a name that only its equals have.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, Function, GroupByExpr, NamedWindowDefinition, NamedWindowExpr, Query, Select, SelectItem, SetExpr, VisitorMut,
};
use quire_functions::functions;
use quire_walk::{VisitMut, visit_expressions};

use crate::syntax::ast::without_parentheses;
use crate::syntax::expressions::{both, case, is_not_null, nested, quoted, taken, text_literal};
use crate::syntax::grouping::meant;
use crate::syntax::identifiers::fold;

/// Names such subqueries of a query, wherever its results, groups and order have them.
pub(crate) fn name_apart(query: &mut Query) {
    let Query { body, order_by, .. } = query;
    if let SetExpr::Select(select) = body.as_mut() {
        apart(select, order_by);
    }
}

/// Likewise of one side of a set operation.
pub(crate) fn name_apart_in(select: &mut Select) {
    apart(select, &mut None::<Expr>);
}

fn apart(select: &mut Select, order: &mut impl VisitMut) {
    let mut walk = Walk::default();
    walk.over(select, order);
    let GroupByExpr::Expressions(keys, _) = &select.group_by else { return };
    let is_key = |key: &Expr| matches!(without_parentheses(meant(key, &select.projection)), Expr::Subquery(_));
    let has_several = walk.found.len() > 1 && (walk.is_gathered || !keys.is_empty());
    if has_several || keys.iter().any(is_key) {
        Walk { names: Some(walk.is_gathered), ..Walk::default() }.over(select, order);
    }
}

/// Looks at the subqueries of one select, not at those within them.
#[derive(Default)]
struct Walk {
    /// If it gives them their names: whether any is within a call, which is called by no subquery's column.
    names: Option<bool>,
    queries: usize,
    /// Calls under way that may be aggregates or windows.
    calls: usize,
    /// The names of the first two that differ.
    found: Vec<String>,
    /// Whether one is within such a call.
    is_gathered: bool,
    /// Where the queries are that ANY and ALL under way compare with: they are no values.
    quantified: Vec<*const Expr>,
}

impl Walk {
    fn over(&mut self, select: &mut Select, order: &mut impl VisitMut) {
        let (keys, projection) = keys_and_items(select);
        let _: ControlFlow<()> = keys.into_iter().try_for_each(|key| key.visit(self));
        let _: [ControlFlow<()>; 2] = [projection.visit(self), order.visit(self)];
    }
}

/// What may name a select's groups: HAVING with the keys of groups, DISTINCT and windows; and its list.
pub(super) fn keys_and_items(select: &mut Select) -> (Vec<&mut Expr>, &mut Vec<SelectItem>) {
    let Select { projection, having, group_by, distinct, named_window, .. } = select;
    let mut keys: Vec<&mut Expr> = having.iter_mut().collect();
    if let GroupByExpr::Expressions(grouped, _) = group_by {
        keys.extend(grouped);
    }
    if let Some(Distinct::On(distinct)) = distinct {
        keys.extend(distinct);
    }
    for NamedWindowDefinition(_, window) in named_window {
        if let NamedWindowExpr::WindowSpec(spec) = window {
            keys.extend(spec.partition_by.iter_mut().chain(spec.order_by.iter_mut().map(|sorted| &mut sorted.expr)));
        }
    }
    (keys, projection)
}

fn may_gather(expr: &Expr) -> bool {
    let Expr::Function(Function { name, .. }) = expr else { return false };
    let name = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
    !matches!(name.as_str(), "coalesce" | "nullif" | "greatest" | "least") && !name.starts_with("pg_") && !functions::is_ours(&name)
}

/// The query of `x = ANY (SELECT …)` and its kind.
fn compared_with(expr: &Expr) -> Option<&Expr> {
    let right = match expr {
        Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => right,
        Expr::Like { any: true, pattern, .. } | Expr::ILike { any: true, pattern, .. } => pattern,
        _ => return None,
    };
    Some(right.as_ref()).filter(|right| matches!(right, Expr::Subquery(_)))
}

impl VisitorMut for Walk {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.calls += usize::from(self.queries == 0 && may_gather(expr));
        self.quantified.extend(compared_with(expr).map(std::ptr::from_ref));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.calls -= usize::from(self.queries == 0 && may_gather(expr));
        let is_one = match &*expr {
            Expr::Subquery(_) => self.quantified.pop_if(|query| std::ptr::eq(*query, expr)).is_none(),
            Expr::Exists { .. } | Expr::InSubquery { .. } => true,
            other => compared_with(other).is_some(),
        };
        if self.queries > 0 || !is_one {
            return ControlFlow::Continue(());
        }
        let mut hasher = DefaultHasher::new();
        expr.hash(&mut hasher);
        let name = format!("quire:key:{:x}", hasher.finish());
        self.is_gathered |= self.calls > 0;
        if let Some(is_gathered) = self.names {
            give_name(expr, name, is_gathered);
        } else if self.found.len() < 2 && !self.found.contains(&name) {
            self.found.push(name);
        }
        ControlFlow::Continue(())
    }
}

/// A condition that always holds carries the name where no column can.
fn give_name(expr: &mut Expr, name: String, is_gathered: bool) {
    let always = is_not_null(text_literal(&name));
    match expr {
        Expr::Subquery(subquery) => {
            if is_gathered || !name_column(subquery, name) {
                *expr = case([(always, taken(expr))], None);
            }
        }
        _ => *expr = nested(both(nested(taken(expr)), always)),
    }
}

/// Whether the only column of a query could be given another name.
fn name_column(subquery: &mut Query, name: String) -> bool {
    let Query { body, order_by, .. } = subquery;
    let SetExpr::Select(select) = body.as_mut() else { return false };
    let Select { projection, group_by, distinct, .. } = select.as_mut();
    let [item] = projection.as_mut_slice() else { return false };
    let expr = match &*item {
        SelectItem::UnnamedExpr(expr) => expr,
        SelectItem::ExprWithAlias { expr, alias } => {
            let is_alias = |expr: &Expr| match expr {
                Expr::Identifier(name) if fold(name) == fold(alias) => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            };
            let is_gathered = distinct.is_some() || !matches!(group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
            if is_gathered || visit_expressions(&*order_by, is_alias).is_break() {
                return false;
            }
            expr
        }
        _ => return false,
    };
    *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(name) };
    true
}
