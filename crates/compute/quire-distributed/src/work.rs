//! The tasks of one query on one node.
//!
//! Each query has its own worker of the library. A worker keeps finished tasks, with their hash tables, until later tasks evict them. With
//! a worker per query, they are freed with the query.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{OnceLock, Weak};

use datafusion::common::Result;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SessionState, SessionStateBuilder, TaskContext};
use datafusion::physical_expr::Partitioning;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::{
    BroadcastExec, DistributedConfig, DistributedExt, DistributedTaskContext, Worker, WorkerPlanRewriteEvent,
    WorkerPlanRewriteEventResponse, WorkerPlanRewriteHandler, WorkerQueryContext, WorkerSessionBuilder,
};
use quire_functions::functions::count_memory_in;
use quire_kit::Shutdown;
use quire_kit::cancel::Cancel;
use quire_types::DatabaseId;

use crate::channels::{Channels, SETTINGS_HEADER};
use crate::codec::Codec;
use crate::cut::as_it_runs;
use crate::settings::{Settings, TaskLimits};
use crate::task::TaskExec;
use crate::{Arc, Node, Plan};

/// The most bytes of received rows buffered for their operator, for each call that delivers them.
const BUFFERED_BYTES_MAX: usize = 4 << 20;

pub(crate) struct Work {
    pub(crate) node: Arc<Node>,
    pub(crate) worker: Worker,
    /// The cancellation flag for the query's operators that are computing. Operators that are waiting are stopped by the shutdown signal
    /// `over` instead.
    pub(crate) cancel: Cancel,
    pub(crate) over: Shutdown,
    /// The stages whose consumer takes rows from all partitions as they arrive: see
    /// [`Query::coalesced`](crate::coordinator::Query::coalesced). Only the coordinator knows them.
    pub(crate) coalesced: Vec<usize>,
    leases: AtomicUsize,
}

/// A guard that keeps a query's tasks running. On the coordinator the query's result holds one, and on other nodes each open call from the
/// coordinator.
pub(crate) struct Lease {
    pub(crate) work: Arc<Work>,
    is_guest: bool,
}

/// Returns the configuration of `datafusion-distributed` for Quire's queries.
pub(crate) fn library_config() -> DistributedConfig {
    let mut config = DistributedConfig::default();
    // Every node reads its row groups of each table of a union.
    config.children_isolator_unions = false;
    // Within a cluster, compression costs more time than it saves.
    config.compression = "none".into();
    config.worker_connection_buffer_budget_bytes = BUFFERED_BYTES_MAX;
    config
}

impl Work {
    /// Creates the state for one query's tasks on this node. `session` is set if this node coordinates the query.
    pub(crate) fn new(node: &Arc<Node>, session: Option<Arc<TaskContext>>, coalesced: Vec<usize>) -> Arc<Work> {
        let runtime = session.as_ref().map_or_else(|| node.runtime.clone(), |session| session.runtime_env());
        Arc::new_cyclic(|work| Work {
            node: node.clone(),
            worker: Worker::from_session_builder(Sessions { node: node.clone(), work: work.clone(), session, limited: OnceLock::new() })
                .with_runtime_env(runtime),
            cancel: Cancel::new(),
            over: Shutdown::new(),
            coalesced,
            leases: AtomicUsize::new(0),
        })
    }

    /// Returns the state of a query's tasks on this node, creating it if needed. A call for a task's rows may arrive before the task.
    pub(crate) fn of_query(node: &Arc<Node>, query: u128) -> Arc<Work> {
        let mut works = node.works.lock();
        works.get(&query).and_then(Weak::upgrade).unwrap_or_else(|| {
            let work = Work::new(node, None, vec![]);
            works.retain(|_, work| work.strong_count() > 0);
            works.insert(query, Arc::downgrade(&work));
            work
        })
    }

    /// Registers the coordinator's own tasks under these query ids, so that other nodes can request their rows.
    pub(crate) fn list(self: &Arc<Self>, queries: &[u128]) {
        let mut works = self.node.works.lock();
        works.retain(|_, work| work.strong_count() > 0);
        works.extend(queries.iter().map(|query| (*query, Arc::downgrade(self))));
    }

