//! `GET /v2`: PostgreSQL's protocol in the frames of a WebSocket, and how bad frames end it.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use futures::future::select_all;
use quire_tests::{Quire, lines};
use tokio_postgres::Client;

use super::client::{ADMIN, BINARY, CLOSE, CONTINUATION, LAST, Login, PING, PONG, Socket, TEXT, frame, frame_head};
use super::{ANY_PORT, port_of};
use crate::raw::{execute, message, parse, query, sync};

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
const MESSAGE_BYTES_MAX: u64 = 64 << 20;

// The codes of a Close frame.
const NORMAL: u16 = 1000;
const PROTOCOL_ERROR: u16 = 1002;
const UNSUPPORTED_DATA: u16 = 1003;
const TOO_BIG: u16 = 1009;
const TRY_AGAIN_LATER: u16 = 1013;

#[tokio::test]
async fn a_websocket_carries_the_whole_protocol_and_bad_frames_close_it() -> Result<()> {
    let mut quire = Quire::builder().flag("--sql-http", ANY_PORT).start().await?;
    let port = port_of(quire.process())?;
    let admin = quire.connect().await?;
    admin.batch_execute("CREATE TABLE t (a int); CREATE ROLE app LOGIN PASSWORD 'right'; GRANT ALL ON t TO app").await?;
    check_beginnings(port).await.context("beginnings")?;
    check_wrong_password(port, &admin).await.context("a wrong password")?;
    check_conversation(port, &admin).await.context("a conversation")?;
    check_bad_frames(port).await.context("bad frames")?;
    check_budget(port).await.context("long messages before the login")?;
    Socket::open(port).await.context("after the bad frames and long messages")?;
    quire.stop().await
}

async fn check_beginnings(port: SocketAddr) -> Result<()> {
    let first = Login { user: "app", password: "right", ..ADMIN }.pipelined("SELECT current_user");
    let mut fragments = frame(BINARY, &[]);
    for byte in &first {
        fragments.extend(frame(CONTINUATION, &[*byte]));
        fragments.extend(frame(LAST | PONG, b"unasked"));
    }
    fragments.extend(frame(LAST | CONTINUATION, &[]));
    let messages: Vec<u8> = first.iter().flat_map(|byte| frame(LAST | BINARY, &[*byte])).collect();
    for (case, frames) in [("one frame", frame(LAST | BINARY, &first)), ("a fragment a byte", fragments), ("a message a byte", messages)] {
        let mut socket = Socket::dial(port, "/v2").await?;
        socket.http.write(&frames).await?;
        let outcome = socket.first_outcome().await.context(case)?;
        ensure!(outcome == "app", "{case}: {outcome:?}");
    }

    // The driver names the database's address for a relay. The port has to ignore it.
    let elsewhere = std::net::TcpListener::bind(ANY_PORT)?;
    elsewhere.set_nonblocking(true)?;
    let mut socket = Socket::dial(port, &format!("/v2?address={}", elsewhere.local_addr()?)).await?;
    socket.send(&SSL_REQUEST).await?;
    let answer = socket.frame().await?;
    ensure!(answer == (BINARY, b"N".to_vec()), "an SSLRequest gets {answer:?}");
    socket.send(&first).await?;
    let outcome = socket.first_outcome().await?;
    ensure!(outcome == "app", "after an SSLRequest: {outcome:?}");
    ensure!(elsewhere.accept().is_err(), "the server connects to the address in the path");
    Ok(())
}

async fn check_wrong_password(port: SocketAddr, admin: &Client) -> Result<()> {
    let mut socket = Socket::dial(port, "/v2").await?;
    socket.send(&Login { user: "app", password: "wrong", ..ADMIN }.pipelined("INSERT INTO t VALUES (1)")).await?;
    let outcome = socket.first_outcome().await?;
    ensure!(outcome == "28P01", "the login ends with {outcome:?}");
    socket.close_code().await?;
    ensure!(lines(admin, "SELECT a FROM t").await?.is_empty(), "the INSERT behind the password has run");
    Ok(())
}

