//! A hash join on integer keys. It buffers its left input, the build side, indexes it by key (`table`), tells the scans on the right which
//! keys there are (`runtime_filter`), and looks up each row of the right input (`probe`).
//!
//! Like DataFusion's hash join, it fails if the build side is denied memory. The statement is then planned with joins that sort.

mod hash_filter;
mod probe;
mod runtime_filter;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, SchemaRef, TimeUnit};
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{DataFusionError, JoinType, NullEquality, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter, build_join_schema};
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, Time};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, SendableRecordBatchStream};
use futures::future::{BoxFuture, Shared, join_all};
use futures::{FutureExt, TryStreamExt, stream};
use parking_lot::Mutex;

use probe::Probe;
pub use runtime_filter::KeyLookup;
use runtime_filter::RuntimeFilter;
use table::Table;

use crate::sort::unshared;

/// With a lower batch size, the batches of the build side are compacted. An exchange gives each batch a string buffer of up to 1 MiB,
/// however few rows the batch has.
const COMPACTED_BELOW_ROWS: usize = 4096;

/// A future that several partitions of a join await.
type SharedResult<T> = Shared<BoxFuture<'static, Result<T, Arc<DataFusionError>>>>;

/// Quire's hash join, which runs in place of a `HashJoinExec`. It holds the state of one execution.
pub(crate) struct HashJoin {
    join: Arc<Join>,
    left: Arc<dyn ExecutionPlan>,
    right: Arc<dyn ExecutionPlan>,
    /// Whether each partition has a build side of its own. Otherwise all partitions probe the same.
    is_partitioned: bool,
    started: Mutex<Option<Started>>,
    runtime_filter: Option<RuntimeFilter>,
    metrics: ExecutionPlanMetricsSet,
}

/// The futures that the first partition to run has created for all partitions.
struct Started {
    /// The parts of the build side. A partition takes a part that is its alone, so that the part is freed when the partition ends.
    builds: Vec<Option<SharedResult<Arc<BuildSide>>>>,
    /// Sets the runtime filter. It reads all parts itself if need be, because the operators above may never poll some partition.
    published: Option<SharedResult<()>>,
}

/// The definition of a hash join: its type, keys, further condition and output.
struct Join {
    kind: JoinType,
    build_keys: Vec<Arc<dyn PhysicalExpr>>,
    probe_keys: Vec<Arc<dyn PhysicalExpr>>,
    filter: Option<JoinFilter>,
    /// The input column that each output column comes from.
    columns: Vec<ColumnIndex>,
    schema: SchemaRef,
}

/// The buffered rows of a join's left input, or of one of its partitions, indexed by key.
struct BuildSide {
    rows: RecordBatch,
    keys: Vec<ArrayRef>,
    table: Arc<Table>,
    /// Whether each row has had a match. It is empty unless the join [returns build rows at its end](Join::ends_with_build_rows).
    matched: Vec<AtomicBool>,
    /// The number of partitions that have not finished probing these rows.
    probing: AtomicUsize,
    _memory: MemoryReservation,
}

impl HashJoin {
    /// Creates the replacement for a `HashJoinExec` whose keys are all integers, dates or timestamps. Returns `None` for other operators,
    /// for a mark join or a join with a limit, and where a NULL key has a meaning, as in NOT IN and INTERSECT.
    pub(crate) fn of(operator: &dyn ExecutionPlan) -> Result<Option<HashJoin>> {
        let Some(operator) = operator.downcast_ref::<HashJoinExec>() else { return Ok(None) };
        let (left, right, kind) = (operator.left().clone(), operator.right().clone(), *operator.join_type());
        let is_partitioned = *operator.partition_mode() == PartitionMode::Partitioned;
        let parts = if is_partitioned { right.output_partitioning().partition_count() } else { 1 };
        if matches!(kind, JoinType::LeftMark | JoinType::RightMark)
            || operator.null_aware
            || operator.null_equality() == NullEquality::NullEqualsNull
            || operator.fetch().is_some()
            || left.output_partitioning().partition_count() != parts
        {
            return Ok(None);
        }
        for (build_key, probe_key) in operator.on() {
            let data_type = build_key.data_type(&left.schema())?;
            if !is_integer(&data_type) || data_type != probe_key.data_type(&right.schema())? {
                return Ok(None);
            }
        }
        let (_, mut columns) = build_join_schema(&left.schema(), &right.schema(), &kind);
        if let Some(projection) = &operator.projection {
            columns = projection.iter().map(|column| columns[*column].clone()).collect();
        }
        let (build_keys, probe_keys) = operator.on().iter().cloned().unzip();
        let join = Arc::new(Join { kind, build_keys, probe_keys, filter: operator.filter().cloned(), columns, schema: operator.schema() });
        let runtime_filter = RuntimeFilter::of(operator, &join, parts)?;
        let (started, metrics) = (Mutex::default(), ExecutionPlanMetricsSet::new());
        Ok(Some(HashJoin { join, left, right, is_partitioned, started, runtime_filter, metrics }))
    }

