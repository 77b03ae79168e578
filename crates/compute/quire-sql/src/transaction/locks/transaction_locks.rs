//! A transaction's locks: waiting for them, and the newer read views that come with them.
//!
//! Locks order the work, and the log decides. A lock comes with a read view that contains the commits of all earlier holders. The
//! transaction keeps the newest such view, and uses it to check keys and to see whether a row has changed since it was found. If a row has,
//! a statement at READ COMMITTED is *restarted*: it runs again on that view, and keeps its locks.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arrow::record_batch::RecordBatch;
use foldhash::HashSet;
use parking_lot::{Mutex, MutexGuard};
use quire_client::{
    AcquiredLocks, FoldableLock, IfLocked, ListedLock, LockError, LockSession, LockWaitOptions, StorageClient, TransactionLocks, View,
    WantedLock,
};
use quire_error::sqlstate;
use quire_kit::clock::{self, Instant};
use quire_node::open_sessions::{OpenSession, Wait, WaitGuard};
use quire_node::outcomes::OpenTransaction;
use quire_settings::settings::SharedSettings;
use quire_types::counters::Sum;
use quire_types::{Incarnation, LockMode, LockName, Lsn, RowSet, TableId, Xid};
use tokio::task::JoinHandle;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::transaction::locks::drawn_keys::DrawnKeys;
use crate::transaction::locks::locked_rows::LockedRows;
use crate::transaction::locks::own_xid::{OwnXid, first_incarnation};
use crate::transaction::locks::postponed_locks::{BackOff, PostponedLocks, PostponedRequest, rerun_error};
use crate::transaction::referenced_keys::{ForeignKey, ReferencedKeys};
use crate::transaction::row_keys::KeyParts;

/// How long a finished statement waits for confirmation that its locks are released. They are released even if that takes longer.
const RELEASE_MAX: Duration = Duration::from_secs(1);

/// A session's lock client, through which all its transactions take their locks.
pub(crate) struct Locker {
    pub(crate) client: StorageClient,
    pub(crate) session: LockSession,
    /// The incarnation of the node to which a proxy has bound the session.
    bound_to: Option<Incarnation>,
    settings: SharedSettings,
    listed: Arc<OpenSession>,
    /// Whether a lock release has been sent to the leader and not yet awaited.
    is_releasing: AtomicBool,
    /// The task that ends the last transaction's id in the log.
    ending_xid: Mutex<Option<JoinHandle<()>>>,
    back_off: BackOff,
    /// The number of the session's COPY statements that have written files. No statement runs again across a change of this number,
    /// since a rollback leaves the files.
    file_writes: AtomicU64,
}

impl Locker {
    pub(crate) fn new(
        client: StorageClient,
        bound_to: Option<Incarnation>,
        settings: SharedSettings,
        listed: Arc<OpenSession>,
    ) -> Arc<Locker> {
        Arc::new(Locker {
            client,
            session: LockSession::new(listed.pid),
            bound_to,
            settings,
            listed,
            is_releasing: AtomicBool::new(false),
            ending_xid: Mutex::default(),
            back_off: BackOff::default(),
            file_writes: AtomicU64::new(0),
        })
    }

    /// Returns the incarnation of the node that a transaction which begins now names in its commit.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.bound_to.or_else(|| self.client.incarnation())
    }

    /// Creates the empty lock set of a new transaction.
    pub(crate) fn begin(self: &Arc<Self>) -> Arc<OwnedLocks> {
        let owner = self.client.transaction_locks(self.session);
        let held =
            LockSet { locker: self.clone(), owner, incarnation: self.incarnation(), xid: OwnXid::default(), state: Mutex::default() };
        Arc::new(OwnedLocks(Locks(Some(Arc::new(held)))))
    }

    /// Shows a lock wait in `pg_stat_activity` until the returned guard is dropped, and counts it in the metrics.
    pub(super) fn show_wait(&self, name: LockName) -> Box<dyn Send> {
        let (wait, kind) = match name {
            LockName::Advisory { .. } => (Wait::AdvisoryLock, "advisory"),
            LockName::Table(_) | LockName::Commits(_) => (Wait::Table, "table"),
            LockName::Key(..) | LockName::RowSet(..) => (Wait::Row, "row"),
        };
        metrics::counter!("quire_sql_lock_waits_total", "lock" => kind).increment(1);
        metrics::counter!("quire_sql_turns_waited_total").increment(u64::from(wait == Wait::Row));
        Box::new(ShownWait { _waiting: self.listed.clone().waits_for(wait), kind, began: clock::now() })
    }

    pub(crate) fn file_writes(&self) -> u64 {
        self.file_writes.load(Ordering::Relaxed)
    }

    pub(crate) fn is_releasing(&self) -> bool {
        self.is_releasing.load(Ordering::Relaxed)
    }

    /// Waits until the leader has processed the session's lock releases, because the client may rely on them on another node at once.
    pub(crate) async fn await_release(&self) {
        self.is_releasing.store(false, Ordering::Relaxed);
        let ending_xid = self.ending_xid.lock().take();
        if let Some(ending) = ending_xid {
            // The task goes on without the session.
            let _late = clock::timeout(RELEASE_MAX, ending).await;
        }
        // A leader that does not answer loses all locks.
        let _late = clock::timeout(RELEASE_MAX, self.client.ask_leader()).await;
    }
}

