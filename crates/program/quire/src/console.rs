//! The web console on the HTTP port: its static files, and the API that they call.
//!
//! Every figure but the health and the events of storage comes from a SQL view, read with the privileges of the role that has logged in.
//! A browser proves its login by a token in a header, not by a cookie, so another site cannot make a call in its name.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use parking_lot::Mutex;
use quire_error::sqlstate::{self, class};
use quire_kit::clock::{self, Instant};
use quire_pg::{Access, Browser, ConsoleUser, Failure, Server};
pub(crate) use quire_pg::{header_text as text, is_local, is_same_origin};
use quire_sql::SqlError;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::console::events::EventLog;
use crate::http::Client;

mod events;
mod files;
mod health;

/// The idle time after which a console login expires.
const IDLE_MAX: Duration = Duration::from_secs(8 * 3600);
/// The most console logins of one role. A further login ends the least recently used one.
const LOGINS_MAX: usize = 64;
/// The most rows that the console's SQL editor shows of one result.
const ROWS_MAX: usize = 1000;

const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; frame-ancestors 'none'; \
         base-uri 'none'; form-action 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

const ACTIVITY: &str = "SELECT a.pid, a.usename, a.datname, a.application_name, a.client_addr, a.state, a.wait_event_type, a.wait_event, a.query, \
    greatest(extract(epoch FROM CASE WHEN a.state = 'active' THEN clock_timestamp() ELSE a.state_change END - a.query_start), 0) * 1000 AS query_ms, \
    extract(epoch FROM clock_timestamp() - a.xact_start) * 1000 AS transaction_ms, pg_blocking_pids(a.pid) AS blocked_by, \
    s.node, s.node_group, s.proxy, s.pinned_by FROM pg_stat_activity a LEFT JOIN quire_sessions s ON s.pid = a.pid ORDER BY a.pid";

const DATABASES: &str = "SELECT *, extract(epoch FROM expires_at - now()) * 1000 AS expires_in_ms FROM quire_databases ORDER BY datname";

const USAGE: &str = "SELECT datid, sum(statements) AS statements, sum(seconds) * 1000 AS statement_ms, sum(bytes_read) AS bytes_read, \
    sum(bytes_written) AS bytes_written FROM quire_usage WHERE hour > now() - interval '24 hours' GROUP BY datid";

/// The query for the newest events of each kind. The kinds are limited apart, and each table's small writes are one row, since a steady
/// load would displace all other events.
const HISTORY: &str = "WITH classified AS (SELECT h.*, CASE WHEN event = 'drop database' THEN 'database' \
    WHEN event IN ('drop', 'truncate') THEN 'drop' WHEN inserted >= 1000 OR deleted >= 1000 THEN 'large' \
    WHEN event = 'write' THEN 'small' ELSE 'definition' END AS kind FROM quire_history h), \
    folded AS (SELECT kind, event, datname, relid, schemaname, tablename, max(c.lsn) AS lsn, max(c.time) AS time, count(*) AS commits, \
    sum(inserted) AS inserted, sum(deleted) AS deleted FROM classified c \
    GROUP BY kind, event, datname, relid, schemaname, tablename, CASE WHEN kind = 'small' THEN 0 ELSE c.lsn END), \
    ranked AS (SELECT f.*, row_number() OVER (PARTITION BY kind ORDER BY lsn DESC) AS place, count(*) OVER (PARTITION BY kind) AS total \
    FROM folded f) SELECT * FROM ranked WHERE place <= 2000";

/// The query that has a row if the role may read the tables of pg_cron. They must belong to a superuser: another role could have put views
/// in their place, and so run its functions as the console's role.
const CRON: &str = "SELECT n.nspname FROM pg_namespace n JOIN pg_roles r ON r.oid = n.nspowner JOIN pg_class c ON c.relnamespace = n.oid \
    WHERE n.nspname = 'cron' AND r.rolsuper AND c.relowner = n.nspowner AND c.relname IN ('job', 'job_run_details') \
    AND has_schema_privilege(n.oid, 'USAGE') GROUP BY n.nspname HAVING count(*) = 2";

/// The query for all jobs, each with its last run.
const JOBS: &str = "SELECT j.jobid, coalesce(j.jobname, j.jobid::text) AS job, j.schedule, j.command, j.username, j.active, d.status, \
    d.start_time, extract(epoch FROM d.end_time - d.start_time) * 1000 AS run_ms FROM cron.job j \
    LEFT JOIN (SELECT jobid, max(runid) AS runid FROM cron.job_run_details GROUP BY jobid) l ON l.jobid = j.jobid \
    LEFT JOIN cron.job_run_details d ON d.runid = l.runid";

/// The query for the last failure of each job that has failed within a day.
const FAILED_JOBS: &str = "SELECT d.jobid, coalesce(j.jobname, d.jobid::text) AS job, d.username, f.failures, d.end_time, d.return_message \
    FROM (SELECT max(runid) AS runid, count(*) AS failures FROM cron.job_run_details \
    WHERE status = 'failed' AND end_time > now() - interval '1 day' GROUP BY jobid) f \
    JOIN cron.job_run_details d ON d.runid = f.runid LEFT JOIN cron.job j ON j.jobid = d.jobid";

