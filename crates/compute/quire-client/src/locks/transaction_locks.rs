//! The locks of one transaction: on tables, on rows and on keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quire_kit::clock;
use quire_proto::v1::lock_answer::Status;
use quire_proto::v1::lock_operation::{Held, Operation};
use quire_proto::v1::take_locks::Policy;
use quire_proto::{encode_rows, v1};
use quire_types::{LockMode, LockName, Lsn, RowId, RowSet, TableId, TxnId};
use tokio::sync::oneshot;

use crate::error::ClientError;
use crate::leader_link::snapshot_requests::LeaderLink;
use crate::lock_state::connection::{Attachment, Connection, Grant, Owner, REQUEST_LOCKS_MAX};
use crate::lock_state::delegated_keys;
use crate::lock_state::folds::{Fold, FoldableLock};
use crate::lock_state::values::{ListedLock, LockSession, milliseconds};
use crate::locks::attachment;

/// The most attempts in a row of a lock request that no leader answers.
const CONNECTIONS_MAX: usize = 16;

/// The channel for the end of a lock wait. A grant comes with the LSN of a snapshot that was taken after it, if the client has one.
type WaitEnd = oneshot::Receiver<(v1::LockAnswer, Option<Lsn>)>;

/// A lock that a transaction asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedLock {
    /// The table, row or key to lock.
    pub name: LockName,
    /// The requested lock mode.
    pub mode: LockMode,
    /// The id of the row that has the locked key, if known. Another transaction may have locked that row through a bitmap.
    pub row: Option<RowId>,
}

impl WantedLock {
    /// Creates a lock request without a known row id.
    pub fn new(name: LockName, mode: LockMode) -> WantedLock {
        WantedLock { name, mode, row: None }
    }
}

/// The rows of a request that locks them by their ids, and the names of their keys if the caller has given them.
#[derive(Clone, Copy)]
struct WantedRows<'a> {
    ids: &'a RowSet,
    keys: &'a [LockName],
}

impl WantedRows<'_> {
    fn add_to(self, take: &mut v1::TakeLocks) {
        take.rows = encode_rows(self.ids);
        take.keys = self.keys.iter().filter_map(|name| if let LockName::Key(_, hash) = name { Some(*hash) } else { None }).collect();
    }
}

/// The wait policy of a lock request: what it does when another transaction holds the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfLocked {
    /// Wait until the lock is granted.
    Wait,
    /// Fail with [`LockError::Busy`] instead of waiting.
    Fail,
    /// Skip locks that are held by others and continue with the next, until `enough` are acquired.
    Skip {
        /// The number of acquired locks after which the request stops.
        enough: usize,
    },
    /// Wait for a lock that is requested in advance, before the statement has found its rows. A key is skipped if its row may be among the
    /// rows that another transaction has locked in bulk.
    WaitAhead,
    /// Wait until the current holders have released the lock, without blocking others and without acquiring it.
    Outwait,
    /// Acquire advisory locks beside the session with this id, which holds them and moves to this node. Fail with [`LockError::Busy`] if
    /// that session lacks one.
    Inherit(u64),
}

/// The wait policy and timeouts of a lock request.
#[derive(Clone, Copy)]
pub struct LockWaitOptions<'a> {
    /// What the request does when another transaction holds a lock.
    pub if_locked: IfLocked,
    /// The longest time that one lock wait may take.
    pub timeout: Option<Duration>,
    /// The time after which the leader checks a waiting request for a deadlock.
    pub deadlock_timeout: Duration,
    /// Called when a lock wait begins. The guard that it returns is dropped when the wait ends.
    pub on_wait: &'a (dyn Fn(LockName) -> Box<dyn Send> + Sync),
}

/// The result of a lock request: which locks were granted or skipped, and how new a snapshot must be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcquiredLocks {
    /// The earliest LSN whose snapshot includes the commits of all previous holders of the locks. The client has such a snapshot unless
    /// `has_waited` is set.
    pub since: Lsn,
    /// Whether the last lock was granted after the client's last snapshot was taken.
    pub has_waited: bool,
    /// Whether the lock request went to the storage leader, so that the client's last snapshot is no older than the request.
    pub has_asked: bool,
    /// The number of requested locks that were granted or skipped: all of them, except with [`IfLocked::Skip`].
    pub done: usize,
    /// The indexes of the requested locks that were skipped, ascending.
    pub skipped: Vec<usize>,
    /// After rows were locked by their ids: the key locks on the same table that other transactions hold in a conflicting mode, and that
    /// may cover some of those rows.
    pub contended: Vec<LockName>,
}

