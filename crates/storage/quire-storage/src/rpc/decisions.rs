//! Proposes each commit only once: a retry of a commit in flight gets the outcome of the first proposal.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use quire_kit::{clock, task};
use quire_objects::{ObjectError, Objects};
use quire_types::{Commit, LogEntry, Outcome, SegmentMeta, TxnId};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, Semaphore};
use tonic::Status;

use super::admission::Admission;
use super::locks::CommitGuard;
use super::propose_status;
use super::store_outage::unless_down;
use crate::raft::Leadership;
use crate::replica::Replica;

/// The maximum number of proposals in flight. Further proposals wait, bounded by their callers' deadlines.
const PROPOSALS_MAX: usize = 1024;
/// The commit size from which the log is first asked for an existing outcome, since an earlier leader may have proposed the commit.
const ASKED_FIRST_BYTES: usize = 1 << 20;

/// A shared future for the outcomes of commits that were proposed together.
type Decision = Shared<BoxFuture<'static, Result<Arc<[Outcome]>, Status>>>;

/// Proposes commits to the log, and deduplicates retries of commits in flight.
pub(crate) struct Decisions {
    replica: Arc<Replica>,
    proposals: Semaphore,
    admission: Admission,
    objects: Objects,
    /// A lock held for reading while a commit references uploaded segments, so that garbage collection does not delete them as orphans.
    uploads: Arc<RwLock<()>>,
    /// The commits in flight by transaction id, each with its proposal and its position in that proposal.
    under_way: Mutex<HashMap<TxnId, (Decision, usize)>>,
    committed_bytes: metrics::Counter,
}

/// A guard that removes commits from the in-flight map when their proposal ends, even on failure.
struct InFlightGuard {
    decisions: Arc<Decisions>,
    ids: Vec<TxnId>,
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        let mut under_way = self.decisions.under_way.lock();
        for id in &self.ids {
            under_way.remove(id);
        }
    }
}

impl Decisions {
    pub(crate) fn new(replica: Arc<Replica>, objects: Objects, uploads: Arc<RwLock<()>>) -> Arc<Decisions> {
        Arc::new(Decisions {
            replica,
            proposals: Semaphore::new(PROPOSALS_MAX),
            admission: Admission::new(),
            objects,
            uploads,
            under_way: Mutex::default(),
            committed_bytes: metrics::counter!("quire_storage_committed_bytes_total"),
        })
    }

    /// Returns the outcome of each commit. Commits not yet in flight are proposed together after `delay`. Their locks are held until they
    /// are decided. Nothing is proposed after the end of `leadership`, under which the locks were checked.
    pub(crate) async fn decide(
        self: &Arc<Self>,
        leadership: Leadership,
        commits: Vec<(Commit, Option<CommitGuard>)>,
        delay: Duration,
    ) -> Result<Vec<Outcome>, Status> {
        let mut outcomes = Vec::with_capacity(commits.len());
        for (decision, place) in self.begin(leadership, commits, delay) {
            let decided = decision.await?;
            outcomes.push(decided.get(place).cloned().ok_or_else(|| Status::unavailable("the log gave no outcome"))?);
        }
        Ok(outcomes)
    }

    fn begin(
        self: &Arc<Self>,
        leadership: Leadership,
        commits: Vec<(Commit, Option<CommitGuard>)>,
        delay: Duration,
    ) -> Vec<(Decision, usize)> {
        let mut under_way = self.under_way.lock();
        let known: Vec<Option<(Decision, usize)>> = commits.iter().map(|(commit, _)| under_way.get(&commit.txn_id).cloned()).collect();
        let (new, locks): (Vec<_>, Vec<_>) =
            commits.into_iter().zip(&known).filter(|(_, known)| known.is_none()).map(|(commit, _)| commit).unzip();
        if new.is_empty() {
            return known.into_iter().flatten().collect();
        }
        let ids: Vec<TxnId> = new.iter().map(|commit| commit.txn_id).collect();
        let (this, ends) = (self.clone(), InFlightGuard { decisions: self.clone(), ids: ids.clone() });
        let decision = async move {
            let _ends = ends;
            let outcomes = this.propose(leadership, new, delay).await?;
            locks
                .into_iter()
                .zip(&outcomes)
                .filter_map(|(locks, outcome)| Some((locks?, outcome)))
                .for_each(|(locks, outcome)| locks.end(outcome));
            Ok(Arc::from(outcomes))
        };
        let decision: Decision = decision.boxed().shared();
        for (place, id) in ids.into_iter().enumerate() {
            under_way.insert(id, (decision.clone(), place));
        }
        drop(under_way);
        // Run in a separate task, which continues if the caller disconnects and retries.
        task::spawn("decide", decision.clone());
        let mut places = 0..;
        known.into_iter().map(|known| known.unwrap_or_else(|| (decision.clone(), places.next().unwrap_or_default()))).collect()
    }

    async fn propose(&self, leadership: Leadership, commits: Vec<Commit>, delay: Duration) -> Result<Vec<Outcome>, Status> {
        if !delay.is_zero() {
            clock::sleep(delay).await;
        }
        if let [commit] = commits.as_slice()
            && commit.bytes() >= ASKED_FIRST_BYTES
        {
            self.replica.linearize().await.map_err(propose_status)?;
            if let Some(outcome) = self.replica.outcome(commit.txn_id).await.map_err(propose_status)? {
                return Ok(vec![outcome]);
            }
        }
        let turn = self.admission.admit(&commits).await;
        let _kept = self.keep_uploads(&commits).await?;
        let _permit = self.proposals.acquire().await.map_err(|_| Status::unavailable("shutting down"))?;
        if self.replica.leadership() != Some(leadership) {
            return Err(Status::unavailable("this node's lead has ended"));
        }
        let brought: Vec<u64> = commits.iter().map(Commit::written_bytes).collect();
        let entries: Vec<LogEntry> = commits.into_iter().map(LogEntry::Commit).collect();
        let outcomes = self.replica.propose_all(&entries).await.map_err(propose_status)?;
        if let Some(turn) = turn {
            turn.end();
        }
        let committed = outcomes.iter().zip(brought).filter(|(outcome, _)| outcome.committed().is_some());
        self.committed_bytes.increment(committed.map(|(_, bytes)| bytes).sum());
        Ok(outcomes)
    }

    /// Checks that the commits' uploaded segments exist, and returns a guard that protects them from garbage collection. A transaction may
    /// have uploaded them so long ago that they were deleted as orphans.
    async fn keep_uploads(&self, commits: &[Commit]) -> Result<Option<OwnedRwLockReadGuard<()>>, Status> {
        let segments = commits.iter().flat_map(|commit| &commit.writes).flat_map(|w| &w.segments);
        let keys: Vec<String> = segments.map(|s| SegmentMeta::object_key(s.table, s.id, s.term)).collect();
        if keys.is_empty() {
            return Ok(None);
        }
        let kept = self.uploads.clone().read_owned().await;
        let heads = keys.into_iter().map(|key| {
            let objects = self.objects.clone();
            async move { objects.head(&key).await }
        });
        match unless_down(&self.objects, futures::future::try_join_all(heads)).await? {
            Ok(_) => Ok(Some(kept)),
            Err(ObjectError::NotFound { key }) => Err(Status::invalid_argument(format!(
                "uploaded rows are gone ({key}): the transaction was open for longer than such rows are kept"
            ))),
            Err(error) => Err(Status::unavailable(format!("cannot look for uploaded rows: {error}"))),
        }
    }
}
