//! The server side of PostgreSQL's wire protocol: turns client messages into calls of a session, and the results into messages.
//!
//! The message types come from the `pgwire` crate. The message loop is ours, because a session, its transaction, its portals and its COPY
//! live as long as the connection and are driven by one loop. This crate does not parse SQL.
//!
//! `serve` accepts connections, `startup` handles the startup packet, and `access` authenticates the client (with the rules of `hba`, and
//! with `scram` and `tls`). `connection` reads a message, calls the session and writes the response. `results` and `rows` encode batches
//! one chunk at a time, so that a slow reader applies backpressure to its query. Connections are served on threads that are never blocked
//! for long; statements, including the encoding of their rows, run on other threads (`quire_kit::threads`).
//!
//! In `quire proxy`, an authenticated client goes to `proxy` instead, which relays its session to a compute node. There, `relayed` accepts
//! the session.
//!
//! `sql_http` is a second port, for SQL over HTTP and WebSocket. Its clients reach the same sessions through connections in memory.
#![forbid(unsafe_code)]

mod serve;
pub use serve::{PgOptions, Server, Stop};

mod access;
pub use access::{Access, AccessError, AccessOptions};

mod connections_starting;

mod startup;

mod hba;

mod scram;

mod tls;

mod watched_files;

mod keepalive;

mod connection;

mod relayed;

mod session_state;

mod proxy;
pub use proxy::{ProxyOptions, Scale, ScalingConfig};

mod console_sessions;
pub use console_sessions::{Browser, ConsoleUser, Failure, Outcome};

mod sql_http;
pub use sql_http::origin::{header_text, is_local, is_same_origin};

mod tokens;
pub use tokens::TOKEN_LIFETIME;

mod session_slot;
mod signal;

mod place;

mod extended;

mod copy;

mod replication;

mod wire;

mod stream;

mod encoding;
mod frame;

mod results;

mod rows;

mod params;

mod reporting;

mod login_attempts;
mod verified_passwords;

mod fields;
