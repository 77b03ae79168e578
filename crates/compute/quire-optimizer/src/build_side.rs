//! Chooses the build side of each join. The left input is kept in memory, so the input with fewer rows is put there.
//!
//! DataFusion's own estimates know nothing of multi-column keys, LIKE, or the output of a grouping, so the estimates of join ordering are
//! used instead. This runs when the plan is otherwise finished: rules recognize joins by their shape, and swapped inputs add projections.
//!
//! The input that is larger by itself is built if runtime filters make it the better choice ([`runtime_filters`]).

mod runtime_filters;

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinConstraint, JoinType, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Projection};
use quire_walk::{PlanWalk, Walk};

use crate::estimated_plan::EstimatedPlan;
use crate::rule::contains;
use crate::{Estimator, OptimizerOptions, TableStatistics};
use runtime_filters::{KeyFilter, RuntimeFilters};

/// Returns the plan with the smaller input of each join on the left, as the build side.
pub fn with_build_sides(plan: &LogicalPlan, tables: Arc<dyn TableStatistics>, options: &ConfigOptions) -> Result<LogicalPlan> {
    let options = options.extensions.get::<OptimizerOptions>();
    if options.is_some_and(|options| !options.join_reordering) || !contains(plan, |node| matches!(node, LogicalPlan::Join(_))) {
        return Ok(plan.clone());
    }
    let filters = options.is_none_or(|options| options.filtered_builds).then(|| RuntimeFilters::new(plan));
    Ok(BuildSides { estimator: Estimator::new(tables), filters }.of_query(plan)?.data)
}

struct BuildSides<'a> {
    estimator: Estimator,
    /// The model of the statement's runtime filters, or `None` if they do not count.
    filters: Option<RuntimeFilters<'a>>,
}

impl BuildSides<'_> {
    fn of_query(&self, query: &LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        self.sided(query.clone(), &EstimatedPlan::new(query, &self.estimator), &[])
    }

    /// Chooses build sides top-down. `node` has the estimates of `plan`, and `above` the runtime filters that reach it.
    fn sided(&self, plan: LogicalPlan, node: &EstimatedPlan<'_>, above: &[KeyFilter]) -> Result<Transformed<LogicalPlan>> {
        let build = self.build_input(node, above);
        let mut number = 0;
        let plan = plan.map_own_uncorrelated(|query| self.of_query(&query))?.transform_sibling(|plan| {
            plan.map_children(|input| {
                let below = self.filters.as_ref().map_or_else(Vec::new, |filters| filters.at_input(node, number, build, above));
                let sided = self.sided(input, &node.inputs[number], &below);
                number += 1;
                sided
            })
        })?;
        plan.transform_data(|plan| match plan {
            LogicalPlan::Join(join) if build == Some(1) => turned(&join).map(Transformed::yes),
            other => Ok(Transformed::no(other)),
        })
    }

    /// Returns the index of the input to build, or `None` if the node is not a join whose inputs can be swapped.
    fn build_input(&self, node: &EstimatedPlan<'_>, above: &[KeyFilter]) -> Option<usize> {
        if !matches!(node.plan, LogicalPlan::Join(join) if !join.null_aware) {
            return None;
        }
        let smaller = usize::from(node.inputs[1].estimate.rows < node.inputs[0].estimate.rows);
        let larger = 1 - smaller;
        Some(if self.filters.as_ref().is_some_and(|filters| filters.favor(node, larger, above)) { larger } else { smaller })
    }
}

