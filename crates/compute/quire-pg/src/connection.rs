//! The message loop of one connection.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, NotificationResponse, ReadyForQuery, TransactionStatus as Status};
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage as Out, PgWireFrontendMessage as In};
use quire_client::SessionLocks;
use quire_error::sqlstate;
use quire_kit::{Shutdown, clock};
use quire_sql::statement_events::StatementEvents;
use quire_sql::{
    DatabaseCounter, FirstSettings, ImplicitTransaction, Inbox, LoggedText, ParsedStatement, Phase, Request, Response, Session, SqlError,
    TransactionStatus, command_word,
};
use quire_types::Notification;

use crate::extended::ExtendedQueryState;
use crate::frame::IncomingMessage;
use crate::place::RunOn;
use crate::relayed::{ANSWERED, ENDED, HAND_OVER, RelayedState, is_counted, put_control};
use crate::results::Results;
use crate::rows::Formats;
use crate::serve::{CLOSE_TIMEOUT, ServerState, Stop};
use crate::session_slot::SessionSlot;
use crate::signal::Signal;
use crate::startup::{ClientInfo, refuse, shutting_down};
use crate::wire::{Wire, WireError, protocol_violation};
use crate::{copy, fields, replication};

/// The parameter that a reusable session reports as `on` before each ReadyForQuery at which it is as new.
pub(crate) const REUSABLE: &str = "quire.is_reusable";

/// A client connection that has finished startup, with its session and protocol state.
pub(crate) struct Connection {
    pub(crate) shared: Arc<ServerState>,
    pub(crate) wire: Wire,
    pub(crate) session: SessionSlot,
    /// Counts how the connection ends, when a running statement may have taken the session.
    counter: DatabaseCounter,
    pub(crate) extended: ExtendedQueryState,
    /// The session state that this connection has reported to the proxy, if a proxy relays the session.
    pub(crate) relayed: Option<RelayedState>,
    /// Whether the client has sent no request since the last ReadyForQuery.
    is_at_rest: bool,
    /// The cancellation signal of the current request. A cancel request triggers it.
    pub(crate) cancel: Shutdown,
    /// Completes with the error for the client when another session terminates this one or the node abandons it.
    pub(crate) is_to_end: Signal<SqlError>,
    /// Completes when the node starts to drain.
    pub(crate) drains: Signal<()>,
    /// The queue of NOTIFY messages for the client.
    inbox: Arc<Inbox>,
    pub(crate) client_info: ClientInfo,
    pub(crate) events: StatementEvents,
    /// The idle timeout that applies since the last ReadyForQuery, and the error to send when it expires.
    silence: Option<(Duration, SqlError)>,
    /// Whether an implicit transaction is open for the extended-protocol statements since the last Sync.
    pub(crate) pipeline: bool,
    /// Whether messages are skipped up to the next Sync, because an extended-protocol message failed.
    pub(crate) skipping: bool,
    /// Whether this is a replication connection, which also takes replication commands.
    is_replication: bool,
    /// The lock that stands for the snapshot which CREATE_REPLICATION_SLOT has exported, until the next query string.
    pub(crate) exported: Option<Box<SessionLocks>>,
    /// The settings with which the session has begun, if it may serve one request over HTTP after another.
    first_settings: Option<FirstSettings>,
}

/// The command tag and row count of an executed statement.
pub(crate) struct Completion {
    /// The command tag, not yet sent. `None` for an empty query string and for a suspended portal.
    pub(crate) tag: Option<String>,
    pub(crate) rows: u64,
}

/// How many rows of a result were sent, and whether the result is exhausted.
pub(crate) enum RowsSent {
    /// The result was sent to its end, with this many rows.
    All(u64),
    /// This many rows were sent before the row limit was reached. The rest remains in the stream.
    Some(u64),
}

/// Sleeps for the idle timeout and returns its error. Never completes without a timeout.
async fn over(silence: Option<(Duration, SqlError)>) -> SqlError {
    match silence {
        Some((limit, error)) => {
            clock::sleep(limit).await;
            error
        }
        None => std::future::pending().await,
    }
}

