//! Cost-based join ordering.
//!
//! The rule looks for clusters: maximal connected parts of a plan that consist of inner, cross, semi and anti joins, with the filters and
//! renamings between them. A cluster is decomposed into relations and predicates ([`cluster`]), which are weighted by statistics
//! ([`graph`]). The best tree is then searched for ([`search`]) and built ([`build`]). The plan changes only if the new tree is clearly
//! cheaper or has fewer cross joins. That also makes the rule converge, since its result is never clearly cheaper than itself.
//!
//! # Why no answer changes
//!
//! A cluster returns those rows of the product of its relations for which all predicates hold (equalities, other conditions, "has a match
//! in R", "has no match in R"). Each is a condition on one row of the product, so any order of applying them returns the same rows equally
//! often. Volatile expressions and those that read an outer query's columns are not moved: their clusters stay as they are.
//!
//! Equalities of columns are enforced through their transitive closure. For every set of joined relations, the tree keeps the invariant
//! that all members of an equivalence class within the set are equal and not NULL. For one relation with several members, a filter ensures
//! that. A join of two sets that both have members compares one on the left with one on the right, which makes all equal. At the root, all
//! members of each class are equal and not NULL, as the equalities required. This needs transitive equality, so a class has only columns of
//! one type, and no floating-point columns.

mod build;
mod cluster;
mod graph;
mod search;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::{Estimator, OptimizerOptions, TableStatistics};
use cluster::{Cluster, Member, member};
use graph::Graph;

/// The fraction of the old cost that a new join order must stay below. It allows for estimation errors and keeps plans from oscillating.
const CLEARLY_CHEAPER: f64 = 0.9;

/// The factor by which a join order with fewer cross joins may cost more. A FROM list is written in any order, and a cross join suffers
/// most from an underestimate, such as one row on each side.
const PRODUCT_RISK: f64 = 2.0;

/// Whether a subplan is a cluster of joins that the join order rule can reorder.
pub(crate) fn can_be_ordered(plan: &Arc<LogicalPlan>) -> bool {
    [true, false].into_iter().any(|through_aliases| Cluster::collect(plan, through_aliases).is_some())
}

/// The rule that orders joins by estimated cost. `SET quire.join_reordering` switches it.
#[derive(Debug)]
pub struct JoinOrder {
    estimator: Estimator,
}

impl JoinOrder {
    pub fn new(tables: Arc<dyn TableStatistics>) -> JoinOrder {
        JoinOrder { estimator: Estimator::new(tables) }
    }

    /// Reorders all join clusters of a plan, including those in subqueries.
    fn optimize(&self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        plan.transform_down_throughout(|node| self.visit(node))
    }

    fn visit(&self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        if matches!(member(&plan, true), Member::Leaf) {
            return Ok(Transformed::no(plan));
        }
        let plan = Arc::new(plan);
        // Seen through its aliases, a cluster may have two columns of one name. Then aliases are its leaves.
        for through_aliases in [true, false] {
            let Some(cluster) = Cluster::collect(&plan, through_aliases) else { continue };
            let visited = match self.reordered(cluster, &plan)? {
                Some(better) => Transformed::yes(better),
                None => self.visit_leaves(Arc::unwrap_or_clone(plan), through_aliases)?,
            };
            return Ok(Transformed::new(visited.data, visited.transformed, TreeNodeRecursion::Jump));
        }
        // What is below may still have clusters that can be taken apart.
        Ok(Transformed::no(Arc::unwrap_or_clone(plan)))
    }

    /// Rebuilds a cluster of adjacent joins in a clearly cheaper join order, if there is one.
    fn reordered(&self, cluster: Cluster, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        if cluster.leaves.len() + cluster.semis.len() < 3 {
            return Ok(None);
        }
        let mut graph = Graph::new(cluster, &self.estimator)?;
        let best = search::best(&graph);
        let (before, after) = (graph.cost(&graph.cluster.original, false), graph.cost(&best, true));
        let has_fewer_products = graph.products(&best, true) < graph.products(&graph.cluster.original, false);
        if after >= before * if has_fewer_products { PRODUCT_RISK } else { CLEARLY_CHEAPER } {
            return Ok(None);
        }
        for leaf in &mut graph.cluster.leaves {
            leaf.plan = Arc::new(self.optimize(leaf.plan.as_ref().clone())?.data);
        }
        for semi in &mut graph.cluster.semis {
            semi.right = Arc::new(self.optimize(semi.right.as_ref().clone())?.data);
        }
        for predicate in graph.cluster.predicates.iter_mut().filter(|predicate| predicate.expr.contains_scalar_subquery()) {
            predicate.expr = self.visit_queries(predicate.expr.clone())?;
        }
        build::build(&graph, &best, plan.schema()).map(Some)
    }

    /// Reorders the joins of the scalar subqueries in an expression.
    fn visit_queries(&self, expr: Expr) -> Result<Expr> {
        let visited = expr.transform_down(|e| match e {
            Expr::ScalarSubquery(query) => {
                let plan = self.optimize(query.subquery.as_ref().clone())?;
                Ok(plan.update_data(|plan| Expr::ScalarSubquery(query.with_plan(Arc::new(plan)))))
            }
            other => Ok(Transformed::no(other)),
        });
        Ok(visited?.data)
    }

    /// Reorders the joins inside the relations that a cluster of joins combines, without revisiting the cluster itself.
    fn visit_leaves(&self, plan: LogicalPlan, through_aliases: bool) -> Result<Transformed<LogicalPlan>> {
        let kind = member(&plan, through_aliases);
        if matches!(kind, Member::Leaf) {
            return self.optimize(plan);
        }
        let mut inputs_seen = 0;
        let visited = plan.map_own_subqueries(|query| self.optimize(query))?;
        visited.transform_sibling(|plan| {
            plan.map_children(|input| {
                inputs_seen += 1;
                match kind {
                    Member::Semi if inputs_seen == 2 => self.optimize(input),
                    _ => self.visit_leaves(input, through_aliases),
                }
            })
        })
    }
}

impl OptimizerRule for JoinOrder {
    fn name(&self) -> &str {
        "join_order"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let options = config.options();
        if options.extensions.get::<OptimizerOptions>().is_some_and(|options| !options.join_reordering) {
            return Ok(Transformed::no(plan));
        }
        self.optimize(plan)
    }
}
