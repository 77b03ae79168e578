//! `SELECT (SELECT t.name) FROM t GROUP BY t.kind`: the planner asks whether a column is grouped everywhere but in subqueries.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DataFusionError, Result};
use datafusion::logical_expr::{Aggregate, LogicalPlan};
use quire_walk::{PlanWalk, Walk};

use crate::SqlError;
use crate::planner::node_expressions::subquery_of;
use crate::planner::outer_references::outer_references;

/// 42803 for a subquery that reads such a column.
pub(super) fn check(plan: &LogicalPlan) -> Result<()> {
    plan.apply_throughout(|node| {
        let Some(groups) = groups_read_by(node) else { return Ok(TreeNodeRecursion::Continue) };
        let is_ungrouped = |column: &Column| groups.input.schema().has_column(column) && !groups.schema.has_column(column);
        node.apply_own_expressions(|expr| {
            expr.apply(|expr| {
                let read = subquery_of(expr).map(|subquery| outer_references(&subquery.subquery)).transpose()?;
                let Some((_, column)) = read.into_iter().flatten().find(|(_, column)| is_ungrouped(column)) else {
                    return Ok(TreeNodeRecursion::Continue);
                };
                let relation = column.relation.as_ref().map(|relation| format!("{}.", relation.table())).unwrap_or_default();
                let message = format!("subquery uses ungrouped column \"{relation}{}\" from outer query", column.name);
                Err(DataFusionError::External(Box::new(SqlError::new("42803", message))))
            })
        })
    })
    .map(|_| ())
}

/// The groups whose rows a select list, HAVING or a window reads.
fn groups_read_by(node: &LogicalPlan) -> Option<&Aggregate> {
    let mut input = match node {
        LogicalPlan::Projection(projection) => &projection.input,
        LogicalPlan::Filter(filter) => &filter.input,
        LogicalPlan::Window(window) => &window.input,
        _ => return None,
    };
    loop {
        input = match input.as_ref() {
            LogicalPlan::Aggregate(groups) => return Some(groups),
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::Window(window) => &window.input,
            _ => return None,
        };
    }
}
