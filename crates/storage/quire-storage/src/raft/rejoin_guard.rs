//! Keeps a node with a new or damaged disk from voting until it has caught up.
//!
//! Raft requires that a node never forgets its vote and its log. A node that lost its disk and returns empty under its old number has
//! forgotten both: its vote could elect a stale leader, and its acknowledgement could let that leader commit. So a node without the
//! membership marker on its disk rejects all Raft messages until it has learned the latest term from all other voters, any of which may
//! count on its vote, and has told a leader of that term or later that its log restarts. It then accepts entries from that leader and later
//! ones, and votes again once it has what that leader had in its log. The same applies to a node whose log was damaged (`log_damage`).
//!
//! A node with a number that the group never had has nothing to forget. It takes part as soon as the leader has invited it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use quire_kit::{Backoff, Shutdown, clock};
use quire_proto::v1;
use quire_types::NodeId;
use tonic::Status;

use super::Raft;
use super::cluster::Cluster;
use super::peer_connections::Connector;
use crate::archive::identity::Role;
use crate::rpc::members;
use crate::store::{Family, OrderedStore, StoreFailure, Write};
use crate::store_watch::StoreCheck;

pub(super) const MEMBER: &[u8] = b"member";
/// The `meta` key that marks a node which joined an existing group, such as one restored on another node. Such a node never forms a group,
/// even if it restarts before it has entries.
const JOINED: &[u8] = b"joined";
/// The `meta` key that stores the name of the log that the node was invited to.
const INVITED: &[u8] = b"invited";
/// The timeout for telling the leader that this node has lost its Raft log and starts again from an empty one.
const TELL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the node that forms a new group waits for the other members, which poll the object store for the new log's name at least twice
/// a second.
const MEMBERS_WAIT: Duration = Duration::from_secs(1);
const MEMBERS_POLL: Duration = Duration::from_millis(20);

/// How far a node may take part in Raft: a node with a new or damaged disk must catch up before it votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Participation {
    /// The node's disk is new, and it is not yet known whether the group is new too.
    Unknown,
    /// The group already exists, and this node is not a member.
    Outside,
    /// The node is rejoining: it accepts entries of this term or later, but does not vote.
    CatchingUp { term: u64 },
    /// The node is a full member.
    Member,
}

impl Participation {
    /// Checks that the node belongs to the storage group and is not catching up on a new disk. The error says why it does not qualify.
    fn check(self) -> Result<(), &'static str> {
        match self {
            Participation::Member => Ok(()),
            Participation::Outside => Err("this node is not a member of the storage group yet: quire admin members add"),
            Participation::Unknown | Participation::CatchingUp { .. } => {
                Err("this node has a new disk and has not caught up with the group yet")
            }
        }
    }
}

/// Rejects incoming Raft messages until this node may safely take part in the group.
#[derive(Clone)]
pub(crate) struct RejoinGate {
    store: Arc<dyn OrderedStore>,
    standing: Arc<Mutex<Participation>>,
    /// Serializes the two ways of becoming a member: forming a group and accepting an invitation.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl RejoinGate {
    pub(crate) fn load(store: Arc<dyn OrderedStore>) -> Result<RejoinGate, StoreFailure> {
        let standing = if store.get(Family::Meta, MEMBER)?.is_some() { Participation::Member } else { Participation::Unknown };
        Ok(RejoinGate { store, standing: Arc::new(Mutex::new(standing)), turn: Arc::default() })
    }

    /// Returns the name of the log that the node was invited to, of which it may have no entries yet.
    pub(crate) fn invited_to(&self) -> Result<Option<String>, StoreFailure> {
        Ok(self.store.get(Family::Meta, INVITED)?.map(|log| String::from_utf8_lossy(&log).into_owned()))
    }

    pub(crate) fn is_member(&self) -> bool {
        *self.standing.lock() == Participation::Member
    }

    /// Returns a probe of whether the node belongs to the storage group and is not catching up on a new disk. The probe does not keep the
    /// store open.
    pub(crate) fn membership(&self) -> impl Fn() -> Result<(), &'static str> + Send + Sync + 'static {
        let standing = self.standing.clone();
        move || standing.lock().check()
    }

