//! The startup phase of a connection: TLS negotiation, cancel requests, the startup packet and authentication.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use pgwire::messages::startup::{Authentication, BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey, Startup};
use pgwire::messages::{PgWireBackendMessage as Out, PgWireFrontendMessage as In, ProtocolVersion};
use quire_error::sqlstate;
use quire_kit::clock;
use quire_sql::{Session, SessionOptions, SqlError, asks_for_replication};
use tokio::net::TcpStream;

use crate::connection::Connection;
use crate::connections_starting::{Stage, StartingConnection};
use crate::fields;
use crate::hba::Caller;
use crate::proxy::relay;
use crate::relayed::Hello;
use crate::serve::{CLOSE_TIMEOUT, ServerState, SessionPermit};
use crate::stream::Stream;
use crate::tls::TlsInfo;
use crate::wire::{Wire, WireError, protocol_violation};

/// The length of a cancel key in protocol 3.0. From 3.2 on, keys are longer.
const KEY_BYTES: usize = 4;
pub(crate) const LONG_KEY_BYTES: usize = 32;

const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;

/// The session options and connection permit of an authenticated client.
pub(crate) struct AdmittedClient {
    options: SessionOptions,
    place: SessionPermit,
    /// Whether the session says when it is as new, so that it can serve another request over HTTP.
    pub(crate) is_reusable: bool,
}

/// The user, database, address and pid of a connection, for logs.
#[derive(Clone, Debug)]
pub(crate) struct ClientInfo {
    pub(crate) user: String,
    pub(crate) database: String,
    pub(crate) peer: SocketAddr,
    pub(crate) pid: i32,
}

/// Serves a client connection from startup to its end. `arrival` numbers connections in the order of acceptance.
pub(crate) async fn serve_connection(shared: &Arc<ServerState>, stream: TcpStream, peer: SocketAddr, arrival: u64) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "cannot set TCP_NODELAY");
    }
    Box::pin(serve_stream(shared, Stream::Clear(stream), peer, arrival)).await;
}

/// Serves a socket or a tunnel from its startup packet to its end.
pub(crate) async fn serve_stream(shared: &Arc<ServerState>, stream: Stream, peer: SocketAddr, arrival: u64) {
    let mut wire = Wire::over(stream);
    let starting = shared.starting.enter(arrival, shared.options.connections_max);
    let opening = tokio::select! {
        opening = clock::timeout(shared.options.startup_timeout, open(shared, &mut wire, peer, &starting)) => opening,
        () = starting.displaced.triggered() => Ok(Err(WireError::Protocol(too_many_arrivals()))),
        () = shared.stop.drain.triggered() => Ok(Err(WireError::Protocol(shutting_down()))),
    };
    drop(starting);
    let opened = match opening {
        Ok(opened) => opened,
        Err(_) => Err(WireError::Protocol(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "no startup packet in time"))),
    };
    match opened {
        Ok(Some(admitted)) => Box::pin(serve_admitted(shared, wire, peer, admitted)).await,
        Ok(None) => wire.close().await,
        Err(error) => refuse(wire, error).await,
    }
}

/// Opens or relays the session of an authenticated client, and serves it to its end.
pub(crate) async fn serve_admitted(shared: &Arc<ServerState>, mut wire: Wire, peer: SocketAddr, admitted: AdmittedClient) {
    let AdmittedClient { options, place, is_reusable } = admitted;
    if let Some(proxy) = &shared.proxy {
        let Some(client) = wire.into_pipe() else { return };
        return Box::pin(relay::run(shared, proxy, client, Hello { is_reusable, ..Hello::of(shared, options) })).await;
    }
    let (pid, secret) = (options.backend_pid, options.cancel_secret.clone());
    let client_info = ClientInfo { user: options.user.clone(), database: options.database.clone(), peer, pid };
    let session = match open_session(shared, options).await {
        Ok(session) => session,
        Err(error) => return refuse(wire, error).await,
    };
    send_login_success(&mut wire, &session, pid, secret);
    let mut connection = Connection::new(shared.clone(), wire, session, client_info);
    if is_reusable {
        connection.allow_reuse();
    }
    let ended = connection.run().await;
    // The client's next request may come as soon as this connection is closed.
    drop(place);
    connection.end(ended).await;
}

pub(crate) async fn open_session(shared: &ServerState, options: SessionOptions) -> Result<Session, WireError> {
    let peer = options.peer.clone();
    let session = AssertUnwindSafe(quire_sql::open_session(&shared.engine, options)).catch_unwind().await.unwrap_or_else(|_| {
        tracing::error!(%peer, page = "docs/operating/statement-panic.md", "opening a session panicked");
        Err(SqlError::internal("the session could not be opened because of a bug; the server's log has more"))
    });
    session.map_err(WireError::Protocol)
}

