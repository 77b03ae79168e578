//! The writer lease: a compute node that is the leader's only caller, or its only writer, reuses its snapshot although it commits.
//!
//! The replies to the holder's commits keep its view up to date. Nobody else learns of a commit that this view may lack: a reply to another
//! caller waits until the holder has confirmed a view with the commit, or until the leases on older views have expired.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_types::Lsn;
use tokio::sync::Notify;

/// The duration of the writer lease, and so the longest that another caller waits for a holder that does not answer. Together with the
/// [leader lease](crate::leader_lease) it stays within the followers' promise.
pub(crate) const DURATION: Duration = Duration::from_millis(40);
/// How long a compute node must have been the only caller or the only writer before it gets the lease. Writers that take turns would
/// otherwise pass the lease and the keys back and forth.
const ALONE: Duration = Duration::from_secs(1);
/// The number of a caller that cannot hold the lease. Each of its requests counts as that of another caller.
pub(crate) const ANONYMOUS: u64 = 0;

/// Tracks the leader's callers, each by its connection for locks, and the writer lease.
pub(crate) struct WriterLease {
    state: Mutex<State>,
    confirmed: Notify,
}

struct State {
    calls: Series,
    /// The commits and the requests for row locks.
    writes: Series,
    holder: u64,
    until: Instant,
    /// The holder uses its lease on no view before this LSN.
    confirmed: Lsn,
    /// The last LSN that the holder has been asked to confirm.
    asked: Lsn,
    /// The number of leadership transfers in progress.
    transfers: usize,
}

/// The latest requests of one kind that all came from one caller.
struct Series {
    caller: u64,
    began: Instant,
    last: Instant,
}

/// A request to the holder of the writer lease to stop using views before an LSN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Recall {
    pub(crate) holder: u64,
    pub(crate) lsn: Lsn,
}

/// A guard that prevents writer leases during a leadership transfer.
#[must_use]
pub(crate) struct TransferGuard<'a>(&'a WriterLease);

impl WriterLease {
    pub(crate) fn new() -> WriterLease {
        let state = State {
            calls: Series::of(ANONYMOUS),
            writes: Series::of(ANONYMOUS),
            holder: ANONYMOUS,
            until: clock::now(),
            confirmed: Lsn(0),
            asked: Lsn(0),
            transfers: 0,
        };
        WriterLease { state: Mutex::new(state), confirmed: Notify::new() }
    }

    /// Records that a caller commits or locks rows.
    pub(crate) fn note_write(&self, caller: u64) {
        self.state.lock().writes.add(caller);
    }

    /// Whether a caller has been the only caller or the only writer for long enough to get the lease.
    pub(crate) fn is_alone(&self, caller: u64) -> bool {
        self.state.lock().is_alone(caller)
    }

    /// Grants or renews the lease for [`DURATION`], if the caller is alone. The snapshot must be taken after this call.
    pub(crate) fn grant(&self, caller: u64) -> bool {
        let mut state = self.state.lock();
        let now = clock::now();
        if !state.is_alone(caller) || caller != state.holder && now < state.until {
            return false;
        }
        if caller != state.holder {
            state.holder = caller;
            state.confirmed = Lsn(0);
            state.asked = Lsn(0);
        }
        state.until = now + DURATION;
        true
    }

    /// Waits until a reply may tell a caller of the commits up to `lsn`, which this node has applied. Calls `recall` if another caller's
    /// lease is in the way.
    pub(crate) async fn make_way(&self, caller: u64, lsn: Lsn, recall: impl FnOnce(Recall)) {
        let (needed, until, is_asked) = {
            let mut state = self.state.lock();
            state.calls.add(caller);
            if caller == state.holder || clock::now() >= state.until || state.confirmed >= lsn {
                return;
            }
            let is_asked = state.asked >= lsn;
            state.asked = state.asked.max(lsn);
            (Recall { holder: state.holder, lsn }, state.until, is_asked)
        };
        metrics::counter!("quire_storage_writer_lease_waits_total").increment(1);
        if !is_asked {
            recall(needed);
        }
        // Each lease that is granted from now on comes with these commits.
        let _expired = Box::pin(clock::timeout(until.saturating_duration_since(clock::now()), self.confirmation_of(lsn))).await;
    }

    async fn confirmation_of(&self, lsn: Lsn) {
        loop {
            let changed = self.confirmed.notified();
            if self.state.lock().confirmed >= lsn {
                return;
            }
            changed.await;
        }
    }

    /// Records that a caller, if it is the holder, no longer uses its lease on a view before `lsn`.
    pub(crate) fn confirm(&self, caller: u64, lsn: Lsn) {
        let mut state = self.state.lock();
        if state.holder == caller && state.confirmed < lsn {
            state.confirmed = lsn;
            self.confirmed.notify_waiters();
        }
    }

    /// Waits until the leases that have been granted so far have expired.
    pub(crate) async fn ended(&self) {
        let left = self.state.lock().until.saturating_duration_since(clock::now());
        if !left.is_zero() {
            clock::sleep(left).await;
        }
    }

