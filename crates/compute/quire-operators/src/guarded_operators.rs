//! Wrappers that add to DataFusion's operators what they lack: cancellation, memory accounting, and PostgreSQL's order of calls and of a
//! union's rows.
//!
//! A join can produce billions of rows from a few without yielding. The wrapper yields regularly, and ends when the statement is cancelled.
//! The memory of a window function's rows is counted (`window_rows`). In EXPLAIN and in downcasts, the wrapper appears as the operator
//! itself, also where Quire's hash join, sort or window (`direct`) runs in its place. Only [`is_replaced`] tells the two apart.

mod all_partitions;
mod changed_input;
pub mod condition;
pub(crate) mod copied_arrays;
mod direct;
mod few_buffers;
mod few_rows;
mod long_limits;
mod once;
mod row_by_row;
mod top_rows;
pub mod union_order;
mod until_enough;
mod window_rows;

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use arrow::record_batch::RecordBatch;
use changed_input::{changed, in_batches_of, with_inputs};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result, Statistics};
use datafusion::config::ConfigOptions;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions, SendableRecordBatchStream,
};
use direct::ReplacementMode;
use futures::{StreamExt, stream};
use quire_kit::{cancel, clock};
use quire_optimizer::OptimizerOptions;
use quire_types::bytes_of_rows;
use quire_walk::Walk;
use window_rows::{Account, Accounts, Retention, counted, keys_of_earlier_frames};

use crate::join::HashJoin;
use crate::searching_join;

/// How long an operator runs before it yields. Its task may have been aborted, and other tasks may be waiting for the thread.
const PAUSE_AFTER: Duration = Duration::from_millis(10);
/// Makes a stream yield to the runtime regularly, even if its batches are always ready.
#[derive(Default)]
pub struct Pauses {
    since: Option<clock::Instant>,
}

impl Pauses {
    /// Decides before each batch whether the stream continues, yields, or ends because the statement is cancelled.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        if let Err(cancelled) = cancel::check() {
            return Poll::Ready(Err(DataFusionError::External(Box::new(cancelled))));
        }
        quire_kit::processors::spread();
        let since = *self.since.get_or_insert_with(clock::now);
        if since.elapsed() < PAUSE_AFTER {
            return Poll::Ready(Ok(()));
        }
        self.since = None;
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Resets the timer that forces a busy stream to yield, if this poll returned `Pending` and so has yielded anyway. Called after each
    /// poll.
    pub fn note<T>(&mut self, given: &Poll<T>) {
        if given.is_pending() {
            self.since = None;
        }
    }
}

