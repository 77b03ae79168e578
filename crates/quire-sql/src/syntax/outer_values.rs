//! Values that a subquery has from the query around it, and that this one has to compute: its aggregates, as in
//! `HAVING EXISTS (SELECT … WHERE u.y = max(t.x))`, and the items of a row that is compared with the subquery's rows.
//!
//! The planner computes everything where it is written. So each such value is written twice: beside the subquery, in a call of [`GIVEN`], and
//! within it in a call of [`TAKEN`], which only tells its type. `planner::outer_values` puts the one in the place of the other.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, ObjectName, ObjectNamePart, OrderByKind, Query, Select, SelectItem, SetExpr, Spanned, Visitor, VisitorMut,
};
use quire_walk::{Visit, VisitMut};

use crate::SqlError;
use crate::postgres::builtin_functions;
use crate::syntax::ast::{call, has_subquery};
use crate::syntax::column_names::{figure, parts};
use crate::syntax::expressions::{taken, text_literal};
use crate::syntax::identifiers::fold;
use crate::syntax::outer_columns::relation_names;
use crate::syntax::queries;
use crate::syntax::user_calls::AGGREGATE;

/// `(what has a subquery, name, value, name, value, …)` is its first argument.
pub(crate) const GIVEN: &str = "quire_given";
/// `((SELECT value), name)` is the value of that name.
pub(crate) const TAKEN: &str = "quire_taken";

/// Names and values, in turn, for the subqueries of one expression.
#[derive(Default)]
pub(super) struct Given(Vec<Expr>);

impl Given {
    /// What stands for a value within the subquery.
    pub(super) fn take(&mut self, value: Expr) -> Expr {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let name = text_literal(format!("{:x}", hasher.finish()));
        let typed = queries::select(vec![SelectItem::UnnamedExpr(value.clone())], vec![], None);
        self.0.extend([name.clone(), value]);
        call(TAKEN, vec![Expr::Subquery(typed), name])
    }

    /// What has the subquery, with the values beside it.
    pub(super) fn beside(self, expr: Expr) -> Expr {
        if self.0.is_empty() { expr } else { call(GIVEN, std::iter::once(expr).chain(self.0).collect()) }
    }
}

/// Whether an expression is a call of [`TAKEN`].
pub(super) fn is_taken(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if matches!(call.name.0.as_slice(), [ObjectNamePart::Identifier(name)] if name.value == TAKEN))
}

/// Whether a call is of an aggregate over groups, or of `grouping`, which belongs to a query by the same rule.
pub(crate) fn is_aggregate(call: &Function) -> bool {
    let mut names = call.name.0.iter().filter_map(ObjectNamePart::as_ident);
    let gathers = match (names.next().map(fold), names.next()) {
        (Some(name), None) => name == "grouping" || builtin_functions::kind(&name).0,
        (Some(id), Some(_)) => id.ends_with(AGGREGATE),
        (None, _) => false,
    };
    gathers && call.over.is_none()
}

/// Gives a query the aggregates in its subqueries that read its columns, and none of theirs. `names::outer_aggregates` has written those
/// columns with their relations.
pub(super) fn lift_aggregates(query: &mut Query) {
    let Query { body, order_by, .. } = query;
    if let SetExpr::Select(select) = body.as_mut() {
        let keys = order_by.iter_mut().flat_map(|order| match &mut order.kind {
            OrderByKind::Expressions(keys) => keys.as_mut_slice(),
            OrderByKind::All(_) => &mut [],
        });
        lift(select, keys.map(|key| &mut key.expr).collect());
    }
}

/// Likewise one side of a set operation.
pub(super) fn lift_aggregates_in(select: &mut Select) {
    lift(select, vec![]);
}

