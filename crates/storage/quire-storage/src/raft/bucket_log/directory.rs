//! The data directory of a node with a log store, and the file `log-store` that marks it.
//!
//! A marked directory may lack commits or have entries that were never put, so no node starts on it without the log store.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::oneshot;

use super::{LogStoreError, PAGE};
use crate::log_damage::LOG;
use crate::store::{OrderedStore, RocksStore};

const FILE: &str = "log-store";

/// What a marked data directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    /// A copy of the log store's log, or a part of it.
    Cache,
    /// A whole log that is on its way into the log store, and may have arrived.
    Importing,
    /// A whole log, which counts if the log store ends with the batch of this id.
    Leaving(u64),
}

/// A data directory that no other process with a log store uses.
pub(super) struct Directory {
    path: PathBuf,
    _lock: File,
}

/// Refuses a marked data directory to a node without a log store.
pub(crate) fn check_unmarked(data_dir: &Path) -> Result<(), String> {
    match data_dir.join(FILE).try_exists() {
        Ok(false) => Ok(()),
        Ok(true) => Err(format!(
            "its database has its log in a bucket. Give --log-store, and to move the log to this directory also --leave-log-store (see {PAGE})"
        )),
        Err(error) => Err(error.to_string()),
    }
}

impl Directory {
    pub(super) fn open(path: &Path) -> Result<Directory, LogStoreError> {
        fs::create_dir_all(path)?;
        let lock = File::open(path)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(LogStoreError::Local(format!("another process uses {}", path.display()))),
            Err(TryLockError::Error(error)) => return Err(error.into()),
        }
        crate::format::check(path).map_err(LogStoreError::Local)?;
        Ok(Directory { path: path.to_path_buf(), _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn has_log(&self) -> io::Result<bool> {
        self.path.join(LOG).try_exists()
    }

    pub(super) fn mark(&self) -> Result<Option<Mark>, LogStoreError> {
        let text = match fs::read_to_string(self.path.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        let mark = match text.trim() {
            "cache" => Some(Mark::Cache),
            "importing" => Some(Mark::Importing),
            other => other.strip_prefix("leaving ").and_then(|id| id.parse().ok()).map(Mark::Leaving),
        };
        mark.map(Some).ok_or_else(|| LogStoreError::Local(format!("{} is damaged", self.path.join(FILE).display())))
    }

    /// Changes or removes the mark, atomically and durably.
    pub(super) fn set_mark(&self, mark: Option<Mark>) -> io::Result<()> {
        let path = self.path.join(FILE);
        let text = mark.map(|mark| match mark {
            Mark::Cache => "cache".to_string(),
            Mark::Importing => "importing".to_string(),
            Mark::Leaving(id) => format!("leaving {id}"),
        });
        if let Some(text) = text {
            let new = path.with_extension("new");
            let mut file = File::create(&new)?;
            writeln!(file, "{text}")?;
            file.sync_all()?;
            fs::rename(new, path)?;
        } else {
            fs::remove_file(path)?;
        }
        File::open(&self.path)?.sync_all()
    }

    /// Marks the directory as a cache, and replaces its log by an empty one. The cache of pages stays.
    pub(super) fn new_log(&self) -> Result<OpenLog, LogStoreError> {
        self.set_mark(Some(Mark::Cache))?;
        if self.has_log()? {
            fs::remove_dir_all(self.path.join(LOG))?;
        }
        OpenLog::open(&self.path.join(LOG))
    }

    /// Opens the directory's own log, which must have all that it has acknowledged.
    pub(super) fn own_log(&self) -> Result<OpenLog, LogStoreError> {
        let opened = crate::log_damage::open(&self.path, true).map_err(LogStoreError::Local)?;
        Ok(OpenLog { store: opened.store, closed: opened.closed })
    }
}

/// A log on disk, which is open until [`OpenLog::close`] has returned.
pub(super) struct OpenLog {
    pub(super) store: Arc<dyn OrderedStore>,
    closed: oneshot::Receiver<()>,
}

impl OpenLog {
    pub(super) fn open(dir: &Path) -> Result<OpenLog, LogStoreError> {
        let (store, closed) = RocksStore::open(dir)?;
        Ok(OpenLog { store, closed })
    }

    pub(super) async fn close(self) {
        drop(self.store);
        // The store signals that it is closed by dropping the sender.
        let _closed = self.closed.await;
    }
}
