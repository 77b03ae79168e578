//! A session's advisory locks, which the session shares with the sessions of its functions.
//!
//! The storage leader has the locks for as long as the session's stream lives (`quire_client::SessionLocks`). A release is sent at once and
//! without a wait, also after an error; the end of the statement waits for the leader's reply.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_client::{AdvisoryLock, ClientError, LockOutcome, SessionLocks};
use quire_error::sqlstate;
use quire_kit::{cancel, clock};
use quire_settings::settings::EffectiveSettings;
use quire_types::LockName;
use tokio::sync::Notify;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::transaction::locks::advisory_counts::{Counts, Level};
use crate::transaction::locks::transaction_locks::{Locker, deadlock};

/// For so long a statement that has ended waits to hear that its locks are released. They are, also when that takes longer.
const RELEASE_MAX: Duration = Duration::from_secs(1);
/// So often a call that waits checks whether its statement is cancelled. A session whose statement fails interrupts the call sooner,
/// unless the call runs on the session's own task.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A handle on a session's advisory locks.
#[derive(Default)]
pub(crate) struct AdvisoryLocks {
    shared: Arc<Shared>,
    /// How many functions have called each other for the statements that use this handle.
    depth: usize,
    /// The locks end with this handle, however long a plan keeps another.
    is_owner: bool,
}

impl Drop for AdvisoryLocks {
    fn drop(&mut self) {
        if self.is_owner {
            self.close();
        }
    }
}

#[derive(Default)]
struct Shared {
    /// Of the client's session.
    locker: OnceLock<Arc<Locker>>,
    state: Mutex<State>,
    /// Open while there are locks. The leader takes one request at a time, and parts of a query may ask side by side.
    stream: tokio::sync::Mutex<Option<SessionLocks>>,
    /// Ends the calls that are under way.
    interrupt: Notify,
}

#[derive(Default)]
struct State {
    counts: Counts,
    /// The stream may be open, or in use. Statements of other sessions skip all work.
    is_in_use: bool,
    /// Others may hold what the session takes for its own.
    is_lost: bool,
    is_closed: bool,
}

/// What became of a request for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    /// The leader has granted the lock now.
    New,
    /// The session held the lock already.
    Again,
    /// Another session holds the lock, and the request was not to wait.
    Busy,
}

/// What the session does.
impl AdvisoryLocks {
    /// Makes this handle that of a client's session.
    pub(crate) fn belong_to(&mut self, locker: &Arc<Locker>) {
        self.shared.locker.get_or_init(|| locker.clone());
        self.is_owner = true;
    }

    /// Another handle on the same locks.
    pub(crate) fn share(&self) -> AdvisoryLocks {
        AdvisoryLocks { shared: self.shared.clone(), depth: self.depth, is_owner: false }
    }

    /// A handle on the same locks for the statements of a function.
    pub(crate) fn for_callee(&self) -> AdvisoryLocks {
        AdvisoryLocks { shared: self.shared.clone(), depth: self.depth + 1, is_owner: false }
    }

    /// Whether the session relies on any lock.
    pub(crate) fn are_held(&self) -> bool {
        let state = self.shared.state.lock();
        !state.counts.is_empty() || state.is_lost
    }

    /// Whether it holds a lock that does not end with its transaction.
    pub(crate) fn outlast_transaction(&self) -> bool {
        self.shared.state.lock().counts.has_session_locks()
    }

    /// The error that ends a session which has lost its locks: it must not go on without them.
    pub(crate) fn lost(&self) -> Option<SqlError> {
        self.shared.state.lock().is_lost.then(lost_locks)
    }

    /// Makes sure that the leader still has the locks: 57P01.
    pub(crate) async fn confirm(&self) -> Result<(), SqlError> {
        let mut stream = self.shared.stream.lock().await;
        if let Some(stream) = stream.as_mut()
            && self.lost().is_none()
            && let Err(error) = stream.confirm().await
        {
            tracing::info!(%error, "a session ends with its locks");
            self.shared.state.lock().is_lost = true;
        }
        self.lost().map_or(Ok(()), Err)
    }