async fn check_conversation(port: SocketAddr, admin: &Client) -> Result<()> {
    let mut socket = Socket::open(port).await?;
    socket.http.write(&frame(LAST | PING, b"there?")).await?;
    let answer = socket.frame().await?;
    ensure!(answer == (PONG, b"there?".to_vec()), "a ping gets {answer:?}");

    let long = "0123456789".repeat((5 << 20) / 10);
    let bind = message(b'B', &[b"\0\0\0\0\0\x01", &(long.len() as u32).to_be_bytes(), long.as_bytes(), b"\0\0"]);
    socket.ask(&[parse("", "SELECT $1::text"), bind, execute("", 0), sync()].concat(), &long).await?;

    socket.send(&query("COPY t FROM STDIN")).await?;
    socket.until(b'G').await.context("COPY FROM")?;
    socket.ask(&[message(b'd', &[b"1\n2\n"]), message(b'c', &[])].concat(), "").await?;
    socket.send(&query("COPY (SELECT a FROM t ORDER BY a) TO STDOUT")).await?;
    let copied: Vec<u8> = socket.until(b'Z').await?.into_iter().filter(|sent| sent.0 == b'd').flat_map(|sent| sent.1).collect();
    ensure!(copied == b"1\n2\n", "COPY TO gives {copied:?}");

    socket.ask(&query("LISTEN news"), "").await?;
    admin.batch_execute("NOTIFY news, 'extra'").await?;
    let heard = socket.until(b'A').await.context("NOTIFY")?;
    ensure!(heard.last().is_some_and(|sent| sent.1.ends_with(b"news\0extra\0")), "NOTIFY gives {heard:?}");

    // The session has no socket of its own. A warning about that would fail the check of the log.
    socket.ask(&query("SET tcp_keepalives_idle = 60"), "").await?;
    socket.send(&message(b'X', &[])).await?;
    let code = socket.close_code().await.context("Terminate")?;
    ensure!(code == NORMAL, "Terminate ends with the code {code}");
    Ok(())
}

async fn check_bad_frames(port: SocketAddr) -> Result<()> {
    for (case, frames, expected) in [
        ("the client's Close", frame(LAST | CLOSE, &NORMAL.to_be_bytes()), NORMAL),
        ("text", frame(LAST | TEXT, b"SELECT 1"), UNSUPPORTED_DATA),
        ("no mask", vec![LAST | BINARY, 1, b'S'], PROTOCOL_ERROR),
        ("a reserved bit", frame(LAST | 0x40 | BINARY, b"S"), PROTOCOL_ERROR),
        ("a reserved opcode", frame(LAST | 3, b""), PROTOCOL_ERROR),
        ("a continuation of nothing", frame(LAST | CONTINUATION, b"S"), PROTOCOL_ERROR),
        ("a message inside another", [frame(BINARY, b"S"), frame(LAST | BINARY, b"S")].concat(), PROTOCOL_ERROR),
        ("a fragment of a ping", frame(PING, b""), PROTOCOL_ERROR),
        ("a long ping", frame(LAST | PING, &[0; 126]), PROTOCOL_ERROR),
        ("half a code in a Close", frame(LAST | CLOSE, &[3]), PROTOCOL_ERROR),
        ("a byte over the limit", frame_head(LAST | BINARY, MESSAGE_BYTES_MAX + 1), TOO_BIG),
        ("2^62 bytes", frame_head(LAST | BINARY, 1 << 62), TOO_BIG),
    ] {
        for (when, mut socket) in [("before", Socket::dial(port, "/v2").await?), ("after", Socket::open(port).await?)] {
            socket.http.write(&frames).await?;
            let code = socket.close_code().await.with_context(|| format!("{case}, {when} the login"))?;
            ensure!(code == expected, "{case}, {when} the login: expected the code {expected}, got {code}");
        }
    }
    Ok(())
}

/// Sends 260 MiB of incomplete messages without a login. Such clients share 256 MiB.
async fn check_budget(port: SocketAddr) -> Result<()> {
    let part = vec![0; 52 << 20];
    let mut sockets = vec![];
    for _ in 0..5 {
        let mut socket = Socket::dial(port, "/v2").await?;
        socket.http.write(&frame_head(LAST | BINARY, MESSAGE_BYTES_MAX)).await?;
        socket.http.write(&part).await?;
        sockets.push(socket);
    }
    let code = select_all(sockets.iter_mut().map(|socket| Box::pin(socket.close_code()))).await.0?;
    ensure!(code == TRY_AGAIN_LATER, "the first to be closed gets the code {code}");
    Ok(())
}
