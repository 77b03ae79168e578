//! The sessions of a compute node: their activity, for `pg_stat_activity`, and how other sessions cancel or terminate them.
//!
//! Each session records its activity under its own lock, which only observers contend for. The list is locked only to open, close or look
//! up a session.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use datafusion::physical_plan::ExecutionPlan;
use parking_lot::Mutex;
use quire_client::{Peers, is_same_secret};
use quire_error::{SqlError, sqlstate};
use quire_kit::task::JoinHandle;
use quire_kit::{Shutdown, clock, threads};
use quire_operators::phases::{self, InPhase, Phase, Phases};
use quire_settings::options::{Encryption, SessionOptions};
use quire_settings::replication::asks_for_replication;
use quire_settings::settings::SharedSettings;
use quire_syntax::source_text::SourceText;
use quire_types::counters::Sum;
use quire_types::{DatabaseId, Lsn, RoleId};
use tokio::sync::Notify;

use crate::cancel::{CancelHandle, unknown_outcome};
use crate::freshness::Freshness;
use crate::planned_queries::PlannedQueries;
use crate::profiles::Profiles;
use crate::progress::Progress;
use crate::statement_events::Reporter;
use crate::statement_totals::StatementTotals;
use crate::statistics::Statistics;
use crate::statistics::session_counts::{DatabaseCounter, SessionCounts};
use crate::usage::Meter;

/// The most bytes of a statement's text that are shown: PostgreSQL's `track_activity_query_size` of 1 KiB, less the terminating zero.
const SHOWN_BYTES_MAX: usize = 1023;
/// The longest statement text that a session's activity shares without copying. Of a longer one only the shown part is stored, since the
/// session may stay idle for long.
const KEPT_BYTES_MAX: usize = 4 << 10;
/// How long the termination of a session waits for a commit that is under way.
const COMMIT_PATIENCE: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The registry of a node's open sessions by process id, with the node's statement statistics.
pub struct OpenSessions {
    /// When the node started, in microseconds since 1970.
    pub since: i64,
    by_pid: Mutex<BTreeMap<i32, Arc<OpenSession>>>,
    /// On a proxy: the database of each session that it relays, and the signal that ends the session.
    pub relayed: Mutex<BTreeMap<i32, (String, Shutdown)>>,
    /// The statistics of the statements of all sessions, including those that have ended.
    pub statements: StatementTotals,
    pub statistics: Statistics,
    pub profiles: Profiles,
    pub planned_queries: PlannedQueries,
    /// The materialized views that this node keeps fresh, by their oids.
    pub freshness: Mutex<BTreeMap<u32, Freshness>>,
    /// The open transactions whose clients know their ids.
    pub(crate) shown_transactions: Mutex<BTreeSet<quire_types::TxnId>>,
    pub counters: Counters,
    pub meter: Meter,
    pub background: Background,
    /// The node's name.
    pub node: String,
    /// The other nodes of the cluster; `None` in the template that sessions are cloned from.
    pub peers: Option<Arc<Peers>>,
}

/// The counts and total time of a node's statements since its start.
#[derive(Default)]
pub struct Counters {
    pub statements: AtomicU64,
    pub errors: AtomicU64,
    pub microseconds: AtomicU64,
    /// When the node's last statement other than a health check ended.
    pub last_work: AtomicI64,
}

/// What a node knows about its work without a client.
#[derive(Default)]
pub struct Background {
    /// The options that the server gives to all its sessions.
    pub defaults: OnceLock<SessionOptions>,
    /// Where all sessions of the node report their statements.
    pub reporter: OnceLock<Arc<Reporter>>,
    pub jobs_running: AtomicU64,
    /// For each database with pg_cron, when this node's next job is due, in microseconds since 1970; `u64::MAX` if none is.
    pub next_jobs_us: Mutex<BTreeMap<DatabaseId, u64>>,
    /// When the next database expires, in microseconds since 1970; 0 if none does.
    pub next_expiry_us: AtomicU64,
    /// How long the usage of databases is kept. With zero, none is written.
    pub usage_history: OnceLock<Duration>,
}

