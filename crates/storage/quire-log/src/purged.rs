//! Recently purged rows: deleted rows that a seal or compaction has physically removed.
//!
//! A delete set names only rows that are still stored. Certification needs the purged rows to detect that a transaction with an older
//! snapshot deletes a row that is already gone.

use std::collections::{BTreeMap, VecDeque};

use quire_types::{Lsn, RowSet, TableId};

use crate::Level;

/// The limit on remembered ids of deleted and physically removed rows, across all tables: an hour's worth at a thousand updates a second. A
/// row takes at most 8 bytes in a bitmap. From feature level 7 on the limit counts 8-byte words, so that one large DELETE does not evict
/// everything else.
pub(crate) const PURGED_MAX: u64 = 4_000_000;

/// The ids of deleted rows that were recently removed from storage (purged), by table.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PurgedRows {
    rows: BTreeMap<TableId, RowSet>,
    /// The deleted rows that each log entry physically removed, in log order, for eviction.
    order: VecDeque<(Lsn, TableId, RowSet)>,
    count: u64,
    words: u64,
}

impl PurgedRows {
    /// Returns the remembered ids of a table's deleted and physically removed rows.
    pub(crate) fn of(&self, table: TableId) -> Option<&RowSet> {
        self.rows.get(&table)
    }

    /// Iterates over the remembered physical removals of deleted rows, in log order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Lsn, TableId, RowSet)> {
        self.order.iter()
    }

    /// Records deleted rows that were physically removed. Returns the LSN and table of each older removal that is evicted to make room.
    pub(crate) fn remember(&mut self, lsn: Lsn, table: TableId, rows: RowSet, level: Level) -> Vec<(Lsn, TableId)> {
        assert!(self.order.back().is_none_or(|(last, ..)| *last < lsn), "rows are purged in log order");
        self.count += rows.len();
        self.words += rows.words();
        self.rows.entry(table).or_default().add(&rows);
        self.order.push_back((lsn, table, rows));
        let mut forgotten = vec![];
        while (if level >= Level::SEVENTH { self.words } else { self.count }) > PURGED_MAX {
            let Some((lsn, table, rows)) = self.order.pop_front() else { break };
            self.count -= rows.len();
            self.words -= rows.words();
            if let Some(kept) = self.rows.get_mut(&table) {
                kept.remove(&rows);
                if kept.is_empty() {
                    self.rows.remove(&table);
                }
            }
            forgotten.push((lsn, table));
        }
        forgotten
    }
}
