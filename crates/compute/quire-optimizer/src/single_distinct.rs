//! `count(DISTINCT x) AS n` as two groupings. DataFusion 55.2 (`SingleDistinctToGroupBy`) overlooks aggregates that have an alias.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use quire_walk::Walk;

use crate::Estimator;
use crate::distinct_counts::prefers_sets;

/// A wrapper around DataFusion's `SingleDistinctToGroupBy` that removes aliases from the aggregate calls first. The rule takes the result's
/// names from the node's schema.
#[derive(Debug)]
pub(crate) struct ThroughAliases(pub(crate) Arc<dyn OptimizerRule + Send + Sync>, pub(crate) Estimator);

impl OptimizerRule for ThroughAliases {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_distinct = |call: &Expr| Ok(matches!(call, Expr::AggregateFunction(call) if call.params.distinct));
        let mut bare = match &plan {
            LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(|call| call.exists(is_distinct).unwrap_or(false)) => {
                aggregate.clone()
            }
            _ => return Ok(Transformed::no(plan)),
        };
        for expr in bare.aggr_expr.iter_mut().chain(&mut bare.group_expr) {
            *expr = std::mem::take(expr).unalias();
        }
        if !is_splittable(&bare.aggr_expr, &bare.group_expr)
            || prefers_sets(&plan, &self.1, config)?
            || bare.group_expr.iter().zip(bare.schema.columns()).any(|(key, own)| key.try_as_col().is_some_and(|key| *key != own))
        {
            return Ok(Transformed::no(plan));
        }
        let split = self.0.rewrite(LogicalPlan::Aggregate(bare), config)?;
        Ok(if split.transformed && split.data.schema().logically_equivalent_names_and_types(plan.schema()) {
            split
        } else {
            Transformed::no(plan)
        })
    }
}

/// Whether DataFusion's `SingleDistinctToGroupBy` rule can correctly split these aggregate calls into two groupings. The rule applies each
/// function to its own results, and names fields after their expressions. Sums beside a DISTINCT call are left to `distinct_counts`, which
/// estimates the gain.
fn is_splittable(calls: &[Expr], keys: &[Expr]) -> bool {
    let mut names = HashSet::new();
    calls.iter().all(|call| matches!(call, Expr::AggregateFunction(call) if call.params.args.len() == 1 && (call.params.distinct || call.func.name() != "sum")))
        && calls.iter().chain(keys).all(|expr| names.insert(expr.schema_name().to_string()))
}
