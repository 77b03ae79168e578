//! openraft's types as messages of ours, and back.

use std::collections::{BTreeMap, BTreeSet};

use openraft::entry::EntryPayload;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{LogId, Membership, Vote};
use quire_proto::{Malformed, v1};
use quire_types::{Incarnation, LogTime, Lsn};

use super::codec::ProtobufCodec;
use super::messages::{AppendAnswer, Candidacy};
use super::node_address::NodeAddress;
use super::{Group, Proposal, Rebase};

type Members = Membership<u64, NodeAddress>;
type Result<T> = std::result::Result<T, Malformed>;

fn required<T>(value: Option<T>, field: &'static str) -> Result<T> {
    value.ok_or(Malformed(field))
}

impl ProtobufCodec for LogIdOf<Group> {
    type Message = v1::RaftLogId;

    fn to_message(&self) -> v1::RaftLogId {
        v1::RaftLogId { term: self.leader_id.term, node: self.leader_id.node_id, index: self.index }
    }

    fn from_message(id: v1::RaftLogId) -> Result<Self> {
        Ok(LogId { leader_id: LeaderId { term: id.term, node_id: id.node }, index: id.index })
    }
}

fn log_id(id: &Option<LogIdOf<Group>>) -> Option<v1::RaftLogId> {
    id.as_ref().map(ProtobufCodec::to_message)
}

fn to_log_id(id: Option<v1::RaftLogId>) -> Result<Option<LogIdOf<Group>>> {
    id.map(ProtobufCodec::from_message).transpose()
}

impl ProtobufCodec for VoteOf<Group> {
    type Message = v1::RaftVote;

    fn to_message(&self) -> v1::RaftVote {
        v1::RaftVote { term: self.leader_id.term, node: self.leader_id.node_id, committed: self.committed }
    }

    fn from_message(vote: v1::RaftVote) -> Result<Self> {
        Ok(Vote { leader_id: LeaderId { term: vote.term, node_id: vote.node }, committed: vote.committed })
    }
}

fn to_vote(vote: Option<v1::RaftVote>) -> Result<VoteOf<Group>> {
    VoteOf::<Group>::from_message(required(vote, "vote")?)
}

fn members(membership: &Members) -> v1::RaftMembership {
    let voters = membership.get_joint_config().iter().map(|nodes| v1::raft_membership::Voters { nodes: nodes.iter().copied().collect() });
    let node = |(id, node): (&u64, &NodeAddress)| v1::raft_membership::Node { id: *id, address: node.addr.clone() };
    v1::RaftMembership { voters: voters.collect(), nodes: membership.nodes().map(node).collect() }
}

fn to_members(membership: v1::RaftMembership) -> Result<Members> {
    let voters: Vec<BTreeSet<u64>> = membership.voters.into_iter().map(|voters| voters.nodes.into_iter().collect()).collect();
    let nodes: BTreeMap<u64, NodeAddress> = membership.nodes.into_iter().map(|node| (node.id, NodeAddress::new(node.address))).collect();
    if voters.iter().any(BTreeSet::is_empty) {
        return Err(Malformed("membership"));
    }
    Membership::new(voters, nodes).map_err(|_| Malformed("membership"))
}

/// Converts a stored membership to its log position and message. An empty membership gives `None`.
pub(super) fn stored_members(membership: &StoredMembershipOf<Group>) -> (Option<v1::RaftLogId>, Option<v1::RaftMembership>) {
    let is_there = !membership.membership().get_joint_config().is_empty();
    (log_id(membership.log_id()), is_there.then(|| members(membership.membership())))
}

pub(super) fn to_stored_members(at: Option<v1::RaftLogId>, membership: Option<v1::RaftMembership>) -> Result<StoredMembershipOf<Group>> {
    Ok(StoredMembershipOf::<Group>::new(to_log_id(at)?, membership.map(to_members).transpose()?.unwrap_or_default()))
}

impl ProtobufCodec for EntryOf<Group> {
    type Message = v1::RaftEntry;