impl Connection {
    pub(crate) fn new(shared: Arc<ServerState>, mut wire: Wire, session: Session, client_info: ClientInfo) -> Connection {
        let (cancel, is_ended, Stop { drain, abandon, .. }) = (Shutdown::new(), session.is_to_end(), shared.stop.clone());
        let is_to_end = Signal::new(async move {
            tokio::select! {
                biased;
                error = is_ended => error,
                () = abandon.triggered() => shutting_down(),
            }
        });
        session.cancel_handle().stops_also(cancel.clone());
        wire.encoding = session.client_encoding();
        let (inbox, is_replication) = (session.inbox(), session.is_replication());
        let events = session.statement_events();
        let counter = session.database_counter();
        let (session, extended) = (SessionSlot::new(session), ExtendedQueryState::default());
        Connection {
            events,
            shared,
            wire,
            session,
            counter,
            extended,
            relayed: None,
            is_at_rest: false,
            cancel,
            is_to_end,
            drains: Signal::new(async move { drain.triggered().await }),
            inbox,
            client_info,
            silence: None,
            pipeline: false,
            skipping: false,
            is_replication,
            exported: None,
            first_settings: None,
        }
    }

    /// Makes the session renew itself after each transaction, and report [`REUSABLE`] if nothing is left of it.
    pub(crate) fn allow_reuse(&mut self) {
        self.first_settings = Some(self.session.first_settings());
    }

    /// Serves messages until the client disconnects, the server stops, or another session terminates this one.
    pub(crate) async fn run(&mut self) -> Result<(), WireError> {
        let is_to_end = self.session.is_to_end();
        let overdue = Signal::new(async {
            is_to_end.await;
            clock::sleep(CLOSE_TIMEOUT).await;
        });
        tokio::select! {
            biased;
            ended = self.serve_messages() => ended,
            // The client does not read its output, so it would not read an error either.
            () = overdue => Err(WireError::Io(std::io::ErrorKind::TimedOut.into())),
        }
    }

    async fn serve_messages(&mut self) -> Result<(), WireError> {
        self.ready().await?;
        loop {
            // Most messages are already in the buffer, having arrived with the previous one.
            let incoming = match self.wire.next_buffered()? {
                Some(incoming) => {
                    self.silence = None;
                    incoming
                }
                None => match self.listen().await? {
                    Some(incoming) => incoming,
                    None => {
                        self.counter.count_abandoned();
                        return Ok(());
                    }
                },
            };
            if incoming.control == Some(HAND_OVER) && self.is_at_rest {
                if Box::pin(self.hand_over()).await? {
                    return Ok(());
                }
                self.silence = self.session.silence();
                continue;
            }
            self.is_at_rest &= !is_counted(incoming.kind);
            if self.skipping && !incoming.ends_skipping() {
                continue;
            }
            let extended = incoming.is_extended();
            let message = if self.is_replication { incoming.message.and_then(replication::simple_only) } else { incoming.message };
            let message = match message {
                Ok(message) => message,
                Err(error) if extended => {
                    self.reject(&error);
                    self.wire.flush().await?;
                    continue;
                }
                Err(error) => {
                    self.log_uncounted(LoggedText::default, clock::now(), Err(&error));
                    self.session.fail();
                    self.send_error(&error);
                    self.ready().await?;
                    continue;
                }
            };
            if self.cancel.is_triggered() {
                self.cancel = Shutdown::new();
                self.session.cancel_handle().stops_also(self.cancel.clone());
            }
            if let Some(name) = statement_in(&message).filter(|name| self.session.is_dormant(name))
                && !Box::pin(self.revive(name.to_string())).await?
            {
                self.wire.flush().await?;
                continue;
            }
            match message {
                In::Terminate(_) => return Ok(()),
                In::Query(query) => {
                    self.end_pipeline().await?;
                    self.extended.forget_unnamed();
                    self.session.close_statement("");
                    self.simple(query.query).await?;
                    self.ready().await?;
                }
                In::Sync(_) => {
                    self.skipping = false;
                    self.end_pipeline().await?;
                    self.ready().await?;
                }
                In::Flush(_) => self.wire.flush().await?,
                // Leftover messages of a failed COPY.
                In::CopyData(_) | In::CopyDone(_) | In::CopyFail(_) => {}
                In::Parse(parse) => self.parse(parse).await?,
                In::Bind(bind) => self.bind(bind)?,
                In::Describe(describe) => self.describe(&describe)?,
                In::Execute(execute) => self.execute(execute).await?,
                In::Close(close) => self.close_target(&close),
                _ => return Err(protocol_violation("unexpected message type")),
            }
            if self.skipping {
                // A client that sent Flush, not Sync, waits for the error.
                self.wire.flush().await?;
            }
        }
    }

