//! A cache of the delta rows that arrive with snapshots: those of the latest small commits, which the snapshot's reader needs next.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use quire_proto::v1;
use quire_types::{DeltaMeta, TableId};

/// The most delta batches cached. The oldest are evicted, and fetched again on demand.
const BATCHES_MAX: usize = 4096;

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

    /// Evicts the cached rows of the tables for which `is_gone` is true. A new table may reuse the id of a dropped one.
    pub(crate) fn forget(&self, is_gone: impl Fn(TableId) -> bool) {
        let mut kept = self.kept.lock();
        kept.rows.retain(|(table, _), _| !is_gone(*table));
        kept.order.retain(|(table, _)| !is_gone(*table));
    }

    /// Returns the rows of the given delta batches if all of them are cached.
    pub(crate) fn all(&self, table: TableId, deltas: &[DeltaMeta]) -> Option<Vec<Bytes>> {
        let kept = self.kept.lock();
        deltas.iter().map(|delta| kept.rows.get(&(table, delta.first.0)).cloned()).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quire_types::{Lsn, RowId};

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
    fn rows_of_a_dropped_table_are_forgotten() {
        let recent = RecentRows::default();
        recent.keep("a", vec![rows(1, 1), rows(2, 1)]);
        recent.forget(|table| table == TableId(1));
        assert_eq!(recent.all(TableId(1), &[delta(1)]), None);
        assert_eq!(recent.all(TableId(2), &[delta(1)]), Some(vec![rows(2, 1).rows]));
    }
}