    /// What [`AdvisoryLocks::roll_back`] goes back to.
    pub(crate) fn savepoint(&self) -> usize {
        self.shared.state.lock().counts.savepoint()
    }

    /// Releases the transaction-level locks that were taken since a savepoint; all of them for 0.
    pub(crate) fn roll_back(&self, savepoint: usize) {
        self.release(|counts| counts.roll_back(savepoint, self.depth));
    }

    /// Releases all session-level locks.
    pub(crate) fn discard(&self) {
        self.release(Counts::unlock_all);
    }

    /// What [`AdvisoryLocks::undo`] goes back to.
    pub(crate) fn attempt(&self) -> usize {
        self.shared.state.lock().counts.attempt()
    }

    /// A statement will run again: its session-level locks and unlocks so far do not count.
    pub(crate) fn undo(&self, attempt: usize) {
        self.shared.state.lock().counts.undo(attempt);
    }

    /// Nothing that has run so far will run again.
    pub(crate) fn end_attempts(&self) {
        self.release(Counts::end_attempts);
    }

    /// The client's statement has ended. Its transaction keeps the locks from before a savepoint, or all with `None`. Gives whether there is
    /// reason to [await the release](AdvisoryLocks::await_release).
    pub(crate) fn end_statement(&self, savepoint: Option<usize>) -> bool {
        if !self.shared.state.lock().is_in_use {
            return false;
        }
        self.release(|counts| {
            counts.end_attempts();
            savepoint.into_iter().for_each(|savepoint| counts.roll_back(savepoint, 0));
        });
        true
    }

    /// Waits until the leader has released what the session has let go of, and has forgotten a wait that was cancelled: the client may count
    /// on both on another node at once. Closes the stream when no lock is left.
    pub(crate) async fn await_release(&self) {
        let released = async {
            let mut stream = self.shared.stream.lock().await;
            self.send_unwanted(&mut stream);
            if let Some(stream) = stream.as_mut() {
                // The next statement finds out that locks are lost, if the session has any left.
                let _lost = stream.flush().await;
            }
        };
        let _late = clock::timeout(RELEASE_MAX, released).await;
        if let Ok(mut stream) = self.shared.stream.try_lock()
            && !self.are_held()
        {
            *stream = None;
            self.shared.state.lock().is_in_use = false;
        }
    }

    /// The session ends, and its locks with it.
    pub(crate) fn close(&self) {
        self.shared.state.lock().is_closed = true;
        self.interrupt();
        self.send_if_free();
    }

    /// Ends the calls that are under way. After a statement that has succeeded those of its cursor go on.
    pub(crate) fn interrupt(&self) {
        self.shared.interrupt.notify_waiters();
    }

    fn release(&self, change: impl FnOnce(&mut Counts)) {
        let mut state = self.shared.state.lock();
        change(&mut state.counts);
        let has_unwanted = !state.counts.unwanted.is_empty();
        drop(state);
        if has_unwanted {
            self.send_if_free();
        }
    }

    /// A call that has the stream sends the releases when it ends.
    fn send_if_free(&self) {
        if let Ok(mut stream) = self.shared.stream.try_lock() {
            self.send_unwanted(&mut stream);
        }
    }

    fn send_unwanted(&self, stream: &mut Option<SessionLocks>) {
        let mut state = self.shared.state.lock();
        let unwanted = std::mem::take(&mut state.counts.unwanted);
        if state.is_closed {
            *stream = None;
        } else if let Some(stream) = stream.as_mut().filter(|_| !unwanted.is_empty()) {
            stream.give_back(unwanted);
        }
    }
}

