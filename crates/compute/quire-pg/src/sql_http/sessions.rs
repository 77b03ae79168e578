//! The sessions that run requests over HTTP. Opening one takes milliseconds, so one that is as new waits a moment for the next request.

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use parking_lot::Mutex;
use quire_error::sqlstate;
use quire_kit::clock::{self, Instant};
use quire_sql::{Engine, Login, SessionOptions, SqlError};
use quire_types::{DatabaseDef, RoleDef};

use super::Port;
use super::answer::{Answer, HttpError};
use super::request::{Credentials, Query, put_query};
use crate::connection::REUSABLE;
use crate::frame::HEADER_BYTES;
use crate::proxy::pipe::Pipe;
use crate::serve::CLOSE_TIMEOUT;
use crate::startup::{LONG_KEY_BYTES, serve_admitted, take_place};
use crate::stream::{HangUp, WebClient, tunnel};
use crate::wire::{Wire, WireError};

/// How long a spare session waits for a request. It takes a place within the connection limit meanwhile.
const SPARE_FOR: Duration = Duration::from_secs(1);
/// The most bytes kept of a message other than a row or its description. A longer error is truncated.
const REPORT_BYTES_MAX: usize = 1 << 20;
/// The transaction status byte of ReadyForQuery outside a transaction block.
const IDLE: u8 = b'I';

/// All that a session's start depends on. A spare session serves only a request with an equal identity.
#[derive(PartialEq)]
pub(super) struct Identity {
    role: Arc<RoleDef>,
    database: Arc<DatabaseDef>,
    parameters: Vec<(String, String)>,
    from: IpAddr,
    to: SocketAddr,
    is_encrypted: bool,
}

impl Identity {
    /// Returns `None` if the request needs a new session: the login will fail, or a connection limit must count it.
    pub(super) fn of(engine: &Engine, login: &Login, credentials: &Credentials, client: &WebClient) -> Option<Identity> {
        let role = login.role.clone().filter(|role| role.connection_limit.is_none())?;
        let database = engine.database_open_to(&credentials.database, role.id).filter(|database| database.connection_limit.is_none())?;
        let parameters = credentials.parameters.clone();
        Some(Identity { role, database, parameters, from: client.from.ip(), to: client.to, is_encrypted: client.encryption.is_some() })
    }
}

/// The client's end of a session. Dropping it cancels the running statement and ends the session.
pub(super) struct HttpSession {
    pipe: Pipe,
    _hang_up: HangUp,
    /// The transaction status in the last ReadyForQuery, or `None` while a statement is unanswered.
    status: Option<u8>,
    /// Whether the session has once not been as new. That is final, because a session that moves takes its settings for its first ones.
    is_spoiled: bool,
}

impl HttpSession {
    /// Opens a session for a client that is authenticated.
    pub(super) async fn open(
        port: &Port,
        client: &WebClient,
        login: Login,
        credentials: Credentials,
        is_reusable: bool,
    ) -> Result<HttpSession, HttpError> {
        let from = client.from;
        let options = SessionOptions {
            login: Some(login),
            user: credentials.user,
            database: credentials.database,
            parameters: credentials.parameters,
            peer: from.to_string(),
            local: Some(client.to),
            encryption: client.encryption.clone(),
            ..port.shared.new_options(LONG_KEY_BYTES)
        };
        let mut admitted = take_place(&port.shared, options).map_err(|error| match error {
            WireError::Protocol(error) => refusal(error),
            WireError::Io(error) => refusal(SqlError::internal(error.to_string())),
        })?;
        admitted.is_reusable = is_reusable;
        let (stream, near, hang_up) = tunnel(client.clone());
        port.shared.spawn(move |shared| async move { Box::pin(serve_admitted(&shared, Wire::over(stream), from, admitted)).await });
        let pipe = Pipe::new(Box::new(near), BytesMut::new(), BytesMut::new());
        let mut session = HttpSession { pipe, _hang_up: hang_up, status: None, is_spoiled: false };
        session.read(&mut Answer::new(&port.answers)).await?;
        Ok(session)
    }

    /// Runs a query, and appends its result to `answer`.
    pub(super) async fn run(&mut self, query: &Query, answer: &mut Answer) -> Result<(), HttpError> {
        self.status = None;
        put_query(&mut self.pipe.output, query);
        self.send().await;
        self.read(answer).await
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.status != Some(IDLE)
    }

