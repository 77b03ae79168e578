//! Counts against the memory limit what a transaction holds between its statements.

use quire_operators::tally::Tallies;

use crate::transaction::pending_write::UNCOUNTED_WRITE_BYTES_MAX;
use crate::transaction::state::Transaction;

impl Transaction {
    /// Counts the rows and keys after a statement.
    pub(crate) fn count_memory(&mut self, tallies: &Tallies) {
        self.count_rows(tallies);
        self.key_memory.set(self.checked_bytes + self.deferred.key_bytes, tallies);
    }

    /// Counts the buffered rows. Those of temporary tables, and those beyond [`UNCOUNTED_WRITE_BYTES_MAX`], have their own reservations.
    pub(crate) fn count_rows(&mut self, tallies: &Tallies) {
        let permanent = self.writes.iter().filter(|(id, write)| write.held_bytes() > 0 && !self.is_temp(**id));
        let bytes: usize = permanent.map(|(_, write)| write.held_bytes().min(UNCOUNTED_WRITE_BYTES_MAX)).sum();
        self.row_memory.set(bytes + self.deferred.event_bytes, tallies);
    }
}
