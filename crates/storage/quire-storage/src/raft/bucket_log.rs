//! The log in a bucket, the *log store*, which is the disk of a Raft group with one voter.
//!
//! The log's owner puts numbered batches of entries, each only if absent, and Raft commits only what is put (`writer`). A node takes the
//! log over by putting a *fence* under the next number, which ends the old owner at its next put (`takeover`). The old owner has stopped
//! serving by then, because its `lease` has run out. Now and then the owner stores its state, and deletes the batches that the state covers
//! (`states`). The data directory is a cache (`directory`), which each start fills from the newest state and the batches after it (`chain`).

use std::io;
use std::time::Duration;

use quire_objects::ObjectError;

use crate::archive::ArchiveError;
use crate::store::{OpenError, StoreFailure};

pub(crate) mod directory;
pub(crate) mod lease;
pub(crate) mod states;
pub(crate) mod takeover;
pub(crate) mod unarchived;
pub(crate) mod writer;

mod chain;
mod keys;
mod parts;

const PAGE: &str = "docs/operating/log-store.md";

/// The options of a log that is kept in a bucket.
#[derive(Clone, Debug)]
pub struct LogStoreOptions {
    /// URL of the log store.
    pub url: String,
    /// The least time between two puts of entries.
    pub commit_interval: Duration,
    /// Whether the log moves from the log store to the data directory.
    pub leaves: bool,
}

/// The reason that the log store cannot be read or taken over.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogStoreError {
    #[error(transparent)]
    Objects(ObjectError),
    /// An object is missing or unreadable. That is no damage if the owner has just stored a new state.
    #[error("{key} is missing or damaged ({reason}). `quire restore` brings the database back from its archive (see {PAGE})")]
    Damaged { key: String, reason: String },
    /// The log store does not fit the options or the data directory. The message says what to do.
    #[error("{0} (see {PAGE})")]
    Refused(String),
    #[error("cannot use the data directory: {0}")]
    Local(String),
}

impl LogStoreError {
    fn damaged(key: &str, reason: impl ToString) -> LogStoreError {
        LogStoreError::Damaged { key: key.to_string(), reason: reason.to_string() }
    }
}

impl From<ObjectError> for LogStoreError {
    fn from(error: ObjectError) -> LogStoreError {
        match &error {
            ObjectError::NotFound { key } => LogStoreError::damaged(key, "it does not exist"),
            ObjectError::TooShort { key, .. } => LogStoreError::damaged(key, "it is too short"),
            _ => LogStoreError::Objects(error),
        }
    }
}

impl From<ArchiveError> for LogStoreError {
    fn from(error: ArchiveError) -> LogStoreError {
        match error {
            ArchiveError::Objects(error) => error.into(),
            ArchiveError::Damaged { key, reason } => LogStoreError::Damaged { key, reason },
            ArchiveError::Store(_) | ArchiveError::Gap(_) => LogStoreError::Local(error.to_string()),
        }
    }
}

impl From<io::Error> for LogStoreError {
    /// Finds the log store's own error again, which the stream of a state carries as an IO error.
    fn from(error: io::Error) -> LogStoreError {
        error.downcast().unwrap_or_else(|error| LogStoreError::Local(error.to_string()))
    }
}

impl From<StoreFailure> for LogStoreError {
    fn from(error: StoreFailure) -> LogStoreError {
        LogStoreError::Local(error.to_string())
    }
}

impl From<OpenError> for LogStoreError {
    fn from(error: OpenError) -> LogStoreError {
        LogStoreError::Local(error.to_string())
    }
}
