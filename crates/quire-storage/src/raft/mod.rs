//! The Raft group: openraft behind one module, its log and state machine in the ordered store.
//!
//! Acknowledged means fsynced on a majority. A proposal is appended to the log, where concurrent ones share an fsync, replicated, and
//! applied by `state_machine`, which alone decides what it does.

use std::fmt;

use bytes::Bytes;
use quire_proto::v1;
use quire_types::{LogTime, Lsn, Outcome};
use serde::{Deserialize, Serialize};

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
pub(crate) mod network;
pub(crate) mod peer_connections;
mod runtime;
pub(crate) mod snapshot;
mod spare_followers;
pub(crate) mod state_machine;
mod watch;

openraft::declare_raft_types!(
    /// The types of this group.
    pub(crate) Group:
        D = Proposal,
        R = Reply,
        AsyncRuntime = runtime::Runtime,
);

pub(crate) type Raft = openraft::Raft<Group, state_machine::StateMachine>;

/// What goes into the log. Groups at level 1 know the first three.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Proposal {
    /// A `LogEntry` of model.proto, as old logs have it.
    Entry(Bytes),
    /// Several, each with an LSN and an outcome of its own: they share a flush and a round trip.
    Entries(Vec<Bytes>),
    /// Names the log; the first one counts.
    Name(String),
    /// Several, and when the leader proposed them.
    Timed { at: LogTime, entries: Vec<Bytes> },
    /// A higher level; proposed when every node of the group knows it, as `version` of Quire does.
    Raise { to: u32, version: String },
    /// What was decided up to an LSN is in the archive, or will never be.
    Archived { through: Lsn, gap: bool },
    /// Earlier points are given up.
    Horizon(Horizon),
    /// The log's time goes back, after a clock was ahead.
    SetTime(LogTime),
}

/// The database can be read as of this LSN and later ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Horizon {
    pub(crate) lsn: Lsn,
    /// When it was committed.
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
    /// The encoded entries in it.
    pub(crate) fn parts(&self) -> &[Bytes] {
        match self {
            Proposal::Entry(bytes) => std::slice::from_ref(bytes),
            Proposal::Entries(entries) | Proposal::Timed { entries, .. } => entries,
            Proposal::Name(_) | Proposal::Raise { .. } | Proposal::Archived { .. } | Proposal::Horizon(_) | Proposal::SetTime(_) => &[],
        }
    }

    /// The same, to be filled in.
    pub(crate) fn parts_mut(&mut self) -> &mut [Bytes] {
        match self {
            Proposal::Entry(bytes) => std::slice::from_mut(bytes),
            Proposal::Entries(entries) | Proposal::Timed { entries, .. } => entries,
            Proposal::Name(_) | Proposal::Raise { .. } | Proposal::Archived { .. } | Proposal::Horizon(_) | Proposal::SetTime(_) => &mut [],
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
            Proposal::Entry(_) | Proposal::Entries(_) | Proposal::Timed { .. } => {
                let entries = self.parts();
                write!(f, "{} entries of {} bytes", entries.len(), entries.iter().map(Bytes::len).sum::<usize>())
            }
        }
    }
}

/// What applying it answered: an outcome for each entry, none for Raft's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reply(pub(crate) Vec<Outcome>);