    /// Ends the session. Unless a statement still runs, waits until the session has rolled back and has released its place.
    pub(super) async fn close(mut self) {
        if self.status.is_none() {
            return;
        }
        self.pipe.output.extend_from_slice(&[b'X', 0, 0, 0, 4]);
        let closed = async {
            self.send().await;
            while self.pipe.message(0).await.is_ok() {}
        };
        if clock::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::debug!("a session for SQL over HTTP has not confirmed its end");
        }
    }

    /// Writes the buffered messages. It reads meanwhile, because a long error about a Parse can meet a long Bind.
    async fn send(&mut self) {
        poll_fn(|context| {
            while self.pipe.poll_drain(context).is_pending() {
                if ready!(self.pipe.poll_fill(context)).is_err() {
                    break;
                }
            }
            Poll::Ready(())
        })
        .await;
        // A failed write shows in what is read next: the session's last error, or its end.
        self.pipe.output = BytesMut::new();
    }

    /// Reads up to ReadyForQuery. An error before that leaves the session without a status, so it is never used again.
    async fn read(&mut self, answer: &mut Answer) -> Result<(), HttpError> {
        let mut failure: Option<HttpError> = None;
        let mut is_as_new = false;
        while let Ok((kind, length)) = self.pipe.next_header().await {
            let is_result = matches!(kind, b'T' | b'D');
            if is_result {
                answer.reserve(length)?;
            }
            let Ok(message) = self.pipe.message(if is_result { length } else { REPORT_BYTES_MAX }).await else { break };
            let body = &message[HEADER_BYTES..];
            match kind {
                b'T' => answer.describe(body)?,
                b'n' => answer.describe(&[0, 0])?,
                b'D' => answer.add_row(body)?,
                b'C' | b'I' => answer.complete(String::from_utf8_lossy(body).trim_end_matches('\0'))?,
                b'E' if failure.is_none() => failure = Some(HttpError::of_message(message)),
                b'S' => is_as_new |= body.strip_suffix(b"\0on\0") == Some(REUSABLE.as_bytes()),
                b'G' | b'H' | b'W' => {
                    return Err(SqlError::unsupported("COPY with the client over HTTP").with_hint("Use a WebSocket.").into());
                }
                b'Z' => {
                    self.status = body.first().copied();
                    self.is_spoiled |= self.status == Some(IDLE) && !is_as_new;
                    return failure.map_or(Ok(()), Err);
                }
                _ => {}
            }
        }
        let lost = || SqlError::new(sqlstate::TRANSACTION_RESOLUTION_UNKNOWN, "the session was lost while it ran the statement");
        Err(failure.unwrap_or_else(|| HttpError::from(lost())))
    }

    /// Whether an idle session has said nothing and is still there. One that was terminated, has timed out or has drained says so.
    fn is_silent(&mut self) -> bool {
        poll_fn(|context| self.pipe.poll_fill(context)).now_or_never().is_none()
    }
}

/// Logs a refused login as the PostgreSQL port does, and returns its answer.
pub(super) fn refusal(error: SqlError) -> HttpError {
    tracing::info!(sqlstate = error.code, message = error.message, "connection refused");
    HttpError::from(error)
}

/// The sessions that wait for a request, oldest first.
pub(super) struct SpareSessions {
    most: usize,
    waiting: Mutex<Vec<Spare>>,
}

struct Spare {
    identity: Identity,
    session: HttpSession,
    since: Instant,
}

impl SpareSessions {
    /// Spare sessions take at most a quarter of the places, and leave the rest to clients that are there.
    pub(super) fn new(connections_max: usize) -> SpareSessions {
        SpareSessions { most: connections_max / 4, waiting: Mutex::new(vec![]) }
    }

    /// Takes the newest spare session with this identity, so that those which are not needed expire.
    pub(super) fn take(&self, identity: &Identity) -> Option<HttpSession> {
        loop {
            let mut session = {
                let mut waiting = self.waiting.lock();
                let place = waiting.iter().rposition(|spare| spare.identity == *identity)?;
                waiting.remove(place).session
            };
            if session.is_silent() {
                return Some(session);
            }
        }
    }

    /// Keeps a session for the next request, or returns it to be closed.
    pub(super) fn keep(&self, identity: Identity, mut session: HttpSession) -> Option<HttpSession> {
        if session.is_in_transaction() || session.is_spoiled || !session.pipe.input.is_empty() {
            return Some(session);
        }
        // The buffer has grown to the size of the longest row.
        session.pipe.input = BytesMut::new();
        let mut waiting = self.waiting.lock();
        if waiting.len() >= self.most {
            return Some(session);
        }
        waiting.push(Spare { identity, session, since: clock::now() });
        None
    }

    pub(super) fn take_expired(&self, now: Instant) -> Vec<HttpSession> {
        self.waiting.lock().extract_if(.., |spare| now - spare.since >= SPARE_FOR).map(|spare| spare.session).collect()
    }
}
