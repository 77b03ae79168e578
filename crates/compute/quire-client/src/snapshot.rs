//! Snapshots: the last read view, which is updated by one request that many callers share, and its lease.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use prost::Message;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_types::{Change, Lsn, RowSet, TableId, TableRead};
use tokio::sync::oneshot;
use tonic::Status;

use crate::client::StorageClient;
use crate::error::{ClientError, reason};
use crate::leader::{FailedKind, Leader};
use crate::lock_connection::LockConnections;
use crate::manifest::View;
use crate::node::Node;
use crate::read_tables::ReadTables;
use crate::recent_rows::RecentRows;
use crate::snapshot_calls;
use crate::watched_tables::WatchedTables;

/// The timeout for telling a storage node which old snapshots are still read.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);

/// The size limit, in 8-byte words, of each of a table's two generations of ids of deleted and physically removed rows: at most 4 MiB
/// together.
const PURGED_WORDS_MAX: u64 = 1 << 18;

/// The client's last read view with its lease, and what arrives with snapshots. This type sends no request.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    state: Mutex<State>,
    /// A lock held while the next read view is built, from a snapshot reply or a lock grant.
    advancing: Mutex<()>,
    /// The counter of snapshots served under a read lease. The handle is cached, because nearly every statement updates a snapshot metric.
    leased: OnceLock<metrics::Counter>,
    /// Whether a snapshot was wanted since the last commit request, so that the next one is worth a snapshot in its reply.
    is_read: AtomicBool,
    /// The cache of delta rows that arrived with snapshots.
    pub(crate) recent_rows: RecentRows,
    pub(crate) read_tables: ReadTables,
    pub(crate) watched_tables: WatchedTables,
}

#[derive(Debug, Default)]
struct State {
    known: Option<KnownView>,
    /// The end of the lease, until which the last read view has every commit that any client knows of.
    leased_until: Option<Instant>,
    /// The number of times that a lease was ended early. A reply renews the lease only if that has not happened since its request.
    ended_leases: u64,
    /// The error of the running snapshot request's last attempt, for callers that time out before the request does.
    trouble: Option<String>,
    /// The number of catalog changes committed through this client.
    definitions: u64,
    /// For each table, the deleted rows recently purged from its segments and thus from its delete set, in a newer and an older generation.
    purged: HashMap<TableId, [RowSet; 2]>,
    /// The LSN of the last full snapshot. The client does not know which deleted rows were physically removed before it.
    followed_since: Lsn,
    /// The log's number among the restored logs of its object store, or 0.
    timeline: u32,
}

#[derive(Clone, Debug)]
struct KnownView {
    log_id: String,
    view: Arc<View>,
    /// The client's count of catalog changes at the time when this read view was requested.
    definitions: u64,
}

/// What the client knew when it sent a request whose reply brings a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Basis {
    known: Option<KnownView>,
    definitions: u64,
    ended_leases: u64,
    /// When the request was sent, from which the lease counts.
    asked: Instant,
}

impl Basis {
    /// Returns the LSN that the reply continues, or 0 for a full snapshot.
    pub(crate) fn lsn(&self) -> Lsn {
        self.known.as_ref().map_or(Lsn(0), |known| known.view.lsn)
    }

    /// Returns the id of the log that the reply continues, or an empty string for a full snapshot.
    pub(crate) fn log_id(&self) -> String {
        self.known.as_ref().map(|known| known.log_id.clone()).unwrap_or_default()
    }
}

/// The read view after the reply to a snapshot request, and the leader's answers to what the request carried.
pub(crate) struct Refreshed {
    pub(crate) view: Arc<View>,
    pub(crate) locks: Option<v1::LockAnswers>,
    /// For each read check of the request, a table whose reads are outdated, or 0.
    pub(crate) outdated_tables: Vec<u32>,
}

impl Snapshots {
    /// Returns the LSN of the last read view, or 0 before the first.
    pub(crate) fn known_lsn(&self) -> Lsn {
        self.state.lock().known.as_ref().map_or(Lsn(0), |known| known.view.lsn)
    }

    /// Stops using the lease, and those that replies to earlier requests bring.
    pub(crate) fn end_lease(&self) {
        self.state.lock().end_lease();
    }

    /// Returns the basis for a snapshot in the reply to a commit request, unless this client has only been writing.
    pub(crate) fn basis_for_commits(&self) -> Option<Basis> {
        let state = self.state.lock();
        (self.is_read.swap(false, Ordering::Relaxed) && state.known.is_some()).then(|| state.basis())
    }

    /// Returns the basis for a snapshot request that is sent now.
    pub(crate) fn basis(&self) -> Basis {
        self.state.lock().basis()
    }

    /// Records that a caller wants a snapshot.
    pub(crate) fn note_read(&self) {
        self.is_read.store(true, Ordering::Relaxed);
    }

