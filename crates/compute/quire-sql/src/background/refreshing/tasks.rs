//! Finds the views that refresh themselves, and decides on which node and when each is refreshed.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use quire_client::{AdvisoryLock, LockOutcome, LockSession, SessionLocks};
use quire_error::sqlstate;
use quire_kit::{Shutdown, clock, task, threads};
use quire_node::freshness::Freshness;
use quire_node::open_sessions::{self, OpenSessions};
use quire_node::turns::Turns;
use quire_settings::as_of::SNAPSHOT_LOCKS;
use quire_types::{Catalog, DatabaseId, Lookup, TableId};
use quire_views::{INTERVAL_TOO_LONG, KEPT_INTERVAL_MAX, Way};

use crate::SqlError;
use crate::background::refreshing::refresh::{Refreshed, refresh};
use crate::base::errors::is_retryable;
use crate::names::materialized_views::owner;
use crate::planner::engine::Engine;

/// How often a node looks for new views in the catalog that it knows. That takes no request.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How often a node that knows of such views takes a snapshot, to learn what other nodes have altered. It is rare because it interrupts the
/// lease of a writing node.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(30);
/// How often a node of a standby takes a snapshot, to learn of its promotion.
const STANDBY_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node tries to take over a view that another node refreshes.
const TAKEOVER_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait after a failed refresh, unless the view's own interval is longer.
const BACK_OFF_MAX: Duration = Duration::from_secs(60);
/// The longest interval for which a view's session stays open between refreshes. With a longer one, the time of opening it matters little.
const IDLE_SESSION_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// How long a refresh may block a change of a table's definition after it was stopped once. The time doubles with each further stop in a
/// row, so that a table which is truncated again and again does not starve the view.
const PATIENCE_FIRST: Duration = Duration::from_secs(1);
/// The errors of a refresh that was cancelled, terminated or timed out.
const STOPPED: [&str; 3] = [sqlstate::QUERY_CANCELED, sqlstate::ADMIN_SHUTDOWN, sqlstate::TRANSACTION_TIMEOUT];

/// A view that refreshes itself, with its interval.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Schedule {
    database: DatabaseId,
    table: TableId,
    every: Duration,
}

/// Runs a task for each view that refreshes itself, except on a standby. Ends when the engine closes or is dropped.
pub(crate) async fn keep_fresh(engine: Weak<Engine>) {
    let (mut running, turns) = (BTreeMap::<Schedule, Shutdown>::new(), Arc::new(Turns::default()));
    let (mut seen, mut asked) = (Weak::<Catalog>::new(), clock::now());
    let (mut nodes, mut must_ask) = (Vec::<u64>::new(), false);
    let look = |engine: Arc<Engine>| {
        let ids: Vec<u64> = engine.peers.watch().borrow().iter().map(|peer| peer.id).collect();
        (engine.client.clone(), ids)
    };
    while let Some((client, listed)) = engine.upgrade().filter(|engine| !engine.closing.is_triggered()).map(look) {
        // A node that has left may have been the only one that knew of a view.
        must_ask |= nodes.iter().any(|id| !listed.contains(id)) || (!running.is_empty() && clock::since(asked) >= SNAPSHOT_INTERVAL);
        must_ask |= client.standby_at().is_some() && clock::since(asked) >= STANDBY_INTERVAL;
        nodes = listed;
        // There is no latest view after this node has changed a definition.
        if must_ask || client.latest_view().is_none() {
            asked = clock::now();
            let taken = client.snapshot().await;
            must_ask = taken.inspect_err(|error| tracing::debug!(%error, "cannot look for views that refresh themselves")).is_err();
        }
        if client.standby_at().is_some() {
            seen = Weak::new();
            std::mem::take(&mut running).values().for_each(Shutdown::trigger);
        } else if let Some(catalog) = client.known_view().map(|view| view.catalog.clone())
            && !seen.ptr_eq(&Arc::downgrade(&catalog))
        {
            seen = Arc::downgrade(&catalog);
            let mut before = std::mem::take(&mut running);
            for schedule in schedules(&catalog) {
                running.insert(schedule, before.remove(&schedule).unwrap_or_else(|| start(engine.clone(), schedule, turns.clone())));
            }
            before.values().for_each(Shutdown::trigger);
        }
        clock::sleep(LOOK_INTERVAL).await;
    }
    running.values().for_each(Shutdown::trigger);
}

