//! The coordinator's operator for a distributed query. It starts the tasks, and falls back to the single-node plan if they fail early.

use std::collections::HashMap;
use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion_distributed::{DistributedExt, RouteTasksEvent, RouteTasksEventResponse, RouteTasksHandler, TaskKey};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use quire_client::Peer;
use quire_error::sqlstate;
use quire_functions::functions::sql_error;
use quire_kit::Shutdown;
use url::Url;

use crate::channels::{Channels, url_of};
use crate::codec::Codec;
use crate::errors::Failure;
use crate::task::Report;
use crate::work::{Lease, Work, library_config};
use crate::{Arc, Expr, Node, Plan};

/// Returns the single-node fallback of a distributed plan, or the plan itself if it is not distributed.
pub fn local_plan(plan: &Plan) -> &Plan {
    plan.downcast_ref::<CoordinatorExec>().map_or(plan, |coordinator| &coordinator.0.local)
}

/// A distributed query: its staged plan, its nodes, and its single-node fallback.
pub(crate) struct Query {
    pub(crate) node: Arc<Node>,
    /// The nodes that run the query, the coordinator first. A stage's tasks are in this order.
    pub(crate) team: Vec<Peer>,
    pub(crate) stages: Plan,
    /// The ids under which `datafusion-distributed` knows the query and its scalar subqueries.
    pub(crate) ids: Vec<u128>,
    /// The numbers of the distributed plan's stages whose consumer takes rows from all partitions as they arrive.
    pub(crate) coalesced: Vec<usize>,
    pub(crate) local: Plan,
    pub(crate) progress: Arc<Progress>,
}

/// The reports and failures that a query's coordinator has received from its tasks.
#[derive(Default)]
pub(crate) struct Progress {
    /// The tasks' reports, by stage and task number.
    pub(crate) reports: Mutex<HashMap<(usize, usize), Report>>,
    pub(crate) has_run_locally: AtomicBool,
    /// The number of the stage that returns the query's rows.
    pub(crate) last_stage: usize,
    pub(crate) is_complete: AtomicBool,
    failure: OnceLock<Failure>,
    failed: Shutdown,
}

impl Progress {
    pub(crate) fn up_to(last_stage: usize) -> Progress {
        Progress { last_stage, ..Progress::default() }
    }

    pub(crate) fn note_report(&self, task: TaskKey, report: Report) {
        self.reports.lock().insert((task.stage_id, task.task_number), report);
    }

    /// Records a task's failure, unless the query has returned its last row. A node lost after that costs only its metrics.
    pub(crate) fn note_failure(&self, failure: Failure) {
        if !self.is_complete.load(Ordering::Acquire) {
            self.failure.get_or_init(|| failure);
            self.failed.trigger();
        }
    }

    async fn failure(&self) -> Failure {
        self.failed.triggered().await;
        self.failure.get().cloned().expect("it is set before it is told")
    }
}

/// The state of one execution of a distributed query.
struct Run {
    query: Arc<Query>,
    context: Arc<TaskContext>,
    rows: SendableRecordBatchStream,
    /// The guard that keeps a distributed query's tasks running, or `None` once the query has fallen back to its single-node plan.
    lease: Option<Lease>,
    has_given_rows: bool,
}

impl Run {
    fn start(query: Arc<Query>, context: Arc<TaskContext>) -> Result<Run> {
        metrics::counter!("quire_distributed_queries_total").increment(1);
        let lease = Work::new(&query.node, Some(context.clone()), query.coalesced.clone()).lease(false);
        lease.work.list(&query.ids);
        let config = (context.session_config().clone())
            .with_distributed_option_extension(library_config())
            .with_distributed_channel_resolver(Channels { work: Arc::downgrade(&lease.work), coordinator: Some(query.progress.clone()) })
            .with_distributed_user_codec(Codec(query.node.clone()))
            .with_distributed_route_tasks_handler(Routes(query.team.iter().map(url_of).collect::<Result<_>>()?));
        let (session, runtime) = (context.session_id(), context.runtime_env());
        let staged = TaskContext::new(None, session, config, HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new(), runtime);
        let rows = lease.work.cancel.within(|| query.stages.execute(0, Arc::new(staged)))?;
        Ok(Run { query, context, rows, lease: Some(lease), has_given_rows: false })
    }

    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let Some(lease) = &self.lease else { return self.rows.next().await.transpose() };
        let Query { node, team, progress, local, .. } = self.query.as_ref();
        let failure = tokio::select! {
            biased;
            failure = progress.failure() => failure,
            next = lease.work.cancel.during(self.rows.next()) => match next.transpose() {
                Ok(batch) => {
                    self.has_given_rows |= batch.as_ref().is_some_and(|batch| batch.num_rows() > 0);
                    return Ok(batch);
                }
                Err(error) => Failure::of(&error).ok_or(error)?,
            },
        };
        let name = |id: u64| team.iter().find(|peer| peer.id == id).map(|peer| peer.name.clone()).unwrap_or_default();
        let cause = match &failure {
            Failure::Lost { node: lost, reason } => {
                tracing::info!(node = name(*lost), reason, "a query has lost a compute node");
                node.avoid(*lost);
                Some("lost_node")
            }
            Failure::Refused { node: refusing, reason } => {
                tracing::info!(node = name(*refusing), reason, "a compute node has refused a task");
                Some("refused")
            }
            // The single-node plan can wait for memory, and holds no rows for other nodes.
            Failure::Sql { code, message, .. } if code == sqlstate::OUT_OF_MEMORY => {
                tracing::info!(reason = message, "a task of a distributed query has too little memory");
                Some("memory")
            }
            Failure::Sql { .. } => None,
        };
        let Some(cause) = cause.filter(|_| !self.has_given_rows) else { return Err(sql_error(failure.into_sql(name))) };
        metrics::counter!("quire_distributed_fallbacks_total", "cause" => cause).increment(1);
        progress.has_run_locally.store(true, Ordering::Relaxed);
        self.lease = None;
        self.rows = node.host.execute(local.clone(), self.context.clone())?;
        self.rows.next().await.transpose()
    }
}

/// The URLs of a query's nodes, in the order of their tasks.
struct Routes(Vec<Url>);

impl RouteTasksHandler for Routes {
    fn handle(&self, event: RouteTasksEvent<'_>) -> Option<Result<RouteTasksEventResponse>> {
        Some(Ok(RouteTasksEventResponse::new(self.0.iter().take(event.task_count).cloned().collect())))
    }
}

/// The operator that runs a distributed query on its coordinator. It has one partition and exposes no inputs: see
/// [`shown_plan`](crate::shown_plan).
pub(crate) struct CoordinatorExec(pub(crate) Arc<Query>);

impl fmt::Debug for CoordinatorExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for CoordinatorExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for CoordinatorExec {
    fn name(&self) -> &str {
        "CoordinatorExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.stages.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![]
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let run = Run::start(self.0.clone(), context)?;
        let rows = stream::try_unfold(run, |mut run| async move { Ok(run.next().await?.map(|batch| (batch, run))) });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.fuse())))
    }
}
