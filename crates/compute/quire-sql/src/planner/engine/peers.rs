//! The engine's dealings with other nodes: load reports, answers to their requests, and leaving the cluster.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::{NodeStatus, Peer, PeerLoad, Peers};
use quire_kit::Shutdown;
use quire_node::cluster::ClusterRequest;
use quire_node::open_sessions::{self, OpenSessions, State, Wait};
use quire_node::statement_totals::Total;
use quire_types::{Publication, TableId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::planner::engine::Engine;

/// A statement that has run for less than this time may be a health check, and does not make the node busy. Any other statement counts as
/// work when it ends.
const CHECK_MICROSECONDS_MAX: i64 = 1_000_000;

/// The registration of a session that this proxy relays. Dropping it unregisters the session.
pub struct RelayedSession {
    /// The signal that ends the session, triggered by `pg_terminate_backend`.
    pub terminate: Shutdown,
    pid: i32,
    all: Arc<OpenSessions>,
}

impl Drop for RelayedSession {
    fn drop(&mut self) {
        self.all.relayed.lock().remove(&self.pid);
    }
}

impl Engine {
    /// Registers a session that this proxy relays, so that other nodes can count and terminate it.
    pub fn relayed_session(&self, pid: i32, database: &str) -> RelayedSession {
        let terminate = Shutdown::new();
        self.open_sessions.relayed.lock().insert(pid, (database.to_string(), terminate.clone()));
        RelayedSession { terminate, pid, all: self.open_sessions.clone() }
    }

    /// Returns a table's newest Iceberg metadata. The caller must have checked the role's privileges.
    pub fn publication(&self, table: TableId) -> BoxFuture<'_, Result<Option<Publication>, SqlError>> {
        async move { self.client.publication(table).await.map_err(client_error) }.boxed()
    }

    /// Returns this node's view of the other compute nodes and proxies.
    pub fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// Makes sure that a session which this proxy has lost on `node` commits nothing more. Returns whether that has worked.
    pub fn fence<'a>(&'a self, node: &'a Peer, is_listed: bool) -> BoxFuture<'a, bool> {
        self.open_sessions.fence(node, is_listed).boxed()
    }

    /// Reports this node's load to the leader of the log until the future is dropped.
    pub fn keep_reporting(&self) -> BoxFuture<'_, ()> {
        let inherit = |totals: &[u8]| match serde_json::from_slice::<Vec<Total>>(totals) {
            Ok(totals) => self.open_sessions.statements.merge(totals),
            Err(error) => tracing::warn!(%error, "the totals of a node that has stopped cannot be read"),
        };
        let reporting = self.peers.keep_reporting(|| self.load(), || self.open_sessions.statements.take_recent_times(), inherit).boxed();
        let sharing = self.open_sessions.keep_sharing_statistics().boxed();
        futures::future::join3(reporting, self.peers.keep_history().boxed(), sharing).map(|_| ()).boxed()
    }

    /// Returns whether storage gives a snapshot within `deadline`, and the status of each storage node that answers by then.
    pub fn probe_storage(&self, deadline: Duration) -> BoxFuture<'_, (bool, Vec<NodeStatus>)> {
        self.client.probe(deadline).boxed()
    }

    /// Removes this compute node from the storage leader's list of nodes, and hands its statistics on.
    pub fn leave(&self) -> BoxFuture<'_, ()> {
        async move {
            let totals = Some(self.open_sessions.statements.all()).filter(|totals| !totals.is_empty());
            let totals = totals.map(|totals| serde_json::to_vec(&totals).expect("totals are plain data")).unwrap_or_default();
            let leaving = self.peers.leave(self.load(), totals.into()).boxed();
            if let (Err(error), ()) = futures::future::join(leaving, self.open_sessions.leave_statistics().boxed()).await {
                tracing::info!(%error, "storage was not told that this node stops");
            }
        }
        .boxed()
    }

    /// Answers another node's request. Both the request and the answer are JSON.
    pub fn answer(&self, question: &[u8]) -> Result<Vec<u8>, String> {
        let question = serde_json::from_slice(question).map_err(|error| format!("this version does not know the question: {error}"))?;
        serde_json::to_vec(&self.open_sessions.answer(&question)).map_err(|error| error.to_string())
    }

    /// Carries out a client's cancel request, on whichever node has the session.
    pub fn cancel_request(&self, pid: i32, secret: Vec<u8>) -> BoxFuture<'_, ()> {
        async move {
            let unreached = |reason: String| tracing::info!(pid, reason, "a cancel request has not reached a node");
            self.open_sessions.ask_all(&ClusterRequest::CancelRequest(pid, secret), unreached).await;
        }
        .boxed()
    }

    /// Carries out a cancel request if the session is on this node. Returns whether it is.
    pub fn cancel_here(&self, pid: i32, secret: &[u8]) -> bool {
        self.open_sessions.find(pid).filter(|session| session.has_secret(secret)).inspect(|session| session.cancel()).is_some()
    }

    fn load(&self) -> PeerLoad {
        let (sessions, counters, now) = (self.open_sessions.all(), &self.open_sessions.counters, open_sessions::now());
        let background = &self.open_sessions.background;
        // Of the background work, only jobs keep a group awake.
        let is_busy = sessions.iter().filter(|session| !session.is_monitor && !session.is_background).any(|session| {
            let doing = session.doing();
            match doing.state {
                State::Idle => false,
                State::Active => doing.transaction_began.is_some_and(|began| now - began > CHECK_MICROSECONDS_MAX),
                State::IdleInTransaction | State::IdleInFailedTransaction => true,
            }
        });
        let is_busy = is_busy || background.jobs_running.load(Ordering::Relaxed) > 0;
        let next_expiry_us = Some(background.next_expiry_us.load(Ordering::Relaxed)).filter(|at| *at != 0);
        let next_job_us = background.next_jobs_us.lock().values().copied().chain(next_expiry_us).min().unwrap_or(0);
        // A replication connection would end if its group went to sleep.
        let is_busy = is_busy || sessions.iter().any(|session| session.is_replication);
        let last_work = counters.last_work.load(Ordering::Relaxed).max(self.open_sessions.since);
        let ((running, queued), cache) = (self.admission.counts(), self.source.cache());
        let (pages, clients) = (cache.stats(), sessions.iter().filter(|session| !session.is_monitor && !session.is_background));
        let waits = sessions.iter().filter_map(|session| session.wait());
        PeerLoad {
            sessions: clients.clone().count() as u64,
            sessions_max: self.sessions_max as u64,
            pinned: clients.filter(|session| session.pinned_by().is_some()).count() as u64,
            running: running as u64,
            queued: queued as u64,
            memory_bytes: self.memory().reserved() as u64 + cache.memory_bytes(),
            memory_limit_bytes: self.memory_limit_bytes,
            idle_ms: if is_busy { 0 } else { u64::try_from(now - last_work).unwrap_or(0) / 1000 },
            statements: counters.statements.load(Ordering::Relaxed),
            errors: counters.errors.load(Ordering::Relaxed),
            statement_us: counters.microseconds.load(Ordering::Relaxed),
            pages_hit: pages.memory_hits + pages.disk_hits,
            pages_read: pages.remote_reads,
            blocked: waits.filter(|wait| matches!(wait, Wait::Row | Wait::Table | Wait::AdvisoryLock)).count() as u64,
            next_job_us,
        }
    }
}
