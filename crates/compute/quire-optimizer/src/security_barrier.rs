//! The security barrier above a row-level security policy.
//!
//! Filters are pushed down to the table. Below a policy's predicate, a filter would be evaluated on rows that the policy hides, and an
//! error or a side effect would leak them. So a barrier node stands above the policy's predicate. Only leakproof predicates, which cannot
//! fail and have no effects, pass it, and they still prune segments.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchemaRef, DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    Between, BinaryExpr, Expr, Extension, LogicalPlan, Operator, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};

/// Wraps a plan in a security barrier, so that no predicate above can leak the rows that it filters out.
pub fn guarded(input: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(Guard { input }) })
}

/// Whether the plan node is a security barrier.
pub fn is_guard(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Extension(extension) if extension.node.as_any().is::<Guard>())
}

/// Whether a predicate is leakproof: it only compares columns and constants, so it cannot fail and has no side effects.
pub(crate) fn is_harmless(expr: &Expr) -> bool {
    let is_value = |expr: &Expr| matches!(expr, Expr::Column(_) | Expr::Literal(..));
    match expr {
        Expr::Column(_) | Expr::Literal(..) => true,
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, right }) => is_harmless(left) && is_harmless(right),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let compares = matches!(
                op,
                Operator::Eq
                    | Operator::NotEq
                    | Operator::Lt
                    | Operator::LtEq
                    | Operator::Gt
                    | Operator::GtEq
                    | Operator::IsDistinctFrom
                    | Operator::IsNotDistinctFrom
            );
            compares && is_value(left) && is_value(right)
        }
        Expr::Not(inner) => is_harmless(inner),
        Expr::IsNull(inner) | Expr::IsNotNull(inner) => is_value(inner),
        Expr::IsTrue(inner) | Expr::IsNotTrue(inner) | Expr::IsFalse(inner) | Expr::IsNotFalse(inner) => is_harmless(inner),
        Expr::InList(InList { expr, list, .. }) => is_value(expr) && list.iter().all(is_value),
        Expr::Between(Between { expr, low, high, .. }) => [expr, low, high].into_iter().all(|expr| is_value(expr)),
        _ => false,
    }
}

/// The logical node of a security barrier.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Guard {
    input: LogicalPlan,
}

impl PartialOrd for Guard {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input)
    }
}

impl UserDefinedLogicalNodeCore for Guard {
    fn name(&self) -> &str {
        "Guard"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        vec![]
    }

    /// Blocks predicate pushdown on no column, because only leakproof predicates are offered to a security barrier: see
    /// [`crate::conditions`].
    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        HashSet::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Guard")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let Some(input) = inputs.pop() else { return Err(DataFusionError::Internal("a guard has one input".into())) };
        Ok(Guard { input })
    }

    fn necessary_children_exprs(&self, read: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![read.to_vec()])
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }
}

/// The extension planner that turns a security barrier node into its physical operator.
#[derive(Debug)]
pub struct GuardPlanner;

#[async_trait]
impl ExtensionPlanner for GuardPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(guard), [input]) = (node.as_any().downcast_ref::<Guard>(), inputs) else { return Ok(None) };
        let input = crate::volatile_expressions::named_as(input.clone(), guard.input.schema().as_arrow())?;
        Ok(Some(Arc::new(GuardExec { input })))
    }
}

/// The physical security barrier: passes its input's rows through, and lets no filter or projection be pushed below it.
#[derive(Debug)]
pub(crate) struct GuardExec {
    pub(crate) input: Arc<dyn ExecutionPlan>,
}

impl DisplayAs for GuardExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GuardExec")
    }
}

impl GuardExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<GuardExec> {
        Ok(GuardExec { input })
    }
}

impl ExecutionPlan for GuardExec {
    crate::has_one_input!("GuardExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    /// Claims that the security barrier does not preserve order, although it does. A sort by any expression would otherwise be pushed below
    /// the policy's predicate.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![false]
    }

    crate::gives_every_row!();

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::{cast, col, lit};

    use super::is_harmless;

    #[test]
    fn only_conditions_that_cannot_fail_pass() {
        let year = || col("year");
        for harmless in [
            year().eq(lit(2026)),
            lit(2026).gt(year()).and(year().is_not_null()),
            year().in_list(vec![lit(1), lit(2)], true).or(year().between(lit(3), lit(4))),
        ] {
            assert!(is_harmless(&harmless), "{harmless}");
        }
        for harmful in [
            (lit(1) / year()).eq(lit(0)),
            year().eq(lit(1) / lit(0)),
            cast(year(), arrow::datatypes::DataType::Int8).eq(lit(1)),
            year().eq(lit(1)).and((lit(1) / year()).eq(lit(0))),
            year().like(lit("a")),
        ] {
            assert!(!is_harmless(&harmful), "{harmful}");
        }
    }
}
