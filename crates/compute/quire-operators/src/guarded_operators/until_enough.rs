//! Evaluates a condition with side effects no further than LIMIT requires: `SELECT id FROM jobs WHERE claim(id) LIMIT 1`.
//!
//! DataFusion's `FilterExec` evaluates whole batches, in several partitions at once. Here the condition gets no more rows at a time than
//! are still wanted, so it never sees a row after the last one returned.

use std::fmt;
use std::sync::Arc;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder, batch_filter};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use futures::{TryStreamExt, stream};
use quire_kit::cancel;
use quire_optimizer::{USER_FUNCTION, is_less_known};
use quire_types::function_properties::{Properties, Property};
use quire_walk::Walk;

/// Pushes an operator's limit down to a filter with side effects. DataFusion's `LimitPushdown` does not get past Quire's operators.
pub(super) fn push_limit(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let skipped = node.downcast_ref::<GlobalLimitExec>().map(GlobalLimitExec::skip);
    match node.fetch().filter(|_| skipped.is_some() || node.is::<CoalescePartitionsExec>()) {
        Some(limit) => node.map_children(|input| with_limit(input, limit.saturating_add(skipped.unwrap_or(0)))),
        None => Ok(Transformed::no(node)),
    }
}

/// Sets a limit on the filter with side effects at or below `node`. The filter gets the rows of all partitions, which are coalesced above
/// it anyway.
fn with_limit(node: Arc<dyn ExecutionPlan>, limit: usize) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    if is_less_known(node.as_ref()) || node.is::<ProjectionExec>() || node.is::<LocalLimitExec>() || node.is::<CoalescePartitionsExec>() {
        return node.map_children(|input| with_limit(input, limit));
    }
    match node.downcast_ref::<FilterExec>() {
        Some(filter) if does_something(filter)? => {
            let input = Arc::new(CoalescePartitionsExec::new(filter.input().clone()));
            let limit = filter.fetch().map_or(limit, |own| own.min(limit));
            Ok(Transformed::yes(Arc::new(FilterExecBuilder::from(filter).with_input(input).with_fetch(Some(limit)).build()?)))
        }
        _ => Ok(Transformed::no(node)),
    }
}

/// Replaces a filter that has side effects and a limit with an operator that evaluates no more rows than the limit requires. Returns `None`
/// for other operators.
pub(super) fn of(operator: &dyn ExecutionPlan) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some((filter, limit)) = operator.downcast_ref::<FilterExec>().and_then(|filter| Some((filter, filter.fetch()?))) else {
        return Ok(None);
    };
    if !does_something(filter)? {
        return Ok(None);
    }
    Ok(Some(Arc::new(UntilEnoughExec { input: filter.input().clone(), filter: Arc::new(filter.clone()), limit })))
}

fn does_something(filter: &FilterExec) -> Result<bool> {
    filter.predicate().exists(|expr| Ok(expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(may_change)))
}

fn may_change(call: &ScalarFunctionExpr) -> bool {
    let is_of_user = call.name().starts_with(USER_FUNCTION) && call.fun().signature().volatility == Volatility::Volatile;
    let effects = [Property::ChangesSequence, Property::ChangesSetting, Property::SignalsBackend, Property::UsesAdvisoryLocks];
    is_of_user || Properties::of(call.name()).has_any(&effects)
}

#[derive(Debug)]
struct UntilEnoughExec {
    input: Arc<dyn ExecutionPlan>,
    filter: Arc<FilterExec>,
    limit: usize,
}

impl UntilEnoughExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<UntilEnoughExec> {
        Ok(UntilEnoughExec { input, filter: self.filter.clone(), limit: self.limit })
    }
}

impl DisplayAs for UntilEnoughExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.filter.fmt_as(format, f)
    }
}

impl ExecutionPlan for UntilEnoughExec {
    quire_optimizer::has_one_input!("UntilEnoughExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        self.filter.properties()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.filter.apply_expressions(f)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let filter = self.filter.clone();
        let rows = stream::try_unfold((self.input.execute(partition, context)?, self.limit), move |(mut input, mut wanted)| {
            let filter = filter.clone();
            async move {
                let batch = if wanted > 0 { input.try_next().await? } else { None };
                batch.map(|batch| Ok((passing(&filter, &batch, &mut wanted)?, (input, wanted)))).transpose()
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

/// Returns the first `wanted` rows of a batch that pass the filter, and subtracts their number from `wanted`.
fn passing(filter: &FilterExec, batch: &RecordBatch, wanted: &mut usize) -> Result<RecordBatch> {
    let (mut passed, mut asked) = (vec![], 0);
    while *wanted > 0 && asked < batch.num_rows() {
        cancel::check().map_err(|cancelled| DataFusionError::External(Box::new(cancelled)))?;
        let next = batch.slice(asked, (batch.num_rows() - asked).min(*wanted));
        let rows = batch_filter(&next, filter.predicate())?;
        asked += next.num_rows();
        *wanted -= rows.num_rows();
        passed.push(rows);
    }
    let rows = concat_batches(batch.schema_ref(), &passed)?;
    Ok(if let Some(columns) = filter.projection() { rows.project(columns)? } else { rows })
}
