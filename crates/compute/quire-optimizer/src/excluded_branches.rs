//! Branches of a union that a constant excludes leave the plan: `… (SELECT 'a' AS kind, … UNION ALL SELECT 'b', …) WHERE kind = 'a'`.
//!
//! DataFusion pushes `'b' = 'a'` into a scan and leaves it there. This rule evaluates such conditions before joins are ordered, so that no later
//! rule works on a branch without rows.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan};
use datafusion::optimizer::propagate_empty_relation::PropagateEmptyRelation;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::empty_queries::EmptyRelationsByPosition;
use crate::null_simplifications::NullSafeSimplifier;
use crate::rule::{contains, everywhere};

#[derive(Debug)]
pub(crate) struct ExcludedBranches;

impl OptimizerRule for ExcludedBranches {
    fn name(&self) -> &str {
        "excluded_branches"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains(&plan, has_constant_condition) {
            return Ok(Transformed::no(plan));
        }
        everywhere(plan, &|node| match node {
            LogicalPlan::Union(union) if union.inputs.iter().any(|branch| is_empty(branch)) => {
                let mut union = union.clone();
                for branch in union.inputs.iter_mut().filter(|branch| is_empty(branch)) {
                    let schema = branch.schema().clone();
                    *branch = Arc::new(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema }));
                }
                Ok(Some(EmptyRelationsByPosition(Arc::new(PropagateEmptyRelation::new())).rewrite(LogicalPlan::Union(union), config)?.data))
            }
            _ if has_constant_condition(node) => {
                let mut node = NullSafeSimplifier(Arc::new(SimplifyExpressions::new())).rewrite(node.clone(), config)?.data;
                if let LogicalPlan::TableScan(scan) = &mut node {
                    scan.filters.retain(|condition| truth(condition) != Some(true));
                }
                Ok(Some(node))
            }
            _ => Ok(None),
        })
    }
}

fn conditions(node: &LogicalPlan) -> Vec<&Expr> {
    match node {
        LogicalPlan::TableScan(scan) => scan.filters.iter().collect(),
        LogicalPlan::Filter(filter) => split_conjunction(&filter.predicate),
        _ => vec![],
    }
}

fn has_constant_condition(node: &LogicalPlan) -> bool {
    conditions(node).into_iter().any(|condition| !condition.any_column_refs())
}

/// Returns whether a predicate lets rows pass, if it is a Boolean literal.
fn truth(condition: &Expr) -> Option<bool> {
    match condition {
        Expr::Literal(ScalarValue::Boolean(value), _) => Some(*value == Some(true)),
        _ => None,
    }
}

/// Whether a plan returns no rows, whatever the tables contain.
fn is_empty(plan: &LogicalPlan) -> bool {
    match plan {
        _ if conditions(plan).into_iter().any(|condition| truth(condition) == Some(false)) => true,
        LogicalPlan::EmptyRelation(relation) => !relation.produce_one_row,
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Window(_) => plan.inputs().into_iter().all(is_empty),
        // An aggregate without keys has a row in any case, and grouping sets may have one.
        LogicalPlan::Aggregate(aggregate) => {
            let keys = &aggregate.group_expr;
            !keys.is_empty() && !keys.iter().any(|key| matches!(key, Expr::GroupingSet(_))) && is_empty(&aggregate.input)
        }
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => is_empty(&join.left) || is_empty(&join.right),
            JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => is_empty(&join.left),
            JoinType::Right | JoinType::RightAnti | JoinType::RightMark => is_empty(&join.right),
            JoinType::Full => is_empty(&join.left) && is_empty(&join.right),
        },
        _ => false,
    }
}
