//! The archive: what the log has decided, in the object store, so that the database can be had from there alone.
//!
//! Every replica puts what an entry did (not what was asked for) into a `queue`, in the batch that applies the entry: see
//! `raft::state_machine`. The leader `upload`s the queue about once a second, then an entry of the log removes it everywhere; now and then it
//! writes a `checkpoint` of everything, so that a restore need not begin at the beginning. `replay` reads both, for `restore` and `verify`,
//! and for `past`, which makes earlier points for readers. `history` says which commit changed which table.
//! `timelines` says which log wrote what, when several use one store; `identity` whether a store is a log's at all; `heartbeats` whether a
//! log still runs; `clock_steps` which LSN a time means after a clock was wrong.
//!
//! Applied is committed: two nodes that both believe to lead write the same decisions. Their objects may overlap, and a reader takes each LSN
//! once. No commit waits for the archive.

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

/// Why something of the archive was not written or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error(transparent)]
    Objects(#[from] ObjectError),
    #[error(transparent)]
    Store(#[from] StoreFailure),
    /// The queue, or a delta batch that it names, is not there: what follows needs a new checkpoint.
    #[error("what was decided after LSN {0} is no longer on this node")]
    Gap(quire_types::Lsn),
    /// An object is not what was written.
    #[error("{key} is damaged: {reason}")]
    Damaged { key: String, reason: String },
}