/// 42803 for an aggregate of a select in a subquery of its WHERE, where there are no groups yet.
pub(super) fn refuse_in_where(select: &Select) -> Result<(), SqlError> {
    let Some(condition) = select.selection.as_ref().filter(|condition| has_subquery(condition)) else { return Ok(()) };
    let mut walk = Lift { own: relation_names(select), inner: vec![], lifted: 0, given: Given::default() };
    let ControlFlow::Break(name) = Visit::visit(condition, &mut walk) else { return Ok(()) };
    let what = if name.to_string().eq_ignore_ascii_case("grouping") { "grouping operations" } else { "aggregate functions" };
    Err(SqlError::new("42803", format!("{what} are not allowed in WHERE")).at_span(name.span()))
}

fn lift<'a>(select: &'a mut Select, keys: Vec<&'a mut Expr>) {
    if select.from.is_empty() {
        return;
    }
    let mut walk = Lift { own: relation_names(select), inner: vec![], lifted: 0, given: Given::default() };
    let items = select.projection.iter_mut().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    });
    for expr in items.chain(&mut select.having).chain(keys).filter(|expr| has_subquery(expr)) {
        let _: ControlFlow<()> = VisitMut::visit(expr, &mut walk);
        *expr = std::mem::take(&mut walk.given).beside(taken(expr));
    }
}

struct Lift {
    /// What the relations of the select are called, and those of the selects within it that are under way.
    own: Vec<String>,
    inner: Vec<Vec<String>>,
    /// Its aggregates that are under way: one within another stays there, where the planner refuses it.
    lifted: usize,
    /// For the expression under way.
    given: Given,
}

impl Lift {
    /// A query's order is visited behind its select, and reads the same relations.
    fn enter(&mut self, query: &Query) {
        self.inner.push(if let SetExpr::Select(select) = query.body.as_ref() { relation_names(select) } else { vec![] });
    }

    fn is_own_aggregate(&self, expr: &Expr) -> bool {
        if self.inner.is_empty() || !matches!(expr, Expr::Function(call) if is_aggregate(call)) {
            return false;
        }
        let mut read = Read { lift: self, within: vec![], reads_own: false };
        Visit::visit(expr, &mut read).is_continue() && read.reads_own
    }
}

impl VisitorMut for Lift {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.inner.push(relation_names(select));
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && self.is_own_aggregate(expr)
                && let Some(name) = figure(expr)
            {
                *item = queries::item(taken(expr), name);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.lifted += usize::from(self.is_own_aggregate(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.is_own_aggregate(expr) {
            self.lifted = self.lifted.saturating_sub(1);
            if self.lifted == 0 {
                *expr = self.given.take(taken(expr));
            }
        }
        ControlFlow::Continue(())
    }
}

/// Only looks, and stops at the first.
impl Visitor for Lift {
    type Break = ObjectName;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<ObjectName> {
        self.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<ObjectName> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<ObjectName> {
        self.inner.push(relation_names(select));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<ObjectName> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<ObjectName> {
        match expr {
            Expr::Function(call) if self.is_own_aggregate(expr) => ControlFlow::Break(call.name.clone()),
            _ => ControlFlow::Continue(()),
        }
    }
}

/// Looks at the columns of an aggregate, and stops at one that is, or may be, of a select between it and the one that lifts.
struct Read<'a> {
    lift: &'a Lift,
    /// Relations of the subqueries among its arguments.
    within: Vec<Vec<String>>,
    reads_own: bool,
}

impl Visitor for Read<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.within.push(relation_names(select));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<()> {
        self.within.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let has = |selects: &[Vec<String>], name: &String| selects.iter().flatten().any(|called| called == name);
        match parts(expr).as_slice() {
            [_] => return ControlFlow::Break(()),
            [.., relation, _] if has(&self.within, relation) => {}
            [.., relation, _] if has(&self.lift.inner, relation) => return ControlFlow::Break(()),
            [.., relation, _] => self.reads_own |= self.lift.own.contains(relation),
            [] => {}
        }
        ControlFlow::Continue(())
    }
}
