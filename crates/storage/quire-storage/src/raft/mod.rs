//! The Raft group: openraft, with its log and state machine in the ordered store.
//!
//! Acknowledged means fsynced on a majority. A proposal is appended to the log, where concurrent ones share an fsync, replicated, and
//! applied by `state_machine`, which alone decides what it does.

use std::fmt;

use bytes::Bytes;
use quire_proto::v1;
use quire_types::{Incarnation, LogTime, Lsn, Outcome};
use serde::{Deserialize, Serialize};

pub(crate) mod bucket_log;
pub(crate) mod elections;
pub(crate) mod follower_lag;
pub(crate) mod leadership_transfer;
pub(crate) mod level_change;
pub(crate) mod members;
pub(crate) mod membership_change;
pub(crate) mod rejoin_guard;
pub(crate) mod restored;

pub(crate) mod agreed;
pub(crate) mod cluster;
pub(crate) mod codec;
mod commit_notices;
pub(crate) mod envelope;
pub(crate) mod large_entries;
pub(crate) mod log_purge;
pub(crate) mod log_store;
mod log_tail;
pub(crate) mod messages;
pub(crate) mod network;
pub(crate) mod node_address;
pub(crate) mod peer_connections;
mod runtime;
pub(crate) mod snapshot;
mod spare_followers;
pub(crate) mod state_machine;
mod watch;

openraft::declare_raft_types!(
    /// The openraft type configuration of the storage group.
    pub(crate) Group:
        D = Proposal,
        R = Reply,
        Node = node_address::NodeAddress,
        AsyncRuntime = runtime::Runtime,
);

pub(crate) type Raft = openraft::Raft<Group, state_machine::StateMachine>;

/// The payload of a Raft log entry. Groups at feature level 1 know only the first three variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Proposal {
    /// A single encoded `LogEntry` of model.proto, as found in old logs.
    Entry(Bytes),
    /// Several encoded log entries that share a flush and a round trip. Each gets its own LSN and outcome.
    Entries(Vec<Bytes>),
    /// Sets the log's name. Only the first such proposal takes effect.
    Name(String),
    /// Several encoded log entries, with the time at which the leader proposed them.
    Timed { at: LogTime, entries: Vec<Bytes> },
    /// Raises the feature level once every node supports it. `version` is a Quire version that knows the level.
    Raise { to: u32, version: String },
    /// Records that changes up to an LSN are archived or, with `gap`, never will be.
    Archived { through: Lsn, gap: bool },
    /// Advances the oldest point in time as of which the database can be read.
    Horizon(Horizon),
    /// Sets the log's time back after a clock was ahead.
    SetTime(LogTime),
    /// Lists a compute node's connection for locks, which may then reclaim its locks from a new leader.
    Attach(u64),
    /// Removes connections for locks from the list. Only then may their locks go to others.
    Expel(Vec<u64>),
    /// Lists an incarnation of a compute node, whose commits are accepted from then on.
    Admit(Incarnation),
    /// Removes incarnations from the list, so that their commits are refused.
    Fence(Vec<Incarnation>),
    /// Makes a log without a name the standby of the log with this name.
    Follow(String),
    /// Commits of a standby's primary, as encoded records of its archive.
    Replayed(Vec<Bytes>),
    /// Records of a checkpoint of a standby's primary, from the number `first` on.
    Staged { first: u64, records: Vec<Bytes> },
    /// Replaces a standby's database by the staged checkpoint.
    Rebase(Rebase),
    /// Makes a primary refuse commits.
    Demote,
    /// Makes a standby or a demoted primary take commits.
    Promote,
}

/// The end of a staged checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rebase {
    pub(crate) lsn: Lsn,
    pub(crate) at: LogTime,
    /// The number of the checkpoint's records.
    pub(crate) records: u64,
}

/// Whether a log takes commits.
pub(crate) use v1::raft_applied::Duty;

/// One node's time as the leader. openraft allows several leaders in turn within a term, in the order of their ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) node: u64,
}

