//! Opens a node's log, and handles a log that has lost durable writes.
//!
//! A node that lacks entries it acknowledged must not vote as if it had them: it could elect a leader without acknowledged commits. If the
//! group has other nodes, the log is set aside and the node starts as with a new disk; `raft::rejoin_guard` does the rest. A single node
//! has no peer to recover from, and does not start.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quire_kit::task;
use tokio::sync::oneshot;

use crate::durable_position;
use crate::store::{OpenError, RocksStore};

pub(crate) const LOG: &str = "log";
/// The directory where a damaged log is kept until the node has caught up with the group.
const SET_ASIDE: &str = "log.damaged";
const PAGE: &str = "docs/operating/log-damaged.md";

/// An opened log store that is intact or new.
pub(crate) struct OpenedLog {
    pub(crate) store: Arc<RocksStore>,
    /// Completes when the store has been closed again.
    pub(crate) closed: oneshot::Receiver<()>,
    /// The path of the damaged log that this log replaces, if any.
    pub(crate) replaces: Option<PathBuf>,
}

/// Opens the log in a node's data directory. `alone` means that the group has only this node.
pub(crate) fn open(data_dir: &Path, alone: bool) -> Result<OpenedLog, String> {
    let (dir, set_aside) = (data_dir.join(LOG), data_dir.join(SET_ASIDE));
    let opened = match alone {
        // Check twice: if another process has the log open, a file that it is removing looks like damage. The directory's lock then reports
        // the real cause.
        true => RocksStore::check(&dir).or_else(|_| RocksStore::check(&dir)).and_then(|()| RocksStore::open(&dir)),
        false => RocksStore::open(&dir),
    };
    let (store, closed) = match opened {
        Err(OpenError::Damaged(reason)) if alone => return Err(single_node_error(&dir, &reason)),
        Err(OpenError::Damaged(reason)) => {
            tracing::error!(
                reason,
                dir = %dir.display(),
                kept = %set_aside.display(),
                page = "docs/operating/log-damaged.md",
                "this node's log has lost what it had acknowledged; it begins anew and has everything from the others"
            );
            let replaced = replace(data_dir, &dir, &set_aside);
            replaced.map_err(|error| format!("cannot set the damaged log aside as {}: {error}", set_aside.display()))?;
            RocksStore::open(&dir)
        }
        opened => opened,
    }
    .map_err(|error| error.to_string())?;
    Ok(OpenedLog { store, closed, replaces: set_aside.exists().then_some(set_aside) })
}

/// Formats the one-line startup error for a damaged log in a single-node group.
fn single_node_error(dir: &Path, reason: &str) -> String {
    format!(
        "its log is damaged: {reason}. There is no other storage node to have the lost commits from. Put back a copy of the directory, or \
         remove {} to go on without them (see {PAGE})",
        dir.join(durable_position::FILE).display()
    )
}

/// Sets a damaged log aside. If an earlier damaged log is still there, deletes this one instead: the node had not caught up, so the other
/// nodes have all of its content.
fn replace(data_dir: &Path, dir: &Path, set_aside: &Path) -> io::Result<()> {
    if set_aside.exists() {
        fs::remove_dir_all(dir)?
    } else {
        fs::rename(dir, set_aside)?
    }
    File::open(data_dir)?.sync_all()
}

