//! Makes sure that volatile expressions (`random()`, `nextval('s')`) are computed once per row.
//!
//! A query that names such a value and reads it twice must see one value. DataFusion 55.2 inlines an expression wherever its name is read.
//! Physical `FilterPushdown` rewrites a predicate or runtime filter above a projection in terms of the projection's expressions, and
//! `PushDownFilter` does so for group keys. `OptimizeProjections` drops an unread column, although its side effect may be its purpose. So
//! an opaque node stands above the operator that computes such values.
//!
//! A volatile WITH query returns the same rows for every reference. The planner makes a copy for each reference. The copies share a number,
//! by which [`SharedSubplans`](crate::SharedSubplans) runs one of them for all.
//!
//! The same node is the fence above a column whose expression is too large to be inlined: see [`with_fences`](crate::with_fences).

use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use arrow::datatypes::Schema;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchemaRef, DataFusionError, Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore, Volatility};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column as PhysicalColumn;
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use quire_types::function_properties::{Properties, Property};
use quire_walk::Walk;

/// The prefix of the names of user-defined functions in a plan.
pub const USER_FUNCTION: &str = "function:";

/// Whether an expression contains a call whose result may differ on each evaluation, such as `random()` or `nextval`: see
/// [`is_varying_call`].
pub fn varies(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(is_varying_call(expr))).unwrap_or(true)
}

/// Whether an expression is a call of a function that [varies](Property::Varies), or of a user's volatile function.
pub fn is_varying_call(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    Properties::of(call.name()).has(Property::Varies)
        || call.name().starts_with(USER_FUNCTION) && call.func.signature().volatility == Volatility::Volatile
}

/// Wraps a plan in a node that keeps its volatile columns, `varying`, from being computed more than once per row.
pub fn once(input: LogicalPlan, varying: Vec<Column>) -> LogicalPlan {
    extension(EvaluateOnce { input, varying, copy_of: None, is_fence: false })
}

/// Marks a plan as one of the copies of a volatile CTE. All copies with the same number return the same rows.
pub fn copy_of(number: u64, input: LogicalPlan) -> LogicalPlan {
    extension(EvaluateOnce { input, varying: vec![], copy_of: Some(number), is_fence: false })
}

/// Wraps a plan in a node that keeps rules from inlining the expressions of these columns. An unread column is still pruned.
pub(crate) fn fence(input: LogicalPlan, columns: Vec<Column>) -> LogicalPlan {
    extension(EvaluateOnce { input, varying: columns, copy_of: None, is_fence: true })
}

/// Whether the plan node is the barrier that keeps volatile values from being computed twice.
pub fn is_once(plan: &LogicalPlan) -> bool {
    of_plan(plan).is_some_and(|once| !once.is_fence)
}

/// Whether the plan node is a fence that keeps large expressions from being inlined.
pub fn is_fence(plan: &LogicalPlan) -> bool {
    of_plan(plan).is_some_and(|once| once.is_fence)
}

/// Whether the plan node marks one of the copies of a volatile CTE.
pub(crate) fn is_copy(plan: &LogicalPlan) -> bool {
    of_plan(plan).is_some_and(|once| once.copy_of.is_some())
}

fn of_plan(plan: &LogicalPlan) -> Option<&EvaluateOnce> {
    let LogicalPlan::Extension(extension) = plan else { return None };
    extension.node.as_any().downcast_ref()
}

/// Returns the number of the volatile CTE that the operator is a copy of, if it is one.
pub(crate) fn number_of(plan: &dyn ExecutionPlan) -> Option<u64> {
    plan.downcast_ref::<OnceExec>()?.copy_of
}

fn extension(node: EvaluateOnce) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(node) })
}

/// The logical node that hides its input's expressions from optimizer rules, so that they are computed once per row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct EvaluateOnce {
    input: LogicalPlan,
    varying: Vec<Column>,
    copy_of: Option<u64>,
    is_fence: bool,
}

impl PartialOrd for EvaluateOnce {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input).filter(|order| *order != Ordering::Equal || self == other)
    }
}

