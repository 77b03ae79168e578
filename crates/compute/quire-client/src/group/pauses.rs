//! The kinds of [calls that only save work](crate::group::shortcuts), and the pause in which a node gets no call of a kind after a failure.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Shortcut {
    Scan,
    Pick,
    Seek,
}

impl Shortcut {
    /// A scan may wait for the object store twice, and behind the node's other scans.
    pub(crate) fn deadline(self) -> Duration {
        Duration::from_secs(if let Shortcut::Scan = self { 3 } else { 1 })
    }
}

/// The times until which one node gets no call of each [`Shortcut`].
#[derive(Debug, Default)]
pub(crate) struct Pauses(Mutex<[Option<Instant>; 3]>);

impl Pauses {
    /// Whether the node takes calls of this kind now.
    pub(crate) fn allows(&self, kind: Shortcut) -> bool {
        self.0.lock()[kind as usize].is_none_or(|until| until <= clock::now())
    }

    pub(crate) fn begin(&self, kind: Shortcut, pause: Duration) {
        self.0.lock()[kind as usize] = Some(clock::now() + pause);
    }
}