/// Swaps the inputs of a join, keeping the order of its output columns.
fn turned(join: &Join) -> Result<LogicalPlan> {
    let join_type = match join.join_type {
        JoinType::Inner => JoinType::Inner,
        JoinType::Full => JoinType::Full,
        JoinType::Left => JoinType::Right,
        JoinType::Right => JoinType::Left,
        JoinType::LeftSemi => JoinType::RightSemi,
        JoinType::RightSemi => JoinType::LeftSemi,
        JoinType::LeftAnti => JoinType::RightAnti,
        JoinType::RightAnti => JoinType::LeftAnti,
        JoinType::LeftMark => JoinType::RightMark,
        JoinType::RightMark => JoinType::LeftMark,
    };
    let turned = Join::try_new(
        join.right.clone(),
        join.left.clone(),
        join.on.iter().map(|(left, right)| (right.clone(), left.clone())).collect(),
        join.filter.clone(),
        join_type,
        JoinConstraint::On,
        join.null_equality,
        join.null_aware,
    )?;
    // Both sides may be of one table: then only the qualifiers tell their columns apart.
    let same = turned.schema.iter().eq(join.schema.iter());
    let turned = LogicalPlan::Join(turned);
    if same {
        return Ok(turned);
    }
    let columns = join.schema.iter().map(|field| Expr::Column(Column::from(field))).collect();
    Ok(LogicalPlan::Projection(Projection::try_new_with_schema(columns, Arc::new(turned), join.schema.clone())?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use datafusion::logical_expr::LogicalPlan;

    use super::with_build_sides;
    use crate::fixture::{optimized, tpch, tpch_statistics};
    use crate::{Estimator, OptimizerOptions, rule};

    async fn check(sql: &str) -> LogicalPlan {
        let context = tpch(true);
        let before = optimized(&context, sql).await;
        let after = with_build_sides(&before, tpch_statistics(), context.state().config_options()).unwrap();
        assert_eq!(after.schema(), before.schema(), "{sql}");
        let estimator = Estimator::new(tpch_statistics());
        let rows = |plan: &LogicalPlan| estimator.estimate(plan).rows;
        assert!(!rule::contains(&after, |node| matches!(node, LogicalPlan::Join(join) if rows(&join.right) < rows(&join.left))), "{after}");
        after
    }

    /// Whether the table `first` is on the build side of its join with the table `second`.
    async fn is_built(sql: &str, [first, second]: [&str; 2], filtered_builds: bool) -> bool {
        let context = tpch(true);
        let mut options = context.state().config_options().as_ref().clone();
        options.extensions.insert(OptimizerOptions { filtered_builds, ..OptimizerOptions::default() });
        let plan = with_build_sides(&optimized(&context, sql).await, tpch_statistics(), &options).unwrap().to_string();
        let place = |table: &str| plan.find(&format!("TableScan: {table}")).unwrap();
        place(first) < place(second)
    }

    #[tokio::test]
    async fn a_side_that_the_keys_of_another_join_make_small_is_built() {
        let sql = "select * from orders left join partsupp on o_orderkey = ps_partkey join nation on o_custkey = n_nationkey";
        assert!(is_built(sql, ["orders", "partsupp"], true).await);
        assert!(is_built(sql, ["partsupp", "orders"], false).await);
        // All orders have a customer.
        let sql = "select * from orders left join partsupp on o_orderkey = ps_partkey join customer on o_custkey = c_custkey";
        assert!(is_built(sql, ["partsupp", "orders"], true).await);
        // The orders are a hundred and fifty times as many as the suppliers.
        let sql = "select * from orders left join supplier on o_orderkey = s_suppkey join nation on o_custkey = n_nationkey";
        assert!(is_built(sql, ["supplier", "orders"], true).await);
    }

    #[tokio::test]
    async fn few_groups_of_many_rows_are_probed() {
        let sql = "select * from (select l_suppkey as k, count(*) as n from lineitem group by l_suppkey) g join supplier on k = s_suppkey";
        assert!(is_built(sql, ["supplier", "lineitem"], true).await);
        assert!(is_built(sql, ["lineitem", "supplier"], false).await);
    }

    #[tokio::test]
    async fn the_smaller_side_is_left() {
        for kind in ["join", "left join", "right join", "full join"] {
            check(&format!("select * from orders {kind} nation on o_custkey = n_nationkey")).await;
            check(&format!("select n_name, o_orderkey from nation {kind} orders on o_custkey = n_nationkey and o_orderkey > n_regionkey"))
                .await;
        }
        for not in ["", "not"] {
            check(&format!("select * from orders where {not} exists (select 1 from nation where n_nationkey = o_custkey)")).await;
            check(&format!("select * from nation where {not} exists (select 1 from orders where n_nationkey = o_custkey)")).await;
        }
        check("select * from orders where o_totalprice > 10 or o_custkey in (select n_nationkey from nation)").await;
        check("select * from orders, nation, customer, lineitem where o_custkey = c_custkey and c_nationkey = n_nationkey and l_orderkey = o_orderkey")
            .await;
    }

    #[tokio::test]
    async fn a_table_joined_with_itself_keeps_its_columns_apart() {
        for kind in ["join", "left join", "right join", "full join"] {
            let few = "(select * from orders where o_orderstatus = 'F')";
            let plan = check(&format!("select * from orders a {kind} {few} b on a.o_orderkey = b.o_custkey")).await.to_string();
            assert!(plan.starts_with("Projection: a.o_orderkey"), "{plan}");
        }
    }

    #[tokio::test]
    async fn a_join_by_two_keys_with_a_part_of_one_table_is_smaller_than_another_table() {
        let sql = "select l_quantity, o_orderdate from part, partsupp, lineitem, orders where p_type = 'x' and p_partkey = ps_partkey
                   and ps_partkey = l_partkey and ps_suppkey = l_suppkey and o_orderkey = l_orderkey";
        let plan = check(sql).await.to_string();
        let place = |table: &str| plan.find(&format!("TableScan: {table}")).unwrap();
        assert!(place("orders") > place("lineitem"), "{plan}");
    }
}
