//! A future for a rare event, which a connection awaits alongside each message.
//!
//! A task polls all its futures whenever one of them wakes it. Shutdown futures take locks that all connections share, so they are polled
//! only after their own waker has fired.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::future::BoxFuture;
use futures::task::AtomicWaker;

/// A future that polls its inner future only after that was woken, and stays ready once it has completed.
pub(crate) struct Signal<T> {
    future: BoxFuture<'static, T>,
    outcome: Poll<T>,
    wakes: Arc<WakeState>,
}

struct WakeState {
    is_due: AtomicBool,
    task: AtomicWaker,
}

impl Wake for WakeState {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl<T> Signal<T> {
    pub(crate) fn new(future: impl Future<Output = T> + Send + 'static) -> Signal<T> {
        let wakes = Arc::new(WakeState { is_due: AtomicBool::new(true), task: AtomicWaker::new() });
        Signal { future: Box::pin(future), outcome: Poll::Pending, wakes }
    }
}

impl<T: Clone + Unpin> Future for Signal<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Signal { future, outcome, wakes } = self.get_mut();
        wakes.task.register(context.waker());
        if outcome.is_pending() && wakes.is_due.swap(false, Ordering::Acquire) {
            *outcome = future.as_mut().poll(&mut Context::from_waker(&Waker::from(wakes.clone())));
        }
        outcome.clone()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::Signal;

    #[test]
    fn a_signal_stays_ready() {
        let (sender, receiver) = futures::channel::oneshot::channel();
        let mut signal = Signal::new(receiver);
        assert_eq!((&mut signal).now_or_never(), None);
        assert_eq!(sender.send(7), Ok(()));
        for _ in 0..2 {
            assert_eq!((&mut signal).now_or_never(), Some(Ok(7)));
        }
    }
}
