//! The answer to a client that calls without TLS on a port that requires it.
//!
//! Such a client reads a TLS alert as a broken HTTP/2 frame, and reports that. So the node answers its calls with a gRPC error that says
//! what to do. The few frames are written here (RFC 9113) to keep a client without a certificate away from the real server.

use std::io;
use std::time::Duration;

use quire_kit::clock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const ADVICE: &str = "this storage node requires a certificate: give --node-ca, --node-cert and --node-key, or --config with a node's file";

/// The first bytes of an HTTP/2 client.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The maximum bytes read from a client without TLS: HTTP/2's initial data window, and as much again for its other frames.
const READ_BYTES_MAX: u64 = 128 << 10;
/// The time for which a client without TLS is answered. The time ends before the client gives up on its unanswered pings, after 4 s.
const ADVICE_TIME: Duration = Duration::from_secs(3);

/// The HTTP/2 frame type HEADERS. Other frame types and flags follow.
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM_AND_HEADERS: u8 = 0x1 | 0x4;

/// Whether the client begins with HTTP/2. A TLS handshake begins with another byte.
pub(crate) async fn is_unencrypted(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && first[0] == PREFACE[0])
}

/// Fails each call of the client with [`ADVICE`], until the client closes the connection or [`ADVICE_TIME`] has passed.
pub(crate) async fn refuse(stream: TcpStream) -> io::Result<()> {
    match clock::timeout(ADVICE_TIME, answer_calls(stream)).await {
        Ok(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Sends no GOAWAY frame: a client that reads one together with the answer may report the closed connection instead of the advice.
async fn answer_calls(mut stream: TcpStream) -> io::Result<()> {
    let (reader, mut writer) = stream.split();
    let mut reader = reader.take(READ_BYTES_MAX);
    let mut preface = [0; PREFACE.len()];
    reader.read_exact(&mut preface).await?;
    if preface != *PREFACE {
        return Ok(());
    }
    let unauthenticated = (tonic::Code::Unauthenticated as i32).to_string();
    let headers = [(":status", "200"), ("content-type", "application/grpc"), ("grpc-status", &unauthenticated), ("grpc-message", ADVICE)];
    // Each header is a literal with its name, outside of the compression table (RFC 7541, 6.2.2).
    let block: Vec<u8> = headers.iter().flat_map(|(name, value)| [vec![0], literal(name), literal(value)].concat()).collect();
    writer.write_all(&frame(SETTINGS, 0, 0, &[])).await?;
    loop {
        let length_and_type = reader.read_u32().await?;
        let (_flags, stream_id) = (reader.read_u8().await?, reader.read_u32().await?);
        if length_and_type as u8 == HEADERS {
            writer.write_all(&frame(HEADERS, END_STREAM_AND_HEADERS, stream_id, &block)).await?;
        }
        tokio::io::copy(&mut (&mut reader).take(u64::from(length_and_type >> 8)), &mut tokio::io::sink()).await?;
    }
}

fn frame(kind: u8, flags: u8, stream_id: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream_id.to_be_bytes(), payload].concat()
}

const _: () = assert!(ADVICE.len() < 127, "the length of a literal fits one byte");

fn literal(text: &str) -> Vec<u8> {
    [&[text.len() as u8], text.as_bytes()].concat()
}
