//! Finding the leader, and asking it until it answers or the time is over.
//!
//! A leader that takes long is not asked a second time: it may be doing what it was asked. But when it has been silent for a while, the other
//! nodes are asked whether one of them leads by now; it may hang, or be cut off from them.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quire_kit::{Backoff, clock};
use quire_proto::v1;
use tonic::{Code, Status};

use crate::error::{Verdict, never_sent, reason};
use crate::node::Node;
use crate::nodes::Nodes;

/// Nodes that disagree about who leads can send a caller in circles: after this many hints in a row it waits.
const HINTS_FOLLOWED_MAX: u32 = 3;
/// Waits between attempts: an election takes a second or two.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(300);
/// An answer that takes longer is worth a question to the others: the group elects a leader within two seconds.
const SILENCE: Duration = Duration::from_millis(700);
/// Between two such questions, and the longest wait for an answer.
const ASK_INTERVAL: Duration = Duration::from_millis(250);
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// Who is believed to lead.
#[derive(Debug)]
pub(crate) struct Leader {
    nodes: Arc<Nodes>,
    believed: Mutex<Belief>,
}

#[derive(Debug)]
struct Belief {
    node: Option<Arc<Node>>,
    /// The node that is tried next when the believed one fails.
    next: usize,
    /// A leader at an address that is none of ours (a node may advertise another one, or is new).
    other: Option<Arc<Node>>,
    /// The latest term of which a leader was heard.
    term: u64,
}

/// Why a call to the leader ended without an answer.
#[derive(Debug)]
pub(crate) struct Failed {
    /// The last attempt's words.
    pub(crate) reason: String,
    /// True when no attempt can have had an effect.
    pub(crate) without_effect: bool,
    pub(crate) kind: FailedKind,
    /// Refused for as long as some storage node is of an earlier version.
    pub(crate) not_yet: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FailedKind {
    /// The time is over.
    Deadline,
    /// No node will do it.
    Refused,
    /// No room; the time is over.
    Full,
}

impl Leader {
    pub(crate) fn new(nodes: Arc<Nodes>) -> Leader {
        // A node that has never had to repeat a call shows a zero.
        metrics::counter!("quire_client_leader_retries_total").increment(0);
        let belief = Belief { node: nodes.configured().first().cloned(), next: 1, other: None, term: 0 };
        Leader { nodes, believed: Mutex::new(belief) }
    }

    /// The node believed to lead; `None` when no address is configured.
    pub(crate) fn believed(&self) -> Option<Arc<Node>> {
        self.believed.lock().node.clone()
    }

    /// `from` did not do it: unless somebody else moved on already, the next node is believed.
    fn rotate(&self, from: &Arc<Node>) {
        let members = self.nodes.members();
        let mut belief = self.believed.lock();
        if belief.node.as_ref().is_some_and(|node| Arc::ptr_eq(node, from)) && !members.is_empty() {
            let next = belief.next % members.len();
            belief.node = Some(members[next].node.clone());
            belief.next = next + 1;
        }
    }

    /// `from` says that the node at `address` leads.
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

    /// `node` leads in this term, and `from` has not answered.
    fn succeed(&self, from: &Arc<Node>, node: Arc<Node>, term: u64) {
        let mut belief = self.believed.lock();
        belief.term = belief.term.max(term);
        if belief.node.as_ref().is_some_and(|node| Arc::ptr_eq(node, from)) {
            belief.node = Some(node);
        }
    }

    /// Completes when another node than the silent one has become the leader.
    async fn successor(&self, silent: &Arc<Node>) -> (Arc<Node>, u64) {
        clock::sleep(SILENCE).await;
        loop {
            let known = self.believed.lock().term;
            let members = self.nodes.members();
            let others = members.iter().map(|member| &member.node).filter(|node| !Arc::ptr_eq(node, silent));
            let mut answers: FuturesUnordered<_> = others.map(|node| async move { (node, leads_in(node).await) }).collect();
            while let Some((node, term)) = answers.next().await {
                if let Some(term) = term.filter(|term| *term > known) {
                    return (node.clone(), term);
                }
            }
            clock::sleep(ASK_INTERVAL).await;
        }
    }

    /// Makes attempts at whoever leads until one succeeds, one is refused, or `deadline` passes.
    pub(crate) async fn call<T, F, Fut>(&self, deadline: Duration, mut attempt: F) -> Result<T, Failed>
    where
        F: FnMut(Arc<Node>) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let end = clock::now() + deadline;
        let mut backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let mut hints_followed = 0;
        let mut failed = Failed { reason: String::new(), without_effect: true, kind: FailedKind::Deadline, not_yet: false };
        loop {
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
                (successor, term) = self.successor(&node) => {
                    tracing::debug!(silent = node.address(), successor = successor.address(), term, "another node leads by now");
                    metrics::counter!("quire_client_leader_retries_total").increment(1);
                    failed.without_effect = false; // it may yet do it
                    failed.reason = format!("{}: no answer, and another node leads", node.address());
                    self.succeed(&node, successor, term);
                    continue;
                }
            };
            let status = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("no answer in time"),
            };
            let verdict = Verdict::of(&status);
            // a refusal, or "no room", comes instead of the effect
            failed.without_effect &= never_sent(&status) || matches!(verdict, Verdict::Refused | Verdict::Full);
            failed.reason = reason(node.address(), &status);
            failed.kind = FailedKind::Deadline;
            tracing::debug!(node = node.address(), status = %status.code(), reason = failed.reason, "the leader was not reached");
            metrics::counter!("quire_client_leader_retries_total").increment(1);
            match verdict {
                Verdict::NotLeader(Some(address)) if address != node.address() && hints_followed < HINTS_FOLLOWED_MAX => {
                    hints_followed += 1;
                    self.follow(&node, &address);
                    continue;
                }
                Verdict::Refused => {
                    failed.kind = FailedKind::Refused;
                    failed.not_yet = status.code() == Code::Unimplemented;
                    return Err(failed);
                }
                Verdict::Full => failed.kind = FailedKind::Full, // it may be emptied; stay with the leader
                Verdict::NotLeader(_) | Verdict::Elsewhere => self.rotate(&node),
            }
            hints_followed = 0;
            let left = end.saturating_duration_since(clock::now());
            clock::sleep(backoff.next_delay().min(left)).await;
        }
    }
}

/// The term in which a node leads, by its own account.
async fn leads_in(node: &Node) -> Option<u64> {
    let mut client = node.admin().ok()?;
    let status = clock::timeout(ASK_TIMEOUT, client.status(v1::StatusRequest {})).await.ok()?.ok()?.into_inner();
    (status.leader != 0 && status.leader == status.node_id).then_some(status.term)
}