/// Removes the damaged log of a node that has caught up: the group has all of it.
pub(crate) async fn forget(damaged: PathBuf) {
    let shown = damaged.display().to_string();
    match task::blocking(move || fs::remove_dir_all(damaged)).await {
        Ok(()) => tracing::info!(dir = shown, "the damaged log is removed: this node has everything again"),
        Err(error) => tracing::warn!(dir = shown, %error, "cannot remove the damaged log"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use bytes::Bytes;

    use super::*;
    use crate::store::{Family, OrderedStore, Write};

    const ENTRIES: u64 = 100;

    /// Creates a data directory whose log has some durable entries.
    fn written() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let opened = open(dir.path(), true).unwrap();
        for index in 0..ENTRIES {
            let entry = Write::Put(Family::Log, index.to_be_bytes().as_slice().into(), Bytes::from(vec![index as u8 + 1; 200]).into());
            opened.store.write(vec![entry]).unwrap();
            opened.store.sync().unwrap();
        }
        dir
    }

    fn entries(opened: &OpenedLog) -> usize {
        opened.store.scan(Family::Log, &[], None, usize::MAX).unwrap().len()
    }

    fn write_ahead_log(dir: &Path) -> PathBuf {
        let files = fs::read_dir(dir.join(LOG)).unwrap().map(|file| file.unwrap().path());
        files.filter(|path| path.extension().is_some_and(|e| e == "log")).max().unwrap()
    }

    /// Edits the bytes of the write-ahead log, without its trailing zeros.
    fn change(dir: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let path = write_ahead_log(dir);
        let mut bytes = fs::read(&path).unwrap();
        bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1);
        change(&mut bytes);
        fs::write(path, bytes).unwrap();
    }

    fn flip(at: usize) -> impl FnOnce(&mut Vec<u8>) {
        move |bytes| {
            let at = bytes.len() * at / 100;
            bytes[at..at + 8].iter_mut().for_each(|byte| *byte ^= 0x11);
        }
    }

    #[test]
    fn a_log_that_lost_something_is_set_aside() {
        for place in [10, 50, 99] {
            let dir = written();
            change(dir.path(), flip(place));
            let opened = open(dir.path(), false).unwrap();
            assert_eq!((entries(&opened), opened.replaces.clone()), (0, Some(dir.path().join(SET_ASIDE))), "damage at {place} %");
            drop(opened);
            // until the node has caught up, after which it is removed
            assert!(open(dir.path(), false).unwrap().replaces.is_some());
        }
        let cut = written();
        change(cut.path(), |bytes| bytes.truncate(bytes.len() / 2));
        assert!(open(cut.path(), false).unwrap().replaces.is_some());
        let gone = written();
        fs::remove_file(write_ahead_log(gone.path())).unwrap();
        assert!(open(gone.path(), false).unwrap().replaces.is_some());
    }

    #[test]
    fn alone_such_a_log_stays_as_it_is() {
        let dir = written();
        change(dir.path(), flip(50));
        let damaged = fs::read(write_ahead_log(dir.path())).unwrap();
        for _ in 0..2 {
            let reason = open(dir.path(), true).err().unwrap();
            assert!(reason.contains("acknowledged") && reason.contains(PAGE) && !reason.contains('\n'), "{reason}");
            assert_eq!(fs::read(write_ahead_log(dir.path())).unwrap(), damaged);
        }
        fs::remove_file(dir.path().join(LOG).join(durable_position::FILE)).unwrap();
        let opened = open(dir.path(), true).unwrap();
        assert!((1..ENTRIES as usize).contains(&entries(&opened)), "it goes on from before the damage");
        drop(opened);
        assert!(open(dir.path(), true).is_ok(), "which is noted");
    }

    #[test]
    fn a_torn_tail_is_no_damage() {
        let dir = written();
        change(dir.path(), |bytes| bytes.extend_from_within(..60));
        for alone in [true, false] {
            let opened = open(dir.path(), alone).unwrap();
            assert_eq!((entries(&opened), opened.replaces.clone()), (ENTRIES as usize, None));
        }
    }

    #[test]
    fn a_log_of_an_earlier_version_is_taken_as_it_is() {
        let dir = written();
        fs::remove_file(dir.path().join(LOG).join(durable_position::FILE)).unwrap();
        change(dir.path(), flip(50));
        let opened = open(dir.path(), false).unwrap();
        assert!(entries(&opened) > 0 && opened.replaces.is_none());
    }
}
