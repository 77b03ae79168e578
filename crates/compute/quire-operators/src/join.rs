//! A hash join. It buffers its left input, the build side (`build`), indexes it by key (`table`), tells the scans on the right which keys
//! there are (`runtime_filter`), and looks up each row of the right input (`probe`). If the build side is denied memory, both inputs go to
//! files and are joined in parts (`spilled`).

mod build;
mod hash_filter;
mod keys;
mod probe;
mod runtime_filter;
mod spilled;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::datatypes::SchemaRef;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{DataFusionError, JoinType, NullEquality, Result, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter, build_join_schema};
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, Time};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{EmptyRecordBatchStream, ExecutionPlan, ExecutionPlanProperties, SendableRecordBatchStream};
use futures::future::{BoxFuture, Shared, join_all};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use build::{BuildSide, bytes_to_concatenate, concatenated};
use probe::Probe;
pub use runtime_filter::KeyLookup;
use runtime_filter::{Report, RuntimeFilter};
use spilled::SpilledSide;

use crate::allowance::{allowance, is_denial};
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
    /// What the first partition to run has started for each. A partition takes its own, so that a plan which outlives its run holds no
    /// memory.
    started: Mutex<Vec<Option<Started>>>,
    runtime_filter: Option<RuntimeFilter>,
    metrics: ExecutionPlanMetricsSet,
}

/// The futures that a partition of a join awaits before it probes.
#[derive(Clone)]
struct Started {
    /// The partition's part of the build side, or `None` if the partition starts that part by itself.
    build: Option<SharedResult<Build>>,
    /// Sets the runtime filter. It reads all parts itself if need be, because the operators above may never poll some partition.
    published: Option<SharedResult<()>>,
}

/// The definition of a hash join: its type, keys, further condition and output.
#[derive(Clone)]
struct Join {
    kind: JoinType,
    build_keys: Vec<Arc<dyn PhysicalExpr>>,
    probe_keys: Vec<Arc<dyn PhysicalExpr>>,
    filter: Option<JoinFilter>,
    /// The input column that each output column comes from.
    columns: Vec<ColumnIndex>,
    schema: SchemaRef,
    equality: NullEquality,
    /// Whether keys with equal codes are equal, as single integers are.
    has_exact_codes: bool,
    /// What the probe side has shown so far, if the join is a NOT IN.
    not_in: Option<Arc<ProbedKeys>>,
    /// The most rows that a partition returns.
    limit: Option<usize>,
    /// Whether an operator above may rely on the order of the right input.
    keeps_order: bool,
    has_spilled: Arc<AtomicBool>,
}

#[derive(Default)]
struct ProbedKeys {
    has_rows: AtomicBool,
    has_null: AtomicBool,
}

/// A join's left input, or one of its partitions, once it has been read.
#[derive(Clone)]
enum Build {
    InMemory(Arc<BuildSide>),
    Spilled(Arc<SpilledSide>),
}

/// One running partition of a join, or of its left input.
#[derive(Clone)]
struct Partition {
    join: Arc<Join>,
    number: usize,
    /// How many such partitions share the join's memory.
    partitions: usize,
    batch_rows: usize,
    context: Arc<TaskContext>,
    metrics: ExecutionPlanMetricsSet,
    time: Time,
}

impl HashJoin {
    /// Creates the replacement for a `HashJoinExec`. Returns `None` for other operators, and for shapes that no plan should have.
    pub(crate) fn of(operator: &dyn ExecutionPlan) -> Result<Option<HashJoin>> {
        let Some(operator) = operator.downcast_ref::<HashJoinExec>() else { return Ok(None) };
        let (left, right, kind) = (operator.left().clone(), operator.right().clone(), *operator.join_type());
        let is_partitioned = *operator.partition_mode() == PartitionMode::Partitioned;
        let parts = if is_partitioned { right.output_partitioning().partition_count() } else { 1 };
        if left.output_partitioning().partition_count() != parts || operator.null_aware && parts > 1 {
            return Ok(None);
        }
        let mut has_exact_codes = operator.on().len() == 1 && operator.null_equality() == NullEquality::NullEqualsNothing;
        for (build_key, probe_key) in operator.on() {
            let data_type = build_key.data_type(&left.schema())?;
            if !data_type.equals_datatype(&probe_key.data_type(&right.schema())?) {
                return Ok(None);
            }
            has_exact_codes &= keys::is_integer(&data_type);
        }
        let (_, mut columns) = build_join_schema(&left.schema(), &right.schema(), &kind);
        if let Some(projection) = &operator.projection {
            columns = projection.iter().map(|column| columns[*column].clone()).collect();
        }
        let (build_keys, probe_keys) = operator.on().iter().cloned().unzip();
        let join = Arc::new(Join {
            kind,
            build_keys,
            probe_keys,
            filter: operator.filter().cloned(),
            columns,
            schema: operator.schema(),
            equality: operator.null_equality(),
            has_exact_codes,
            not_in: operator.null_aware.then(Arc::default),
            limit: operator.fetch(),
            keeps_order: operator.maintains_input_order()[1] && may_be_ordered(right.as_ref()),
            has_spilled: Arc::default(),
        });
        let runtime_filter = RuntimeFilter::of(operator, &join, parts)?;
        let (started, metrics) = (Mutex::default(), ExecutionPlanMetricsSet::new());
        Ok(Some(HashJoin { join, left, right, is_partitioned, started, runtime_filter, metrics }))
    }

