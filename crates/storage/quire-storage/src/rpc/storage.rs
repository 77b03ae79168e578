//! Snapshots, commits and delta reads.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, TryStreamExt};
use quire_kit::{Shutdown, clock, task};
use quire_log::Level;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::{COMMIT_BYTES_MAX, Commit, LogEntry, LogTime, Lsn, Outcome, RowId, TableId, TableRead, TxnId};
use tokio::sync::{RwLock, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::decisions::Decisions;
use super::follow::{self, Feed};
use super::locks::LockService;
use super::store_outage::unless_down;
use super::watched_tables::WatchedTables;
use super::{descriptions, listen, missed_changes, propose_status, until_stopped};
use crate::archive::past::{HistoricalViews, TimeTravelError};
use crate::archive::replay::RestoreTarget;
use crate::archive::timelines::Timeline;
use crate::environment::Safeguard;
use crate::pressure::{Pressure, PressureOptions};
use crate::raft::Duty;
use crate::replica::{AppliedEntry, ProposeError, Replica, ViewUpdate};
use crate::retired::RetiredSegments;
use crate::rpc::parts;
use crate::size_limit::SizeLimits;
use crate::space::DiskMonitor;
use crate::writer_lease::{self, ANONYMOUS};

/// How long a read at an LSN waits for this node to apply that LSN.
const CATCH_UP: Duration = Duration::from_secs(5);
/// The maximum number of delta batches in one read request.
const BATCHES_MAX: usize = 65_536;

/// The most transactions whose reads one snapshot request has tested. The others count as unchanged until they commit.
const READ_CHECKS_MAX: usize = 256;

/// The delay before retrying a commit that another transaction's commit lock blocks.
const HELD_UP_DELAY: Duration = Duration::from_millis(5);

/// Parses a reader's 16-byte id.
fn reader(id: &[u8]) -> Result<u128, Status> {
    <[u8; 16]>::try_from(id).map(u128::from_be_bytes).map_err(|_| Status::invalid_argument("a reader has 16 bytes"))
}

type Parts<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The gRPC service for snapshots, commits and delta reads.
#[derive(Clone)]
pub(crate) struct StorageService {
    replica: Arc<Replica>,
    decisions: Arc<Decisions>,
    guards: Guards,
    locks: LockService,
    pressure: Arc<Pressure>,
    size_limits: Arc<SizeLimits>,
    watched: Arc<WatchedTables>,
    commit_metrics: CommitMetrics,
    /// The shutdown signal, which ends the streaming calls.
    stopping: Shutdown,
}

/// The limits and shared state that the storage service consults before proposing commits or serving old snapshots.
#[derive(Clone)]
pub(crate) struct Guards {
    /// The monitor of free space on this node's disk.
    pub(crate) space: Arc<DiskMonitor>,
    /// The back-pressure limits for commits.
    pub(crate) pressure: PressureOptions,
    /// The object store that holds uploaded segments.
    pub(crate) objects: Objects,
    /// A lock held for reading while a commit references uploaded segments, so that `collect` does not delete them as orphans.
    pub(crate) uploads: Arc<RwLock<()>>,
    /// The replaced or dropped segments that are still retained, and the readers' leases on old snapshots.
    pub(crate) retired: Arc<RetiredSegments>,
    /// The builder and cache of historical views.
    pub(crate) past: Arc<HistoricalViews>,
    /// The safeguard that a simulation has turned off.
    pub(crate) without: Option<Safeguard>,
}

impl StorageService {
    pub(crate) fn new(replica: Arc<Replica>, guards: Guards, locks: LockService, stopping: Shutdown) -> StorageService {
        let decisions = Decisions::new(replica.clone(), guards.objects.clone(), guards.uploads.clone());
        let pressure = Arc::new(Pressure::new(guards.pressure.clone()));
        StorageService {
            replica,
            decisions,
            guards,
            locks,
            pressure,
            size_limits: Arc::default(),
            watched: Arc::default(),
            commit_metrics: CommitMetrics::new(),
            stopping,
        }
    }

    /// Waits until this node has applied the LSN.
    async fn catch_up(&self, lsn: Lsn) -> Result<(), Status> {
        let caught_up = clock::timeout(CATCH_UP, self.replica.published().reached(lsn));
        caught_up.await.map_err(|_| Status::unavailable("this node has not caught up with the log"))
    }

    async fn take_snapshot(
        &self,
        request: v1::SnapshotRequest,
        interest: Option<Arc<v1::Interest>>,
    ) -> Result<(ViewUpdate, Duration, Option<v1::LockAnswers>), Status> {
        let _heard = request.locks.as_ref().map(|operations| self.locks.hear(operations));
        self.note_view(request.caller, &request.log_id, Lsn(request.known_lsn));
        let is_alone = self.locks.is_alone(request.caller);
        let lease = match is_alone {
            true => self.writer_lease(request.caller).await,
            false => self.replica.linearize_leased().await,
        };
        let lease = lease.map_err(propose_status)?;
        // An empty database has none of the primary's passwords.
        if self.replica.duty() == Duty::Standby && self.replica.view().lsn == Lsn(0) {
            return Err(Status::unavailable("the standby has nothing of its primary yet"));
        }
        // The snapshot comes after the locks, so it has the commits of their earlier holders.
        let connection = request.locks.as_ref().map(|operations| operations.connection);
        let locks = match request.locks {
            Some(operations) => self.locks.operate(operations, is_alone).await?,
            None => None,
        };
        let since = missed_changes::since(&self.replica, &request.log_id, Lsn(request.known_lsn), request.names_only).await;
        let since = since.ok_or_else(|| Status::unavailable("the log is being set up"))?;
        connection.into_iter().for_each(|connection| self.locks.note_snapshot(connection, since.lsn, interest.clone()));
        self.locks.make_way_up_to(request.caller, since.lsn).await;
        Ok((since, lease, locks))
    }

    /// Records the view that a caller had when it sent its request. If the caller has the writer lease, others may wait for that.
    fn note_view(&self, caller: u64, log_id: &str, lsn: Lsn) {
        if self.replica.published().is_named(log_id) {
            self.replica.writer_lease.confirm(caller, lsn);
        }
    }

    /// Waits until the view has every acknowledged commit, and returns the duration of the caller's writer lease, which may be zero.
    async fn writer_lease(&self, caller: u64) -> Result<Duration, ProposeError> {
        Ok(if self.replica.linearize_for_writer(caller).await? { writer_lease::DURATION } else { Duration::ZERO })
    }

    /// Renews the writer lease of a caller that has committed, and returns the changes since its view if they are few.
    async fn renewal(&self, caller: u64, log_id: &str, known: Lsn, interest: v1::Interest) -> Option<v1::SnapshotReply> {
        if !self.locks.is_alone(caller) {
            return None;
        }
        // The commits are decided, whatever has become of this leader. The caller's next snapshot request meets the error.
        let lease = self.writer_lease(caller).await.ok()?;
        let snapshot = parts::small(self.replica.published(), log_id, known, Some(&interest))?;
        self.locks.note_snapshot(caller, Lsn(snapshot.lsn), Some(Arc::new(interest)));
        Some(v1::SnapshotReply { lease_us: lease.as_micros() as u32, ..snapshot })
    }

    /// Tests the reads of open transactions. Returns for each transaction the id of a table whose reads are outdated, or 0.
    async fn check_reads(&self, checks: Vec<v1::ReadCheck>) -> Result<Vec<u32>, Status> {
        let decode =
            |check: v1::ReadCheck| Ok((Lsn(check.snapshot), check.reads.into_iter().map(TableRead::try_from).collect::<Result<_, _>>()?));
        let checks: Result<Vec<(Lsn, Vec<TableRead>)>, quire_proto::Malformed> =
            checks.into_iter().take(READ_CHECKS_MAX).map(decode).collect();
        let checks = checks.map_err(|e| Status::invalid_argument(e.to_string()))?;
        self.watched.note(checks.iter().flat_map(|(_, reads)| reads));
        let tables = self.replica.outdated_reads(checks).await.map_err(propose_status)?;
        Ok(tables.into_iter().map(|table| table.map_or(0, |table| table.0)).collect())
    }

    async fn snapshot_parts(&self, mut request: v1::SnapshotRequest) -> Result<Parts<v1::SnapshotReply>, Status> {
        let began = clock::now();
        let (known_lsn, checks) = (request.known_lsn, std::mem::take(&mut request.read_checks));
        let interest = request.interest.take().map(Arc::new);
        let result = self.take_snapshot(request, interest.clone()).await;
        let milliseconds = clock::since(began).as_secs_f64() * 1e3;
        match &result {
            Ok((since, ..)) => {
                tracing::debug!(rpc = "snapshot", known_lsn, lsn = since.lsn.0, full = since.full, milliseconds, outcome = "ok")
            }
            Err(status) => tracing::debug!(rpc = "snapshot", known_lsn, milliseconds, outcome = ?status.code()),
        }
        let (since, lease, locks) = result?;
        let outdated_tables = if checks.is_empty() { vec![] } else { Box::pin(self.check_reads(checks)).await? };
        let mut of_last_part = (locks, outdated_tables, self.watched.list());
        let timeline = if since.full { Timeline::of(self.replica.term()).number() } else { 0 };
        let standby_at_us = self.replica.published().agreed().terms().standby_at_us();
        let leased = move |part: v1::SnapshotReply| {
            let (locks, outdated_tables, watched_tables) =
                if part.continues { Default::default() } else { std::mem::take(&mut of_last_part) };
            Ok(v1::SnapshotReply {
                lease_us: lease.as_micros() as u32,
                locks,
                outdated_tables,
                watched_tables,
                timeline,
                standby_at_us,
                ..part
            })
        };
        Ok(Box::pin(futures::stream::iter(parts::of(since, interest.as_deref()).map(leased))))
    }

    /// Builds the snapshot of an earlier point for a time travel request. The inner error says why the point is unreadable.
    async fn read_past(&self, request: v1::PastRequest) -> Result<Result<ViewUpdate, String>, Status> {
        use v1::past_request::Point;
        self.replica.linearize().await.map_err(propose_status)?;
        let log_name = self.replica.published().log_name().filter(|name| *name == request.log_id);
        let log_name = log_name.ok_or_else(|| Status::failed_precondition("the point is of another log"))?;
        let target = match request.point.ok_or_else(|| Status::invalid_argument("no point"))? {
            Point::Lsn(lsn) => RestoreTarget::Lsn(Lsn(lsn)),
            Point::AtUs(at) => RestoreTarget::Time(LogTime(at)),
        };
        let found = match target {
            RestoreTarget::Lsn(lsn) if request.known_lsns.contains(&lsn.0) => self.guards.past.check(target).map(|()| (lsn, None)),
            _ => unless_down(&self.guards.objects, Box::pin(self.guards.past.at(target))).await?.map(|point| (point.view.lsn, Some(point))),
        };
        let (lsn, point) = match found {
            Ok(found) => found,
            Err(TimeTravelError::Unreadable(reason)) => return Ok(Err(reason)),
            Err(error @ TimeTravelError::Archive(_)) => return Err(Status::unavailable(error.to_string())),
        };
        self.guards.retired.readers.hold_also(reader(&request.reader)?, lsn);
        let full = !request.known_lsns.contains(&lsn.0);
        let changes = point.filter(|_| full).map_or_else(Vec::new, |point| point.view.dump());
        Ok(Ok(ViewUpdate { log_name, lsn, full, told: vec![Arc::new(AppliedEntry::new(lsn, changes, vec![]))], ids_only: None }))
    }

    async fn look_up(&self, request: v1::TransactionOutcomeRequest) -> Result<Option<Outcome>, Status> {
        if self.replica.published().log_name().is_some_and(|name| name != request.log_id) {
            return Err(Status::invalid_argument("the transaction is of another log"));
        }
        let txn_id = <[u8; 16]>::try_from(request.txn_id.as_ref()).map_err(|_| Status::invalid_argument("txn_id"))?;
        let txn_id = TxnId(u128::from_be_bytes(txn_id));
        self.replica.linearize().await.map_err(propose_status)?;
        let mut outcome = self.replica.outcome(txn_id).await.map_err(propose_status)?;
        if outcome.is_none() && request.abandons && self.replica.published().agreed().level() >= Level::ELEVENTH {
            self.guards.space.check().map_err(Status::resource_exhausted)?;
            outcome = Some(self.replica.propose(LogEntry::Abandon(txn_id)).await.map_err(propose_status)?);
        }
        self.locks.make_way(ANONYMOUS).await;
        // The log also abandons a transaction whose outcome it has forgotten, so that outcome must not pass for a refusal.
        Ok(outcome.filter(|outcome| *outcome != Outcome::Abandoned))
    }

    async fn certify(&self, request: v1::CommitRequest) -> Result<Vec<Answer>, Status> {
        let known = self.replica.published().log_name();
        if known.is_some_and(|name| name != request.log_id) {
            return Err(Status::invalid_argument("the commit is for another log"));
        }
        if request.commits.is_empty() {
            return Err(Status::invalid_argument("no commit in the request"));
        }
        let v1::CommitRequest { commits, lets_wait, waited, mut locks, first_sent_after, .. } = request;
        locks.resize_with(commits.len(), Default::default);
        let commits = commits.into_iter().map(Commit::try_from).collect::<Result<Vec<_>, _>>();
        let mut commits = commits.map_err(|e| Status::invalid_argument(e.to_string()))?;
        if self.replica.published().agreed().level() < Level::TENTH {
            commits.iter_mut().for_each(Commit::remove_hints);
        }
        self.watched.note(commits.iter().flat_map(|commit| &commit.reads));
        let bytes: usize = commits.iter().map(Commit::bytes).sum();
        if bytes > COMMIT_BYTES_MAX {
            return Err(Status::out_of_range(format!("a commit of {bytes} bytes is larger than {COMMIT_BYTES_MAX}")));
        }
        // A commit must not pass before the holders of locks have reclaimed them.
        let leadership = self.locks.opened().await?;
        let is_late = first_sent_after.is_some_and(|lsn| Lsn(lsn) < self.replica.published().agreed().terms().outcomes_since);
        if is_late && self.guards.without != Some(Safeguard::RefusedLateRetry) {
            return Box::pin(self.recall(&commits)).await;
        }
        self.guards.space.check().map_err(Status::resource_exhausted)?;
        self.check_size_limits(&mut commits);
        let mut delays = self.delays(&commits, &waited);
        let commits: Vec<_> = commits.into_iter().zip(locks).collect();
        let with_locks = |(mut commit, locks): (Commit, v1::CommitLocks)| {
            self.locks.begin_commit(leadership, &mut commit, &locks).map(|committing| (commit, committing))
        };
        if !lets_wait {
            while commits.iter().any(|(commit, locks)| self.locks.holds_up(commit, locks)) {
                clock::sleep(HELD_UP_DELAY).await;
            }
            let longest = delays.into_iter().max().unwrap_or_default();
            let outcomes =
                self.decisions.decide(leadership, commits.into_iter().map(with_locks).collect::<Result<_, _>>()?, longest).await?;
            return Ok(outcomes.into_iter().map(Answer::Decided).collect());
        }
        // The caller resends the blocked commits, so that no commit waits for another's table.
        for (delay, _) in delays.iter_mut().zip(&commits).filter(|(_, (commit, locks))| self.locks.holds_up(commit, locks)) {
            *delay = HELD_UP_DELAY.max(*delay);
        }
        let now = commits.into_iter().zip(&delays).filter(|(_, delay)| delay.is_zero()).map(|(commit, _)| with_locks(commit));
        let mut outcomes = self.decisions.decide(leadership, now.collect::<Result<_, _>>()?, Duration::ZERO).await?.into_iter();
        let answer = |delay: Duration| match delay.is_zero() {
            true => outcomes.next().map(Answer::Decided),
            false => Some(Answer::Waits(delay)),
        };
        delays.into_iter().map(answer).collect::<Option<_>>().ok_or_else(|| Status::unavailable("the log gave no outcome"))
    }

    /// Answers a retry that is older than the log's outcomes. It proposes nothing: a commit that the log has forgotten would run twice.
    async fn recall(&self, commits: &[Commit]) -> Result<Vec<Answer>, Status> {
        let mut answers = vec![];
        for commit in commits {
            let outcome = self.replica.outcome(commit.txn_id).await.map_err(propose_status)?;
            answers
                .push(Answer::Decided(outcome.ok_or_else(|| Status::out_of_range("the log no longer knows whether this has committed"))?));
        }
        Ok(answers)
    }

    /// Empties and marks the commits that would make a database exceed its size limit.
    fn check_size_limits(&self, commits: &mut [Commit]) {
        if self.replica.published().agreed().level() < Level::ELEVENTH {
            return;
        }
        let view = self.replica.view();
        let now = clock::now();
        for commit in commits {
            self.size_limits.check(&view, commit, now);
        }
    }

    /// Computes each commit's back-pressure delay. `waited` has the positions of commits that were already delayed.
    fn delays(&self, commits: &[Commit], waited: &[u32]) -> Vec<Duration> {
        let view = self.replica.view();
        let is_store_down = self.guards.objects.outage().is_some();
        let delay = |(place, commit): (usize, &Commit)| match waited.contains(&(place as u32)) {
            true => Duration::ZERO,
            false => self.pressure.delay(&view, commit, is_store_down),
        };
        let delays: Vec<Duration> = commits.iter().enumerate().map(delay).collect();
        for delay in delays.iter().filter(|delay| !delay.is_zero()) {
            metrics::counter!("quire_storage_delayed_commits_total").increment(1);
            metrics::histogram!("quire_storage_commit_delay_seconds").record(delay.as_secs_f64());
        }
        delays
    }
}

/// The reply to one commit: its outcome, or a delay before resending.
#[derive(Debug)]
enum Answer {
    Decided(Outcome),
    /// The commit was not proposed, and must be sent again after this delay.
    Waits(Duration),
}

fn reply(answers: &[Answer], watched_tables: Vec<u32>, snapshot: Option<v1::SnapshotReply>) -> v1::CommitReply {
    let wait_ms = |answer: &Answer| match answer {
        Answer::Decided(_) => 0,
        Answer::Waits(delay) => delay.as_millis().max(1) as u32,
    };
    let outcome = |answer: &Answer| match answer {
        Answer::Decided(outcome) => outcome.into(),
        Answer::Waits(_) => v1::Outcome::default(),
    };
    let one_waits = answers.iter().any(|answer| matches!(answer, Answer::Waits(_)));
    v1::CommitReply {
        outcomes: answers.iter().map(outcome).collect(),
        wait_ms: if one_waits { answers.iter().map(wait_ms).collect() } else { vec![] },
        watched_tables,
        snapshot,
    }
}

#[tonic::async_trait]
impl v1::storage_server::Storage for StorageService {
    type SnapshotStream = Parts<v1::SnapshotReply>;
    type SnapshotsStream = Parts<v1::SnapshotReply>;
    type CommitsStream = Parts<v1::CommitReply>;
    type PastStream = Parts<v1::PastReply>;
    type ListenStream = Parts<v1::ListenReply>;
    type FollowStream = Parts<v1::FollowReply>;
    type ReadDeltasStream = Parts<v1::ReadDeltasReply>;
    type DescribeSegmentsStream = Parts<v1::DescribeSegmentsReply>;

    async fn snapshot(&self, request: Request<v1::SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        Ok(Response::new(self.snapshot_parts(request.into_inner()).await?))
    }

    async fn snapshots(&self, request: Request<Streaming<v1::SnapshotRequest>>) -> Result<Response<Self::SnapshotsStream>, Status> {
        let requests = until_stopped(request.into_inner(), self.stopping.clone()).await?;
        let service = Arc::new(self.clone());
        let answers = requests.and_then(move |request| {
            let service = service.clone();
            async move { service.snapshot_parts(request).await }
        });
        Ok(Response::new(Box::pin(answers.try_flatten())))
    }

    async fn past(&self, request: Request<v1::PastRequest>) -> Result<Response<Self::PastStream>, Status> {
        use v1::past_reply::Answer;
        let reply = |answer| Ok(v1::PastReply { answer: Some(answer) });
        let result = self.read_past(request.into_inner()).await;
        tracing::debug!(rpc = "past", lsn = ?result.as_ref().map(|found| found.as_ref().map(|since| since.lsn)));
        Ok(Response::new(match result? {
            Ok(since) => Box::pin(futures::stream::iter(parts::of(since, None).map(move |part| reply(Answer::Part(part))))),
            Err(reason) => Box::pin(futures::stream::iter([reply(Answer::Unreadable(reason))])),
        }))
    }

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Result<Response<v1::CommitReply>, Status> {
        let began = clock::now();
        let mut request = request.into_inner();
        let (caller, wanted) = (request.caller, request.interest.take().map(|tables| (request.log_id.clone(), request.known_lsn, tables)));
        self.note_view(caller, &request.log_id, Lsn(request.known_lsn));
        self.replica.writer_lease.note_write(caller);
        let result = self.certify(request).await;
        let seconds = clock::since(began).as_secs_f64();
        self.commit_metrics.seconds.record(seconds);
        match &result {
            Ok(answers) => {
                self.commit_metrics.count(answers);
                tracing::debug!(rpc = "commit", milliseconds = seconds * 1e3, ?answers);
            }
            Err(status) => {
                // A compute node that is turned away by a follower sends its commit on to the leader.
                commits_total(if status.code() == Code::FailedPrecondition { "not_leader" } else { "error" }).increment(1);
                tracing::debug!(rpc = "commit", milliseconds = seconds * 1e3, outcome = ?status.code(), reason = status.message());
            }
        }
        let answers = result?;
        let snapshot = match wanted {
            Some((log_id, known, interest)) => self.renewal(caller, &log_id, Lsn(known), interest).await,
            None => None,
        };
        self.locks.make_way(caller).await;
        Ok(Response::new(reply(&answers, self.watched.list(), snapshot)))
    }

    async fn commits(&self, request: Request<Streaming<v1::CommitRequest>>) -> Result<Response<Self::CommitsStream>, Status> {
        let requests = until_stopped(request.into_inner(), self.stopping.clone()).await?;
        let service = Arc::new(self.clone());
        Ok(Response::new(Box::pin(requests.and_then(move |request| {
            let service = service.clone();
            async move { service.commit(Request::new(request)).await.map(Response::into_inner) }
        }))))
    }

    async fn transaction_outcome(
        &self,
        request: Request<v1::TransactionOutcomeRequest>,
    ) -> Result<Response<v1::TransactionOutcomeReply>, Status> {
        let outcome = self.look_up(request.into_inner()).await?;
        tracing::debug!(rpc = "transaction_outcome", ?outcome);
        Ok(Response::new(v1::TransactionOutcomeReply { outcome: outcome.as_ref().map(Into::into) }))
    }

    async fn listen(&self, request: Request<v1::ListenRequest>) -> Result<Response<Self::ListenStream>, Status> {
        let request = request.into_inner();
        self.replica.linearize().await.map_err(propose_status)?;
        if !self.replica.published().is_named(&request.log_id) {
            return Err(Status::out_of_range("these notifications are of another log"));
        }
        tracing::debug!(rpc = "listen", after = request.after_lsn);
        let (replies, stream) = mpsc::channel(listen::AHEAD_MAX);
        task::spawn(
            "listen",
            listen::tell(self.replica.clone(), self.locks.clone(), Lsn(request.after_lsn), replies, self.stopping.clone()),
        );
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn follow(&self, request: Request<v1::FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let v1::FollowRequest { log_id, after_lsn } = request.into_inner();
        self.replica.linearize().await.map_err(propose_status)?;
        let log = self.replica.published().log_name().ok_or_else(|| Status::unavailable("the log is being set up"))?;
        if log != log_id {
            return Err(Status::out_of_range("the entries are of another log"));
        }
        if Lsn(after_lsn) > self.replica.view().lsn {
            return Err(Status::invalid_argument(format!("LSN {after_lsn} is yet to come")));
        }
        tracing::debug!(rpc = "follow", after = after_lsn);
        let (replies, stream) = mpsc::channel(follow::AHEAD_MAX);
        let feed = Feed { replica: self.replica.clone(), objects: self.guards.objects.clone(), log, replies };
        task::spawn("follow", feed.run(Lsn(after_lsn), self.stopping.clone()));
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn read_deltas(&self, request: Request<v1::ReadDeltasRequest>) -> Result<Response<Self::ReadDeltasStream>, Status> {
        let request = request.into_inner();
        if request.first.len() > BATCHES_MAX {
            return Err(Status::invalid_argument(format!("more than {BATCHES_MAX} batches in one read")));
        }
        self.catch_up(Lsn(request.lsn)).await?;
        tracing::debug!(rpc = "read_deltas", table = request.table, batches = request.first.len(), lsn = request.lsn);
        let (table, lsn) = (TableId(request.table), Lsn(request.lsn));
        let (replica, past) = (self.replica.clone(), self.guards.past.clone());
        let replies = futures::stream::iter(request.first).then(move |first| {
            let (replica, past) = (replica.clone(), past.clone());
            async move {
                match replica.delta(table, RowId(first)) {
                    Ok(Some(rows)) => Ok(v1::ReadDeltasReply { first, rows }),
                    Ok(None) => Ok(v1::ReadDeltasReply { first, rows: past.delta(lsn, table, RowId(first)).await.unwrap_or_default() }),
                    Err(error) => {
                        tracing::warn!(%error, %table, first, "cannot read a delta batch");
                        Err(Status::unavailable(format!("this node cannot read its delta: {error}")))
                    }
                }
            }
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn describe_segments(
        &self,
        request: Request<v1::DescribeSegmentsRequest>,
    ) -> Result<Response<Self::DescribeSegmentsStream>, Status> {
        let request = request.into_inner();
        if request.segments.len() > descriptions::SEGMENTS_MAX {
            return Err(Status::invalid_argument(format!("more than {} segments in one request", descriptions::SEGMENTS_MAX)));
        }
        self.catch_up(Lsn(request.lsn)).await?;
        tracing::debug!(rpc = "describe_segments", table = request.table, segments = request.segments.len(), lsn = request.lsn);
        Ok(Response::new(Box::pin(futures::stream::iter(descriptions::of(self.replica.clone(), self.guards.past.clone(), request).await))))
    }

    async fn hold_snapshots(&self, request: Request<v1::HoldSnapshotsRequest>) -> Result<Response<v1::HoldSnapshotsReply>, Status> {
        let v1::HoldSnapshotsRequest { log_id, reader: id, oldest_lsn, name } = request.into_inner();
        if !self.replica.published().is_named(&log_id) {
            return Err(Status::failed_precondition("this node has another log, or none yet"));
        }
        self.guards.retired.readers.hold(reader(&id)?, &name, Lsn(oldest_lsn));
        Ok(Response::new(v1::HoldSnapshotsReply {}))
    }
}

/// The metrics that nearly every commit request updates. They are resolved once, because a lookup hashes the name and takes a lock.
#[derive(Clone)]
struct CommitMetrics {
    seconds: metrics::Histogram,
    per_request: metrics::Histogram,
    committed: metrics::Counter,
}

impl CommitMetrics {
    fn new() -> CommitMetrics {
        CommitMetrics {
            seconds: metrics::histogram!("quire_storage_commit_seconds"),
            per_request: metrics::histogram!("quire_storage_commits_per_request"),
            committed: commits_total("committed"),
        }
    }

    /// Counts the answers to one request by their outcomes.
    fn count(&self, answers: &[Answer]) {
        self.per_request.record(answers.len() as f64);
        for answer in answers {
            match answer {
                Answer::Decided(Outcome::Committed(_)) => self.committed.increment(1),
                Answer::Decided(outcome) if outcome.retryable() => commits_total("conflict").increment(1),
                Answer::Decided(_) => commits_total("refused").increment(1),
                Answer::Waits(_) => {}
            }
        }
    }
}

fn commits_total(outcome: &'static str) -> metrics::Counter {
    metrics::counter!("quire_storage_commits_total", "outcome" => outcome)
}
