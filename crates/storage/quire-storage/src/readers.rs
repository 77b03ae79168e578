//! Leases on old snapshots, which compute nodes renew.
//!
//! Each storage node receives the renewals itself and retains data accordingly. Leases are not in the log, so a node that has just started
//! waits one lease period before it releases anything retired earlier.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_types::Lsn;

/// The duration of a reader's lease on an old snapshot. Compute nodes renew it every few seconds.
const LEASE: Duration = Duration::from_secs(60);
/// One part in this many of the disk must be free for old rows to be retained for readers. Commits need the space more.
const FREE_SHARE: u64 = 8;

/// The reader id of the Iceberg publisher, which needs old segments and no old delta rows. The ids of other readers of old snapshots are
/// random.
pub(crate) const PUBLISHER: u128 = 0;
pub(crate) const PUBLISHER_NAME: &str = "iceberg";

/// The registry of the oldest snapshots that readers still use.
pub(crate) struct Readers {
    by_id: Mutex<HashMap<u128, Reader>>,
    /// The maximum time that data is retained for a reader, so that an abandoned transaction does not hold it forever.
    longest: Duration,
    /// How far in the past a time travel reader may start.
    history: Duration,
    /// When this node started receiving renewals of the leases on old snapshots.
    listening_since: Instant,
}

/// A compute node's lease on its oldest snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    /// The display name of a client that reads an old snapshot.
    pub(crate) name: String,
    /// The LSN of the reader's oldest snapshot.
    pub(crate) oldest: Lsn,
    /// When the reader first reported this oldest snapshot, as time since 1970-01-01 UTC.
    pub(crate) since: Duration,
    said: Instant,
}

impl Readers {
    pub(crate) fn new(longest: Duration) -> Readers {
        Readers { by_id: Mutex::default(), longest, history: Duration::ZERO, listening_since: clock::now() }
    }

    /// Sets how far in the past time travel readers may start.
    pub(crate) fn with_history(self, history: Duration) -> Readers {
        Readers { history, ..self }
    }

    /// Renews a reader's lease on the snapshot `oldest` and all later ones.
    pub(crate) fn hold(&self, reader: u128, name: &str, oldest: Lsn) {
        self.hold_from(reader, name, oldest, clock::now());
    }

    /// Extends a reader's lease to also cover the snapshot at `lsn`.
    pub(crate) fn hold_also(&self, reader: u128, lsn: Lsn) {
        let known = self.by_id.lock().get(&reader).map(|known| (known.name.clone(), known.oldest));
        let (name, oldest) = known.unwrap_or_default();
        self.hold(reader, &name, if oldest == Lsn(0) { lsn } else { lsn.min(oldest) });
    }

    fn hold_from(&self, reader: u128, name: &str, oldest: Lsn, now: Instant) {
        let mut all = self.by_id.lock();
        all.retain(|_, known| now - known.said < LEASE);
        let since = all.get(&reader).filter(|known| known.oldest == oldest).map_or_else(clock::wall, |known| known.since);
        let name = if name.is_empty() { format!("{reader:032x}") } else { name.to_string() };
        all.insert(reader, Reader { name, oldest, since, said: now });
    }

    /// Whether a reader of an old snapshot may still need data that was replaced or dropped at `lsn`, `age` ago.
    pub(crate) fn need(&self, lsn: Lsn, age: Duration) -> bool {
        self.need_at(lsn, age, clock::now())
    }

    /// Whether a reader of an old snapshot, a time travel query or the Iceberg publisher may still need segments that were replaced or
    /// dropped at `lsn`, `age` ago.
    pub(crate) fn need_objects(&self, lsn: Lsn, age: Duration) -> bool {
        let beyond = age.saturating_sub(self.history);
        let is_published = self.by_id.lock().get(&PUBLISHER).is_some_and(|known| known.oldest < lsn && clock::since(known.said) < LEASE);
        self.need(lsn, age) || self.need(lsn, beyond) || is_published && beyond < self.longest
    }

    fn need_at(&self, lsn: Lsn, age: Duration, now: Instant) -> bool {
        let listening = now.saturating_duration_since(self.listening_since);
        let may_be_unheard = age > listening && listening < LEASE;
        age < self.longest
            && (may_be_unheard
                || self.by_id.lock().iter().any(|(id, known)| *id != PUBLISHER && known.oldest < lsn && now - known.said < LEASE))
    }

    /// Returns the readers whose leases on old snapshots have not expired.
    pub(crate) fn all(&self) -> Vec<Reader> {
        let now = clock::now();
        self.by_id.lock().values().filter(|known| now - known.said < LEASE).cloned().collect()
    }

    /// Drops all compute nodes' leases on old snapshots. Used when the disk has no room to retain the data of those snapshots.
    pub(crate) fn forget(&self) {
        self.by_id.lock().clear();
    }
}

/// Whether a disk with these free and total bytes has room to retain data for old snapshots.
pub(crate) fn has_room((free, total): (u64, u64)) -> bool {
    free >= total / FREE_SHARE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_publisher_holds_objects_and_no_rows() {
        let readers = Readers::new(Duration::from_secs(100));
        readers.hold(PUBLISHER, "iceberg", Lsn(7));
        assert!(readers.need_objects(Lsn(8), Duration::ZERO) && !readers.need(Lsn(8), Duration::ZERO));
    }

    #[test]
    fn what_left_is_needed_by_older_snapshots_only() {
        let readers = Readers::new(Duration::from_secs(100));
        let left = readers.listening_since;
        let at = |seconds| left + Duration::from_secs(seconds);
        let need = |lsn, seconds| readers.need_at(Lsn(lsn), Duration::from_secs(seconds), at(seconds));
        assert!(!need(7, 0), "nobody reads");
        readers.hold_from(1, "one", Lsn(7), at(0));
        readers.hold_from(2, "two", Lsn(9), at(0));
        assert!(!need(7, 1) && need(8, 1));
        readers.hold_from(1, "one", Lsn(12), at(1));
        assert!(!need(9, 1) && need(10, 1));
        assert!(!need(13, 61), "both are silent");
        readers.hold_from(1, "one", Lsn(7), at(70));
        assert!(need(10, 99) && !need(10, 100), "nobody reads for so long");
    }

    #[test]
    fn who_has_just_started_may_not_have_heard_of_a_reader() {
        let readers = Readers::new(Duration::from_secs(1000));
        let (earlier, at) = (Duration::from_secs(200), |seconds| readers.listening_since + Duration::from_secs(seconds));
        assert!(readers.need_at(Lsn(7), earlier, at(59)) && !readers.need_at(Lsn(7), earlier, at(60)));
        assert!(!readers.need_at(Lsn(7), Duration::from_secs(5), at(10)), "it left while somebody listened");
    }
}
