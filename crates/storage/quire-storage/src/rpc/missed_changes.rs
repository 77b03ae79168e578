//! Brings a compute node up to date that has missed more entries than this node keeps in memory.
//!
//! Such a caller usually gets the whole view. During an outage of the object store the view may list millions of delta batches, and a caller
//! would fall behind again while it receives them. The archive's queue then has every entry since the outage began, and serves instead.

use std::sync::Arc;

use quire_kit::task;
use quire_types::{Change, Lsn, View};

use crate::archive::{ArchiveError, queue};
use crate::replica::{AppliedEntry, Replica, ViewUpdate};
use crate::store::OrderedStore;

/// The number of delta batches below which the whole view is always sent. Encoding it takes some milliseconds.
const BATCHES_MIN: u64 = 32_768;
/// The number of queued entries that are read at a time.
const ENTRIES_AT_ONCE: u64 = 4096;

/// Returns the changes for a caller that knows the log up to `known`, like [`crate::replica::PublishedState::since`].
pub(super) async fn since(replica: &Replica, log_name: &str, known: Lsn, names_only: bool) -> Option<ViewUpdate> {
    if let Some(view) = replica.published().view_beyond_recent(log_name, known)
        && is_larger_than_changes(&view, known)
    {
        let store = replica.store.clone();
        let lsn = view.lsn;
        match task::blocking(move || read_changes(store.as_ref(), known, lsn)).await {
            Ok(changes) => {
                let told = vec![Arc::new(AppliedEntry::new(lsn, changes, vec![]))];
                return Some(ViewUpdate { log_name: log_name.to_string(), lsn, full: false, told, ids_only: None });
            }
            Err(error) => tracing::debug!(%error, "a caller that has fallen behind gets the whole view"),
        }
    }
    replica.published().since(log_name, known, names_only)
}

/// Whether sending a view costs more than sending the entries after `known`. A queued entry costs about as much as two delta batches.
fn is_larger_than_changes(view: &View, known: Lsn) -> bool {
    let batches: u64 = view.tables.values().map(|rows| rows.delta.len() as u64).sum();
    batches >= BATCHES_MIN.max(2 * (view.lsn.0 - known.0))
}

/// Reads the changes of the entries after one LSN and up to another. Fails if the queue lacks one of them.
fn read_changes(store: &dyn OrderedStore, mut after: Lsn, through: Lsn) -> Result<Vec<Change>, ArchiveError> {
    let mut changes = vec![];
    while after < through {
        let last = through.min(Lsn(after.0 + ENTRIES_AT_ONCE));
        let entries = queue::between(store, Lsn(after.0 + 1), last)?;
        if entries.len() as u64 != last.0 - after.0 {
            return Err(ArchiveError::Gap(after));
        }
        for change in entries.into_iter().flat_map(|entry| entry.changes) {
            changes.push(Change::try_from(change).map_err(|error| queue::damaged(&error))?);
        }
        after = last;
    }
    Ok(changes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quire_types::{LogTime, RowId, TableId};

    use super::*;

    #[test]
    fn the_queue_gives_all_missed_changes_or_none() {
        let dir = tempfile::tempdir().unwrap();
        let store = crate::log_damage::open(dir.path(), true).unwrap().store;
        let change = |lsn: u64| Change::RowLimit { table: TableId(1), next: RowId(lsn) };
        store.write((10..=5000).map(|lsn| queue::put(Lsn(lsn), LogTime(0), &[change(lsn)], 0).0).collect()).unwrap();
        let read = |after, through| read_changes(&*store, Lsn(after), Lsn(through));
        assert_eq!(read(9, 4999).unwrap(), (10..=4999).map(change).collect::<Vec<_>>());
        assert!(matches!(read(8, 20), Err(ArchiveError::Gap(_))));
        assert!(matches!(read(9, 5001), Err(ArchiveError::Gap(_))));
    }
}
