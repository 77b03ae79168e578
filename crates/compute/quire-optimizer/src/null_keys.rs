//! Join keys on which NULLs are equal: `a.x IS NOT DISTINCT FROM b.y`.
//!
//! A join has one null-equality setting for all of its keys. DataFusion extracts such keys as soon as it sees the condition, and later adds
//! ordinary equalities to them when it flattens joins or pushes predicates down. Rows with NULLs then match wrongly, or fail to match. So
//! the condition stays a join filter during optimization, and becomes keys when the plan is otherwise finished.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{NullEquality, Result};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerContext, OptimizerRule};
use quire_walk::Walk;

use crate::conditions::without_conjuncts;
use crate::rule::{contains, everywhere};
use crate::volatile_expressions::varies;

/// A wrapper around DataFusion's equijoin extraction that extracts only keys on which NULLs are not equal.
#[derive(Debug)]
pub(crate) struct OrdinaryKeys(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for OrdinaryKeys {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull => Ok(Transformed::no(LogicalPlan::Join(join))),
            // A volatile condition is evaluated for each pair, so it cannot be a key.
            LogicalPlan::Join(join) => without_conjuncts(join, varies, |plan| self.with_keys(plan, config)),
            other => self.0.rewrite(other, config),
        }
    }
}

impl OrdinaryKeys {
    fn with_keys(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !may_have_null_keys(&plan) {
            return self.0.rewrite(plan, config);
        }
        let rewritten = self.0.rewrite(plan.clone(), config)?;
        Ok(if has_null_keys(&rewritten.data) { Transformed::no(plan) } else { rewritten })
    }
}

/// Turns IS NOT DISTINCT FROM conditions into keys, in joins that have no other keys. No keys may be added to the joins afterwards.
pub fn with_null_keys(plan: LogicalPlan) -> Result<LogicalPlan> {
    // Few plans have such a join, and searching is cheaper than rebuilding the plan.
    if !contains(&plan, may_have_null_keys) {
        return Ok(plan);
    }
    let keyed = |node: &LogicalPlan| {
        if !may_have_null_keys(node) {
            return Ok(None);
        }
        let rewritten = ExtractEquijoinPredicate.rewrite(node.clone(), &OptimizerContext::new())?;
        Ok(Some(rewritten.data).filter(has_null_keys))
    };
    everywhere(plan, &keyed).map(|Transformed { data, .. }| data)
}

fn has_null_keys(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull)
}

fn may_have_null_keys(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Join(join) = plan else { return false };
    let is_distinction = |expr: &Expr| Ok(matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::IsNotDistinctFrom, .. })));
    join.on.is_empty() && join.filter.as_ref().is_some_and(|filter| filter.exists(is_distinction).unwrap_or(false))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use datafusion::common::NullEquality;
    use datafusion::common::tree_node::TreeNodeRecursion;
    use datafusion::logical_expr::LogicalPlan;
    use quire_walk::Walk;

    use super::with_null_keys;
    use crate::fixture::{optimized, tpch};

    /// Returns the key count and null equality of each join.
    fn keys(plan: &LogicalPlan) -> Vec<(usize, NullEquality)> {
        let mut found = vec![];
        plan.apply(|node| {
            if let LogicalPlan::Join(join) = node {
                found.push((join.on.len(), join.null_equality));
            }
            Ok(TreeNodeRecursion::Continue)
        })
        .unwrap();
        found
    }

    #[tokio::test]
    async fn distinctions_are_keys_only_alone_and_at_the_end() {
        let check = async |sql: &str, before: (usize, NullEquality), after: (usize, NullEquality)| {
            let plan = optimized(&tpch(true), sql).await;
            assert_eq!(keys(&plan), [before], "{sql}");
            assert_eq!(keys(&with_null_keys(plan).unwrap()), [after], "{sql}");
        };
        let (nothing, null) = (NullEquality::NullEqualsNothing, NullEquality::NullEqualsNull);
        let distinct = "SELECT c_name, s_name FROM customer JOIN supplier ON c_custkey IS NOT DISTINCT FROM s_suppkey";
        check(distinct, (0, nothing), (1, null)).await;
        check(&format!("{distinct} WHERE c_nationkey = s_nationkey"), (1, nothing), (1, nothing)).await;
    }
}