impl UserDefinedLogicalNodeCore for EvaluateOnce {
    fn name(&self) -> &str {
        "Once"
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

    /// Returns the columns on which no filter may be pushed below this node: the volatile ones. Predicates on other columns may run first,
    /// as in PostgreSQL, unless other references to the same subquery share the rows.
    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        match self.copy_of {
            Some(_) => self.input.schema().fields().iter().map(|field| field.name().clone()).collect(),
            None => self.varying.iter().map(|column| column.name.clone()).collect(),
        }
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        shown(self.copy_of, f)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let Some(input) = inputs.pop() else { return Err(DataFusionError::Internal("what is computed once has one input".into())) };
        Ok(EvaluateOnce { input, ..self.clone() })
    }

    fn necessary_children_exprs(&self, read: &[usize]) -> Option<Vec<Vec<usize>>> {
        if self.copy_of.is_some() {
            return None;
        }
        if self.is_fence {
            return Some(vec![read.to_vec()]);
        }
        let varying = self.varying.iter().filter_map(|column| self.input.schema().maybe_index_of_column(column));
        let mut needed: Vec<usize> = read.iter().copied().chain(varying).collect();
        needed.sort_unstable();
        needed.dedup();
        Some(vec![needed])
    }

    fn supports_limit_pushdown(&self) -> bool {
        self.copy_of.is_none()
    }
}

fn shown(copy_of: Option<u64>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match copy_of {
        Some(number) => write!(f, "Once: copy of {number}"),
        None => f.write_str("Once"),
    }
}

/// The extension planner for the logical node that keeps volatile expressions from being computed twice. It creates the node's physical
/// operator.
#[derive(Debug)]
pub struct OncePlanner;

#[async_trait]
impl ExtensionPlanner for OncePlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(once), [input]) = (node.as_any().downcast_ref::<EvaluateOnce>(), inputs) else { return Ok(None) };
        let input = named_as(input.clone(), once.input.schema().as_arrow())?;
        Ok(Some(Arc::new(OnceExec { input, copy_of: once.copy_of })))
    }
}

/// Renames an operator's columns to those of `schema`, with a projection if needed. The planner requires matching names, and names an
/// operator's columns after its inputs.
pub(crate) fn named_as(input: Arc<dyn ExecutionPlan>, schema: &Schema) -> Result<Arc<dyn ExecutionPlan>> {
    if schema.fields().iter().zip(input.schema().fields()).all(|(wanted, own)| wanted.name() == own.name()) {
        return Ok(input);
    }
    let given = input.schema();
    let named = schema.fields().iter().zip(given.fields()).enumerate().map(|(place, (field, given))| ProjectionExpr {
        expr: Arc::new(PhysicalColumn::new(given.name(), place)),
        alias: field.name().clone(),
    });
    Ok(Arc::new(ProjectionExec::try_new(named.collect::<Vec<_>>(), input)?))
}

/// The physical compute-once barrier: passes its input's rows through, and lets no filter or projection be pushed below it.
#[derive(Debug)]
pub(crate) struct OnceExec {
    input: Arc<dyn ExecutionPlan>,
    copy_of: Option<u64>,
}

impl DisplayAs for OnceExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnceExec")?;
        if let Some(number) = self.copy_of { write!(f, ": copy of {number}") } else { Ok(()) }
    }
}

impl OnceExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<OnceExec> {
        Ok(OnceExec { input, copy_of: self.copy_of })
    }
}

impl ExecutionPlan for OnceExec {
    crate::has_one_input!("OnceExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    /// Claims not to preserve order for a copy of a volatile CTE. A sort would otherwise be pushed into one copy, which might then supply
    /// the rows of all copies.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![self.copy_of.is_none()]
    }

    // With an exact row count, `count(*)` would be answered without evaluating the volatile calls.
    crate::gives_every_row!(|statistics| Arc::new(Statistics::to_inexact(Arc::unwrap_or_clone(statistics))));

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
