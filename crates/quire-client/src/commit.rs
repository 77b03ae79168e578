//! Sends commits to the leader, and retries them until there is an answer. Concurrent commits share a request, and thus a log entry, a
//! flush and a round trip between storage nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use quire_kit::clock;
use quire_proto::v1;
use quire_types::{COMMIT_BYTES_MAX, CatalogChange, Commit, Lsn, Outcome, TxnId};
use tokio::sync::{Notify, oneshot};
use tonic::Status;

use crate::client::{Inner, StorageClient};
use crate::error::ClientError;
use crate::leader::{FailedKind, LeaderCallError};
use crate::node::{MESSAGE_BYTES_MAX, Node};
use crate::transaction_locks::TransactionLocks;

/// The bytes reserved in a commit message for gRPC framing and the request's own fields.
const OVERHEAD_BYTES: usize = 1 << 10;
/// The size above which a commit is sent in its own request, so that others do not wait for its bytes.
const SHARED_BYTES_MAX: usize = 64 << 10;
/// The size above which a commit request uses the bulk connection for pages and uploads.
const LARGE_BYTES: usize = 1 << 20;
/// The most commits in one group-commit request to the leader.
const SHARED_MAX: usize = 256;
/// The most group-commit requests in flight. Meanwhile commits queue for the next: the fewer requests, the more commits share a flush and a
/// round trip.
const REQUESTS_MAX: usize = 1;
/// The fewest commits that the last request must have carried for the next to wait for more (PostgreSQL's `commit_siblings`).
const SIBLINGS_MIN: usize = 4;
/// The longest that a request waits for more commits (PostgreSQL's `commit_delay`).
const DELAY_MAX: Duration = Duration::from_millis(2);

/// Commits that wait to be sent.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    queue: Mutex<Queue>,
    /// Notified when as many commits are queued as the last group-commit request carried.
    gathered: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<QueuedCommit>,
    requests: usize,
    /// The number of commits in the last group-commit request, and its latency.
    last: (usize, Duration),
}

