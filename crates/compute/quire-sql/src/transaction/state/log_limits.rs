//! Keeps the rows and keys that a transaction sends in the log within the size of one entry, however many tables it writes.

use std::cmp::Reverse;
use std::sync::Arc;

use quire_types::{TableDef, TableId};

use crate::transaction::pending_write::{KEYS_MAX, PendingWrite};
use crate::transaction::state::Transaction;

/// The most keys of all tables that a commit lists for the log's conflict check: about a quarter of a log entry.
pub(crate) const ALL_KEYS_MAX: usize = 8 * KEYS_MAX;

/// The limits on the new rows that a transaction keeps in memory.
#[derive(Clone, Copy)]
pub(crate) struct BufferLimits {
    pub(crate) table_rows: usize,
    pub(crate) table_bytes: usize,
    /// The bytes of all permanent tables together.
    pub(crate) all_bytes: usize,
}

impl Transaction {
    /// Returns the permanent tables whose buffered rows must become segments: those above a table's limits, and the largest others if the
    /// sum is too large. The sum then falls to three quarters of its limit, so that several tables are uploaded together.
    pub(crate) fn tables_above(&self, limits: BufferLimits) -> Vec<Arc<TableDef>> {
        let is_large = |write: &PendingWrite| write.held_bytes() > limits.table_bytes || write.batch_rows() > limits.table_rows;
        let with_temporary: usize = self.writes.iter().map(|(_, write)| write.held_bytes()).sum();
        if with_temporary <= limits.all_bytes && !self.writes.iter().any(|(_, write)| is_large(write)) {
            return vec![];
        }
        let permanent = self.writes.iter().filter(|(id, _)| !self.is_temp(**id));
        let (mut flushed, mut kept): (Vec<_>, Vec<_>) = permanent.partition(|(_, write)| is_large(write));
        let mut kept_bytes: usize = kept.iter().map(|(_, write)| write.held_bytes()).sum();
        if kept_bytes > limits.all_bytes {
            kept.sort_by_key(|(_, write)| Reverse(write.held_bytes()));
            for (id, write) in kept {
                if kept_bytes <= limits.all_bytes / 4 * 3 {
                    break;
                }
                kept_bytes -= write.held_bytes();
                flushed.push((id, write));
            }
        }
        flushed.into_iter().filter_map(|(id, _)| self.catalog().tables.get(id).cloned()).collect()
    }

    /// Returns the size of the rows that the transaction has buffered for permanent tables other than `table`.
    pub(crate) fn buffered_bytes_beside(&self, table: TableId) -> usize {
        self.writes.iter().filter(|(id, _)| **id != table && !self.is_temp(**id)).map(|(_, write)| write.held_bytes()).sum()
    }

    /// Claims the tables with the most keys as a whole, until at most [`ALL_KEYS_MAX`] keys are listed.
    pub(crate) fn limit_listed_keys(&mut self) {
        let mut listed: usize = self.writes.iter().map(|(_, write)| write.listed_keys()).sum();
        if listed <= ALL_KEYS_MAX {
            return;
        }
        let mut tables: Vec<(usize, TableId)> = self.writes.iter().map(|(id, write)| (write.listed_keys(), *id)).collect();
        tables.sort_unstable();
        while listed > ALL_KEYS_MAX
            && let Some((keys, table)) = tables.pop()
            && let Some(write) = self.writes.get_mut(table)
        {
            write.claim_whole_table();
            listed -= keys;
        }
    }
}