fn with_pauses(mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let mut pauses = Pauses::default();
    let rows = stream::poll_fn(move |context| {
        if let Err(error) = std::task::ready!(pauses.poll(context)) {
            return Poll::Ready(Some(Err(error)));
        }
        let given = rows.poll_next_unpin(context);
        pauses.note(&given);
        given
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

/// The physical rule that wraps operators in [`ManagedExec`]. It must be the last rule, since other rules recreate operators.
#[derive(Debug)]
pub struct GuardOperators;

impl PhysicalOptimizerRule for GuardOperators {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let is_direct = config.extensions.get::<OptimizerOptions>().is_none_or(|options| options.direct_windows);
        let direct = if is_direct { ReplacementMode::On(None) } else { ReplacementMode::Off };
        let has_direct_joins = config.extensions.get::<OptimizerOptions>().is_none_or(|options| options.direct_joins);
        let told = |node: Arc<dyn ExecutionPlan>| match is_direct && node.is::<FilterExec>() {
            true => top_rows::push_rank_limit(node),
            false => until_enough::push_limit(node),
        };
        let plan = plan.transform_down(told)?.data;
        plan.transform_up(|node| {
            if (node.as_ref() as &dyn Any).is::<ManagedExec>() {
                return Ok(Transformed::no(node));
            }
            let loops = match node.downcast_ref::<NestedLoopJoinExec>() {
                Some(join) => condition::attended(join)?,
                None => None,
            };
            let node = loops.unwrap_or(node);
            let is_attended = Retention::of(node.as_ref()).is_some()
                || node.is::<HashJoinExec>()
                || node.is::<CrossJoinExec>()
                || node.is::<NestedLoopJoinExec>()
                || node.is::<SortMergeJoinExec>()
                || node.is::<UnnestExec>()
                || node.is::<SortExec>()
                || few_buffers::are_needed(node.as_ref())
                || replacement(node.as_ref())?.is_some();
            if !is_attended {
                return Ok(Transformed::no(node));
            }
            let managed = ManagedExec::new(node, direct.clone())?;
            Ok(Transformed::yes(Arc::new(if has_direct_joins { managed.with_direct_join()? } else { managed })))
        })
        .map(|plan| plan.data)
    }

    fn name(&self) -> &str {
        "GuardOperators"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Returns the operator to run in place of one that would return other rows than PostgreSQL, or have more side effects, by working on
/// batches in several partitions; or that could not spill, or would produce too large a batch.
fn replacement(operator: &dyn ExecutionPlan) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    Ok(row_by_row::of(operator)?
        .or(until_enough::of(operator)?)
        .or(union_order::of(operator))
        .or(long_limits::of(operator))
        .or(copied_arrays::kept_apart(operator)?))
}

/// Whether Quire's hash join, sort or window runs in place of an operator of a finished plan.
pub(crate) fn is_replaced(operator: &dyn ExecutionPlan) -> bool {
    let managed = (operator as &dyn Any).downcast_ref::<ManagedExec>();
    managed.is_some_and(|managed| managed.join.is_some() || direct::is_sort_or_window(&managed.runs))
}

/// A wrapper that adds cancellation, yielding and memory accounting to a physical operator.
pub(crate) struct ManagedExec {
    /// The wrapped operator, as the plan shows it.
    operator: Arc<dyn ExecutionPlan>,
    /// The operator that actually runs: the wrapped operator over guarded inputs, its [`replacement`], a searching join, or Quire's sort or
    /// window.
    runs: Arc<dyn ExecutionPlan>,
    /// Quire's hash join, if it runs in place of `runs`.
    join: Option<HashJoin>,
    direct: ReplacementMode,
    keeps: Option<(Retention, Accounts)>,
    /// Whether the buffers of nested text values are compacted in the operator's input and output (see [`few_buffers`]), so that time and
    /// memory do not grow with the square of the rows.
    has_few_buffers: bool,
    /// Whether the join runs with small batches, because it copies long arrays: see [`copied_arrays`].
    has_small_batches: bool,
}

impl ManagedExec {
    fn new(operator: Arc<dyn ExecutionPlan>, direct: ReplacementMode) -> Result<ManagedExec> {
        if let Some(runs) = direct::of(&operator, &direct)? {
            return Ok(ManagedExec { runs, operator, join: None, direct, keeps: None, has_few_buffers: false, has_small_batches: false });
        }
        let keeps = Retention::of(operator.as_ref());
        let has_few_buffers = few_buffers::are_needed(operator.as_ref());
        if keeps.is_none() && !has_few_buffers {
            let replaced = replacement(operator.as_ref())?.or_else(|| searching_join::of(&operator));
            let has_small_batches = replaced.is_none() && copied_arrays::joins_gathered(operator.as_ref());
            let runs = match replaced {
                Some(replaced) => replaced,
                None => {
                    let once = once::asking_once(operator.clone())?;
                    all_partitions::starting_together(copied_arrays::in_parts(&once)?.unwrap_or(once))?
                }
            };
            return Ok(ManagedExec { runs, operator, join: None, direct, keeps: None, has_few_buffers, has_small_batches });
        }
        let keeps = keeps.map(|keeps| (keeps, Accounts::default()));
        let guarded = |input: &Arc<dyn ExecutionPlan>| {
            let mut input = input.clone();
            if let Some((_, accounts)) = &keeps {
                let (accounts, keys) = (accounts.clone(), keys_of_earlier_frames(operator.as_ref()));
                input = changed(&input, move |partition, rows| match accounts.lock().get(&partition) {
                    Some(account) => counted(rows, account.clone(), keys.clone()),
                    None => rows,
                });
            }
            if has_few_buffers { changed(&input, |_, rows| few_buffers::of_rows(rows)) } else { input }
        };
        let runs = with_inputs(&operator, operator.children().into_iter().map(guarded).collect())?;
        Ok(ManagedExec { operator, runs, join: None, direct, keeps, has_few_buffers, has_small_batches: false })
    }

    /// Lets Quire's hash join run in place of the operator, if that is a hash join.
    fn with_direct_join(self) -> Result<ManagedExec> {
        Ok(ManagedExec { join: HashJoin::of(self.operator.as_ref())?, ..self })
    }

    fn rows(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if let Some(join) = &self.join {
            let rows_max = if self.has_small_batches { copied_arrays::JOINED_ROWS } else { usize::MAX };
            let batch_rows = context.session_config().batch_size().min(rows_max);
            return join.run(partition, context, batch_rows).map(with_pauses);
        }
        let context = if self.has_small_batches { in_batches_of(copied_arrays::JOINED_ROWS, context) } else { context };
        let rows = with_pauses(self.runs.execute(partition, context)?);
        Ok(if self.has_few_buffers { few_buffers::of_rows(rows) } else { rows })
    }

    fn with(&self, operator: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        let managed = ManagedExec::new(operator, self.direct.clone())?;
        Ok(Arc::new(if self.join.is_some() { managed.with_direct_join()? } else { managed }))
    }
}

impl fmt::Debug for ManagedExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operator.fmt(f)
    }
}

impl DisplayAs for ManagedExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operator.fmt_as(format, f)
    }
}

