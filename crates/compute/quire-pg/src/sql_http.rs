//! The port for SQL over HTTP and WebSocket, as Neon's serverless driver speaks it.
//!
//! `origin` refuses requests in clear and from other sites. `POST /sql` goes to `query`, which reads it with `request`, runs it in one of
//! the `sessions` and writes an `answer`. `GET /v2` goes to `websocket`. Both reach the code of the PostgreSQL port through a tunnel in
//! memory, and so have its limits, log and proxy. No header, URI or body is ever logged, because they hold passwords.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use quire_kit::{Shutdown, clock, task};
use quire_link::Duplex;
use quire_sql::{Encryption, Keepalive};
use tokio::net::{TcpListener, TcpStream};

use crate::console_sessions::Browser;
use crate::keepalive;
use crate::serve::ServerState;
use crate::signal::Signal;
use crate::stream::WebClient;
use crate::wire::TLS_HANDSHAKE;

mod answer;
mod budget;
pub(crate) mod origin;
mod query;
mod request;
mod sessions;
mod websocket;

use answer::{HttpError, bad_request};
use budget::Budget;
use sessions::SpareSessions;
use websocket::Upgrade;

/// How long a connection may wait for the head of its next request. Load balancers keep an idle one for a minute, and should close first.
const IDLE_MAX: Duration = Duration::from_secs(75);
/// How long a client may leave its answer unread, which holds memory meanwhile.
const UNREAD_MAX: Duration = Duration::from_secs(60);
/// The size limit of a request's head. Its connection string has at most 10,000 bytes.
const HEADER_BYTES_MAX: usize = 32 << 10;
/// How long the rest of a refused request is read, and how long its client may pause meanwhile.
const DISCARD_MAX: Duration = Duration::from_secs(10);
const DISCARD_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The open connections for each allowed session, beyond which a connection is closed after its answer. That bounds the idle ones.
const CONNECTIONS_PER_SESSION_MAX: usize = 4;
/// How often the spare sessions are checked for their age.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

/// The state that the connections of the port share.
struct Port {
    shared: Arc<ServerState>,
    spares: SpareSessions,
    /// The memory for answers that are not sent yet.
    answers: Budget,
    /// The memory for what WebSockets send before their login.
    strangers: Budget,
}

/// One HTTP connection.
struct HttpConnection {
    port: Arc<Port>,
    /// Its `may_trust` is false, because each request decides that.
    client: WebClient,
    /// Set by a request that makes the connection a WebSocket.
    upgrade: Mutex<Option<Upgrade>>,
}

/// Accepts connections until the server accepts no more clients. They go on in tasks of their own.
pub(crate) async fn accept(shared: Arc<ServerState>, listener: TcpListener) {
    let spares = SpareSessions::new(shared.options.connections_max);
    let port = Arc::new(Port { shared: shared.clone(), spares, answers: answer::budget(), strangers: websocket::budget() });
    task::spawn("spare sessions", close_expired_spares(Arc::downgrade(&port)));
    while let Some((socket, from, arrival)) = shared.next_client(&listener).await {
        let port = port.clone();
        shared.spawn(move |_| serve_connection(port, socket, from, arrival).boxed());
    }
}

async fn close_expired_spares(port: Weak<Port>) {
    loop {
        clock::sleep(SWEEP_INTERVAL).await;
        let Some(expired) = port.upgrade().map(|port| port.spares.take_expired(clock::now())) else { return };
        for session in expired {
            session.close().await;
        }
    }
}

async fn serve_connection(port: Arc<Port>, socket: TcpStream, from: SocketAddr, arrival: u64) {
    let logged_in = Shutdown::new();
    let served = tokio::select! {
        biased;
        served = serve_requests(port.clone(), socket, from, logged_in.clone()).boxed() => served,
        () = await_overstay(&port.shared, arrival, &logged_in) => return,
    };
    match served {
        Ok(Some(upgrade)) => websocket::serve(&port, upgrade, arrival).boxed().await,
        Ok(None) => {}
        Err(error) => tracing::debug!(%from, %error, "a connection for SQL over HTTP has failed"),
    }
}

/// Counts a connection as starting until its first login. Completes if it is displaced, takes too long or meets a drain before that.
async fn await_overstay(shared: &ServerState, arrival: u64, logged_in: &Shutdown) {
    let starting = shared.starting.enter(arrival, shared.options.connections_max);
    tokio::select! {
        biased;
        () = logged_in.triggered() => {}
        () = starting.displaced.triggered() => return,
        () = shared.stop.drain.triggered() => return,
        () = clock::sleep(shared.options.startup_timeout) => return,
    }
    drop(starting);
    std::future::pending().await
}

