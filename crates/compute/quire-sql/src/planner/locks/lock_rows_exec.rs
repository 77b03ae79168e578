//! The operator that locks rows.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arrow::array::{Array, AsArray, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::{Distribution, Partitioning, PhysicalExpr};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements, PlanProperties,
    SendableRecordBatchStream,
};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_binder::tree::LockWait;
use quire_functions::functions::sql_error;
use quire_operators::guarded_operators::union_order;
use quire_table::indexes::unique_key::arrow_error;
use quire_table::scan_exec::begin_scans;
use quire_types::{TableId, bytes_of_rows};

use crate::SqlError;
use crate::lower::query::lock_rows::LockRows;
use crate::transaction::locks::row_handles::{RowHandle, RowLocker};

/// Plans a [`LockRows`] node as a physical operator.
#[derive(Debug)]
pub(crate) struct LockRowsPlanner;

impl ExtensionPlanner for LockRowsPlanner {
    fn plan_extension<'s, 'a, 'b, 'c, 'd, 'e, 'g, 'h, 'f>(
        &'s self,
        _: &'a dyn PhysicalPlanner,
        node: &'b dyn UserDefinedLogicalNode,
        _: &'c [&'d LogicalPlan],
        inputs: &'e [Arc<dyn ExecutionPlan>],
        _: &'g dyn Session,
        _: &'h PhysicalPlanningContext,
    ) -> BoxFuture<'f, Result<Option<Arc<dyn ExecutionPlan>>>>
    where
        's: 'f,
        'a: 'f,
        'b: 'f,
        'c: 'f,
        'd: 'f,
        'e: 'f,
        'g: 'f,
        'h: 'f,
    {
        ready(operator(node, inputs)).boxed()
    }
}

fn operator(node: &dyn UserDefinedLogicalNode, inputs: &[Arc<dyn ExecutionPlan>]) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let (Some(node), [input]) = (node.as_any().downcast_ref::<LockRows>(), inputs) else { return Ok(None) };
    let place = |column: &String| node.place_of(column).ok_or_else(|| DataFusionError::Internal(format!("LockRows has lost {column}")));
    let targets = node.targets.iter().map(|target| place(&target.column).map(|at| (at, target.locker.clone()))).collect::<Result<_>>()?;
    let counts = node.counts.iter().map(place).collect::<Result<_>>()?;
    let locking = LockSettings { targets, counts, enough: node.enough, uncut: node.uncut.clone() };
    Ok(Some(Arc::new(LockRowsExec::new(input.clone(), Arc::new(locking)))))
}

/// The settings of a [`LockRows`] node, with column names resolved to indices.
#[derive(Debug)]
struct LockSettings {
    targets: Vec<(usize, RowLocker)>,
    counts: Vec<usize>,
    enough: Option<usize>,
    uncut: Option<(usize, LogicalPlan)>,
}

impl LockSettings {
    /// Returns how many rows to lock: the sum of LIMIT and OFFSET. Computed counts are read from `rows`, which must not be empty.
    fn enough(&self, rows: &RecordBatch) -> usize {
        let count = |place: &usize| {
            let counts = rows.column(*place).as_primitive_opt::<Int64Type>().filter(|counts| counts.is_valid(0))?;
            // The limit operator above rejects a negative count.
            Some(usize::try_from(counts.value(0)).unwrap_or_default())
        };
        let computed =
            self.counts.first().and_then(count).map(|limit| limit.saturating_add(self.counts.get(1).and_then(count).unwrap_or(0)));
        self.enough.or(computed).unwrap_or(usize::MAX)
    }

    /// Locks up to `enough` rows of a batch, and returns the locked rows.
    async fn lock(&self, rows: &RecordBatch, enough: usize) -> Result<RecordBatch, SqlError> {
        let Some(((column, locker), others)) = self.targets.split_first() else { return Ok(rows.clone()) };
        let leading = handles(rows, *column)?;
        let others = others.iter().map(|(column, locker)| handles(rows, *column).map(|handles| (handles, locker)));
        let others = others.collect::<Result<Vec<_>, SqlError>>()?;
        let (mut locked, mut from) = (Vec::<usize>::new(), 0);
        while from < leading.len() && locked.len() < enough {
            let (rest, left) = (&leading[from..], enough - locked.len());
            let (mut places, looked_at) = if locker.lock.wait == LockWait::SkipLocked {
                // One request can name the rows of one table.
                let of_table = rest.iter().take_while(|handle| handle.table == rest[0].table).count();
                let has = locker.lock_handles(&rest[..of_table], left).await?;
                ((from..).zip(&has).filter(|(_, has)| **has).map(|(place, _)| place).collect::<Vec<usize>>(), has.len())
            } else {
                let count = rest.len().min(left);
                (lock_each(locker, &leading, (from..from + count).collect()).await?, count)
            };
            for (handles, locker) in &others {
                places = lock_each(locker, handles, places).await?;
            }
            locked.extend(places);
            from += looked_at;
        }
        if locked.len() == rows.num_rows() {
            return Ok(rows.clone());
        }
        take_record_batch(rows, &UInt32Array::from_iter_values(locked.into_iter().map(|place| place as u32))).map_err(arrow_error)
    }
}

