//! Rows that were deleted and have left their segments since.
//!
//! A delete set names only rows that are still stored, so it cannot tell a transaction with an older snapshot that the row it
//! deletes is gone. The latest purged rows are remembered for that.

use std::collections::{BTreeMap, VecDeque};

use quire_types::{Lsn, RowSet, TableId};

use crate::Level;

/// Purged rows remembered, of all tables together: of a thousand updates a second those of an hour. In a bitmap they take 8 bytes each at worst.
/// From level 7 on the limit is on those words of 8 bytes, so that one large DELETE does not make the log forget all else.
pub(crate) const PURGED_MAX: u64 = 4_000_000;

/// Which rows were purged lately.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Purged {
    rows: BTreeMap<TableId, RowSet>,
    /// The same in log order, for forgetting.
    order: VecDeque<(Lsn, TableId, RowSet)>,
    count: u64,
    words: u64,
}

impl Purged {
    /// The purged rows of a table that are remembered.
    pub(crate) fn of(&self, table: TableId) -> Option<&RowSet> {
        self.rows.get(&table)
    }

    /// What is remembered, in log order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Lsn, TableId, RowSet)> {
        self.order.iter()
    }

    /// Remembers rows; those that are forgotten for it: when and of which table.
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
