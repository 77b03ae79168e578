//! Helpers shared by the logical rules: their switches, cost units and plan traversal.

use std::collections::BTreeMap;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::OptimizerConfig;
use quire_walk::{PlanWalk, Walk};

use crate::OptimizerOptions;

/// The cost of inserting a row into a hash table, in units of one lookup. The row is copied, and the table grows.
pub(crate) const BUILD_WORK: f64 = 3.0;
/// The cost of grouping a row, in hash table lookups: one lookup, and an update of each aggregate.
pub(crate) const GROUP_WORK: f64 = 2.0;
/// The cost of scanning and filtering a row, column by column, in hash table lookups.
pub(crate) const SCAN_WORK: f64 = 0.25;

/// Whether the session has enabled the given optimizer option. Rules are enabled if no options are registered.
pub(crate) fn enabled(config: &dyn OptimizerConfig, option: impl Fn(&OptimizerOptions) -> bool) -> bool {
    let options = config.options();
    options.extensions.get::<OptimizerOptions>().is_none_or(option)
}

/// Returns the equivalence classes that a list of equalities forms, each sorted.
pub(crate) fn equality_groups<T: Clone + Ord>(equalities: &[(T, T)]) -> Vec<Vec<T>> {
    let mut group_of: BTreeMap<&T, usize> = BTreeMap::new();
    for (index, (l, r)) in equalities.iter().enumerate() {
        let left = *group_of.entry(l).or_insert(2 * index);
        let right = *group_of.entry(r).or_insert(2 * index + 1);
        for group in group_of.values_mut().filter(|group| **group == right) {
            *group = left;
        }
    }
    let mut groups: BTreeMap<usize, Vec<T>> = BTreeMap::new();
    for (member, group) in group_of {
        groups.entry(group).or_default().push(member.clone());
    }
    groups.into_values().collect()
}

/// Whether some node of the plan, or of a sub-query in its expressions, passes the test.
pub(crate) fn contains(plan: &LogicalPlan, test: impl Fn(&LogicalPlan) -> bool) -> bool {
    let mut found = false;
    plan.apply_throughout(|node| {
        found |= test(node);
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })
    .expect("the test cannot fail");
    found
}

/// Rewrites a plan bottom-up, replacing each node for which `change` returns a new one.
///
/// Correlated subqueries are left alone, because DataFusion decorrelates them by their shape in a later pass.
pub(crate) fn everywhere(
    plan: LogicalPlan,
    change: &dyn Fn(&LogicalPlan) -> Result<Option<LogicalPlan>>,
) -> Result<Transformed<LogicalPlan>> {
    plan.transform_up(|node| {
        node.map_own_uncorrelated(|subquery| everywhere(subquery, change))?.transform_parent(|node| {
            Ok(match change(&node)? {
                Some(changed) => Transformed::yes(changed),
                None => Transformed::no(node),
            })
        })
    })
}