    /// Waits until the lease has expired, and returns a guard that prevents new ones. Commits go on meanwhile.
    pub(crate) async fn end(&self) -> TransferGuard<'_> {
        self.state.lock().transfers += 1;
        let guard = TransferGuard(self);
        self.ended().await;
        guard
    }
}

impl State {
    fn is_alone(&self, caller: u64) -> bool {
        // A node that has stopped writing gives the lease up, so that readers do not wait for it.
        let is_only_writer = self.writes.is_long_one_of(caller) && clock::since(self.writes.last) < ALONE;
        self.transfers == 0 && (is_only_writer || self.calls.is_long_one_of(caller))
    }
}

impl Series {
    fn of(caller: u64) -> Series {
        let now = clock::now();
        Series { caller, began: now, last: now }
    }

    fn add(&mut self, caller: u64) {
        if caller == self.caller {
            self.last = clock::now();
        } else {
            *self = Series::of(caller);
        }
    }

    fn is_long_one_of(&self, caller: u64) -> bool {
        caller != ANONYMOUS && caller == self.caller && clock::since(self.began) >= ALONE
    }
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().transfers -= 1;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt;
    use quire_kit::simulation;

    use super::*;

    fn nobody(recall: Recall) {
        unreachable!("no lease is in the way: {recall:?}");
    }

    /// Returns a lease that the caller 1 holds, because it is the only caller.
    async fn held() -> WriterLease {
        let lease = WriterLease::new();
        lease.make_way(1, Lsn(1), nobody).await;
        assert!(!lease.grant(1));
        clock::sleep(ALONE).await;
        assert!(!lease.grant(2) && !lease.grant(ANONYMOUS) && lease.grant(1));
        lease
    }

    async fn write_for_a_while(lease: &WriterLease, writer: u64) {
        for _ in 0..2 {
            lease.note_write(writer);
            clock::sleep(ALONE / 2).await;
        }
        lease.note_write(writer);
    }

    #[test]
    fn another_caller_waits_for_a_silent_holder_and_ends_its_leases() {
        let story = async {
            let lease = held().await;
            let mut recalls = vec![];
            let began = clock::now();
            assert!(lease.make_way(1, Lsn(5), |recall| recalls.push(recall)).now_or_never().is_some());
            assert!(lease.make_way(2, Lsn(5), |recall| recalls.push(recall)).now_or_never().is_none());
            lease.make_way(2, Lsn(5), |recall| recalls.push(recall)).await;
            assert!(clock::since(began) >= DURATION && !lease.grant(1) && !lease.grant(2));
            assert_eq!(recalls, [Recall { holder: 1, lsn: Lsn(5) }]);
        };
        simulation::run(1, story).unwrap();
    }

    #[test]
    fn only_the_holders_view_with_the_commits_makes_way() {
        let story = async {
            let lease = held().await;
            let began = clock::now();
            let mut waiting = Box::pin(lease.make_way(ANONYMOUS, Lsn(5), |_| {}));
            for (caller, lsn) in [(1, Lsn(4)), (2, Lsn(5)), (1, Lsn(5))] {
                assert!(waiting.as_mut().now_or_never().is_none());
                lease.confirm(caller, lsn);
            }
            waiting.await;
            lease.make_way(2, Lsn(5), nobody).await;
            assert!(clock::since(began) < DURATION);
        };
        simulation::run(1, story).unwrap();
    }

    #[test]
    fn a_writer_keeps_the_lease_beside_a_reader_until_another_writes_or_it_pauses() {
        let story = async {
            let lease = WriterLease::new();
            write_for_a_while(&lease, 1).await;
            lease.make_way(2, Lsn(5), nobody).await;
            assert!(lease.grant(1) && !lease.grant(2));
            lease.note_write(2);
            assert!(!lease.grant(1) && !lease.grant(2));
            write_for_a_while(&lease, 1).await;
            lease.make_way(ANONYMOUS, Lsn(5), nobody).await;
            assert!(lease.grant(1));
            clock::sleep(ALONE).await;
            assert!(!lease.grant(1));
            lease.note_write(1);
            assert!(lease.grant(1), "nobody else has written during the pause");
        };
        simulation::run(1, story).unwrap();
    }

    #[test]
    fn a_writer_gets_the_lease_only_after_the_last_holders_has_expired() {
        let story = async {
            let lease = held().await;
            lease.confirm(1, Lsn(5));
            write_for_a_while(&lease, 2).await;
            assert!(lease.grant(1) && !lease.grant(2));
            lease.ended().await;
            assert!(lease.grant(2));
            assert!(lease.make_way(1, Lsn(5), |_| {}).now_or_never().is_none());
        };
        simulation::run(1, story).unwrap();
    }

    #[test]
    fn a_transfer_outwaits_the_lease() {
        let story = async {
            let lease = held().await;
            let began = clock::now();
            let transfer = lease.end().await;
            assert!(clock::since(began) >= DURATION && !lease.grant(1));
            drop(transfer);
            assert!(lease.grant(1));
        };
        simulation::run(1, story).unwrap();
    }
}
