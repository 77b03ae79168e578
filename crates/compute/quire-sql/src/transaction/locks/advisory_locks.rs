//! A session's advisory locks, which it shares with the nested sessions of its functions.
//!
//! The storage leader keeps the locks for as long as the session's `quire_client::SessionLocks` live. A release is sent at once
//! without waiting, also after an error. The end of the statement waits for the leader's reply.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_client::{AdvisoryLock, ClientError, LockHolder, LockOutcome, SessionLocks, TransactionLocks};
use quire_error::sqlstate;
use quire_kit::{cancel, clock};
use quire_node::open_sessions::lost_advisory_locks;
use quire_settings::settings::EffectiveSettings;
use quire_types::{Incarnation, LockName};
use tokio::sync::Notify;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::base::row_value::RowValue;
use crate::transaction::locks::advisory_counts::{Counts, Level};
use crate::transaction::locks::transaction_locks::{Locker, deadlock};
use crate::transaction::slots::{SlotCall, SlotCalls, TemporarySlots};

/// How long a finished statement waits for confirmation that its advisory locks are released. They are released even if that takes longer.
const RELEASE_MAX: Duration = Duration::from_secs(1);
/// How often a call that waits for an advisory lock checks for cancellation. A session whose statement fails interrupts the call sooner,
/// unless the call runs on the session's own task.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A handle on a session's advisory locks.
#[derive(Default)]
pub(crate) struct AdvisoryLocks {
    shared: Arc<Shared>,
    /// The function call depth of the statements that take advisory locks through this handle.
    depth: usize,
    /// Whether dropping this handle releases the advisory locks, even if a plan still has another handle.
    is_owner: bool,
}

impl Drop for AdvisoryLocks {
    fn drop(&mut self) {
        if self.is_owner {
            self.close();
        }
    }
}

/// A guard for a commit under advisory locks. A commit whose outcome stays unknown may still arrive, and must not pass after its locks were
/// released one by one. So the guard gives them all up at once: the leader then refuses the commit, or keeps the locks until it is decided.
pub(crate) struct UndecidedCommit(Option<AdvisoryLocks>);

impl UndecidedCommit {
    /// Keeps the advisory locks, because the commit can have no further effect.
    pub(crate) fn settle(mut self) {
        self.0 = None;
    }
}

impl Drop for UndecidedCommit {
    fn drop(&mut self) {
        let Some(locks) = &self.0 else { return };
        let mut state = locks.shared.state.lock();
        state.is_given_up = true;
        // The locks of the transaction would have ended anyway.
        state.is_lost |= state.counts.has_session_locks();
        drop(state);
        locks.send_if_free();
    }
}

#[derive(Default)]
struct Shared {
    /// The lock client of the top-level session.
    locker: OnceLock<Arc<Locker>>,
    state: Mutex<State>,
    /// The lock stream to the leader, open while advisory locks are held. The mutex serializes requests, because the leader takes one at a
    /// time and parts of a query run in parallel.
    stream: tokio::sync::Mutex<Option<SessionLocks>>,
    /// The signal that wakes the session's calls that are waiting for an advisory lock, so that they stop waiting.
    interrupt: Notify,
    temporary_slots: TemporarySlots,
    /// The locks of another session without which this session must not commit: for a job's run, those of its scheduler.
    claim: OnceLock<LockHolder>,
}

#[derive(Default)]
struct State {
    counts: Counts,
    slot_calls: SlotCalls,
    /// Whether the session's stream for advisory locks may be open or in use. If not, statements skip all advisory lock work.
    is_in_use: bool,
    /// Whether the advisory locks were lost, so that other sessions may hold locks which this session believes it has.
    is_lost: bool,
    is_closed: bool,
    /// Whether the stream is to be closed, with all its locks.
    is_given_up: bool,
}

/// The start of a statement's attempt, among the changes of advisory locks and among the calls that change replication slots.
#[derive(Clone, Copy)]
pub(crate) struct AttemptStart {
    locks: usize,
    slot_calls: usize,
}

/// The outcome of a request for an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    /// The storage leader has just granted the advisory lock.
    New,
    /// The session held the lock already.
    Again,
    /// Another session holds the lock, and the request does not wait.
    Busy,
}

/// The operations on advisory locks that the session calls.
impl AdvisoryLocks {
    /// Makes this handle the owner of the advisory locks of a client's session.
    pub(crate) fn belong_to(&mut self, locker: &Arc<Locker>) {
        self.shared.locker.get_or_init(|| locker.clone());
        self.is_owner = true;
    }

    /// Returns another handle on the same advisory locks.
    pub(crate) fn share(&self) -> AdvisoryLocks {
        AdvisoryLocks { shared: self.shared.clone(), depth: self.depth, is_owner: false }
    }

