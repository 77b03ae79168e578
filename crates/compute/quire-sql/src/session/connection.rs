//! `Session`: the state of a client connection, and the calls that the protocol layer makes on it.

use std::sync::Arc;
use std::time::Duration;

use datafusion::execution::memory_pool::MemoryConsumer;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_binder::Type;
use quire_client::View;
use quire_error::{Notice, sqlstate};
use quire_kit::{clock, threads};
use quire_node::cancel::{CancelHandle, Lifetime};
use quire_node::open_sessions::{self, OpenSession, SessionRegistration};
use quire_node::statement_events::StatementEvents;
use quire_node::statement_shape::{LastShapes, Shape};
use quire_operators::errors::datafusion_error;
use quire_settings::options::SessionOptions;
use quire_settings::settings::{IN_HOT_STANDBY, IS_SUPERUSER, Settings, SharedSettings};
use quire_settings::transaction_modes::Modes;
use quire_syntax::parse;
use quire_syntax::parse::ParsedStatement;
use quire_syntax::short_texts::is_short;
use quire_syntax::source_text::SourceText;
use quire_syntax::tokens::long_names;
use quire_syntax::tokens::own_database::OwnDatabase;
use quire_types::Catalog;

use crate::SqlError;
use crate::base::result::OutputColumn;
use crate::base::row_printer::{RowPrinter, are_small};
use crate::dml::response::Response;
use crate::dml::write_context::WriteContext;
use crate::names::user_types;
use crate::planner::engine::Engine;
use crate::planner::statement_context::StatementContext;
use crate::planner::statement_stats::StatementStats;
use crate::session::engine::contexts::session_context;
use crate::session::functions::sql_bodies::SqlBodies;
use crate::session::moving::{RelayState, lost_transaction};
use crate::session::prepared::{Job, Prepared, Request, Statements};
use crate::session::procedural::function_cache::Procedural;
use crate::session::text_cache::StatementCaches;
use crate::session::transactions::closing_ids::ClosingIds;
use crate::session::transactions::transaction_block::{Block, ImplicitTransaction, Savepoint, TransactionStatus, leaves_failed_block};
use crate::transaction::locks::advisory_locks::AdvisoryLocks;
use crate::transaction::locks::transaction_locks::Locker;
use crate::transaction::temporary_tables::TempObjects;

/// The state of one client connection: its transaction, settings, prepared statements and cursors. [`Session::renew`] must
/// know of all state that outlasts a transaction and that a client can notice.
pub struct Session {
    /// The context in which the session's statements run.
    pub(crate) statement: WriteContext,
    /// The settings at the start of the transaction block, which ROLLBACK restores.
    pub(crate) settings_before_block: Option<Settings>,
    pub(crate) block: Block,
    /// The transaction modes with which AND CHAIN began the block. They apply again if the block fails.
    pub(crate) chained: Option<Modes>,
    /// The savepoints of the transaction block, oldest first. They remain when the block fails.
    pub(crate) savepoints: Vec<Savepoint>,
    /// Which statements outside a transaction block currently share an implicit transaction: those of a query string or of a pipeline.
    pub(crate) shared: Option<ImplicitTransaction>,
    /// Whether the open block is an implicit transaction, and was not started by BEGIN.
    pub(crate) implicit: bool,
    pub(crate) statements: Statements,
    pub(crate) advisory_locks: AdvisoryLocks,
    pub(crate) locker: Arc<Locker>,
    /// The text of the current statement, used to compute error positions.
    pub(crate) source: SourceText,
    shapes: LastShapes,
    /// The normalized form of the last executed statement, under which its statistics are recorded.
    pub(crate) shape: Option<Shape>,
    pub(super) texts: StatementCaches,
    /// The latest catalog of all databases that the session has seen, and the part of that catalog for the session's database.
    pub(super) likely_catalogs: Option<(Arc<Catalog>, Arc<Catalog>)>,
    /// The snapshot taken for the last Parse message. The next statement reuses it if the client sent that statement before the snapshot
    /// was taken.
    pub(super) parse_snapshot: Option<Arc<View>>,
    /// The snapshot of the last statement, if that created a routine and is one of several in a query string that has not ended.
    pub(super) routine_snapshot: Option<Arc<View>>,
    pub(super) sql_bodies: SqlBodies,
    /// Whether the current statement does not count as activity that keeps compute nodes running.
    pub(crate) is_lightweight: bool,
    /// The value of `is_superuser` that was last reported to the client.
    pub(super) reported_superuser: bool,
    /// The value of `in_hot_standby` that was last reported to the client.
    pub(super) reported_standby: bool,
    /// The state needed to move the session to another node. Set only if a proxy relays the session.
    pub(super) mobility: Option<Box<RelayState>>,
    /// The time spent parsing the last query string. It is deducted from the timeout of the string's first statement.
    parsed_in: Duration,
    /// The database's `quire.time_limit` at the start of the current statement.
    pub(super) time_limit: Option<Duration>,
    /// When the current statement reaches that limit.
    pub(super) deadline: Option<clock::Instant>,
    pub(crate) cancel: CancelHandle,
    /// The session's entry in the node's list of open sessions, which other sessions can see.
    pub(crate) listed: SessionRegistration,
    /// The session's temporary objects, as of the last commit.
    pub(crate) temp: TempObjects,
    pub(crate) procedural: Procedural,
    /// In the session of a job's run: the ids under which the command's last transaction commits.
    pub(crate) closing_ids: Option<ClosingIds>,
}