    /// Returns the rows of one partition of the join, in batches of up to `batch_rows` rows.
    pub(crate) fn run(&self, number: usize, context: Arc<TaskContext>, batch_rows: usize) -> Result<SendableRecordBatchStream> {
        let metrics = BaselineMetrics::new(&self.metrics, number);
        let partition = Partition {
            join: self.join.clone(),
            number,
            partitions: self.right.output_partitioning().partition_count(),
            batch_rows,
            context: context.clone(),
            metrics: self.metrics.clone(),
            time: metrics.elapsed_compute().clone(),
        };
        let Started { build, published } = {
            let mut started = self.started.lock();
            if started.is_empty() {
                *started = self.start(&partition)?;
            }
            started[number].take().ok_or_else(|| internal_datafusion_err!("partition {number} of a join is executed twice"))?
        };
        let build = build.map_or_else(|| self.build(number, &partition), Ok)?;
        // The right input starts now, so that its scans request their first pages while the build side is read.
        let input = self.right.execute(number, context)?;
        let rows = stream::once(async move {
            let build = build.await.map_err(DataFusionError::Shared)?;
            if let Some(published) = published {
                published.await.map_err(DataFusionError::Shared)?;
            }
            partition.probe(build, input).await
        });
        let mut rows: SendableRecordBatchStream = Box::pin(RecordBatchStreamAdapter::new(self.join.schema.clone(), rows.try_flatten()));
        if self.join.limit.is_some() {
            rows = Box::pin(LimitStream::new(rows, 0, self.join.limit, BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), number)));
        }
        let counted = rows.inspect_ok(move |batch| metrics.record_output(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.join.schema.clone(), counted)))
    }

    /// Returns the join's output rows, spilled bytes and computing time so far.
    pub(crate) fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }

    /// Starts all parts of the build side, unless each partition can wait for its own part alone.
    fn start(&self, first: &Partition) -> Result<Vec<Option<Started>>> {
        if self.is_partitioned && self.runtime_filter.is_none() {
            return Ok(vec![Some(Started { build: None, published: None }); first.partitions]);
        }
        let parts = self.left.output_partitioning().partition_count();
        let builds = (0..parts).map(|part| self.build(part, first)).collect::<Result<Vec<_>>>()?;
        let published = self.runtime_filter.as_ref().map(|filter| {
            // A part's error reaches its own partition.
            let (built, published) = (join_all(builds.clone()).map(drop), filter.published());
            built.then(|()| published).boxed().shared()
        });
        let started = builds.iter().cycle().map(|build| Some(Started { build: Some(build.clone()), published: published.clone() }));
        Ok(started.take(first.partitions).collect())
    }

    /// Starts one partition of the left input, and returns the future that reads it.
    fn build(&self, part: usize, starter: &Partition) -> Result<SharedResult<Build>> {
        let report = self.runtime_filter.as_ref().and_then(|filter| filter.report(part, &starter.context));
        let input = self.left.execute(part, starter.context.clone())?;
        let probing = if self.is_partitioned { 1 } else { starter.partitions };
        let partition = Partition { number: part, partitions: self.left.output_partitioning().partition_count(), ..starter.clone() };
        Ok(partition.build(self.left.schema(), input, probing, report).map(|build| build.map_err(Arc::new)).boxed().shared())
    }
}

impl Partition {
    fn reservation(&self) -> MemoryReservation {
        allowance("HashJoinInput", &self.context, self.partitions)
    }