impl Queue {
    /// Returns how long the next request waits for more commits. A request's cost on the storage nodes hardly depends on its size, so under
    /// load it waits for as many commits as the last request carried, for at most that request's latency.
    fn delay(&self) -> Duration {
        let (siblings, took) = self.last;
        if siblings < SIBLINGS_MIN || self.waiting.len() >= siblings { Duration::ZERO } else { took.min(DELAY_MAX) }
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

impl StorageClient {
    /// Commits a transaction and returns its outcome.
    ///
    /// The outcome is durable on a majority. After a timeout the error is [`ClientError::Unknown`], and a retry with the same `txn_id`
    /// returns the real outcome. Any other error means that nothing happened.
    pub async fn commit(&self, commit: Commit) -> Result<Outcome, ClientError> {
        self.commit_holding(commit, None).await
    }

    /// Commits a transaction that may hold locks. If it commits, the locks are released by the time this returns.
    pub async fn commit_holding(&self, commit: Commit, locks: Option<&TransactionLocks>) -> Result<Outcome, ClientError> {
        let moves_only = |change: &CatalogChange| matches!(change, CatalogChange::MoveSequence { .. });
        let defines = !commit.catalog.iter().all(moves_only) || commit.writes.iter().any(|write| write.truncate);
        let held = locks.map(|locks| locks.for_commit(commit.txn_id)).unwrap_or_default();
        let outcome = self.send_commit(commit, held).await;
        if let (Ok(Outcome::Committed(_)), Some(locks)) = (&outcome, locks) {
            locks.committed();
        }
        if defines || matches!(outcome, Err(ClientError::Refused { .. })) {
            self.outdate_view();
        }
        outcome
    }

    async fn send_commit(&self, commit: Commit, locks: v1::CommitLocks) -> Result<Outcome, ClientError> {
        let txn_id = commit.txn_id;
        let log_id = self.known_log_id().await?;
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
            return Box::pin(send_one(&self.inner, log_id, (encoded, locks), txn_id, None)).await;
        }
        let (answer, answered) = oneshot::channel();
        enqueue(&self.inner, log_id, QueuedCommit { commit: encoded, locks, txn_id, has_waited: false, first_sent_after: None, answer });
        // A dropped sender means that the runtime is shutting down, and the request may be in flight.
        answered.await.unwrap_or(Err(ClientError::Unknown(txn_id)))
    }
}

/// Queues a commit for the next request, and starts the sender task if none runs.
fn enqueue(inner: &Arc<Inner>, log_id: String, waiting: QueuedCommit) {
    let mut queue = inner.commits.queue.lock();
    queue.waiting.push(waiting);
    if queue.waiting.len() == queue.last.0 {
        inner.commits.gathered.notify_waiters();
    }
    if queue.requests < REQUESTS_MAX {
        queue.requests += 1;
        quire_kit::threads::serve("commits", send_waiting(inner.clone(), log_id));
    }
}

/// A guard of the commit sender task. If the task ends early, the guard frees its request slot, and queued commits fail with an unknown
/// outcome.
struct SenderGuard {
    inner: Arc<Inner>,
    ended: bool,
}

impl Drop for SenderGuard {
    fn drop(&mut self) {
        if !self.ended {
            let mut queue = self.inner.commits.queue.lock();
            queue.requests -= 1;
            queue.waiting.clear();
        }
    }
}

/// Sends the queued commits, one request after another, until the queue is empty.
async fn send_waiting(inner: Arc<Inner>, log_id: String) {
    let mut sending = SenderGuard { inner: inner.clone(), ended: false };
    loop {
        // Do not delay while transactions wait for locks: a queued commit keeps its locks, so they could not join it.
        if !inner.locks.has_waiters() {
            gather(&inner.commits).await;
        }
        let waiting = {
            let mut queue = inner.commits.queue.lock();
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
        metrics::histogram!("quire_client_commits_per_request").record(count as f64);
        Box::pin(send_together(&inner, &log_id, waiting)).await;
        inner.commits.queue.lock().last = (count, clock::since(began));
    }
}

/// Waits briefly for more commits to join the next request.
async fn gather(commits: &Commits) {
    let gathered = commits.gathered.notified();
    let delay = commits.queue.lock().delay();
    if !delay.is_zero() {
        // The queue is sent whether or not the wait timed out.
        let _either = clock::timeout(delay, gathered).await;
    }
}

async fn send_together(inner: &Arc<Inner>, log_id: &str, waiting: Vec<QueuedCommit>) {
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
        (first_sent_after.unwrap_or_else(|| inner.snapshots.known_lsn()), first_sent_after.map(|lsn| lsn.0));
    let request = v1::CommitRequest { log_id: log_id.to_string(), commits, lets_wait: true, waited, locks: all_locks, first_sent_after };
    match ask(inner, &request, sent_after).await {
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
                        quire_kit::threads::serve("held up", enqueue_later(inner.clone(), log_id.to_string(), waiting, delay));
                    }
                }
            }
        }
        // A commit that storage rejects must not fail the others, so each is resent alone.
        Err(failed) if failed.kind == FailedKind::Refused && callers.len() > 1 => {
            let first_sent_after = (!failed.without_effect).then_some(sent_after);
            for (commit, (txn_id, answer)) in request.commits.into_iter().zip(request.locks).zip(callers) {
                let _gone = answer.send(send_one(inner, log_id.to_string(), commit, txn_id, first_sent_after).await);
            }
        }
        Err(failed) => {
            for (txn_id, answer) in callers {
                let _gone = answer.send(Err(error(&failed, txn_id)));
            }
        }
    }
}

async fn enqueue_later(inner: Arc<Inner>, log_id: String, waiting: QueuedCommit, delay: Duration) {
    clock::sleep(delay).await;
    enqueue(&inner, log_id, waiting);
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
    inner: &Inner,
    log_id: String,
    (commit, locks): (v1::Commit, v1::CommitLocks),
    txn_id: TxnId,
    first_sent_after: Option<Lsn>,
) -> Result<Outcome, ClientError> {
    // Storage applies any backpressure delay itself.
    let (commits, locks, sent_after) = (vec![commit], vec![locks], first_sent_after.unwrap_or_else(|| inner.snapshots.known_lsn()));
    let request = v1::CommitRequest { log_id, commits, locks, first_sent_after: first_sent_after.map(|lsn| lsn.0), ..Default::default() };
    let (answers, _) = ask(inner, &request, sent_after).await.map_err(|failed| error(&failed, txn_id))?;
    match answers.into_iter().next() {
        Some(Answer::Decided(outcome)) => Ok(outcome),
        Some(Answer::Waits(_)) | None => Err(ClientError::Unknown(txn_id)),
    }
}

