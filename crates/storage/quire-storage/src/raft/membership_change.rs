//! Online changes of the group's membership.
//!
//! The progress of a change is derived only from the group's current membership, so repeating a request resumes it after an interrupted
//! command or a killed leader. New nodes receive the log before they vote. Moving from one set of voters to another passes through joint
//! consensus, in which majorities of both decide (Raft dissertation, section 4.3); `members` completes an abandoned change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use quire_kit::clock;
use quire_log::Level;
use quire_proto::v1;
use tonic::{Code, Status};

use super::node_address::NodeAddress;
use super::peer_connections::Connector;
use crate::replica::{ProposeError, Replica, leader_of};
use crate::rpc::members;

/// The maximum number of entries that a new node may lag when it becomes a voter. A busy group appends that many in some tenths of a
/// second, and is never fully caught up.
const BEHIND_MAX: u64 = 1_000;
/// The maximum number of steps in one membership change call: an invitation, a change and a final check, each twice.
const STEPS_MAX: usize = 6;

/// The timeout for a new node to accept its invitation.
const INVITATION_TIMEOUT: Duration = Duration::from_secs(5);

/// A requested change of the group's membership.
#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipRequest {
    /// The nodes to add to the storage group, with their addresses.
    pub(crate) add: BTreeMap<u64, String>,
    /// Whether the added nodes are non-voting learners.
    pub(crate) readers: bool,
    /// The nodes to remove from the storage group.
    pub(crate) remove: BTreeSet<u64>,
}

/// The current membership and health of the storage group.
#[derive(Clone, Debug, Default)]
struct Group {
    addresses: BTreeMap<u64, String>,
    /// The voting nodes; during joint consensus, those of the new configuration.
    voters: BTreeSet<u64>,
    is_changing: bool,
    removed: BTreeSet<u64>,
    /// The nodes that respond and are able to vote.
    up: BTreeSet<u64>,
    /// The number of entries by which each node lags, where known.
    behind: BTreeMap<u64, u64>,
}

/// How far a new node is from being ready to vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LearnerLag {
    /// The number of entries by which the node lags; `None` if nothing is known to have reached it.
    pub(crate) entries: Option<u64>,
    pub(crate) is_up: bool,
}

/// The next step of a membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// Invite these nodes, which the group does not know yet.
    Invite(BTreeMap<u64, String>),
    /// Wait for these new nodes, which lag too far or do not respond.
    Wait(BTreeMap<u64, LearnerLag>),
    /// Make `voters` the voting nodes, and remove the learners in `forget`.
    Change { voters: BTreeSet<u64>, forget: BTreeSet<u64> },
    /// The requested membership is reached.
    Done,
}

/// The reason that a membership change failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    /// The membership change is invalid, and retrying will not help.
    #[error("{0}")]
    Refused(String),
    /// The membership cannot be changed now. The caller may retry.
    #[error("{0}")]
    Busy(String),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// Computes the next step from the current membership towards the requested one, or the reason to reject the request.
fn next(group: &Group, requested: &MembershipRequest) -> Result<Step, String> {
    if requested.add.is_empty() && requested.remove.is_empty() {
        return Err("say which nodes to add or to remove".into());
    }
    for (id, address) in &requested.add {
        check_new(group, *id, address)?;
        if requested.remove.contains(id) {
            return Err(format!("node {id} cannot be added and removed at once"));
        }
        if requested.readers && group.voters.contains(id) {
            return Err(format!("node {id} votes: remove it, and add a reader under another number"));
        }
    }
    if let Some(id) = requested.remove.iter().find(|id| !group.addresses.contains_key(id) && !group.removed.contains(id)) {
        return Err(format!("the group has no node {id}"));
    }
    let unknown = requested.add.iter().filter(|(id, _)| !group.addresses.contains_key(id)).map(|(id, address)| (*id, address.clone()));
    let unknown: BTreeMap<u64, String> = unknown.collect();
    let new_voters = requested.add.keys().copied().filter(|_| !requested.readers);
    let voters: BTreeSet<u64> = group.voters.difference(&requested.remove).copied().chain(new_voters).collect();
    // Check before inviting, so that a rejected request changes nothing.
    check_voters(group, &voters, &unknown)?;
    if !unknown.is_empty() {
        return Ok(Step::Invite(unknown));
    }
    let lacks = |id: &u64| LearnerLag { entries: group.behind.get(id).copied(), is_up: group.up.contains(id) };
    let new = requested.add.keys().filter(|id| !group.voters.contains(id)).map(|id| (*id, lacks(id)));
    let waited_for: BTreeMap<u64, LearnerLag> =
        new.filter(|(_, lacks)| !lacks.is_up || lacks.entries.is_none_or(|n| n > BEHIND_MAX)).collect();
    if !waited_for.is_empty() {
        return Ok(Step::Wait(waited_for));
    }
    let forget: BTreeSet<u64> =
        requested.remove.iter().filter(|id| group.addresses.contains_key(id) && !group.voters.contains(id)).copied().collect();
    match voters == group.voters && forget.is_empty() && !group.is_changing {
        true => Ok(Step::Done),
        false => Ok(Step::Change { voters, forget }),
    }
}