/// A guard that releases a transaction's locks when the last copy of the transaction is dropped. Scopes and plans, which may live longer,
/// hold [`Locks`] instead.
pub(crate) struct OwnedLocks(pub(crate) Locks);

impl Drop for OwnedLocks {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// A shared handle on a transaction's locks. The default value is for a transaction that takes no locks.
#[derive(Clone, Default)]
pub(crate) struct Locks(Option<Arc<LockSet>>);

struct LockSet {
    locker: Arc<Locker>,
    owner: TransactionLocks,
    /// The incarnation of the node in which the transaction began.
    incarnation: Option<Incarnation>,
    xid: OwnXid,
    state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The newest database snapshot that the transaction has received along with a granted lock. It has the catalog of all databases.
    newest: Option<Arc<View>>,
    /// Whether the transaction has ended, and takes no more locks.
    has_ended: bool,
    /// Whether the error that the statement is failing with only signals that it must run again on a newer snapshot.
    restarts: bool,
    /// The locks that the statement took speculatively before it ran, and whose need it has not confirmed yet.
    pub(crate) taken_ahead: Vec<(LockName, LockMode)>,
    /// Set once the current statement locks many rows: the savepoint number that tags those locks, and the table in which it has found a
    /// changed row.
    pub(crate) large: Option<(u64, Option<TableId>)>,
    /// Whether statements skip key locks, because the leader takes them at commit or the keys are being rechecked.
    pub(crate) skips_key_locks: bool,
    pub(crate) rows: LockedRows,
    pub(crate) postponed: PostponedLocks,
    pub(crate) drawn_keys: DrawnKeys,
    /// The locks on rows that await the next [fold](super::folded_locks), in the order of their savepoint numbers.
    pub(super) unfolded: Vec<FoldableLock>,
    /// The numbers of the transaction's savepoints, each alive for as long as its savepoint.
    pub(super) savepoints: Vec<Weak<u64>>,
    referenced: ReferencedKeys,
    /// Whether the transaction must still hold its locks in order to commit.
    pub(crate) are_needed: bool,
    /// Set if the client may know the transaction's id, and may ask for the outcome under that id.
    shown_id: Option<OpenTransaction>,
}

/// A guard that shows a lock wait in `pg_stat_activity`, and records its duration when dropped.
struct ShownWait {
    _waiting: WaitGuard,
    kind: &'static str,
    began: Instant,
}

impl Drop for ShownWait {
    fn drop(&mut self) {
        metrics::histogram!("quire_sql_lock_wait_seconds", "lock" => self.kind).record(clock::since(self.began).as_secs_f64());
    }
}

/// The subject of a lock request: named locks, or a bitmap of a table's rows.
enum Request<'a> {
    Named(&'a [WantedLock]),
    Rows(TableId, &'a RowSet, &'a [LockName], LockMode),
}

impl LockSet {
    fn note_release(&self, is_being_told: bool) {
        self.locker.is_releasing.fetch_or(is_being_told, Ordering::Relaxed);
    }

    async fn ask(&self, request: Request<'_>, if_locked: IfLocked, timeout: Option<Duration>) -> Result<AcquiredLocks, SqlError> {
        let set = self.locker.settings.lock().in_force().clone();
        let timeout = timeout.into_iter().chain(set.lock_timeout).min();
        let patience =
            LockWaitOptions { if_locked, timeout, deadlock_timeout: set.deadlock_timeout, on_wait: &|name| self.locker.show_wait(name) };
        let taken = match request {
            Request::Named(wanted) => self.owner.take(wanted, patience).await,
            Request::Rows(table, rows, keys, mode) => self.owner.take_rows(table, rows, keys, mode, patience).await,
        };
        taken.map_err(|error| self.refusal(error, if_locked))
    }