    fn to_message(&self) -> v1::RaftEntry {
        use v1::raft_entry::Payload;
        let proposed = |entries: Vec<_>, at_us| Payload::Proposed(v1::Proposed { entries, at_us });
        let payload = match &self.payload {
            EntryPayload::Blank => Payload::Blank(true),
            EntryPayload::Membership(membership) => Payload::Membership(members(membership)),
            EntryPayload::Normal(Proposal::Entry(entry)) => proposed(vec![entry.clone()], None),
            EntryPayload::Normal(Proposal::Entries(entries)) => proposed(entries.clone(), None),
            EntryPayload::Normal(Proposal::Timed { at, entries }) => proposed(entries.clone(), Some(at.0)),
            EntryPayload::Normal(Proposal::Name(name)) => Payload::Name(name.clone()),
            EntryPayload::Normal(Proposal::Raise { to, version }) => Payload::Raise(v1::Raise { to: *to, version: version.clone() }),
            EntryPayload::Normal(Proposal::Archived { through, gap }) => Payload::Archived(v1::Archived { through: through.0, gap: *gap }),
            EntryPayload::Normal(Proposal::Horizon(horizon)) => Payload::Horizon((*horizon).into()),
            EntryPayload::Normal(Proposal::SetTime(at)) => Payload::SetTimeUs(at.0),
            EntryPayload::Normal(Proposal::Attach(connection)) => Payload::Attach(*connection),
            EntryPayload::Normal(Proposal::Expel(connections)) => Payload::Expel(v1::Expel { connections: connections.clone() }),
            EntryPayload::Normal(Proposal::Admit(incarnation)) => Payload::Admit(incarnation.0),
            EntryPayload::Normal(Proposal::Fence(fenced)) => {
                Payload::Fence(v1::Fence { incarnations: fenced.iter().map(|incarnation| incarnation.0).collect() })
            }
            EntryPayload::Normal(Proposal::Follow(log)) => Payload::Follow(log.clone()),
            EntryPayload::Normal(Proposal::Replayed(records)) => Payload::Replayed(v1::Replayed { decided: records.clone(), first: 0 }),
            EntryPayload::Normal(Proposal::Staged { first, records }) => {
                Payload::Staged(v1::Replayed { decided: records.clone(), first: *first })
            }
            EntryPayload::Normal(Proposal::Rebase(Rebase { lsn, at, records })) => {
                Payload::Rebase(v1::Rebase { lsn: lsn.0, at_us: at.0, records: *records })
            }
            EntryPayload::Normal(Proposal::Demote) => Payload::Demote(true),
            EntryPayload::Normal(Proposal::Promote) => Payload::Promote(true),
        };
        let v1::RaftLogId { term, node, index } = self.log_id.to_message();
        v1::RaftEntry { term, node, index, payload: Some(payload) }
    }