/// The costs of a statement's queries that their plans' metrics do not include, such as time in the queue.
#[derive(Default)]
pub struct Costs {
    pub queued: Duration,
    /// The most memory that one large query held.
    pub peak_bytes: usize,
    /// The physical plan of the latest attempt, if the query had to be planned and run again.
    pub plan: Option<Arc<dyn ExecutionPlan>>,
}

impl Default for OpenSessions {
    fn default() -> OpenSessions {
        OpenSessions::among(None)
    }
}

impl OpenSessions {
    pub fn among(peers: Option<Arc<Peers>>) -> OpenSessions {
        let node = peers.as_ref().map(|peers| peers.own().name).unwrap_or_default();
        let (by_pid, relayed, statements, profiles, freshness, shown_transactions, counters, background) = Default::default();
        OpenSessions {
            since: now(),
            by_pid,
            relayed,
            statements,
            statistics: Statistics::default(),
            profiles,
            planned_queries: PlannedQueries::default(),
            freshness,
            shown_transactions,
            counters,
            meter: Meter::default(),
            background,
            node,
            peers,
        }
    }

    /// Registers a session, until the returned guard is dropped.
    pub fn enter(self: &Arc<Self>, session: OpenSession) -> SessionRegistration {
        session.counts.database.count(Sum::Sessions, u64::from(session.is_new_client));
        let session = Arc::new(session);
        self.by_pid.lock().insert(session.pid, session.clone());
        SessionRegistration { all: self.clone(), session }
    }

    /// Wraps a nested session, which runs functions for another session, without adding it to the list of open sessions.
    pub fn beside(self: &Arc<Self>, session: OpenSession) -> SessionRegistration {
        SessionRegistration { all: self.clone(), session: Arc::new(session) }
    }

    pub fn find(&self, pid: i32) -> Option<Arc<OpenSession>> {
        self.by_pid.lock().get(&pid).cloned()
    }

    /// Returns all sessions that are open now.
    pub fn all(&self) -> Vec<Arc<OpenSession>> {
        self.by_pid.lock().values().cloned().collect()
    }
}

/// An open session as other sessions see it: its identity, its activity, and the means to cancel it.
pub struct OpenSession {
    pub pid: i32,
    /// The id of the role that has logged in. `user` is the name that it had then.
    pub role: Option<RoleId>,
    pub user: String,
    pub database: String,
    pub client: Option<SocketAddr>,
    /// The local address that the client has connected to.
    pub local: Option<SocketAddr>,
    pub encryption: Option<Encryption>,
    /// When the session began, in microseconds since 1970.
    pub began: i64,
    pub group: String,
    pub proxy: Option<String>,
    pub is_monitor: bool,
    pub is_background: bool,
    /// Whether the session is that of a replication connection.
    pub is_replication: bool,
    /// Whether a client has just connected. A session that has moved here was counted on its first node.
    is_new_client: bool,
    /// Whether the session or one of its functions has prepared a named statement or numbered a cursor.
    pub has_prepared: AtomicBool,
    /// Whether the session is between two requests over HTTP, and so has no client.
    is_spare: AtomicBool,
    pub costs: Mutex<Costs>,
    pub counts: SessionCounts,
    /// The roles that the session's committed temporary objects name as owners, in grants or in policies. DROP ROLE refuses them.
    pub temporary_roles: Mutex<Vec<RoleId>>,
    /// Signals each cancel of the session, also while no statement runs.
    pub cancels: Notify,
    secret: Vec<u8>,
    /// The reason, other than a transaction, why the session cannot move to another node.
    pin: Mutex<Option<&'static str>>,
    pub(crate) settings: SharedSettings,
    cancel: CancelHandle,
    is_to_end: Shutdown,
    /// The error with which the session ends, unless an administrator has ended it.
    end_reason: OnceLock<SqlError>,
    /// The task that ends the session when its transaction has lasted for `transaction_timeout`.
    transaction_timer: Mutex<Option<JoinHandle<()>>>,
    doing: Mutex<SessionActivity>,
    /// What the session's running statement is waiting for, if anything.
    waits_for: Mutex<Option<Wait>>,
    io: Mutex<Option<IoWatch>>,
    progress: Mutex<Weak<Progress>>,
}

