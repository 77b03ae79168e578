//! Counts against the memory limit what a transaction holds between its statements.

use quire_operators::key_memory::WAITING_KEYS;
use quire_operators::tally::Tallies;

use crate::SqlError;
use crate::transaction::pending_write::UNCOUNTED_WRITE_BYTES_MAX;
use crate::transaction::state::Transaction;

impl Transaction {
    /// Counts the rows and keys after a statement. Fails with 53200 if the keys alone have grown beyond the memory limit.
    pub(crate) fn count_memory(&mut self, tallies: &Tallies) -> Result<(), SqlError> {
        self.count_rows(tallies);
        self.key_memory.try_set(self.checked_bytes + self.deferred.key_bytes, tallies, WAITING_KEYS)
    }

    /// Counts the buffered rows. Those of temporary tables, and those beyond [`UNCOUNTED_WRITE_BYTES_MAX`], have their own reservations.
    pub(crate) fn count_rows(&mut self, tallies: &Tallies) {
        let permanent = self.writes.iter().filter(|(id, write)| write.held_bytes() > 0 && !self.is_temp(**id));
        let bytes: usize = permanent.map(|(_, write)| write.held_bytes().min(UNCOUNTED_WRITE_BYTES_MAX)).sum();
        self.row_memory.set(bytes + self.deferred.event_bytes, tallies);
    }
}