    /// Waits for the client's next message. Outside a transaction, delivers notifications meanwhile.
    async fn listen(&mut self) -> Result<Option<IncomingMessage>, WireError> {
        self.session.await_client();
        let mut silence = std::pin::pin!(over(self.silence.take()));
        loop {
            let is_idle = self.session.transaction_status() == TransactionStatus::Idle;
            // A draining node lets transactions finish, and leaves relayed sessions for the proxy to move, if they can move.
            let may_end = is_idle && self.is_at_rest && (self.relayed.is_none() || self.is_replication);
            tokio::select! {
                biased;
                // A message that has already arrived takes priority and is answered.
                incoming = self.wire.read() => return incoming,
                () = &mut self.drains, if may_end => return Err(WireError::Protocol(shutting_down())),
                error = &mut self.is_to_end => return Err(WireError::Protocol(error)),
                error = &mut silence => return Err(WireError::Protocol(error)),
                () = self.inbox.arrived(), if is_idle => {}
            }
            self.send_notifications()?;
            self.wire.flush().await?;
        }
    }

    fn send_notifications(&mut self) -> Result<(), WireError> {
        self.send_these_notifications(self.inbox.take().map_err(WireError::Protocol)?);
        Ok(())
    }

    pub(crate) fn send_these_notifications(&mut self, notifications: Vec<Notification>) {
        for told in notifications {
            self.wire.send(Out::NotificationResponse(NotificationResponse::new(told.pid, told.channel, told.payload)));
        }
    }

    /// Closes the session and the connection, after sending the fatal error in `result` if there is one.
    pub(crate) async fn end(mut self, result: Result<(), WireError>) {
        match &result {
            Ok(()) => {}
            Err(WireError::Io(_)) => self.counter.count_abandoned(),
            Err(WireError::Protocol(error)) => self.counter.count_ended_by(error),
        }
        self.session.close();
        match result {
            Ok(()) => self.wire.close().await,
            // A client that does not read would not read a final error either.
            Err(WireError::Io(error)) if error.kind() == std::io::ErrorKind::TimedOut => tracing::debug!("the client does not read"),
            // The proxy resumes the session on another node, as if this node were lost.
            Err(_) if self.relayed.is_some() && self.shared.stop.abandon.is_triggered() => self.wire.close().await,
            Err(error) => {
                self.relayed.iter().for_each(|_| put_control(&mut self.wire.output, ENDED, &[]));
                refuse(self.wire, error).await;
            }
        }
    }

    /// Ends the implicit transaction of an extended-protocol pipeline: commits it, or rolls it back if a statement failed.
    async fn end_pipeline(&mut self) -> Result<(), WireError> {
        if std::mem::take(&mut self.pipeline)
            && let Err(error) = self.end_implicit().await?
        {
            self.send_error(&error);
        }
        Ok(())
    }

    /// Ends an implicit transaction. If that commits changes or fails, it is reported as a COMMIT.
    async fn end_implicit(&mut self) -> Result<Result<(), SqlError>, WireError> {
        let began = clock::now();
        let ended = self.guarded(RunOn::of(self.session.ends_briefly()), |session| session.end_implicit()).await?;
        if ended.is_err() || self.events.phases.has_entered(Phase::Commit) {
            let done = Completion { tag: Some("COMMIT".into()), rows: 0 };
            self.log_uncounted(|| LoggedText::new("COMMIT"), began, ended.as_ref().map(|_| &done));
        }
        Ok(ended)
    }

    /// Begins to compute and encode a query's rows. The waits of that work count for the statement.
    pub(crate) fn results(&self, rows: quire_sql::Rows, formats: Formats) -> Results {
        self.events.phases.within(|| Results::new(rows, formats, self.wire.encoding.clone()))
    }

    async fn ready(&mut self) -> Result<(), WireError> {
        self.events.reset();
        self.send_notices_and_parameters();
        self.wire.keep_alive(self.session.keepalive());
        if self.session.transaction_status() == TransactionStatus::Idle {
            self.extended.close_portals();
            self.session.release_rows();
            self.send_notifications()?;
        }
        let status = match self.session.transaction_status() {
            TransactionStatus::Idle => Status::Idle,
            TransactionStatus::InBlock => Status::Transaction,
            TransactionStatus::Failed => Status::Error,
        };
        (self.silence, self.is_at_rest) = (self.session.silence(), true);
        let is_as_new = self.first_settings.as_ref().is_some_and(|first| self.session.renew(first));
        self.send_state_to_proxy();
        if let Some(relayed) = &mut self.relayed {
            if std::mem::take(&mut relayed.was_ready) {
                return self.wire.flush().await;
            }
            put_control(&mut self.wire.output, ANSWERED, &[&self.wire.taken.to_be_bytes()]);
        }
        if is_as_new {
            self.wire.send(Out::ParameterStatus(ParameterStatus::new(REUSABLE.into(), "on".into())));
        }
        self.wire.send(Out::ReadyForQuery(ReadyForQuery::new(status)));
        self.wire.flush().await
    }

