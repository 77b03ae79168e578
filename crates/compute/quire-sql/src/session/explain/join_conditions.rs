//! Formats the conditions of a join for EXPLAIN. DataFusion computes their expressions below the join, in columns with internal names, so
//! these columns are shown as their expressions.

use std::sync::Arc;

use datafusion::common::JoinSide;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::projection::ProjectionExec;
use quire_operators::guarded_operators::condition;

use crate::session::explain::expressions::{all_of, written};

type Expr = Arc<dyn PhysicalExpr>;

/// Formats the equalities of a join's keys, each with the key of the second input first.
pub(super) fn keys(join: &Arc<dyn ExecutionPlan>, keys: &[(Expr, Expr)]) -> Option<String> {
    let inputs = join.children();
    let key = |expr: &Expr, input: usize| expanded(expr, &|index| computed(inputs[input], index));
    all_of(keys.iter().map(|(first, second)| format!("({} = {})", key(second, 1), key(first, 0))))
}

/// Formats the condition that a join has beside its keys.
pub(super) fn filter(join: &Arc<dyn ExecutionPlan>, filter: &JoinFilter) -> String {
    let inputs = join.children();
    expanded(condition::within(filter.expression()), &|index| {
        let column = filter.column_indices().get(index)?;
        match column.side {
            JoinSide::Left => computed(inputs[0], column.index),
            JoinSide::Right => computed(inputs[1], column.index),
            JoinSide::None => None,
        }
    })
}

/// Formats an expression, and replaces each column for whose index `source` has an expression.
fn expanded(expr: &Expr, source: &dyn Fn(usize) -> Option<Expr>) -> String {
    let replaced = Arc::clone(expr).transform_up(|part: Expr| {
        let found = part.downcast_ref::<Column>().and_then(|column| source(column.index()));
        Ok(found.map_or_else(|| Transformed::no(part), Transformed::yes))
    });
    // An expression that does not take other operands is shown with the names of its columns.
    replaced.map_or_else(|_| written(expr), |replaced| written(&replaced.data))
}

/// Returns the expression with which a projection computes a column of `plan`, or `None` if the column has another origin.
fn computed(plan: &Arc<dyn ExecutionPlan>, index: usize) -> Option<Expr> {
    let inputs = plan.children();
    let [input] = inputs[..] else { return None };
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else {
        return if input.schema() == plan.schema() { computed(input, index) } else { None };
    };
    let expr = &projection.expr().get(index)?.expr;
    match expr.downcast_ref::<Column>() {
        Some(column) => computed(input, column.index()),
        None => Some(Arc::clone(expr)),
    }
}