fn check_new(group: &Group, id: u64, address: &str) -> Result<(), String> {
    if group.removed.contains(&id) {
        return Err(format!("node {id} was removed, and numbers are not given again: start the new node with another --node-id"));
    }
    match group.addresses.get(&id) {
        Some(known) if known != address => Err(format!("node {id} is at {known}: to move it, replace it by a node with another number")),
        Some(_) => Ok(()),
        None => match group.addresses.iter().find(|(_, known)| *known == address) {
            Some((other, _)) => Err(format!("{address} is the address of node {other}")),
            None => Ok(()),
        },
    }
}

/// Checks that a majority of the proposed voters is up. Nodes about to be invited count as up, since the change stops if they are not.
fn check_voters(group: &Group, voters: &BTreeSet<u64>, invited: &BTreeMap<u64, String>) -> Result<(), String> {
    if voters.is_empty() {
        return Err("the group needs a node that votes: add another one first".into());
    }
    if *voters == group.voters {
        return Ok(());
    }
    let (needed, there) = (voters.len() / 2 + 1, voters.iter().filter(|id| group.up.contains(id) || invited.contains_key(id)).count());
    if there >= needed {
        return Ok(());
    }
    let names = voters.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    Err(format!("nodes {names} would vote, and only {there} of them can now: the group would stand still without {needed}"))
}