    /// Sends the session's pending notices and ParameterStatus changes.
    pub(crate) fn send_notices_and_parameters(&mut self) {
        for notice in self.session.take_notices() {
            self.wire.send(Out::NoticeResponse(fields::notice(&notice)));
        }
        for (name, value) in self.session.take_parameter_changes() {
            self.wire.send(Out::ParameterStatus(ParameterStatus::new(name, value)));
        }
        self.wire.encoding = self.session.client_encoding();
    }

    pub(crate) fn send_error(&mut self, error: &SqlError) {
        for notice in self.session.take_notices() {
            self.wire.send(Out::NoticeResponse(fields::notice(&notice)));
        }
        self.wire.send(Out::ErrorResponse(fields::error(error, "ERROR")));
    }

    pub(crate) fn send_complete(&mut self, tag: String) {
        self.send_notices_and_parameters();
        self.wire.send(Out::CommandComplete(CommandComplete::new(tag)));
    }

    /// Runs the statements of a simple Query message in order, up to the first that fails.
    async fn simple(&mut self, mut sql: String) -> Result<(), WireError> {
        self.take_parent(&mut sql);
        if self.is_replication {
            self.exported = None;
            if let Some(word) = command_word(&sql) {
                return Box::pin(self.replicate(word, sql)).await;
            }
        }
        let statements = match self.requests(sql).await? {
            Ok(statements) => statements,
            Err(error) => {
                self.send_error(&error);
                return Ok(());
            }
        };
        if statements.is_empty() {
            self.wire.send(Out::EmptyQueryResponse(EmptyQueryResponse::new()));
            return Ok(());
        }
        let several = statements.len() > 1;
        if several {
            self.session.begin_implicit(ImplicitTransaction::QueryString);
        }
        // The last statement's CommandComplete waits until the implicit transaction has committed.
        let mut last_tag = None;
        let mut failed = false;
        // All statements have the whole query string as their text.
        let text = statements[0].logged_text();
        for request in statements {
            if let Some(tag) = last_tag.take() {
                self.send_complete(tag);
            }
            let (began, sent) = (clock::now(), self.wire.total());
            let outcome = match request.portal_command().filter(|(name, _)| self.extended.has(name)) {
                Some((portal, command)) => Box::pin(self.on_portal(portal, command)).await,
                None => match self.run_request(request).await {
                    Ok(Ok(response)) => self.respond(response).await,
                    Ok(Err(error)) => Ok(Err(error)),
                    Err(cause) => Err(cause),
                },
            };
            let outcome = outcome.map_err(|cause| self.log_cut_short(|| text.clone(), began, cause))?;
            self.log(|| text.clone(), began, self.wire.total() - sent, outcome.as_ref());
            match outcome {
                Ok(done) => last_tag = done.tag,
                Err(error) => {
                    self.session.fail();
                    self.send_error(&error);
                    failed = true;
                    break;
                }
            }
        }
        if several && let Err(error) = self.end_implicit().await? {
            if !failed {
                self.send_error(&error);
            }
            return Ok(());
        }
        if let Some(tag) = last_tag {
            self.send_complete(tag);
        }
        Ok(())
    }

    /// Turns a query string into one execution request per statement, using the session's statement cache if possible.
    async fn requests(&mut self, sql: String) -> Result<Result<Vec<Request>, SqlError>, WireError> {
        if let Some(known) = self.unless_panicking(|session| session.cached_request(&sql)) {
            return Ok(Ok(vec![known]));
        }
        let bytes = sql.len();
        Ok(self.split(sql).await?.map(|statements| self.session.requests(statements, bytes)))
    }

    /// Executes a statement: on the connection's thread if it is expected to be brief, otherwise on the statement threads.
    pub(crate) async fn run_request(&mut self, mut request: Request) -> Result<Result<Response, SqlError>, WireError> {
        let place = RunOn::of(self.unless_panicking(|session| session.runs_briefly(&mut request)));
        self.guarded(place, |session| session.execute(request)).await
    }

