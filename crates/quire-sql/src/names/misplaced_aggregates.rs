//! `SELECT t, count(*) … GROUP BY 1, 2`: aggregates where there are no groups yet. The planner notices when it makes operators, if at all.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, JoinConstraint, Query, Select, Spanned, Visitor};
use quire_walk::Visit;

use crate::SqlError;
use crate::syntax::ast::constraint;
use crate::syntax::grouping::meant;
use crate::syntax::identifiers::fold;

/// 42803 for one in GROUP BY or in the condition of a join. Not for subqueries: there it may be an aggregate of the query around.
pub(super) fn check(select: &Select, is_aggregate: &dyn Fn(&str) -> bool) -> Result<(), SqlError> {
    let keys = match &select.group_by {
        GroupByExpr::Expressions(keys, _) => keys.as_slice(),
        GroupByExpr::All(_) => &[],
    };
    // A name is a column of FROM before it is a result.
    let keys = keys.iter().filter(|key| !matches!(key, Expr::Identifier(_))).map(|key| (meant(key, &select.projection), "GROUP BY"));
    let conditions = select.from.iter().flat_map(|from| &from.joins).filter_map(|join| match constraint(&join.join_operator) {
        Some(JoinConstraint::On(condition)) => Some((condition, "JOIN conditions")),
        _ => None,
    });
    for (expr, place) in keys.chain(conditions) {
        if let ControlFlow::Break(error) = expr.visit(&mut Calls { is_aggregate, place, subqueries: 0 }) {
            return Err(*error);
        }
    }
    Ok(())
}

struct Calls<'a> {
    is_aggregate: &'a dyn Fn(&str) -> bool,
    place: &'static str,
    subqueries: usize,
}

impl Visitor for Calls<'_> {
    type Break = Box<SqlError>;

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<Self::Break> {
        self.subqueries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<Self::Break> {
        self.subqueries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Self::Break> {
        let Expr::Function(call) = expr else { return ControlFlow::Continue(()) };
        // What a user has defined under such a name has another by now.
        let name = call.name.0.last().and_then(|part| part.as_ident());
        if self.subqueries > 0 || call.over.is_some() || !name.is_some_and(|name| (self.is_aggregate)(&fold(name))) {
            return ControlFlow::Continue(());
        }
        let error = SqlError::new("42803", format!("aggregate functions are not allowed in {}", self.place));
        ControlFlow::Break(Box::new(error.at_span(call.name.span())))
    }
}