fn handles(rows: &RecordBatch, column: usize) -> Result<Vec<RowHandle<'_>>, SqlError> {
    let handles =
        rows.column(column).as_binary_view_opt().and_then(|handles| handles.iter().map(|handle| RowHandle::read(handle?)).collect());
    handles.ok_or_else(|| SqlError::internal("a row to lock has no handle"))
}

/// Locks the rows at the indices `places`, table by table. Returns the indices of the rows that were not skipped.
async fn lock_each(locker: &RowLocker, handles: &[RowHandle<'_>], places: Vec<usize>) -> Result<Vec<usize>, SqlError> {
    let mut by_table: BTreeMap<TableId, Vec<usize>> = BTreeMap::new();
    for place in places {
        by_table.entry(handles[place].table).or_default().push(place);
    }
    let mut locked = vec![];
    for places in by_table.into_values() {
        let of_table: Vec<RowHandle<'_>> = places.iter().map(|place| handles[*place]).collect();
        let has = locker.lock_handles(&of_table, places.len()).await?;
        locked.extend(places.into_iter().zip(has).filter(|(_, has)| *has).map(|(place, _)| place));
    }
    locked.sort_unstable();
    Ok(locked)
}

/// The state of one pass of the row-locking operator over its input.
struct Pass {
    locking: Arc<LockSettings>,
    input: SendableRecordBatchStream,
    read: usize,
    given: usize,
    has_enough: bool,
}

impl Pass {
    fn new(locking: Arc<LockSettings>, input: SendableRecordBatchStream) -> Pass {
        Pass { locking, input, read: 0, given: 0, has_enough: false }
    }

    async fn next_rows(&mut self) -> Result<Option<RecordBatch>> {
        while !self.has_enough {
            let Some(rows) = self.input.try_next().await? else { break };
            if rows.num_rows() == 0 {
                continue;
            }
            let enough = self.locking.enough(&rows);
            let locked = self.locking.lock(&rows, enough.saturating_sub(self.given)).await.map_err(sql_error)?;
            self.read += rows.num_rows();
            self.given += locked.num_rows();
            self.has_enough = self.given >= enough;
            if locked.num_rows() > 0 {
                return Ok(Some(locked));
            }
        }
        Ok(None)
    }

    fn into_stream(self) -> BoxStream<'static, Result<RecordBatch>> {
        stream::try_unfold(self, Pass::step).boxed()
    }

    async fn step(mut self) -> Result<Option<(RecordBatch, Pass)>> {
        Ok(self.next_rows().await?.map(|rows| (rows, self)))
    }

    /// Locks the input rows and returns those that were locked. If the input was truncated to its first rows and too few of them could be
    /// locked, runs a second pass over the whole input.
    async fn all_rows(mut self, context: Arc<TaskContext>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let locking = self.locking.clone();
        let (Some((cut_at, uncut)), Some((_, locker))) = (&locking.uncut, locking.targets.first()) else { return Ok(self.into_stream()) };
        let (mut locked, reserved) = (vec![], MemoryConsumer::new("LockRowsExec").register(context.memory_pool()));
        while let Some(rows) = self.next_rows().await? {
            reserved.try_grow(bytes_of_rows(&rows))?;
            locked.push(rows);
        }
        if self.has_enough || self.read < *cut_at {
            return Ok(stream::iter(locked.into_iter().map(Ok)).boxed());
        }
        let gone = || DataFusionError::Internal("the session of this query is gone".into());
        let mut session = locker.cell.state().ok_or_else(gone)?.read().clone();
        session.mark_start_execution();
        let operators = session.query_planner().create_physical_plan(uncut, &session).await?;
        let input = union_order::execute(operators.clone(), context)?;
        begin_scans(&operators)?;
        Ok(Pass::new(locking.clone(), input).into_stream())
    }
}

#[derive(Debug)]
struct LockRowsExec {
    input: Arc<dyn ExecutionPlan>,
    locking: Arc<LockSettings>,
    properties: Arc<PlanProperties>,
}

impl LockRowsExec {
    fn new(input: Arc<dyn ExecutionPlan>, locking: Arc<LockSettings>) -> LockRowsExec {
        let known = input.equivalence_properties().clone();
        let properties = PlanProperties::new(known, Partitioning::UnknownPartitioning(1), input.pipeline_behavior(), input.boundedness());
        LockRowsExec { input, locking, properties: Arc::new(properties) }
    }

    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<LockRowsExec> {
        Ok(LockRowsExec::new(input, self.locking.clone()))
    }
}

impl DisplayAs for LockRowsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LockRowsExec")
    }
}

impl ExecutionPlan for LockRowsExec {
    quire_optimizer::has_one_input!("LockRowsExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let pass = Pass::new(self.locking.clone(), self.input.execute(partition, context.clone())?);
        let rows = stream::once(pass.all_rows(context).boxed()).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
