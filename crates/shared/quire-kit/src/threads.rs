//! The two thread pools of a process that runs statements for clients.
//!
//! Latency-sensitive work runs on a few serving threads that nothing occupies for long: connections, snapshots, commits, timers and the
//! HTTP port. Statements may compute indefinitely, so they run on worker threads. There are more workers than processors, so the operating
//! system shares the processors between statements even if they never yield. Callers wait for such work on the serving threads, and can
//! stop waiting at any time.

use std::future::{Future, poll_fn};
use std::panic::resume_unwind;
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::task::{Context, Poll, ready};

use futures::{FutureExt, Stream, StreamExt};
use tokio::runtime::{EnterGuard, Handle};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::cancel::{self, Cancel};
use crate::task::named;

/// The process's serving and worker runtimes. If unset, everything runs on the caller's runtime.
static THREADS: OnceLock<Threads> = OnceLock::new();

struct Threads {
    serving: Handle,
    working: Handle,
}

/// Registers the process's serving and worker runtimes. Call once, before either runtime has work.
pub fn divide(serving: Handle, working: Handle) {
    let is_first = THREADS.set(Threads { serving, working }).is_ok();
    assert!(is_first, "a process says once which threads do what");
}

/// Spawns a short, latency-sensitive task on the threads that serve connections.
pub fn serve<F>(name: &'static str, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let future = future.boxed();
    match THREADS.get() {
        Some(threads) => threads.serving.spawn(named(name, future)),
        None => crate::task::spawn(name, future),
    }
}

/// Enters the serving runtime if called on a worker thread, so that connections and timers created under the guard are driven there.
pub fn serving() -> Option<EnterGuard<'static>> {
    let threads = THREADS.get()?;
    // Other runtimes of the process, such as storage's, drive their own IO and timers.
    let is_working = Handle::try_current().is_ok_and(|current| current.id() == threads.working.id());
    is_working.then(|| threads.serving.enter())
}

/// Runs `start` in the context of the worker runtime, so that the tasks it spawns run on worker threads.
pub fn enter_workers<T>(start: impl FnOnce() -> T) -> T {
    let _working = THREADS.get().map(|threads| threads.working.enter());
    start()
}

/// Blocks on a future in the middle of a computation. The thread's other tasks move to other threads meanwhile.
pub fn wait<F: Future>(future: F) -> F::Output {
    crate::task::block_in_place(|| Handle::current().block_on(future))
}

/// Spawns a future on the worker threads and returns a handle to await.
///
/// Dropping the handle stops the work at its next await or [`cancel::check`]. A panic of the work resumes in the caller.
pub fn spawn_on_workers<F>(name: &'static str, future: F) -> WorkerTask<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let cancel = cancel::current().map_or_else(Cancel::new, |around| around.child());
    let future = named(name, cancel.during(future).boxed());
    let task = match THREADS.get() {
        Some(threads) => threads.working.spawn(future),
        None => tokio::spawn(future),
    };
    WorkerTask { task, cancel, is_lost: false }
}

/// The handle of a task on the worker threads. Dropping the handle cancels the task.
#[must_use = "the work ends when this is dropped"]
pub struct WorkerTask<T> {
    task: JoinHandle<T>,
    cancel: Cancel,
    /// Whether the runtime has dropped the task. Its handle must not be polled again then.
    is_lost: bool,
}

impl<T> Future for WorkerTask<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        if self.is_lost {
            return Poll::Pending;
        }
        match ready!(Pin::new(&mut self.task).poll(context)) {
            Ok(value) => Poll::Ready(value),
            Err(error) => match error.try_into_panic() {
                Ok(panic) => resume_unwind(panic),
                // The runtime is shutting down, and the caller ends with it.
                Err(_) => {
                    self.is_lost = true;
                    Poll::Pending
                }
            },
        }
    }
}

impl<T> Drop for WorkerTask<T> {
    fn drop(&mut self) {
        // A finished task is not cancelled, so work that it started may continue.
        if !self.task.is_finished() {
            self.cancel.cancel();
            self.task.abort();
        }
    }
}

/// Drives a stream on the worker threads. Starts at the first poll, and then produces one item ahead of the consumer.
pub fn stream_on_workers<S>(name: &'static str, stream: S) -> impl Stream<Item = S::Item> + Send + use<S>
where
    S: Stream + Send + 'static,
    S::Item: Send + 'static,
{
    let around = cancel::current();
    let mut waiting = Some(stream);
    let mut running = None;
    futures::stream::poll_fn(move |context| {
        let (work, items) = match (&mut running, waiting.take()) {
            (Some(running), _) => running,
            (none, Some(stream)) => {
                let (sender, items) = mpsc::channel(1);
                let begin = || spawn_on_workers(name, give(stream, sender));
                let work = match &around {
                    Some(around) => around.within(begin),
                    None => begin(),
                };
                none.insert((work, items))
            }
            (None, None) => return Poll::Ready(None),
        };
        match ready!(items.poll_recv(context)) {
            Some(item) => Poll::Ready(Some(item)),
            None => {
                // The task has finished or panicked.
                ready!(Pin::new(work).poll(context));
                running = None;
                Poll::Ready(None)
            }
        }
    })
}

async fn give<S: Stream>(stream: S, sender: mpsc::Sender<S::Item>) {
    let mut stream = pin!(stream);
    while let Ok(room) = sender.reserve().await {
        let Some(item) = stream.next().await else { return };
        room.send(item);
        // The woken consumer may have to run on this same thread.
        let_others().await;
    }
}

/// Yields to the other tasks of this thread. The caller may resume on any thread.
async fn let_others() {
    let mut waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests;
