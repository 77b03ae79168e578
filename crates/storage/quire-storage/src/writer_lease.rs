//! The writer lease: a compute node that is the leader's only caller reuses its snapshot, although it commits.
//!
//! The replies to the holder's commits keep its view up to date. Nobody else learns of any commit while the lease lasts: a reply to another
//! caller waits until the holder has returned the lease, or until the lease has expired.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use tokio::sync::Notify;

/// The duration of the writer lease, and so the longest that another caller waits for a holder that does not answer. Together with the
/// [leader lease](crate::leader_lease) it stays within the followers' promise.
pub(crate) const DURATION: Duration = Duration::from_millis(40);
/// How long a compute node must have been the only caller before it gets the lease. Other callers wait at most once in this time.
const ALONE: Duration = Duration::from_secs(1);
/// The number of a caller that cannot hold the lease. Each of its requests counts as that of another caller.
pub(crate) const ANONYMOUS: u64 = 0;

/// Tracks the leader's callers, each by its connection for locks, and the writer lease.
pub(crate) struct WriterLease {
    state: Mutex<State>,
    returned: Notify,
}

struct State {
    last_caller: u64,
    /// The time since which no caller but the last one has had a reply.
    alone_since: Instant,
    holder: u64,
    until: Instant,
    /// The number of leases that were granted or renewed.
    grants: u64,
    /// Whether the holder has been asked to return the last lease.
    is_recalled: bool,
    /// The number of leadership transfers in progress.
    transfers: usize,
}

/// A request to the holder of the writer lease to return it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Recall {
    pub(crate) holder: u64,
    pub(crate) grant: u64,
}

/// A guard that prevents writer leases during a leadership transfer.
#[must_use]
pub(crate) struct TransferGuard<'a>(&'a WriterLease);

impl WriterLease {
    pub(crate) fn new() -> WriterLease {
        let now = clock::now();
        let state =
            State { last_caller: ANONYMOUS, alone_since: now, holder: ANONYMOUS, until: now, grants: 0, is_recalled: false, transfers: 0 };
        WriterLease { state: Mutex::new(state), returned: Notify::new() }
    }

    /// Whether a caller has been the only one for long enough to get the lease.
    pub(crate) fn is_alone(&self, caller: u64) -> bool {
        self.state.lock().is_alone(caller)
    }

    /// Grants or renews the lease for [`DURATION`], if the caller is alone. The snapshot must be taken after this call.
    pub(crate) fn grant(&self, caller: u64) -> bool {
        let mut state = self.state.lock();
        let is_granted = state.is_alone(caller);
        if is_granted {
            (state.holder, state.until, state.is_recalled) = (caller, clock::now() + DURATION, false);
            state.grants += 1;
        }
        is_granted
    }

    /// Waits until a reply may tell a caller what has been committed so far. Calls `recall` if another caller's lease is in the way.
    pub(crate) async fn make_way(&self, caller: u64, recall: impl FnOnce(Recall)) {
        let recalled = {
            let (mut state, now) = (self.state.lock(), clock::now());
            if caller == ANONYMOUS || caller != state.last_caller {
                (state.last_caller, state.alone_since) = (caller, now);
            }
            if caller == state.holder || now >= state.until {
                return;
            }
            let was_recalled = std::mem::replace(&mut state.is_recalled, true);
            (!was_recalled).then_some(Recall { holder: state.holder, grant: state.grants })
        };
        metrics::counter!("quire_storage_writer_lease_waits_total").increment(1);
        if let Some(recalled) = recalled {
            recall(recalled);
        }
        Box::pin(self.ended()).await;
    }

    /// Waits until the present lease is returned or has expired.
    pub(crate) async fn ended(&self) {
        let returned = self.returned.notified();
        let left = self.state.lock().until.saturating_duration_since(clock::now());
        if !left.is_zero() {
            // Either way the lease is over.
            let _expired = clock::timeout(left, returned).await;
        }
    }

    /// Ends the lease early, because its holder has answered this recall.
    pub(crate) fn take_back(&self, Recall { holder, grant }: Recall) {
        let mut state = self.state.lock();
        if state.holder == holder && state.grants == grant {
            state.until = state.until.min(clock::now());
            self.returned.notify_waiters();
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
        caller != ANONYMOUS && caller == self.last_caller && self.transfers == 0 && clock::since(self.alone_since) >= ALONE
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

    /// Returns a lease that the caller 1 holds.
    async fn held() -> WriterLease {
        let lease = WriterLease::new();
        lease.make_way(1, |_| unreachable!("nobody holds the lease")).await;
        assert!(!lease.grant(1));
        clock::sleep(ALONE).await;
        assert!(!lease.grant(2) && !lease.grant(ANONYMOUS) && lease.grant(1));
        lease
    }

    #[test]
    fn another_caller_waits_for_a_silent_holder_and_ends_its_leases() {
        let story = async {
            let (lease, mut recalls) = (held().await, vec![]);
            let began = clock::now();
            assert!(lease.make_way(1, |recall| recalls.push(recall)).now_or_never().is_some());
            assert!(lease.make_way(2, |recall| recalls.push(recall)).now_or_never().is_none());
            lease.make_way(2, |recall| recalls.push(recall)).await;
            assert!(clock::since(began) >= DURATION && !lease.grant(1) && !lease.grant(2));
            assert_eq!(recalls, [Recall { holder: 1, grant: 1 }]);
        };
        simulation::run(1, story).unwrap();
    }

    #[test]
    fn only_the_answer_to_the_last_grant_returns_the_lease() {
        let story = async {
            let lease = held().await;
            assert!(lease.grant(1));
            lease.take_back(Recall { holder: 1, grant: 1 });
            lease.take_back(Recall { holder: 2, grant: 2 });
            let (mut recalled, began) = (None, clock::now());
            assert!(lease.make_way(ANONYMOUS, |recall| recalled = Some(recall)).now_or_never().is_none());
            tokio::join!(biased; lease.make_way(2, |_| {}), async { lease.take_back(recalled.unwrap()) });
            assert!(clock::since(began) < DURATION);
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