/// The query for the materialized views. Those that refresh themselves are listed if the role has a privilege on them, and the others if
/// it may read them.
const MATERIALIZED_VIEWS: &str = "SELECT n.nspname || '.' || c.relname AS name, pg_get_userbyid(c.relowner) AS owner, c.relispopulated, \
    extract(epoch FROM q.refresh_every) * 1000 AS every_ms, extract(epoch FROM clock_timestamp() - q.fresh_as_of) * 1000 AS age_ms, \
    q.refresh_ms, q.way, q.last_error FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
    LEFT JOIN quire_materialized_views q ON q.relid = c.oid \
    WHERE c.relkind = 'm' AND (q.relid IS NOT NULL OR has_table_privilege(c.oid, 'SELECT'))";

struct Console {
    server: Server,
    access: Arc<Access>,
    /// The console's logins by token: the role's name, the authenticated client, and the time of last use.
    logins: Mutex<HashMap<String, (String, ConsoleUser, Instant)>>,
    events: OnceLock<Arc<Mutex<EventLog>>>,
}

/// The JSON body of a request to the console's API. Each endpoint uses some of the fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Call {
    user: String,
    password: String,
    database: String,
    name: String,
    /// The OID of a table, as a JSON number or a string: query results return all values as text.
    id: Value,
    pid: Value,
    sql: String,
}

/// Returns the HTTP routes of the console, below `/console`.
pub(crate) fn routes(server: Server, access: Arc<Access>) -> Router {
    Router::new()
        .route("/", get(|| async { Redirect::temporary("console/") }))
        .route("/console", get(|| async { Redirect::temporary("console/") }))
        .route("/console/", get(|| async { file("index.html") }))
        .route("/console/{name}", get(|Path(name): Path<String>| async move { file(&name) }))
        .route("/console/api/{name}", post(call))
        .with_state(Arc::new(Console { server, access, logins: Mutex::default(), events: OnceLock::new() }))
}

fn file(name: &str) -> Response {
    let Some((_, content)) = files::FILES.iter().find(|(known, _)| *known == name) else { return StatusCode::NOT_FOUND.into_response() };
    let kind = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    (HEADERS, [(header::CONTENT_TYPE, kind)], *content).into_response()
}

async fn call(
    State(console): State<Arc<Console>>,
    Path(name): Path<String>,
    ConnectInfo(Client(browser)): ConnectInfo<Client>,
    headers: HeaderMap,
    body: Result<Json<Call>, axum::extract::rejection::JsonRejection>,
) -> Response {
    let answer = match body {
        _ if !is_same_origin(&headers) => {
            Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "the console answers only its own pages").into())
        }
        Err(rejection) => Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, rejection.body_text()).into()),
        Ok(Json(call)) if name == "login" => console.log_in(call, browser, &headers).await,
        Ok(Json(call)) => console.answer(&name, call, browser, &headers).await,
    };
    let (status, body) = match answer {
        Ok(answer) => (StatusCode::OK, answer),
        Err(failure) => (status_of(&failure.code), json!({ "error": failure })),
    };
    (status, HEADERS, Json(body)).into_response()
}

pub(crate) fn status_of(sqlstate: &str) -> StatusCode {
    const SERVER_FAILURES: [&str; 7] = [
        class::CONNECTION_EXCEPTION,
        class::INSUFFICIENT_RESOURCES,
        class::PROGRAM_LIMIT_EXCEEDED,
        class::OBJECT_NOT_IN_PREREQUISITE_STATE,
        class::OPERATOR_INTERVENTION,
        class::SYSTEM_ERROR,
        class::INTERNAL_ERROR,
    ];
    match sqlstate {
        sqlstate::INVALID_AUTHORIZATION_SPECIFICATION | sqlstate::INVALID_PASSWORD => StatusCode::UNAUTHORIZED,
        sqlstate::INSUFFICIENT_PRIVILEGE => StatusCode::FORBIDDEN,
        sqlstate::TOO_MANY_CONNECTIONS => StatusCode::TOO_MANY_REQUESTS,
        sqlstate::PROTOCOL_VIOLATION => StatusCode::BAD_REQUEST,
        _ if sqlstate::is_in(sqlstate, &SERVER_FAILURES) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}

fn number(value: &Value) -> Result<u32, SqlError> {
    let number = value.as_str().map_or_else(|| value.as_u64().and_then(|number| number.try_into().ok()), |text| text.parse().ok());
    number.ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "an id is a whole number"))
}