/// Sends a commit request to the leader, with retries, and returns one answer for each commit, and whether they answer a repeated
/// request. The log had reached `sent_after` before the first attempt.
async fn ask(inner: &Inner, request: &v1::CommitRequest, sent_after: Lsn) -> Result<(Vec<Answer>, bool), LeaderCallError> {
    let mut attempts = 0..;
    let attempt = |node: Arc<Node>| {
        let retry =
            (attempts.next() > Some(0)).then(|| Box::new(v1::CommitRequest { first_sent_after: Some(sent_after.0), ..request.clone() }));
        async move {
            let request = retry.as_deref().unwrap_or(request);
            Ok((send(inner, &node, request).await?, request.first_sent_after.is_some()))
        }
    };
    let answers = inner.leader.call(inner.deadlines.commit, attempt).await;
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

impl StorageClient {
    async fn known_log_id(&self) -> Result<String, ClientError> {
        if let Some(log_id) = self.log_id() {
            return Ok(log_id);
        }
        Box::pin(self.snapshot()).await?;
        Ok(self.log_id().unwrap_or_default())
    }

    /// Looks up a transaction's outcome in the log. Returns `None` if the log has not seen the transaction or no longer remembers it.
    pub async fn transaction_outcome(&self, txn_id: TxnId) -> Result<Option<Outcome>, ClientError> {
        let txn_id = Bytes::copy_from_slice(&txn_id.0.to_be_bytes());
        let request = v1::TransactionOutcomeRequest { log_id: self.known_log_id().await?, txn_id };
        let attempt = |node: Arc<Node>| {
            let request = request.clone();
            async move {
                let reply = node.storage()?.transaction_outcome(request).await?.into_inner();
                let outcome = reply.outcome.map(Outcome::try_from).transpose();
                outcome.map_err(|e| Status::data_loss(format!("malformed outcome: {e}")))
            }
        };
        let answer = self.inner.leader.call(self.inner.deadlines.snapshot, attempt).await;
        answer.map_err(|failed| match failed.kind {
            FailedKind::Refused => ClientError::Refused { reason: failed.reason },
            FailedKind::Deadline | FailedKind::Full => ClientError::Unavailable { reason: failed.reason },
        })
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

async fn send(inner: &Inner, node: &Node, request: &v1::CommitRequest) -> Result<Vec<Answer>, Status> {
    let asked = request.commits.len();
    let v1::CommitReply { outcomes, wait_ms, watched_tables } = reply_to(node, request).await?;
    inner.watched_tables.set(watched_tables);
    if outcomes.len() != asked || (!wait_ms.is_empty() && wait_ms.len() != asked) {
        return Err(Status::data_loss("a commit without an outcome"));
    }
    let waits = wait_ms.into_iter().chain(std::iter::repeat(0));
    let answer = |(outcome, wait_ms): (v1::Outcome, u32)| match wait_ms {
        0 => Outcome::try_from(outcome).map(Answer::Decided),
        _ => Ok(Answer::Waits(Duration::from_millis(wait_ms.into()))),
    };
    let answers = outcomes.into_iter().zip(waits).map(answer).collect::<Result<_, _>>();
    answers.map_err(|e| Status::data_loss(format!("malformed outcome: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_waits_for_as_many_as_the_last_one_carried() {
        let ms = Duration::from_millis;
        let queue = |last, waiting: usize| {
            let one = || QueuedCommit {
                commit: v1::Commit::default(),
                locks: v1::CommitLocks::default(),
                txn_id: TxnId(0),
                has_waited: false,
                first_sent_after: None,
                answer: oneshot::channel().0,
            };
            Queue { last, waiting: std::iter::repeat_with(one).take(waiting).collect(), requests: 0 }
        };
        assert_eq!(Queue::default().delay(), ms(0));
        assert_eq!(queue((SIBLINGS_MIN - 1, ms(1)), 1).delay(), ms(0), "few clients");
        assert_eq!(queue((20, ms(1)), 5).delay(), ms(1));
        assert_eq!(queue((20, ms(100)), 5).delay(), DELAY_MAX, "a slow answer");
        assert_eq!(queue((20, ms(1)), 20).delay(), ms(0), "they are here");
    }
}