/// The sources from which an observer derives a session's waits for pages and uploads. So a statement records nothing for those waits.
struct IoWatch {
    phases: Phases,
    /// Tells whether any page read of this node waits for the object store.
    waits_for_object_store: Box<dyn Fn() -> bool + Send>,
}

impl IoWatch {
    fn wait(&self) -> Option<Wait> {
        match self.phases.without_progress(Phase::PageReads) {
            Some(_) if (self.waits_for_object_store)() => Some(Wait::ObjectStoreRead),
            Some(_) => Some(Wait::PageRead),
            None => self.phases.without_progress(Phase::Uploads).map(|_| Wait::ObjectStoreWrite),
        }
    }
}

/// What a session waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    Client,
    AdvisoryLock,
    /// Waits for the transaction that has locked a row or a key.
    Row,
    Table,
    /// Waits for a majority of the storage nodes to acknowledge a commit.
    Commit,
    Sleep,
    /// Waits in the admission queue for large queries.
    Admission,
    /// Waits until storage takes a large commit.
    StorageAdmission,
    /// Waits for data from the node's disk or from storage.
    PageRead,
    /// Waits for data while the node's page reads wait for the object store.
    ObjectStoreRead,
    /// Waits for the upload of a segment.
    ObjectStoreWrite,
}

impl Wait {
    /// Returns the phase of a statement that this kind of wait counts for.
    fn phase(self) -> Option<Phase> {
        match self {
            Wait::Admission => Some(Phase::Queue),
            Wait::AdvisoryLock | Wait::Row | Wait::Table => Some(Phase::Locks),
            Wait::Commit | Wait::StorageAdmission => Some(Phase::Commit),
            Wait::PageRead | Wait::ObjectStoreRead => Some(Phase::PageReads),
            Wait::ObjectStoreWrite => Some(Phase::Uploads),
            Wait::Client | Wait::Sleep => None,
        }
    }

    /// Returns PostgreSQL's `wait_event_type` and `wait_event` for this kind of wait.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Wait::Client => ("Client", "ClientRead"),
            Wait::AdvisoryLock => ("Lock", "advisory"),
            Wait::Row => ("Lock", "transactionid"),
            Wait::Table => ("Lock", "relation"),
            Wait::Commit => ("IPC", "SyncRep"),
            Wait::Sleep => ("Timeout", "PgSleep"),
            Wait::Admission => ("IPC", "Admission"),
            Wait::StorageAdmission => ("IPC", "StorageAdmission"),
            Wait::PageRead => ("IO", "DataFileRead"),
            Wait::ObjectStoreRead => ("IO", "ObjectStoreRead"),
            Wait::ObjectStoreWrite => ("IO", "ObjectStoreWrite"),
        }
    }
}

/// A guard that shows a session as waiting, until it is dropped.
pub struct WaitGuard {
    session: Arc<OpenSession>,
    _phase: Option<InPhase>,
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        *self.session.waits_for.lock() = None;
    }
}

/// A session's current or last activity, for `pg_stat_activity`.
#[derive(Clone, Default)]
pub struct SessionActivity {
    pub state: State,
    /// When the session entered its current state, in microseconds since 1970.
    pub since: i64,
    text: SourceText,
    is_text_cut: bool,
    pub statement_began: Option<i64>,
    /// When the current transaction began; `None` outside of transactions.
    pub transaction_began: Option<i64>,
    /// When the session's oldest cursor was declared. Cursors WITH HOLD outlive their transaction.
    cursors_since: Option<i64>,
    /// The earliest LSN as of which the session reads a past state of the database, if any.
    pub as_of: Option<Lsn>,
}

/// Whether a session works or waits for its client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    #[default]
    Idle,
    Active,
    IdleInTransaction,
    IdleInFailedTransaction,
}