    /// Checks that this node may accept entries of this term.
    pub(crate) fn admit_entries(&self, term: u64) -> Result<(), Status> {
        match *self.standing.lock() {
            Participation::Member => Ok(()),
            Participation::CatchingUp { term: latest } if term >= latest => Ok(()),
            Participation::CatchingUp { .. } | Participation::Unknown | Participation::Outside => {
                Err(Status::unavailable("this node has a new disk and waits for the group"))
            }
        }
    }

    /// Checks that this node may vote.
    pub(crate) fn admit_vote(&self) -> Result<(), Status> {
        if self.is_member() { Ok(()) } else { Err(Status::unavailable("this node has a new disk and does not vote yet")) }
    }

    /// Whether this node may form a new group.
    pub(crate) fn may_form(&self) -> Result<bool, StoreFailure> {
        Ok(self.is_member() && self.store.get(Family::Meta, JOINED)?.is_none())
    }

    /// Accepts an invitation under a node number that the group never had, and durably makes this node a full member. Returns false if the
    /// node is already in a group or rejoining one.
    pub(crate) async fn accept(&self, log: &str) -> Result<bool, StoreFailure> {
        let _turn = self.turn.lock().await;
        if !matches!(*self.standing.lock(), Participation::Unknown | Participation::Outside) {
            return Ok(false);
        }
        self.mark(vec![Write::Put(Family::Meta, INVITED.into(), log.as_bytes().into()), mark(JOINED), mark(MEMBER)]).await?;
        Ok(true)
    }

    /// Durably makes this node a full member. `another_has_it` means that the group already exists on another node.
    async fn become_member(&self, another_has_it: bool) -> Result<(), StoreFailure> {
        let _turn = self.turn.lock().await;
        if self.is_member() {
            return Ok(());
        }
        self.mark(if another_has_it { vec![mark(JOINED), mark(MEMBER)] } else { vec![mark(MEMBER)] }).await
    }

    /// Changes how far the node may take part in Raft from `from` to `to`, unless that has changed meanwhile.
    fn stand(&self, from: Participation, to: Participation) {
        let mut standing = self.standing.lock();
        if *standing == from {
            *standing = to;
        }
    }

    async fn mark(&self, marks: Vec<Write>) -> Result<(), StoreFailure> {
        let store = self.store.clone();
        quire_kit::task::blocking(move || {
            store.write(marks)?;
            store.sync()
        })
        .await?;
        *self.standing.lock() = Participation::Member;
        Ok(())
    }
}

fn mark(key: &[u8]) -> Write {
    Write::Put(Family::Meta, key.into(), Bytes::from_static(b"1").into())
}

/// What a node with a new disk should do, based on the other nodes' status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinAction {
    /// Form a new group, since no node has any entries.
    Form,
    /// Catch up with an existing Raft group by accepting entries of this term or later.
    CatchUp { term: u64 },
    /// Wait for an invitation, since the group exists without this node.
    StayOutside,
    /// Ask the other nodes again later before deciding how to join the group.
    Wait,
}

/// Decides how `node` joins, from the `answers` of some of the `others` that were asked. A node that `had_log`, such as a damaged one,
/// never forms a new group.
fn advise(node: u64, answers: &[v1::StatusReply], others: usize, had_log: bool) -> JoinAction {
    if !had_log && answers.len() == others && answers.iter().all(|answer| answer.last_log_index == 0) {
        return JoinAction::Form;
    }
    let Some(leader) = leader_since(answers, 0) else { return JoinAction::Wait };
    if leader.members.iter().all(|member| member.node_id != node) {
        return JoinAction::StayOutside;
    }
    // A silent voter may count on a vote that this node no longer remembers.
    let mut voters = leader.members.iter().filter(|member| member.node_id != node && member.role != "learner");
    match voters.all(|voter| answers.iter().any(|answer| answer.node_id == voter.node_id)) {
        true => JoinAction::CatchUp { term: answers.iter().map(|answer| answer.term).max().unwrap_or(0) },
        false => JoinAction::Wait,
    }
}

/// What a node needs in order to join its storage group.
pub(crate) struct JoinContext {
    pub(crate) node: NodeId,
    /// The addresses of the group's nodes from the node's options.
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) connector: Connector,
    pub(crate) cluster: Cluster,
    /// Whether the node was a member and has since lost its log.
    pub(crate) had_log: bool,
    pub(crate) store_check: Arc<StoreCheck>,
}

