//! Plans window functions. Windows share a sort if the keys of one begin with the keys of the other.

use quire_binder::tree::{Aggregate, Expr, SortKey, Window};

use super::{HELD_ROW_COST, Planner};
use crate::program::conditions::{has_effects, is_anonymous};
use crate::program::plan::{Operator, Plan};

/// The most sorts for the windows of one query. Each copies the results of all windows before it, so a query with more is left to
/// DataFusion.
const SORTS_MAX: usize = 8;

/// A sort, and the windows that are computed over its output.
struct SortedWindows {
    keys: Vec<SortKey<Expr>>,
    windows: Vec<Window>,
}

impl Planner<'_> {
    pub(super) fn with_windows(&self, mut plan: Plan, windows: Vec<Window>) -> Option<Plan> {
        // As in PostgreSQL, the rows end up in the order of the first window.
        for SortedWindows { keys, windows } in by_sort(windows)?.into_iter().rev() {
            // A window reads all its rows before a limit can stop it. Without a sort PostgreSQL does not, which side effects would show.
            if keys.is_empty() && self.survey.has_effects && plan.estimate.has_effects {
                return None;
            }
            let sort = (!keys.is_empty()).then_some(Operator::Sort { keys, presorted: 0 });
            for operator in sort.into_iter().chain(windows.into_iter().map(|window| Operator::Window(Box::new(window)))) {
                plan = plan.then(operator).estimated(|estimate| {
                    estimate.cost += estimate.rows * HELD_ROW_COST;
                    (estimate.startup, estimate.sorted) = (estimate.cost, 0);
                });
            }
        }
        Some(plan)
    }
}

fn by_sort(windows: Vec<Window>) -> Option<Vec<SortedWindows>> {
    let mut sorts = Vec::<SortedWindows>::new();
    for window in windows.into_iter().filter(|window| !window.calls.is_empty()) {
        let keys = sort_keys(&window);
        if !keys.iter().all(|order| is_repeatable(&order.key) && !is_anonymous(order.key.ty))
            || !window.calls.iter().all(|(_, call)| is_plain(call))
        {
            return None;
        }
        let Some(place) = sorts.iter().position(|sort| sort.keys.starts_with(&keys) || keys.starts_with(&sort.keys)) else {
            if sorts.len() == SORTS_MAX {
                return None;
            }
            sorts.push(SortedWindows { keys, windows: vec![window] });
            continue;
        };
        if keys.len() > sorts[place].keys.len() {
            sorts[place].keys = keys;
        }
        sorts[place].windows.push(window);
    }
    Some(sorts)
}

fn sort_keys(window: &Window) -> Vec<SortKey<Expr>> {
    let partition = window.partition.iter().map(|key| SortKey { key: key.clone(), descending: false, nulls_first: false });
    partition.chain(window.order.iter().cloned()).collect()
}

fn is_plain(call: &Aggregate) -> bool {
    !call.distinct && !call.ignores_nulls && call.order.is_empty() && call.call.args.iter().chain(&call.filter).all(is_repeatable)
}

/// Whether an expression may be computed twice for a row, as a window's keys are, and without waiting.
fn is_repeatable(expr: &Expr) -> bool {
    !expr.has_subquery() && !has_effects(expr)
}