impl From<Leadership> for v1::Leadership {
    fn from(Leadership { term, node }: Leadership) -> v1::Leadership {
        v1::Leadership { term, node }
    }
}

/// The oldest point as of which the database can be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Horizon {
    pub(crate) lsn: Lsn,
    /// The commit time of the oldest LSN as of which the database can be read.
    pub(crate) at: LogTime,
}

impl From<Horizon> for v1::Horizon {
    fn from(horizon: Horizon) -> v1::Horizon {
        v1::Horizon { lsn: horizon.lsn.0, at_us: horizon.at.0 }
    }
}

impl From<v1::Horizon> for Horizon {
    fn from(horizon: v1::Horizon) -> Horizon {
        Horizon { lsn: Lsn(horizon.lsn), at: LogTime(horizon.at_us) }
    }
}

impl Proposal {
    /// Returns the encoded log entries in the proposal.
    pub(crate) fn parts(&self) -> &[Bytes] {
        match self {
            Proposal::Entry(bytes) => std::slice::from_ref(bytes),
            Proposal::Entries(entries) | Proposal::Timed { entries, .. } => entries,
            Proposal::Replayed(records) | Proposal::Staged { records, .. } => records,
            Proposal::Name(_)
            | Proposal::Raise { .. }
            | Proposal::Archived { .. }
            | Proposal::Horizon(_)
            | Proposal::SetTime(_)
            | Proposal::Attach(_)
            | Proposal::Expel(_)
            | Proposal::Admit(_)
            | Proposal::Fence(_)
            | Proposal::Follow(_)
            | Proposal::Rebase(_)
            | Proposal::Demote
            | Proposal::Promote => &[],
        }
    }

    /// Returns mutable access to the encoded log entries in the proposal.
    pub(crate) fn parts_mut(&mut self) -> &mut [Bytes] {
        match self {
            Proposal::Entry(bytes) => std::slice::from_mut(bytes),
            Proposal::Entries(entries) | Proposal::Timed { entries, .. } => entries,
            Proposal::Replayed(records) | Proposal::Staged { records, .. } => records,
            Proposal::Name(_)
            | Proposal::Raise { .. }
            | Proposal::Archived { .. }
            | Proposal::Horizon(_)
            | Proposal::SetTime(_)
            | Proposal::Attach(_)
            | Proposal::Expel(_)
            | Proposal::Admit(_)
            | Proposal::Fence(_)
            | Proposal::Follow(_)
            | Proposal::Rebase(_)
            | Proposal::Demote
            | Proposal::Promote => &mut [],
        }
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Proposal::Name(name) => write!(f, "log name {name}"),
            Proposal::Raise { to, .. } => write!(f, "level {to}"),
            Proposal::Archived { through, .. } => write!(f, "archived through {through}"),
            Proposal::Horizon(horizon) => write!(f, "horizon {}", horizon.lsn),
            Proposal::SetTime(at) => write!(f, "time {}", at.0),
            Proposal::Attach(connection) => write!(f, "attach {connection}"),
            Proposal::Expel(connections) => write!(f, "expel {connections:?}"),
            Proposal::Admit(incarnation) => write!(f, "admit {incarnation}"),
            Proposal::Fence(incarnations) => write!(f, "fence {incarnations:?}"),
            Proposal::Follow(log) => write!(f, "follow {log}"),
            Proposal::Rebase(rebase) => write!(f, "rebase on {}", rebase.lsn),
            Proposal::Demote => f.write_str("demote"),
            Proposal::Promote => f.write_str("promote"),
            Proposal::Entry(_) | Proposal::Entries(_) | Proposal::Timed { .. } | Proposal::Replayed(_) | Proposal::Staged { .. } => {
                let entries = self.parts();
                write!(f, "{} entries of {} bytes", entries.len(), entries.iter().map(Bytes::len).sum::<usize>())
            }
        }
    }
}

/// The result of applying a Raft entry: an outcome for each log entry in it, and none for Raft's own entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reply(pub(crate) Vec<Outcome>);
