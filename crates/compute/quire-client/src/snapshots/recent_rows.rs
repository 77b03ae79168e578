//! A cache of the delta rows that arrive with snapshots: those of the latest small commits, which the snapshot's reader needs next.
//! It also has the rows of the node's own larger commits, which no snapshot brings.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_proto::v1;
use quire_types::{Commit, DeltaMeta, Lsn, TableId};

/// The most delta batches cached. The oldest are evicted, and fetched again on demand.
const BATCHES_MAX: usize = 4096;
/// The most bytes of the node's own rows that are cached. The oldest are evicted.
const OWN_BYTES_MAX: usize = 8 << 20;
/// The sizes of a commit's rows at which they are cached. Fewer arrive with a snapshot, and more are worth a request.
const OWN_COMMIT_BYTES: RangeInclusive<usize> = (2 << 10)..=(2 << 20);

/// A cache of recent delta batches, by table and first row id.
#[derive(Debug, Default)]
pub(crate) struct RecentRows {
    kept: Mutex<RowCache>,
}

#[derive(Debug, Default)]
struct RowCache {
    /// The id of the log that the cached rows belong to.
    log_id: String,
    rows: HashMap<(TableId, u64), Bytes>,
    /// The cache keys in insertion order, for eviction.
    order: VecDeque<(TableId, u64)>,
    /// The rows of the node's own commits. A commit adds at most one batch to a table's delta.
    own: BTreeMap<(Lsn, TableId), Bytes>,
    own_bytes: usize,
}

/// Returns the rows of a commit by table, if they are worth [caching](RecentRows::keep_own).
pub(crate) fn own_rows(commit: &Commit) -> Vec<(TableId, Bytes)> {
    if !OWN_COMMIT_BYTES.contains(&commit.writes.iter().map(|write| write.rows.len()).sum::<usize>()) {
        return vec![];
    }
    commit.writes.iter().filter(|write| write.row_count > 0).map(|write| (write.table, write.rows.clone())).collect()
}

impl RecentRows {
    /// Caches the delta rows that arrived with a snapshot of log `log_id`.
    pub(crate) fn keep(&self, log_id: &str, rows: Vec<v1::SnapshotRows>) {
        if rows.is_empty() {
            return;
        }
        let mut kept = self.kept.lock();
        if kept.log_id != log_id {
            *kept = RowCache { log_id: log_id.to_string(), ..RowCache::default() };
        }
        for batch in rows {
            let key = (TableId(batch.table), batch.first);
            if kept.rows.insert(key, batch.rows).is_none() {
                kept.order.push_back(key);
            }
        }
        while kept.order.len() > BATCHES_MAX {
            if let Some(oldest) = kept.order.pop_front() {
                kept.rows.remove(&oldest);
            }
        }
    }

    /// Caches the rows that this node has committed at `lsn`. Its next statement would otherwise request them, one table after the other.
    pub(crate) fn keep_own(&self, lsn: Lsn, tables: Vec<(TableId, Bytes)>) {
        if tables.is_empty() {
            return;
        }
        let mut kept = self.kept.lock();
        for (table, rows) in tables {
            let bytes = rows.len();
            if kept.own.insert((lsn, table), rows).is_none() {
                kept.own_bytes += bytes;
            }
        }
        while kept.own_bytes > OWN_BYTES_MAX {
            let Some((_, oldest)) = kept.own.pop_first() else { break };
            kept.own_bytes = kept.own_bytes.saturating_sub(oldest.len());
        }
    }

    /// Evicts the cached rows of the tables for which `is_gone` is true. A new table may reuse the id of a dropped one.
    pub(crate) fn forget(&self, is_gone: impl Fn(TableId) -> bool) {
        let mut kept = self.kept.lock();
        kept.rows.retain(|(table, _), _| !is_gone(*table));
        kept.order.retain(|(table, _)| !is_gone(*table));
        kept.own.retain(|(_, table), _| !is_gone(*table));
        kept.own_bytes = kept.own.values().map(Bytes::len).sum();
    }

    /// Returns the rows of the given delta batches if all of them are cached.
    pub(crate) fn all(&self, table: TableId, deltas: &[DeltaMeta]) -> Option<Vec<Bytes>> {
        let kept = self.kept.lock();
        let own = |delta: &DeltaMeta| kept.own.get(&(delta.lsn, table)).filter(|rows| rows.len() as u64 == delta.bytes);
        deltas.iter().map(|delta| kept.rows.get(&(table, delta.first.0)).or_else(|| own(delta)).cloned()).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quire_types::RowId;

    use super::*;

    fn rows(table: u32, first: u64) -> v1::SnapshotRows {
        v1::SnapshotRows { table, first, rows: Bytes::from(first.to_be_bytes().to_vec()) }
    }

    fn delta(first: u64) -> DeltaMeta {
        DeltaMeta { first: RowId(first), rows: 1, bytes: 8, version: 1, lsn: Lsn(1) }
    }

    #[test]
    fn all_or_nothing_and_only_the_latest() {
        let recent = RecentRows::default();
        recent.keep("a", vec![rows(1, 1), rows(1, 2), rows(2, 1)]);
        assert_eq!(recent.all(TableId(1), &[delta(1), delta(2)]).unwrap(), [rows(1, 1).rows, rows(1, 2).rows]);
        assert_eq!(recent.all(TableId(1), &[delta(1), delta(3)]), None);
        assert_eq!(recent.all(TableId(3), &[delta(1)]), None);
        recent.keep("a", (10..10 + BATCHES_MAX as u64).map(|first| rows(1, first)).collect());
        assert_eq!(recent.all(TableId(1), &[delta(1)]), None);
        assert!(recent.all(TableId(1), &[delta(10)]).is_some());
        recent.keep("b", vec![rows(1, 1)]);
        assert_eq!(recent.all(TableId(1), &[delta(10)]), None);
    }

    #[test]
    fn own_rows_are_found_by_their_commit_until_newer_ones_evict_them() {
        let (recent, own) = (RecentRows::default(), rows(1, 1).rows);
        recent.keep_own(Lsn(1), vec![(TableId(1), own.clone()), (TableId(2), own.clone())]);
        assert_eq!(recent.all(TableId(1), &[delta(7)]), Some(vec![own]));
        assert_eq!(recent.all(TableId(1), &[DeltaMeta { lsn: Lsn(2), ..delta(7) }]), None);
        recent.forget(|table| table == TableId(2));
        assert_eq!(recent.all(TableId(2), &[delta(7)]), None);
        recent.keep_own(Lsn(2), vec![(TableId(1), Bytes::from(vec![0_u8; OWN_BYTES_MAX]))]);
        assert_eq!(recent.all(TableId(1), &[delta(7)]), None);
    }

    #[test]
    fn rows_of_a_dropped_table_are_forgotten() {
        let recent = RecentRows::default();
        recent.keep("a", vec![rows(1, 1), rows(2, 1)]);
        recent.forget(|table| table == TableId(1));
        assert_eq!(recent.all(TableId(1), &[delta(1)]), None);
        assert_eq!(recent.all(TableId(2), &[delta(1)]), Some(vec![rows(2, 1).rows]));
    }
}
