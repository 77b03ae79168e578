//! Finds the leader, and retries a call until it answers or the deadline passes.
//!
//! A slow leader is not asked a second time, because it may be executing the request. A call moves on when another node
//! [announces](crate::leader_link::leader_watch) that it leads, since the leader may hang or be cut off.

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quire_kit::{Backoff, clock};
use quire_proto::v1;
use tokio::sync::Notify;
use tonic::{Code, Status};

use crate::error::{RetryVerdict, is_store_down, never_sent, reason};
use crate::group::node::Node;
use crate::group::nodes::Nodes;

/// The most leader hints followed in a row before backing off. Nodes that disagree about the leader can send a caller in circles.
const HINTS_FOLLOWED_MAX: u32 = 3;
/// The initial backoff between attempts to reach the leader. The announcement of a new leader ends a backoff.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(300);
/// How long the leader may be silent before the other nodes are asked whether one of them leads.
const SILENCE: Duration = Duration::from_millis(700);
/// The interval between two polls of the other nodes for a new leader.
const ASK_INTERVAL: Duration = Duration::from_millis(250);
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// Tracks which storage node is believed to be the leader, and routes calls to it.
#[derive(Debug)]
pub(crate) struct Leader {
    nodes: Arc<Nodes>,
    believed: Mutex<PresumedLeader>,
    announced: Notify,
}

/// One node's time as the leader. Later leaderships are greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Leadership {
    term: u64,
    node: u64,
}

impl From<v1::Leadership> for Leadership {
    fn from(v1::Leadership { term, node }: v1::Leadership) -> Leadership {
        Leadership { term, node }
    }
}

impl From<Leadership> for v1::Leadership {
    fn from(Leadership { term, node }: Leadership) -> v1::Leadership {
        v1::Leadership { term, node }
    }
}

#[derive(Debug)]
struct PresumedLeader {
    node: Option<Arc<Node>>,
    /// The index of the member to try next when the presumed leader fails.
    next: usize,
    /// A leader at an address that is not among the known members, because it is new or advertises another address.
    other: Option<Arc<Node>>,
    /// The latest leadership that a node has announced.
    leadership: Leadership,
}

/// The failure of a call to the leader, after all retries.
#[derive(Debug)]
pub(crate) struct LeaderCallError {
    /// The error message of the last attempt.
    pub(crate) reason: String,
    /// Whether it is certain that no attempt of the failed call to the leader has taken effect.
    pub(crate) without_effect: bool,
    pub(crate) kind: FailedKind,
    /// Whether the call was rejected because some storage node runs an earlier version.
    pub(crate) not_yet: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FailedKind {
    /// The deadline of a call to the leader passed.
    Deadline,
    /// The request was rejected, and no other node would accept it.
    Refused,
    /// Storage was still out of space when the deadline passed.
    Full,
}

impl Leader {
    pub(crate) fn new(nodes: Arc<Nodes>) -> Leader {
        // A node that has never had to repeat a call shows a zero.
        metrics::counter!("quire_client_leader_retries_total").increment(0);
        let belief = PresumedLeader { node: nodes.configured().first().cloned(), next: 1, other: None, leadership: Leadership::default() };
        Leader { nodes, believed: Mutex::new(belief), announced: Notify::new() }
    }

    /// Returns the nodes among which the leader is sought.
    pub(crate) fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// The node believed to lead; `None` when no address is configured.
    pub(crate) fn believed(&self) -> Option<Arc<Node>> {
        self.believed.lock().node.clone()
    }

    /// Moves on to the next member as presumed leader after `from` failed, unless another caller already has.
    fn rotate(&self, from: &Arc<Node>) {
        let candidates = self.nodes.candidates();
        let mut belief = self.believed.lock();
        if belief.node.as_ref().is_some_and(|node| Arc::ptr_eq(node, from)) && !candidates.is_empty() {
            let next = belief.next % candidates.len();
            belief.node = Some(candidates[next].clone());
            belief.next = next + 1;
        }
    }

    /// Adopts the hint from node `from` that the node at `address` is the leader.
    fn follow(&self, from: &Arc<Node>, address: &str) {
        let members = self.nodes.members();
        let mut belief = self.believed.lock();
        if !belief.node.as_ref().is_some_and(|node| Arc::ptr_eq(node, from)) {
            return;
        }
        if let Some(node) = members.iter().map(|member| &member.node).find(|n| n.address() == address) {
            belief.node = Some(node.clone());
            return;
        }
        let other = match &belief.other {
            Some(other) if other.address() == address => other.clone(),
            _ => Arc::new(from.beside(address)),
        };
        belief.other = Some(other.clone());
        belief.node = Some(other);
    }

    /// Records that `node` has said that it leads, unless a later leadership is known.
    pub(crate) fn announce(&self, node: &Arc<Node>, leadership: Leadership) {
        let mut belief = self.believed.lock();
        if leadership >= belief.leadership {
            (belief.node, belief.leadership) = (Some(node.clone()), leadership);
            self.announced.notify_waiters();
        }
    }

