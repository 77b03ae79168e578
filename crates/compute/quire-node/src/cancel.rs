//! Stops a statement on a cancel request, a timeout, or the loss of its client.
//!
//! The client gets its error at once, on the threads that serve connections. The statement's work is signalled, and ends at its next check.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel::{self, Cancel};
use quire_kit::clock::Instant;
use quire_kit::task::JoinHandle;
use quire_kit::{Shutdown, clock, threads};
use quire_operators::phases;

/// How long a cancelled statement waits for the outcome of a commit that is already under way.
const OUTCOME_PATIENCE: Duration = Duration::from_millis(900);

/// A handle by which other tasks cancel a session's statement. Cheap to clone.
#[derive(Clone, Default)]
pub struct CancelHandle {
    running: Arc<Mutex<Stop>>,
    /// The signal that interrupts the client's current request: see [`CancelHandle::stops_also`].
    request: Arc<Mutex<Shutdown>>,
    timer: Arc<Mutex<Timer>>,
}

impl CancelHandle {
    /// Cancels the running statement, if any, with 57014: in planning, in execution or while its rows are being sent.
    pub fn cancel(&self) {
        self.interrupt();
        self.running.lock().stop();
    }

    /// Registers a signal that a cancel also triggers, for a request that fetches rows of an older statement or waits for COPY data.
    pub fn stops_also(&self, request: Shutdown) {
        *self.request.lock() = request;
    }

    /// Ends the client's current request if that fetches rows of an older statement or waits for COPY data. Does not signal the running
    /// statement's work to stop.
    pub fn interrupt(&self) {
        self.request.lock().trigger();
    }

    /// Whether the running statement's commit is on its way to the replicated log, and so can no longer be cancelled.
    pub(crate) fn commits(&self) -> bool {
        self.running.lock().commits()
    }

    /// Whether the running statement has committed, and only its answer is left to send.
    pub fn has_committed(&self) -> bool {
        self.running.lock().has_committed()
    }

    /// Whether an error that ends the running statement now would not mean that its transaction was rolled back.
    pub(crate) fn may_have_committed(&self) -> bool {
        self.running.lock().may_have_committed()
    }

    /// Records that the last statement's answer is complete.
    pub(crate) fn note_answered(&self) {
        self.running.lock().0.has_committed.store(false, Ordering::SeqCst);
    }

    /// Marks the running statement's commit as on its way to the log, where it can no longer be cancelled, until the guard is dropped.
    pub fn committing(&self) -> CommitInProgress {
        let stop = self.running.lock().clone();
        stop.0.commits.store(true, Ordering::Relaxed);
        CommitInProgress(stop)
    }

    /// Begins the next statement, with a fresh cancellation signal and an optional timeout.
    pub fn renew(&self, timeout: Option<Duration>) -> Lifetime {
        let stop = self.running.lock().renewed();
        Lifetime { _time_out: timeout.map(|timeout| TimeOut::new(&self.timer, clock::now() + timeout, &stop)), stop }
    }
}

/// The cancellation signal of one statement. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Stop(Arc<StopSignals>);

struct StopSignals {
    /// The cancellation signal for tasks that await it.
    stopped: Shutdown,
    /// The cancellation flag that computations poll.
    cancel: Cancel,
    is_overdue: AtomicBool,
    /// Whether the statement's commit is on its way to the log.
    commits: AtomicBool,
    /// Whether the statement's commit has succeeded, and its client has not been answered yet.
    has_committed: AtomicBool,
}

/// A guard for a commit under way. While it lives, cancelling the statement does not mean that the transaction was rolled back.
pub struct CommitInProgress(Stop);

impl CommitInProgress {
    /// Records that the commit has succeeded and completes the statement. A cancel or a timeout then comes too late.
    pub fn complete_statement(self) {
        self.0.0.has_committed.store(true, Ordering::SeqCst);
    }
}

impl Drop for CommitInProgress {
    fn drop(&mut self) {
        self.0.0.commits.store(false, Ordering::SeqCst);
    }
}