/// Public methods return boxed futures, because a crate that awaits an unboxed future compiles that future again, with everything it calls.
impl Session {
    pub(crate) async fn open(engine: Arc<Engine>, options: SessionOptions) -> Result<Session, SqlError> {
        let database = engine.database(&options.database)?;
        // The scheduler of jobs works as a superuser, so it ignores the settings that a database's owner has stored.
        let stored = (!options.is_bookkeeping()).then_some(&*database);
        let settings = Settings::at_login(&options, stored, &engine.known_catalog())?.of_session(&options, &database);
        let settings: SharedSettings = Arc::new(Mutex::new(settings.with_standby_flag(engine.client.standby_flag())));
        let cancel = CancelHandle::default();
        let listed = OpenSession::new(&options, settings.clone(), cancel.clone());
        let listed = engine.open_sessions.clone().enter(listed.counted_in(&engine.open_sessions, database.id));
        let mobility = options.proxy.is_some().then(Box::default);
        // A planner takes milliseconds to build. On the serving threads, hundreds of new sessions would delay the node's heartbeats.
        let statement = threads::spawn_on_workers("open a session", async move { session_context(engine, options, settings) }).await?;
        let mut session = Session::with(statement, cancel, listed);
        session.mobility = mobility;
        if let Some(view) = session.statement.engine.client.known_view() {
            session.statement.cell.bind_roles(&view.catalog.access);
        }
        session.reported_superuser = session.statement.settings.lock().is_superuser();
        session.reported_standby = session.statement.settings.lock().is_standby();
        session.advisory_locks.belong_to(&session.locker);
        Ok(session)
    }

    /// Creates a nested session, which runs the functions that another session's statements call.
    pub(crate) fn of(statement: StatementContext) -> Session {
        let cancel = CancelHandle::default();
        let listed = OpenSession::new(&statement.options, statement.settings.clone(), cancel.clone());
        let listed = listed.counted_in(&statement.engine.open_sessions, statement.cell.database());
        let listed = statement.engine.open_sessions.beside(listed);
        Session::with(statement, cancel, listed)
    }

    fn with(statement: StatementContext, cancel: CancelHandle, listed: SessionRegistration) -> Session {
        let mut session = Session {
            locker: Locker::new(
                statement.engine.client.clone(),
                statement.options.incarnation,
                statement.settings.clone(),
                listed.shared(),
            ),
            advisory_locks: statement.cell.advisory_locks.share(),
            statement: WriteContext::new(statement),
            settings_before_block: None,
            block: Block::None,
            chained: None,
            savepoints: vec![],
            shared: None,
            implicit: false,
            statements: Statements::default(),
            source: SourceText::default(),
            shapes: LastShapes::default(),
            shape: None,
            texts: StatementCaches::default(),
            likely_catalogs: None,
            parse_snapshot: None,
            routine_snapshot: None,
            sql_bodies: SqlBodies::default(),
            is_lightweight: false,
            reported_superuser: false,
            reported_standby: false,
            mobility: None,
            parsed_in: Duration::ZERO,
            time_limit: None,
            deadline: None,
            cancel,
            listed,
            temp: TempObjects::default(),
            procedural: Procedural::default(),
            closing_ids: None,
        };
        session.apply_settings();
        session.attach_read_only_runner();
        session
    }

    /// Returns the handle through which a CancelRequest cancels the session's current statement.
    pub fn cancel_handle(&self) -> CancelHandle {
        self.cancel.clone()
    }

