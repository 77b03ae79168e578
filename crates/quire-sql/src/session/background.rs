//! Sessions without a client, in which the node runs jobs and refreshes materialized views.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use quire_error::sqlstate;
use quire_kit::random;
use quire_settings::options::{Login, SessionOptions};

use crate::SqlError;
use crate::dml::response::Response;
use crate::planner::engine::Engine;
use crate::session::connection::Session;
use crate::session::transactions::transaction_block::ImplicitTransaction;

/// The least process id of a background session. Those of clients start below, at random.
const FIRST_PID: i32 = 3 << 29;

/// Opens a session as `role`, whether or not that role may log in. Other sessions can see and cancel it, but it is not counted as a client.
pub(crate) async fn background_session(engine: &Arc<Engine>, database: &str, role: &str, application: &str) -> Result<Session, SqlError> {
    let options = background_options(engine, database, role, application);
    if !options.login.as_ref().is_some_and(Login::is_known) {
        return Err(SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("role \"{role}\" does not exist")));
    }
    Box::pin(Session::open(engine.clone(), options)).await
}

/// Returns the options of a new background session. The role is looked up in the newest catalog that the node knows.
pub(crate) fn background_options(engine: &Engine, database: &str, role: &str, application: &str) -> SessionOptions {
    SessionOptions {
        login: Some(Login::new(role, &engine.known_catalog().access)),
        user: role.to_string(),
        database: database.to_string(),
        parameters: vec![("application_name".into(), application.into())],
        backend_pid: new_pid(engine),
        cancel_secret: random::u128().to_be_bytes().to_vec(),
        group: engine.peers.own().group,
        is_background: true,
        ..engine.open_sessions.background.defaults.get().cloned().unwrap_or_default()
    }
}

/// Draws a process id that no session of the node has.
pub(crate) fn new_pid(engine: &Engine) -> i32 {
    let mut pids = std::iter::repeat_with(|| FIRST_PID + random::below(u64::from((i32::MAX - FIRST_PID).unsigned_abs())) as i32);
    pids.find(|pid| engine.open_sessions.find(*pid).is_none()).expect("the iterator never ends")
}

/// Runs a query string as the simple protocol does, discards its rows, and returns its last command tag. Statements compute on the thread
/// that polls this future. After the error of a terminated session, the session must be closed.
pub(crate) async fn run_text(session: &mut Session, sql: &str) -> Result<String, SqlError> {
    let is_to_end = session.is_to_end();
    let ended = tokio::select! {
        biased;
        error = is_to_end => Err(error),
        ended = Box::pin(run_statements(session, sql)) => ended,
    };
    if ended.is_err() {
        session.fail();
    }
    rest(session);
    ended
}

/// Shows a background session as idle, and drops what its last statement has left for a client.
pub(crate) fn rest(session: &mut Session) {
    session.take_notices();
    session.release_rows();
    session.listed.costs.lock().plan = None;
    // No client can be late, so the idle timeouts do not apply.
    session.silence();
}

async fn run_statements(session: &mut Session, sql: &str) -> Result<String, SqlError> {
    let statements = session.parse(sql.into()).await?;
    let are_several = statements.len() > 1;
    if are_several {
        session.begin_implicit(ImplicitTransaction::QueryString);
    }
    let mut ended = Ok(String::new());
    for request in session.requests(statements, sql.len()) {
        ended = match session.execute(request).await {
            Ok(response) => command_tag(response).await,
            Err(error) => Err(error),
        };
        if ended.is_err() {
            session.fail();
            break;
        }
    }
    let committed = if are_several { session.end_implicit().await } else { Ok(()) };
    ended.and_then(|tag| committed.map(|()| tag))
}

/// Reads a response to its end, and returns its command tag.
async fn command_tag(response: Response) -> Result<String, SqlError> {
    let counted = |command: &str, count: u64| if command == "INSERT" { format!("INSERT 0 {count}") } else { format!("{command} {count}") };
    match response {
        Response::Empty => Ok(String::new()),
        Response::Complete(tag) => Ok(tag),
        Response::Count(command, count) => Ok(counted(command, count)),
        Response::Values(values) => Ok(counted(values.tag, values.iter().len() as u64)),
        Response::Rows(rows) => {
            let (command, is_counted, mut count) = (rows.tag, rows.counted, 0);
            let mut sizes = rows.made_into(|batches| batches.map_ok(|batch| batch.num_rows() as u64).boxed());
            while let Some(size) = sizes.next().await {
                count += size?;
            }
            Ok(if is_counted { counted(command, count) } else { command.to_string() })
        }
        Response::CopyIn(_) | Response::CopyOut(_) => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY not supported")),
    }
}