    /// Reads a partition of the left input into memory, or spills it if memory is denied.
    async fn build(self, schema: SchemaRef, mut input: SendableRecordBatchStream, probing: usize, report: Option<Report>) -> Result<Build> {
        let mut memory = self.reservation();
        let mut batches = vec![];
        let mut buffers = RecordBatchMemoryCounter::new();
        let has_small_batches = self.context.session_config().batch_size() < COMPACTED_BELOW_ROWS;
        let mut fits = true;
        while fits && let Some(batch) = input.try_next().await? {
            let batch = if has_small_batches { unshared(batch)? } else { batch };
            fits = memory.try_grow(buffers.count_batch(&batch)).is_ok();
            batches.push(batch);
        }
        if fits {
            input = Box::pin(EmptyRecordBatchStream::new(schema.clone()));
        }
        let held = memory.size();
        if fits && memory.try_grow(bytes_to_concatenate(&batches, held)).is_ok() {
            let _timer = self.time.timer();
            let rows = concatenated(&schema, batches)?;
            memory.resize(RecordBatchMemoryCounter::new().count_batch(&rows));
            match BuildSide::new(&self.join, rows.clone(), probing, &mut memory) {
                Ok(build) => {
                    report.map_or(Ok(()), |report| report.send(&self.join, &build))?;
                    return Ok(Build::InMemory(Arc::new(build)));
                }
                Err(error) if is_denial(&error) => batches = slices(&rows, self.context.session_config().batch_size()),
                Err(error) => return Err(error),
            }
        }
        // The memory is free when the last of the buffered batches has been taken.
        let freed = stream::once(async move { drop(memory) }).filter_map(|()| std::future::ready(None));
        let all = stream::iter(batches).map(Ok).chain(freed).chain(input);
        let spilled = SpilledSide::new(&self, Box::pin(RecordBatchStreamAdapter::new(schema, all)), probing, report).await?;
        Ok(Build::Spilled(Arc::new(spilled)))
    }

    /// Joins a partition of the right input with its build side.
    async fn probe(self, build: Build, input: SendableRecordBatchStream) -> Result<SendableRecordBatchStream> {
        let build = match build {
            Build::InMemory(build) => build,
            Build::Spilled(spilled) => return spilled.join(self, input).await,
        };
        let rows = stream::try_unfold(Probe::new(&self, build, input, None), |mut probe| async move {
            Ok::<_, DataFusionError>(probe.next().await?.map(|batch| (batch, probe)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.join.schema.clone(), rows)))
    }
}

impl Join {
    /// Whether the inputs can swap roles. NOT IN exists only with its subquery on the probe side.
    fn may_swap(&self) -> bool {
        self.not_in.is_none()
    }

    /// Returns the join that gives the same rows, in another order, if the inputs swap roles.
    fn swapped(&self) -> Join {
        Join {
            kind: self.kind.swap(),
            build_keys: self.probe_keys.clone(),
            probe_keys: self.build_keys.clone(),
            filter: self.filter.as_ref().map(JoinFilter::swap),
            columns: self.columns.iter().map(|column| ColumnIndex { index: column.index, side: column.side.negate() }).collect(),
            ..self.clone()
        }
    }

    /// Whether the join returns the probe rows that have no match.
    fn keeps_unmatched_probe_rows(&self) -> bool {
        matches!(self.kind, JoinType::Right | JoinType::Full | JoinType::RightAnti | JoinType::RightMark)
    }

    /// Whether the join returns build rows by whether they had a match, which is known only after all probing.
    fn ends_with_build_rows(&self) -> bool {
        matches!(self.kind, JoinType::Left | JoinType::Full) || self.tests_build_rows()
    }

    /// Whether the join only asks if a build row has a partner.
    fn tests_build_rows(&self) -> bool {
        matches!(self.kind, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark)
    }

    /// Whether the join only asks if a probe row has a partner.
    fn tests_probe_rows(&self) -> bool {
        matches!(self.kind, JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark)
    }

    /// Whether a probe row needs only the first build row with its code: the join asks for a partner, and all these rows are partners.
    fn needs_first_match_only(&self) -> bool {
        (self.tests_build_rows() || self.tests_probe_rows()) && self.has_exact_codes && self.filter.is_none()
    }

    /// Whether some of these build keys match a probe key that has a NULL.
    fn matches_null(&self, keys: &[ArrayRef]) -> bool {
        self.equality == NullEquality::NullEqualsNull && keys.iter().any(|key| key.logical_null_count() > 0)
    }

    /// Notes what NOT IN has to know of some probe keys.
    fn note_probed(&self, keys: &[ArrayRef]) {
        if let Some(probed) = &self.not_in {
            probed.has_rows.fetch_or(!keys[0].is_empty(), Ordering::Relaxed);
            probed.has_null.fetch_or(keys[0].logical_null_count() > 0, Ordering::Relaxed);
        }
    }
}

/// Whether a plan's rows may have an order. A projection hides an order by columns that it drops, although the query still relies on it.
fn may_be_ordered(plan: &dyn ExecutionPlan) -> bool {
    let plan = plan.downcast_delegate().unwrap_or(plan);
    let mut inputs = plan.children().into_iter().zip(plan.maintains_input_order());
    plan.output_ordering().is_some() || inputs.any(|(input, keeps_order)| keeps_order && may_be_ordered(input.as_ref()))
}

fn slices(rows: &RecordBatch, length: usize) -> Vec<RecordBatch> {
    (0..rows.num_rows()).step_by(length).map(|start| rows.slice(start, length.min(rows.num_rows() - start))).collect()
}
