//! Cooperative cancellation of the statement that a thread is running.
//!
//! A statement ends on a cancel request, a timeout or its client's disconnect. Its tasks stop at their next await; long computations must
//! poll. The code that runs a statement marks its threads with [`Cancel::within`] or [`Cancel::during`]. Each loop whose length a client
//! controls (rows of a batch times the length of a value, steps of a series, a pattern against a text) calls [`check`] about every thousand
//! steps, and returns its error.
//!
//! A pure computation that cannot return an error, such as a kernel over one large value, calls [`checkpoint`] in its loops instead. Its
//! caller runs it in [`interruptible`].

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::thread_value;

thread_local! {
    /// The cancellation token of the statement that this thread is running.
    static RUNNING: RefCell<Option<Cancel>> = const { RefCell::new(None) };
    /// Whether this thread is within [`interruptible`].
    static IS_INTERRUPTIBLE: Cell<bool> = const { Cell::new(false) };
}

/// The error of a cancelled statement. The code that cancelled the statement reports the reason to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("canceling statement due to user request")]
pub struct Cancelled;

/// Returns an error if this thread's current statement is cancelled. Takes a few nanoseconds.
pub fn check() -> Result<(), Cancelled> {
    RUNNING.with_borrow(|running| match running {
        Some(cancel) if cancel.is_cancelled() => Err(Cancelled),
        _ => Ok(()),
    })
}

/// Runs a computation that a [`checkpoint`] may abandon by unwinding. The computation must change nothing that outlives it.
pub fn interruptible<T>(work: impl FnOnce() -> T) -> Result<T, Cancelled> {
    let before = IS_INTERRUPTIBLE.replace(true);
    let outcome = catch_unwind(AssertUnwindSafe(work));
    IS_INTERRUPTIBLE.set(before);
    outcome.map_err(|payload| if payload.is::<Cancelled>() { Cancelled } else { resume_unwind(payload) })
}

/// Unwinds to the enclosing [`interruptible`] if the current statement is cancelled. Does nothing outside of one. Takes a few nanoseconds.
pub fn checkpoint() {
    if IS_INTERRUPTIBLE.get() && check().is_err() {
        resume_unwind(Box::new(Cancelled));
    }
}

/// Wraps an iterator so that it calls the cancellation [`checkpoint`] every 4,096 items.
pub fn with_checkpoints<I: Iterator>(items: I) -> impl Iterator<Item = I::Item> {
    let mut steps = 0u32;
    items.inspect(move |_| {
        steps = steps.wrapping_add(1);
        if steps.is_multiple_of(4096) {
            checkpoint();
        }
    })
}

/// Returns this thread's current cancellation token, to pass to another thread.
pub fn current() -> Option<Cancel> {
    RUNNING.with_borrow(Clone::clone)
}

/// A cancellation token for all work of one statement. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Cancel(Arc<CancelState>);

#[derive(Debug, Default)]
struct CancelState {
    told: AtomicBool,
    /// The parent cancellation token, whose cancellation also cancels this token.
    around: Option<Cancel>,
}

impl Cancel {
    /// Creates a cancellation token that is not cancelled.
    pub fn new() -> Cancel {
        Cancel::default()
    }

    /// Creates a child token, which can be cancelled alone and is also cancelled with its parent.
    pub fn child(&self) -> Cancel {
        Cancel(Arc::new(CancelState { told: AtomicBool::new(false), around: Some(self.clone()) }))
    }

    /// Cancels this token and its children.
    pub fn cancel(&self) {
        self.0.told.store(true, Ordering::Relaxed);
    }

    /// Whether this token or one of its ancestors is cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.0.told.load(Ordering::Relaxed) || self.0.around.as_ref().is_some_and(Cancel::is_cancelled)
    }

    /// Runs `work` with this token as the thread's current token, which [`check`] tests.
    pub fn within<T>(&self, work: impl FnOnce() -> T) -> T {
        thread_value::within(&RUNNING, self.clone(), work)
    }

    /// Wraps a future so that this token is the current token on whichever thread polls the future.
    pub fn during<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        thread_value::during(&RUNNING, self.clone(), future)
    }
}

#[cfg(test)]
mod tests {
    use super::{Cancel, Cancelled, check, checkpoint, current, interruptible};

    #[test]
    fn a_checkpoint_leaves_only_an_interruptible_computation() {
        let cancel = Cancel::new();
        cancel.within(|| {
            assert_eq!(interruptible(checkpoint), Ok(()));
            cancel.cancel();
            assert_eq!(interruptible(checkpoint), Err(Cancelled));
            checkpoint();
            assert!(std::panic::catch_unwind(|| interruptible::<()>(|| panic!("in a kernel"))).is_err(), "a panic stays one");
        });
    }

    #[test]
    fn only_what_works_for_the_statement_ends() {
        let (outer, inner) = (Cancel::new(), Cancel::new());
        inner.cancel();
        outer.within(|| {
            assert_eq!(check(), Ok(()));
            assert_eq!(inner.within(check), Err(Cancelled));
            assert_eq!(check(), Ok(()), "as before");
            assert!(std::panic::catch_unwind(|| inner.within::<()>(|| panic!("in a function"))).is_err());
            assert_eq!(check(), Ok(()), "as before, after a panic");
            outer.cancel();
            assert_eq!(check(), Err(Cancelled));
        });
        assert_eq!(check(), Ok(()));
        assert!(current().is_none());
        let (part, other) = (Cancel::new(), Cancel::new());
        let (part, whole) = (part.child(), part);
        part.cancel();
        assert!(part.is_cancelled() && !whole.is_cancelled(), "a part alone");
        let part = other.child();
        other.cancel();
        assert!(part.is_cancelled(), "with the whole");
    }

    #[tokio::test]
    async fn a_future_looks_wherever_it_is_polled() {
        let cancel = Cancel::new();
        let work = cancel.during(async {
            assert_eq!(check(), Ok(()));
            tokio::task::yield_now().await;
            check()
        });
        let mut work = std::pin::pin!(work);
        assert!(futures::poll!(work.as_mut()).is_pending());
        cancel.cancel();
        assert_eq!(check(), Ok(()), "another task of the thread");
        assert_eq!(work.await, Err(Cancelled));
    }
}