impl ExecutionPlan for ManagedExec {
    fn name(&self) -> &str {
        self.operator.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.operator.as_ref())
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.operator.properties()
    }

    fn check_invariants(&self, check: datafusion::physical_plan::execution_plan::InvariantLevel) -> Result<()> {
        self.operator.check_invariants(check)
    }

    fn dynamic_expressions_produced(&self) -> Vec<Arc<dyn PhysicalExpr>> {
        self.operator.dynamic_expressions_produced()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.operator.children()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.operator.apply_expressions(f)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.with(self.operator.clone().replace_children(children, options)?)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        self.with(self.operator.clone().reset_state()?)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Some((keeps, accounts)) = &self.keeps else {
            let batch_rows = context.session_config().batch_size();
            let rows = self.rows(partition, context)?;
            let may_be_few =
                self.has_small_batches || self.operator.is::<CrossJoinExec>() || copied_arrays::is_filter_of_parts(self.operator.as_ref());
            return Ok(if may_be_few { few_rows::together(rows, batch_rows) } else { rows });
        };
        let found = self.schema().fields().len().saturating_sub(self.children().iter().map(|input| input.schema().fields().len()).sum());
        let reserved = MemoryConsumer::new(format!("{}[{partition}]", self.name())).register(context.memory_pool());
        let account = Arc::new(Account::new(*keeps, found, reserved));
        accounts.lock().insert(partition, account.clone());
        let rows = self.rows(partition, context)?;
        let given = rows.inspect(move |batch| batch.iter().for_each(|batch| account.given(batch)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), given)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.join.as_ref().map(HashJoin::metrics).or_else(|| self.runs.metrics())
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.operator.statistics_from_inputs(inputs, args)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.operator.child_stats_requests(partition)
    }

    fn fetch(&self) -> Option<usize> {
        self.operator.fetch()
    }
}

/// The most bytes of parameters, or of a result, that can be serialized in negligible time.
pub(crate) const VALUES_BYTES_MAX: usize = 64 << 10;

/// Whether batches are small enough to be serialized for a client in negligible time.
pub fn are_small<'a>(batches: impl Iterator<Item = &'a RecordBatch>) -> bool {
    batches.map(bytes_of_rows).sum::<usize>() <= VALUES_BYTES_MAX
}
