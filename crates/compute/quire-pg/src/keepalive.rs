//! TCP keep-alive: applies `tcp_keepalives_idle` and the related settings to a client's socket.

use std::io;

use quire_sql::Keepalive;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// Enables TCP keep-alive and returns the operating system's default parameters.
pub(crate) fn begin(stream: &TcpStream) -> io::Result<Keepalive> {
    let socket = SockRef::from(stream);
    socket.set_keepalive(true)?;
    Ok(Keepalive {
        idle: socket.tcp_keepalive_time()?,
        interval: socket.tcp_keepalive_interval()?,
        count: socket.tcp_keepalive_retries()?,
        user_timeout: user_timeout(&socket)?,
    })
}

/// Applies the session's keep-alive settings to its socket.
pub(crate) fn apply(stream: &TcpStream, keepalive: &Keepalive) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let Keepalive { idle, interval, count, user_timeout } = *keepalive;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(idle).with_interval(interval).with_retries(count))?;
    set_user_timeout(&socket, user_timeout)
}

#[cfg(target_os = "linux")]
fn user_timeout(socket: &SockRef<'_>) -> io::Result<std::time::Duration> {
    Ok(socket.tcp_user_timeout()?.unwrap_or_default())
}

#[cfg(target_os = "linux")]
fn set_user_timeout(socket: &SockRef<'_>, timeout: std::time::Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(timeout).filter(|timeout| !timeout.is_zero()))
}

/// Returns zero, because only Linux has a TCP user timeout.
#[cfg(not(target_os = "linux"))]
fn user_timeout(_: &SockRef<'_>) -> io::Result<std::time::Duration> {
    Ok(std::time::Duration::ZERO)
}

#[cfg(not(target_os = "linux"))]
fn set_user_timeout(_: &SockRef<'_>, timeout: std::time::Duration) -> io::Result<()> {
    if timeout.is_zero() { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
}