    /// Returns a handle on the same advisory locks for the statements of a called function.
    pub(crate) fn for_callee(&self) -> AdvisoryLocks {
        AdvisoryLocks { shared: self.shared.clone(), depth: self.depth + 1, is_owner: false }
    }

    /// Whether the session holds any advisory lock, or has lost locks that it relies on.
    pub(crate) fn are_held(&self) -> bool {
        let state = self.shared.state.lock();
        !state.counts.is_empty() || state.is_lost
    }

    /// Returns the name of the session's advisory locks for commits, if it holds any.
    pub(crate) async fn holder(&self) -> Option<LockHolder> {
        let stream = self.shared.stream.lock().await;
        if self.are_held() { stream.as_ref()?.holder() } else { None }
    }

    /// Returns the incarnation of the node that a transaction of the session would name if it began now.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.shared.locker.get()?.incarnation()
    }

    /// Makes all commits of the session depend on the advisory locks of another session.
    pub(crate) fn depend_on(&self, claim: LockHolder) {
        self.shared.claim.get_or_init(|| claim);
    }

    /// Whether the session's commits rely on advisory locks, its own or those of another session.
    pub(crate) fn guard_commits(&self) -> bool {
        self.shared.claim.get().is_some() || self.are_held()
    }

    /// Has the leader refuse a transaction's commit unless the advisory locks that the session relies on are still held.
    pub(crate) async fn name_in_commit(&self, commit: &TransactionLocks) {
        let own = self.holder().await;
        own.iter().chain(self.shared.claim.get()).for_each(|holder| commit.rely_on(*holder));
    }

    /// Returns the guard for a commit that is about to be sent.
    pub(crate) fn guard_undecided(&self) -> UndecidedCommit {
        UndecidedCommit(self.are_held().then(|| self.share()))
    }

    /// Whether the session holds a session-level advisory lock, which outlasts its transaction.
    pub(crate) fn outlast_transaction(&self) -> bool {
        self.shared.state.lock().counts.has_session_locks()
    }

    /// Returns the session-level advisory locks, each with its count. Fails with 57P01 if they were lost.
    pub(crate) fn of_session(&self) -> Result<Vec<(AdvisoryLock, u64)>, SqlError> {
        self.lost().map_or_else(|| Ok(self.shared.state.lock().counts.of_session()), Err)
    }

    /// Takes over the advisory locks that the session holds on its previous node, where it has the id `from`.
    pub(crate) async fn inherit(&self, locks: Vec<(AdvisoryLock, u64)>, from: u64) -> Result<(), SqlError> {
        let locker = self.shared.locker.get().ok_or_else(|| SqlError::internal("advisory locks are a session's"))?;
        let mut inherited = locker.client.session_locks(locker.session).await.map_err(client_error)?;
        let taken = inherited.inherit(locks.iter().map(|(lock, _)| *lock), from).await;
        taken.map_err(|error| SqlError::new(sqlstate::CANNOT_CONNECT_NOW, error.to_string()))?;
        *self.shared.stream.lock().await = Some(inherited);
        let mut state = self.shared.state.lock();
        state.counts.inherit(locks);
        state.is_in_use = true;
        Ok(())
    }

    /// Returns the error that terminates the session if it has lost its advisory locks, since it must not continue without them.
    pub(crate) fn lost(&self) -> Option<SqlError> {
        self.shared.state.lock().is_lost.then(lost_advisory_locks)
    }

    /// Confirms with the leader that the session still holds its advisory locks. Fails with 57P01 if they were lost.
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

    /// Returns the current position among the transaction-level advisory locks, for [`AdvisoryLocks::roll_back`].
    pub(crate) fn savepoint(&self) -> usize {
        self.shared.state.lock().counts.savepoint()
    }

    /// Releases the transaction-level advisory locks taken since a savepoint; all of them for 0.
    pub(crate) fn roll_back(&self, savepoint: usize) {
        self.release(|counts| counts.roll_back(savepoint, self.depth));
    }

    /// Releases all session-level advisory locks.
    pub(crate) fn discard(&self) {
        self.release(Counts::unlock_all);
    }

    /// Returns a marker for the start of a statement's attempt, for [`AdvisoryLocks::undo`].
    pub(crate) fn attempt(&self) -> AttemptStart {
        let state = self.shared.state.lock();
        AttemptStart { locks: state.counts.attempt(), slot_calls: state.slot_calls.made }
    }

    /// Undoes the session-level advisory locks and unlocks since `attempt`, because the statement will run again.
    pub(crate) fn undo(&self, attempt: AttemptStart) {
        let mut state = self.shared.state.lock();
        state.counts.undo(attempt.locks);
        state.slot_calls.made = attempt.slot_calls;
    }

    /// Makes the advisory locks and unlocks so far final, because nothing that has run will be retried.
    pub(crate) fn end_attempts(&self) {
        self.shared.state.lock().slot_calls = SlotCalls::default();
        self.release(Counts::end_attempts);
    }

    /// Releases advisory locks at the end of a client's statement. The transaction keeps those from before `savepoint`, or all for `None`.
    /// Returns whether the caller should [await the release](AdvisoryLocks::await_release).
    pub(crate) fn end_statement(&self, savepoint: Option<usize>) -> bool {
        if !self.shared.state.lock().is_in_use {
            return false;
        }
        self.shared.state.lock().slot_calls = SlotCalls::default();
        self.release(|counts| {
            counts.end_attempts();
            savepoint.into_iter().for_each(|savepoint| counts.roll_back(savepoint, 0));
        });
        true
    }

    /// Waits until the leader has processed the session's releases and cancelled waits, because the client may rely on both on another node
    /// at once. Closes the lock stream if no lock is left.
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

    /// Releases all advisory locks because the session ends.
    pub(crate) fn close(&self) {
        self.shared.state.lock().is_closed = true;
        if let Some(locker) = self.shared.locker.get() {
            self.shared.temporary_slots.close(&locker.client);
        }
        self.interrupt();
        self.send_if_free();
    }

    /// Interrupts the advisory lock calls in progress. Not called after a successful statement, whose cursor's calls continue.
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

    /// Sends the pending releases of advisory locks if the stream to the storage leader is free. Otherwise the call that is using the
    /// stream sends them when it ends.
    fn send_if_free(&self) {
        if let Ok(mut stream) = self.shared.stream.try_lock() {
            self.send_unwanted(&mut stream);
        }
    }

    fn send_unwanted(&self, stream: &mut Option<SessionLocks>) {
        let mut state = self.shared.state.lock();
        let unwanted = std::mem::take(&mut state.counts.unwanted);
        if std::mem::take(&mut state.is_given_up) || state.is_closed {
            *stream = None;
        } else if let Some(stream) = stream.as_mut().filter(|_| !unwanted.is_empty()) {
            stream.give_back(unwanted);
        }
    }
}

