//! Correlated subqueries that DataFusion's analyzer refuses before it looks for a join: those with groups by other columns than the row around
//! them gives, with a window that reads that row, or that read it on the wrong side of an outer join, INTERSECT or EXCEPT. They run for each row.

use datafusion::common::JoinType;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{LogicalPlan, Subquery};
use quire_optimizer::contains_node;

const REFUSALS: [&str; 3] = [
    "GROUP BY clause in a scalar correlated subquery",
    "Window expressions should not contain a mixed",
    "Accessing outer reference columns is not allowed",
];

/// Whether the analyzer has refused one.
pub(super) fn is_refusal(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::Plan(message) if REFUSALS.iter().any(|words| message.contains(words)))
}

/// Whether a subquery, or one within it, has what is refused. The analyzer tells of the first only, and not which it is.
pub(super) fn has_refused_part(subquery: &Subquery) -> bool {
    let is_one = |node: &LogicalPlan| match node {
        LogicalPlan::Aggregate(aggregate) => !aggregate.group_expr.is_empty(),
        LogicalPlan::Window(_) => true,
        LogicalPlan::Join(join) => join.join_type != JoinType::Inner,
        _ => false,
    };
    contains_node(&subquery.subquery, |node| Ok(is_one(node))).unwrap_or(false)
}
