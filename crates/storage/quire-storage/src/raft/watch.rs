//! A watch channel for openraft.
//!
//! tokio wakes waiters in random order. This channel wakes them in the order they began to wait, so that a simulation's seed decides the
//! order.

use std::sync::Arc;

use openraft::async_runtime::watch::{self, RecvError, SendError, WatchReceiver, WatchSender};
use openraft::{OptionalSend, OptionalSync};
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};
use tokio::sync::Notify;

/// The watch channel type for openraft's runtime, with a deterministic wake order.
pub(crate) struct Watch;

struct Shared<T> {
    state: RwLock<State<T>>,
    changed: Notify,
}

struct State<T> {
    value: T,
    /// The number of times that the watched value has changed.
    changes: u64,
    /// Whether all senders have been dropped.
    is_last: bool,
}

/// The sending half of a watch channel. Cheap to clone.
pub(crate) struct Sender<T>(Arc<SenderGuard<T>>);

/// The handle shared by all senders of a watch channel, which closes the channel when dropped.
struct SenderGuard<T>(Arc<Shared<T>>);

/// The receiving half of a watch channel. A clone has seen the same changes as its original.
pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    /// The number of changes that this receiver has seen.
    seen: u64,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(self.0.clone())
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Receiver { shared: self.shared.clone(), seen: self.seen }
    }
}

impl<T> Drop for SenderGuard<T> {
    fn drop(&mut self) {
        self.0.state.write().is_last = true;
        self.0.changed.notify_waiters();
    }
}

impl<T> Shared<T> {
    fn value(&self) -> MappedRwLockReadGuard<'_, T> {
        RwLockReadGuard::map(self.state.read(), |state| &state.value)
    }
}

impl watch::Watch for Watch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = MappedRwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        let state = RwLock::new(State { value, changes: 0, is_last: false });
        let shared = Arc::new(Shared { state, changed: Notify::new() });
        (Sender(Arc::new(SenderGuard(shared.clone()))), Receiver { shared, seen: 0 })
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        // All senders share one reference, so a count of 1 means no receivers.
        if Arc::strong_count(&self.0.0) == 1 {
            return Err(SendError(value));
        }
        self.send_if_modified(|before| {
            *before = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let shared = &self.0.0;
        {
            let mut state = shared.state.write();
            if !modify(&mut state.value) {
                return false;
            }
            state.changes += 1;
        }
        shared.changed.notify_waiters();
        true
    }

    fn borrow_watched(&self) -> MappedRwLockReadGuard<'_, T> {
        self.0.0.value()
    }

    fn subscribe(&self) -> Receiver<T> {
        let shared = self.0.0.clone();
        let seen = shared.state.read().changes;
        Receiver { shared, seen }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            // Register before checking, so that no later change is missed.
            let changed = self.shared.changed.notified();
            {
                let state = self.shared.state.read();
                if state.changes != self.seen {
                    self.seen = state.changes;
                    return Ok(());
                }
                if state.is_last {
                    return Err(RecvError(()));
                }
            }
            changed.await;
        }
    }

    fn borrow_watched(&self) -> MappedRwLockReadGuard<'_, T> {
        self.shared.value()
    }

    fn borrow_and_update(&mut self) -> MappedRwLockReadGuard<'_, T> {
        let state = self.shared.state.read();
        self.seen = state.changes;
        RwLockReadGuard::map(state, |state| &state.value)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft::async_runtime::watch::Watch as _;

    use super::*;

    #[test]
    fn each_change_is_seen_once() {
        let (sender, mut receiver) = Watch::channel(1);
        assert!(receiver.changed().now_or_never().is_none());
        assert_eq!(sender.send(2), Ok(()));
        assert_eq!(receiver.changed().now_or_never(), Some(Ok(())));
        assert!(receiver.changed().now_or_never().is_none());
        assert!(!sender.send_if_modified(|_| false));
        assert!(receiver.changed().now_or_never().is_none());
        assert_eq!(sender.send(3), Ok(()));
        assert_eq!(*receiver.borrow_and_update(), 3);
        assert!(sender.subscribe().changed().now_or_never().is_none());
        let waiting = receiver.clone();
        drop(receiver);
        drop(waiting);
        assert_eq!(sender.send(4), Err(SendError(4)), "to nobody");
        assert_eq!(*sender.borrow_watched(), 3);
    }

    #[tokio::test]
    async fn who_waits_hears_of_changes_and_of_the_end() {
        let (sender, mut receiver) = Watch::channel(0);
        let (_, waited) = tokio::join!(
            async {
                let other = sender.clone();
                for value in 1..=3 {
                    assert_eq!(other.send(value), Ok(()));
                    // `join` asks the other first every second time.
                    tokio::task::yield_now().await;
                    tokio::task::yield_now().await;
                }
                drop((other, sender));
            },
            async { (receiver.wait_until(|value| *value == 2).await, receiver.wait_until(|value| *value == 9).await) },
        );
        assert_eq!(waited, (Ok(2), Err(RecvError(()))));
    }
}
