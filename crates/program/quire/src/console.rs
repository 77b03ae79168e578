//! The web console on the HTTP port: its static files, and the API that they call.
//!
//! Every figure but the health of storage comes from a SQL view, read with the privileges of the role that has logged in. A browser proves
//! its login by a token in a header, not by a cookie, so another site cannot make a call in its name.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, Path, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use parking_lot::Mutex;
use quire_error::sqlstate::{self, class};
use quire_kit::clock::{self, Instant};
use quire_pg::{Access, Browser, ConsoleUser, Failure, Server};
use quire_sql::SqlError;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::Client;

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

/// The query for the console's list of commits. Small writes sort last, since under a steady load they would displace all other events.
const HISTORY: &str = "SELECT * FROM quire_history ORDER BY event = 'write' AND deleted < 1000, lsn DESC LIMIT 500";

/// The query that has a row if the role may read the tables of pg_cron. They must belong to a superuser: another role could have put views
/// in their place, and so run its functions as the console's role.
const CRON: &str = "SELECT n.nspname FROM pg_namespace n JOIN pg_roles r ON r.oid = n.nspowner JOIN pg_class c ON c.relnamespace = n.oid \
    WHERE n.nspname = 'cron' AND r.rolsuper AND c.relowner = n.nspowner AND c.relname IN ('job', 'job_run_details') \
    AND has_schema_privilege(n.oid, 'USAGE') GROUP BY n.nspname HAVING count(*) = 2";

/// The query for the last failure of each job that has failed within a day.
const FAILED_JOBS: &str = "SELECT d.jobid, coalesce(j.jobname, d.jobid::text) AS job, d.username, f.failures, d.end_time, d.return_message \
    FROM (SELECT max(runid) AS runid, count(*) AS failures FROM cron.job_run_details \
    WHERE status = 'failed' AND end_time > now() - interval '1 day' GROUP BY jobid) f \
    JOIN cron.job_run_details d ON d.runid = f.runid LEFT JOIN cron.job j ON j.jobid = d.jobid";

const MATERIALIZED_VIEWS: &str = "SELECT schemaname || '.' || matviewname AS name, extract(epoch FROM refresh_every) * 1000 AS every_ms, \
    extract(epoch FROM clock_timestamp() - fresh_as_of) * 1000 AS age_ms, refresh_ms, last_error FROM quire_materialized_views";

struct Console {
    server: Server,
    access: Arc<Access>,
    /// The console's logins by token: the role's name, the authenticated client, and the time of last use.
    logins: Mutex<HashMap<String, (String, ConsoleUser, Instant)>>,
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
        .with_state(Arc::new(Console { server, access, logins: Mutex::default() }))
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

pub(crate) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Whether a request's `Origin` and `Sec-Fetch-Site` headers show no other site. Clients other than browsers send neither header, and pass.
pub(crate) fn is_same_origin(headers: &HeaderMap) -> bool {
    let is_host = |origin: &str| origin.split_once("://").is_some_and(|(_, host)| Some(host) == text(headers, "host"));
    text(headers, "origin").is_none_or(is_host) && text(headers, "sec-fetch-site").is_none_or(|site| site == "same-origin")
}

/// Whether the client is on this machine, has named the server by an IP address or `localhost`, and was not forwarded. Another site can
/// make its own name resolve to this machine, and a local web server can forward anybody's requests.
pub(crate) fn is_local(browser: Browser, headers: &HeaderMap) -> bool {
    let host = text(headers, "host").and_then(|host| host.parse::<Authority>().ok());
    let is_address = host.is_some_and(|host| host.host() == "localhost" || host.host().trim_matches(['[', ']']).parse::<IpAddr>().is_ok());
    let is_forwarded = ["forwarded", "x-forwarded-for", "x-real-ip"].into_iter().any(|name| headers.contains_key(name));
    browser.from.ip().to_canonical().is_loopback() && is_address && !is_forwarded
}

fn number(value: &Value) -> Result<u32, SqlError> {
    let number = value.as_str().map_or_else(|| value.as_u64().and_then(|number| number.try_into().ok()), |text| text.parse().ok());
    number.ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "an id is a whole number"))
}

fn view(name: &str, id: &Value) -> Result<String, SqlError> {
    Ok(match name {
        "nodes" => "SELECT * FROM quire_nodes ORDER BY kind, node_group, name".into(),
        "storage" => "SELECT * FROM quire_storage_nodes ORDER BY node_id".into(),
        "load" | "statements" | "profiles" | "tables" | "holds" | "databases" | "slots" => format!("SELECT * FROM quire_{name}"),
        "activity" => ACTIVITY.into(),
        "history" => HISTORY.into(),
        "cron" => CRON.into(),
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
            "view" => view(&call.name, &call.id)?,
            "cancel" => format!("SELECT pg_cancel_backend({})", number(&call.pid)?),
            "terminate" => format!("SELECT pg_terminate_backend({})", number(&call.pid)?),
            _ => return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, "there is no such call").into()),
        };
        let mut outcome = self.server.run(&visitor, browser, &sql, None).await?;
        outcome.error.map_or_else(|| Ok(json!(outcome.results.pop())), Err)
    }
}