    /// Returns the last read view if its lease is still valid.
    pub(crate) fn leased_view(&self) -> Option<Arc<View>> {
        let view = {
            let state = self.state.lock();
            self.note_read();
            state.latest().filter(|_| state.leased_until.is_some_and(|until| clock::now() < until))?.view.clone()
        };
        self.leased.get_or_init(|| metrics::counter!("quire_client_leased_snapshots_total")).increment(1);
        Some(view)
    }

    /// Returns the last read view, if it includes every catalog change committed through this client.
    pub(crate) fn latest_view(&self) -> Option<Arc<View>> {
        self.state.lock().latest().map(|known| known.view.clone())
    }

    /// Marks the last read view as outdated after a catalog change or a rejected commit. [`Snapshots::latest_view`] returns `None` until
    /// the next snapshot.
    pub(crate) fn outdate_view(&self) {
        self.state.lock().definitions += 1;
    }

    /// Returns the last read view, which may be stale.
    pub(crate) fn known_view(&self) -> Option<Arc<View>> {
        self.state.lock().known.as_ref().map(|known| known.view.clone())
    }

    /// Returns both generations of a table's purged rows, or `None` if the client has not seen all changes since `lsn`.
    pub(crate) fn purged_since(&self, table: TableId, lsn: Lsn) -> Option<[RowSet; 2]> {
        let state = self.state.lock();
        (state.followed_since <= lsn).then(|| state.purged.get(&table).cloned().unwrap_or_default())
    }

    /// Returns the log's id, if a snapshot has been taken.
    pub(crate) fn log_id(&self) -> Option<String> {
        self.state.lock().known.as_ref().map(|known| known.log_id.clone())
    }

    /// Returns the log's number among the restored logs of its object store, or 0.
    pub(crate) fn timeline(&self) -> u32 {
        self.state.lock().timeline
    }

    /// Returns the error of the last attempt to get a snapshot, unless a snapshot has arrived since.
    pub(crate) fn last_trouble(&self) -> Option<String> {
        self.state.lock().trouble.clone()
    }

    pub(crate) fn note_trouble(&self, reason: String) {
        self.state.lock().trouble = Some(reason);
    }
}

impl State {
    fn basis(&self) -> Basis {
        Basis { known: self.known.clone(), definitions: self.definitions, ended_leases: self.ended_leases, asked: clock::now() }
    }

    fn end_lease(&mut self) {
        self.leased_until = None;
        self.ended_leases += 1;
    }

    /// Returns the last known view, if it includes every catalog change committed through this client.
    fn latest(&self) -> Option<&KnownView> {
        self.known.as_ref().filter(|known| known.definitions == self.definitions)
    }
}

/// A complete, validated reply to a snapshot request.
struct Answer {
    log_id: String,
    lsn: Lsn,
    full: bool,
    changes: Vec<Change>,
    rows: Vec<v1::SnapshotRows>,
    /// The ids and sizes of segments, without their descriptions.
    segments: Vec<v1::NamedSegments>,
    lease: Duration,
    locks: Option<v1::LockAnswers>,
    outdated_tables: Vec<u32>,
    watched_tables: Vec<u32>,
    timeline: u32,
}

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

impl StorageClient {
    /// Returns a read view that includes every commit acknowledged to any client before this call.
    ///
    /// Callers share a request only if it was sent after they called, and at most one request is in flight. No request is sent while a
    /// lease is valid.
    pub async fn snapshot(&self) -> Result<Arc<View>, ClientError> {
        self.inner.link.snapshot().await
    }

    /// Returns the last read view if its lease is still valid, so that no client can know of a later commit.
    pub fn leased_view(&self) -> Option<Arc<View>> {
        self.inner.link.snapshots.leased_view()
    }

    /// Requests a snapshot from the leader, bypassing the read lease. By then the leader has processed all lock operations queued before
    /// this call.
    pub async fn ask_leader(&self) -> Result<Arc<View>, ClientError> {
        self.inner.link.ask_leader(None).await
    }

    /// Has the leader test the reads of an open transaction with this snapshot. Returns a table for which the log would reject the commit.
    pub async fn first_outdated(&self, snapshot: Lsn, reads: &[TableRead]) -> Result<Option<TableId>, ClientError> {
        if reads.is_empty() || self.leased_view().is_some_and(|view| view.lsn <= snapshot) {
            return Ok(None);
        }
        let (sender, mut outdated) = oneshot::channel();
        let check = v1::ReadCheck { snapshot: snapshot.0, reads: reads.iter().map(Into::into).collect() };
        self.inner.link.ask_leader(Some((check, sender))).await?;
        Ok(outdated.try_recv().ok())
    }

    /// Returns the last snapshot taken, if it includes every catalog change committed through this client.
    pub fn latest_view(&self) -> Option<Arc<View>> {
        self.inner.link.snapshots.latest_view()
    }

