//! Sends commits to the leader, and retries them until there is an answer. Concurrent commits share a request, and thus a log entry, a
//! flush and a round trip between storage nodes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message;
use quire_kit::clock::{self, Instant};
use quire_kit::{AdmittedBytes, ByteQueue};
use quire_proto::v1;
use quire_types::{COMMIT_BYTES_MAX, Commit, Lsn, Outcome, TxnId};
use tokio::sync::{Notify, oneshot};
use tonic::Status;

use crate::error::ClientError;
use crate::group::leader::{FailedKind, LeaderCallError};
use crate::group::node::{MESSAGE_BYTES_MAX, Node};
use crate::leader_link::snapshot_requests::{Congestion, LeaderLink};
use crate::lock_state::connection::Contention;
use crate::snapshots::watched_tables::WatchedTables;

/// The bytes reserved in a commit message for gRPC framing and the request's own fields.
const OVERHEAD_BYTES: usize = 1 << 10;
/// The size above which a commit is sent in its own request, so that others do not wait for its bytes.
const SHARED_BYTES_MAX: usize = 64 << 10;
/// The size above which a commit request uses the bulk connection for pages and uploads.
const LARGE_BYTES: usize = 1 << 20;
/// The most bytes of large commits that a node has sent and the leader has not answered. Further ones wait here, and not in the leader's
/// memory. The leader admits less at once, so it finds the next commit waiting.
const LARGE_IN_FLIGHT_BYTES_MAX: u32 = 16 << 20;
/// The most commits in one group-commit request to the leader.
const SHARED_MAX: usize = 256;
/// The most group-commit requests in flight. Meanwhile commits queue for the next: the fewer requests, the more commits share a flush and a
/// round trip.
const REQUESTS_MAX: usize = 1;
/// The fewest commits that the last request must have carried for the next to wait for more (PostgreSQL's `commit_siblings`).
const SIBLINGS_MIN: usize = 4;
/// The fewest transactions that can run, for each that waits for a lock, with which a request still waits for more commits. With fewer, the
/// rate depends on how soon locks are passed on.
const RUNNING_PER_WAITER_MIN: usize = 2;
/// The longest that a request waits for more commits (PostgreSQL's `commit_delay`).
const DELAY_MAX: Duration = Duration::from_millis(2);
/// The leader counts as congested while requests take this much longer than the fastest one did.
const CONGESTED: Duration = Duration::from_millis(10);
/// The longest that a request to a congested leader waits for more commits.
const CONGESTED_DELAY_MAX: Duration = Duration::from_millis(100);

/// The sender of a client's commits, with those that wait to be sent.
#[derive(Debug)]
pub(crate) struct Commits {
    link: Arc<LeaderLink>,
    /// The timeout for a commit, including retries.
    deadline: Duration,
    /// The queue of commits above [`SHARED_BYTES_MAX`].
    large: ByteQueue,
    queue: Mutex<Queue>,
    /// Notified when as many commits are queued as the next request waits for.
    gathered: Notify,
    /// The histogram of commits per request. The handle is cached, because every request updates it.
    per_request: OnceLock<metrics::Histogram>,
}

impl Commits {
    pub(crate) fn new(link: Arc<LeaderLink>, deadline: Duration) -> Commits {
        Commits {
            link,
            deadline,
            large: ByteQueue::new(LARGE_IN_FLIGHT_BYTES_MAX),
            queue: Mutex::default(),
            gathered: Notify::new(),
            per_request: OnceLock::new(),
        }
    }

    /// Waits for a large commit's turn. Returns `None` at once for a small commit.
    pub(crate) async fn admit<Shown>(&self, commit: &Commit, on_wait: impl FnOnce() -> Shown) -> Option<AdmittedBytes> {
        let bytes = Some(commit.bytes()).filter(|bytes| *bytes > SHARED_BYTES_MAX)?;
        let (_shown, began) = (on_wait(), clock::now());
        let admitted = self.large.admit(bytes).await;
        metrics::histogram!("quire_client_admission_wait_seconds").record(clock::since(began).as_secs_f64());
        Some(admitted)
    }