pub(crate) fn unknown_outcome() -> SqlError {
    SqlError::new(sqlstate::TRANSACTION_RESOLUTION_UNKNOWN, "the statement was stopped while its transaction was being committed")
        .with_hint("The transaction may have been committed, or may still be; ask quire_txn_status before running it again.")
}

impl Default for Stop {
    /// Creates an untriggered cancellation signal, which also fires when the work that the current thread is running is cancelled.
    fn default() -> Stop {
        Stop(Arc::new(StopSignals {
            stopped: Shutdown::new(),
            cancel: new_flag(),
            is_overdue: AtomicBool::new(false),
            commits: AtomicBool::new(false),
            has_committed: AtomicBool::new(false),
        }))
    }
}

/// Creates a cancellation flag that is also set when the work that the current thread is running is cancelled.
fn new_flag() -> Cancel {
    cancel::current().map_or_else(Cancel::new, |around| around.child())
}

impl Stop {
    /// Becomes the signal of the next statement, and returns a clone. An untriggered signal that nothing else holds is used again. Its flag
    /// is not, because work that the last statement has left behind may still poll it.
    fn renewed(&mut self) -> Stop {
        match Arc::get_mut(&mut self.0) {
            Some(signals) if !signals.stopped.is_triggered() => {
                signals.cancel = new_flag();
                *signals.has_committed.get_mut() = false;
            }
            _ => *self = Stop::default(),
        }
        self.clone()
    }

    fn stop(&self) {
        self.0.stopped.trigger();
        self.0.cancel.cancel();
    }

    /// Completes when the statement is cancelled or times out, with the error that says which.
    pub(crate) async fn stopped(&self) -> SqlError {
        self.0.stopped.triggered().await;
        self.reason()
    }

    fn commits(&self) -> bool {
        self.0.commits.load(Ordering::SeqCst)
    }

    fn has_committed(&self) -> bool {
        self.0.has_committed.load(Ordering::SeqCst)
    }

    fn may_have_committed(&self) -> bool {
        self.commits() || self.has_committed()
    }

    fn reason(&self) -> SqlError {
        match self.0.is_overdue.load(Ordering::Relaxed) {
            true => SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to statement timeout"),
            false => SqlError::cancelled(),
        }
    }
}

/// The deadlines of a session's statements. One task sleeps for many statements in turn, since nearly all end long before their deadlines.
#[derive(Default)]
struct Timer {
    /// The deadlines of the running statement and of suspended portals, each with its cancellation signal.
    deadlines: Vec<(Instant, Stop)>,
    /// The task that sleeps until the next deadline, and the time at which it wakes.
    task: Option<(JoinHandle<()>, Instant)>,
}

impl Timer {
    /// Ensures that a task checks the statements' deadlines no later than `then`. `shared` is this timer.
    fn wake_by(&mut self, then: Instant, shared: &Arc<Mutex<Timer>>) {
        if self.task.as_ref().is_some_and(|(_, wakes)| *wakes <= then) {
            return;
        }
        let shared = Arc::downgrade(shared);
        let task = threads::serve("statement timeout", async move {
            clock::sleep(then.saturating_duration_since(clock::now())).await;
            if let Some(shared) = shared.upgrade() {
                shared.lock().expire(&shared);
            }
        });
        self.abort();
        self.task = Some((task, then));
    }

    fn expire(&mut self, shared: &Arc<Mutex<Timer>>) {
        let now = clock::now();
        for (_, stop) in self.deadlines.extract_if(.., |(deadline, _)| *deadline <= now) {
            stop.0.is_overdue.store(true, Ordering::Relaxed);
            stop.stop();
        }
        self.abort();
        if let Some(next) = self.deadlines.iter().map(|(deadline, _)| *deadline).min() {
            self.wake_by(next, shared);
        }
    }