/// Answers a connection's requests until it ends or becomes a WebSocket.
async fn serve_requests(port: Arc<Port>, socket: TcpStream, from: SocketAddr, logged_in: Shutdown) -> io::Result<Option<Upgrade>> {
    socket.set_nodelay(true)?;
    let to = socket.local_addr()?;
    let limit_unread = |defaults: Keepalive| keepalive::apply(&socket, &Keepalive { user_timeout: UNREAD_MAX, ..defaults });
    if let Err(error) = keepalive::begin(&socket).and_then(limit_unread) {
        tracing::debug!(%error, "cannot set the timeouts of TCP");
    }
    let (stream, encryption) = shake_hands(&port.shared, socket).await?;
    let client = WebClient { from, to, encryption, may_trust: false, logged_in };
    let connection = Arc::new(HttpConnection { port, client, upgrade: Mutex::new(None) });
    speak_http(stream, connection.clone()).await.map_err(io::Error::other)?;
    Ok(connection.upgrade.lock().take())
}

/// Performs the TLS handshake, if the server has a certificate and the client begins one.
async fn shake_hands(shared: &ServerState, socket: TcpStream) -> io::Result<(Box<dyn Duplex>, Option<Encryption>)> {
    let mut first = [0];
    if let Some(tls) = shared.access.tls()
        && socket.peek(&mut first).await? == 1
        && first == [TLS_HANDSHAKE]
    {
        let (stream, encryption) = tls.accept_https(socket).await?;
        return Ok((stream, Some(encryption)));
    }
    let stream: Box<dyn Duplex> = Box::new(socket);
    Ok((stream, None))
}

/// Serves HTTP/1.1 on a stream. When the client closes it, hyper drops the request's future, which cancels the statement.
///
/// This is no `async fn`, because the compiler cannot prove that hyper's types are `Send` inside one.
fn speak_http(stream: Box<dyn Duplex>, connection: Arc<HttpConnection>) -> BoxFuture<'static, hyper::Result<()>> {
    let drain = connection.port.shared.stop.drain.clone();
    let mut drains = Signal::new(async move { drain.triggered().await });
    let service = service_fn(move |request: Request<Incoming>| respond(connection.clone(), request).map(Ok::<_, Infallible>).boxed());
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX).max_header_size(HEADER_BYTES_MAX).writev(true);
    let mut served = Box::pin(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
    let mut is_draining = false;
    std::future::poll_fn(move |context| {
        if !is_draining && drains.poll_unpin(context).is_ready() {
            is_draining = true;
            served.as_mut().graceful_shutdown();
        }
        served.as_mut().poll(context)
    })
    .boxed()
}

async fn respond(connection: Arc<HttpConnection>, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let (mut parts, mut body) = request.into_parts();
    let routed = route(&connection, &mut parts, &mut body).boxed().await;
    let mut response = match routed {
        Ok(response) => response,
        Err(error) => {
            let _late = clock::timeout(DISCARD_MAX, discard(&mut body)).await;
            json_response(error.status, error.json())
        }
    };
    let shared = &connection.port.shared;
    let is_crowded = shared.connections.load(Ordering::Relaxed) > CONNECTIONS_PER_SESSION_MAX * shared.options.connections_max;
    if is_crowded && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    let status = response.status().as_u16().to_string();
    metrics::counter!("quire_pg_http_requests_total", "status" => status).increment(1);
    response
}

async fn route(connection: &HttpConnection, parts: &mut Parts, body: &mut Incoming) -> Result<Response<Full<Bytes>>, HttpError> {
    let mut client = connection.client.clone();
    let browser = Browser { from: client.from, to: client.to, is_encrypted: client.encryption.is_some() };
    client.may_trust = origin::check(browser, &parts.headers)?;
    match parts.uri.path() {
        "/sql" if parts.method == Method::POST => {
            let json = query::post(&connection.port, &client, &parts.headers, body).boxed().await?;
            Ok(json_response(StatusCode::OK, json))
        }
        "/v2" if parts.method == Method::GET => {
            let response = websocket::accept(&parts.headers)?;
            let pending = parts.extensions.remove::<OnUpgrade>().ok_or_else(|| bad_request("a WebSocket needs HTTP/1.1"))?;
            *connection.upgrade.lock() = Some(Upgrade { pending, client });
            Ok(response)
        }
        path => {
            let status = if matches!(path, "/sql" | "/v2") { StatusCode::METHOD_NOT_ALLOWED } else { StatusCode::NOT_FOUND };
            Err(HttpError::new(status, &bad_request("this port answers only POST /sql and GET /v2")))
        }
    }
}

/// Reads and drops the rest of a refused request. A client that is still sending would otherwise see a reset instead of the answer.
async fn discard(body: &mut Incoming) {
    while let Ok(Some(Ok(_))) = clock::timeout(DISCARD_PAUSE_MAX, body.frame()).await {}
}

fn json_response(status: StatusCode, json: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(json));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