impl State {
    /// Returns the state's name in `pg_stat_activity`.
    pub fn name(self) -> &'static str {
        match self {
            State::Idle => "idle",
            State::Active => "active",
            State::IdleInTransaction => "idle in transaction",
            State::IdleInFailedTransaction => "idle in transaction (aborted)",
        }
    }
}

impl SessionActivity {
    /// Returns when the session's transaction or oldest cursor began, or `None` if it holds no snapshot.
    pub fn reads_since(&self) -> Option<i64> {
        self.transaction_began.into_iter().chain(self.cursors_since).min()
    }

    /// Returns the text of the session's last statement, truncated as it is shown.
    pub fn text(&self) -> &str {
        beginning(&self.text)
    }

    /// Returns the text of the session's last statement, unless it was too long to keep.
    pub(crate) fn whole_text(&self) -> Option<&str> {
        (!self.is_text_cut).then_some(&*self.text)
    }
}

fn beginning(text: &str) -> &str {
    let end = (0..=SHOWN_BYTES_MAX.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or_default()]
}

/// Returns the current time in microseconds since 1970.
pub fn now() -> i64 {
    i64::try_from(clock::wall().as_micros()).unwrap_or(i64::MAX)
}

impl OpenSession {
    pub fn new(options: &SessionOptions, settings: SharedSettings, cancel: CancelHandle) -> OpenSession {
        let began = now();
        OpenSession {
            pid: options.backend_pid,
            role: options.login.as_ref().and_then(|login| login.role.as_ref()).map(|role| role.id),
            user: options.user.clone(),
            database: options.database.clone(),
            client: options.peer.parse().ok(),
            local: options.local,
            encryption: options.encryption.clone(),
            began: options.began.unwrap_or(began),
            group: options.group.clone(),
            proxy: options.proxy.clone(),
            is_monitor: options.is_monitor,
            is_background: options.is_background,
            is_replication: asks_for_replication(&options.parameters),
            is_new_client: !options.is_background && options.began.is_none(),
            has_prepared: AtomicBool::new(false),
            is_spare: AtomicBool::new(false),
            costs: Mutex::default(),
            counts: SessionCounts::default(),
            temporary_roles: Mutex::default(),
            cancels: Notify::new(),
            secret: options.cancel_secret.clone(),
            pin: Mutex::default(),
            settings,
            cancel,
            is_to_end: Shutdown::new(),
            end_reason: OnceLock::new(),
            transaction_timer: Mutex::default(),
            doing: Mutex::new(SessionActivity { since: began, ..SessionActivity::default() }),
            waits_for: Mutex::default(),
            io: Mutex::default(),
            progress: Mutex::default(),
        }
    }

    /// Makes the session count for a database in the node's statistics, unless it only reads them for the console or the scheduler.
    pub fn counted_in(mut self, node: &OpenSessions, database: DatabaseId) -> OpenSession {
        if !self.is_monitor {
            self.counts.database = DatabaseCounter::new(&node.statistics, database);
        }
        self
    }

    /// Counts the time that the session has spent in the state that ends now. Only sessions with a client have times.
    fn end_state(&self, doing: &SessionActivity, now: i64) {
        let kind = match doing.state {
            State::Idle => None,
            State::Active => Some(Sum::ActiveUs),
            State::IdleInTransaction | State::IdleInFailedTransaction => Some(Sum::IdleInTransactionUs),
        };
        let microseconds = if self.is_background { 0 } else { u64::try_from(now.saturating_sub(doing.since)).unwrap_or(0) };
        self.counts.end_period(microseconds, kind);
    }

    /// Counts the session's last state and the transaction that it leaves open, and hands its counts to the node.
    fn count_end(&self) {
        let doing = self.doing();
        self.end_state(&doing, now());
        if matches!(doing.state, State::IdleInTransaction | State::IdleInFailedTransaction) {
            self.counts.count_transaction(false);
        }
        self.counts.hand_in();
    }

    /// Records that the session has no client until its next statement.
    pub fn mark_spare(&self) {
        self.is_spare.store(true, Ordering::Relaxed);
    }

