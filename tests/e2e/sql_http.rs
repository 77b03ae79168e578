//! The port for SQL over HTTP and WebSocket (`--sql-http`), byte by byte. `make clients` runs the real driver against it.

mod client;
mod lifecycle;
mod logins;
mod requests;
mod sessions;
mod websocket;

use std::net::SocketAddr;

use anyhow::{Context, Result};
use quire_tests::Process;
use serde_json::Value;

/// The value of `--sql-http` that lets the system choose a port, which [`port_of`] then finds.
const ANY_PORT: &str = "127.0.0.1:0";

/// Returns the address of the port for SQL over HTTP that a process has opened last.
fn port_of(process: &Process) -> Result<SocketAddr> {
    let event = last_event(process, "port for SQL over HTTP is open")?;
    Ok(event["address"].as_str().with_context(|| format!("no address in {event}"))?.parse()?)
}

/// Returns the last event of a process's log that contains this text.
fn last_event(process: &Process, text: &str) -> Result<Value> {
    let log = process.log()?;
    let line = log.lines().rfind(|line| line.contains(text)).with_context(|| format!("the log lacks {text:?}"))?;
    serde_json::from_str(line).with_context(|| line.to_string())
}
