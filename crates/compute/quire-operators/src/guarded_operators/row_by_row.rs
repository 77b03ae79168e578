//! Evaluates select lists and conditions row by row where one function observes the effect of another: `SELECT nextval('s'), currval('s')
//! FROM t`.
//!
//! DataFusion's `ProjectionExec` and `FilterExec` evaluate one expression after the other for a whole batch, in several partitions at once.
//! Here each row passes through all adjacent projections and filters before the next row does, and only one batch is processed at a time.

use std::fmt;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, split_conjunction};
use datafusion::physical_plan::filter::{FilterExec, batch_filter};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use futures::{TryStreamExt, stream};
use quire_kit::cancel;
use quire_optimizer::{USER_FUNCTION, is_less_known, is_or_encloses};
use quire_types::function_properties::Property;
use quire_walk::Walk;
use tokio::sync::Mutex;

/// Pairs of an effect and the property of the functions that observe it.
const TELLING: [(Property, Property); 3] = [
    (Property::ChangesSequence, Property::ReadsSequence),
    (Property::ChangesSetting, Property::ReadsSetting),
    (Property::Sleeps, Property::ReadsClock),
];

/// A projection or filter that is applied to one row at a time.
#[derive(Debug)]
enum Step {
    List(Box<ProjectionExec>),
    Condition(Box<FilterExec>),
}

/// Returns a row-by-row replacement for a projection or filter, if it and the operators directly below it call both a function with a side
/// effect and a function that observes the effect.
pub(super) fn of(operator: &dyn ExecutionPlan) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    for (doing, telling) in TELLING {
        let (mut steps, mut next) = (vec![], operator);
        let (mut does, mut tells) = (false, false);
        while next.is::<ProjectionExec>() || next.is::<FilterExec>() {
            (does, tells) = (does || calls(next, doing, doing)?, tells || calls(next, telling, doing)?);
            // Only the uppermost operator may have a limit.
            if !does && !tells || !steps.is_empty() && next.fetch().is_some() {
                break;
            }
            steps.extend(Step::of(next));
            let input = next.children()[0];
            if does && tells {
                return Ok(Some(Arc::new(RowByRowExec { input: input.clone(), steps: steps.into(), turn: Arc::default() })));
            }
            // That operator only changes estimates.
            next = if is_less_known(input.as_ref()) { input.children()[0].as_ref() } else { input.as_ref() };
        }
    }
    match operator.downcast_ref::<FilterExec>() {
        Some(filter) if may_read_own_change(filter)? => {
            let steps = [Step::Condition(Box::new(filter.clone()))];
            Ok(Some(Arc::new(RowByRowExec { input: filter.input().clone(), steps: Arc::new(steps), turn: Arc::default() })))
        }
        _ => Ok(None),
    }
}