    /// Whether the session waits for another request over HTTP. It then counts as no user of its database or role.
    pub fn is_spare(&self) -> bool {
        self.is_spare.load(Ordering::Relaxed)
    }

    /// Records that the session starts a statement. A transaction begins with it, unless the session is in a block.
    pub fn runs(&self, text: &SourceText, now: i64, is_in_block: bool) {
        self.is_spare.store(false, Ordering::Relaxed);
        // A statement that was cancelled may not have noticed yet, on its thread.
        *self.waits_for.lock() = None;
        let is_text_cut = text.len() > KEPT_BYTES_MAX;
        let text = if is_text_cut { SourceText::from(Arc::<str>::from(beginning(text))) } else { text.clone() };
        let mut doing = self.doing.lock();
        self.end_state(&doing, now);
        let transaction_began = doing.transaction_began.filter(|_| is_in_block).or(Some(now));
        let (cursors_since, as_of) = (doing.cursors_since, doing.as_of);
        *doing = SessionActivity {
            state: State::Active,
            since: now,
            text,
            is_text_cut,
            statement_began: Some(now),
            transaction_began,
            cursors_since,
            as_of,
        };
    }

    /// Records that the session reads the database as of `lsn`, until its transaction and cursors end.
    pub fn reads_as_of(&self, lsn: Lsn) {
        let mut doing = self.doing.lock();
        doing.as_of = Some(doing.as_of.map_or(lsn, |earliest| earliest.min(lsn)));
    }

    /// Records that the session is now idle in `state`. `cursors_since` is when its oldest open cursor was declared.
    pub fn rests(&self, state: State, cursors_since: Option<i64>) {
        self.cancel.note_answered();
        let now = now();
        let mut doing = self.doing.lock();
        self.end_state(&doing, now);
        doing.cursors_since = cursors_since;
        (doing.state, doing.since) = (state, now);
        if state == State::Idle {
            doing.transaction_began = None;
        }
        doing.as_of = doing.as_of.filter(|_| doing.reads_since().is_some());
    }

    pub fn doing(&self) -> SessionActivity {
        self.doing.lock().clone()
    }

    /// Records what the session's statement waits for, until the returned guard is dropped.
    pub fn waits_for(self: Arc<Self>, wait: Wait) -> WaitGuard {
        *self.waits_for.lock() = Some(wait);
        WaitGuard { session: self, _phase: wait.phase().and_then(phases::enter) }
    }

    /// Returns what the session is waiting for, or `None` while it works.
    pub fn wait(&self) -> Option<Wait> {
        if self.doing.lock().state != State::Active {
            return Some(Wait::Client);
        }
        let recorded = self.cancel.commits().then_some(Wait::Commit).or(*self.waits_for.lock());
        recorded.or_else(|| self.io.lock().as_ref()?.wait())
    }

    /// Sets the timers of the session's statements, from which its waits for pages and uploads are derived.
    pub(crate) fn watch_io(&self, phases: Phases, waits_for_object_store: impl Fn() -> bool + Send + 'static) {
        *self.io.lock() = Some(IoWatch { phases, waits_for_object_store: Box::new(waits_for_object_store) });
    }

