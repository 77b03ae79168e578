//! Executes a physical plan: admits it, limits its share of memory, and retries it if memory runs out.
//!
//! A query that runs out of memory beside others, before its first rows, runs once more alone.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use arrow::record_batch::RecordBatch;
use datafusion::common::{Result, resources_err};
use datafusion::config::ConfigOptions;
use datafusion::error::DataFusionError;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use datafusion::prelude::SessionContext;
use futures::{StreamExt, TryStreamExt, stream};
use quire_distributed::local_plan;
use quire_error::sqlstate;
use quire_kit::{clock, threads};
use quire_node::admission::{Admission, RunningQuery, Ticket};
use quire_node::open_sessions::OpenSession;
use quire_operators::guarded_operators::union_order;
use quire_operators::task_context::{task_context_for, with_runtime};
use quire_optimizer::contains_expression;
use quire_passes::per_row_subqueries;
use quire_table::scan_exec::begin_scans;

use crate::SqlError;
use crate::planner::query_size::is_large;
use crate::transaction::scope::ScopeCell;

/// The interval at which the retry of a query that ran out of memory polls the memory pool, while it waits for memory to be released. After
/// `STEADY_LOOKS` polls without a decrease, no more is expected.
const LOOK_EVERY: Duration = Duration::from_millis(10);
const STEADY_LOOKS: usize = 50;
/// The maximum number of polls of the memory pool before a query that ran out of memory is retried, since other queries may come and go
/// indefinitely.
const LOOKS_MAX: usize = 200;

/// An extension of the session's configuration that gives its queries the node's admission queue and the session's scope.
pub(crate) struct AdmissionContext {
    pub(crate) admission: Arc<Admission>,
    pub(crate) cell: Weak<ScopeCell>,
}

/// The state needed to start a query, and to retry it if memory runs out before it returns its first rows.
struct Run {
    context: SessionContext,
    plan: LogicalPlan,
    is_optimized: bool,
    admission: Arc<Admission>,
    cell: Weak<ScopeCell>,
}

/// One execution of a plan.
struct Attempt {
    // Dropped first: the admission slot is free only when the operators have been told to stop.
    rows: SendableRecordBatchStream,
    ticket: Option<Arc<Ticket>>,
    share: Option<Arc<MemoryShare>>,
    presence: RunningQuery,
}

/// Starts a physical plan; its logical plan is needed for retries. A large query waits for admission first.
pub(super) fn run(
    context: &SessionContext,
    (plan, is_optimized): (&LogicalPlan, bool),
    physical: Arc<dyn ExecutionPlan>,
) -> Result<SendableRecordBatchStream> {
    let task = task_context_for(plan, &*context.state_ref().read())?;
    let Some(applicant) = task.session_config().get_extension::<AdmissionContext>() else { return union_order::execute(physical, task) };
    let (admission, cell) = (applicant.admission.clone(), applicant.cell.clone());
    let run = Run { context: context.clone(), plan: plan.clone(), is_optimized, admission, cell };
    let started = match is_large(local_plan(&physical)).then(|| run.admission.try_admit(run.session())) {
        Some(None) => None,
        ticket => Some(run.start(&physical, &task, ticket.flatten(), true)?),
    };
    let schema = started.as_ref().map_or_else(|| physical.schema(), |attempt| attempt.rows.schema());
    let rows = Box::pin(async move {
        let attempt = match started {
            Some(attempt) => attempt,
            None => run.start(&physical, &task, Some(run.admission.admit(run.session(), false).await), true)?,
        };
        drop(physical);
        run.until_first_rows(attempt).await
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::once(rows).try_flatten())))
}

impl Run {
    fn session(&self) -> Option<Arc<OpenSession>> {
        self.cell.upgrade()?.own_session()
    }

    /// Whether the query can safely run again, because it has no volatile expression.
    fn is_repeatable(&self) -> bool {
        contains_expression(&self.plan, Expr::is_volatile_node).is_ok_and(|is_volatile| !is_volatile)
    }

    /// Whether the query may run again alone. Not if its database may take at most half of the node's memory: the query has probably met
    /// that limit, and would stop all other databases in vain.
    fn may_run_alone(&self) -> bool {
        let limit = self.context.runtime_env().memory_pool.memory_limit();
        !matches!(limit, MemoryLimit::Finite(bytes) if bytes <= self.admission.half_memory()) && self.is_repeatable()
    }

    fn start(&self, physical: &Arc<dyn ExecutionPlan>, task: &Arc<TaskContext>, ticket: Option<Ticket>, is_first: bool) -> Result<Attempt> {
        let (ticket, runtime) = (ticket.map(Arc::new), task.runtime_env());
        let share = ticket.as_ref().map(|ticket| {
            Arc::new(MemoryShare {
                pool: runtime.memory_pool.clone(),
                ticket: Arc::downgrade(ticket),
                session: self.session(),
                half: self.admission.half_memory(),
                yields: AtomicBool::new(is_first && self.is_repeatable()),
                reserved: AtomicUsize::new(0),
            })
        });
        let task = match &share {
            Some(share) => with_runtime(task, RuntimeEnv { memory_pool: share.clone(), ..RuntimeEnv::clone(&runtime) }),
            None => task.clone(),
        };
        let rows = threads::enter_workers(|| {
            let rows = union_order::execute(physical.clone(), task)?;
            begin_scans(physical).map(|()| rows)
        })?;
        Ok(Attempt { rows, ticket, share, presence: self.admission.presence() })
    }