/// The error of a transaction's lock request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LockError {
    /// Another transaction holds the lock, and the request did not wait or timed out.
    #[error("the lock is not available")]
    Busy(LockName),
    /// Waiting would deadlock. Holds the waits of the cycle, if the leader had to search for it.
    #[error("deadlock detected")]
    Deadlock(Vec<ListedLock>),
    /// The transaction has reached its limit on locks.
    #[error("the transaction has too many locks")]
    Full,
    /// Storage cannot be reached.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// The locks of one transaction. They are released by its commit, by [`TransactionLocks::end`], or when the node's connection for locks is
/// lost. Below feature level 7, every request succeeds at once and locks nothing.
#[derive(Debug)]
pub struct TransactionLocks {
    link: Arc<LeaderLink>,
    wire: v1::LockOwner,
    /// The number of the transaction's latest savepoint, under which new locks are recorded.
    mark: AtomicU64,
    /// The id of the first connection on which the transaction held a lock, or 0 for none.
    first_connection: AtomicU64,
    needed_connection: AtomicU64,
    locks_keys_at_commit: AtomicBool,
    /// The holders of the advisory locks that the commit relies on.
    relies_on: parking_lot::Mutex<Vec<v1::LockHolder>>,
    has_ended: AtomicBool,
    /// Serializes the transaction's lock requests. Parts of a query may run in parallel, and the leader lets an owner wait for only one
    /// lock at a time.
    asking: tokio::sync::Mutex<()>,
}

/// Names a session's advisory locks, for a commit that [relies on them](TransactionLocks::rely_on).
#[derive(Clone, Copy, Debug)]
pub struct LockHolder(pub(crate) v1::LockHolder);

/// A guard for a lock request without a final answer. If dropped early, it cancels the request at the leader.
struct LockRequestGuard<'a> {
    locks: &'a TransactionLocks,
    attachment: Attachment,
    request: u64,
    is_over: bool,
}

impl Drop for LockRequestGuard<'_> {
    fn drop(&mut self) {
        let mut current = self.locks.link.locks.current.lock();
        let Some(connection) = current.as_mut().filter(|connection| connection.attachment() == self.attachment) else { return };
        connection.answers.remove(&self.request);
        connection.events.remove(&self.request);
        let (number, mut gives_up) = (self.locks.wire.number, false);
        if let Some(owner) = connection.owners.get_mut(&number) {
            let asked = std::mem::take(&mut owner.asking);
            gives_up = !self.is_over && !asked.is_empty();
            owner.has_unknown_keys |= gives_up && asked.iter().any(|(name, _)| matches!(name, LockName::Key(..) | LockName::RowSet(..)));
        }
        connection.stop_waiting(number);
        connection.wake_waiters_for(number);
        if gives_up {
            connection.push(Operation::GiveUp(number));
            drop(current);
            self.locks.link.ask_soon();
        }
    }
}

impl TransactionLocks {
    pub(crate) fn new(link: Arc<LeaderLink>, session: LockSession) -> TransactionLocks {
        let number = link.locks.numbers.fetch_add(1, Ordering::Relaxed) + 1;
        TransactionLocks {
            link,
            wire: v1::LockOwner { number, session: session.id, pid: session.pid },
            mark: AtomicU64::new(0),
            first_connection: AtomicU64::new(0),
            needed_connection: AtomicU64::new(0),
            locks_keys_at_commit: AtomicBool::new(false),
            relies_on: parking_lot::Mutex::default(),
            has_ended: AtomicBool::new(false),
            asking: tokio::sync::Mutex::new(()),
        }
    }

    /// Calls `change` on the current lock connection. Returns `None` if there is none or the transaction has ended.
    fn with<T>(&self, change: impl FnOnce(&mut Connection) -> T) -> Option<T> {
        let mut current = self.link.locks.current.lock();
        current.as_mut().filter(|_| !self.has_ended.load(Ordering::Relaxed)).map(change)
    }

