//! The replicated settings and positions that the log holds beside the database, as far as this node has applied the log.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_log::Level;
use quire_types::{LogTime, Lsn, Term};

use super::codec::RaftEncoding;
use super::{Duty, Horizon};

/// A shared handle to the log's feature level, time, oldest readable point and archive position, which the state machine updates.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedLogStatus(Arc<Mutex<LogStatus>>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogStatus {
    /// The feature level in force.
    pub(crate) level: Level,
    /// The Raft term of the last applied entry.
    pub(crate) term: Term,
    /// The node that wrote the last applied entry.
    pub(crate) leader: u64,
    /// The LSN after which the outcomes of all commits are retained.
    pub(crate) outcomes_since: Lsn,
    /// The time of the last applied entry.
    pub(crate) at: LogTime,
    /// The LSN up to which changes have been removed from the archive queue.
    pub(crate) archived: Lsn,
    /// The LSN up to which the archive may have gaps. The archive needs a checkpoint at or after this LSN.
    pub(crate) gap: Lsn,
    /// The oldest point in time as of which the database can be read. Unknown below feature level 5.
    pub(crate) horizon: Horizon,
    /// The total bytes ever added to this node's archive queue. Only differences are meaningful.
    pub(crate) queued_bytes: u64,
    pub(crate) duty: Duty,
}

impl LogStatus {
    /// Returns the time of the last commit if the log takes none, as a snapshot carries it.
    pub(crate) fn standby_at_us(&self) -> Option<u64> {
        (self.duty != Duty::Primary).then_some(self.at.0)
    }
}

impl SharedLogStatus {
    pub(super) fn set(&self, terms: LogStatus) {
        *self.0.lock() = terms;
    }

    pub(crate) fn terms(&self) -> LogStatus {
        *self.0.lock()
    }

    /// Returns the feature level in force.
    pub(crate) fn level(&self) -> Level {
        self.terms().level
    }

    /// Returns the encoding for Raft's records and messages at the current feature level.
    pub(crate) fn form(&self) -> RaftEncoding {
        RaftEncoding::at(self.level())
    }
}