fn schedules(catalog: &Catalog) -> impl Iterator<Item = Schedule> {
    catalog.views.candidates([Lookup::Refreshes]).into_iter().filter(|query| !query.options.unpopulated).filter_map(|query| {
        let (every, table) = (Duration::from_millis(query.options.refresh_every_ms?), catalog.tables.get(&owner(query)?)?);
        Some(Schedule { database: catalog.schemas.get(&table.schema)?.database, table: table.id, every })
    })
}

/// Starts a view's task, and returns the signal that ends it.
fn start(engine: Weak<Engine>, schedule: Schedule, turns: Arc<Turns>) -> Shutdown {
    let stop = Shutdown::new();
    let stopped = stop.clone();
    let keeping = async move {
        loop {
            if let Some(ownership) = Box::pin(take_over(&engine, schedule.table)).await {
                Box::pin(refresh_while_owner(&engine, schedule, ownership, &turns)).await;
            }
            clock::sleep(TAKEOVER_INTERVAL).await;
        }
    };
    task::spawn("refresh view", async move {
        tokio::select! {
            biased;
            () = stopped.triggered() => {}
            () = keeping => {}
        }
    });
    stop
}

/// The lock by which this node refreshes a view, and the view's entry in the node's reports. Dropping it gives up both.
struct Ownership {
    table: TableId,
    sessions: Arc<OpenSessions>,
    locks: SessionLocks,
}

impl Ownership {
    fn report(&self, change: impl FnOnce(&mut Freshness)) {
        let new = || Freshness { view: self.table.0, node: self.sessions.node.clone(), ..Freshness::default() };
        let mut views = self.sessions.freshness.lock();
        let state = views.entry(self.table.0).or_insert_with(new);
        let had_error = state.error.is_some();
        change(state);
        match (had_error, state.error.is_some()) {
            (false, true) => failing_views().increment(1.0),
            (true, false) => failing_views().decrement(1.0),
            _ => {}
        }
    }
}

impl Drop for Ownership {
    fn drop(&mut self) {
        if self.sessions.freshness.lock().remove(&self.table.0).is_some_and(|state| state.error.is_some()) {
            failing_views().decrement(1.0);
        }
    }
}

/// Returns the gauge of the views whose last refresh has failed.
fn failing_views() -> metrics::Gauge {
    metrics::gauge!("quire_sql_failing_views")
}

/// Takes a view's lock. Returns `None` if another node has it, or the leader does not answer.
async fn take_over(engine: &Weak<Engine>, table: TableId) -> Option<Ownership> {
    let (client, sessions) = engine.upgrade().map(|engine| (engine.client.clone(), engine.open_sessions.clone()))?;
    // The locks of exported snapshots are not pairs, so the keys cannot clash.
    let lock = AdvisoryLock { key: table.0.into(), is_pair: true, is_shared: false, database: SNAPSHOT_LOCKS };
    let locks = client.session_locks(LockSession::new(0)).await;
    let mut locks = locks.inspect_err(|error| tracing::debug!(%error, "cannot ask for the lock of a view")).ok()?;
    let outcome = locks.try_take(lock).await.inspect_err(|error| tracing::debug!(%error, "cannot take the lock of a view")).ok()?;
    matches!(outcome, LockOutcome::Taken).then(|| Ownership { table, sessions, locks })
}