/// What the SQL functions do.
impl AdvisoryLocks {
    /// Runs a function's work until it is done or its statement has ended.
    pub(crate) async fn call<T>(&self, work: BoxFuture<'_, Result<T, SqlError>>) -> Result<T, SqlError> {
        let interrupted = self.shared.interrupt.notified();
        let stopped = async {
            let mut interrupted = pin!(interrupted);
            while cancel::check().is_ok() && clock::timeout(CHECK_INTERVAL, interrupted.as_mut()).await.is_err() {}
        };
        self.shared.state.lock().is_in_use = true;
        let done = tokio::select! {
            biased;
            () = stopped => Err(SqlError::cancelled()),
            done = work => done,
        };
        self.send_if_free();
        done
    }

    /// Takes a lock: 55P03, 40P01, 53200, 57P01. `waits` has the timeouts of a request that waits for other sessions.
    pub(crate) async fn take(&self, lock: AdvisoryLock, level: Level, waits: Option<&EffectiveSettings>) -> Result<Grant, SqlError> {
        let locker = self.shared.locker.get().ok_or_else(|| SqlError::internal("advisory locks are a session's"))?;
        let mut stream = self.shared.stream.lock().await;
        self.lost().map_or(Ok(()), Err)?;
        if self.shared.state.lock().counts.take_again(lock, level, self.depth) {
            return Ok(Grant::Again);
        }
        self.send_unwanted(&mut stream);
        let outcome = loop {
            let is_new = stream.is_none();
            if is_new {
                *stream = Some(locker.client.session_locks(locker.session).await.map_err(client_error)?);
            }
            let open = stream.as_mut().expect("the stream has just been opened");
            let mut asked = open.try_take(lock).await;
            if let Some(set) = waits.filter(|_| matches!(asked, Ok(LockOutcome::Busy))) {
                let _shown = locker.show_wait(LockName::Advisory { database: lock.database, key: lock.key, is_pair: lock.is_pair });
                let taking = open.take(lock, set.deadlock_timeout);
                let late = |_| SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout");
                asked = match set.lock_timeout {
                    Some(limit) => clock::timeout(limit, taking).await.map_err(late)?,
                    None => taking.await,
                };
            }
            match asked {
                Ok(outcome) => break outcome,
                Err(_) if self.are_held() => return Err(self.lose()),
                Err(error) if is_new => return Err(client_error(ClientError::Unavailable { reason: error.to_string() })),
                // A stream without locks may have ended long ago.
                Err(_) => *stream = None,
            }
        };
        match outcome {
            LockOutcome::Taken => {
                let mut state = self.shared.state.lock();
                state.counts.add(lock, level, self.depth);
                state.is_in_use = true;
                Ok(Grant::New)
            }
            LockOutcome::Busy => Ok(Grant::Busy),
            LockOutcome::Deadlock => Err(deadlock(&[])),
            LockOutcome::Full => {
                Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of shared memory")
                    .with_hint("A session has at most 10,000 advisory locks."))
            }
        }
    }

    /// Unlocks a session-level lock once; false when the session does not hold it. [`AdvisoryLocks::flush`] has to follow.
    pub(crate) fn unlock(&self, lock: AdvisoryLock) -> bool {
        self.shared.state.lock().counts.unlock(lock)
    }

    /// Waits until the leader has released what was unlocked. 57P01 if the locks were lost before: what the statement did under them
    /// must not commit.
    pub(crate) async fn flush(&self) -> Result<(), SqlError> {
        let mut stream = self.shared.stream.lock().await;
        let has_unlocked = !self.shared.state.lock().counts.unwanted.is_empty();
        self.send_unwanted(&mut stream);
        match stream.as_mut().filter(|_| has_unlocked) {
            Some(stream) => stream.flush().await.map_err(|_| self.lose()),
            None => Ok(()),
        }
    }

    /// Unlocks all session-level locks. [`AdvisoryLocks::flush`] has to follow.
    pub(crate) fn unlock_all(&self) {
        self.shared.state.lock().counts.unlock_all();
    }

    fn lose(&self) -> SqlError {
        self.shared.state.lock().is_lost = true;
        lost_locks()
    }
}

fn lost_locks() -> SqlError {
    SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection because its advisory locks were lost")
}