    /// Requests locks from the leader, and records the read view that contains the commits of their earlier holders.
    async fn ask_with_view(&self, request: Request<'_>, if_locked: IfLocked, timeout: Option<Duration>) -> Result<AcquiredLocks, SqlError> {
        let taken = self.ask(request, if_locked, timeout).await?;
        let client = &self.locker.client;
        // A cached table lock, too, is newer than a view from before the node had it.
        match client.known_view().filter(|_| !taken.has_waited) {
            Some(view) if taken.since > Lsn(0) || taken.has_asked => self.note_view(view),
            Some(_) => {}
            None => self.note_view(client.snapshot().await.map_err(client_error)?),
        }
        Ok(taken)
    }

    fn note_view(&self, view: Arc<View>) {
        let newest = &mut self.state.lock().newest;
        if newest.as_ref().is_none_or(|newest| newest.lsn <= view.lsn) {
            *newest = Some(view);
        }
    }

    fn relation(&self, name: LockName) -> String {
        let (view, id) = (self.locker.client.known_view().unwrap_or_default(), name.table().unwrap_or_default());
        let name = view.catalog.tables.get(&id).map(|table| &table.name).or(view.catalog.views.get(&id).map(|view| &view.name));
        name.cloned().unwrap_or_else(|| id.to_string())
    }

    fn refusal(&self, error: LockError, if_locked: IfLocked) -> SqlError {
        match error {
            LockError::Busy(name) if if_locked == IfLocked::Fail => {
                let row = if matches!(name, LockName::Table(_)) { "" } else { "row in " };
                SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, format!("could not obtain lock on {row}relation \"{}\"", self.relation(name)))
            }
            LockError::Busy(_) => SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"),
            LockError::Deadlock(cycle) => deadlock(&self.locker, &cycle),
            LockError::Full => SqlError::new(sqlstate::OUT_OF_MEMORY, "out of shared memory")
                .with_hint("A transaction locks at most 524,288 rows with SKIP LOCKED."),
            LockError::Client(error) => client_error(error),
        }
    }
}

/// Returns the deadlock error 40P01, with the waits of the cycle listed as in PostgreSQL.
pub(crate) fn deadlock(locker: &Locker, cycle: &[ListedLock]) -> SqlError {
    locker.listed.counts.database.count(Sum::Deadlocks, 1);
    metrics::counter!("quire_sql_deadlocks_total").increment(1);
    let line = |wait: &ListedLock| {
        let on = match wait.name {
            LockName::Advisory { key, .. } => format!("advisory lock {key}"),
            LockName::Table(table) | LockName::Commits(table) => format!("relation {table}"),
            LockName::Key(table, _) | LockName::RowSet(table, _) => format!("a row of relation {table}"),
        };
        let blocker = wait.blockers.first().copied().unwrap_or_default();
        format!("Process {} waits for {} on {on}; blocked by process {blocker}.", wait.pid, wait.mode.name())
    };
    let error = SqlError::new(sqlstate::DEADLOCK_DETECTED, "deadlock detected");
    if cycle.is_empty() { error } else { error.with_detail(cycle.iter().map(line).collect::<Vec<_>>().join("\n")) }
}

impl Locks {
    /// Returns the lock owner that the commit passes to the leader; `None` if the transaction takes no locks.
    pub(crate) fn owner(&self) -> Option<&TransactionLocks> {
        self.0.as_ref().filter(|held| held.locker.client.has_locks()).map(|held| &held.owner)
    }