impl JoinContext {
    /// Whether this node is the one that forms a new group.
    pub(crate) fn is_founder(&self) -> bool {
        self.peers.keys().next() == Some(&self.node)
    }

    /// Waits a short time for the other nodes to find the new log's name in the object store and become members: an election without them
    /// is a wasted one.
    pub(crate) async fn await_members(&self) {
        let mut known = self.peers.iter().map(|(id, address)| (id.0, address.clone())).collect();
        let began = clock::now();
        while clock::since(began) < MEMBERS_WAIT && self.ask(&mut known).await.0.iter().any(|answer| answer.is_joining) {
            clock::sleep(MEMBERS_POLL).await;
        }
    }

    /// Whether the object store allows this node to form or join the group. A new group needs the founder's log name in each member's
    /// store; a node joins an existing log unless the store is found to be the wrong one.
    async fn store_allows(&self, advice: JoinAction, answers: &[v1::StatusReply]) -> bool {
        if advice == JoinAction::Wait {
            return true;
        }
        let named = answers.iter().map(|answer| answer.log_id.as_str()).find(|log| !log.is_empty());
        let checked = answers.iter().find_map(|answer| {
            let log = answer.store_log_id.as_deref().filter(|log| !log.is_empty() && named.is_none_or(|named| named == *log))?;
            Some((log, Role::Joining { others_use: &answer.object_store }))
        });
        match (named, checked) {
            (Some(log), checked) => self.store_check.may_join(log, checked.map_or(Role::Follower, |(_, role)| role)).await,
            (None, Some((log, role))) => self.store_check.check(log, role).await,
            (None, None) => advice == JoinAction::Form && self.is_founder() && self.store_check.claim().await.is_some(),
        }
    }

    /// Requests the status of all other known nodes, and adds the leader and its members to `known`. Returns the replies and the number of
    /// nodes asked.
    async fn ask(&self, known: &mut BTreeMap<u64, String>) -> (Vec<v1::StatusReply>, usize) {
        let others: Vec<String> = known.iter().filter(|(id, _)| **id != self.node.0).map(|(_, address)| address.clone()).collect();
        let answers: Vec<v1::StatusReply> =
            join_all(others.iter().map(|address| self.connector.status(address))).await.into_iter().flatten().collect();
        // The leader may have joined the group after this node's options were written.
        let named = answers.iter().flat_map(|answer| answer.members.iter().filter(|member| member.node_id == answer.leader));
        let of_leader = leader_since(&answers, 0).into_iter().flat_map(|leader| &leader.members);
        known.extend(named.chain(of_leader).map(|member| (member.node_id, member.address.clone())));
        (answers, others.len())
    }

    /// Tells a leader of `term` or later that this node's log restarts. Returns the leader's term on success.
    async fn begin_anew(&self, answers: &[v1::StatusReply], known: &BTreeMap<u64, String>, term: u64) -> Option<u64> {
        let leader = leader_since(answers, term)?;
        let address = known.get(&leader.node_id)?;
        if !leader.log_id.is_empty() {
            self.cluster.await_log(leader.log_id.clone());
        }
        let told = clock::timeout(TELL_TIMEOUT, members::tell(&self.connector, address, &self.cluster, self.node)).await;
        match told {
            Ok(Ok(())) => Some(leader.term),
            Ok(Err(status)) => {
                tracing::debug!(%status, address, "cannot tell the leader yet that this node's log begins anew");
                None
            }
            Err(_) => None,
        }
    }
}

/// Returns the status of the node that claims to lead in `term` or later; the one with the highest term if several do.
fn leader_since(answers: &[v1::StatusReply], term: u64) -> Option<&v1::StatusReply> {
    answers.iter().filter(|s| s.leader == s.node_id && s.leader != 0 && s.term >= term).max_by_key(|s| s.term)
}