    /// Returns for how long the session's statement has received no page, if it waits for the object store.
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        let io = self.io.lock();
        let io = io.as_ref()?;
        let waited = io.phases.without_progress(Phase::PageReads)?;
        (io.waits_for_object_store)().then_some(waited)
    }

    /// Publishes the progress of the session's statement for the progress views.
    pub fn show(&self, progress: &Arc<Progress>) {
        *self.progress.lock() = Arc::downgrade(progress);
    }

    pub fn progress(&self) -> Option<Arc<Progress>> {
        self.progress.lock().upgrade()
    }

    pub(crate) fn application(&self) -> String {
        self.settings.lock().get("application_name").unwrap_or_default()
    }

    /// Cancels the session's running statement, if any, with 57014.
    pub fn cancel(&self) {
        self.cancel.cancel();
        self.cancels.notify_waiters();
    }

    pub fn has_secret(&self, secret: &[u8]) -> bool {
        is_same_secret(&self.secret, secret)
    }

    pub fn pin(&self, pin: Option<&'static str>) {
        *self.pin.lock() = pin;
    }

    /// Returns why the session cannot move to another node now, or `None` if it can.
    pub fn pinned_by(&self) -> Option<&'static str> {
        if self.proxy.is_none() {
            return Some("direct connection");
        }
        let pin = *self.pin.lock();
        pin.or_else(|| (self.doing.lock().state != State::Idle).then_some("transaction"))
    }

    /// Signals the session to terminate, whatever it is doing.
    pub fn end(&self) {
        self.is_to_end.trigger();
        // A COPY that waits for its client listens to nothing else.
        self.cancel.interrupt();
        // No connection drops the work of a background session, which may compute without a pause.
        if self.is_background {
            self.cancel.cancel();
        }
    }

    /// Signals the session to terminate with an error other than that of an administrator's command.
    pub(crate) fn end_with(&self, reason: SqlError) {
        self.end_reason.get_or_init(|| reason);
        self.end();
    }

    /// Ends the session because its locks may go to others. A statement outside a transaction block goes on without its row and table
    /// locks: its client has seen nothing that they protect, and the log certifies its commit.
    pub fn lose_locks(&self, are_advisory: bool) {
        let doing = self.doing();
        if are_advisory || doing.state != State::Active || doing.transaction_began != doing.statement_began {
            self.end_reason.get_or_init(|| if are_advisory { lost_advisory_locks() } else { lost_transaction_locks() });
            self.end();
        }
    }

    /// Completes when the session must terminate, with the error for its client. A commit under way first gets time to finish and be
    /// reported.
    pub async fn is_to_end(&self) -> SqlError {
        self.is_to_end.triggered().await;
        let began = clock::now();
        let mut commits = self.cancel.may_have_committed();
        while commits && began.elapsed() < COMMIT_PATIENCE {
            commits = self.cancel.may_have_committed();
            clock::sleep(LOOK_EVERY).await;
        }
        match commits {
            true => unknown_outcome(),
            false => self.end_reason.get().cloned().unwrap_or_else(terminated),
        }
    }
}

/// Builds the error 57P01 for a session that an administrator has terminated.
pub fn terminated() -> SqlError {
    SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection due to administrator command")
}

/// Builds the error 57P01 for a session whose advisory locks may be held by others.
pub fn lost_advisory_locks() -> SqlError {
    SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection because its advisory locks were lost")
}

/// Builds the error for a session whose transaction has lost its locks. It is 40001, as when a PostgreSQL standby ends a session, so that
/// applications repeat the transaction.
fn lost_transaction_locks() -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, "terminating connection because the locks of its transaction were lost")
        .with_hint("In a moment you should be able to reconnect to the database and repeat your command.")
}

fn transaction_timeout() -> SqlError {
    SqlError::new(sqlstate::TRANSACTION_TIMEOUT, "terminating connection due to transaction timeout")
}

/// A session's entry in the node's registry, which is removed when this is dropped.
pub struct SessionRegistration {
    all: Arc<OpenSessions>,
    session: Arc<OpenSession>,
}

impl SessionRegistration {
    /// Returns a shared handle to the session, for callers that may outlive it.
    pub fn shared(&self) -> Arc<OpenSession> {
        self.session.clone()
    }

    /// Starts a timer that ends the session with 25P04 after `limit`, unless one is running already. `None` stops the timer.
    pub fn limit_transaction(&self, limit: Option<Duration>) {
        let mut timer = self.session.transaction_timer.lock();
        let Some(limit) = limit else {
            if let Some(task) = timer.take() {
                task.abort();
            }
            return;
        };
        timer.get_or_insert_with(|| {
            let session = Arc::downgrade(&self.session);
            threads::serve("transaction timeout", async move {
                clock::sleep(limit).await;
                if let Some(session) = session.upgrade() {
                    session.end_with(transaction_timeout());
                }
            })
        });
    }

