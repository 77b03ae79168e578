//! The object store's clock, as a second opinion on this node's.
//!
//! Objects are removed by age. Under a clock that is ahead, an upload of a moment ago would look like an orphan of yesterday.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

/// An estimate of the object store's clock: the timestamp of this node's last heartbeat, and when the node read it.
#[derive(Debug, Default)]
pub(crate) struct StoreClock(Mutex<Option<(Duration, Instant)>>);

impl StoreClock {
    pub(crate) fn set(&self, time: Duration) {
        *self.0.lock() = Some((time, clock::now()));
    }

    /// The store's time since 1970-01-01 UTC, or a little less. `None` before this node's first heartbeat.
    pub(crate) fn now(&self) -> Option<Duration> {
        self.0.lock().map(|(time, learned)| time + clock::since(learned))
    }

    /// Returns the time by which objects are aged for deletion: the earlier of the store's clock and this node's.
    pub(crate) fn now_for_removal(&self) -> Option<Duration> {
        self.now().map(|now| now.min(clock::wall()))
    }
}
