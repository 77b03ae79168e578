//! What the log has agreed on beside the database, as far as this node has applied it.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_log::Level;
use quire_types::{LogTime, Lsn, Term};

use super::Horizon;
use super::codec::Form;

/// Clones share it. The state machine says what it is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Agreed(Arc<Mutex<Terms>>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Terms {
    /// The level in force.
    pub(crate) level: Level,
    /// The last entry's term.
    pub(crate) term: Term,
    /// The last entry's time.
    pub(crate) at: LogTime,
    /// What was decided up to here has left the queue of the archive.
    pub(crate) archived: Lsn,
    /// Of it, not everything up to here is in the archive: it needs a checkpoint that is not older.
    pub(crate) gap: Lsn,
    /// Earlier points cannot be read. Before level 5 nothing is known of it.
    pub(crate) horizon: Horizon,
    /// Bytes that ever went through this node's queue; only differences mean something.
    pub(crate) queued_bytes: u64,
}

impl Agreed {
    pub(super) fn set(&self, terms: Terms) {
        *self.0.lock() = terms;
    }

    pub(crate) fn terms(&self) -> Terms {
        *self.0.lock()
    }

    /// The level in force.
    pub(crate) fn level(&self) -> Level {
        self.terms().level
    }

    /// How to write for Raft.
    pub(crate) fn form(&self) -> Form {
        Form::at(self.level())
    }
}
