//! A connection: its state, and what its client can ask of it.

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
use quire_node::statement_shape::{LastShapes, Shape};
use quire_settings::options::SessionOptions;
use quire_settings::settings::{IS_SUPERUSER, Settings, SharedSettings};
use quire_settings::transaction_modes::Modes;
use quire_syntax::parse;
use quire_syntax::parse::Parsed;
use quire_syntax::short_texts::is_short;
use quire_syntax::source_text::SourceText;
use quire_syntax::tokens::long_names;
use quire_syntax::tokens::own_database::OwnDatabase;
use quire_table::execution::errors::datafusion_error;
use quire_types::Catalog;

use crate::SqlError;
use crate::base::result::OutputColumn;
use crate::base::row_printer::{RowPrinter, are_small};
use crate::dml::response::Response;
use crate::dml::write_context::WriteContext;
use crate::names::user_types;
use crate::planner::engine::Engine;
use crate::planner::statement_context::StatementContext;
use crate::planner::statement_stats::Running;
use crate::session::engine::contexts::session_context;
use crate::session::functions::sql_bodies::SqlBodies;
use crate::session::moving::{Mobility, lost_transaction};
use crate::session::prepared::{Job, Prepared, Request, Statements};
use crate::session::procedural::function_cache::Procedural;
use crate::session::text_cache::KnownTexts;
use crate::session::transactions::transaction_block::{Block, Savepoint, Shared, TransactionStatus, leaves_failed_block};
use crate::transaction::locks::advisory_locks::AdvisoryLocks;
use crate::transaction::locks::transaction_locks::Locker;
use crate::transaction::temporary_tables::TempObjects;

/// One connection's state.
pub struct Session {
    /// What its statements run with.
    pub(crate) statement: WriteContext,
    /// What ROLLBACK returns the settings to.
    pub(crate) settings_before_block: Option<Settings>,
    pub(crate) block: Block,
    /// The modes that AND CHAIN has begun the block with: it has them again when it fails.
    pub(crate) chained: Option<Modes>,
    /// Of the block, oldest first. They outlive its failure.
    pub(crate) savepoints: Vec<Savepoint>,
    /// What statements share a transaction that are not in a block.
    pub(crate) shared: Option<Shared>,
    /// The block is no more than that transaction.
    pub(crate) implicit: bool,
    pub(crate) statements: Statements,
    pub(crate) advisory_locks: AdvisoryLocks,
    pub(crate) locker: Arc<Locker>,
    /// The text of the statement under way, for the positions in errors.
    pub(crate) source: SourceText,
    shapes: LastShapes,
    /// Of the last statement that has run.
    pub(super) shape: Option<Shape>,
    pub(super) texts: KnownTexts,
    /// The latest catalog of all databases that the session has seen, and its own database's part of that.
    pub(super) likely_catalogs: Option<(Arc<Catalog>, Arc<Catalog>)>,
    /// The snapshot of the last Parse message. It serves the next statement too, if the client had sent that statement before.
    pub(super) parse_snapshot: Option<Arc<View>>,
    pub(super) sql_bodies: SqlBodies,
    /// The statement under way is no reason to keep compute nodes running.
    pub(super) is_lightweight: bool,
    /// The value of `is_superuser` that the client knows.
    pub(super) told_superuser: bool,
    /// Of a session that a proxy relays.
    pub(super) mobility: Option<Box<Mobility>>,
    /// How long the last text took to parse, until its first statement begins.
    parsed_in: Duration,
    pub(super) cancel: CancelHandle,
    /// What others see of it.
    pub(crate) listed: SessionRegistration,
    /// Its temporary tables, as of the last commit.
    pub(crate) temp: TempObjects,
    pub(crate) procedural: Procedural,
}

/// What other crates call gives boxed futures: whoever waits for one that is not compiles it, and with it all that it calls, once more.
impl Session {
    pub(crate) fn open(engine: Arc<Engine>, options: SessionOptions) -> Result<Session, SqlError> {
        let database = engine.database(&options.database)?;
        let settings = Settings::at_login(&options, Some(&database), &engine.known_catalog())?.of_session(&options, &database);
        let settings: SharedSettings = Arc::new(Mutex::new(settings));
        let cancel = CancelHandle::default();
        let listed = OpenSession::new(&options, settings.clone(), cancel.clone());
        let listed = engine.open_sessions.clone().enter(listed);
        let mobility = options.proxy.is_some().then(Box::default);
        let mut session = Session::with(session_context(engine, options, settings)?, cancel, listed);
        session.mobility = mobility;
        if let Some(view) = session.statement.engine.client.known_view() {
            session.statement.cell.bind_roles(&view.catalog.access);
        }
        session.told_superuser = session.statement.settings.lock().is_superuser();
        session.advisory_locks.belong_to(&session.locker);
        Ok(session)
    }