/// Sends AuthenticationOk, the session's parameters and its cancel key. ReadyForQuery is left to the caller.
pub(crate) fn send_login_success(wire: &mut Wire, session: &Session, pid: i32, secret: Vec<u8>) {
    wire.send(Out::Authentication(Authentication::Ok));
    for (name, value) in session.parameters() {
        wire.send(Out::ParameterStatus(ParameterStatus::new(name, value)));
    }
    wire.send(Out::BackendKeyData(BackendKeyData::new(pid, SecretKey::Bytes(secret.into()))));
}

/// Sends a fatal error to the client if possible, and closes the connection.
pub(crate) async fn refuse(mut wire: Wire, error: WireError) {
    match error {
        WireError::Io(error) => tracing::debug!(%error, "connection lost"),
        WireError::Protocol(error) => {
            tracing::info!(sqlstate = error.code, message = error.message, "connection refused");
            wire.send(Out::ErrorResponse(fields::error(&error, "FATAL")));
            let told = clock::timeout(CLOSE_TIMEOUT, async {
                wire.flush().await?;
                wire.close().await;
                // A client that violated the protocol may still be sending.
                if error.code.starts_with(sqlstate::class::CONNECTION_EXCEPTION) { wire.discard().await } else { Ok(()) }
            });
            if !matches!(told.await, Ok(Ok(()))) {
                tracing::debug!("the client did not wait for the reason");
            }
            return;
        }
    }
    wire.close().await;
}

/// Builds the error 53300 for a starting connection that is evicted to make room for newer ones.
fn too_many_arrivals() -> SqlError {
    SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, "too many connections that have not sent a startup packet")
}

/// Builds the error 57P01 for a connection that is ended by a shutdown.
pub(crate) fn shutting_down() -> SqlError {
    SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection due to administrator command")
}

/// Builds the error 08006 for a replication stream whose server stops or is lost. A consumer may take 57P01 to mean that another one has
/// ended its session to take over the slot, and stop for good.
pub(crate) fn stream_interrupted(reason: &str) -> SqlError {
    SqlError::new(sqlstate::CONNECTION_FAILURE, format!("terminating replication because {reason}"))
}

async fn open(
    shared: &Arc<ServerState>,
    wire: &mut Wire,
    peer: SocketAddr,
    starting: &StartingConnection<'_>,
) -> Result<Option<AdmittedClient>, WireError> {
    // Read once, so that a certificate reload affects only later connections. A tunnel has the encryption of its HTTP connection.
    let tls = if wire.web_client().is_some() { None } else { shared.access.tls() };
    let mut encrypted: Option<TlsInfo> = None;
    if let Some(tls) = &tls
        && wire.begins_with_tls().await?
    {
        let client = wire.encrypt(tls).await?;
        if !client.names_protocol {
            return Err(protocol_violation("received direct SSL connection request without ALPN protocol negotiation extension"));
        }
        encrypted = Some(client);
    }
    loop {
        match (wire.peek_request_code().await?, &tls) {
            (None, _) => return Ok(None),
            (Some(SSL_REQUEST | GSS_REQUEST), _) if encrypted.is_some() => {
                return Err(protocol_violation("a request for encryption came on an encrypted connection"));
            }
            (Some(SSL_REQUEST), Some(tls)) => {
                wire.grant_encryption().await?;
                encrypted = Some(wire.encrypt(tls).await?);
            }
            (Some(SSL_REQUEST | GSS_REQUEST), _) => wire.refuse_encryption().await?,
            (Some(_), _) => break,
        }
    }
    match wire.read_startup().await? {
        Some(In::CancelRequest(cancel)) => {
            shared.cancel(cancel.pid, secret_bytes(&cancel.secret_key)).await;
            Ok(None)
        }
        Some(In::Startup(startup)) => {
            starting.moves_to(Stage::Served);
            start(shared, wire, peer, startup, encrypted.as_ref(), starting).await.map(Some)
        }
        Some(_) => Err(protocol_violation("expected a startup packet")),
        None => Ok(None),
    }
}

fn secret_bytes(secret: &SecretKey) -> Vec<u8> {
    match secret {
        SecretKey::I32(key) => key.to_be_bytes().to_vec(),
        SecretKey::Bytes(bytes) => bytes.to_vec(),
    }
}

/// Checks the startup parameter `replication`: `database` asks for logical replication, and true for physical replication.
fn check_replication(value: &str) -> Result<(), SqlError> {
    match value.to_ascii_lowercase().as_str() {
        _ if value == "database" => Ok(()),
        "off" | "false" | "no" | "0" => Ok(()),
        "on" | "true" | "yes" | "1" => Err(SqlError::unsupported("a physical replication connection")
            .with_hint("Use logical replication: connect with replication=database.")),
        _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid value for parameter \"replication\": \"{value}\""))
            .with_hint("Valid values are: \"false\", 0, \"true\", 1, \"database\".")),
    }
}