    /// Calls `ask` on the session, and returns the default value if it panics. The caller then takes the ordinary path, which prepares the
    /// statement again and reports a panic.
    fn unless_panicking<T: Default>(&mut self, ask: impl FnOnce(&mut Session) -> T) -> T {
        std::panic::catch_unwind(AssertUnwindSafe(|| self.events.phases.within(|| ask(&mut self.session)))).unwrap_or_default()
    }

    /// Parses a query string into statements, and logs a failure.
    pub(crate) async fn split(&mut self, sql: String) -> Result<Result<Vec<ParsedStatement>, SqlError>, WireError> {
        let began = clock::now();
        let sql: Arc<str> = sql.into();
        let text = sql.clone();
        // The session itself moves the parsing of long texts to another thread.
        let parsed = self.guarded(RunOn::ConnectionThread, |session| session.parse(text)).await?;
        if let Err(error) = &parsed {
            self.log(|| LoggedText::new(&sql), began, 0, Err(error));
        }
        Ok(parsed)
    }

    /// Logs a statement's panic, fails the transaction, and returns the internal error for the client.
    pub(crate) fn panicked(&mut self) -> SqlError {
        tracing::error!(peer = %self.client_info.peer, pid = self.client_info.pid, page = "docs/operating/statement-panic.md", "a statement panicked; its session goes on");
        self.session.fail();
        SqlError::internal("the statement failed because of a bug; the server's log has more")
    }

    /// Runs `work` with the session, on the connection's thread or in the statement thread pool. A panic fails the statement but not the
    /// connection. The work is dropped if the client disconnects.
    pub(crate) async fn guarded<T: Send + 'static>(
        &mut self,
        place: RunOn,
        work: impl for<'a> FnOnce(&'a mut Session) -> BoxFuture<'a, Result<T, SqlError>> + Send + 'static,
    ) -> Result<Result<T, SqlError>, WireError> {
        let (mut session, phases) = (self.session.take(), self.events.phases.clone());
        let work = place.run(async move {
            let result = AssertUnwindSafe(phases.during(work(&mut session))).catch_unwind().await;
            (session, result)
        });
        let (session, result) = unless_disconnected(work, &self.wire, &mut self.is_to_end).await?;
        self.session.put_back(session);
        let result = result.unwrap_or_else(|_| Err(self.panicked()));
        self.unless_ended(result)
    }

    /// Replaces a cancellation error by the fatal error of the session's termination, if the termination caused the cancellation.
    fn unless_ended<T>(&mut self, result: Result<T, SqlError>) -> Result<Result<T, SqlError>, WireError> {
        let is_cancelled = result.as_ref().is_err_and(|error| error.code == sqlstate::QUERY_CANCELED);
        match is_cancelled.then(|| (&mut self.is_to_end).now_or_never()).flatten() {
            Some(error) => Err(WireError::Protocol(error)),
            None => Ok(result),
        }
    }

    /// Returns the next item of a result stream. Fails with 57014 if a cancel request arrives first, unless the statement has committed.
    pub(crate) async fn next<T>(
        &mut self,
        stream: &mut BoxStream<'static, Result<T, SqlError>>,
    ) -> Result<Result<Option<T>, SqlError>, WireError> {
        let has_committed = self.session.cancel_handle().has_committed();
        // Checking the flag is cheaper than registering a waiter, and most items are ready.
        let is_wanted = has_committed || !self.cancel.is_triggered();
        let next = tokio::select! {
            biased;
            error = &mut self.is_to_end => return Err(WireError::Protocol(error)),
            next = AssertUnwindSafe(self.events.phases.during(stream.next())).catch_unwind(), if is_wanted => next,
            () = self.cancel.triggered(), if !has_committed => Ok(Some(Err(SqlError::cancelled()))),
            () = self.wire.gone() => return Err(WireError::Io(std::io::ErrorKind::ConnectionReset.into())),
        };
        let next = next.map_or_else(|_| Err(self.panicked()), Option::transpose);
        self.unless_ended(next)
    }

    /// Sends the response to a simple-protocol statement, except for its CommandComplete.
    pub(crate) async fn respond(&mut self, response: Response) -> Result<Result<Completion, SqlError>, WireError> {
        match response {
            Response::Empty => {
                self.wire.send(Out::EmptyQueryResponse(EmptyQueryResponse::new()));
                Ok(Ok(Completion { tag: None, rows: 0 }))
            }
            Response::Complete(tag) => Ok(Ok(Completion { tag: Some(tag), rows: 0 })),
            Response::Count(command, count) => Ok(Ok(Completion { tag: Some(tag_of((command, true), count)), rows: 0 })),
            Response::Rows(rows) => {
                let formats = Formats::all(rows.is_binary(), rows.columns.len());
                let described = self.wire.send_description(&rows.columns, Some(&formats));
                self.send_all(described.map(|()| self.results(rows, formats))).await
            }
            Response::Values(values) => {
                let formats = Formats::all(false, values.columns.len());
                let described = self.wire.send_description(&values.columns, Some(&formats));
                self.send_all(described.and_then(|()| Results::of_values(&values, &formats, &self.session))).await
            }
            Response::CopyIn(copy) => Box::pin(copy::copy_in(self, copy)).await,
            Response::CopyOut(copy) => Box::pin(copy::copy_out(self, copy)).await,
        }
    }

    async fn send_all(&mut self, results: Result<Results, SqlError>) -> Result<Result<Completion, SqlError>, WireError> {
        let mut results = match results {
            Ok(results) => results,
            Err(error) => return Ok(Err(error)),
        };
        let sent = self.send_rows(&mut results, usize::MAX).await?;
        Ok(sent.map(|(RowsSent::All(rows) | RowsSent::Some(rows))| Completion { tag: Some(tag_of(results.tag, rows)), rows }))
    }

    /// Sends up to `limit` rows of a result to the client.
    pub(crate) async fn send_rows(&mut self, results: &mut Results, limit: usize) -> Result<Result<RowsSent, SqlError>, WireError> {
        let mut sent = 0;
        loop {
            let mut piece = match results.left.take() {
                Some(left) => left,
                // As in PostgreSQL, reaching the limit exactly suspends the portal, without checking for more rows.
                None if sent == limit => return Ok(Ok(RowsSent::Some(sent as u64))),
                None if results.is_complete => return Ok(Ok(RowsSent::All(sent as u64))),
                None => match self.next(&mut results.pieces).await? {
                    Ok(Some(piece)) => piece,
                    Ok(None) => return Ok(Ok(RowsSent::All(sent as u64))),
                    Err(error) => return Ok(Err(error)),
                },
            };
            let (messages, rows) = piece.take(limit - sent);
            self.wire.send_messages(messages).await?;
            sent += rows;
            if !piece.is_taken() {
                results.left = Some(piece);
                return Ok(Ok(RowsSent::Some(sent as u64)));
            }
        }
    }
}