fn view(name: &str, id: &Value) -> Result<String, SqlError> {
    Ok(match name {
        "nodes" => "SELECT * FROM quire_nodes ORDER BY kind, node_group, name".into(),
        "storage" => "SELECT * FROM quire_storage_nodes ORDER BY node_id".into(),
        "load" | "statements" | "profiles" | "tables" | "holds" | "slots" => format!("SELECT * FROM quire_{name}"),
        "activity" => ACTIVITY.into(),
        "group_sizes" => "SELECT l.at, l.node_group, l.nodes FROM quire_load l ORDER BY l.at".into(),
        "databases" => DATABASES.into(),
        "usage" => USAGE.into(),
        "history" => HISTORY.into(),
        "table_history" => {
            format!("SELECT *, count(*) OVER () AS total FROM quire_history WHERE relid = {} ORDER BY lsn DESC LIMIT 2000", number(id)?)
        }
        "cron" => CRON.into(),
        "jobs" => JOBS.into(),
        "failed_jobs" => FAILED_JOBS.into(),
        "materialized_views" => MATERIALIZED_VIEWS.into(),
        "columns" => format!(
            "SELECT attname AS name, format_type(atttypid, atttypmod) AS type, attnotnull AS not_null FROM pg_attribute \
             WHERE attrelid = {} AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
            number(id)?
        ),
        "constraints" => format!(
            "SELECT conname AS name, pg_get_constraintdef(oid) AS definition FROM pg_constraint WHERE conrelid = {} \
             ORDER BY contype <> 'p', conname",
            number(id)?
        ),
        "indexes" => format!(
            "SELECT c.relname AS name, pg_get_indexdef(i.indexrelid) AS definition FROM pg_index i \
             JOIN pg_class c ON c.oid = i.indexrelid WHERE i.indrelid = {} ORDER BY NOT i.indisprimary, c.relname",
            number(id)?
        ),
        _ => return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, "there is no such view")),
    })
}

impl Console {
    async fn log_in(&self, call: Call, browser: Browser, headers: &HeaderMap) -> Result<Value, Failure> {
        if self.access.https().is_some() && !browser.is_encrypted && !browser.from.ip().to_canonical().is_loopback() {
            return Err(SqlError::new(
                sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
                "this node has a certificate: open the console with https://",
            )
            .into());
        }
        let Call { user, password, database, .. } = call;
        let database = if database.is_empty() { user.clone() } else { database };
        let visitor = self.server.log_in(browser, [user.clone(), password, database.clone()], is_local(browser, headers)).await?;
        self.watch_storage();
        let token = format!("{:032x}{:032x}", quire_kit::random::u128(), quire_kit::random::u128());
        let mut logins = self.logins.lock();
        logins.retain(|_, (.., used)| clock::since(*used) < IDLE_MAX);
        let own = || logins.iter().filter(|(_, (role, ..))| *role == user);
        if let Some(oldest) =
            own().min_by_key(|(_, (.., used))| *used).filter(|_| own().count() >= LOGINS_MAX).map(|(token, _)| token.clone())
        {
            logins.remove(&oldest);
        }
        logins.insert(token.clone(), (user.clone(), visitor, clock::now()));
        Ok(json!({ "token": token, "user": user, "database": database }))
    }

    /// Returns the events of storage. The first login starts the watch, so a node whose console nobody uses asks storage for nothing.
    fn watch_storage(&self) -> &Mutex<EventLog> {
        self.events.get_or_init(|| EventLog::watching(self.server.clone())).as_ref()
    }

    fn visitor(&self, token: &str) -> Result<ConsoleUser, SqlError> {
        let mut logins = self.logins.lock();
        let login = logins.get_mut(token).filter(|(.., used)| clock::since(*used) < IDLE_MAX);
        let (_, visitor, used) = login.ok_or_else(|| SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "log in first"))?;
        *used = clock::now();
        Ok(visitor.clone())
    }

    async fn answer(&self, name: &str, call: Call, browser: Browser, headers: &HeaderMap) -> Result<Value, Failure> {
        let token = text(headers, "authorization").and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
        let visitor = self.visitor(token)?;
        let sql = match name {
            "logout" => {
                self.logins.lock().remove(token);
                return Ok(json!({}));
            }
            "sql" => {
                let began = clock::now();
                let mut outcome = json!(self.server.run(&visitor, browser, &call.sql, Some(ROWS_MAX)).await?);
                outcome["ms"] = json!(clock::since(began).as_secs_f64() * 1e3);
                return Ok(outcome);
            }
            "health" => {
                let (is_available, answers) = self.server.probe_storage(health::DEADLINE).await;
                return Ok(health::describe(is_available, &answers));
            }
            "events" => return Ok(self.watch_storage().lock().describe()),
            "view" => view(&call.name, &call.id)?,
            "cancel" => format!("SELECT pg_cancel_backend({})", number(&call.pid)?),
            "terminate" => format!("SELECT pg_terminate_backend({})", number(&call.pid)?),
            _ => return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, "there is no such call").into()),
        };
        let mut outcome = self.server.run(&visitor, browser, &sql, None).await?;
        outcome.error.map_or_else(|| Ok(json!(outcome.results.pop())), Err)
    }
}