async fn start(
    shared: &Arc<ServerState>,
    wire: &mut Wire,
    peer: SocketAddr,
    startup: Startup,
    encrypted: Option<&TlsInfo>,
    starting: &StartingConnection<'_>,
) -> Result<AdmittedClient, WireError> {
    if startup.protocol_number_major != 3 {
        let message = format!(
            "unsupported frontend protocol {}.{}: server supports 3.0",
            startup.protocol_number_major, startup.protocol_number_minor
        );
        return Err(WireError::Protocol(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)));
    }
    // 3.1 was never in use: a client that offers it understands 3.0.
    let version = if startup.protocol_number_minor >= 2 { ProtocolVersion::PROTOCOL3_2 } else { ProtocolVersion::PROTOCOL3_0 };
    let unsupported_options: Vec<String> = startup.parameters.keys().filter(|k| k.starts_with("_pq_.")).cloned().collect();
    if version.version_number().1 != startup.protocol_number_minor || !unsupported_options.is_empty() {
        // The whole version number: Postgres sends it so, though its documentation says "minor".
        wire.send(Out::NegotiateProtocolVersion(NegotiateProtocolVersion::new(version.into(), unsupported_options)));
    }
    if let Some(value) = startup.parameters.get("replication") {
        check_replication(value).map_err(WireError::Protocol)?;
    }
    let Some(user) = startup.parameters.get("user").filter(|u| !u.is_empty()) else {
        return Err(WireError::Protocol(SqlError::new(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        )));
    };
    let database = startup.parameters.get("database").filter(|d| !d.is_empty()).unwrap_or(user);
    // A listener on [::] sees IPv4 addresses mapped into IPv6.
    let local = wire.local_address()?;
    let (from, to) = (peer.ip().to_canonical(), local.ip().to_canonical());
    let login = shared.engine.login_if_available(user).await.map_err(WireError::Protocol)?;
    let web_client = wire.web_client().cloned();
    let encryption = web_client.as_ref().map_or_else(|| encrypted.map(TlsInfo::shown), |client| client.encryption.clone());
    let caller = Caller { role: user, groups: login.groups(), database, from, to, is_encrypted: encryption.is_some() };
    match web_client {
        Some(client) => {
            // The driver sends its password without waiting to be asked, so it is read whatever the rules say.
            starting.moves_to(Stage::Asked);
            let password = ask_for_clear_password(wire).await?;
            shared.access.admit_with_password(caller, &login, password, client.may_trust).await.map_err(WireError::Protocol)?;
            client.logged_in.trigger();
        }
        None => shared.access.admit(wire, caller, &login, encrypted, starting).await?,
    }
    starting.moves_to(Stage::Served);
    let options = SessionOptions {
        login: Some(login),
        user: user.clone(),
        database: database.clone(),
        parameters: startup
            .parameters
            .iter()
            .filter(|(k, _)| *k != "user" && *k != "database")
            .map(|(k, v)| (k.clone(), v.clone()))
            .collect(),
        peer: peer.to_string(),
        local: Some(local),
        encryption,
        keepalive: wire.keepalive,
        ..shared.new_options(if version == ProtocolVersion::PROTOCOL3_2 { LONG_KEY_BYTES } else { KEY_BYTES })
    };
    take_place(shared, options)
}

async fn ask_for_clear_password(wire: &mut Wire) -> Result<String, WireError> {
    wire.send(Out::Authentication(Authentication::CleartextPassword));
    wire.flush().await?;
    wire.read_login().await?.password().map_err(WireError::Protocol)
}

/// Gives an authenticated client a place within the connection limit, and chooses its compute group.
pub(crate) fn take_place(shared: &Arc<ServerState>, mut options: SessionOptions) -> Result<AdmittedClient, WireError> {
    if shared.stop.drain.is_triggered() {
        return Err(WireError::Protocol(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, "the database system is shutting down")));
    }
    // A role that does not exist or may not log in gets its own error when the session is opened.
    let role = options.login.as_ref().and_then(|login| login.role.as_ref());
    if asks_for_replication(&options.parameters) && role.is_some_and(|role| role.logs_in && !role.superuser && !role.replicates) {
        let message = "must be superuser or replication role to start walsender";
        return Err(WireError::Protocol(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)));
    }
    // Taken only after authentication, so that rejected clients do not use up the limit.
    let place = shared.place(options.is_superuser())?;
    options.group = shared.group_of(&options).map_err(WireError::Protocol)?;
    Ok(AdmittedClient { options, place, is_reusable: false })
}
