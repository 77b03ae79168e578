//! `POST /sql`: logs the client in, and runs one statement or a batch of them.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use quire_error::sqlstate;
use quire_kit::{clock, task};
use quire_sql::{Login, SqlError};

use super::Port;
use super::answer::{Answer, HttpError, bad_request};
use super::budget::Budget;
use super::request::{self, Credentials, Query, Work};
use super::sessions::{HttpSession, Identity, refusal};
use crate::hba::Caller;
use crate::serve::ServerState;
use crate::stream::WebClient;

/// The size limit of a request's body, which is held whole.
const BODY_BYTES_MAX: usize = 16 << 20;
/// The time within which a body must arrive. Its session takes a place meanwhile.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of a body beyond which its parsing would hold up the thread's other connections.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Answers a request with the JSON of its results. Dropping the future cancels the statement.
pub(super) async fn post(port: &Port, client: &WebClient, headers: &HeaderMap, body: &mut Incoming) -> Result<Bytes, HttpError> {
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large());
    }
    request::check_headers(headers)?;
    let begin = request::begin_statement(headers)?;
    let credentials = request::credentials(headers)?;
    let login = log_in(&port.shared, client, &credentials).await.map_err(refusal)?;
    client.logged_in.trigger();
    // The session comes before the body, so that the connection limit bounds the memory of bodies.
    let identity = Identity::of(&port.shared.engine, &login, &credentials, client);
    let spare = identity.as_ref().and_then(|identity| port.spares.take(identity));
    let mut session = match spare {
        Some(session) => session,
        None => Box::pin(HttpSession::open(port, client, login, credentials, identity.is_some())).await?,
    };
    let outcome = serve(&mut session, &port.answers, begin, body).await;
    let unwanted = match identity {
        Some(identity) => port.spares.keep(identity, session),
        None => Some(session),
    };
    if let Some(session) = unwanted {
        session.close().await;
    }
    outcome
}

async fn log_in(shared: &ServerState, client: &WebClient, credentials: &Credentials) -> Result<Login, SqlError> {
    let login = shared.engine.login_if_available(&credentials.user).await?;
    let caller = Caller {
        role: &credentials.user,
        groups: login.groups(),
        database: &credentials.database,
        from: client.from.ip().to_canonical(),
        to: client.to.ip().to_canonical(),
        is_encrypted: client.encryption.is_some(),
    };
    shared.access.admit_with_password(caller, &login, credentials.password.clone(), client.may_trust).await?;
    Ok(login)
}

async fn serve(session: &mut HttpSession, budget: &Budget, begin: String, body: &mut Incoming) -> Result<Bytes, HttpError> {
    let late = |_| HttpError::new(StatusCode::REQUEST_TIMEOUT, &bad_request("the body has not arrived in time"));
    let bytes = clock::timeout(BODY_TIMEOUT, read_body(body)).await.map_err(late)??;
    let work = match bytes.len() > INLINE_BYTES_MAX {
        true => task::blocking(move || request::read_work(&bytes)).await?,
        false => request::read_work(&bytes)?,
    };
    let mut answer = Answer::new(budget);
    match work {
        Work::One(query) => {
            session.run(&query, &mut answer).await?;
            if session.is_in_transaction() {
                let error =
                    SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, "the request has left a transaction open, which is rolled back");
                return Err(error.with_hint("Send the statements as one batch, or use a WebSocket.").into());
            }
        }
        // One statement after the other, so that COMMIT is not under way yet if the client leaves or the answer is too large.
        Work::Batch(queries) => {
            session.run(&Query { query: begin, params: vec![] }, &mut Answer::new(budget)).await?;
            answer.put(r#"{"results":["#)?;
            for query in queries {
                session.run(&query, &mut answer).await?;
            }
            answer.put("]}")?;
            session.run(&Query { query: "COMMIT".into(), params: vec![] }, &mut Answer::new(budget)).await?;
        }
    }
    Ok(answer.into_bytes())
}

async fn read_body(body: &mut Incoming) -> Result<Vec<u8>, HttpError> {
    let mut bytes: Vec<u8> = vec![];
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| bad_request(format!("invalid body: {error}")))?;
        let Some(data) = frame.data_ref() else { continue };
        if bytes.len() + data.len() > BODY_BYTES_MAX {
            return Err(too_large());
        }
        bytes.extend_from_slice(data);
    }
    Ok(bytes)
}

fn too_large() -> HttpError {
    let error = SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("the body is larger than {} MiB", BODY_BYTES_MAX >> 20));
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, &error.with_hint("Send several requests, or use a WebSocket."))
}
