//! Rewrites DISTINCT ON into a form that DataFusion 55.2 (`ReplaceDistinctWithAggregate`) handles correctly.
//!
//! Repeated sort keys (`ORDER BY x, s, s DESC`) are removed, because the aggregates that the rule builds fail on them. Computed keys become
//! columns of a projection below, because the rule sorts the groups by their keys and cannot find a key that contains another (`j + 1 + j,
//! j + 1`).

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Distinct, DistinctOn, Expr, LogicalPlan, Projection};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// A wrapper around DataFusion's `ReplaceDistinctWithAggregate` that first simplifies the keys of DISTINCT ON.
#[derive(Debug)]
pub(crate) struct PlainKeys(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for PlainKeys {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Distinct(Distinct::On(mut distinct)) = plan else { return self.0.rewrite(plan, config) };
        // The first sort keys are the ON expressions, one for each.
        let groups = distinct.on_expr.len();
        if let Some(order) = &mut distinct.sort_expr {
            let (mut seen, mut count) = (HashSet::new(), 0);
            order.retain(|sorted| {
                count += 1;
                seen.insert(sorted.expr.clone().unalias()) || count <= groups
            });
        }
        self.0.rewrite(LogicalPlan::Distinct(Distinct::On(by_columns(distinct)?)), config)
    }
}

fn by_columns(mut distinct: DistinctOn) -> Result<DistinctOn> {
    let is_computed = |key: &Expr| !matches!(key, Expr::Column(_));
    if distinct.on_expr.iter().filter(|key| is_computed(key)).count() < 2 {
        return Ok(distinct);
    }
    let mut below: Vec<Expr> = distinct.input.schema().columns().into_iter().map(Expr::Column).collect();
    for (at, key) in distinct.on_expr.iter_mut().enumerate().filter(|(_, key)| is_computed(key)) {
        let name = format!("quire:on{at}");
        below.push(std::mem::replace(key, Expr::Column(Column::new_unqualified(&name))).unalias().alias(name));
        if let Some(sorted) = distinct.sort_expr.as_mut().and_then(|order| order.get_mut(at)) {
            sorted.expr = key.clone();
        }
    }
    distinct.input = Arc::new(LogicalPlan::Projection(Projection::try_new(below, distinct.input)?));
    Ok(distinct)
}
