//! Plans window functions that have the default frame and can share one sort.

use quire_binder::tree::{Aggregate, Expr, SortKey, Window};

use super::HELD_ROW_COST;
use crate::program::conditions::is_anonymous;
use crate::program::plan::{Operator, Plan};

pub(super) fn with_windows(mut plan: Plan, mut windows: Vec<Window>) -> Option<Plan> {
    windows.retain(|window| !window.calls.is_empty());
    let keys = windows.iter().map(sort_keys).max_by_key(Vec::len).unwrap_or_default();
    let fits = |window: &Window| {
        window.frame.is_none() && keys.starts_with(&sort_keys(window)) && window.calls.iter().all(|(_, call)| is_plain(call))
    };
    if !windows.iter().all(fits) || keys.iter().any(|order| order.key.has_subquery() || is_anonymous(order.key.ty)) {
        return None;
    }
    let sort = (!keys.is_empty()).then_some(Operator::Sort { keys, presorted: 0 });
    for operator in sort.into_iter().chain(windows.into_iter().map(|window| Operator::Window(Box::new(window)))) {
        plan = plan.then(operator).estimated(|estimate| {
            estimate.cost += estimate.rows * HELD_ROW_COST;
            (estimate.startup, estimate.sorted) = (estimate.cost, 0);
        });
    }
    Some(plan)
}

fn sort_keys(window: &Window) -> Vec<SortKey<Expr>> {
    let partition = window.partition.iter().map(|key| SortKey { key: key.clone(), descending: false, nulls_first: false });
    partition.chain(window.order.iter().cloned()).collect()
}

fn is_plain(call: &Aggregate) -> bool {
    !call.distinct && !call.ignores_nulls && call.order.is_empty() && !call.call.args.iter().chain(&call.filter).any(Expr::has_subquery)
}