/// Whether a filter's condition has one call that may change a setting and another that may read it, so that it must be evaluated row by
/// row. User-defined functions count as such calls in conditions but not in select lists, which often have several: a call for each row
/// costs more than one for a batch.
fn may_read_own_change(filter: &FilterExec) -> Result<bool> {
    let (mut changing, mut reading) = (0, 0);
    filter.predicate().apply(|expr| {
        if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
            let is_of_user = call.name().starts_with(USER_FUNCTION);
            if is_of_user && call.fun().signature().volatility == Volatility::Volatile
                || is_or_encloses(call.fun(), Property::ChangesSetting)
            {
                changing += 1;
            } else if is_of_user || is_or_encloses(call.fun(), Property::ReadsSetting) {
                reading += 1;
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(changing > 0 && changing + reading > 1)
}

/// Whether a projection or filter calls a function with `property` once for each row. A condition does not count if it reads no column and
/// calls no function with the effect `doing`, since PostgreSQL evaluates it only once.
fn calls(operator: &dyn ExecutionPlan, property: Property, doing: Property) -> Result<bool> {
    let is_call = |expr: &Arc<dyn PhysicalExpr>, property: Property| {
        expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| is_or_encloses(call.fun(), property))
    };
    for item in operator.downcast_ref::<ProjectionExec>().into_iter().flat_map(ProjectionExec::expr) {
        if item.expr.exists(|expr| Ok(is_call(expr, property)))? {
            return Ok(true);
        }
    }
    for part in operator.downcast_ref::<FilterExec>().into_iter().flat_map(|filter| split_conjunction(filter.predicate())) {
        if part.exists(|expr| Ok(is_call(expr, property)))? && part.exists(|expr| Ok(expr.is::<Column>() || is_call(expr, doing)))? {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Step {
    fn of(operator: &dyn ExecutionPlan) -> Option<Step> {
        let list = operator.downcast_ref::<ProjectionExec>().map(|list| Step::List(Box::new(list.clone())));
        list.or_else(|| operator.downcast_ref::<FilterExec>().map(|filter| Step::Condition(Box::new(filter.clone()))))
    }

    fn operator(&self) -> &dyn ExecutionPlan {
        match self {
            Step::List(list) => list.as_ref(),
            Step::Condition(filter) => filter.as_ref(),
        }
    }

    /// Applies the projection or filter to a single row. Returns `None` if the filter rejects the row.
    fn apply(&self, row: &RecordBatch) -> Result<Option<RecordBatch>> {
        match self {
            Step::List(list) => {
                let values = list.expr().iter().map(|item| item.expr.evaluate(row)?.into_array(1)).collect::<Result<Vec<ArrayRef>>>()?;
                Ok(Some(RecordBatch::try_new_with_options(list.schema(), values, &RecordBatchOptions::new().with_row_count(Some(1)))?))
            }
            Step::Condition(filter) if batch_filter(row, filter.predicate())?.num_rows() == 0 => Ok(None),
            Step::Condition(filter) => Ok(Some(if let Some(columns) = filter.projection() { row.project(columns)? } else { row.clone() })),
        }
    }
}

#[derive(Debug)]
struct RowByRowExec {
    input: Arc<dyn ExecutionPlan>,
    /// The projections and filters that a row-by-row operator replaces, the uppermost first.
    steps: Arc<[Step]>,
    /// The lock that lets only one partition evaluate rows at a time.
    turn: Arc<Mutex<()>>,
}

impl RowByRowExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<RowByRowExec> {
        Ok(RowByRowExec { input, steps: self.steps.clone(), turn: Arc::default() })
    }

    fn top(&self) -> &dyn ExecutionPlan {
        self.steps[0].operator()
    }
}

impl DisplayAs for RowByRowExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.top().fmt_as(format, f)
    }
}

impl ExecutionPlan for RowByRowExec {
    quire_optimizer::has_one_input!("RowByRowExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.top().properties()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.top().apply_expressions(f)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (steps, turn, schema) = (self.steps.clone(), self.turn.clone(), self.schema());
        let start = (self.input.execute(partition, context)?, self.top().fetch().unwrap_or(usize::MAX));
        let rows = stream::try_unfold(start, move |(mut input, wanted)| {
            let (steps, turn, schema) = (steps.clone(), turn.clone(), schema.clone());
            async move {
                let batch = if wanted > 0 { input.try_next().await? } else { None };
                let _turn = turn.lock().await;
                let rows = batch.map(|batch| computed(&steps, &batch, wanted, &schema)).transpose()?;
                let left = wanted - rows.as_ref().map_or(0, RecordBatch::num_rows);
                Ok::<_, DataFusionError>(rows.map(|rows| (rows, (input, left))))
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

/// Passes a batch's rows one at a time through the projections and filters, until `wanted` rows have come out.
fn computed(steps: &[Step], batch: &RecordBatch, wanted: usize, schema: &SchemaRef) -> Result<RecordBatch> {
    let mut made = vec![];
    for at in 0..batch.num_rows() {
        cancel::check().map_err(|cancelled| DataFusionError::External(Box::new(cancelled)))?;
        made.extend(steps.iter().rev().try_fold(Some(batch.slice(at, 1)), |row, step| row.map_or(Ok(None), |row| step.apply(&row)))?);
        if made.len() == wanted {
            break;
        }
    }
    Ok(concat_batches(schema, &made)?)
}
