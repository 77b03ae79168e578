//! Read leases: during heavy reading without writes, the leader guarantees that a snapshot stays the latest for some milliseconds.
//!
//! Anything that could break the guarantee, a proposal or a leadership transfer, waits for the lease to end.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

/// The duration of a read lease, and so the longest that a write waits for one.
pub(crate) const LEASE: Duration = Duration::from_millis(5);
/// The time after a write during which no read lease is granted, so that writers spend at most a fiftieth of their time waiting.
const QUIET: Duration = Duration::from_millis(250);
/// The number of snapshot requests in quick succession after which the leader grants read leases: promises to commit nothing for a few
/// milliseconds. By then the requests have cost about as much as a write would wait for a lease.
const SERIES: u32 = 16;
const PAUSE: Duration = Duration::from_millis(20);

/// Tracks the read leases that this node has granted.
pub(crate) struct ReadLeases(Mutex<State>);

struct State {
    until: Instant,
    changes: usize,
    last_changed: Instant,
    last_asked: Instant,
    series: u32,
}

/// A guard that prevents new read leases while a change is in progress.
#[must_use]
pub(crate) struct ChangeGuard<'a>(&'a ReadLeases);

impl ReadLeases {
    /// Creates the lease tracker, assuming that a lease from the node's previous process may still hold.
    pub(crate) fn new() -> ReadLeases {
        let now = clock::now();
        ReadLeases(Mutex::new(State { until: now + LEASE, changes: 0, last_changed: now, last_asked: now, series: 0 }))
    }

    /// Registers a snapshot request and tries to grant a read lease. True means that no change is in progress and none starts for
    /// [`LEASE`].
    pub(crate) fn grant(&self) -> bool {
        let mut state = self.0.lock();
        let now = clock::now();
        state.series = if now - state.last_asked < PAUSE { state.series.saturating_add(1) } else { 1 };
        state.last_asked = now;
        let is_granted = state.changes == 0 && state.series >= SERIES && now - state.last_changed >= QUIET;
        if is_granted {
            state.until = now + LEASE;
        }
        is_granted
    }

    /// Waits until all read leases have expired, and returns a guard that prevents new ones.
    pub(crate) async fn end(&self) -> ChangeGuard<'_> {
        let until = {
            let mut state = self.0.lock();
            state.changes += 1;
            state.until
        };
        let changing = ChangeGuard(self);
        let left = until.saturating_duration_since(clock::now());
        if !left.is_zero() {
            metrics::counter!("quire_storage_lease_waits_total").increment(1);
            clock::sleep(left).await;
        }
        changing
    }
}

impl Drop for ChangeGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.changes -= 1;
        state.last_changed = clock::now();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt;
    use quire_kit::simulation;

    use super::*;

    /// Requests `asked` snapshots in a row and counts those that get a read lease.
    fn granted(leases: &ReadLeases, asked: u32) -> usize {
        (0..asked).filter(|_| leases.grant()).count()
    }

    #[test]
    fn only_a_series_of_reads_in_a_quiet_time_has_leases() {
        let story = async {
            let leases = ReadLeases::new();
            assert_eq!(granted(&leases, 2 * SERIES), 0);
            clock::sleep(QUIET).await;
            assert_eq!(granted(&leases, SERIES + 1), 2);
            clock::sleep(LEASE).await;
            assert!(leases.grant());
            clock::sleep(PAUSE).await;
            assert!(!leases.grant());
            assert!(leases.end().now_or_never().is_some());
            assert_eq!(granted(&leases, 2 * SERIES), 0);
        };
        simulation::run(1, story).unwrap();
    }

    #[test]
    fn a_change_waits_for_what_was_promised_and_nothing_is_until_it_is_over() {
        let story = async {
            let leases = ReadLeases::new();
            assert!(leases.end().now_or_never().is_none());
            clock::sleep(QUIET).await;
            assert_eq!(granted(&leases, SERIES), 1);
            let began = clock::now();
            let (changing, meanwhile) = tokio::join!(biased; leases.end(), async { leases.grant() });
            assert!(clock::since(began) >= LEASE && !meanwhile);
            clock::sleep(2 * QUIET).await;
            assert_eq!(granted(&leases, SERIES), 0);
            drop(changing);
            clock::sleep(QUIET).await;
            assert_eq!(granted(&leases, SERIES), 1);
        };
        simulation::run(1, story).unwrap();
    }
}