    fn abort(&mut self) {
        if let Some((task, _)) = self.task.take() {
            task.abort();
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.abort();
    }
}

/// A statement's registered timeout, which is removed when this is dropped.
struct TimeOut(Arc<Mutex<Timer>>, Stop);

impl TimeOut {
    fn new(shared: &Arc<Mutex<Timer>>, deadline: Instant, stop: &Stop) -> TimeOut {
        let mut timer = shared.lock();
        timer.deadlines.push((deadline, stop.clone()));
        timer.wake_by(deadline, shared);
        TimeOut(shared.clone(), stop.clone())
    }
}

impl Drop for TimeOut {
    fn drop(&mut self) {
        let deadlines = &mut self.0.lock().deadlines;
        if let Some(place) = deadlines.iter().rposition(|(_, stop)| Arc::ptr_eq(&stop.0, &self.1.0)) {
            deadlines.swap_remove(place);
        }
    }
}

/// A running statement's cancellation signal and timeout.
#[derive(Default)]
pub struct Lifetime {
    stop: Stop,
    _time_out: Option<TimeOut>,
}

impl Lifetime {
    /// Runs a statement's work until it completes or the statement is cancelled. A commit under way gets a short time to finish.
    pub async fn run<T>(&self, work: impl Future<Output = Result<T, SqlError>>) -> Result<T, SqlError> {
        let mut work = pin!(self.stop.0.cancel.during(work));
        let done = tokio::select! {
            biased;
            done = &mut work => done,
            error = self.stop.stopped() => match self.stop.may_have_committed() {
                false => Err(error),
                true => match clock::timeout(OUTCOME_PATIENCE, work).await {
                    Ok(done) => done,
                    Err(_) if self.stop.may_have_committed() => Err(unknown_outcome()),
                    Err(_) => Err(error),
                },
            },
        };
        // Work that has noticed the cancellation does not know its cause.
        done.map_err(
            |error| if error.code == sqlstate::QUERY_CANCELED && self.stop.0.stopped.is_triggered() { self.stop.reason() } else { error },
        )
    }

    /// Wraps a statement's result stream so that it ends with an error on cancellation. Its items are computed in the statement thread
    /// pool, unless `is_at_hand` says that they are ready. The result of a statement that has committed cannot be cancelled.
    pub fn give<T: Send + 'static>(
        self,
        items: BoxStream<'static, Result<T, SqlError>>,
        is_at_hand: bool,
    ) -> BoxStream<'static, Result<T, SqlError>> {
        if self.stop.has_committed() {
            return Lifetime::default().give(items, is_at_hand);
        }
        let items = match is_at_hand {
            true => items,
            false => self.stop.0.cancel.within(|| threads::stream_on_workers("result", phases::carried(items))).boxed(),
        };
        let stop = self.stop.clone();
        let mut stopped = async move { stop.stopped().await }.boxed();
        let mut running = Some((items, self));
        stream::poll_fn(move |context| {
            let Some((items, lifetime)) = &mut running else { return Poll::Ready(None) };
            // Checking costs less than registering a waker, and most items are ready.
            let item = match lifetime.stop.0.stopped.is_triggered() {
                true => Some(Err(lifetime.stop.reason())),
                false => match items.poll_next_unpin(context) {
                    Poll::Ready(item) => item,
                    Poll::Pending => Some(Err(ready!(stopped.poll_unpin(context)))),
                },
            };
            if !matches!(item, Some(Ok(_))) {
                running = None;
            }
            Poll::Ready(item)
        })
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::{CancelHandle, Lifetime};

    fn is_stopped(lifetime: &Lifetime) -> bool {
        lifetime.stop.0.stopped.is_triggered() || lifetime.stop.0.cancel.is_cancelled()
    }

    #[test]
    fn a_cancel_stops_only_the_running_statement() {
        let handle = CancelHandle::default();
        let left_behind = handle.renew(None).stop.0.cancel.clone();
        handle.renew(None);
        handle.cancel();
        let suspended = handle.renew(None);
        let running = handle.renew(None);
        assert!(!is_stopped(&suspended) && !is_stopped(&running));
        handle.cancel();
        assert!(is_stopped(&running));
        assert!(!is_stopped(&suspended) && !left_behind.is_cancelled());
    }
}