    /// Returns the last snapshot taken, which may be stale. The caller must take a new one before correctness depends on it.
    pub fn known_view(&self) -> Option<Arc<View>> {
        self.inner.link.snapshots.known_view()
    }

    /// Returns the table's deleted rows that were physically removed recently, in a newer and an older generation that together cover all
    /// since `lsn`. Returns `None` if this client has not seen all changes since then.
    pub fn purged_since(&self, table: TableId, lsn: Lsn) -> Option<[RowSet; 2]> {
        self.inner.link.snapshots.purged_since(table, lsn)
    }

    /// Asks all storage nodes to retain the data of snapshots from `oldest` on. The hold expires after a minute unless it is renewed.
    pub async fn hold_snapshots(&self, oldest: Lsn) {
        let Some(log_id) = self.log_id() else { return };
        let reader = Bytes::copy_from_slice(&self.inner.reader.to_be_bytes());
        let request = v1::HoldSnapshotsRequest { log_id, reader, oldest_lsn: oldest.0, name: self.inner.reader_name.clone() };
        let members = self.inner.nodes.members();
        let told = members.iter().map(|member| async {
            let told = async { member.node.storage()?.hold_snapshots(request.clone()).await };
            // Failures are harmless: the hold is renewed soon, and the node retains old data for a time in any case.
            match clock::timeout(HOLD_TIMEOUT, told).await {
                Ok(Ok(_)) => {}
                Ok(Err(status)) => tracing::debug!(node = member.node.address(), %status, "a storage node may not keep old snapshots"),
                Err(late) => tracing::debug!(node = member.node.address(), %late, "a storage node may not keep old snapshots"),
            }
        });
        join_all(told).await;
    }

    /// The log's id, if a snapshot has been taken.
    pub fn log_id(&self) -> Option<String> {
        self.inner.link.snapshots.log_id()
    }

    /// Returns the log's timeline as PostgreSQL counts it: 1 for an original log, and a higher number for each log that was restored in
    /// its object store. Valid after the first snapshot.
    pub fn timeline(&self) -> u32 {
        self.inner.link.snapshots.timeline().saturating_add(1)
    }

