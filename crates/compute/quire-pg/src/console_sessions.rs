//! SQL for the web console. Logins follow the rules of the PostgreSQL port, and each query string runs in a session of its own.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, BufMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_client::NodeStatus;
use quire_error::sqlstate;
use quire_sql::{DEFAULT_GROUP, Login, SessionOptions, SqlError};
use serde::Serialize;

use crate::frame::HEADER_BYTES;
use crate::hba::Caller;
use crate::proxy::pipe::Pipe;
use crate::proxy::upstream::{OpenError, Upstream, error_message, field};
use crate::relayed::Hello;
use crate::serve::Server;
use crate::session_state::State;

/// The most bytes of result rows kept for one console query string, as [`text_bytes`] counts them. Further rows are discarded.
const ROW_BYTES_MAX: usize = 16 << 20;
/// The most bytes of column names and notices kept for one console query string.
const LABEL_BYTES_MAX: usize = 2 << 20;
/// The most bytes kept of one error or notice. A longer text is truncated.
const REPORT_BYTES_MAX: usize = 64 << 10;
/// The memory that a string takes in addition to its characters.
const TEXT_OVERHEAD_BYTES: usize = 32;
/// The most result sets, and the most notices, kept for one console query string.
const RESULTS_MAX: usize = 1000;

/// The addresses and encryption of a browser's connection to the console.
#[derive(Clone, Copy, Debug)]
pub struct Browser {
    /// The browser's address.
    pub from: SocketAddr,
    /// The server address that the browser connected to.
    pub to: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
}

/// A user who has logged in to the console.
#[derive(Clone)]
pub struct ConsoleUser {
    pub(crate) user: String,
    pub(crate) database: String,
    /// The role's id and password key at login. The login becomes invalid when either changes.
    pub(crate) credentials: (Option<u32>, Option<Vec<u8>>),
}

/// The results, notices and error of a console query string.
#[derive(Default, Serialize)]
pub struct Outcome {
    /// One result set for each statement that succeeded.
    pub results: Vec<ResultSet>,
    /// The notices that the statements raised, each prefixed with its severity.
    pub notices: Vec<String>,
    /// The error of the statement that failed, if any.
    pub error: Option<Failure>,
}

/// The columns, rows and command tag of one statement, as text.
#[derive(Default, Serialize)]
pub struct ResultSet {
    columns: Vec<String>,
    /// The result rows, with each value as text or `None` for NULL.
    pub rows: Vec<Vec<Option<String>>>,
    tag: String,
    /// Whether rows were omitted because of a size limit.
    is_cut: bool,
}

/// An SQL error as the console reports it: the fields of an ErrorResponse.
#[derive(Serialize)]
pub struct Failure {
    /// The error's SQLSTATE.
    pub code: String,
    /// The primary error message.
    pub message: String,
    detail: Option<String>,
    hint: Option<String>,
    position: Option<usize>,
}

impl Failure {
    fn of(message: &[u8]) -> Failure {
        let [code, text, detail, hint, position] = b"CMDHP".map(|kind| field(message, kind));
        let position = position.and_then(|position| position.parse().ok());
        Failure { code: code.unwrap_or_default(), message: text.unwrap_or_default(), detail, hint, position }
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Failure {
        Failure::of(&error_message(&error, "ERROR"))
    }
}

impl From<OpenError> for Failure {
    fn from(refusal: OpenError) -> Failure {
        Failure::of(&refusal.message)
    }
}

impl Server {
    pub(crate) fn credentials(&self, user: &str, login: &Login) -> (Option<u32>, Option<Vec<u8>>) {
        (login.role_id(), self.0.access.password_key(user, login))
    }