    /// Whether these are the locks of a transaction that has not ended.
    pub(crate) fn is_open(&self) -> bool {
        self.state().is_some_and(|state| !state.has_ended)
    }

    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.0.as_ref()?.incarnation
    }

    pub(crate) fn own_xid(&self) -> Option<&OwnXid> {
        self.0.as_ref().map(|held| &held.xid)
    }

    /// Returns the transaction's id, which the first call opens in the log. Returns `None` if the log does not list the node.
    pub(crate) async fn take_xid(&self) -> Result<Option<Xid>, SqlError> {
        let Some(held) = &self.0 else { return Ok(None) };
        let incarnation = match held.incarnation {
            None => first_incarnation(&held.locker.client).await?,
            known => known,
        };
        let Some(incarnation) = incarnation else { return Ok(None) };
        held.xid.take(&held.locker.client, incarnation).await.map(Some)
    }

    pub(crate) fn client(&self) -> Option<&StorageClient> {
        self.0.as_ref().map(|held| &held.locker.client)
    }

    pub(crate) fn state(&self) -> Option<MutexGuard<'_, State>> {
        self.0.as_ref().map(|held| held.state.lock())
    }

    /// Returns a new lock set if the transaction has ended. An autocommit query needs one, because it produces its rows after its commit.
    pub(crate) fn successor(&self) -> Option<Arc<OwnedLocks>> {
        self.0.as_ref().filter(|held| held.state.lock().has_ended).map(|held| held.locker.begin())
    }

    /// Whether the transaction holds a lock in this mode or a stronger one.
    pub(crate) fn holds(&self, name: LockName, mode: LockMode) -> bool {
        self.0.as_ref().is_some_and(|held| held.owner.holds(name, mode))
    }

    /// Takes locks in the given order. Fails with 55P03 if a lock is unavailable, and 40P01 on deadlock. Afterwards [`Locks::newest`]
    /// contains the commits of all earlier holders, unless the caller's read view at LSN `seen` already does.
    pub(crate) async fn take(&self, wanted: &[WantedLock], if_locked: IfLocked, seen: Lsn) -> Result<AcquiredLocks, SqlError> {
        let skips = if let IfLocked::Skip { enough } = if_locked { Some(enough) } else { None };
        let done = skips.unwrap_or(usize::MAX).min(wanted.len());
        let Some(held) = self.0.as_ref().filter(|_| done > 0) else { return Ok(AcquiredLocks { done, ..AcquiredLocks::default() }) };
        let takes_all = skips.is_none() && if_locked != IfLocked::Outwait;
        if takes_all && let Some(since) = held.owner.take_at_once(wanted) {
            held.locker.client.known_view().filter(|_| since > seen).into_iter().for_each(|view| held.note_view(view));
            return Ok(AcquiredLocks { done, since, ..AcquiredLocks::default() });
        }
        if matches!(if_locked, IfLocked::Skip { .. } | IfLocked::Fail) {
            self.keep_marks_of(wanted);
        } else {
            // The locks on generated keys go with this request.
            self.reserve_drawn_keys();
            self.take_postponed().await?;
        }
        if takes_all && held.owner.take_free_keys(wanted) {
            // The lease is tested after the grant, because an earlier holder may have committed just before it.
            let view = match held.locker.client.leased_view() {
                Some(view) => view,
                None => Box::pin(held.locker.client.ask_leader()).await.map_err(client_error)?,
            };
            let since = view.lsn;
            held.note_view(view);
            return Ok(AcquiredLocks { done, since, has_asked: true, ..AcquiredLocks::default() });
        }
        Box::pin(held.ask_with_view(Request::Named(wanted), if_locked, None)).await
    }

    /// Attaches locks to the next request to the storage leader, which grants those that are free, each under its given savepoint number.
    pub(super) fn reserve(&self, locks: &[(u64, WantedLock)]) {
        let Some(owner) = self.owner() else { return };
        for part in locks.chunk_by(|one, other| one.0 == other.0) {
            owner.reserve(&part.iter().map(|(_, lock)| *lock).collect::<Vec<_>>(), part[0].0);
        }
    }

    /// Takes the locks that were only recorded to save round trips. Must precede anything that the statement may wait for. If a lock is not
    /// free, the error aborts the statement, which runs again.
    pub(crate) async fn take_postponed(&self) -> Result<(), SqlError> {
        self.send_drawn_keys();
        self.keep_marks();
        let request = self.state().map(|mut state| state.postponed.next_request()).unwrap_or_default();
        let is_empty = request.kept.is_empty() && request.probes.is_empty();
        if is_empty || Box::pin(self.try_postponed(request)).await? { Ok(()) } else { Err(rerun_error()) }
    }

    /// Requests, without waiting, the locks that functions and triggers have recorded instead of taking at once. Returns whether all were
    /// free, and the tables read without them are unchanged.
    pub(super) async fn try_postponed(&self, request: PostponedRequest) -> Result<bool, SqlError> {
        let Some(held) = &self.0 else { return Ok(true) };
        let PostponedRequest { kept: mut wanted, mut probes } = request;
        if !probes.is_empty() {
            let mut known: HashSet<(LockName, LockMode)> = wanted.iter().map(|lock| (lock.name, lock.mode)).collect();
            probes.retain(|lock| known.insert((lock.name, lock.mode)) && !self.holds(lock.name, lock.mode));
            wanted.extend_from_slice(&probes);
        }
        let answer = held.ask_with_view(Request::Named(&wanted), IfLocked::Fail, None).await;
        self.release(probes.iter().map(|lock| (lock.name, lock.mode)).collect());
        let are_free = match answer {
            Err(error) if error.code == sqlstate::LOCK_NOT_AVAILABLE => false,
            taken => taken.map(|_| true)?,
        };
        let State { postponed, newest, .. } = &mut *held.state.lock();
        Ok(postponed.note_answer(are_free, newest.as_deref()))
    }

    pub(super) fn back_off(&self) -> Option<&BackOff> {
        self.0.as_ref().map(|held| &held.locker.back_off)
    }

    /// Records a key that a new row references by a foreign key, in case the commit must check it again.
    pub(crate) fn note_referenced(&self, foreign_key: ForeignKey, parts: KeyParts) -> Result<(), SqlError> {
        self.state().map_or(Ok(()), |mut state| state.referenced.add(foreign_key, parts))
    }

    pub(crate) fn referenced(&self) -> Result<Vec<(ForeignKey, RecordBatch)>, SqlError> {
        self.state().map_or(Ok(vec![]), |mut state| state.referenced.batches().map(<[_]>::to_vec))
    }

    /// Whether statements skip key locks, because the leader takes them at commit or the keys are being rechecked.
    pub(crate) fn skips_key_locks(&self) -> bool {
        self.state().is_some_and(|state| state.skips_key_locks)
    }

    /// Takes locks without fetching a newer read view, for a caller that takes a snapshot afterwards anyway.
    pub(crate) async fn take_before_snapshot(&self, wanted: &[WantedLock], if_locked: IfLocked) -> Result<AcquiredLocks, SqlError> {
        let Some(held) = &self.0 else { return Ok(AcquiredLocks::default()) };
        Box::pin(held.ask(Request::Named(wanted), if_locked, None)).await
    }

    /// Takes locks, waiting at most `timeout` and no longer than `lock_timeout`. Fails with 55P03 after that.
    pub(crate) async fn take_within(&self, wanted: &[WantedLock], timeout: Duration) -> Result<AcquiredLocks, SqlError> {
        let Some(held) = &self.0 else { return Ok(AcquiredLocks::default()) };
        Box::pin(held.ask_with_view(Request::Named(wanted), IfLocked::Wait, Some(timeout))).await
    }

    /// Takes row locks on all of `rows` in one request, which sends the row ids as a bitmap. `keys` names all the rows, or none.
    pub(super) async fn take_set(
        &self,
        table: TableId,
        rows: &RowSet,
        keys: &[LockName],
        mode: LockMode,
        if_locked: IfLocked,
    ) -> Result<AcquiredLocks, SqlError> {
        let Some(held) = &self.0 else { return Ok(AcquiredLocks::default()) };
        self.take_postponed().await?;
        Box::pin(held.ask_with_view(Request::Rows(table, rows, keys, mode), if_locked, None)).await
    }

    /// Releases locks that have turned out to be unnecessary.
    pub(crate) fn release(&self, locks: Vec<(LockName, LockMode)>) {
        if let Some(held) = self.0.as_ref().filter(|_| !locks.is_empty()) {
            held.note_release(held.owner.release(locks));
        }
    }

    /// Returns the newest read view that came with a lock, if it is newer than the LSN `than`. Its catalog is that of all databases.
    pub(crate) fn newest(&self, than: Lsn) -> Option<Arc<View>> {
        self.state()?.newest.clone().filter(|newest| newest.lsn > than)
    }

    /// Records a snapshot as the transaction's newest read view, as if it had arrived with a lock grant.
    pub(crate) fn note_view(&self, view: Arc<View>) {
        self.0.iter().for_each(|held| held.note_view(view.clone()));
    }

    /// Takes a snapshot and records it as the newest read view, for a lock that came without one.
    pub(crate) async fn note_snapshot(&self) -> Result<(), SqlError> {
        if let Some(held) = &self.0 {
            held.note_view(held.locker.client.snapshot().await.map_err(client_error)?);
        }
        Ok(())
    }

    /// Marks an error as a request to restart the statement, and returns it. If no restart is possible, the client gets the error.
    pub(crate) fn restart(&self, error: SqlError) -> SqlError {
        self.state().into_iter().for_each(|mut state| state.restarts = true);
        error
    }

    /// Returns [`Locker::file_writes`] of the session that has begun the transaction.
    pub(crate) fn file_writes(&self) -> u64 {
        self.0.as_ref().map_or(0, |held| held.locker.file_writes())
    }

    /// Records that a COPY has written files, so that no statement around it is restarted or retried.
    pub(crate) fn note_file_write(&self) {
        if let Some(held) = &self.0 {
            held.locker.file_writes.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Whether an error of the current statement requests a restart.
    pub(crate) fn is_restart(&self, error: &SqlError) -> bool {
        error.code == sqlstate::SERIALIZATION_FAILURE && self.state().is_some_and(|state| state.restarts)
    }

    /// Resets the per-statement lock state when a statement starts or restarts. `is_outermost` is set for the first attempt of a statement
    /// outside any function.
    pub(crate) fn begin_attempt(&self, is_outermost: bool) {
        if let Some(mut state) = self.state() {
            state.restarts = false;
            if is_outermost {
                state.large = None;
                state.postponed.redrawn.clear();
                state.rows.begin_statement();
            }
        }
    }

    /// After a successful statement, releases the locks that it took in advance for rows that it did not change.
    pub(crate) fn end_statement(&self) {
        self.release(self.state().map(|mut state| std::mem::take(&mut state.taken_ahead)).unwrap_or_default());
    }

    /// Starts a savepoint among the transaction's locks, and returns the number that tags the locks taken after it.
    pub(crate) fn new_mark(&self) -> u64 {
        self.0.as_ref().map_or(0, |held| held.owner.new_mark())
    }

    pub(super) fn mark(&self) -> u64 {
        self.0.as_ref().map_or(0, |held| held.owner.mark())
    }

    /// Releases all locks of the transaction, which takes no more afterwards.
    pub(crate) fn end(&self) {
        if let Some(held) = &self.0 {
            held.note_release(held.owner.end());
            if let Some(ending) = held.xid.end() {
                *held.locker.ending_xid.lock() = Some(ending);
                held.note_release(true);
            }
            let mut state = held.state.lock();
            *state = State { has_ended: true, postponed: state.postponed.after_end(), ..State::default() };
        }
    }

    /// Releases the locks that were taken since a savepoint.
    pub(crate) fn release_since(&self, mark: u64) {
        if let Some(held) = &self.0 {
            held.note_release(held.owner.release_since(mark));
            let mut state = held.state.lock();
            state.rows.forget_since(mark);
            state.postponed.forget_since(mark);
            state.drawn_keys.forget_since(mark);
            while state.unfolded.pop_if(|lock| lock.mark >= mark).is_some() {}
            state.taken_ahead.clear();
        }
    }

    /// Requires the transaction to still hold its current locks at commit, because the log cannot validate what they protect.
    pub(crate) fn need_at_commit(&self) {
        if let (Some(owner), Some(mut state)) = (self.owner(), self.state()) {
            owner.need_at_commit();
            state.are_needed = true;
        }
    }

    /// Makes the leader lock the transaction's keys when it receives the commit, instead of statement by statement. A node that grants
    /// keys by itself goes on to do so.
    pub(crate) fn defer_key_locks(&self) {
        if self.owner().is_some_and(TransactionLocks::lock_keys_at_commit) {
            self.lock_no_more_keys();
        }
    }

    pub(crate) fn lock_no_more_keys(&self) {
        self.state().into_iter().for_each(|mut state| state.skips_key_locks = true);
    }

    /// Records that the client has been told the transaction's id, so the transaction must not commit under another id.
    pub(crate) fn keep_id(&self, show: impl FnOnce() -> OpenTransaction) {
        if let Some(mut state) = self.state().filter(|state| !state.has_ended) {
            state.shown_id.get_or_insert_with(show);
        }
    }

    /// Whether the transaction may commit under another id, because no client knows the present one.
    pub(crate) fn may_change_id(&self) -> bool {
        self.state().is_some_and(|state| state.shown_id.is_none())
    }

    /// Whether the transaction must send a commit so that the log validates its locks, even if it has written nothing.
    pub(crate) fn are_certified(&self) -> bool {
        self.state().is_some_and(|state| state.are_needed || state.rows.has_clauses())
    }
}
