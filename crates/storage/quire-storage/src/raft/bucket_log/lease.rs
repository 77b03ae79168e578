//! The time for which the owner of a log in a bucket is certain that no other node has taken the log over.
//!
//! Raft lets a lone voter confirm itself, so a deposed owner would serve stale snapshots and grant locks without this lease.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use tokio::sync::Notify;

/// How long a node must have seen no new batch before it puts a fence.
pub(super) const SILENCE: Duration = Duration::from_secs(4);
/// How long the owner serves after it has begun a put that succeeds. The rest of the silence covers the leases that the owner gives to
/// compute nodes, and clocks that run at different rates.
pub(super) const DURATION: Duration = Duration::from_secs(3);

pub(crate) struct Lease {
    /// The time after which no earlier owner has served.
    pub(crate) earlier_until: Instant,
    until: Mutex<Option<Instant>>,
    renewed: Notify,
    /// Triggered when the owner has met a fence.
    lost: Shutdown,
    /// Whether a simulation has turned the lease off.
    is_ignored: bool,
}

impl Lease {
    pub(super) fn new(earlier_until: Instant, is_ignored: bool) -> Lease {
        Lease { earlier_until, until: Mutex::default(), renewed: Notify::new(), lost: Shutdown::new(), is_ignored }
    }

    pub(crate) fn holds(&self) -> bool {
        self.is_ignored || Some(clock::now()) < *self.until.lock()
    }

    /// Renews the lease after a put whose first attempt began at `began`. A later attempt may succeed only because a successor has already
    /// deleted the batch.
    pub(super) fn renew(&self, began: Instant) {
        *self.until.lock() = Some(began + DURATION);
        self.renewed.notify_waiters();
    }

    pub(super) fn end(&self) {
        *self.until.lock() = None;
    }

    /// Ends the lease for good, because another node owns the log.
    pub(super) fn lose(&self) {
        self.end();
        self.lost.trigger();
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.lost.is_triggered()
    }

    /// Waits until the lease holds. Returns false if another node owns the log.
    pub(crate) async fn until_held(&self) -> bool {
        loop {
            let renewed = self.renewed.notified();
            if self.holds() {
                return true;
            }
            tokio::select! {
                biased;
                () = self.lost.triggered() => return false,
                () = renewed => {}
            }
        }
    }
}
