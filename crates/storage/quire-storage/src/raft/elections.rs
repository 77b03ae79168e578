//! When a follower may vote, and when it asks for votes.
//!
//! With each answer to the leader, a follower promises to vote for no other node for a while. The leader relies on that promise to serve
//! reads without a round trip. openraft has such a lease too, but a leader of openraft also refuses writes once it has run out, so a short
//! lease would stop all commits on a slow link. openraft's lease therefore stays long, and this module ends it early.
//!
//! Silence counts only while this process runs: a follower that was stopped or starved does not blame the leader.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use parking_lot::Mutex;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_log::Level;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tonic::Status;

use super::Raft;
use super::agreed::SharedLogStatus;
use super::rejoin_guard::RejoinGate;

/// The interval between the leader's heartbeats.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);
/// openraft's lease. A leader takes no commits after this long without answers from a majority. Below feature level 10 this is also the
/// followers' promise, since a leader of an earlier version relies on all of it.
pub(crate) const RAFT_LEASE: Duration = Duration::from_secs(1);
/// How long a follower votes for no other node after it has heard from the leader.
pub(crate) const PROMISE: Duration = Duration::from_millis(500);
/// The maximum age of the leader's last message acknowledged by a majority when a read or a [lease](crate::leader_lease) relies on it.
pub(crate) const LEASED_ANSWER_AGE_MAX: Duration = Duration::from_millis(400);
/// The time between the campaigns of followers of neighbouring ranks. An election takes less, so they do not split the votes.
const RANK_STEP: Duration = Duration::from_millis(60);
/// The time after which an election that has given no leader counts as failed, so that the next node campaigns.
const ELECTION_MAX: Duration = Duration::from_millis(200);
/// The intervals between checks of the leader's silence: while it is no longer than usual, and afterwards.
const LOOK_INTERVAL: Duration = HEARTBEAT;
const SILENT_LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// This node's promise to the leader.
pub(crate) struct Promise {
    raft: Raft,
    agreed: SharedLogStatus,
    /// The leader's silence; `None` if this node has never answered a leader.
    silence: Mutex<Option<Silence>>,
    /// Held for reading while a leader's message is handled, and for writing while a vote is, so that no promise is made during a vote.
    turn: RwLock<()>,
}

#[derive(Clone, Copy)]
struct Silence {
    since: Instant,
    /// How long this process has certainly run since then.
    awake: Duration,
}

/// A guard under which a message of the leader is handled.
pub(crate) struct Hearing<'a> {
    promise: &'a Promise,
    _turn: RwLockReadGuard<'a, ()>,
}

impl Hearing<'_> {
    /// Renews the promise. Must be called before the leader gets an answer that accepts it as the leader.
    pub(crate) fn renew(self) {
        *self.promise.silence.lock() = Some(Silence { since: clock::now(), awake: Duration::ZERO });
    }
}

impl Promise {
    /// Creates the promise of a node that has just started. With `may_have_promised`, the node's last process may have answered a leader a
    /// moment ago. openraft's lease does not protect that leader, since [`Promise::end_raft_lease`] ends it.
    pub(crate) fn new(raft: Raft, agreed: SharedLogStatus, may_have_promised: bool) -> Promise {
        let silence = may_have_promised.then(|| Silence { since: clock::now(), awake: Duration::ZERO });
        Promise { raft, agreed, silence: Mutex::new(silence), turn: RwLock::new(()) }
    }

    /// Returns when this node last heard from a leader, or may have.
    pub(crate) fn last_heard(&self) -> Option<Instant> {
        self.silence.lock().map(|silence| silence.since)
    }

