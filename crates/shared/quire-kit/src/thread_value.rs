//! Scoped values in thread-local variables.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::thread::LocalKey;

type Place<T> = LocalKey<RefCell<Option<T>>>;

/// A guard that restores a thread-local's previous value, also on panic.
struct RestoreGuard<T: 'static>(&'static Place<T>, Option<T>);

impl<T> Drop for RestoreGuard<T> {
    fn drop(&mut self) {
        self.0.set(self.1.take());
    }
}

/// Runs `work` with the thread-local `place` set to `value`.
pub(crate) fn within<T, R>(place: &'static Place<T>, value: T, work: impl FnOnce() -> R) -> R {
    let _before = RestoreGuard(place, place.replace(Some(value)));
    work()
}

/// Runs a future with the thread-local `place` set to `value` during each poll, on whichever thread.
pub(crate) async fn during<T: Clone, F: Future>(place: &'static Place<T>, value: T, future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| within(place, value.clone(), || future.as_mut().poll(context))).await
}