/// Refreshes a view at its interval, until the lock is lost or the view no longer refreshes itself.
async fn refresh_while_owner(engine: &Weak<Engine>, schedule: Schedule, mut ownership: Ownership, turns: &Turns) {
    let mut last: Result<Refreshed, &'static str> = Err("this node has not refreshed the view before");
    let (mut failures, mut has_retried, mut idle) = (0u32, false, None);
    let mut patience = Duration::ZERO;
    while ownership.locks.confirm().await.is_ok() {
        let turn = turns.take().await;
        let Some(engine) = engine.upgrade() else { return };
        let (began, at, had_basis) = (clock::now(), open_sessions::now(), last.is_ok());
        let oldest = last.as_ref().ok().map(|last| last.view.lsn).or_else(|| engine.client.known_view().map(|view| view.lsn));
        ownership.report(|state| state.held = oldest.map(|lsn| lsn.0));
        let client = engine.client.clone();
        let work = async move { (Box::pin(refresh(&engine, (schedule.database, schedule.table), last, &mut idle, patience)).await, idle) };
        let done = turn.during(AssertUnwindSafe(threads::spawn_on_workers("refresh a view", work)).catch_unwind()).await;
        let bug = |_| (Err(SqlError::internal("the refresh failed because of a bug; the server's log has more")), None);
        let (done, session) = done.unwrap_or_else(bug);
        // A demotion is no failure of the view.
        let is_read_only = done.as_ref().is_err_and(|error| error.code == sqlstate::READ_ONLY_SQL_TRANSACTION);
        if is_read_only && client.snapshot().await.is_ok_and(|view| view.standby_at.is_some()) {
            return;
        }
        idle = session.filter(|_| schedule.every <= IDLE_SESSION_INTERVAL_MAX);
        let is_stopped = done.as_ref().is_err_and(|error| STOPPED.contains(&error.code));
        patience = if is_stopped { patience.saturating_mul(2).max(PATIENCE_FIRST) } else { Duration::ZERO };
        // After a failure it may be unknown whether the commit has happened.
        last = Err("the attempt before has failed");
        let wait = match done {
            Ok(None) => return,
            Ok(Some((refreshed, way))) => {
                let (lsn, is_kept) = (refreshed.view.lsn.0, schedule.every <= KEPT_INTERVAL_MAX);
                ownership.report(|state| {
                    (state.lsn, state.at, state.error, state.held) = (Some(lsn), Some(at), None, is_kept.then_some(lsn));
                    way.into_iter().for_each(|way| note_refresh(state, way, clock::since(began)));
                });
                last = if is_kept { Ok(refreshed) } else { Err(INTERVAL_TOO_LONG) };
                (failures, has_retried) = (0, false);
                schedule.every.saturating_sub(clock::since(began))
            }
            // Joining old rows with new ones can raise an error that the query itself does not raise.
            Err(error) if !has_retried && !is_stopped && (had_basis || is_retryable(&error)) => {
                tracing::info!(view = schedule.table.0, sqlstate = error.code, "a refresh has failed, trying again in full");
                if !is_retryable(&error) {
                    metrics::counter!("quire_sql_view_refresh_failures_total").increment(1);
                }
                has_retried = true;
                Duration::ZERO
            }
            Err(error) => {
                ownership.report(|state| note_failure(state, &error));
                failures = failures.saturating_add(1);
                schedule.every.saturating_mul(2u32.saturating_pow(failures)).min(BACK_OFF_MAX).max(schedule.every)
            }
        };
        clock::sleep(wait).await;
    }
}

fn note_refresh(state: &mut Freshness, way: Way, took: Duration) {
    metrics::counter!("quire_sql_view_refreshes_total", "way" => way.name()).increment(1);
    state.way = Some(way.name().to_string());
    state.reason = way.reason().map(str::to_string);
    state.milliseconds = Some(took.as_secs_f64() * 1e3);
}

/// Records a failed refresh, and logs it unless the one before has failed too.
fn note_failure(state: &mut Freshness, error: &SqlError) {
    metrics::counter!("quire_sql_view_refresh_failures_total").increment(1);
    if state.error.is_none() {
        tracing::info!(view = state.view, sqlstate = error.code, "a materialized view cannot be refreshed: see quire_materialized_views");
    }
    (state.error, state.held) = (Some(format!("{}: {}", error.code, error.message)), None);
}
