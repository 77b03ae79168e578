//! `GET /v2`: a WebSocket whose binary messages carry PostgreSQL's protocol, cut anywhere. It leads to this server only, whatever its URL.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::future::Either;
use futures::stream::{SplitSink, SplitStream};
use futures::{FutureExt, SinkExt, StreamExt};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use quire_kit::clock;
use quire_sql::SqlError;
use ring::digest;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, ReadHalf, WriteHalf};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message, Utf8Bytes};

use super::Port;
use super::answer::bad_request;
use super::budget::{Budget, Share};
use super::origin::header_text;
use crate::serve::CLOSE_TIMEOUT;
use crate::signal::Signal;
use crate::startup;
use crate::stream::{HangUp, WebClient, tunnel};

/// The size limit of a client's message, which is held whole before the session sees its first byte.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The size limit of all that clients have sent before their logins. The driver's first message has its password and also its first query,
/// so it may be long. A client that has sent less than the unit does not count.
const STRANGERS_BYTES_MAX: usize = 256 << 20;
const UNIT_BYTES: usize = 64 << 10;
const _: () = assert!(MESSAGE_BYTES_MAX < STRANGERS_BYTES_MAX, "the first message may be as long as any other");
/// The most bytes that are read from the socket, or sent in one frame, at a time.
const CHUNK_BYTES: usize = 16 << 10;
/// The most bytes that wait for a client that does not read. Beyond one chunk they are answers to its pings.
const UNSENT_BYTES_MAX: usize = 4 * CHUNK_BYTES;
/// The length of a handshake's key: 16 bytes in base64.
const KEY_BYTES: usize = 24;

type Socket = WebSocketStream<Metered>;

/// A connection that becomes a WebSocket once the answer to its request is sent.
pub(super) struct Upgrade {
    pub(super) pending: OnUpgrade,
    pub(super) client: WebClient,
}

/// Creates the budget that the WebSockets of a port share until they have logged in.
pub(super) fn budget() -> Budget {
    Budget::new(STRANGERS_BYTES_MAX, UNIT_BYTES)
}

/// Checks the opening handshake of RFC 6455, and returns its answer. No subprotocol and no extension is offered.
pub(super) fn accept(headers: &HeaderMap) -> Result<Response<Full<Bytes>>, SqlError> {
    let lists = |name: &str, token: &str| {
        header_text(headers, name).is_some_and(|value| value.split(',').any(|item| item.trim().eq_ignore_ascii_case(token)))
    };
    let is_upgrade = lists("connection", "upgrade") && lists("upgrade", "websocket") && lists("sec-websocket-version", "13");
    let key = header_text(headers, "sec-websocket-key").unwrap_or_default();
    if !is_upgrade || key.len() != KEY_BYTES {
        return Err(bad_request("the request is not the handshake of a WebSocket of version 13"));
    }
    let hash = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, format!("{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11").as_bytes());
    let proof = HeaderValue::from_str(&BASE64_STANDARD.encode(hash)).expect("base64 is visible ASCII");
    let mut response = Response::new(Full::new(Bytes::new()));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    response.headers_mut().insert(header::SEC_WEBSOCKET_ACCEPT, proof);
    Ok(response)
}

/// Serves a WebSocket from its startup packet to its end.
pub(super) async fn serve(port: &Port, upgrade: Upgrade, arrival: u64) {
    let Upgrade { pending, client } = upgrade;
    let from = client.from;
    let io = match pending.await {
        Ok(upgraded) => TokioIo::new(upgraded),
        Err(error) => {
            tracing::debug!(%from, %error, "a connection has ended before it became a WebSocket");
            return;
        }
    };
    let logged_in = client.logged_in.clone();
    let logs_in = Signal::new(async move { logged_in.triggered().await });
    let metered = Metered { io, stranger: Some(Stranger { logs_in, bytes: 0, share: port.strangers.empty_share() }) };
    let config = WebSocketConfig::default()
        .read_buffer_size(CHUNK_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(UNSENT_BYTES_MAX)
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX));
    let socket = WebSocketStream::from_raw_socket(metered, Role::Server, Some(config)).await;
    let (stream, near, hang_up) = tunnel(client);
    let session = startup::serve_stream(&port.shared, stream, from, arrival).boxed();
    let first = futures::future::select(session, pump(socket, near, hang_up).boxed()).await;
    match first {
        Either::Left(((), pumping)) => {
            let _late = clock::timeout(CLOSE_TIMEOUT, pumping).await;
        }
        Either::Right(((), session)) => session.await,
    }
}