    fn from_message(entry: v1::RaftEntry) -> Result<Self> {
        use v1::raft_entry::Payload;
        let payload = match required(entry.payload, "raft_entry.payload")? {
            Payload::Blank(_) => EntryPayload::Blank,
            Payload::Membership(membership) => EntryPayload::Membership(to_members(membership)?),
            Payload::Proposed(v1::Proposed { entries, at_us: None }) => EntryPayload::Normal(Proposal::Entries(entries)),
            Payload::Proposed(v1::Proposed { entries, at_us: Some(at) }) => {
                EntryPayload::Normal(Proposal::Timed { at: LogTime(at), entries })
            }
            Payload::Name(name) => EntryPayload::Normal(Proposal::Name(name)),
            Payload::Raise(v1::Raise { to, version }) => EntryPayload::Normal(Proposal::Raise { to, version }),
            Payload::Archived(v1::Archived { through, gap }) => EntryPayload::Normal(Proposal::Archived { through: Lsn(through), gap }),
            Payload::Horizon(horizon) => EntryPayload::Normal(Proposal::Horizon(horizon.into())),
            Payload::SetTimeUs(at) => EntryPayload::Normal(Proposal::SetTime(LogTime(at))),
            Payload::Attach(connection) => EntryPayload::Normal(Proposal::Attach(connection)),
            Payload::Expel(v1::Expel { connections }) => EntryPayload::Normal(Proposal::Expel(connections)),
            Payload::Admit(incarnation) => EntryPayload::Normal(Proposal::Admit(Incarnation(incarnation))),
            Payload::Fence(fence) => EntryPayload::Normal(Proposal::Fence(fence.incarnations.into_iter().map(Incarnation).collect())),
            Payload::Follow(log) => EntryPayload::Normal(Proposal::Follow(log)),
            Payload::Replayed(replayed) => EntryPayload::Normal(Proposal::Replayed(replayed.decided)),
            Payload::Staged(v1::Replayed { decided, first }) => EntryPayload::Normal(Proposal::Staged { first, records: decided }),
            Payload::Rebase(v1::Rebase { lsn, at_us, records }) => {
                EntryPayload::Normal(Proposal::Rebase(Rebase { lsn: Lsn(lsn), at: LogTime(at_us), records }))
            }
            Payload::Demote(_) => EntryPayload::Normal(Proposal::Demote),
            Payload::Promote(_) => EntryPayload::Normal(Proposal::Promote),
        };
        let log_id = LogIdOf::<Group>::from_message(v1::RaftLogId { term: entry.term, node: entry.node, index: entry.index })?;
        Ok(openraft::Entry { log_id, payload })
    }
}

impl ProtobufCodec for AppendEntriesRequest<Group> {
    type Message = v1::RaftAppend;

    fn to_message(&self) -> v1::RaftAppend {
        v1::RaftAppend {
            vote: Some(self.vote.to_message()),
            previous: log_id(&self.prev_log_id),
            entries: self.entries.iter().map(ProtobufCodec::to_message).collect(),
            committed: log_id(&self.leader_commit),
        }
    }

    fn from_message(append: v1::RaftAppend) -> Result<Self> {
        Ok(AppendEntriesRequest {
            vote: to_vote(append.vote)?,
            prev_log_id: to_log_id(append.previous)?,
            entries: append.entries.into_iter().map(ProtobufCodec::from_message).collect::<Result<_>>()?,
            leader_commit: to_log_id(append.committed)?,
        })
    }
}

impl ProtobufCodec for AppendAnswer {
    type Message = v1::RaftAppended;

    fn to_message(&self) -> v1::RaftAppended {
        use v1::raft_appended::Answer;
        let answer = match self {
            AppendAnswer::Success => Answer::All(true),
            AppendAnswer::PartialSuccess(Some(id)) => Answer::Through(id.to_message()),
            AppendAnswer::PartialSuccess(None) => Answer::Nothing(true),
            AppendAnswer::Conflict => Answer::Conflict(true),
            AppendAnswer::HigherVote(vote) => Answer::Higher(vote.to_message()),
        };
        v1::RaftAppended { answer: Some(answer) }
    }

    fn from_message(appended: v1::RaftAppended) -> Result<Self> {
        use v1::raft_appended::Answer;
        Ok(match required(appended.answer, "raft_appended.answer")? {
            Answer::All(_) => AppendAnswer::Success,
            Answer::Through(id) => AppendAnswer::PartialSuccess(Some(ProtobufCodec::from_message(id)?)),
            Answer::Nothing(_) => AppendAnswer::PartialSuccess(None),
            Answer::Conflict(_) => AppendAnswer::Conflict,
            Answer::Higher(vote) => AppendAnswer::HigherVote(ProtobufCodec::from_message(vote)?),
        })
    }
}

impl ProtobufCodec for Candidacy {
    type Message = v1::RaftVoteRequest;

    fn to_message(&self) -> v1::RaftVoteRequest {
        let (vote, last) = (Some(self.vote.to_message()), log_id(&self.last_log_id));
        v1::RaftVoteRequest { vote, last, leadership_transfer: self.leadership_transfer }
    }