/// Makes this node a member: at once if the group is new, otherwise after it has caught up or been invited. Returns then, or at shutdown.
pub(crate) async fn join(gate: &RejoinGate, raft: &Raft, joining: &JoinContext, shutdown: &Shutdown) -> Result<(), StoreFailure> {
    let mut known: BTreeMap<u64, String> = joining.peers.iter().map(|(id, address)| (id.0, address.clone())).collect();
    let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
    let mut target: Option<u64> = None;
    while !gate.is_member() && !shutdown.is_triggered() {
        let (answers, asked) = joining.ask(&mut known).await;
        let standing = *gate.standing.lock();
        let logs: BTreeSet<&str> = answers.iter().map(|s| s.log_id.as_str()).filter(|log| !log.is_empty()).collect();
        let advice = match logs.len() {
            0 | 1 => advise(joining.node.0, &answers, asked, joining.had_log),
            // The nodes were restored separately. With this node's vote either could lead, and the other's commits would be lost.
            _ => JoinAction::Wait,
        };
        let is_new = matches!(standing, Participation::Unknown | Participation::Outside);
        let advice = if is_new && !joining.store_allows(advice, &answers).await { JoinAction::Wait } else { advice };
        match (standing, advice) {
            // Only a log that was just restored has a name and no entries.
            (Participation::Unknown, JoinAction::Form) => gate.become_member(!logs.is_empty()).await?,
            (Participation::Unknown, JoinAction::StayOutside) => {
                tracing::info!("this node is not a member of the storage group yet; it waits for `quire admin members add`");
                gate.stand(standing, Participation::Outside);
            }
            (Participation::Unknown | Participation::Outside, JoinAction::CatchUp { term }) => {
                if let Some(term) = joining.begin_anew(&answers, &known, term).await {
                    tracing::info!(term, "this node has a new disk; it joins the group's log before it votes");
                    gate.stand(standing, Participation::CatchingUp { term });
                }
            }
            (Participation::CatchingUp { term }, _) => {
                target = target.or(leader_since(&answers, term).map(|s| s.last_log_index));
                let applied = raft.metrics().borrow_watched().last_applied.map(|id| id.index);
                if target.is_some_and(|target| applied >= Some(target)) {
                    gate.become_member(true).await?;
                    tracing::info!("this node has caught up with the group and votes again");
                }
            }
            (Participation::Unknown | Participation::Outside, _) | (Participation::Member, _) => {}
        }
        if !gate.is_member() {
            backoff.wait().await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a node's status reply: its number, term and last entry, and the members if it leads.
    fn answer(node_id: u64, term: u64, last_log_index: u64, members: &[(u64, &str)]) -> v1::StatusReply {
        let leader = if members.is_empty() { 0 } else { node_id };
        let member = |(node_id, role): &(u64, &str)| v1::Member { node_id: *node_id, role: (*role).to_string(), ..Default::default() };
        v1::StatusReply { node_id, term, last_log_index, leader, members: members.iter().map(member).collect(), ..Default::default() }
    }

    const THREE: &[(u64, &str)] = &[(1, "leader"), (2, "follower"), (3, "follower")];

    #[test]
    fn a_group_is_new_only_when_everybody_says_so() {
        let (first, second) = (answer(1, 0, 0, &[]), answer(2, 1, 0, &[]));
        assert_eq!(advise(3, &[], 0, false), JoinAction::Form, "a group of one");
        assert_eq!(advise(3, &[first.clone(), second.clone()], 2, false), JoinAction::Form);
        assert_eq!(advise(3, std::slice::from_ref(&first), 2, false), JoinAction::Wait);
        assert_eq!(advise(3, &[first, second], 2, true), JoinAction::Wait, "this node knows that there was a log");
    }

    #[test]
    fn a_new_disk_listens_to_all_others_that_vote() {
        let (leader, other) = (answer(1, 3, 7, THREE), answer(2, 5, 0, &[]));
        assert_eq!(
            advise(3, std::slice::from_ref(&leader), 2, false),
            JoinAction::Wait,
            "the one that is silent may have elected a later leader with this node's vote"
        );
        for had_log in [false, true] {
            assert_eq!(advise(3, &[leader.clone(), other.clone()], 2, had_log), JoinAction::CatchUp { term: 5 });
        }
        assert_eq!(advise(3, &[other], 2, false), JoinAction::Wait, "who is in the group, its leader says");
        let with_reader = [(1, "leader"), (3, "follower"), (4, "learner")];
        assert_eq!(advise(3, &[answer(1, 3, 7, &with_reader)], 2, false), JoinAction::CatchUp { term: 3 });
    }

    #[test]
    fn who_is_no_member_waits_to_be_invited() {
        assert_eq!(advise(4, &[answer(1, 3, 7, THREE)], 3, false), JoinAction::StayOutside);
    }
}