    /// Sends a commit with the locks that its transaction holds, and returns its outcome.
    pub(crate) async fn send(self: &Arc<Self>, commit: Commit, locks: v1::CommitLocks) -> Result<Outcome, ClientError> {
        let txn_id = commit.txn_id;
        let log_id = self.link.known_log_id().await?;
        let bytes = commit.bytes();
        if bytes > COMMIT_BYTES_MAX {
            return Err(ClientError::TooLarge { what: "a transaction", bytes: bytes as u64, bytes_max: COMMIT_BYTES_MAX as u64 });
        }
        let alone = commit.writes.iter().any(|write| !write.segments.is_empty());
        let encoded = v1::Commit::from(&commit);
        drop(commit);
        let bytes = encoded.encoded_len();
        let bytes_max = MESSAGE_BYTES_MAX - OVERHEAD_BYTES;
        if bytes > bytes_max {
            return Err(ClientError::TooLarge {
                what: "what a transaction loaded and defined",
                bytes: bytes as u64,
                bytes_max: bytes_max as u64,
            });
        }
        if alone || bytes > SHARED_BYTES_MAX {
            return Box::pin(send_one(self, log_id, (encoded, locks), txn_id, None)).await;
        }
        let (answer, answered) = oneshot::channel();
        enqueue(self, log_id, QueuedCommit { commit: encoded, locks, txn_id, has_waited: false, first_sent_after: None, answer });
        // A dropped sender means that the runtime is shutting down, and the request may be in flight.
        answered.await.unwrap_or(Err(ClientError::Unknown(txn_id)))
    }
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<QueuedCommit>,
    requests: usize,
    pace: Pace,
}

/// Decides how long a group-commit request waits for more commits. A request's cost on the storage nodes hardly depends on its size.
#[derive(Debug, Default)]
struct Pace {
    /// The next request waits until so many commits are queued, for at most `delay`.
    wanted: usize,
    delay: Duration,
    /// The latencies of the fastest request and of the last one.
    latencies: Option<(Duration, Duration)>,
    /// When the last request ended, if it found the leader congested.
    congested: Option<Instant>,
}

impl Pace {
    /// Takes note of a request that carried `carried` commits and took `took`, while `queued` others arrived.
    ///
    /// Under load the next request waits for as many commits as this one carried. If two requests in a row have met a congested leader, it
    /// waits for these commits' clients in addition to the queued ones. They need about two round trips to come back.
    fn note(&mut self, carried: usize, took: Duration, queued: usize) {
        let (fastest, last) = self.latencies.unwrap_or((took, took));
        let congestion = took.min(last).saturating_sub(fastest);
        self.latencies = Some((fastest.min(took), took));
        self.congested = (congestion >= CONGESTED && carried + queued >= SIBLINGS_MIN).then(clock::now);
        (self.wanted, self.delay) = if self.congested.is_some() {
            (carried + queued, (2 * congestion).min(CONGESTED_DELAY_MAX))
        } else if carried >= SIBLINGS_MIN {
            (carried, took.min(DELAY_MAX))
        } else {
            (0, Duration::ZERO)
        };
    }

    /// Returns what snapshot requests must know, if the last request has found the leader congested.
    fn congestion(&self) -> Option<Congestion> {
        self.congested.map(|since| Congestion { since, lasts: self.delay, callers: self.wanted, snapshot_delay: DELAY_MAX })
    }

    /// Returns how long the next request waits. A queued commit keeps its locks, so transactions that wait for locks may be unable to join
    /// it. They are delayed only briefly, only if they are few, and only if the others can fill the request.
    fn delay(&self, queued: usize, contention: Option<Contention>) -> Duration {
        let wanted = self.wanted.min(SHARED_MAX);
        match contention {
            _ if queued >= wanted => Duration::ZERO,
            None => self.delay,
            Some(Contention { waiting, running }) if running >= wanted.max(RUNNING_PER_WAITER_MIN * waiting) => self.delay.min(DELAY_MAX),
            Some(_) => Duration::ZERO,
        }
    }
}

#[derive(Debug)]
struct QueuedCommit {
    commit: v1::Commit,
    locks: v1::CommitLocks,
    txn_id: TxnId,
    /// Whether backpressure has already delayed this commit.
    has_waited: bool,
    /// Set if an earlier attempt may have had an effect: an LSN that the log had reached before that attempt.
    first_sent_after: Option<Lsn>,
    /// The channel for the commit's outcome. The caller may have dropped its end.
    answer: oneshot::Sender<Result<Outcome, ClientError>>,
}

