//! A total over a join is computed from groups if the query also groups that join, as in `HAVING sum(x) > (SELECT sum(x) / 10 FROM …)`.
//!
//! The total gets a partial aggregate with the keys of the other grouping. [`SharedSubplans`](crate::SharedSubplans) then finds the two
//! equal and runs one. The total keeps its own input, so the answer does not depend on the rows being the same, which this rule only
//! estimates.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Aggregate, Expr, Filter, Join, LogicalPlan, Projection, TableScanBuilder, lit};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use super::split::{self, DeferredCalls, Split, as_states, unaliased};
use super::{reaches_join, rows_min};
use crate::Estimator;
use crate::estimated_plan::EstimatedPlan;
use crate::open_constant::constant;
use crate::rule::{contains, enabled, everywhere};
use crate::shape::{column_of, is_plain, name_of};

/// The name prefix of the grouped calls. Under the names of states, the grouping would not be shared.
const CALL: &str = "quire:grouped_";

/// The rule that computes totals from the groups of another aggregate. `SET quire.merged_aggregates` switches it.
#[derive(Debug)]
pub(crate) struct TotalsOfGroups(pub(crate) Estimator);

impl OptimizerRule for TotalsOfGroups {
    fn name(&self) -> &str {
        "totals_of_groups"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains(&plan, is_total) || !enabled(config, |options| options.merged_aggregates && options.shared_subplans) {
            return Ok(Transformed::no(plan));
        }
        let mut groupings: Vec<Aggregate> = vec![];
        plan.apply_throughout(|node| {
            if let LogicalPlan::Aggregate(grouping) = node
                && !grouping.group_expr.is_empty()
            {
                groupings.push(grouping.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        everywhere(plan, &|node| {
            let LogicalPlan::Aggregate(total) = node else { return Ok(None) };
            if !is_total(node) {
                return Ok(None);
            }
            for grouping in &groupings {
                if let Some(input) = self.repeated_input(total, grouping, rows_min(config))? {
                    return merged(total, input, grouping);
                }
            }
            Ok(None)
        })
    }
}

impl TotalsOfGroups {
    /// Returns the total's input with the columns of the grouping's, if both aggregates seem to have the same calls over the same rows, and
    /// these are costly to compute.
    fn repeated_input(&self, total: &Aggregate, grouping: &Aggregate, rows_min: f64) -> Result<Option<LogicalPlan>> {
        if comparable(&total.aggr_expr)? != comparable(&grouping.aggr_expr)? {
            return Ok(None);
        }
        let Some(input) = shaped_like(&total.input, &grouping.input)? else { return Ok(None) };
        let (own, other) = (EstimatedPlan::new(&total.input, &self.0), self.0.estimate(&grouping.input));
        let pays = own.rows_max >= rows_min && own.estimate.rows.total_cmp(&other.rows).is_eq();
        let is_valid = can_evaluate(&total.aggr_expr, &[&input]);
        Ok((pays && is_valid).then_some(input))
    }
}

fn is_total(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Aggregate(total) if total.group_expr.is_empty() && reaches_join(&total.input))
}

/// Rebuilds a plan of joins, filters and scans to return the same rows with the columns that `model` has, under the plan's own names.
/// Returns `None` unless the two differ only in their columns.
fn shaped_like(plan: &LogicalPlan, model: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let only_picks = |projection: &Projection| projection.expr.iter().all(|expr| matches!(expr, Expr::Column(_)));
    let shaped = match (plan, model) {
        (LogicalPlan::Projection(own), _) if only_picks(own) => return shaped_like(&own.input, model),
        (_, LogicalPlan::Projection(other)) if only_picks(other) => {
            let Some(input) = shaped_like(plan, &other.input)? else { return Ok(None) };
            let Some(columns) = counterparts(&other.expr, &other.input, &input) else { return Ok(None) };
            return Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(input))?)));
        }
        _ if comparable(&plan.expressions())? != comparable(&model.expressions())? => return Ok(None),
        (LogicalPlan::TableScan(own), LogicalPlan::TableScan(other)) if own.source.schema() == other.source.schema() => {
            let scan = TableScanBuilder::from(own.clone()).with_projection(other.projection.clone()).build()?;
            return Ok(Some(LogicalPlan::TableScan(scan)));
        }
        (LogicalPlan::Filter(own), LogicalPlan::Filter(other)) => {
            let Some(input) = shaped_like(&own.input, &other.input)? else { return Ok(None) };
            LogicalPlan::Filter(Filter::new(own.predicate.clone(), Arc::new(input)))
        }
        (LogicalPlan::Join(own), LogicalPlan::Join(other)) if own.join_type == other.join_type => {
            let inputs = shaped_like(&own.left, &other.left)?.zip(shaped_like(&own.right, &other.right)?);
            let Some((left, right)) = inputs else { return Ok(None) };
            let (left, right, on, filter) = (Arc::new(left), Arc::new(right), own.on.clone(), own.filter.clone());
            let join = Join::try_new(left, right, on, filter, own.join_type, own.join_constraint, own.null_equality, own.null_aware)?;
            LogicalPlan::Join(join)
        }
        _ => return Ok(None),
    };
    let is_valid = can_evaluate(&shaped.expressions(), &shaped.inputs());
    Ok(is_valid.then_some(shaped))
}