    /// Waits until no vote is being handled, and keeps votes out while the returned guard lives.
    pub(crate) async fn hear(&self) -> Hearing<'_> {
        Hearing { promise: self, _turn: self.turn.read().await }
    }

    fn is_short(&self) -> bool {
        self.agreed.level() >= Level::TENTH
    }

    /// Returns how long ago the promise ended; `None` while it holds.
    fn over_for(&self) -> Option<Duration> {
        let awake = self.silence.lock().map_or(Duration::MAX, |silence| silence.awake);
        awake.checked_sub(if self.is_short() { PROMISE } else { RAFT_LEASE })
    }

    /// Checks that this node may vote, and keeps the leader's messages out while the returned guard lives.
    pub(crate) async fn admit_vote(&self) -> Result<RwLockWriteGuard<'_, ()>, Status> {
        let promised = || Status::unavailable("this node has heard from the leader a moment ago");
        self.over_for().ok_or_else(promised)?;
        let turn = self.turn.write().await;
        self.over_for().ok_or_else(promised)?;
        self.end_raft_lease().await?;
        Ok(turn)
    }

    /// Ends openraft's lease of the present leader, by a transfer of the leadership to that same leader. From then on only this promise
    /// protects that leader's reads, so this is done only at a level at which no leader relies on more.
    async fn end_raft_lease(&self) -> Result<(), Status> {
        let vote = self.raft.metrics().borrow_watched().vote;
        let leader = vote.leader_id.node_id;
        if self.is_short() && vote.committed && leader != *self.raft.node_id() {
            let ended = self.raft.handle_transfer_leader(TransferLeaderRequest::new(vote, leader, None)).await;
            ended.map_err(|fatal| Status::unavailable(fatal.to_string()))?.map_err(|error| Status::unavailable(error.to_string()))?;
        }
        Ok(())
    }

    /// Adds the time since `looked` to the silence. A look that comes much later than `interval` counts for little more than that.
    fn count(&self, looked: Instant, interval: Duration) -> Duration {
        let mut silence = self.silence.lock();
        let Some(silence) = silence.as_mut() else { return Duration::ZERO };
        silence.awake += clock::since(looked.max(silence.since)).min(2 * interval);
        silence.awake
    }

    /// Returns this node's place among the voters that could succeed the leader or the last candidate, and their number.
    fn rank(&self) -> Option<(u32, u32)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.vote.leader_id.node_id;
        let successors: Vec<u64> = metrics.membership_config.voter_ids().filter(|id| *id != leader).collect();
        let rank = successors.iter().position(|id| *id == metrics.id)?;
        Some((rank as u32, successors.len() as u32))
    }

    /// Asks the others whether they would vote for this node, and starts an election if a majority would.
    async fn campaign(&self) -> Result<(), Status> {
        let _turn = self.admit_vote().await?;
        self.raft.trigger().elect(true).await.map_err(|fatal| Status::unavailable(fatal.to_string()))
    }
}

/// Measures the leader's silence, and campaigns by rank once the promise has ended. If no leader is elected within openraft's lease,
/// openraft's own timer takes over, whose longer and random timeouts suit slow links.
pub(crate) async fn run(promise: Arc<Promise>, gate: RejoinGate, shutdown: Shutdown) {
    let (started, mut interval, mut campaigns) = (clock::now(), LOOK_INTERVAL, 0);
    let (mut vote, mut voted_at) = (promise.raft.metrics().borrow_watched().vote, started);
    loop {
        let looked = clock::now();
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(interval) => {}
        }
        let awake = promise.count(looked, interval);
        interval = if (2 * HEARTBEAT..2 * RAFT_LEASE).contains(&awake) { SILENT_LOOK_INTERVAL } else { LOOK_INTERVAL };
        // After a start, openraft's timer would let this node vote for itself while the promise holds.
        let is_starting = clock::since(started) < RAFT_LEASE && promise.over_for().is_none();
        let is_only_voter = promise.raft.metrics().borrow_watched().membership_config.voter_ids().eq([*promise.raft.node_id()]);
        promise.raft.runtime_config().elect(gate.is_member() && (is_only_voter || !is_starting));
        let last_vote = std::mem::replace(&mut vote, promise.raft.metrics().borrow_watched().vote);
        voted_at = if vote == last_vote { voted_at } else { clock::now() };
        let Some(over_for) = promise.over_for().filter(|over_for| *over_for < RAFT_LEASE) else {
            campaigns = 0;
            continue;
        };
        let Some((rank, successors)) = promise.rank().filter(|_| promise.is_short() && gate.is_member()) else { continue };
        if over_for >= RANK_STEP * (rank + campaigns * successors) {
            campaigns += 1;
            let is_electing = !vote.committed && clock::since(voted_at) < ELECTION_MAX;
            if !is_electing && let Err(status) = promise.campaign().await {
                tracing::debug!(reason = status.message(), "this node does not ask for votes");
            }
        }
    }
}