    /// Removes the session from the node's registry.
    pub fn leave(&self) {
        self.limit_transaction(None);
        let mut by_pid = self.all.by_pid.lock();
        if by_pid.get(&self.session.pid).is_some_and(|listed| Arc::ptr_eq(listed, &self.session)) {
            by_pid.remove(&self.session.pid);
            drop(by_pid);
            self.session.count_end();
        }
    }
}

impl Deref for SessionRegistration {
    type Target = OpenSession;

    fn deref(&self) -> &OpenSession {
        &self.session
    }
}

impl Drop for SessionRegistration {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quire_operators::phases::{self, Phase, Phases};
    use quire_syntax::source_text::SourceText;

    use super::{OpenSession, OpenSessions, State, Wait};
    use crate::cluster::ClusterRequest;
    use quire_settings::options::SessionOptions;

    fn session(pid: i32) -> OpenSession {
        let options = SessionOptions { backend_pid: pid, peer: "127.0.0.1:4000".into(), ..SessionOptions::default() };
        OpenSession::new(&options, Arc::default(), crate::cancel::CancelHandle::default())
    }

    #[test]
    fn a_session_is_listed_until_it_is_dropped() {
        let all = Arc::new(OpenSessions::default());
        let (one, other) = (all.enter(session(1)), all.enter(session(2)));
        assert_eq!(all.all().iter().map(|session| session.pid).collect::<Vec<_>>(), [1, 2]);
        drop(one);
        assert!(all.find(1).is_none() && all.find(2).is_some_and(|found| found.client.is_some()));
        other.leave();
        // Its number may have gone to another.
        let next = all.enter(session(2));
        drop(other);
        assert!(all.find(2).is_some_and(|found| Arc::ptr_eq(&found, &next.shared())));
    }

    #[test]
    fn a_transaction_lasts_over_its_statements() {
        let (session, text) = (session(1), SourceText::from(Arc::<str>::from("BEGIN")));
        let times = || (session.doing().state.name(), session.doing().statement_began, session.doing().transaction_began);
        session.runs(&text, 5, false);
        assert_eq!(times(), ("active", Some(5), Some(5)));
        session.rests(State::IdleInTransaction, None);
        assert_eq!(times(), ("idle in transaction", Some(5), Some(5)));
        session.runs(&text, 7, true);
        assert_eq!(times(), ("active", Some(7), Some(5)));
        assert_eq!(session.doing().reads_since(), Some(5));
        session.rests(State::Idle, Some(6));
        assert_eq!((times(), session.doing().reads_since()), (("idle", Some(7), None), Some(6)), "with a cursor that it holds");
        session.rests(State::Idle, None);
        assert_eq!(session.doing().reads_since(), None);
    }

    #[test]
    fn waits_for_pages_and_uploads_are_derived_from_the_phases() {
        for (phase, is_store_slow, wait) in [
            (Phase::PageReads, false, Some(Wait::PageRead)),
            (Phase::PageReads, true, Some(Wait::ObjectStoreRead)),
            (Phase::Uploads, false, Some(Wait::ObjectStoreWrite)),
            (Phase::Planning, true, None),
        ] {
            let session = session(1);
            let timers = Phases::default();
            session.watch_io(timers.clone(), move || is_store_slow);
            session.runs(&Arc::<str>::from("SELECT").into(), 1, false);
            let entered = timers.within(|| phases::enter(phase));
            assert_eq!(session.wait(), wait);
            drop(entered);
            assert_eq!(session.wait(), None);
        }
    }

    #[test]
    fn a_spare_session_is_no_user_until_its_next_statement() {
        let all = Arc::new(OpenSessions::default());
        let listed = all.enter(session(1));
        let users = || all.answer(&ClusterRequest::Users(listed.database.clone())).users.len();
        listed.mark_spare();
        assert_eq!(users(), 0);
        listed.runs(&Arc::<str>::from("SELECT").into(), 1, false);
        assert_eq!(users(), 1);
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        let session = session(1);
        for (length, shown) in [(10, 20), (600, 1022), (100_000, 1022)] {
            session.runs(&Arc::<str>::from("é".repeat(length)).into(), 1, false);
            assert_eq!(session.doing().text().len(), shown);
        }
    }
}
