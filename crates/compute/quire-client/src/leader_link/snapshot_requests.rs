//! Sends snapshot requests to the leader. Many callers share one request, and the queued lock operations go with it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_types::TableId;
use tokio::sync::oneshot;

use crate::error::{ClientError, reason};
use crate::group::leader::{FailedKind, Leader};
use crate::group::node::Node;
use crate::leader_link::snapshot_calls;
use crate::lock_state::connection::LockConnections;
use crate::snapshots::last_view::{Refreshed, Snapshots};
use crate::snapshots::manifest::View;

/// A compute node's standing exchange with the leader: one snapshot request after another. Each request carries the queued lock
/// operations, and its reply brings the read view and the locks up to date.
///
/// The client, every transaction's locks, and the tasks that send snapshot requests and commits keep the link alive. The tasks that only
/// listen to storage refer to it weakly, and end after the last of those is gone.
#[derive(Debug)]
pub(crate) struct LeaderLink {
    pub(crate) leader: Arc<Leader>,
    /// The timeout for a snapshot and for a connection for locks, including retries.
    pub(crate) deadline: Duration,
    pub(crate) snapshots: Snapshots,
    /// The connection to the leader's lock table, with the locks of this node's transactions.
    pub(crate) locks: LockConnections,
    queue: Mutex<Queue>,
    /// Set while the last commit request has found the leader congested.
    congestion: Mutex<Option<Congestion>>,
    /// The histogram of callers per request. The handle is cached, because every request updates it.
    callers: OnceLock<metrics::Histogram>,
}

/// What waits for the next snapshot request.
#[derive(Debug, Default)]
struct Queue {
    /// The callers that asked for a snapshot after the running request was sent. The next request serves them.
    waiting: Vec<oneshot::Sender<Result<Arc<View>, ClientError>>>,
    /// The reads that the next request has tested, each with the channel for a table whose reads are outdated.
    read_checks: Vec<(v1::ReadCheck, oneshot::Sender<TableId>)>,
    running: bool,
    /// Whether a snapshot request must be sent even without waiting callers, because it carries lock operations.
    is_due: bool,
}

impl Queue {
    /// Starts the task that sends snapshot requests, unless it runs.
    fn run(&mut self, link: &Arc<LeaderLink>) {
        if !std::mem::replace(&mut self.running, true) {
            quire_kit::threads::serve("snapshots", serve(link.clone()));
        }
    }
}

/// A time in which commits wait for a congested leader. The clients of the last commits then send their next statements at almost the
/// same time, so a snapshot request waits for them too.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Congestion {
    pub(crate) since: Instant,
    pub(crate) lasts: Duration,
    /// The number of callers that are expected.
    pub(crate) callers: usize,
    /// How long a snapshot request with fewer callers waits.
    pub(crate) snapshot_delay: Duration,
}

impl LeaderLink {
    pub(crate) fn new(leader: Arc<Leader>, deadline: Duration) -> LeaderLink {
        LeaderLink {
            leader,
            deadline,
            snapshots: Snapshots::default(),
            locks: LockConnections::default(),
            queue: Mutex::default(),
            congestion: Mutex::default(),
            callers: OnceLock::new(),
        }
    }

    /// Returns a read view that includes every commit acknowledged to any client before this call.
    pub(crate) async fn snapshot(self: &Arc<Self>) -> Result<Arc<View>, ClientError> {
        match self.snapshots.leased_view() {
            Some(view) => Ok(view),
            None => self.ask_leader(None).await,
        }
    }

    /// Requests a snapshot from the leader, bypassing the read lease. By then the leader has processed all lock operations queued before
    /// this call, and has tested the reads of `check`.
    pub(crate) async fn ask_leader(
        self: &Arc<Self>,
        check: Option<(v1::ReadCheck, oneshot::Sender<TableId>)>,
    ) -> Result<Arc<View>, ClientError> {
        self.snapshots.note_read();
        let receiver = {
            let mut queue = self.queue.lock();
            queue.read_checks.extend(check);
            let (sender, receiver) = oneshot::channel();
            queue.waiting.push(sender);
            queue.run(self);
            receiver
        };
        match clock::timeout(self.deadline, receiver).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(ClientError::Unavailable { reason: "the runtime is shutting down".to_string() }),
            Err(_) => {
                let last = self.snapshots.last_trouble().unwrap_or_else(|| "no answer".to_string());
                Err(ClientError::Unavailable { reason: format!("no snapshot within {} s (last: {last})", self.deadline.as_secs()) })
            }
        }
    }

    /// Triggers a snapshot request that carries the queued lock operations, without waiting for its answer.
    pub(crate) fn ask_soon(self: &Arc<Self>) {
        // A transaction may be dropped while the process ends.
        if tokio::runtime::Handle::try_current().is_ok() {
            let mut queue = self.queue.lock();
            queue.is_due = true;
            queue.run(self);
        }
    }

    /// Returns the log's id, and takes the first snapshot if the id is not known yet.
    pub(crate) async fn known_log_id(self: &Arc<Self>) -> Result<String, ClientError> {
        if let Some(log_id) = self.snapshots.log_id() {
            return Ok(log_id);
        }
        Box::pin(self.snapshot()).await?;
        Ok(self.snapshots.log_id().unwrap_or_default())
    }

    /// Records whether the last commit request has found the leader congested.
    pub(crate) fn note_congestion(&self, congestion: Option<Congestion>) {
        *self.congestion.lock() = congestion;
    }

    /// Returns how long a snapshot request with so many callers waits for more.
    fn snapshot_delay(&self, callers: usize) -> Option<Duration> {
        let congestion = (*self.congestion.lock())?;
        let expects_more = callers < congestion.callers && clock::since(congestion.since) < congestion.lasts;
        (expects_more && callers > 0 && !self.locks.has_waiters()).then_some(congestion.snapshot_delay)
    }
}