    /// Returns a future that completes when another session terminates this session. Its output is the error for the client.
    pub fn is_to_end(&self) -> BoxFuture<'static, SqlError> {
        let listed = self.listed.shared();
        async move { listed.is_to_end().await }.boxed()
    }

    /// Creates the state with which a connection logs and traces this session's statements, and from which the session's waits for pages
    /// are known.
    pub fn statement_events(&self) -> StatementEvents {
        let events = self.statement.engine.statement_events();
        events.show_waits_in(&self.listed);
        events
    }

    /// Whether the client has asked for a replication connection.
    pub fn is_replication(&self) -> bool {
        self.listed.is_replication
    }

    /// Returns the transaction status to report in ReadyForQuery.
    pub fn transaction_status(&self) -> TransactionStatus {
        match &self.block {
            Block::None => TransactionStatus::Idle,
            Block::Open(_) => TransactionStatus::InBlock,
            Block::Failed => TransactionStatus::Failed,
        }
    }

    /// Replaces the session's committed temporary objects, and shows other sessions which roles they depend on.
    pub(crate) fn keep_temporary(&mut self, temp: TempObjects) {
        if temp.schema.is_some() || self.temp.schema.is_some() {
            *self.listed.temporary_roles.lock() = temp.roles();
        }
        self.temp = temp;
    }

    /// Returns the ParameterStatus messages to send after authentication.
    pub fn parameters(&self) -> Vec<(String, String)> {
        self.statement.settings.lock().reported()
    }

    /// Returns ParameterStatus messages for the reported settings that have changed since the last call.
    pub fn take_parameter_changes(&mut self) -> Vec<(String, String)> {
        let mut settings = self.statement.settings.lock();
        let (mut changes, is_superuser) = (settings.take_changes(), settings.is_superuser());
        if std::mem::replace(&mut self.reported_superuser, is_superuser) != is_superuser {
            changes.push((IS_SUPERUSER.into(), if is_superuser { "on" } else { "off" }.into()));
        }
        let is_standby = settings.is_standby();
        if std::mem::replace(&mut self.reported_standby, is_standby) != is_standby {
            changes.push((IN_HOT_STANDBY.into(), if is_standby { "on" } else { "off" }.into()));
        }
        changes
    }

    /// Returns the notices raised since the last call. Send them before the statement's CommandComplete.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        let mut notices = std::mem::take(&mut self.statement.notices);
        notices.extend(self.statement.settings.lock().take_notices());
        notices
    }

    /// Parses a query string into statements. A syntax error has code 42601 and a position, and fails the open transaction block.
    pub fn parse(&mut self, sql: Arc<str>) -> BoxFuture<'_, Result<Vec<ParsedStatement>, SqlError>> {
        let cut = long_names::cut(&sql);
        for (name, cut) in cut.iter().flat_map(|(_, names)| names) {
            self.statement.notice("NOTICE", sqlstate::NAME_TOO_LONG, format!("identifier \"{name}\" will be truncated to \"{cut}\""));
        }
        let sql = cut.map_or(sql, |(text, _)| text.into());
        let database = self.statement.cell.database();
        let own = self.statement.engine.client.known_view().map(|view| OwnDatabase::of(&view.catalog, database));
        self.parsed_in = Duration::ZERO;
        async move {
            let parsed = match is_short(&sql) {
                true => parse::split_in(&sql.into(), own.as_ref()),
                false => {
                    let (lifetime, began) = (self.lifetime(), clock::now());
                    let pool = self.statement.memory();
                    let reserve = move |bytes| {
                        let reservation = MemoryConsumer::new("statement").register(&pool);
                        reservation.try_grow(bytes).map_err(datafusion_error).map(|()| reservation)
                    };
                    let parse = async move { parse::split_in(&SourceText::reserved(sql, reserve)?, own.as_ref()) };
                    let parsed = lifetime.run(async { threads::spawn_on_workers("parse", parse).await }).await;
                    parsed.inspect(|_| self.parsed_in = clock::since(began))
                }
            };
            if parsed.is_err() {
                self.fail();
            }
            parsed
        }
        .boxed()
    }

    /// Starts cancellation and the timeouts for a new statement. The time spent parsing a query string counts toward its first
    /// statement.
    pub(crate) fn lifetime(&mut self) -> Lifetime {
        let spent = std::mem::take(&mut self.parsed_in);
        if matches!(self.block, Block::None) {
            self.listed.limit_transaction(None);
        }
        self.time_transaction();
        self.follow_limits();
        let timeout = self.statement.in_force().statement_timeout.into_iter().chain(self.time_limit).min();
        self.cancel.renew(timeout.map(|timeout| timeout.saturating_sub(spent)))
    }

    /// Takes the database's limits for a new statement from the node's newest catalog. A nested session runs under those of its caller.
    fn follow_limits(&mut self) {
        if self.statement.depth > 0 {
            return;
        }
        let limits = self.statement.engine.limits(self.statement.cell.database());
        self.statement.database_memory.set_limit(limits.memory_bytes);
        // The scheduler of jobs works in the database, but not for it.
        if !self.statement.options.is_bookkeeping() {
            self.time_limit = limits.time_ms.map(Duration::from_millis);
            self.deadline = self.time_limit.and_then(|limit| clock::now().checked_add(limit));
        }
    }

    /// Applies `transaction_timeout` to the current transaction. As in PostgreSQL, a running timer keeps its deadline, and stops if the
    /// setting becomes 0 or the whole transaction has failed. A nested session is timed by its caller.
    pub(super) fn time_transaction(&self) {
        let is_aborted = matches!(self.block, Block::Failed) && self.savepoints.is_empty();
        if self.statement.depth == 0 {
            self.listed.limit_transaction(self.statement.in_force().transaction_timeout.filter(|_| !is_aborted));
        }
    }

    /// Prepares the statement of a Parse message. `parameters` are the type oids that the client has specified, with 0 for unspecified.
    pub fn prepare<'a>(
        &'a mut self,
        name: &'a str,
        statement: Arc<ParsedStatement>,
        parameters: &'a [u32],
    ) -> BoxFuture<'a, Result<Arc<Prepared>, SqlError>> {
        async move {
            if matches!(self.block, Block::Failed) && !leaves_failed_block(&statement.command) {
                return Err(if self.take_lost_flag() { lost_transaction() } else { SqlError::aborted_block() });
            }
            self.source = statement.source.clone();
            self.listed.runs(&self.source, open_sessions::now(), !matches!(self.block, Block::None));
            let lifetime = self.lifetime();
            let prepared = lifetime.run(Box::pin(self.analyse(name, statement, parameters.iter().copied().map(Type::new).collect()))).await;
            if prepared.is_err() {
                self.fail();
            }
            let has_snapshot = prepared.as_ref().is_ok_and(|prepared| prepared.statement.is_of_rows);
            self.parse_snapshot = self.statement.cell.with(|scope| (has_snapshot && scope.as_of.is_none()).then(|| scope.view.clone()));
            prepared.map_err(|e| self.located(e))
        }
        .boxed()
    }

    /// Adds to an error its position in the current statement's text, and the names of user-defined types.
    fn located(&self, error: SqlError) -> SqlError {
        self.with_type_names(error).located_in(&self.source)
    }

    /// Fills in the names of user-defined types in an error's text.
    pub fn with_type_names(&self, error: SqlError) -> SqlError {
        user_types::named_error(&self.statement.cell.catalog(), &self.statement.search_path(), error)
    }

    /// Records that all messages from the client have been handled. The next message may have been sent after any existing snapshot, so no
    /// snapshot is reused.
    pub fn await_client(&mut self) {
        self.parse_snapshot = None;
    }

    /// Returns the printer that encodes the rows of a [`Response::Values`] for the client.
    pub fn printer<'a>(&self, columns: &'a [OutputColumn], are_binary: &'a [bool]) -> RowPrinter<'a> {
        RowPrinter { columns, are_binary, settings: self.statement.in_force() }
    }

    /// Runs a statement. An error also fails the open transaction block.
    pub fn execute(&mut self, request: Request) -> BoxFuture<'_, Result<Response, SqlError>> {
        self.run_request(request).boxed()
    }

    /// Runs a client's statement under its timeout, and shows the statement in the list of open sessions.
    async fn run_request(&mut self, Request { statement, values, source, expected }: Request) -> Result<Response, SqlError> {
        (self.statement.work, self.source, self.is_lightweight) = (StatementStats::default(), source, statement.is_lightweight);
        *self.statement.cell.client_text.lock() = self.source.downgrade();
        self.parse_snapshot.take_if(|_| !statement.is_of_rows);
        self.begin_statement();
        self.listed.runs(&self.source, self.statement.cell.moments.statement(), !matches!(self.block, Block::None));
        let (lifetime, job) = (self.lifetime(), Job::new(&statement, &values));
        let work = if self.advisory_locks.are_held() {
            self.guarded_by_locks(job).boxed()
        } else if statement.is_of_rows {
            self.in_transaction(job, expected)
        } else if let Some(control) = self.plain_control(&statement.parsed) {
            self.control(control)
        } else {
            self.dispatch(job)
        };
        let mut ended = lifetime.run(work).await.and_then(|response| self.for_client(response));
        self.parse_snapshot = None;
        if self.take_lost_flag() && ended.is_err() {
            ended = Err(lost_transaction());
        }
        // An idle session does not hold on to the statement's text.
        let source = std::mem::take(&mut self.source);
        let shape = statement.shape.get_or_init(|| {
            self.shapes.note(&source);
            self.shapes.latest().cloned()
        });
        self.shape.clone_from(shape);
        self.statement.work.has_run = true;
        if ended.is_err() {
            self.fail();
        }
        if let (Block::Open(transaction), false) = (&self.block, self.implicit) {
            transaction.locks().send_drawn_keys();
        }
        self.settle_advisory_locks().await;
        if self.locker.is_releasing() {
            Box::pin(self.locker.await_release()).await;
        }
        match ended {
            Ok(response) => Ok(response.within(lifetime)),
            Err(error) => Err(self.with_type_names(error).located_in(&source)),
        }
    }

    /// Converts a result of single values to a stream of batches, unless the connection can encode the result directly: only a few values
    /// of plain types, in UTF-8.
    fn for_client(&self, response: Response) -> Result<Response, SqlError> {
        match response {
            Response::Values(values) if !values.is_printable() || !are_small(values.rows.values()) || self.client_encoding().is_some() => {
                self.statement.streamed(values).map(Response::Rows)
            }
            response => Ok(response),
        }
    }

    /// Confirms that the session still holds its advisory locks, then runs a statement.
    async fn guarded_by_locks(&mut self, job: Job<'_>) -> Result<Response, SqlError> {
        self.advisory_locks.confirm().await?;
        self.dispatch(job).await
    }

    /// Starts a new statement: applies the settings that the previous statement's functions changed, and resets transaction-local settings
    /// if the transaction has ended.
    fn begin_statement(&mut self) {
        self.statement.cell.moments.begin_statement();
        if matches!(self.block, Block::None) {
            self.clean_up_interrupted_end();
            self.statement.settings.lock().end_local();
        }
        self.apply_settings();
    }

    /// Handles an error, such as that of a result stream: fails the open transaction block and releases the locks of the failed part.
    pub fn fail(&mut self) {
        self.abort_own_block();
        if matches!(self.block, Block::Open(_)) {
            self.block = Block::Failed;
        }
        // As in PostgreSQL the error releases the locks, not the ROLLBACK that follows it.
        if let (Block::Failed, Some(savepoint)) = (&self.block, self.savepoints.last()) {
            savepoint.transaction.locks().release_since(*savepoint.mark);
        }
        self.advisory_locks.interrupt();
        self.release_advisory_locks();
    }

    /// Releases the advisory locks that end with the statement, its transaction, or the failed part of the transaction. Returns whether the
    /// session has ever used advisory locks.
    pub(super) fn release_advisory_locks(&self) -> bool {
        self.advisory_locks.end_statement(match self.block {
            Block::None => Some(0),
            Block::Failed => Some(self.savepoints.last().map_or(0, |savepoint| savepoint.advisory_locks)),
            Block::Open(_) => None,
        })
    }

    /// Releases the advisory locks that end with the statement or its transaction, and waits until other sessions can take them.
    pub(super) async fn settle_advisory_locks(&mut self) {
        if self.release_advisory_locks() {
            Box::pin(self.advisory_locks.await_release()).await;
        }
    }

    /// Drops the references to the rows that the last statement saw. Those rows may have been deleted or rolled back since, and count
    /// against the memory limit. Call this when no result is being sent.
    pub fn release_rows(&mut self) {
        self.statement.work.plan = None;
        // A cursor's query may still call functions, which read through the scope.
        if self.statement.cursors.lock().is_empty() {
            self.statement.cell.forget_own_rows();
        }
    }

    /// Ends the session after the client has disconnected: rolls back its transaction and releases its locks.
    pub fn close(&mut self) {
        self.block = Block::None;
        self.savepoints.clear();
        self.advisory_locks.close();
        self.cancel.cancel();
        self.listed.leave();
    }
}
