//! Locks on keys that a column default has just generated. No other transaction is likely to hold one, so no statement waits for the leader
//! to grant them.
//!
//! The locks are sent when the transaction is about to wait, for its client or anything else. A transaction that commits before then sends
//! none.

use quire_client::WantedLock;

use crate::transaction::locks::transaction_locks::Locks;

/// The maximum number of locks on generated keys in one transaction, which bounds the leader's memory. Further keys are checked at commit.
const LOCKS_MAX: usize = 65_536;

#[derive(Default)]
pub(crate) struct DrawnKeys {
    /// The locks on generated keys that have not been sent to the storage leader, each with the number of its savepoint, in ascending
    /// order.
    unsent: Vec<(u64, WantedLock)>,
    sent: usize,
}

impl DrawnKeys {
    pub(super) fn forget_since(&mut self, mark: u64) {
        self.unsent.truncate(self.unsent.partition_point(|(drawn_at, _)| *drawn_at < mark));
    }
}

impl Locks {
    pub(crate) fn note_drawn_keys(&self, locks: impl Iterator<Item = WantedLock>) {
        if let Some(mut state) = self.state() {
            let (mark, room) = (self.mark(), LOCKS_MAX - state.drawn_keys.sent - state.drawn_keys.unsent.len());
            state.drawn_keys.unsent.extend(locks.take(room).map(|lock| (mark, lock)));
        }
    }

    /// Sends the leader the pending locks on keys that column defaults have generated, without waiting for the reply.
    pub(crate) fn send_drawn_keys(&self) {
        if self.reserve_drawn_keys()
            && let Some(owner) = self.owner()
        {
            owner.send_reserved();
        }
    }

    /// Attaches the unsent locks on keys that a column default has generated to the next request to the storage leader. Returns whether
    /// there are any.
    pub(super) fn reserve_drawn_keys(&self) -> bool {
        let Some(mut state) = self.state() else { return false };
        let unsent = std::mem::take(&mut state.drawn_keys.unsent);
        state.drawn_keys.sent += unsent.len();
        drop(state);
        self.reserve(&unsent);
        !unsent.is_empty()
    }
}