/// Queues a commit for the next request, and starts the sender task if none runs.
fn enqueue(sender: &Arc<Commits>, log_id: String, waiting: QueuedCommit) {
    let mut queue = sender.queue.lock();
    queue.waiting.push(waiting);
    if queue.waiting.len() == queue.pace.wanted.min(SHARED_MAX) {
        sender.gathered.notify_waiters();
    }
    if queue.requests < REQUESTS_MAX {
        queue.requests += 1;
        quire_kit::threads::serve("commits", send_waiting(sender.clone(), log_id));
    }
}

/// A guard of the commit sender task. If the task ends early, the guard frees its request slot, and queued commits fail with an unknown
/// outcome.
struct SenderGuard {
    sender: Arc<Commits>,
    ended: bool,
}

impl Drop for SenderGuard {
    fn drop(&mut self) {
        if !self.ended {
            let mut queue = self.sender.queue.lock();
            queue.requests -= 1;
            queue.waiting.clear();
        }
    }
}

/// Sends the queued commits, one request after another, until the queue is empty.
async fn send_waiting(sender: Arc<Commits>, log_id: String) {
    let mut sending = SenderGuard { sender: sender.clone(), ended: false };
    loop {
        gather(&sender, sender.link.locks.contention()).await;
        let waiting = {
            let mut queue = sender.queue.lock();
            if queue.waiting.is_empty() {
                // under the same lock as the check, so that a caller either is seen here or starts a task
                queue.requests -= 1;
                sending.ended = true;
                return;
            }
            let count = queue.waiting.len().min(SHARED_MAX);
            queue.waiting.drain(..count).collect::<Vec<_>>()
        };
        let (count, began) = (waiting.len(), clock::now());
        sender.per_request.get_or_init(|| metrics::histogram!("quire_client_commits_per_request")).record(count as f64);
        Box::pin(send_together(&sender, &log_id, waiting)).await;
        let queue = &mut *sender.queue.lock();
        queue.pace.note(count, clock::since(began), queue.waiting.len());
        sender.link.note_congestion(queue.pace.congestion());
    }
}

/// Waits briefly for more commits to join the next request.
async fn gather(sender: &Commits, contention: Option<Contention>) {
    let gathered = sender.gathered.notified();
    let delay = {
        let queue = sender.queue.lock();
        queue.pace.delay(queue.waiting.len(), contention)
    };
    if !delay.is_zero() {
        // The queue is sent whether or not the wait timed out.
        let _either = clock::timeout(delay, gathered).await;
    }
}

async fn send_together(sender: &Arc<Commits>, log_id: &str, waiting: Vec<QueuedCommit>) {
    let (mut commits, mut callers) = (Vec::with_capacity(waiting.len()), Vec::with_capacity(waiting.len()));
    let (mut waited, mut all_locks) = (vec![], Vec::with_capacity(waiting.len()));
    let first_sent_after = waiting.iter().filter_map(|queued| queued.first_sent_after).min();
    for (place, QueuedCommit { commit, locks, txn_id, has_waited, answer, .. }) in waiting.into_iter().enumerate() {
        commits.push(commit);
        all_locks.push(locks);
        callers.push((txn_id, answer));
        if has_waited {
            waited.push(place as u32);
        }
    }
    let (sent_after, first_sent_after) =
        (first_sent_after.unwrap_or_else(|| sender.link.snapshots.known_lsn()), first_sent_after.map(|lsn| lsn.0));
    let mut request = v1::CommitRequest {
        log_id: log_id.to_string(),
        commits,
        lets_wait: true,
        waited,
        locks: all_locks,
        first_sent_after,
        ..Default::default()
    };
    match ask(sender, &mut request, sent_after).await {
        Ok((answers, is_retry)) => {
            let first_sent_after = is_retry.then_some(sent_after);
            for (((commit, locks), (txn_id, answer)), told) in request.commits.into_iter().zip(request.locks).zip(callers).zip(answers) {
                match told {
                    Answer::Decided(outcome) => {
                        // a caller that gave up has dropped its end
                        let _gone = answer.send(Ok(outcome));
                    }
                    Answer::Waits(delay) => {
                        let waiting = QueuedCommit { commit, locks, txn_id, has_waited: true, first_sent_after, answer };
                        quire_kit::threads::serve("held up", enqueue_later(sender.clone(), log_id.to_string(), waiting, delay));
                    }
                }
            }
        }
        // A commit that storage rejects must not fail the others, so each is resent alone.
        Err(failed) if failed.kind == FailedKind::Refused && callers.len() > 1 => {
            let first_sent_after = (!failed.without_effect).then_some(sent_after);
            for (commit, (txn_id, answer)) in request.commits.into_iter().zip(request.locks).zip(callers) {
                let _gone = answer.send(send_one(sender, log_id.to_string(), commit, txn_id, first_sent_after).await);
            }
        }
        Err(failed) => {
            for (txn_id, answer) in callers {
                let _gone = answer.send(Err(error(&failed, txn_id)));
            }
        }
    }
}

