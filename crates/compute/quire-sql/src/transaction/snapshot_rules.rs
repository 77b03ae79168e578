//! Rules for a transaction's snapshot: reading a past point, and encountering rows that are newer than the snapshot.

use std::sync::Arc;

use quire_client::{PastPoint, View};
use quire_scan::OWN_SEGMENT_ROWS;
use quire_types::Isolation;

use crate::SqlError;
use crate::transaction::locks::row_locks::concurrent;
use crate::transaction::state::Transaction;

impl Transaction {
    /// Fails with 40001 if the transaction is at REPEATABLE READ or above and one of these rows was committed after its snapshot. A key or
    /// a foreign key's action can reach such a row.
    pub(crate) fn check_visible(&self, table: quire_types::TableId, ids: &[u64]) -> Result<(), SqlError> {
        let Some(rows) = self.is_repeatable().then(|| self.view().tables.get(&table)).flatten() else { return Ok(()) };
        if ids.iter().any(|id| (rows.next_row_id.0..OWN_SEGMENT_ROWS).contains(id)) { Err(concurrent("update")) } else { Ok(()) }
    }
}

impl Transaction {
    /// Returns the error that restarts the statement if it has begun on a cached read view instead of a new snapshot.
    pub(crate) fn require_snapshot(&self) -> Result<(), SqlError> {
        if self.is_at_hand() { Err(self.locks().restart(concurrent("update"))) } else { Ok(()) }
    }
}

impl Transaction {
    /// Makes the transaction read at an earlier point, read-only and with one snapshot. With `None` it reads the present.
    pub(crate) fn read_as_of(&mut self, point: Option<PastPoint>) {
        self.as_of = point;
        self.reads_history = point.is_some();
        if point.is_some() {
            self.read_only = true;
            if self.isolation == Isolation::ReadCommitted {
                self.isolation = Isolation::RepeatableRead;
            }
        }
    }

    /// Makes another transaction's snapshot this one's. That counts as its first query, so no statement restarts on a newer view.
    pub(crate) fn import(&mut self, view: Arc<View>) -> Result<(), SqlError> {
        self.as_of = Some(PastPoint::Lsn(view.lsn));
        self.queried = true;
        self.refresh(view)
    }
}