    /// Returns the latest leadership that a node has announced.
    pub(crate) fn leadership(&self) -> Leadership {
        self.believed.lock().leadership
    }

    /// Waits until a later leadership than `known` has been announced.
    pub(crate) async fn later_than(&self, known: Leadership) {
        loop {
            let announced = self.announced.notified();
            if self.leadership() > known {
                return;
            }
            announced.await;
        }
    }

    /// Waits until a node other than `silent` has announced that it leads.
    async fn replaced(&self, silent: &Arc<Node>) {
        loop {
            self.announced.notified().await;
            if self.believed().is_some_and(|node| !Arc::ptr_eq(&node, silent)) {
                return;
            }
        }
    }

    /// Asks the other nodes again and again whether one of them leads, for nodes that announce nothing by themselves.
    pub(crate) async fn ask_others(&self, silent: &Arc<Node>) -> Infallible {
        clock::sleep(SILENCE).await;
        loop {
            let candidates = self.nodes.candidates();
            let others = candidates.iter().filter(|node| !Arc::ptr_eq(node, silent));
            let mut answers: FuturesUnordered<_> = others.map(|node| async move { (node, leadership_of(node).await) }).collect();
            while let Some((node, leadership)) = answers.next().await {
                leadership.into_iter().for_each(|leadership| self.announce(node, leadership));
            }
            clock::sleep(ASK_INTERVAL).await;
        }
    }

    /// Calls `attempt` on the current leader, and retries until it succeeds, is rejected, or `deadline` passes.
    pub(crate) async fn call<T, F, Fut>(&self, deadline: Duration, mut attempt: F) -> Result<T, LeaderCallError>
    where
        F: FnMut(Arc<Node>) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let end = clock::now() + deadline;
        let mut backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let mut hints_followed = 0;
        let mut failed = LeaderCallError { reason: String::new(), without_effect: true, kind: FailedKind::Deadline, not_yet: false };
        loop {
            let known = self.leadership();
            let Some(node) = self.believed() else {
                failed.reason = "no storage address is configured".to_string();
                return Err(failed);
            };
            let left = end.saturating_duration_since(clock::now());
            if left.is_zero() {
                failed.reason = format!("no answer within {} s (last: {})", deadline.as_secs(), failed.reason);
                return Err(failed);
            }
            let answer = tokio::select! {
                biased;
                answer = clock::timeout(left, attempt(node.clone())) => answer,
                never = self.ask_others(&node) => match never {},
                () = self.replaced(&node) => {
                    tracing::debug!(silent = node.address(), "another node leads by now");
                    metrics::counter!("quire_client_leader_retries_total").increment(1);
                    failed.without_effect = false; // it may yet do it
                    failed.reason = format!("{}: no answer, and another node leads", node.address());
                    continue;
                }
            };
            let status = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("no answer in time"),
            };
            let verdict = RetryVerdict::of(&status);
            // A rejection, "storage is full" or an outage of the object store means that the attempt had no effect.
            failed.without_effect &=
                never_sent(&status) || is_store_down(&status) || matches!(verdict, RetryVerdict::Refused | RetryVerdict::Full);
            failed.reason = reason(node.address(), &status);
            failed.kind = FailedKind::Deadline;
            tracing::debug!(node = node.address(), status = %status.code(), reason = failed.reason, "the leader was not reached");
            metrics::counter!("quire_client_leader_retries_total").increment(1);
            match verdict {
                RetryVerdict::NotLeader(_) | RetryVerdict::Elsewhere if self.leadership() > known => continue,
                RetryVerdict::NotLeader(Some(address)) if address != node.address() && hints_followed < HINTS_FOLLOWED_MAX => {
                    hints_followed += 1;
                    self.follow(&node, &address);
                    continue;
                }
                RetryVerdict::Refused => {
                    failed.kind = FailedKind::Refused;
                    failed.not_yet = status.code() == Code::Unimplemented;
                    return Err(failed);
                }
                RetryVerdict::Full => failed.kind = FailedKind::Full, // it may be emptied; stay with the leader
                RetryVerdict::NotLeader(_) | RetryVerdict::Elsewhere => self.rotate(&node),
            }
            hints_followed = 0;
            let left = end.saturating_duration_since(clock::now());
            // Either a new leader or the end of the backoff is a reason to try again.
            let _either = clock::timeout(backoff.next_delay().min(left), self.later_than(known)).await;
        }
    }
}

/// Asks a node for its status, and returns its leadership if it considers itself the leader.
async fn leadership_of(node: &Node) -> Option<Leadership> {
    let mut client = node.admin().ok()?;
    let status = clock::timeout(ASK_TIMEOUT, client.status(v1::StatusRequest {})).await.ok()?.ok()?.into_inner();
    (status.leader != 0 && status.leader == status.node_id).then_some(Leadership { term: status.term, node: status.node_id })
}