    /// Returns the stream of this attempt, or of a second one if this attempt runs out of memory beside other queries.
    async fn until_first_rows(self, mut attempt: Attempt) -> Result<stream::BoxStream<'static, Result<RecordBatch>>> {
        let mut is_first = true;
        loop {
            let error = match stream::poll_fn(|context| attempt.poll(context)).next().await {
                Some(Err(error)) if is_out_of_memory(&error) => error,
                first => {
                    attempt.share.iter().for_each(|share| share.yields.store(false, Ordering::Relaxed));
                    let rest = first.is_some().then(|| stream::poll_fn(move |context| attempt.poll(context)));
                    return Ok(stream::iter(first).chain(stream::iter(rest).flatten()).boxed());
                }
            };
            if !(std::mem::take(&mut is_first) && attempt.presence.had_concurrent_query() && self.may_run_alone()) {
                return Err(error);
            }
            tracing::info!(%error, "a query has run out of memory beside others: it runs again alone");
            metrics::counter!("quire_sql_queries_alone_total").increment(1);
            drop(attempt);
            // Some of DataFusion's operators keep their memory in the plan.
            self.session().iter().for_each(|session| session.costs.lock().plan = None);
            let state = self.context.state();
            let ticket = self.admission.admit(self.session(), true).await;
            ticket.set_idle(false);
            released(state.runtime_env().memory_pool.as_ref()).await;
            let physical = match self.is_optimized {
                true => Box::pin(per_row_subqueries::of_optimized(&state, &self.plan)).await?,
                false => Box::pin(per_row_subqueries::physical_plan(&state, &self.plan, &self.context.state_weak_ref())).await?.0,
            };
            attempt = self.start(&physical, &task_context_for(&self.plan, &state)?, Some(ticket), false)?;
            self.session().iter().for_each(|session| session.costs.lock().plan = Some(physical.clone()));
        }
    }
}

impl Attempt {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<RecordBatch>>> {
        let Some(ticket) = &self.ticket else { return self.rows.poll_next_unpin(context) };
        ticket.set_idle(false);
        let next = self.rows.poll_next_unpin(context);
        ticket.set_idle(next.is_ready());
        if matches!(next, Poll::Ready(None)) {
            self.ticket = None;
        }
        next
    }
}

/// A large query's view of the node's memory pool, which tracks and limits the query's share.
struct MemoryShare {
    pool: Arc<dyn MemoryPool>,
    ticket: Weak<Ticket>,
    session: Option<Arc<OpenSession>>,
    half: usize,
    /// Whether the query can still be retried. If so, it may take at most half of the memory while other queries run, since they may have
    /// sent rows already.
    yields: AtomicBool,
    reserved: AtomicUsize,
}

impl MemoryShare {
    fn note_growth(&self, bytes: usize) {
        let reserved = self.reserved.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if let Some(mut costs) = self.session.as_ref().map(|session| session.costs.lock()) {
            costs.peak_bytes = costs.peak_bytes.max(reserved);
        }
    }
}

impl fmt::Debug for MemoryShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.pool, f)
    }
}

impl fmt::Display for MemoryShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.pool, f)
    }
}

impl MemoryPool for MemoryShare {
    fn name(&self) -> &str {
        self.pool.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.pool.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.pool.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.pool.grow(reservation, additional);
        self.note_growth(additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.pool.shrink(reservation, shrink);
        self.reserved.fetch_sub(shrink, Ordering::Relaxed);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        if self.reserved.load(Ordering::Relaxed).saturating_add(additional) > self.half
            && self.yields.load(Ordering::Relaxed)
            && self.ticket.upgrade().is_some_and(|ticket| ticket.has_concurrent_query())
        {
            return resources_err!(
                "{} would give its query more than half of the memory, beside other queries",
                reservation.consumer().name()
            );
        }
        self.pool.try_grow(reservation, additional).inspect(|()| self.note_growth(additional))
    }

    fn reserved(&self) -> usize {
        self.pool.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.pool.memory_limit()
    }
}

/// Waits until the memory of a query's abandoned execution is released; its tasks end a moment after its stream. On a busy machine that
/// memory can look like other queries' for a long time, so the wait goes on while most of the pool is reserved.
async fn released(pool: &dyn MemoryPool) {
    let has_room = |held: usize| !matches!(pool.memory_limit(), MemoryLimit::Finite(limit) if held > limit / 2);
    let (mut held, mut steady) = (pool.reserved(), 0);
    for _ in 0..LOOKS_MAX {
        if held == 0 || steady >= STEADY_LOOKS && has_room(held) {
            break;
        }
        clock::sleep(LOOK_EVERY).await;
        let now = pool.reserved();
        steady = if now < held { 0 } else { steady + 1 };
        held = now;
    }
}

/// Configures the planner to use sort-merge joins instead of hash joins.
pub(crate) fn prefer_sorting_joins(options: &mut ConfigOptions) {
    options.optimizer.prefer_hash_join = false;
    // With a single partition the planner never chooses a sort-merge join.
    options.execution.target_partitions = options.execution.target_partitions.max(2);
}

/// Whether an error means that memory ran out, in an operator or in a function: a join that just fits leaves nothing for the functions
/// above it.
fn is_out_of_memory(error: &DataFusionError) -> bool {
    match error.find_root() {
        DataFusionError::External(error) => error.downcast_ref::<SqlError>().is_some_and(|error| error.code == sqlstate::OUT_OF_MEMORY),
        root => matches!(root, DataFusionError::ResourcesExhausted(_)),
    }
}
