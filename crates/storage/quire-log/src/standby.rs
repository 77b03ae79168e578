//! The state of a standby, which takes its primary's commits as they were decided there, and its promotion.

use bytes::Bytes;
use quire_types::{Change, Lsn, Outcome, RowId, TableId};

use crate::record::{Record, TableLsns};
use crate::window::Window;
use crate::{ApplyResult, State};

impl State {
    /// Sets whether commits, seals and compactions are refused. The owner of the log persists that.
    pub fn set_read_only(&mut self, is_read_only: bool) {
        self.is_read_only = is_read_only;
    }

    /// Applies the changes of the primary's next LSN, without certifying them.
    pub fn replay(&mut self, changes: Vec<Change>, delta: Vec<(TableId, RowId, Bytes)>) -> ApplyResult {
        let lsn = Lsn(self.view.lsn.0 + 1);
        self.view.apply(lsn, &changes);
        let dropped = changes.iter().filter_map(Change::dropped_table).filter(|table| self.lsns.remove(table).is_some());
        let mut records: Vec<Record> = dropped.map(Record::TableGone).collect();
        records.push(self.position());
        ApplyResult { outcome: Outcome::Committed(lsn), changes, records, delta }
    }

    /// Ends the replay with `changes` at the next LSN. A standby has no records of keys, locks and purged rows, so every earlier snapshot
    /// becomes too old for a write that checks keys or deletes rows.
    pub fn promote(&mut self, changes: Vec<Change>) -> ApplyResult {
        assert!(self.window.claims().next().is_none() && self.locks.claims().next().is_none(), "a standby has certified no commit");
        let lsn = Lsn(self.view.lsn.0 + 1);
        self.window = Window::with_floor(lsn);
        self.locks = Window::with_floor(lsn);
        let mut applied = self.replay(changes, vec![]);
        let lsns = TableLsns::all_at(lsn);
        self.lsns = self.view.tables.keys().map(|table| (*table, lsns)).collect();
        applied.records.splice(..0, self.lsns.keys().map(|table| Record::Table { table: *table, lsns }));
        applied
    }
}