    /// Logs a console user in with a password. With `may_trust`, a role that needs no password on the PostgreSQL port needs none here
    /// either.
    pub fn log_in(
        &self,
        browser: Browser,
        [user, password, database]: [String; 3],
        may_trust: bool,
    ) -> BoxFuture<'_, Result<ConsoleUser, Failure>> {
        async move {
            let login = self.0.engine.login(&user).await?;
            let (from, to) = (browser.from.ip().to_canonical(), browser.to.ip().to_canonical());
            let caller = Caller { role: &user, groups: login.groups(), database: &database, from, to, is_encrypted: browser.is_encrypted };
            self.0.access.admit_with_password(caller, &login, password, may_trust).await?;
            let visitor = ConsoleUser { credentials: self.credentials(&user, &login), user, database };
            // The role may not exist, or may lack the CONNECT privilege.
            self.run(&visitor, browser, "", None).await.map(|_| visitor)
        }
        .boxed()
    }

    /// Returns whether storage gives a snapshot within `deadline`, and the status of each storage node that answers by then.
    pub fn probe_storage(&self, deadline: Duration) -> BoxFuture<'_, (bool, Vec<NodeStatus>)> {
        self.0.engine.probe_storage(deadline)
    }

    /// Runs a query string in a new session. With `rows_max`, it is the user's query: it runs on a compute node, and that many rows of each
    /// result are kept. Without, it is a monitoring query of the console, which a proxy runs itself. Dropping the future cancels the
    /// statement.
    pub fn run<'a>(
        &'a self,
        visitor: &'a ConsoleUser,
        browser: Browser,
        sql: &'a str,
        rows_max: Option<usize>,
    ) -> BoxFuture<'a, Result<Outcome, Failure>> {
        async move {
            if sql.contains('\0') {
                return Err(
                    SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00").into()
                );
            }
            let mut upstream = self.open(visitor, browser, rows_max.is_none()).await?;
            let lost = |error| {
                Failure::from(SqlError::new(
                    sqlstate::TRANSACTION_RESOLUTION_UNKNOWN,
                    format!("the compute node was lost while it ran the statement: {error}"),
                ))
            };
            if let Some(error) = read(&mut upstream.pipe, 0).await.map_err(lost)?.error {
                return Err(error);
            }
            let output = &mut upstream.pipe.output;
            output.put_u8(b'Q');
            output.put_u32(sql.len() as u32 + 5);
            output.put_slice(sql.as_bytes());
            output.put_u8(0);
            read(&mut upstream.pipe, rows_max.unwrap_or(usize::MAX)).await.map_err(lost)
        }
        .boxed()
    }

    async fn open(&self, visitor: &ConsoleUser, browser: Browser, is_monitor: bool) -> Result<Upstream, Failure> {
        let shared = &self.0;
        let login = shared.engine.login(&visitor.user).await?;
        if self.credentials(&visitor.user, &login) != visitor.credentials {
            return Err(SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "the role has changed since the login").into());
        }
        let mut parameters = vec![("application_name", "Quire console"), ("client_encoding", "UTF8")];
        if is_monitor {
            parameters.extend([("timezone", "UTC"), ("datestyle", "ISO"), ("search_path", "pg_catalog"), ("statement_timeout", "30s")]);
        }
        let mut options = SessionOptions {
            login: Some(login),
            user: visitor.user.clone(),
            database: visitor.database.clone(),
            parameters: parameters.into_iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            peer: browser.from.to_string(),
            is_monitor,
            ..shared.new_options(32)
        };
        options.group = match is_monitor {
            true if shared.proxy.is_some() => DEFAULT_GROUP.to_string(),
            true => shared.node.group.clone(),
            false => shared.group_of(&options)?,
        };
        let (hello, state) = (Hello::of(shared, options), State::default());
        let Some(proxy) = shared.proxy.as_ref().filter(|_| !is_monitor) else { return Ok(Upstream::here(shared, &hello, &state).await?) };
        proxy.check_group(&hello.group)?;
        Ok(proxy.wake(shared, &hello, &state).await??)
    }
}

