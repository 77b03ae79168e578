//! Sessions and statements without a client, in which the node runs jobs, refreshes materialized views, builds indexes and keeps
//! its books.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, TryStreamExt};
use quire_error::{quoted, sqlstate};
use quire_kit::{clock, random, threads};
use quire_node::background_statement::BackgroundStatement;
use quire_node::cancel::Lifetime;
use quire_node::logged_text::LoggedText;
use quire_node::statement_events::Outcome;
use quire_node::statement_shape::Shape;
use quire_node::work::Work;
use quire_settings::options::{Login, SessionOptions};
use quire_syntax::source_text::SourceText;
use quire_types::{Catalog, DatabaseId, FIRST_ROLE, TEMPLATE_DATABASE, TableDef};

use crate::SqlError;
use crate::dml::response::Response;
use crate::planner::engine::Engine;
use crate::session::connection::Session;
use crate::session::transactions::transaction_block::ImplicitTransaction;

/// The least process id of a background session. Those of clients start below, at random.
const FIRST_PID: i32 = 3 << 29;
/// The longest piece of bookkeeping: an election, and the wait for the locks of a node that stands still.
const BOOKKEEPING_TIME_MAX: Duration = Duration::from_secs(30);

/// The settings of a bookkeeping session. It fires no triggers, because they would run as a superuser.
const SETTINGS: [(&str, &str); 8] = [
    ("search_path", "pg_catalog, pg_temp"),
    ("session_replication_role", "replica"),
    ("standard_conforming_strings", "on"),
    ("client_encoding", "UTF8"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("statement_timeout", "0"),
    // In a deadlock with a user's statement, the node is the first to give up.
    ("deadlock_timeout", "100ms"),
];

/// Opens a session as `role`, whether or not that role may log in. Other sessions can see and cancel it, but it is not counted as a client.
pub(crate) async fn background_session(engine: &Arc<Engine>, database: &str, role: &str, application: &str) -> Result<Session, SqlError> {
    let options = background_options(engine, database, role, application);
    if !options.login.as_ref().is_some_and(Login::is_known) {
        return Err(SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("role \"{role}\" does not exist")));
    }
    Box::pin(Session::open(engine.clone(), options)).await
}

/// Opens a hidden session of the bootstrap role, for the node's own bookkeeping.
pub(crate) async fn bookkeeping_session(engine: &Arc<Engine>, database: DatabaseId, application: &str) -> Result<Session, SqlError> {
    let catalog = engine.known_catalog();
    let role = catalog.access.roles.get(&FIRST_ROLE.0).ok_or_else(|| SqlError::internal("the bootstrap role is missing"))?;
    let mut options = background_options(engine, &catalog.database_name(database), &role.name, application);
    options.is_monitor = true;
    options.parameters.extend(SETTINGS.map(|(name, value)| (name.to_string(), value.to_string())));
    let session = Box::pin(Session::open(engine.clone(), options)).await?;
    if session.statement.cell.database() != database {
        return Err(SqlError::internal("the database has been renamed"));
    }
    Ok(session)
}

/// Runs a query string in a new bookkeeping session in `template1`, on the worker threads. A panic is an error, and so is a timeout, after
/// which the string may still have committed.
pub(crate) async fn run_bookkeeping(engine: &Arc<Engine>, application: &'static str, sql: String) -> Result<(), SqlError> {
    let engine = engine.clone();
    let work = async move {
        let mut session = Box::pin(bookkeeping_session(&engine, TEMPLATE_DATABASE.0, application)).await?;
        let ran = run_text(&mut session, &sql).await;
        session.close();
        ran.map(drop)
    };
    let work = AssertUnwindSafe(threads::spawn_on_workers("bookkeeping", work.boxed())).catch_unwind();
    let ended = clock::timeout(BOOKKEEPING_TIME_MAX, work).await.map_err(|_| SqlError::internal("the bookkeeping takes too long"))?;
    ended.map_err(|_| SqlError::internal("the bookkeeping has panicked"))?
}

/// Quotes serialized JSON for a statement of a bookkeeping session, whose strings are standard conforming.
pub(crate) fn json_literal(json: serde_json::Result<String>) -> String {
    format!("'{}'", json.expect("the node's records are plain data").replace('\'', "''"))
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

/// Starts a statement that the caller runs itself, shown as `command` and the table's name. It is under the session's timeouts, and does
/// not keep the group awake.
pub(crate) fn begin_maintenance(session: &mut Session, command: &str, table: &TableDef, catalog: &Catalog) -> BackgroundStatement {
    let schema = catalog.schemas.get(&table.schema).map(|schema| quoted(&schema.name)).unwrap_or_default();
    let text = SourceText::from(Arc::<str>::from(format!("{command} {schema}.{}", quoted(&table.name))));
    session.statement.cell.moments.begin_statement();
    session.listed.runs(&text, session.statement.cell.moments.statement(), false);
    session.shape = Some(Shape::of(&text));
    session.is_lightweight = true;
    session.statement.work.has_run = true;
    let lifetime = session.lifetime();
    begin(session, LoggedText::of_definitions(&text), lifetime)
}

fn begin(session: &Session, text: LoggedText, lifetime: Lifetime) -> BackgroundStatement {
    BackgroundStatement::new(session.listed.shared(), session.statement.engine.statement_events(), text, lifetime)
}

/// Counts, logs and traces a statement that has ended with a command tag or an error.
pub(crate) fn end_statement(session: &mut Session, mut statement: BackgroundStatement, tag: Result<&str, &SqlError>) {
    let outcome = tag.map(|tag| Outcome { tag: Some(tag), rows: 0 });
    let work = session.take_work(statement.seconds(), outcome.map(Outcome::all_rows));
    statement.report(work, outcome);
}

/// Runs a query string as the simple protocol does, discards its rows, and returns its last command tag. Statements compute on the thread
/// that polls this future. After the error of a terminated session, the session must be closed.
pub(crate) async fn run_text(session: &mut Session, sql: &str) -> Result<String, SqlError> {
    let ended = Box::pin(run_statements(session, sql)).await;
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

/// The session itself times each of these statements, so none gets a lifetime here.
async fn run_statements(session: &mut Session, sql: &str) -> Result<String, SqlError> {
    let text = LoggedText::new(sql);
    let parsing = begin(session, text.clone(), Lifetime::default());
    let statements = parsing.run(session.parse(sql.into())).await;
    parsing.report_failure(statements.as_ref().err());
    let statements = statements?;
    let are_several = statements.len() > 1;
    if are_several {
        session.begin_implicit(ImplicitTransaction::QueryString);
    }
    let mut ended = Ok(String::new());
    let count = statements.len();
    for (place, request) in session.requests(statements, sql.len()).into_iter().enumerate() {
        session.closing_ids.iter_mut().for_each(|ids| ids.is_due = place + 1 == count);
        let statement = begin(session, text.clone(), Lifetime::default());
        ended = statement.run(async { command_tag(session.execute(request).await?).await }.boxed()).await;
        end_statement(session, statement, ended.as_deref());
        if ended.is_err() {
            session.fail();
            break;
        }
    }
    if !are_several {
        return ended;
    }
    if ended.is_err() {
        let rolled_back = session.end_implicit().await;
        return ended.and_then(|tag| rolled_back.map(|()| tag));
    }
    let mut commit = begin(session, LoggedText::new("COMMIT"), Lifetime::default());
    let committed = commit.run(session.end_implicit()).await;
    commit.report(Work::default(), committed.as_ref().map(|()| Outcome { tag: Some("COMMIT"), rows: 0 }));
    committed.and(ended)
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
