//! Credit for the loops in which DataFusion is the slower executor, however many rows there are.
//!
//! DataFusion starts its operators anew for each iteration of a recursion, and for each outer row of a subquery that it cannot join by
//! keys. Each pass of such a loop raises a program's budget by about that time. So a large program goes on as long as it is ahead.

use quire_binder::tree::walk::Node;
use quire_binder::tree::{Aggregate, Body, Query};

use super::Planner;
use crate::lower::kernels::{Builtin, RowForm};
use crate::program::conditions::{comparison, conjuncts};
use crate::program::plan::{Operator, Plan};

/// The credit for one run of a subquery. DataFusion takes 70 to 300 microseconds for it, but may use several processors.
const RUN_CREDIT: u64 = 256;
/// The credit for one iteration of a recursive query, which takes DataFusion at least 6 microseconds.
const ITERATION_CREDIT: u64 = 32;

impl Planner<'_> {
    pub(super) fn has_repeated_subquery(&self, query: &Query) -> bool {
        let mut found = false;
        query.walk(&mut |node| {
            found = found || matches!(node, Node::Query(inner) if self.is_repeated(inner));
            !found
        });
        found
    }

    /// Whether DataFusion would run a subquery for each outer row, or try all pairs of rows. It does so for the first or the extreme rows
    /// that a condition other than an equality selects, and for rows that all outer rows share but sort or aggregate in their own ways.
    pub(super) fn is_repeated(&self, query: &Query) -> bool {
        let Body::Select(select) = &query.body else { return false };
        let totals = select.grouping.as_ref().filter(|grouping| grouping.keys.is_empty());
        if !self.survey.may_earn_credit() || query.limit.is_none() && totals.is_none() {
            return false;
        }
        let outer = self.outer_columns(&|visit| query.walk(visit));
        if outer.is_empty() {
            return false;
        }
        let mut conditions = conjuncts(select.filter.clone());
        conditions.retain(|condition| self.reads_any(condition, &|id| outer.contains(&id)));
        if conditions.is_empty() {
            return self.outer_columns(&|visit| select.from.iter().for_each(|item| item.walk(visit))).is_empty();
        }
        let are_extremes = totals.is_some_and(|totals| totals.aggregates.iter().all(|(_, aggregate)| is_extreme(aggregate)));
        let has_inequality = conditions.iter().any(|condition| !matches!(comparison(condition), Some(("=", _))));
        (query.limit.is_some() || are_extremes) && has_inequality
    }

    pub(super) fn with_iteration_credit(&self, term: Plan) -> Plan {
        if self.survey.may_earn_credit() { term.then(Operator::Credit(ITERATION_CREDIT)) } else { term }
    }
}

/// Gives credit for each run of a subquery that DataFusion would repeat, unless a run is expected to cost more than that.
pub(super) fn with_run_credit(plan: Plan) -> Plan {
    if plan.estimate.cost > RUN_CREDIT as f64 {
        return plan;
    }
    plan.then(Operator::Credit(RUN_CREDIT)).estimated(|estimate| estimate.credit += RUN_CREDIT as f64)
}

fn is_extreme(aggregate: &Aggregate) -> bool {
    matches!(Builtin::row_form(&aggregate.call.function), Some(RowForm::Extreme(_) | RowForm::CollatedExtreme(_)))
}