/// A guard of the snapshot task. If the task ends early, the guard clears the running flag, and waiting callers get an error.
struct SnapshotTaskGuard {
    link: Arc<LeaderLink>,
    /// Whether the snapshot task has cleared the `running` flag itself. From then on the flag may belong to another task.
    ended: bool,
}

impl Drop for SnapshotTaskGuard {
    fn drop(&mut self) {
        if !self.ended {
            let mut queue = self.link.queue.lock();
            queue.running = false;
            queue.waiting.clear();
        }
    }
}

/// Sends snapshot requests, one after another, while callers are waiting.
async fn serve(link: Arc<LeaderLink>) {
    let mut running = SnapshotTaskGuard { link: link.clone(), ended: false };
    loop {
        // Let callers that are about to ask join this request.
        let callers = link.queue.lock().waiting.len();
        match link.snapshot_delay(callers) {
            Some(delay) => clock::sleep(delay).await,
            None => tokio::task::yield_now().await,
        }
        let (callers, read_checks) = {
            let mut queue = link.queue.lock();
            queue.waiting.retain(|caller| !caller.is_closed());
            queue.read_checks.retain(|(_, caller)| !caller.is_closed());
            if !std::mem::take(&mut queue.is_due) && queue.waiting.is_empty() {
                // under the same lock as the check, so that a caller either is seen here or starts a task
                queue.running = false;
                running.ended = true;
                return;
            }
            (std::mem::take(&mut queue.waiting), std::mem::take(&mut queue.read_checks))
        };
        link.callers.get_or_init(|| metrics::histogram!("quire_client_snapshot_callers")).record(callers.len() as f64);
        let result = Box::pin(refresh(&link, read_checks)).await;
        for caller in callers {
            // a caller that gave up has dropped its end
            let _gone = caller.send(result.clone());
        }
    }
}

/// Requests the changes since the last view from the leader, and stores and returns the resulting view.
async fn refresh(link: &LeaderLink, read_checks: Vec<(v1::ReadCheck, oneshot::Sender<TableId>)>) -> Result<Arc<View>, ClientError> {
    let (read_checks, checkers): (Vec<_>, Vec<_>) = read_checks.into_iter().unzip();
    let read_checks = &read_checks;
    // Every attempt carries the same operations. A leader that gets them twice, or does not know their epoch, has the locks reclaimed.
    let locks = &link.locks.next_message();
    let attempt = |node: Arc<Node>| async move {
        let basis = link.snapshots.basis();
        let request = v1::SnapshotRequest {
            log_id: basis.log_id(),
            known_lsn: basis.lsn().0,
            names_only: true,
            locks: locks.clone(),
            read_checks: read_checks.clone(),
            interest: Some(link.snapshots.read_tables.interest()),
            caller: link.locks.caller(),
        };
        let result = snapshot_calls::ask(&node, request).await.and_then(|parts| link.snapshots.take_reply(basis, parts));
        if let Err(status) = &result {
            link.snapshots.note_trouble(reason(node.address(), status));
        }
        result
    };
    let mut result = link.leader.call(link.deadline, attempt).await;
    if let Some(locks) = locks {
        link.locks.answered(locks, result.as_mut().ok().and_then(|refreshed| Some((refreshed.locks.take()?, refreshed.view.lsn))));
    }
    match result {
        Ok(Refreshed { view, outdated_tables, .. }) => {
            for (checker, table) in checkers.into_iter().zip(outdated_tables).filter(|(_, table)| *table != 0) {
                // a caller that gave up has dropped its end
                let _gone = checker.send(TableId(table));
            }
            Ok(view)
        }
        Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }),
        Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }),
    }
}
