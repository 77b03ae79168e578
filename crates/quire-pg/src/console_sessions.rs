//! The console's way to SQL: it logs in by the rules of the Postgres port, and runs each query string in a session of its own.

use std::net::SocketAddr;

use bytes::{Buf, BufMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_sql::{DEFAULT_GROUP, Login, SessionOptions, SqlError};
use serde::Serialize;

use crate::frame::HEADER_BYTES;
use crate::hba::Caller;
use crate::proxy::pipe::Pipe;
use crate::proxy::upstream::{Refusal, Upstream, error_message, field};
use crate::relayed::Hello;
use crate::serve::Server;
use crate::session_state::State;

/// Of the rows of all results of a query string, as [`text_bytes`] counts them. Rows beyond it are left out unread.
const ROW_BYTES_MAX: usize = 16 << 20;
/// Of the names of all its columns, and of all its notices.
const LABEL_BYTES_MAX: usize = 2 << 20;
/// Of an error or a notice. A longer text is cut.
const REPORT_BYTES_MAX: usize = 64 << 10;
/// What a text takes in memory beside its characters.
const TEXT_OVERHEAD_BYTES: usize = 32;
/// Of the results of a query string, and of its notices.
const RESULTS_MAX: usize = 1000;

/// A browser's connection.
#[derive(Clone, Copy, Debug)]
pub struct Browser {
    /// Its address.
    pub from: SocketAddr,
    /// The address that it has connected to.
    pub to: SocketAddr,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
}

/// Somebody who has logged in to the console.
#[derive(Clone)]
pub struct Visitor {
    pub(crate) user: String,
    pub(crate) database: String,
    /// The login is void once the name means another role, or the role has another password.
    pub(crate) credentials: (Option<u32>, Option<Vec<u8>>),
}

/// What a query string gave.
#[derive(Default, Serialize)]
pub struct Outcome {
    /// Of each statement that has succeeded.
    pub results: Vec<ResultSet>,
    /// With their severities.
    pub notices: Vec<String>,
    /// Of the statement that has failed.
    pub error: Option<Failure>,
}

/// What a statement gave, in text.
#[derive(Default, Serialize)]
pub struct ResultSet {
    columns: Vec<String>,
    /// Its values.
    pub rows: Vec<Vec<Option<String>>>,
    tag: String,
    /// Rows are left out.
    is_cut: bool,
}

/// The fields of an error.
#[derive(Serialize)]
pub struct Failure {
    /// Its SQLSTATE.
    pub code: String,
    /// What has happened.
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

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::of(&refusal.message)
    }
}

impl Server {
    pub(crate) fn credentials(&self, user: &str, login: &Login) -> (Option<u32>, Option<Vec<u8>>) {
        (login.role_id(), self.0.access.password_key(user, login))
    }

    /// Checks a password. `may_trust`: a role that needs no password on the Postgres port needs none here either.
    pub fn log_in(
        &self,
        browser: Browser,
        [user, password, database]: [String; 3],
        may_trust: bool,
    ) -> BoxFuture<'_, Result<Visitor, Failure>> {
        async move {
            let login = self.0.engine.login(&user).await?;
            let (from, to) = (browser.from.ip().to_canonical(), browser.to.ip().to_canonical());
            let caller = Caller { role: &user, groups: login.groups(), database: &database, from, to, is_encrypted: browser.is_encrypted };
            self.0.access.admit_with_password(caller, &login, password, may_trust).await?;
            let visitor = Visitor { credentials: self.credentials(&user, &login), user, database };
            // The role may not exist, or may not connect to the database.
            self.run(&visitor, browser, "", None).await.map(|_| visitor)
        }
        .boxed()
    }

    /// Runs a query string. With `rows_max` it is the visitor's own: it runs on a compute node, and so many rows of each result are kept.
    /// Without, it is one of the console's, which a proxy runs by itself. To drop the future cancels the statement.
    pub fn run<'a>(
        &'a self,
        visitor: &'a Visitor,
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

    async fn open(&self, visitor: &Visitor, browser: Browser, is_monitor: bool) -> Result<Upstream, Failure> {
        let door = &self.0;
        let login = door.engine.login(&visitor.user).await?;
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
            ..door.new_options(32)
        };
        options.group = match is_monitor {
            true if door.proxy.is_some() => DEFAULT_GROUP.to_string(),
            true => door.node.group.clone(),
            false => door.group_of(&options)?,
        };
        let (hello, state) = (Hello::of(door, options), State::default());
        let Some(proxy) = door.proxy.as_ref().filter(|_| !is_monitor) else { return Ok(Upstream::here(door, &hello, &state).await?) };
        proxy.check_group(&hello.group)?;
        Ok(proxy.wake(door, &hello, &state).await??)
    }
}

/// Sends what waits, and reads up to ReadyForQuery.
async fn read(pipe: &mut Pipe, rows_max: usize) -> std::io::Result<Outcome> {
    let (mut outcome, mut result) = (Outcome::default(), ResultSet::default());
    let (mut row_room, mut label_room) = (ROW_BYTES_MAX, LABEL_BYTES_MAX);
    let invalid = || std::io::Error::from(std::io::ErrorKind::InvalidData);
    loop {
        pipe.drain().await?;
        let (kind, length) = match pipe.next_header().await {
            // The error was the node's last word.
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

/// The memory that a text of an answer takes. JSON spells a control character with up to six bytes.
fn text_bytes(text: &str) -> usize {
    TEXT_OVERHEAD_BYTES + text.len() + 5 * text.bytes().filter(u8::is_ascii_control).count()
}

/// The names in a RowDescription.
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

/// The values in a DataRow.
fn values(mut body: &[u8]) -> Option<Vec<Option<String>>> {
    let count = body.try_get_u16().ok()?;
    let value = |_| {
        let Ok(length) = usize::try_from(body.try_get_i32().ok()?) else { return Some(None) };
        Some(Some(String::from_utf8_lossy(body.split_off(..length)?).into_owned()))
    };
    (0..count).map(value).collect()
}