    /// Returns the rows of one partition of the join.
    pub(crate) fn run(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let time = metrics.elapsed_compute().clone();
        let (build, published) = {
            let mut started = self.started.lock();
            let started = match &mut *started {
                Some(started) => started,
                none => none.insert(self.start(&context, &time)?),
            };
            let build = if self.is_partitioned { started.builds[partition].take() } else { started.builds[0].clone() };
            (build.map_or_else(|| self.build(partition, &context, time), Ok)?, started.published.clone())
        };
        let (join, batch_rows) = (self.join.clone(), context.session_config().batch_size());
        // The right input starts now, so that its scans request their first pages while the build side is read.
        let input = self.right.execute(partition, context)?;
        let rows = stream::once(async move {
            let build = build.await.map_err(DataFusionError::Shared)?;
            if let Some(published) = published {
                published.await.map_err(DataFusionError::Shared)?;
            }
            let probe = Probe::new(join, build, input, batch_rows, metrics);
            Ok::<_, DataFusionError>(stream::try_unfold(probe, |mut probe| async move {
                Ok::<_, DataFusionError>(probe.next().await?.map(|batch| (batch, probe)))
            }))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.join.schema.clone(), rows.try_flatten())))
    }

    /// Returns the join's output rows and computing time so far.
    pub(crate) fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }

    /// Starts all parts of the build side, unless each partition can wait for its own part alone.
    fn start(&self, context: &Arc<TaskContext>, time: &Time) -> Result<Started> {
        let parts = self.left.output_partitioning().partition_count();
        if self.is_partitioned && self.runtime_filter.is_none() {
            return Ok(Started { builds: vec![None; parts], published: None });
        }
        let builds = (0..parts).map(|part| self.build(part, context, time.clone())).collect::<Result<Vec<_>>>()?;
        let published = self.runtime_filter.as_ref().map(|filter| {
            // A part's error reaches its own partition.
            let (built, published) = (join_all(builds.clone()).map(drop), filter.published());
            built.then(|()| published).boxed().shared()
        });
        Ok(Started { builds: builds.into_iter().map(Some).collect(), published })
    }

    /// Starts one partition of the left input, and returns the future that reads and indexes it.
    fn build(&self, part: usize, context: &Arc<TaskContext>, time: Time) -> Result<SharedResult<Arc<BuildSide>>> {
        let report = self.runtime_filter.as_ref().and_then(|filter| filter.report(part, context));
        let mut input = self.left.execute(part, context.clone())?;
        let memory = MemoryConsumer::new(format!("HashJoinInput[{part}]")).register(context.memory_pool());
        let probing = if self.is_partitioned { 1 } else { self.right.output_partitioning().partition_count() };
        let (join, schema) = (self.join.clone(), self.left.schema());
        let has_small_batches = context.session_config().batch_size() < COMPACTED_BELOW_ROWS;
        let build = async move {
            let (mut batches, mut buffers) = (vec![], RecordBatchMemoryCounter::new());
            while let Some(batch) = input.try_next().await? {
                let batch = if has_small_batches { unshared(batch)? } else { batch };
                memory.try_grow(buffers.count_batch(&batch))?;
                batches.push(batch);
            }
            drop(input);
            let _timer = time.timer();
            let rows = concat_batches(&schema, &batches)?;
            drop(batches);
            let keys = evaluated(&join.build_keys, &rows)?;
            let table = Arc::new(Table::new(&keys, &memory)?);
            let flags = if join.ends_with_build_rows() { rows.num_rows() } else { 0 };
            memory.try_grow(flags)?;
            let matched = (0..flags).map(|_| AtomicBool::new(false)).collect();
            if let Some(report) = report {
                report.send(&join.probe_keys, &keys, &table, &memory)?;
            }
            Ok::<_, DataFusionError>(Arc::new(BuildSide {
                rows,
                keys,
                table,
                matched,
                probing: AtomicUsize::new(probing),
                _memory: memory,
            }))
        };
        Ok(build.map(|build| build.map_err(Arc::new)).boxed().shared())
    }
}

impl Join {
    /// Whether the join returns the probe rows that have no match.
    fn keeps_unmatched_probe_rows(&self) -> bool {
        matches!(self.kind, JoinType::Right | JoinType::Full | JoinType::RightAnti)
    }

    /// Whether the join returns build rows by whether they had a match, which is known only after all probing.
    fn ends_with_build_rows(&self) -> bool {
        matches!(self.kind, JoinType::Left | JoinType::Full | JoinType::LeftSemi | JoinType::LeftAnti)
    }

    /// Whether a probe row needs only the first build row with its key: in a semi or anti join on one key, without a further condition.
    fn needs_first_match_only(&self) -> bool {
        matches!(self.kind, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::RightSemi | JoinType::RightAnti)
            && self.build_keys.len() == 1
            && self.filter.is_none()
    }
}

fn is_integer(data_type: &DataType) -> bool {
    matches!(
        data_type,
        DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, _)
    )
}

fn evaluated(keys: &[Arc<dyn PhysicalExpr>], rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    keys.iter().map(|key| key.evaluate(rows)?.into_array(rows.num_rows())).collect()
}
