//! Plans a bound query and starts it.

use std::sync::Arc;

use arrow::datatypes::{Fields, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, Projection};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use datafusion::prelude::SessionContext;
use futures::{FutureExt, StreamExt};
use quire_binder::tree;
use quire_kit::threads::{self, WorkerTask};
use quire_operators::cancellable_rules::unless_cancelled;
use quire_operators::errors::datafusion_error;
use quire_operators::phases::{self, Phase};
use quire_passes::per_row_subqueries::{State, physical_plan};
use quire_passes::pipeline;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::result::{OutputColumn, output_columns};
use crate::base::wire_type::WireType;
use crate::lower::Lowering;
use crate::lower::query::LoweredQuery;
use crate::lower::query::survey::Survey;
use crate::planner::open_relations;
use crate::planner::query_run;
use crate::transaction::locks::row_handles::HANDLE_COLUMN;
use crate::transaction::scope::ScopeCell;

/// A query with its logical plan.
pub(crate) struct Query {
    pub(crate) plan: LogicalPlan,
    /// Whether the logical optimizer has already run on the plan.
    pub(crate) is_optimized: bool,
    pub(crate) columns: Arc<Vec<OutputColumn>>,
}

impl Query {
    /// Returns the output columns without the last `last` columns.
    pub(crate) fn columns_before(&self, last: usize) -> Arc<Vec<OutputColumn>> {
        match last {
            0 => self.columns.clone(),
            _ => Arc::new(self.columns[..self.columns.len() - last].to_vec()),
        }
    }
}

/// How many of a plan's last columns are the row handles of a cursor that locks rows.
pub(crate) fn handle_columns(plan: &LogicalPlan) -> usize {
    plan.schema().fields().iter().rev().take_while(|field| field.name().starts_with(HANDLE_COLUMN)).count()
}

/// Plans a bound query on a worker thread, so that a client that leaves need not wait for it.
pub(crate) fn plan(context: &SessionContext, cell: &Arc<ScopeCell>, query: tree::Query) -> WorkerTask<Result<Query, SqlError>> {
    plan_on_worker(context.clone(), cell.clone(), query, false)
}

/// Plans a cursor's query. The handles of the rows that it locks are its last columns.
pub(crate) fn plan_cursor(context: &SessionContext, cell: &Arc<ScopeCell>, query: tree::Query) -> WorkerTask<Result<Query, SqlError>> {
    plan_on_worker(context.clone(), cell.clone(), query, true)
}

/// Runs planning on a worker thread, and counts its time for the statement.
pub(super) fn spawn_planning<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> WorkerTask<T> {
    let (planning, work) = (phases::enter(Phase::Planning), phases::carried(Box::pin(work)));
    threads::spawn_on_workers("plan", async move {
        let planned = work.await;
        drop(planning);
        planned
    })
}

fn plan_on_worker(
    context: SessionContext,
    cell: Arc<ScopeCell>,
    query: tree::Query,
    is_cursor: bool,
) -> WorkerTask<Result<Query, SqlError>> {
    spawn_planning(async move { lower(&context.state(), &context.state_weak_ref(), &cell, query, is_cursor).await })
}

/// Lowers a bound query to a logical plan that is ready for the optimizer.
pub(super) async fn lower(
    state: &SessionState,
    session: &State,
    cell: &Arc<ScopeCell>,
    mut query: tree::Query,
    is_cursor: bool,
) -> Result<Query, SqlError> {
    let survey = Survey::of(&mut query);
    let relations = open_relations::open(state, cell, &survey).boxed().await?;
    let LoweredQuery { plan, schema, features } = Lowering::new(state, cell).statement(&query, survey.read, relations, is_cursor)?;
    unless_cancelled(|| pipeline::check_types(&plan, state.config_options())).map_err(datafusion_error)?;
    let mut plan = unless_cancelled(|| pipeline::before_optimizer(plan, features, session)).map_err(datafusion_error)?;
    // A schema that DataFusion has computed may lack the metadata of SQL types.
    if plan.schema().fields().iter().zip(schema.fields()).any(|(own, typed)| own.metadata() != typed.metadata()) {
        plan = LogicalPlan::Projection(Projection::new_from_schema(Arc::new(plan), schema));
    }
    let mut columns = output_columns(&query.columns, &cell.catalog());
    let handle =
        || OutputColumn { name: HANDLE_COLUMN.into(), ty: WireType::of(SqlType::Bytea), table_oid: 0, column_number: 0, collation: None };
    Arc::make_mut(&mut columns).resize_with(plan.schema().fields().len(), handle);
    Ok(Query { plan, is_optimized: false, columns })
}