/// Performs membership changes on the leader, for one caller at a time. Clones share the lock.
#[derive(Clone)]
pub(crate) struct MembershipChanger {
    replica: Arc<Replica>,
    connector: Connector,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl MembershipChanger {
    pub(crate) fn new(replica: Arc<Replica>, connector: Connector) -> MembershipChanger {
        MembershipChanger { replica, connector, turn: Arc::default() }
    }

    /// Advances a membership change as far as possible without waiting. Returns the new nodes that are not ready yet; empty when the change
    /// is complete.
    pub(crate) async fn advance(&self, requested: &MembershipRequest) -> Result<BTreeMap<u64, LearnerLag>, ChangeError> {
        let Ok(_turn) = self.turn.try_lock() else { return Err(ChangeError::Busy("the members are being changed".into())) };
        self.replica.check_leads()?;
        if self.replica.log_lease.is_some() {
            return Err(ChangeError::Refused("a log in a bucket has one node: first start that node with --leave-log-store".into()));
        }
        let in_force = self.replica.published().agreed().level();
        if in_force < Level::FOURTH {
            return Err(ProposeError::NotYet { needed: Level::FOURTH, in_force }.into());
        }
        // A deposed leader would invite nodes in vain.
        self.replica.linearize().await?;
        for _ in 0..STEPS_MAX {
            match next(&self.group(requested).await?, requested).map_err(ChangeError::Refused)? {
                Step::Done => return Ok(BTreeMap::new()),
                Step::Wait(lacks) => return Ok(lacks),
                Step::Invite(nodes) => self.invite(nodes).await?,
                Step::Change { voters, forget } => {
                    tracing::info!(?voters, removed = ?requested.remove, "the voters of the storage group change");
                    let changes = [ChangeMembers::ReplaceAllVoters(voters), ChangeMembers::RemoveNodes(forget)];
                    self.change(ChangeMembers::Batch(changes.into())).await?;
                }
            }
        }
        Err(ChangeError::Busy("the members change in other ways, too".into()))
    }

    /// Completes a membership change that was left in joint consensus.
    pub(crate) async fn settle(&self) -> Result<(), ChangeError> {
        let Ok(_turn) = self.turn.try_lock() else { return Ok(()) };
        match self.effective().await?.get_joint_config().len() {
            0 | 1 => Ok(()),
            _ => {
                tracing::info!("a change of the storage group's members was cut short; it is ended");
                self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
            }
        }
    }

    /// Updates the address of a single-node group's only member.
    pub(crate) async fn move_alone(&self, node: u64, address: &str) -> Result<(), ChangeError> {
        let Ok(_turn) = self.turn.try_lock() else { return Ok(()) };
        let members = self.effective().await?;
        let is_alone = members.nodes().count() == 1;
        match members.get_node(&node).filter(|known| is_alone && known.addr != address) {
            None => Ok(()),
            Some(known) => {
                tracing::info!(from = known.addr, to = address, "the storage node has another address");
                self.change(ChangeMembers::SetNodes(BTreeMap::from([(node, NodeAddress::new(address))]))).await
            }
        }
    }

    async fn effective(&self) -> Result<Arc<openraft::type_config::alias::StoredMembershipOf<super::Group>>, ChangeError> {
        let effective = self.replica.raft().with_raft_state(|state| state.membership_state.effective().clone()).await;
        Ok(effective.map_err(|fatal| ProposeError::Stopped(fatal.to_string()))?)
    }

    async fn group(&self, requested: &MembershipRequest) -> Result<Group, ChangeError> {
        let members = self.effective().await?;
        let metrics = self.replica.raft().metrics().borrow_watched().clone();
        let addresses: BTreeMap<u64, String> = members.nodes().map(|(id, node)| (*id, node.addr.clone())).collect();
        let others = addresses.iter().filter(|(id, _)| **id != metrics.id && !requested.remove.contains(id));
        let answers = join_all(others.map(|(id, address)| async move { (*id, self.connector.status(address).await) })).await;
        let is_up = |id: u64, status: &v1::StatusReply| status.node_id == id && !status.is_joining;
        let up = answers.into_iter().filter(|(id, status)| status.as_ref().is_some_and(|status| is_up(*id, status))).map(|(id, _)| id);
        let last = metrics.last_log_index.unwrap_or(0);
        let matched = metrics.replication.iter().flatten().filter_map(|(id, matched)| Some((*id, matched.as_ref()?.index)));
        Ok(Group {
            voters: members.get_joint_config().last().cloned().unwrap_or_default(),
            is_changing: members.get_joint_config().len() > 1,
            removed: self.replica.published().members().removed,
            up: up.chain([metrics.id]).collect(),
            behind: matched.map(|(id, matched)| (id, last.saturating_sub(matched))).collect(),
            addresses,
        })
    }

    /// Invites new nodes and then adds them as learners, so that every node the group knows has agreed to join.
    async fn invite(&self, nodes: BTreeMap<u64, String>) -> Result<(), ChangeError> {
        let log = self.replica.published().log_name().ok_or_else(|| ChangeError::Busy("the log has no name yet".into()))?;
        let level = self.replica.published().agreed().level().0;
        for (id, address) in &nodes {
            let invitation = v1::InviteRequest { node_id: *id, log: log.clone(), level };
            let answer = clock::timeout(INVITATION_TIMEOUT, members::invite(&self.connector, address, invitation)).await;
            answer.unwrap_or_else(|late| Err(Status::deadline_exceeded(late.to_string()))).map_err(|status| match status.code() {
                Code::Unimplemented => {
                    ChangeError::Refused(format!("the node at {address} runs an earlier version of Quire: start it with this one"))
                }
                Code::FailedPrecondition => ChangeError::Refused(format!("the node at {address} does not join: {}", status.message())),
                _ => ChangeError::Refused(format!("there is no storage node at {address}: start it first ({})", status.message())),
            })?;
        }
        tracing::info!(?nodes, "new storage nodes get the log");
        self.change(ChangeMembers::AddNodes(nodes.into_iter().map(|(id, address)| (id, NodeAddress::new(address))).collect())).await
    }

    async fn change(&self, change: ChangeMembers<u64, NodeAddress>) -> Result<(), ChangeError> {
        match self.replica.raft().change_membership(change, false).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Err(ProposeError::NotLeader(leader_of(&to)).into()),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)))) => {
                Err(ChangeError::Busy("the last change of the members is not over".into()))
            }
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(_)))) => {
                Err(ChangeError::Busy("the leader has only just been elected".into()))
            }
            Err(RaftError::APIError(other)) => Err(ProposeError::Unknown(other.to_string()).into()),
            Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped(fatal.to_string()).into()),
        }
    }
}

#[cfg(test)]
mod tests;