    /// A part of another session, in which functions run that its statements call.
    pub(crate) fn of(statement: StatementContext) -> Session {
        let cancel = CancelHandle::default();
        let listed = OpenSession::new(&statement.options, statement.settings.clone(), cancel.clone());
        let listed = statement.engine.open_sessions.beside(listed);
        Session::with(statement, cancel, listed)
    }

    fn with(statement: StatementContext, cancel: CancelHandle, listed: SessionRegistration) -> Session {
        let mut session = Session {
            locker: Locker::new(statement.engine.client.clone(), statement.settings.clone(), listed.shared()),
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
            texts: KnownTexts::default(),
            likely_catalogs: None,
            parse_snapshot: None,
            sql_bodies: SqlBodies::default(),
            is_lightweight: false,
            told_superuser: false,
            mobility: None,
            parsed_in: Duration::ZERO,
            cancel,
            listed,
            temp: TempObjects::default(),
            procedural: Procedural::default(),
        };
        session.apply_settings();
        session.attach_read_only_runner();
        session
    }

    /// For CancelRequest.
    pub fn cancel_handle(&self) -> CancelHandle {
        self.cancel.clone()
    }

    /// Completes when another session has ended this one, with what its client is told.
    pub fn is_to_end(&self) -> BoxFuture<'static, SqlError> {
        let listed = self.listed.shared();
        async move { listed.is_to_end().await }.boxed()
    }

    /// For ReadyForQuery.
    pub fn transaction_status(&self) -> TransactionStatus {
        match &self.block {
            Block::None => TransactionStatus::Idle,
            Block::Open(_) => TransactionStatus::InBlock,
            Block::Failed => TransactionStatus::Failed,
        }
    }

    /// ParameterStatus messages to send after authentication.
    pub fn parameters(&self) -> Vec<(String, String)> {
        self.statement.settings.lock().reported()
    }

    /// ParameterStatus messages that have become due since the last call.
    pub fn take_parameter_changes(&mut self) -> Vec<(String, String)> {
        let mut settings = self.statement.settings.lock();
        let (mut changes, is_superuser) = (settings.take_changes(), settings.is_superuser());
        if std::mem::replace(&mut self.told_superuser, is_superuser) != is_superuser {
            changes.push((IS_SUPERUSER.into(), if is_superuser { "on" } else { "off" }.into()));
        }
        changes
    }

    /// Notices that have become due since the last call; send them before the statement's CommandComplete.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        let mut notices = std::mem::take(&mut self.statement.notices);
        notices.extend(self.statement.settings.lock().take_notices());
        notices
    }

    /// Splits a query string into statements. 42601 with a position when it does not parse (and then the session is failed if in a block).
    pub fn parse(&mut self, sql: Arc<str>) -> BoxFuture<'_, Result<Vec<Parsed>, SqlError>> {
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
                    let pool = self.statement.engine.memory();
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

    /// That of what begins now. To parse a text has been part of its first statement's time.
    fn lifetime(&mut self) -> Lifetime {
        let spent = std::mem::take(&mut self.parsed_in);
        self.cancel.renew(self.statement.in_force().statement_timeout.map(|timeout| timeout.saturating_sub(spent)))
    }

    /// Analyses a statement that will have that name; `parameters` are the oids that the client has fixed, or 0.
    pub fn prepare<'a>(
        &'a mut self,
        name: &'a str,
        statement: Arc<Parsed>,
        parameters: &'a [u32],
    ) -> BoxFuture<'a, Result<Arc<Prepared>, SqlError>> {
        async move {
            if matches!(self.block, Block::Failed) && !leaves_failed_block(&statement.command) {
                return Err(if self.take_loss() { lost_transaction() } else { SqlError::aborted_block() });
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

    /// An error with its position in the text of the statement under way.
    fn located(&self, error: SqlError) -> SqlError {
        self.in_users_words(error).located_in(&self.source)
    }

    /// An error with the names of types that users define.
    pub fn in_users_words(&self, error: SqlError) -> SqlError {
        user_types::named_error(&self.statement.cell.catalog(), &self.statement.search_path(), error)
    }

    /// The connection has handled all that the client has sent. What comes next may have been sent after any snapshot.
    pub fn await_client(&mut self) {
        self.parse_snapshot = None;
    }

    /// Writes the rows of a [`Response::Values`].
    pub fn printer<'a>(&self, columns: &'a [OutputColumn], are_binary: &'a [bool]) -> RowPrinter<'a> {
        RowPrinter { columns, are_binary, settings: self.statement.in_force() }
    }

    /// Runs a statement. Errors have already failed the transaction block, if in one.
    pub fn execute(&mut self, request: Request) -> BoxFuture<'_, Result<Response, SqlError>> {
        self.run_request(request).boxed()
    }

    /// Runs a statement within its time, and shows it to others.
    async fn run_request(&mut self, Request { statement, values, source, expected }: Request) -> Result<Response, SqlError> {
        (self.statement.work, self.source, self.is_lightweight) = (Running::default(), source, statement.is_lightweight);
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
        if self.take_loss() && ended.is_err() {
            ended = Err(lost_transaction());
        }
        // A session that waits for its client does not keep a text.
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
            Err(error) => Err(self.in_users_words(error).located_in(&source)),
        }
    }

    /// The connection itself writes only a few values of plain types, in UTF-8.
    fn for_client(&self, response: Response) -> Result<Response, SqlError> {
        match response {
            Response::Values(values) if !values.is_printable() || !are_small(values.rows.values()) || self.client_encoding().is_some() => {
                self.statement.streamed(values).map(Response::Rows)
            }
            response => Ok(response),
        }
    }

    /// Runs a statement of a session that has advisory locks, if it still has them.
    async fn guarded_by_locks(&mut self, job: Job<'_>) -> Result<Response, SqlError> {
        self.advisory_locks.confirm().await?;
        self.dispatch(job).await
    }

    /// What functions of the statement before changed takes effect; what they changed for its transaction alone ends.
    fn begin_statement(&mut self) {
        self.statement.cell.moments.begin_statement();
        if matches!(self.block, Block::None) {
            self.forget_stopped_end();
            self.statement.settings.lock().end_local();
        }
        self.apply_settings();
    }

    /// A result stream ended with an error: fails the transaction block, if in one.
    pub fn fail(&mut self) {
        self.leave_own_block();
        if matches!(self.block, Block::Open(_)) {
            self.block = Block::Failed;
        }
        // As in PostgreSQL the error releases the locks, not the ROLLBACK that follows it.
        if let (Block::Failed, Some(savepoint)) = (&self.block, self.savepoints.last()) {
            savepoint.transaction.locks().release_since(savepoint.mark);
        }
        self.advisory_locks.interrupt();
        self.release_advisory_locks();
    }

    /// Releases the advisory locks that have ended with the statement, its transaction, or the part of the transaction that has failed.
    /// Gives whether the session has used advisory locks at all.
    pub(super) fn release_advisory_locks(&self) -> bool {
        self.advisory_locks.end_statement(match self.block {
            Block::None => Some(0),
            Block::Failed => Some(self.savepoints.last().map_or(0, |savepoint| savepoint.advisory_locks)),
            Block::Open(_) => None,
        })
    }

    /// Releases those locks, and waits until other sessions can take them.
    pub(super) async fn settle_advisory_locks(&mut self) {
        if self.release_advisory_locks() {
            Box::pin(self.advisory_locks.await_release()).await;
        }
    }

    /// Lets go of the rows that the last statement saw, which may have been deleted or rolled back since and count against the memory limit.
    /// Call it when no result is being sent.
    pub fn release_rows(&mut self) {
        self.statement.work.plan = None;
        // A cursor's query may still call functions, which read through the scope.
        if self.statement.cursors.lock().is_empty() {
            self.statement.cell.forget_own_rows();
        }
    }

    /// The client is gone: rolls back.
    pub fn close(&mut self) {
        self.block = Block::None;
        self.savepoints.clear();
        self.advisory_locks.close();
        self.cancel.cancel();
        self.listed.leave();
    }
}