/// Sends the buffered query to a console session, and collects its results up to ReadyForQuery.
async fn read(pipe: &mut Pipe, rows_max: usize) -> std::io::Result<Outcome> {
    let (mut outcome, mut result) = (Outcome::default(), ResultSet::default());
    let (mut row_room, mut label_room) = (ROW_BYTES_MAX, LABEL_BYTES_MAX);
    let invalid = || std::io::Error::from(std::io::ErrorKind::InvalidData);
    loop {
        pipe.drain().await?;
        let (kind, length) = match pipe.next_header().await {
            // The node closed the connection after a fatal error.
            Err(_) if outcome.error.is_some() => return Ok(outcome),
            header => header?,
        };
        let bytes_max = match kind {
            b'T' if length <= label_room => length,
            b'D' if length <= row_room && result.rows.len() < rows_max && !result.is_cut => length,
            b'T' | b'D' | b'd' => HEADER_BYTES,
            _ => REPORT_BYTES_MAX,
        };
        let message = pipe.message(bytes_max).await?;
        let (body, is_whole) = (&message[HEADER_BYTES..], message.len() == length);
        match kind {
            b'T' if is_whole => {
                result.columns = names(body).ok_or_else(invalid)?;
                label_room = label_room.saturating_sub(result.columns.iter().map(|name| text_bytes(name)).sum());
            }
            b'D' if is_whole => {
                let row = values(body).ok_or_else(invalid)?;
                let bytes: usize = row.iter().map(|value| text_bytes(value.as_deref().unwrap_or_default())).sum();
                match row_room.checked_sub(TEXT_OVERHEAD_BYTES + bytes) {
                    Some(room) => {
                        row_room = room;
                        result.rows.push(row);
                    }
                    None => result.is_cut = true,
                }
            }
            b'T' | b'D' | b'd' => result.is_cut = true,
            b'C' => {
                let done = ResultSet { tag: String::from_utf8_lossy(body).trim_end_matches('\0').into(), ..std::mem::take(&mut result) };
                outcome.results.extend((outcome.results.len() < RESULTS_MAX).then_some(done));
            }
            b'N' if outcome.notices.len() < RESULTS_MAX && message.len() <= label_room => {
                let notice = b"SM".map(|kind| field(&message, kind).unwrap_or_default()).join(": ");
                label_room = label_room.saturating_sub(text_bytes(&notice));
                outcome.notices.push(notice);
            }
            b'E' => outcome.error = Some(Failure::of(&message)),
            b'G' => pipe.output.put_slice(b"f\0\0\0\x1ethe console sends no data\0"),
            b'Z' if body == b"T" => {
                outcome.notices.push("WARNING: the open transaction is rolled back, because each run is a session of its own".into());
                return Ok(outcome);
            }
            b'Z' => return Ok(outcome),
            _ => {}
        }
    }
}

/// Returns the memory that a string takes in a console response. JSON escapes a control character with up to six bytes.
fn text_bytes(text: &str) -> usize {
    TEXT_OVERHEAD_BYTES + text.len() + 5 * text.bytes().filter(u8::is_ascii_control).count()
}

/// Extracts the column names from the body of a RowDescription.
fn names(mut body: &[u8]) -> Option<Vec<String>> {
    const BEHIND_NAME: usize = 19;
    let count = body.try_get_u16().ok()?;
    let name = |_| {
        let (name, rest) = body.split_at(body.iter().position(|byte| *byte == 0)?);
        body = rest.get(BEHIND_NAME..)?;
        Some(String::from_utf8_lossy(name).into_owned())
    };
    (0..count).map(name).collect()
}

/// Extracts the values from the body of a DataRow.
fn values(mut body: &[u8]) -> Option<Vec<Option<String>>> {
    let count = body.try_get_u16().ok()?;
    let value = |_| {
        let Ok(length) = usize::try_from(body.try_get_i32().ok()?) else { return Some(None) };
        Some(Some(String::from_utf8_lossy(body.split_off(..length)?).into_owned()))
    };
    (0..count).map(value).collect()
}
