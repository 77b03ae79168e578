//! The archive's keys.
//!
//!     quire/<log>/changes/<first LSN>-<last LSN>-<term>             what was decided, in order
//!     quire/<log>/checkpoints/<LSN>-<random>/<number>, …, done      everything at one LSN
//!
//! LSNs have 16 hex digits, so that the order of names is theirs.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use quire_objects::{ObjectError, ObjectInfo, Objects};
use quire_types::{Lsn, Term};

const ROOT: &str = "quire";

/// Builds and lists the object keys of one log's archive.
#[derive(Clone, Debug)]
pub(crate) struct ArchiveKeys {
    root: String,
}

/// A complete checkpoint found in a listing of the archive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CheckpointName {
    pub(crate) lsn: Lsn,
    /// The key prefix of the checkpoint's objects.
    pub(crate) prefix: String,
    /// The size of the checkpoint's last object, `done`.
    pub(crate) done_bytes: u64,
    /// When the checkpoint's `done` object was written, as time since 1970-01-01 UTC by the store's clock.
    pub(crate) finished: Duration,
}

/// An archive object with the changes of an LSN range, as found in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChangesName {
    pub(crate) first: Lsn,
    pub(crate) last: Lsn,
    pub(crate) key: String,
    pub(crate) bytes: u64,
}

/// The checkpoints and change objects of one log's archive, sorted by LSN.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) checkpoints: Vec<CheckpointName>,
    pub(crate) changes: Vec<ChangesName>,
    /// The LSN and key of every checkpoint object, including those of unfinished checkpoints.
    pub(crate) parts: Vec<(Lsn, String)>,
}

impl Listing {
    pub(crate) fn first_change(&self) -> Option<Lsn> {
        self.changes.first().map(|changes| changes.first)
    }
}

impl ArchiveKeys {
    pub(crate) fn of(log: &str) -> ArchiveKeys {
        ArchiveKeys { root: format!("{ROOT}/{log}") }
    }

    pub(crate) fn changes(&self, first: Lsn, last: Lsn, term: Term) -> String {
        format!("{}/changes/{:016x}-{:016x}-{term}", self.root, first.0, last.0)
    }

    /// Returns the object key prefix for a new checkpoint of the archive.
    pub(crate) fn checkpoint(&self, lsn: Lsn, random: u64) -> String {
        format!("{}/checkpoints/{:016x}-{random:016x}", self.root, lsn.0)
    }

    pub(crate) async fn list(&self, objects: &Objects) -> Result<Listing, ObjectError> {
        Ok(self.sort(objects.list(&self.root).await?))
    }

    /// Lists only the archive's checkpoints.
    pub(crate) async fn checkpoints(&self, objects: &Objects) -> Result<Listing, ObjectError> {
        Ok(self.sort(objects.list(&format!("{}/checkpoints", self.root)).await?))
    }

    /// Adds at least the change objects after `lsn` to a listing of checkpoints. Avoids a full listing, which takes 87 sequential requests
    /// for a day of changes.
    pub(crate) async fn with_changes(&self, objects: &Objects, listing: Listing, lsn: Lsn) -> Result<Listing, ObjectError> {
        if let Some(earlier) = listing.checkpoints.iter().rfind(|checkpoint| checkpoint.lsn < lsn) {
            let changes = self.changes_from(objects, earlier.lsn).await?;
            // Otherwise one object may span both checkpoints.
            if changes.first().is_some_and(|changes| changes.first.0 <= lsn.0 + 1) {
                return Ok(Listing { changes, ..listing });
            }
        }
        self.list(objects).await
    }

    /// Lists the change objects that begin at `first` or later.
    pub(crate) async fn changes_from(&self, objects: &Objects, first: Lsn) -> Result<Vec<ChangesName>, ObjectError> {
        let folder = format!("{}/changes", self.root);
        Ok(self.sort(objects.list_after(&folder, Some(&format!("{folder}/{:016x}", first.0))).await?).changes)
    }

    /// The lengths of all objects of the log's checkpoints, by key.
    pub(crate) async fn checkpoint_lengths(&self, objects: &Objects) -> Result<HashMap<String, u64>, ObjectError> {
        let found = objects.list(&format!("{}/checkpoints", self.root)).await?;
        Ok(found.into_iter().map(|object| (object.key, object.bytes)).collect())
    }