async fn enqueue_later(sender: Arc<Commits>, log_id: String, waiting: QueuedCommit, delay: Duration) {
    clock::sleep(delay).await;
    enqueue(&sender, log_id, waiting);
}

/// The leader's answer for one commit: an outcome, or a delay.
#[derive(Debug)]
enum Answer {
    Decided(Outcome),
    /// The commit must be resent after this delay: its table is written faster than its rows are moved into segments and compacted, or
    /// another transaction blocks its commits. Other commits of the request are not delayed.
    Waits(Duration),
}

/// Sends one commit in a request of its own. `first_sent_after` is set if an earlier request with the commit may have had an effect.
async fn send_one(
    sender: &Commits,
    log_id: String,
    (commit, locks): (v1::Commit, v1::CommitLocks),
    txn_id: TxnId,
    first_sent_after: Option<Lsn>,
) -> Result<Outcome, ClientError> {
    // Storage applies any backpressure delay itself.
    let (commits, locks, sent_after) = (vec![commit], vec![locks], first_sent_after.unwrap_or_else(|| sender.link.snapshots.known_lsn()));
    let mut request =
        v1::CommitRequest { log_id, commits, locks, first_sent_after: first_sent_after.map(|lsn| lsn.0), ..Default::default() };
    let (answers, _) = ask(sender, &mut request, sent_after).await.map_err(|failed| error(&failed, txn_id))?;
    match answers.into_iter().next() {
        Some(Answer::Decided(outcome)) => Ok(outcome),
        Some(Answer::Waits(_)) | None => Err(ClientError::Unknown(txn_id)),
    }
}

/// Sends a commit request to the leader, with retries, and returns one answer for each commit, and whether they answer a repeated
/// request. The log had reached `sent_after` before the first attempt.
async fn ask(sender: &Commits, request: &mut v1::CommitRequest, sent_after: Lsn) -> Result<(Vec<Answer>, bool), LeaderCallError> {
    request.caller = sender.link.locks.caller();
    let basis = sender.link.snapshots.basis_for_commits().filter(|_| request.caller != 0);
    if let Some(basis) = &basis {
        (request.known_lsn, request.interest) = (basis.lsn().0, Some(sender.link.snapshots.read_tables.interest()));
    }
    let (request, mut attempts) = (&*request, 0..);
    let attempt = |node: Arc<Node>| {
        let retry =
            (attempts.next() > Some(0)).then(|| Box::new(v1::CommitRequest { first_sent_after: Some(sent_after.0), ..request.clone() }));
        async move {
            let request = retry.as_deref().unwrap_or(request);
            Ok((send(&sender.link.snapshots.watched_tables, &node, request).await?, request.first_sent_after.is_some()))
        }
    };
    let (answers, snapshot) = match sender.link.leader.call(sender.deadline, attempt).await {
        Ok(((answers, snapshot), is_retry)) => (Ok((answers, is_retry)), snapshot),
        Err(failed) => (Err(failed), None),
    };
    sender.link.snapshots.take_committed(basis.zip(snapshot));
    answers.map_err(|failed| LeaderCallError { without_effect: failed.without_effect && request.first_sent_after.is_none(), ..failed })
}

fn error(failed: &LeaderCallError, txn_id: TxnId) -> ClientError {
    let reason = failed.reason.clone();
    if !failed.without_effect {
        tracing::info!(txn = %format_args!("{:032x}", txn_id.0), reason, "no answer to a commit");
        return ClientError::Unknown(txn_id);
    }
    match failed.kind {
        FailedKind::Deadline => ClientError::Unavailable { reason },
        FailedKind::Refused if failed.not_yet => ClientError::NotYet { reason },
        FailedKind::Refused => ClientError::Refused { reason },
        FailedKind::Full => ClientError::Full { reason },
    }
}

