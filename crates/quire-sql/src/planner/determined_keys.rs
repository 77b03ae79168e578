//! `GROUP BY t.id, ROLLUP (t.kind)`: the sets without `kind` have NULL for it.
//!
//! So that they can be selected, DataFusion adds to every set the columns that `t.id` determines, `kind` among them. Here those go again that
//! a set names. What it has added stands behind [`END_OF_KEYS`].

use std::collections::HashSet;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Aggregate, Expr, GroupingSet, LogicalPlan};
use quire_optimizer::contains_node;
use quire_walk::PlanWalk;

use crate::syntax::grouping_sets::END_OF_KEYS;

/// The plan with sets that have what the query says, and the determined columns that none of them names.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(marked_sets(node).is_some()))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match (marked_sets(&node), &node) {
        (Some(sets), LogicalPlan::Aggregate(groups)) => {
            let keys = vec![Expr::GroupingSet(GroupingSet::GroupingSets(as_said(sets)))];
            Aggregate::try_new(groups.input.clone(), keys, groups.aggr_expr.clone()).map(LogicalPlan::Aggregate).map(Transformed::yes)
        }
        // It passes on the columns of the groups.
        (_, LogicalPlan::Window(_)) => node.recompute_schema().map(Transformed::yes),
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(changed.data)
}

fn marked_sets(node: &LogicalPlan) -> Option<&[Vec<Expr>]> {
    let LogicalPlan::Aggregate(groups) = node else { return None };
    let [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] = groups.group_expr.as_slice() else { return None };
    sets.first()?.iter().any(is_end).then_some(sets)
}

fn is_end(key: &Expr) -> bool {
    key.as_literal().is_some_and(|value| value.try_as_str() == Some(Some(END_OF_KEYS)))
}

fn as_said(sets: &[Vec<Expr>]) -> Vec<Vec<Expr>> {
    let said: HashSet<&Expr> = sets.iter().flat_map(|set| set.iter().take_while(|key| !is_end(key))).collect();
    let kept = |set: &Vec<Expr>| {
        let added = set.iter().skip_while(|key| !is_end(key)).skip(1).filter(|key| !said.contains(key));
        set.iter().take_while(|key| !is_end(key)).chain(added).cloned().collect()
    };
    sets.iter().map(kept).collect()
}