    fn from_message(request: v1::RaftVoteRequest) -> Result<Self> {
        let (vote, last_log_id) = (to_vote(request.vote)?, to_log_id(request.last)?);
        Ok(Candidacy { vote, last_log_id, leadership_transfer: request.leadership_transfer })
    }
}

impl ProtobufCodec for VoteResponse<Group> {
    type Message = v1::RaftVoteReply;

    fn to_message(&self) -> v1::RaftVoteReply {
        v1::RaftVoteReply { vote: Some(self.vote.to_message()), granted: self.vote_granted, last: log_id(&self.last_log_id) }
    }

    fn from_message(reply: v1::RaftVoteReply) -> Result<Self> {
        Ok(VoteResponse { vote: to_vote(reply.vote)?, vote_granted: reply.granted, last_log_id: to_log_id(reply.last)? })
    }
}

impl ProtobufCodec for TransferLeaderRequest<Group> {
    type Message = v1::RaftTransfer;

    fn to_message(&self) -> v1::RaftTransfer {
        let last = self.last_log_id().map(ProtobufCodec::to_message);
        v1::RaftTransfer { from: Some(self.from_leader().to_message()), to: *self.to_node_id(), last }
    }

    fn from_message(transfer: v1::RaftTransfer) -> Result<Self> {
        Ok(TransferLeaderRequest::new(to_vote(transfer.from)?, transfer.to, to_log_id(transfer.last)?))
    }
}

impl ProtobufCodec for TransferLeaderResponse<Group> {
    type Message = v1::RaftTransferred;

    fn to_message(&self) -> v1::RaftTransferred {
        use v1::raft_transferred::{Answer, Entries, Votes};
        let answer = match self {
            Ok(()) => Answer::Taken(true),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Answer::OtherVote(Votes { expected: Some(expected.to_message()), actual: Some(actual.to_message()) })
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Answer::NotFlushed(Entries { expected: log_id(expected), actual: log_id(actual) })
            }
        };
        v1::RaftTransferred { answer: Some(answer) }
    }

    fn from_message(transferred: v1::RaftTransferred) -> Result<Self> {
        use v1::raft_transferred::Answer;
        Ok(match required(transferred.answer, "raft_transferred.answer")? {
            Answer::Taken(_) => Ok(()),
            Answer::OtherVote(votes) => {
                Err(TransferLeaderError::VoteChanged { expected: to_vote(votes.expected)?, actual: to_vote(votes.actual)? })
            }
            Answer::NotFlushed(entries) => {
                Err(TransferLeaderError::LogNotFlushed { expected: to_log_id(entries.expected)?, actual: to_log_id(entries.actual)? })
            }
        })
    }
}

/// The header that precedes a state machine snapshot: the sender's vote and the snapshot's metadata.
pub(crate) type SnapshotHead = (VoteOf<Group>, SnapshotMetaOf<Group>);

impl ProtobufCodec for SnapshotHead {
    type Message = v1::RaftSnapshotHead;

    fn to_message(&self) -> v1::RaftSnapshotHead {
        let (vote, meta) = self;
        let (membership_at, membership) = stored_members(&meta.last_membership);
        v1::RaftSnapshotHead { vote: Some(vote.to_message()), last: log_id(&meta.last_log_id), membership_at, membership }
    }

    fn from_message(head: v1::RaftSnapshotHead) -> Result<Self> {
        let last_membership = to_stored_members(head.membership_at, head.membership)?;
        Ok((to_vote(head.vote)?, SnapshotMetaOf::<Group> { last_log_id: to_log_id(head.last)?, last_membership }))
    }
}

impl ProtobufCodec for SnapshotResponse<Group> {
    type Message = v1::RaftSnapshotReply;

    fn to_message(&self) -> v1::RaftSnapshotReply {
        v1::RaftSnapshotReply { vote: Some(self.vote.to_message()) }
    }

    fn from_message(reply: v1::RaftSnapshotReply) -> Result<Self> {
        Ok(SnapshotResponse::new(to_vote(reply.vote)?))
    }
}