/// Sends a commit request to a node and returns the reply. Group commits reuse one streaming call; any other request has its own call and
/// does not delay them.
async fn reply_to(node: &Node, request: &v1::CommitRequest) -> Result<v1::CommitReply, Status> {
    let is_large = request.encoded_len() > LARGE_BYTES;
    let open = |requests| async move { node.storage()?.commits(requests).await };
    if request.lets_wait
        && !is_large
        && let Some(reply) = node.commits.ask(request, open).await?
    {
        return Ok(reply);
    }
    // Small requests must not wait behind megabytes.
    let mut client = if is_large { node.storage_bulk()? } else { node.storage()? };
    Ok(Box::pin(client.commit(request.clone())).await?.into_inner())
}

async fn send(
    watched: &WatchedTables,
    node: &Node,
    request: &v1::CommitRequest,
) -> Result<(Vec<Answer>, Option<v1::SnapshotReply>), Status> {
    let asked = request.commits.len();
    let v1::CommitReply { outcomes, wait_ms, watched_tables, snapshot } = reply_to(node, request).await?;
    watched.set(watched_tables);
    if outcomes.len() != asked || (!wait_ms.is_empty() && wait_ms.len() != asked) {
        return Err(Status::data_loss("a commit without an outcome"));
    }
    let waits = wait_ms.into_iter().chain(std::iter::repeat(0));
    let answer = |(outcome, wait_ms): (v1::Outcome, u32)| match wait_ms {
        0 => Outcome::try_from(outcome).map(Answer::Decided),
        _ => Ok(Answer::Waits(Duration::from_millis(wait_ms.into()))),
    };
    let answers = outcomes.into_iter().zip(waits).map(answer).collect::<Result<_, _>>();
    Ok((answers.map_err(|e| Status::data_loss(format!("malformed outcome: {e}")))?, snapshot))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds for which so many queued commits wait, after requests of (commits, milliseconds, commits queued meanwhile).
    fn delay(requests: &[(usize, u64, usize)], queued: usize) -> u128 {
        let mut pace = Pace::default();
        requests.iter().for_each(|&(carried, ms, queued)| pace.note(carried, Duration::from_millis(ms), queued));
        pace.delay(queued, None).as_millis()
    }

    #[test]
    fn only_few_lock_waiters_are_delayed() {
        let pace = Pace { wanted: 8, delay: CONGESTED_DELAY_MAX, ..Pace::default() };
        let delay = |waiting, running| pace.delay(4, Some(Contention { waiting, running }));
        assert_eq!(delay(6, 26), DELAY_MAX);
        assert_eq!(delay(20, 12), Duration::ZERO, "a hot row");
        assert_eq!(delay(1, 7), Duration::ZERO, "the others cannot fill the request");
    }

    #[test]
    fn a_request_waits_for_as_many_as_the_last_one_carried() {
        assert_eq!(delay(&[], 0), 0);
        assert_eq!(delay(&[(SIBLINGS_MIN - 1, 1, 1)], 1), 0, "few clients");
        assert_eq!(delay(&[(20, 1, 5)], 5), 1);
        assert_eq!(delay(&[(20, 1, 5)], 20), 0, "they are here");
    }

    #[test]
    fn only_a_congested_leader_is_worth_a_longer_wait() {
        assert_eq!(delay(&[(20, 30, 5); 3], 5), DELAY_MAX.as_millis(), "a distant leader");
        assert_eq!(delay(&[(20, 1, 5), (20, 500, 5)], 5), DELAY_MAX.as_millis(), "one slow answer");
        let congested = [(4, 1, 0), (4, 31, 4), (4, 40, 4)];
        assert_eq!([4, 7, 8].map(|queued| delay(&congested, queued)), [60, 60, 0]);
        assert_eq!(delay(&[(1, 1, 0), (1, 900, 0), (1, 900, 0)], 1), 0, "a single client");
        assert_eq!(delay(&[(4, 1, 0), (4, 900, 4), (4, 900, 4)], 4), CONGESTED_DELAY_MAX.as_millis());
    }
}
