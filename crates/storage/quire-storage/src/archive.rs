//! The archive: the log's committed changes in the object store, from which alone the database can be restored.
//!
//! Every replica puts an entry's effects (not the request) into a `queue`, in the batch that applies the entry: see `raft::state_machine`.
//! The leader `upload`s the queue about once a second, and a later log entry removes it on all replicas. Periodically the leader writes a
//! full `checkpoint`, so that a restore need not start from the beginning. `replay` reads both, for `restore`, `verify` and `past`, which
//! builds historical views for readers. `history` finds which commit changed which table. `timelines` tracks which log wrote which objects
//! when several logs share a store; `identity` checks that a store belongs to a log; `heartbeats` show whether a log still runs;
//! `clock_steps` maps a time to an LSN after a clock was wrong.
//!
//! Only committed entries are applied, so two nodes that both believe they lead write the same changes. Their objects may overlap, and a
//! reader takes each LSN once. No commit waits for the archive.

use quire_objects::ObjectError;

use crate::store::StoreFailure;

pub(crate) mod names;

pub(crate) mod encoding;

pub(crate) mod queue;

pub(crate) mod timelines;

pub(crate) mod identity;

pub(crate) mod heartbeats;

pub(crate) mod clock_steps;

pub(crate) mod upload;

pub(crate) mod checkpoint;

pub(crate) mod segment_descriptions;

pub(crate) mod replay;

pub(crate) mod restore;

pub(crate) mod past;

pub(crate) mod history;

pub(crate) mod verify;

/// An error in reading or writing the archive.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error(transparent)]
    Objects(#[from] ObjectError),
    #[error(transparent)]
    Store(#[from] StoreFailure),
    /// The archive queue after this LSN, or a delta batch that it references, is missing. The archive can continue only with a new
    /// checkpoint.
    #[error("what was decided after LSN {0} is no longer on this node")]
    Gap(quire_types::Lsn),
    /// An archive object is corrupt.
    #[error("{key} is damaged: {reason}")]
    Damaged { key: String, reason: String },
}
