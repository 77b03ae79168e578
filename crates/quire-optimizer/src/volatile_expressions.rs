//! What may differ from call to call (`random()`, `nextval('s')`) is computed once for each row, and read from then on.
//!
//! Who names such a value and reads it twice reads one value. DataFusion 55.2 puts an expression where its name is read: physical
//! `FilterPushdown` rewrites a filter above a projection in the projection's own terms, be it a condition or what a join or a sort makes while it
//! runs, `PushDownFilter` does so with what is grouped by, and `OptimizeProjections` leaves a column out that nobody reads, though to compute it
//! may be what it is there for. So a node stands above what gives such values, and no rule knows what is in it.
//!
//! A WITH query with such values gives the same rows wherever it is named. The planner makes a copy for each place. The copies have one number,
//! by which [`SharedSubplans`](crate::SharedSubplans) runs one of them for all.
//!
//! The same node is the fence above a column whose expression is too large to be copied: see [`with_fences`](crate::with_fences).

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

/// What the names of users' functions begin with in a plan.
pub const USER_FUNCTION: &str = "function:";

/// Whether any part of an expression [is a varying call](is_varying_call).
pub fn varies(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(is_varying_call(expr))).unwrap_or(true)
}

/// Whether an expression is a call of a function that [varies](Property::Varies), or of a user's volatile function.
pub fn is_varying_call(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    Properties::of(call.name()).has(Property::Varies)
        || call.name().starts_with(USER_FUNCTION) && call.func.signature().volatility == Volatility::Volatile
}

/// The plan with its values computed once for each row. `varying` are the columns that may differ from call to call.
pub fn once(input: LogicalPlan, varying: Vec<Column>) -> LogicalPlan {
    extension(Once { input, varying, copy_of: None, is_fence: false })
}

/// One of several copies that give the same rows: those of one number.
pub fn copy_of(number: u64, input: LogicalPlan) -> LogicalPlan {
    extension(Once { input, varying: vec![], copy_of: Some(number), is_fence: false })
}

/// The plan with a node that keeps rules from replacing these columns by their expressions. A column that nothing reads is still left out.
pub(crate) fn fence(input: LogicalPlan, columns: Vec<Column>) -> LogicalPlan {
    extension(Once { input, varying: columns, copy_of: None, is_fence: true })
}

/// Whether the node holds volatile values.
pub fn is_once(plan: &LogicalPlan) -> bool {
    of_plan(plan).is_some_and(|once| !once.is_fence)
}

/// Whether the node is the fence above large expressions.
pub fn is_fence(plan: &LogicalPlan) -> bool {
    of_plan(plan).is_some_and(|once| once.is_fence)
}

/// Whether it is one of several copies.
pub(crate) fn is_copy(plan: &LogicalPlan) -> bool {
    of_plan(plan).is_some_and(|once| once.copy_of.is_some())
}

fn of_plan(plan: &LogicalPlan) -> Option<&Once> {
    let LogicalPlan::Extension(extension) = plan else { return None };
    extension.node.as_any().downcast_ref()
}

/// Of an operator that is a copy: its number.
pub(crate) fn number_of(plan: &dyn ExecutionPlan) -> Option<u64> {
    plan.downcast_ref::<OnceExec>()?.copy_of
}

fn extension(node: Once) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(node) })
}

/// The node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Once {
    input: LogicalPlan,
    varying: Vec<Column>,
    copy_of: Option<u64>,
    is_fence: bool,
}

impl PartialOrd for Once {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input).filter(|order| *order != Ordering::Equal || self == other)
    }
}

impl UserDefinedLogicalNodeCore for Once {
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

    /// Conditions on other columns may choose rows before there are such values, as in PostgreSQL; not of rows that are for other places, too.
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
        Ok(Once { input, ..self.clone() })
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

/// Makes an operator of the node.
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
        let (Some(once), [input]) = (node.as_any().downcast_ref::<Once>(), inputs) else { return Ok(None) };
        let input = named_as(input.clone(), once.input.schema().as_arrow())?;
        Ok(Some(Arc::new(OnceExec { input, copy_of: once.copy_of })))
    }
}

/// The operator with the names that the plan's columns have: the planner insists on that, and names columns of operators by their inputs.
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

/// Gives its input's rows in their order, and lets neither filters nor projections through: what an operator does unless it says otherwise.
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

    /// Copies say that they do not: a sort would be pushed below one of them, and that one might run for all.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![self.copy_of.is_none()]
    }

    // By an exact number of rows `count(*)` would be answered without a call.
    crate::gives_every_row!(|statistics| Arc::new(Statistics::to_inexact(Arc::unwrap_or_clone(statistics))));

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