    /// The logs that have an archive, and when each was last written to, as time since 1970-01-01 UTC.
    pub(crate) async fn logs(objects: &Objects) -> Result<BTreeMap<String, Duration>, ObjectError> {
        let mut logs = BTreeMap::new();
        for object in objects.list(ROOT).await? {
            let mut parts = object.key.split('/').skip(1);
            if let (Some(log), Some("changes" | "checkpoints")) = (parts.next(), parts.next()) {
                let last: &mut Duration = logs.entry(log.to_string()).or_default();
                *last = object.modified.max(*last);
            }
        }
        Ok(logs)
    }

    fn sort(&self, objects: Vec<ObjectInfo>) -> Listing {
        let mut listing = Listing::default();
        for ObjectInfo { key, bytes, modified } in objects {
            let Some(name) = key.strip_prefix(&self.root) else { continue };
            if let Some((first, last)) = name.strip_prefix("/changes/").and_then(range) {
                listing.changes.push(ChangesName { first, last, key, bytes });
            } else if let Some((lsn, part)) = name.strip_prefix("/checkpoints/").and_then(checkpoint_part) {
                if part == DONE {
                    let prefix = key[..key.len() - DONE.len() - 1].to_string();
                    listing.checkpoints.push(CheckpointName { lsn, prefix, done_bytes: bytes, finished: modified });
                }
                listing.parts.push((lsn, key));
            }
        }
        listing.changes.sort();
        listing.checkpoints.sort();
        listing
    }
}

const DONE: &str = "done";

/// The key of a checkpoint's part.
pub(crate) fn part(prefix: &str, number: usize) -> String {
    format!("{prefix}/{number:06}")
}

/// Returns the key of the `done` object, which marks a checkpoint complete.
pub(crate) fn done(prefix: &str) -> String {
    format!("{prefix}/{DONE}")
}

fn lsn(hex: &str) -> Option<Lsn> {
    u64::from_str_radix(hex, 16).ok().map(Lsn)
}

fn range(name: &str) -> Option<(Lsn, Lsn)> {
    let mut parts = name.split('-');
    Some((lsn(parts.next()?)?, lsn(parts.next()?)?))
}

fn checkpoint_part(name: &str) -> Option<(Lsn, &str)> {
    let (checkpoint, part) = name.split_once('/')?;
    Some((lsn(checkpoint.split('-').next()?)?, part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn changes_are_listed_from_the_checkpoint_before() -> Result<(), ObjectError> {
        let dir = tempfile::tempdir().expect("a directory");
        let (names, objects) = (ArchiveKeys::of("abc"), Objects::open(&format!("file://{}", dir.path().display()))?);
        let changes = [(1, 9), (10, 15), (16, 25), (26, 45), (46, 50)].map(|(first, last)| names.changes(Lsn(first), Lsn(last), Term(1)));
        for key in changes.into_iter().chain([10, 20, 30, 40].map(|lsn| done(&names.checkpoint(Lsn(lsn), 0)))) {
            objects.put_if_absent(&key, "x".into()).await?;
        }
        // One object reaches over the last two checkpoints.
        for (after, first) in [(10, 1), (20, 10), (30, 26), (40, 1)] {
            let listing = names.with_changes(&objects, names.checkpoints(&objects).await?, Lsn(after)).await?;
            assert_eq!((listing.first_change(), listing.checkpoints.len()), (Some(Lsn(first)), 4), "after {after}");
        }
        Ok(())
    }

    #[test]
    fn keys_say_what_they_are() {
        let names = ArchiveKeys::of("abc");
        let (first, second) = (names.checkpoint(Lsn(300), 7), names.checkpoint(Lsn(20), 8));
        let keys = [
            names.changes(Lsn(21), Lsn(300), Term(3)),
            names.changes(Lsn(1), Lsn(20), Term(12)),
            part(&first, 0),
            part(&second, 0),
            done(&second),
            "quire/abc/else".to_string(),
        ];
        let listing = names.sort(keys.clone().map(|key| ObjectInfo { key, bytes: 7, modified: Duration::MAX }).into());
        let changes = |first, last, key: &String| ChangesName { first: Lsn(first), last: Lsn(last), key: key.clone(), bytes: 7 };
        assert_eq!(listing.changes, [changes(1, 20, &keys[1]), changes(21, 300, &keys[0])]);
        assert_eq!(
            listing.checkpoints,
            [CheckpointName { lsn: Lsn(20), prefix: second, done_bytes: 7, finished: Duration::MAX }],
            "the other one is not done"
        );
        assert_eq!(listing.parts.len(), 3);
    }
}