    fn owner<'a>(&self, connection: &'a mut Connection) -> &'a mut Owner {
        let _not_the_first = self.first_connection.compare_exchange(0, connection.id, Ordering::Relaxed, Ordering::Relaxed);
        connection.owners.entry(self.wire.number).or_insert_with(|| Owner::new(self.wire))
    }

    /// Whether the transaction holds the lock in this mode or a stronger one.
    pub fn holds(&self, name: LockName, mode: LockMode) -> bool {
        self.with(|connection| connection.owners.get(&self.wire.number).is_some_and(|owner| owner.holds(name, mode))).unwrap_or(false)
    }

    /// Returns the number of named locks that the transaction holds.
    pub fn count(&self) -> usize {
        self.with(|connection| connection.owners.get(&self.wire.number).map_or(0, |owner| owner.held.len())).unwrap_or(0)
    }

    /// Whether a connection on which the transaction held locks has ended.
    pub fn has_lost_locks(&self) -> bool {
        let first = self.first_connection.load(Ordering::Relaxed);
        first != 0 && self.with(|connection| connection.id) != Some(first)
    }

    /// Acquires locks without contacting the leader, if the transaction already holds them or this node can grant them. Returns
    /// [`AcquiredLocks::since`].
    pub fn take_at_once(&self, wanted: &[WantedLock]) -> Option<Lsn> {
        self.with(|connection| wanted.iter().try_fold(Lsn(0), |since, lock| Some(since.max(self.take_locally(connection, lock)?))))?
    }

    /// Acquires locks without a request, if the missing ones are keys that are free and delegated to this node. Otherwise returns false and
    /// acquires no key. Only a snapshot that is taken after this call is sure to include the commits of the earlier holders.
    pub fn take_free_keys(&self, wanted: &[WantedLock]) -> bool {
        let Ok(_asking) = self.asking.try_lock() else { return false };
        let is_taken = self.with(|connection| {
            if !connection.is_attached || !connection.has_keys() {
                return false;
            }
            let places = self.missing(connection, wanted, &mut AcquiredLocks::default(), IfLocked::Wait);
            let locks: Vec<_> = places.into_iter().map(|place| (wanted[place].name, wanted[place].mode)).collect();
            connection.take_free_keys(self.wire.number, self.mark(), &locks)
        });
        is_taken.unwrap_or(false)
    }

    fn take_locally(&self, connection: &mut Connection, lock: &WantedLock) -> Option<Lsn> {
        let cached = match lock.name {
            LockName::Table(table) if lock.mode.is_weak() => connection.cached.get(&table).copied(),
            _ => None,
        };
        let owner = self.owner(connection);
        if owner.holds(lock.name, lock.mode) {
            return Some(Lsn(0));
        }
        cached.inspect(|_| owner.add(lock.name, lock.mode, Grant { mark: self.mark.load(Ordering::Relaxed), is_local: true }))
    }

    /// Acquires locks in the given order. After an error, or if the future is dropped, some of them may be held.
    pub async fn take(&self, wanted: &[WantedLock], patience: LockWaitOptions<'_>) -> Result<AcquiredLocks, LockError> {
        self.take_all(wanted, None, patience).await
    }

    /// Queues a request for those key locks that are free, under the savepoint `mark`, to go with the node's next request. The answer is
    /// not read, so [`TransactionLocks::holds`] does not report these locks.
    pub fn reserve(&self, wanted: &[WantedLock], mark: u64) {
        // At the leader, a new request would end the owner's current wait.
        let Ok(_asking) = self.asking.try_lock() else { return };
        self.with(|connection| {
            let (has_keys, owner) = (connection.has_keys(), self.owner(connection));
            wanted.iter().for_each(|lock| owner.reserved.add((lock.name, lock.mode), mark));
            owner.is_unreported |= has_keys;
            owner.has_unsent_reservations |= has_keys;
            if !has_keys {
                connection.reserve(&self.link.locks.numbers, self.wire, mark, &wanted.iter().map(wire_lock).collect::<Vec<_>>());
            }
        });
    }

    /// Sends the lock requests queued by [`TransactionLocks::reserve`] now, unless no other node can want their keys.
    pub fn send_reserved(&self) {
        if self.with(|connection| connection.has_keys()) != Some(true) {
            self.link.ask_soon();
        }
    }

    /// Locks rows of a table by their ids. Other transactions may hold some of the rows by key: see [`AcquiredLocks::contended`].
    /// `keys` has the names of all the rows, which spares the leader a look at the table's other keys, or is empty.
    pub async fn take_rows(
        &self,
        table: TableId,
        rows: &RowSet,
        keys: &[LockName],
        mode: LockMode,
        patience: LockWaitOptions<'_>,
    ) -> Result<AcquiredLocks, LockError> {
        self.take_all(&[WantedLock::new(LockName::RowSet(table, 0), mode)], Some(WantedRows { ids: rows, keys }), patience).await
    }

    /// Replaces those of `locks` that the transaction holds with bitmaps of their rows, in one request that waits for no lock. Names stay
    /// if the leader refuses their bitmap, or another transaction waits for them. `open_marks` has, in ascending order, the savepoint
    /// numbers to which the transaction can still roll back.
    pub async fn fold(&self, locks: &[FoldableLock], open_marks: &[u64]) -> Result<(), ClientError> {
        let _asking = self.asking.lock().await;
        let asked = self.with(|connection| {
            if !connection.is_attached {
                return None;
            }
            let folds = connection.owners.get(&self.wire.number)?.plan_folds(locks, open_marks);
            connection.before_asking(&self.link.locks.numbers, &[]);
            let answers: Vec<_> = folds.iter().map(|fold| self.submit_fold(connection, fold)).collect();
            Some((connection.attachment(), folds, answers))
        });
        let Some((attachment, folds, answers)) = asked.flatten() else { return Ok(()) };
        self.link.ask_leader(None).await?;
        let mut needless = vec![];
        for (fold, answer) in folds.iter().zip(answers) {
            let Ok(answer) = answer.await else { break };
            self.with(|connection| match answer.status() {
                // A bitmap from an earlier epoch was not reclaimed.
                _ if connection.attachment() != attachment => {}
                Status::Done => needless.extend(self.owner(connection).note_fold(fold, &answer.contended)),
                Status::Queued | Status::QueuedForSet => connection.push(Operation::GiveUp(self.wire.number)),
                _ => {}
            });
        }
        self.release(needless);
        Ok(())
    }

    /// Queues the request for a fold's bitmap, and returns the channel for its answer.
    fn submit_fold(&self, connection: &mut Connection, fold: &Fold) -> oneshot::Receiver<v1::LockAnswer> {
        let request = self.link.locks.numbers.fetch_add(1, Ordering::Relaxed) + 1;
        let mut take = v1::TakeLocks {
            request,
            owner: Some(self.wire),
            mark: fold.mark,
            locks: vec![(LockName::RowSet(fold.table, 0), fold.mode).into()],
            policy: Policy::NoWait.into(),
            ..Default::default()
        };
        WantedRows { ids: &fold.rows, keys: &fold.names }.add_to(&mut take);
        connection.push(Operation::Take(take));
        let (answered, answer) = oneshot::channel();
        connection.answers.insert(request, answered);
        answer
    }

    async fn take_all(
        &self,
        wanted: &[WantedLock],
        rows: Option<WantedRows<'_>>,
        mut patience: LockWaitOptions<'_>,
    ) -> Result<AcquiredLocks, LockError> {
        let _asking = self.asking.lock().await;
        let (mut unanswered, mut is_repeated) = (0, false);
        while unanswered < CONNECTIONS_MAX {
            let is_connected = self.link.locks.current.lock().as_ref().is_some_and(|connection| connection.is_attached);
            // Opening a connection is rare, and its future is large.
            let is_connected = is_connected || Box::pin(attachment::connect(&self.link)).await?;
            if !is_connected || self.has_ended.load(Ordering::Relaxed) {
                let done = if let IfLocked::Skip { enough } = patience.if_locked { enough.min(wanted.len()) } else { wanted.len() };
                return Ok(AcquiredLocks { done, ..AcquiredLocks::default() });
            }
            let mut waited = None;
            if let Some(taken) = self.take_on_one_connection(wanted, rows, patience, &mut waited).await? {
                // An earlier attempt may have left the transaction with a key that this node granted, but without a view that goes with it.
                return Ok(AcquiredLocks { has_waited: taken.has_waited || is_repeated && !taken.has_asked, ..taken });
            }
            is_repeated = true;
            unanswered = if waited.is_some() { 0 } else { unanswered + 1 };
            patience.timeout = patience.timeout.map(|timeout| timeout.saturating_sub(waited.unwrap_or_default()));
        }
        Err(ends_again().into())
    }

    /// Checks with the leader that no lock has been lost. By then the leader has processed all earlier requests and releases.
    pub async fn confirm(&self) -> Result<bool, ClientError> {
        for _ in 0..CONNECTIONS_MAX {
            if !attachment::is_attached(&self.link.locks).await || self.has_lost_locks() {
                return Ok(!self.has_lost_locks());
            }
            let ((answered, answer), request) = (oneshot::channel(), self.link.locks.numbers.fetch_add(1, Ordering::Relaxed) + 1);
            self.with(|connection| {
                connection.push(Operation::Take(v1::TakeLocks { request, owner: Some(self.wire), ..Default::default() }));
                connection.answers.insert(request, answered);
                self.owner(connection).is_remote = true;
            });
            self.link.ask_leader(None).await?;
            if answer.await.is_ok() {
                return Ok(!self.has_lost_locks());
            }
        }
        Err(ends_again())
    }

    /// Acquires locks in the connection's current epoch. Returns `None` if the epoch ends meanwhile, and sets `waited` to the length of a
    /// wait that was cut short.
    async fn take_on_one_connection(
        &self,
        wanted: &[WantedLock],
        rows: Option<WantedRows<'_>>,
        patience: LockWaitOptions<'_>,
        waited: &mut Option<Duration>,
    ) -> Result<Option<AcquiredLocks>, LockError> {
        let (mut taken, first) = (AcquiredLocks::default(), self.with(|connection| connection.attachment()));
        loop {
            let enough = match patience.if_locked {
                IfLocked::Skip { enough } => enough - (taken.done - taken.skipped.len()),
                _ => usize::MAX,
            };
            if taken.done == wanted.len() || enough == 0 {
                return Ok(Some(taken));
            }
            let ((answered, answer), (ended, event)) = (oneshot::channel(), oneshot::channel());
            let request = self.link.locks.numbers.fetch_add(1, Ordering::Relaxed) + 1;
            let asked = self.with(|connection| {
                if Some(connection.attachment()) != first || !connection.is_attached {
                    return None;
                }
                let places = self.missing(connection, wanted, &mut taken, patience.if_locked);
                let is_local = !places.is_empty() && {
                    let asked = || places.iter().map(|place| &wanted[*place]);
                    let locks = asked().map(wire_lock).collect();
                    let mut take = v1::TakeLocks { request, locks, ..self.request(patience, enough) };
                    if let Some(rows) = rows {
                        rows.add_to(&mut take);
                    }
                    connection.events.insert(request, ended);
                    self.submit(connection, take, asked().map(|lock| (lock.name, lock.mode)).collect(), answered)
                };
                Some((connection.attachment(), places, is_local))
            });
            let Some((attachment, places, is_local)) = asked.flatten() else { return Ok(None) };
            if places.is_empty() {
                return Ok(Some(AcquiredLocks { done: wanted.len(), ..taken }));
            }
            let mut pending = LockRequestGuard { locks: self, attachment, request, is_over: false };
            // The earlier holders of a key that this node grants were its own transactions, whose commits any later snapshot has.
            let view = if is_local { self.link.snapshot().await? } else { self.link.ask_leader(None).await? };
            let Ok(mut answer) = answer.await else { return Ok(None) };
            (taken.since, taken.has_asked, taken.has_waited) = (view.lsn, true, false);
            let done = (answer.done as usize).min(places.len());
            let granted = (wanted, rows, patience.if_locked);
            if !self.note_answer(attachment, granted, (&places[..done], &answer), &mut taken) {
                return Ok(None);
            }
            let next = places.get(done).copied();
            if let (Some(next), status @ (Status::Queued | Status::QueuedForSet)) = (next, answer.status()) {
                let _waiting = ((patience.on_wait)(wanted[next].name), self.link.locks.waiters.clone());
                let began = clock::now();
                let Some((event, seen)) = self.end_of_wait(event, is_local.then_some(patience)).await else {
                    *waited = Some(clock::since(began));
                    return Ok(None);
                };
                answer = event;
                if status == Status::Queued && answer.status() == Status::Done {
                    if !self.note_answer(attachment, granted, (&[next], &answer), &mut taken) {
                        return Ok(None);
                    }
                    (taken.since, taken.has_waited) = (seen.unwrap_or(taken.since), seen.is_none());
                }
            }
            pending.is_over = true;
            match (answer.status(), next) {
                (Status::Busy, Some(next)) => return Err(LockError::Busy(wanted[next].name)),
                (Status::Deadlock, _) => return Err(LockError::Deadlock(answer.cycle.iter().filter_map(ListedLock::from_wire).collect())),
                (Status::Full, _) => return Err(LockError::Full),
                _ => {}
            }
        }
    }

    /// Has a request for `locks` answered on the channel `answered`. Returns true if this node has answered, and false if the request waits
    /// for the next message to the leader.
    fn submit(
        &self,
        connection: &mut Connection,
        take: v1::TakeLocks,
        locks: Vec<(LockName, LockMode)>,
        answered: oneshot::Sender<v1::LockAnswer>,
    ) -> bool {
        self.owner(connection);
        if let Some(answer) = connection.take_keys(&take, &locks) {
            return answered.send(answer).is_ok();
        }
        connection.before_asking(&self.link.locks.numbers, &locks);
        connection.answers.insert(take.request, answered);
        connection.push(Operation::Take(take));
        let owner = self.owner(connection);
        (owner.is_remote, owner.asking) = (true, locks);
        false
    }

    /// Awaits the end of a lock wait; `None` if the connection's epoch ends first. A wait within this node, whose options are `local`, soon
    /// goes on at the leader.
    async fn end_of_wait(&self, mut event: WaitEnd, local: Option<LockWaitOptions<'_>>) -> Option<(v1::LockAnswer, Option<Lsn>)> {
        if let Some(LockWaitOptions { timeout, deadlock_timeout, .. }) = local {
            let longest = timeout.into_iter().fold(delegated_keys::WAIT_MAX.min(deadlock_timeout), Duration::min);
            if let Ok(ended) = clock::timeout(longest, &mut event).await {
                return ended.ok();
            }
            if self.with(|connection| connection.wait_at_leader(&self.link.locks.numbers, self.wire.number)) == Some(true) {
                self.link.ask_soon();
            }
        }
        event.await.ok()
    }

    /// Returns the indexes of the next locks that must be requested from the leader. The locks before the first of them are granted
    /// locally.
    fn missing(&self, connection: &mut Connection, wanted: &[WantedLock], taken: &mut AcquiredLocks, if_locked: IfLocked) -> Vec<usize> {
        let asks_for_all = matches!(if_locked, IfLocked::Skip { .. } | IfLocked::Outwait);
        let mut places = vec![];
        for (place, lock) in wanted.iter().enumerate().skip(taken.done) {
            let here = match places.is_empty() {
                _ if asks_for_all => None,
                true => self.take_locally(connection, lock),
                // Locks are taken in order, so a later one is not granted here before an earlier one is there.
                false => self.owner(connection).holds(lock.name, lock.mode).then_some(Lsn(0)),
            };
            match here {
                Some(since) => taken.since = taken.since.max(since),
                None if places.len() == REQUEST_LOCKS_MAX => break,
                None => places.push(place),
            }
        }
        places
    }

    fn request(&self, patience: LockWaitOptions<'_>, enough: usize) -> v1::TakeLocks {
        let policy = match patience.if_locked {
            IfLocked::Wait => Policy::Wait,
            IfLocked::Fail | IfLocked::Inherit(_) => Policy::NoWait,
            IfLocked::Skip { .. } => Policy::Skip,
            IfLocked::WaitAhead => Policy::Ahead,
            IfLocked::Outwait => Policy::Outwait,
        };
        v1::TakeLocks {
            owner: Some(self.wire),
            mark: self.mark.load(Ordering::Relaxed),
            policy: policy.into(),
            enough: enough.min(REQUEST_LOCKS_MAX) as u32,
            timeout_ms: patience.timeout.map_or(0, milliseconds),
            deadlock_timeout_ms: milliseconds(patience.deadlock_timeout),
            heir_of: if let IfLocked::Inherit(from) = patience.if_locked { from } else { 0 },
            ..Default::default()
        }
    }

    /// Records the locks at `places` that the leader's answer granted or skipped. Returns false if the attachment has ended: the locks were
    /// then not reclaimed, and must be requested again.
    fn note_answer(
        &self,
        attachment: Attachment,
        (wanted, rows, if_locked): (&[WantedLock], Option<WantedRows<'_>>, IfLocked),
        (places, answer): (&[usize], &v1::LockAnswer),
        taken: &mut AcquiredLocks,
    ) -> bool {
        let Some(last) = places.last() else { return true };
        taken.done = last + 1;
        taken.skipped.extend(answer.skipped.iter().filter_map(|at| places.get(*at as usize)));
        let noted = self.with(|connection| {
            if connection.attachment() != attachment {
                return false;
            }
            let (owner, mark) = (self.owner(connection), self.mark.load(Ordering::Relaxed));
            if let LockName::RowSet(table, _) = wanted[*last].name
                && let Some(rows) = rows
            {
                taken.contended = answer.contended.iter().map(|hash| LockName::Key(table, *hash)).collect();
                owner.sets.entry((mark, table, wanted[*last].mode)).or_default().add(rows.ids);
            } else if if_locked != IfLocked::Outwait {
                let granted = places.iter().filter(|place| taken.skipped.binary_search(place).is_err()).map(|place| &wanted[*place]);
                granted.for_each(|lock| owner.add(lock.name, lock.mode, Grant { mark, is_local: false }));
            }
            true
        });
        noted.unwrap_or(false)
    }

    /// Releases a lock that was requested, whether or not the leader has granted it.
    pub(crate) fn abandon(&self, lock: (LockName, LockMode)) {
        self.with(|connection| {
            self.owner(connection).held.remove(&lock);
            connection.push(Operation::Release(Held { owner: Some(self.wire), mark: 0, locks: vec![lock.into()] }));
        });
        self.link.ask_soon();
    }

    /// Releases locks that turned out to be unnecessary. Locks also requested through
    /// [`TransactionLocks::reserve`] are kept. Returns whether a message to the leader was queued.
    pub fn release(&self, locks: impl IntoIterator<Item = (LockName, LockMode)>) -> bool {
        let is_due = self.with(|connection| {
            let owner = self.owner(connection);
            let needless = locks
                .into_iter()
                .filter(|lock| owner.held.remove(lock).is_some_and(|grant| !grant.is_local) && !owner.reserved.contains(lock));
            let locks: Vec<v1::Lock> = needless.map(Into::into).collect();
            // A session may take and release advisory locks for ever.
            if owner.order.len() > 2 * owner.held.len() {
                let Owner { order, held, .. } = owner;
                order.retain(|(_, name, mode)| held.contains_key(&(*name, *mode)));
                order.dedup();
            }
            connection.wake_waiters_for(self.wire.number);
            (!locks.is_empty()).then(|| connection.push(Operation::Release(Held { owner: Some(self.wire), mark: 0, locks })))
        });
        is_due.flatten().map(|()| self.link.ask_soon()).is_some()
    }

    /// Starts a savepoint and returns the number under which later locks are recorded, so that a rollback can release them.
    pub fn new_mark(&self) -> u64 {
        self.mark.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns the number of the current savepoint, under which new locks are recorded.
    pub fn mark(&self) -> u64 {
        self.mark.load(Ordering::Relaxed)
    }

    /// Releases the locks acquired since the savepoint `mark`. Returns whether a message to the leader was queued.
    pub fn release_since(&self, mark: u64) -> bool {
        let is_due = self.with(|connection| {
            let owner = connection.owners.get_mut(&self.wire.number)?;
            owner.reserved.forget_since(mark);
            while let Some(set) = owner.sets.last_entry().filter(|set| set.key().0 >= mark) {
                set.remove();
            }
            while let Some((taken_at, name, mode)) = owner.order.pop_if(|(taken_at, ..)| *taken_at >= mark) {
                if owner.held.get(&(name, mode)).is_some_and(|grant| grant.mark == taken_at) {
                    owner.held.remove(&(name, mode));
                }
            }
            let is_remote = owner.is_remote;
            connection.wake_waiters_for(self.wire.number);
            is_remote.then(|| connection.push(Operation::ReleaseSince(Held { owner: Some(self.wire), mark, locks: vec![] })))
        });
        is_due.flatten().map(|()| self.link.ask_soon()).is_some()
    }

    /// Releases all locks of the transaction, which can take no more afterwards. Returns whether a message to the leader was queued.
    pub fn end(&self) -> bool {
        let is_due = self.with(|connection| {
            self.has_ended.store(true, Ordering::Relaxed);
            connection.end(&self.link.locks.numbers, self.wire.number).then_some(())
        });
        self.has_ended.store(true, Ordering::Relaxed);
        is_due.flatten().map(|()| self.link.ask_soon()).is_some()
    }

    /// Makes the commit fail if the transaction loses the locks that it holds now, because the log's conflict checks do not cover what they
    /// protect.
    pub fn need_at_commit(&self) {
        let has_locks = |owner: &Owner| owner.is_remote || owner.is_unreported;
        let id = self.with(|connection| connection.owners.get(&self.wire.number).is_some_and(has_locks).then_some(connection.id));
        // No connection has the id `u64::MAX`, which marks locks that are already lost.
        let id = id.flatten().unwrap_or(u64::MAX);
        let _needed_before = self.needed_connection.compare_exchange(0, id, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Makes the commit fail if a session has lost its advisory locks. The leader gives those locks to nobody else until the commit is
    /// decided.
    pub fn rely_on(&self, holder: LockHolder) {
        self.relies_on.lock().push(holder.0);
    }

    pub(crate) fn holder(&self) -> v1::LockHolder {
        v1::LockHolder { connection: self.first_connection.load(Ordering::Relaxed), owner: self.wire.number }
    }

    /// Asks the leader to lock the commit's unique keys at commit time, which saves the statement a round trip. The commit fails if a key
    /// is locked. Returns false, and changes nothing, if this node has granted keys of which the leader does not know.
    pub fn lock_keys_at_commit(&self) -> bool {
        let is_allowed = self.with(|connection| {
            let is_allowed = connection.has_reported_keys();
            self.owner(connection).locks_keys_at_commit = is_allowed;
            is_allowed
        });
        self.locks_keys_at_commit.store(is_allowed != Some(false), Ordering::Relaxed);
        is_allowed != Some(false)
    }

    /// Returns the lock information to send with the transaction's commit `txn_id`.
    pub(crate) fn for_commit(&self, txn_id: TxnId) -> v1::CommitLocks {
        let (needed, locks_keys) = (self.needed_connection.load(Ordering::Relaxed), self.locks_keys_at_commit.load(Ordering::Relaxed));
        let (mut has_unreported_keys, mut epoch, mut sequence) = (false, 0, 0);
        let current = self.with(|connection| {
            // The commit may overtake the message that reports or reclaims the keys.
            let is_reporting = !connection.has_keys() && !connection.has_reported_keys();
            let unawaited = self.owner(connection).unawaited;
            let unanswered = unawaited.filter(|request| connection.answers.contains_key(request));
            let owner = self.owner(connection);
            (owner.unawaited, owner.commit, owner.is_committing) = (unanswered, Some(txn_id), true);
            has_unreported_keys = is_reporting || owner.is_unreported;
            owner.is_remote |= locks_keys || has_unreported_keys;
            (epoch, sequence) = (connection.attachment().1, connection.sequence);
            connection.id
        });
        let connection = if needed == 0 { current.unwrap_or_default() } else { needed };
        let relies_on = self.relies_on.lock().clone();
        v1::CommitLocks {
            connection,
            owner: Some(self.wire),
            are_needed: needed != 0,
            locks_keys,
            has_unreported_keys,
            epoch,
            sequence,
            relies_on,
        }
    }

    /// Records the outcome of the transaction's commit. If it has committed, the leader has released its locks.
    pub(crate) fn decided(&self, is_committed: bool) {
        let is_due = self.with(|connection| {
            let owner = connection.owners.get_mut(&self.wire.number)?;
            owner.is_committing = false;
            if !is_committed {
                return None;
            }
            owner.is_remote = owner.was_surrendered;
            // The commit may have overtaken that request.
            owner.unawaited.is_some().then(|| connection.push(Operation::End(self.wire.number)))
        });
        if is_due.flatten().is_some() {
            self.link.ask_soon();
        }
    }
}

impl Drop for TransactionLocks {
    fn drop(&mut self) {
        if !self.has_ended.load(Ordering::Relaxed) {
            self.end();
        }
    }
}

fn ends_again() -> ClientError {
    ClientError::Unavailable { reason: "the connection for locks ends again and again".to_string() }
}

fn wire_lock(lock: &WantedLock) -> v1::Lock {
    v1::Lock { row: lock.row.map(|row| row.0), ..(lock.name, lock.mode).into() }
}