/// Restores the field metadata of the query's schema on a stream of its rows, since the optimizer may have dropped it.
pub(crate) fn with_metadata(rows: SendableRecordBatchStream, query: &Query) -> SendableRecordBatchStream {
    let own = rows.schema();
    let typed = own.fields().iter().zip(query.plan.schema().fields());
    let fields = typed.map(|(own, typed)| own.as_ref().clone().with_nullable(true).with_metadata(typed.metadata().clone()));
    let schema = Arc::new(Schema::new(fields.collect::<Fields>()));
    let of_batches = schema.clone();
    let rows = rows.map(move |batch| {
        let (_, columns, rows) = batch?.into_parts();
        let options = RecordBatchOptions::new().with_row_count(Some(rows)).with_match_field_names(false);
        Ok(RecordBatch::try_new_with_options(of_batches.clone(), columns, &options)?)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

/// Optimizes and starts a plan whose rows the session itself consumes.
pub(crate) async fn start(
    context: &SessionContext,
    query: &Query,
) -> Result<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream), SqlError> {
    let (physical, stream) = start_result(context, query).await?;
    Ok((physical, drive_on_workers(with_metadata(stream, query))))
}

/// Optimizes and starts a plan whose rows are a statement's result.
pub(crate) async fn start_result(
    context: &SessionContext,
    query: &Query,
) -> Result<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream), SqlError> {
    let (physical, _) = physical(context, query).await?;
    let stream = run(context, query, physical.clone())?;
    Ok((physical, stream))
}

/// Optimizes a query and builds its physical plan on a worker thread; see [`physical_plan`].
pub(super) fn physical(
    context: &SessionContext,
    query: &Query,
) -> WorkerTask<Result<(Arc<dyn ExecutionPlan>, Option<LogicalPlan>), SqlError>> {
    let (state, session, plan) = (context.state(), context.state_weak_ref(), query.plan.clone());
    spawn_planning(async move { Box::pin(physical_plan(&state, &plan, &session)).await.map_err(datafusion_error) })
}

/// Drives a stream on the worker threads, so that a session can stop without waiting for the next batch.
pub(crate) fn drive_on_workers(stream: SendableRecordBatchStream) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(stream.schema(), threads::stream_on_workers("query", phases::carried(stream))))
}

/// A query with its logical, optimized and physical plans.
pub(crate) struct PlannedQuery {
    pub(crate) query: Query,
    pub(crate) physical: Arc<dyn ExecutionPlan>,
    /// The optimized logical plan, if `physical` was built from one.
    pub(crate) optimized: Option<LogicalPlan>,
}

/// Lowers and optimizes a bound query and builds its physical plan, on a worker thread.
pub(crate) fn plan_and_optimize(
    context: &SessionContext,
    cell: &Arc<ScopeCell>,
    query: tree::Query,
) -> WorkerTask<Result<PlannedQuery, SqlError>> {
    let (context, cell) = (context.clone(), cell.clone());
    spawn_planning(async move { planned(&context, &cell, query).await })
}

/// Lowers and optimizes a bound query and builds its physical plan. The caller must be on a worker thread; otherwise use
/// [`plan_and_optimize`].
pub(crate) async fn planned(context: &SessionContext, cell: &Arc<ScopeCell>, query: tree::Query) -> Result<PlannedQuery, SqlError> {
    // A copy of the state has all functions in it, so one copy serves the whole statement.
    let (state, session) = (context.state(), context.state_weak_ref());
    let query = lower(&state, &session, cell, query, false).await?;
    let (physical, optimized) = Box::pin(physical_plan(&state, &query.plan, &session)).await.map_err(datafusion_error)?;
    Ok(PlannedQuery { query, physical, optimized })
}

/// Starts executing a query's physical plan.
pub(crate) fn run(
    context: &SessionContext,
    query: &Query,
    physical: Arc<dyn ExecutionPlan>,
) -> Result<SendableRecordBatchStream, SqlError> {
    query_run::run(context, (&query.plan, query.is_optimized), physical).map_err(datafusion_error)
}