/// The name of the prepared statement that a message uses.
fn statement_in(message: &In) -> Option<&str> {
    match message {
        In::Bind(bind) => Some(bind.statement_name.as_deref().unwrap_or_default()),
        In::Describe(describe) if describe.target_type == b'S' => Some(describe.name.as_deref().unwrap_or_default()),
        _ => None,
    }
}

/// Awaits `work`, and fails early if the client disconnects, the server stops, or the session is terminated.
async fn unless_disconnected<T>(work: impl Future<Output = T>, wire: &Wire, is_to_end: &mut Signal<SqlError>) -> Result<T, WireError> {
    tokio::select! {
        biased;
        done = work => Ok(done),
        error = is_to_end => Err(WireError::Protocol(error)),
        () = wire.gone() => Err(WireError::Io(std::io::ErrorKind::ConnectionReset.into())),
    }
}

/// Formats a command tag, such as `SELECT 5`, `INSERT 0 5` or `SHOW`.
pub(crate) fn tag_of((word, counted): (&str, bool), count: u64) -> String {
    match (counted, word) {
        (false, _) => word.to_string(),
        (true, "INSERT") if count == 1 => "INSERT 0 1".into(),
        (true, _) if count == 1 => [word, " 1"].concat(),
        (true, "INSERT") => format!("INSERT 0 {count}"),
        (true, _) => format!("{word} {count}"),
    }
}

pub(crate) fn count(counter: &std::sync::atomic::AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::tag_of;

    #[test]
    fn tags() {
        assert_eq!(tag_of(("SELECT", true), 5), "SELECT 5");
        assert_eq!(tag_of(("INSERT", true), 5), "INSERT 0 5");
        assert_eq!(tag_of(("SHOW", false), 1), "SHOW");
    }
}