/// Passes bytes in both directions at once until either side ends, and then closes the other.
async fn pump(socket: Socket, near: DuplexStream, hang_up: HangUp) {
    let (mut to_client, mut from_client) = socket.split();
    let (from_session, to_session) = tokio::io::split(near);
    let passed = tokio::select! {
        received = receive(&mut from_client, to_session) => received,
        sent = send(from_session, &mut to_client) => sent.map(|()| CloseCode::Normal),
    };
    drop(hang_up);
    let code = passed.unwrap_or_else(|error| {
        // The error's text may quote a frame.
        let code = close_code(&error);
        tracing::debug!(?code, "a WebSocket has failed");
        code
    });
    let socket = from_client.reunite(to_client).expect("the halves are of one socket");
    if !matches!(clock::timeout(CLOSE_TIMEOUT, close(socket, code)).await, Ok(Ok(()))) {
        tracing::debug!("the client did not wait for the end of its WebSocket");
    }
}

/// Passes the client's messages to the session. Returns the code with which to close.
async fn receive(client: &mut SplitStream<Socket>, mut session: WriteHalf<DuplexStream>) -> Result<CloseCode, Error> {
    while let Some(message) = client.next().await {
        match message? {
            Message::Binary(bytes) => {
                // After the session's end the rest is dropped, while its last error is still on the way to the client.
                let _ended = session.write_all(&bytes).await;
            }
            Message::Text(_) => return Ok(CloseCode::Unsupported),
            Message::Close(_) => break,
            // The library answers a ping.
            Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {}
        }
    }
    Ok(CloseCode::Normal)
}

/// Passes the session's bytes to the client until the session ends.
async fn send(mut session: ReadHalf<DuplexStream>, client: &mut SplitSink<Socket, Message>) -> Result<(), Error> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let read = session.read(&mut buffer).await?;
        if read == 0 {
            return Ok(());
        }
        client.send(Message::Binary(Bytes::copy_from_slice(&buffer[..read]))).await?;
    }
}

fn close_code(error: &Error) -> CloseCode {
    match error {
        Error::Capacity(_) => CloseCode::Size,
        Error::Io(error) if error.kind() == io::ErrorKind::OutOfMemory => CloseCode::Again,
        _ => CloseCode::Protocol,
    }
}

/// Sends a Close frame, and drops what the client still sends. Closing with unread data would reset the connection and lose that frame.
async fn close(mut socket: Socket, code: CloseCode) -> Result<(), Error> {
    // This fails if the client has closed first. The library has then queued its own answer, which the flush sends.
    let _answered = socket.send(Message::Close(Some(CloseFrame { code, reason: Utf8Bytes::from_static("") }))).await;
    SinkExt::flush(&mut socket).await?;
    let mut stream = socket.into_inner().io;
    stream.shutdown().await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}

/// A client's stream, whose bytes count against the port's budget until the client has logged in.
struct Metered {
    io: TokioIo<Upgraded>,
    stranger: Option<Stranger>,
}

/// What a client has sent before its login. Complete messages count too, because their buffer stays.
struct Stranger {
    logs_in: Signal<()>,
    bytes: usize,
    share: Share,
}

impl AsyncRead for Metered {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.stranger.as_mut().is_some_and(|stranger| stranger.logs_in.poll_unpin(context).is_ready()) {
            this.stranger = None;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.io).poll_read(context, buffer))?;
        if let Some(stranger) = &mut this.stranger {
            stranger.bytes += buffer.filled().len() - before;
            if !stranger.share.grow_to(stranger.bytes) {
                return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().io).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderValue};

    use super::accept;

    #[test]
    fn the_handshake_of_the_rfc_is_answered_and_needs_all_its_headers() {
        let mut headers = HeaderMap::new();
        headers.insert("connection", HeaderValue::from_static("keep-alive, Upgrade"));
        headers.insert("upgrade", HeaderValue::from_static("WebSocket"));
        headers.insert("sec-websocket-version", HeaderValue::from_static("13"));
        headers.insert("sec-websocket-key", HeaderValue::from_static("dGhlIHNhbXBsZSBub25jZQ=="));
        let response = accept(&headers).expect("a sound handshake");
        assert_eq!(response.headers()["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        for name in headers.keys() {
            let mut fewer = headers.clone();
            fewer.remove(name);
            assert!(accept(&fewer).is_err(), "{name}");
        }
    }
}