/// Whether the inputs have every column that the expressions read. A subquery may read further ones, and so is refused.
fn can_evaluate(exprs: &[Expr], inputs: &[&LogicalPlan]) -> bool {
    let is_given = |column: &Column| inputs.iter().any(|input| input.schema().has_column(column));
    exprs.iter().all(|expr| is_plain(expr) && expr.column_refs().into_iter().all(is_given))
}

/// Returns the columns that `plan` has in the positions of these columns of `model`, or `None` if an expression is not a column.
fn counterparts(columns: &[Expr], model: &LogicalPlan, plan: &LogicalPlan) -> Option<Vec<Expr>> {
    columns.iter().map(|column| name_of(column_of(column, model.schema())?, plan.schema()).map(Expr::Column)).collect()
}

/// Returns expressions without what differs between two copies of a query: aliases, qualifiers and the numbers of open constants.
fn comparable(exprs: &[Expr]) -> Result<Vec<Expr>> {
    let mut all = vec![];
    for expr in exprs {
        let changed = unaliased(expr).clone().transform_up(|part| {
            let plain = match &part {
                Expr::Column(column) => Some(Expr::Column(Column::new_unqualified(column.name.clone()))),
                Expr::Placeholder(_) => constant(&part).map(|value| lit(value.into_owned())),
                _ => None,
            };
            Ok(plain.map_or(Transformed::no(part), Transformed::yes))
        })?;
        all.push(changed.data);
    }
    Ok(all)
}

/// Splits a total into a grouping of `input` like the given one, and an aggregate that merges its groups. Returns `None` if a call
/// cannot be split, or a key is not a column.
fn merged(total: &Aggregate, input: LogicalPlan, grouping: &Aggregate) -> Result<Option<LogicalPlan>> {
    let keys = counterparts(&grouping.group_expr, &grouping.input, &input);
    let (Some(keys), Some(calls)) = (keys, split::calls(total)?) else { return Ok(None) };
    let split = Split::new(&calls, DeferredCalls::default(), input.schema())?;
    if !split.only_merges() {
        return Ok(None);
    }
    let (mut named, mut results) = (vec![], vec![]);
    for (number, call) in split.partials.iter().enumerate() {
        named.push(call.clone().alias(format!("{CALL}{number}")));
        results.push(Expr::Column(Column::new_unqualified(format!("{CALL}{number}"))));
    }
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input), keys, named)?);
    let states = LogicalPlan::Projection(Projection::try_new(as_states(&results), Arc::new(groups))?);
    split.finished(split.grouped(states, vec![])?, total).map(Some)
}