    /// Returns a number below 2^63 that identifies the log. Valid after the first snapshot.
    pub fn system_id(&self) -> u64 {
        quire_types::page_checksum(self.log_id().unwrap_or_default().as_bytes()) >> 1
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

/// Assembles the parts of a snapshot reply.
fn joined(parts: Vec<v1::SnapshotReply>) -> Result<Answer, Status> {
    let mut answer: Option<Answer> = None;
    for part in parts {
        let answer = answer.get_or_insert_with(|| Answer {
            log_id: part.log_id.clone(),
            lsn: Lsn(part.lsn),
            full: part.full,
            changes: vec![],
            rows: vec![],
            segments: vec![],
            // A little less: the leader's clock may run faster.
            lease: Duration::from_micros(part.lease_us.into()) * 15 / 16,
            locks: None,
            outdated_tables: vec![],
            watched_tables: vec![],
            timeline: part.timeline,
        });
        if answer.log_id != part.log_id || answer.lsn.0 != part.lsn || answer.full != part.full {
            return Err(Status::data_loss("the parts of a snapshot disagree"));
        }
        (answer.locks, answer.outdated_tables, answer.watched_tables) = (part.locks, part.outdated_tables, part.watched_tables);
        answer.rows.extend(part.rows);
        answer.segments.extend(part.segments);
        let malformed = |error: quire_proto::Malformed| Status::data_loss(format!("malformed snapshot: {error}"));
        for change in part.changes {
            answer.changes.push(Change::try_from(change).map_err(malformed)?);
        }
        part.brief_changes.into_iter().try_for_each(|change| quire_proto::decode_brief(change, &mut answer.changes)).map_err(malformed)?;
    }
    answer.ok_or_else(|| Status::data_loss("a snapshot without parts"))
}

impl Snapshots {
    /// Applies the parts of the reply to a snapshot request.
    pub(crate) fn take_reply(&self, basis: Basis, parts: Vec<v1::SnapshotReply>) -> Result<Refreshed, Status> {
        let mut answer = joined(parts)?;
        let locks = answer.locks.take();
        let outdated_tables = std::mem::take(&mut answer.outdated_tables);
        self.watched_tables.set(std::mem::take(&mut answer.watched_tables));
        Ok(Refreshed { view: self.take_answer(basis, answer)?, locks, outdated_tables })
    }

    /// Updates the client's cached snapshot and its lease from a reply. If a snapshot at least as new has arrived meanwhile, with a granted lock
    /// or with commits, returns that one instead.
    fn take_answer(&self, basis: Basis, answer: Answer) -> Result<Arc<View>, Status> {
        let (Basis { known, definitions, ended_leases, asked }, lease) = (basis, answer.lease);
        let _advancing = self.advancing.lock();
        let newer = match (&known, &mut self.state.lock().known) {
            (Some(then), Some(now)) if then.view.lsn < now.view.lsn && answer.lsn <= now.view.lsn && answer.log_id == now.log_id => {
                now.definitions = now.definitions.max(definitions);
                Some(now.view.clone())
            }
            _ => None,
        };
        let view = newer.map_or_else(|| self.advance(known, answer, definitions), Ok)?;
        let mut state = self.state.lock();
        if state.ended_leases == ended_leases && !lease.is_zero() {
            state.leased_until = state.leased_until.max(Some(asked + lease));
        }
        Ok(view)
    }

    /// Applies the snapshot that came with the outcomes of commits. Without one, the last read view lacks those commits, and its lease ends.
    pub(crate) fn take_committed(&self, reply: Option<(Basis, v1::SnapshotReply)>) {
        let Some((basis, part)) = reply else { return self.end_lease() };
        if let Err(status) = joined(vec![part]).and_then(|answer| self.take_answer(basis, answer)) {
            tracing::debug!(%status, "the snapshot in the reply to commits is not used, and the next statement asks for one");
            self.end_lease();
        }
    }

    /// Applies the snapshot that came with a lock grant. Returns its LSN if the client now has that view or a later one.
    pub(crate) fn take_granted(&self, grant: &v1::LockAnswer) -> Result<Option<Lsn>, Status> {
        if grant.snapshot.is_empty() {
            return Ok(None);
        }
        let part = v1::SnapshotReply::decode(grant.snapshot.clone()).map_err(|e| Status::data_loss(format!("malformed snapshot: {e}")))?;
        let (_advancing, lsn) = (self.advancing.lock(), Lsn(part.lsn));
        let known = self.state.lock().known.clone().filter(|known| known.log_id == part.log_id);
        match known {
            Some(known) if known.view.lsn >= lsn => Ok(Some(lsn)),
            Some(known) if known.view.lsn.0 == grant.snapshot_from => {
                let definitions = known.definitions;
                self.advance(Some(known), joined(vec![part])?, definitions).map(|_| Some(lsn))
            }
            _ => Ok(None),
        }
    }

    /// Builds and stores the read view that `answer` describes. `definitions` is the count of catalog changes when it was requested. Readers of
    /// the previous view keep theirs.
    fn advance(&self, known: Option<KnownView>, answer: Answer, definitions: u64) -> Result<Arc<View>, Status> {
        let dropped = answer.changes.iter().filter_map(Change::dropped_table).collect::<BTreeSet<TableId>>();
        if answer.full || !dropped.is_empty() {
            self.recent_rows.forget(|table| answer.full || dropped.contains(&table));
        }
        self.recent_rows.keep(&answer.log_id, answer.rows);
        // The caller holds `advancing`, so sessions need not wait while the view is made.
        let view = match known {
            _ if answer.full => {
                let mut view = View::default();
                view.apply(answer.lsn, &answer.changes);
                for segments in &answer.segments {
                    let table = TableId(segments.table);
                    let rows = Arc::make_mut(view.tables.entry(table).or_default());
                    let earlier = known.as_ref().and_then(|known| known.view.tables.get(&table));
                    Arc::make_mut(&mut rows.segments).extend(segments, earlier.map(|rows| rows.segments.as_ref()))?;
                }
                Arc::new(view)
            }
            Some(known) if known.log_id == answer.log_id && known.view.lsn <= answer.lsn => {
                if known.view.lsn == answer.lsn && answer.changes.is_empty() {
                    known.view
                } else {
                    let mut view = View::clone(&known.view);
                    view.apply(answer.lsn, &answer.changes);
                    Arc::new(view)
                }
            }
            _ => {
                // The leader's answer does not continue our view: start again with a full snapshot.
                let mut state = self.state.lock();
                state.known = None;
                state.end_lease();
                return Err(Status::aborted("a snapshot does not continue the last one"));
            }
        };
        let mut state = self.state.lock();
        state.trouble = None;
        if answer.full {
            (state.purged, state.followed_since, state.timeline) = (HashMap::new(), answer.lsn, answer.timeline);
        }
        for change in &answer.changes {
            if let Change::RowsPurged { table, rows } = change {
                let [newer, older] = state.purged.entry(*table).or_default();
                if newer.words() > PURGED_WORDS_MAX {
                    *older = std::mem::take(newer);
                }
                newer.add(rows);
            }
        }
        dropped.iter().for_each(|table| drop(state.purged.remove(table)));
        let earlier = state.known.replace(KnownView { log_id: answer.log_id, view: view.clone(), definitions });
        // The earlier view is freed outside the lock.
        drop((state, earlier));
        Ok(view)
    }
}