/// The state of replication slots, which a session shares with its nested sessions as it shares its advisory locks.
impl AdvisoryLocks {
    pub(crate) fn temporary_slots(&self) -> &TemporarySlots {
        &self.shared.temporary_slots
    }

    /// Keeps a call that has changed a slot until nothing that has run can be restarted.
    pub(crate) fn note_slot_call(&self, call: SlotCall) {
        let mut state = self.shared.state.lock();
        state.slot_calls.note(call);
        state.is_in_use = true;
    }

    /// Returns the result of a call that an earlier attempt of the statement has made.
    pub(crate) fn repeat_slot_call(&self, function: &str, arguments: &[RowValue]) -> Option<RowValue> {
        self.shared.state.lock().slot_calls.repeat(function, arguments)
    }
}

/// The operations on advisory locks that the SQL functions call.
impl AdvisoryLocks {
    /// Runs the work of an advisory lock function until it completes, or its statement is cancelled or interrupted.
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

    /// Takes an advisory lock. `waits` has the timeouts if the request waits for other sessions. Fails with 55P03 on timeout, 40P01 on
    /// deadlock, 53200 for too many locks, and 57P01 if the locks were lost.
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
            LockOutcome::Deadlock => Err(deadlock(locker, &[])),
            LockOutcome::Full => {
                Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of shared memory")
                    .with_hint("A session has at most 10,000 advisory locks."))
            }
        }
    }

    /// Unlocks a session-level advisory lock once. Returns false if the session does not hold it. The caller must then call
    /// [`AdvisoryLocks::flush`].
    pub(crate) fn unlock(&self, lock: AdvisoryLock) -> bool {
        self.shared.state.lock().counts.unlock(lock)
    }

    /// Waits until the leader has released the unlocked advisory locks. Fails with 57P01 if the locks had been lost, so that the work done
    /// under them does not commit.
    pub(crate) async fn flush(&self) -> Result<(), SqlError> {
        let mut stream = self.shared.stream.lock().await;
        let has_unlocked = !self.shared.state.lock().counts.unwanted.is_empty();
        self.send_unwanted(&mut stream);
        match stream.as_mut().filter(|_| has_unlocked) {
            Some(stream) => stream.flush().await.map_err(|_| self.lose()),
            None => Ok(()),
        }
    }

    /// Unlocks all session-level advisory locks. The caller must then call [`AdvisoryLocks::flush`].
    pub(crate) fn unlock_all(&self) {
        self.shared.state.lock().counts.unlock_all();
    }

    fn lose(&self) -> SqlError {
        self.shared.state.lock().is_lost = true;
        lost_advisory_locks()
    }
}