    pub(crate) fn lease(self: &Arc<Self>, is_guest: bool) -> Lease {
        self.leases.fetch_add(1, Ordering::AcqRel);
        if is_guest {
            metrics::counter!("quire_distributed_tasks_total").increment(1);
            metrics::gauge!("quire_distributed_tasks").increment(1);
            self.node.guests.send_modify(|guests| *guests += 1);
        }
        Lease { work: self.clone(), is_guest }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.work.leases.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.work.over.trigger();
            self.work.cancel.cancel();
        }
        if self.is_guest {
            metrics::gauge!("quire_distributed_tasks").decrement(1);
            self.work.node.guests.send_modify(|guests| *guests -= 1);
        }
    }
}

/// Builds the DataFusion session state in which a task runs.
struct Sessions {
    node: Arc<Node>,
    work: Weak<Work>,
    session: Option<Arc<TaskContext>>,
    /// The runtime that the tasks of another node's query share, if its session has a `temp_file_limit` or its database a memory limit.
    limited: OnceLock<Arc<RuntimeEnv>>,
}

#[async_trait::async_trait]
impl WorkerSessionBuilder for Sessions {
    /// Builds the session state for a distributed query's task. The state from `datafusion-distributed` is not used, because it refers to
    /// its worker, which would then never be dropped.
    async fn build_session_state(&self, WorkerQueryContext { mut builder, headers }: WorkerQueryContext) -> Result<SessionState> {
        let mut config = match &self.session {
            Some(session) => session.session_config().clone(),
            None => {
                let mut config = self.node.host.config();
                let limits = Settings::apply(headers.get(SETTINGS_HEADER), config.options_mut())?;
                if limits.temp_file_bytes.is_some() || limits.memory.is_some() {
                    let runtime = self.limited.get_or_init(|| Arc::new(limited_runtime(&self.node, &limits)));
                    count_memory_in(config.options_mut(), runtime.memory_pool.clone());
                }
                config
            }
        };
        if let Some(task) = builder.config().as_ref().and_then(SessionConfig::get_extension::<DistributedTaskContext>) {
            config.set_extension(task);
        }
        let config = config
            .with_distributed_option_extension(library_config())
            .with_distributed_channel_resolver(Channels { work: self.work.clone(), coordinator: None })
            .with_distributed_user_codec(Codec(self.node.clone()))
            .with_distributed_worker_plan_rewrite_handler(TaskPlanRules(self.node.clone()));
        let runtime = self.limited.get().or(builder.runtime_env().as_ref()).cloned().unwrap_or_else(|| self.node.runtime.clone());
        Ok(SessionStateBuilder::new().with_config(config).with_runtime_env(runtime).build())
    }
}

/// Returns a copy of the node's runtime that enforces the limits of another node's query.
fn limited_runtime(node: &Node, limits: &TaskLimits) -> RuntimeEnv {
    let mut runtime = RuntimeEnv::clone(&node.runtime);
    if let Some((database, bytes)) = limits.memory {
        let memory = node.memories.of(DatabaseId(database));
        memory.set_limit(Some(bytes));
        runtime = memory.runtime(&runtime);
    }
    match limits.temp_file_bytes {
        Some(bytes_max) => node.host.with_temp_file_limit(&runtime, bytes_max),
        None => runtime,
    }
}

/// The handler that applies the per-execution optimizer rules to a task's plan.
struct TaskPlanRules(Arc<Node>);

impl WorkerPlanRewriteHandler for TaskPlanRules {
    fn rewrite_worker_plan(&self, event: WorkerPlanRewriteEvent<'_>) -> Result<WorkerPlanRewriteEventResponse> {
        let finished = self.0.host.finish(as_it_runs(without_head(&event.plan).clone())?, event.session_config.options())?;
        let top = if event.plan.is::<BroadcastExec>() { TaskExec::of_broadcast } else { TaskExec::over };
        Ok(WorkerPlanRewriteEventResponse::new(top(finished, self.0.clone())))
    }
}

/// Returns a distributed stage's plan without its top shuffle or broadcast operator. `datafusion-distributed` adds a new one to each task
/// when rows are first requested.
pub(crate) fn without_head(stage: &Plan) -> &Plan {
    let shuffles = stage.downcast_ref::<RepartitionExec>().is_some_and(|head| matches!(head.partitioning(), Partitioning::Hash(..)));
    if shuffles || stage.is::<BroadcastExec>() { stage.children()[0] } else { stage }
}
