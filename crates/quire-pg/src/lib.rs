//! The Postgres wire: what a client says, turned into calls of a session, and what the session gives, turned into messages.
//!
//! Framing and messages are the `pgwire` crate's; the conversation is ours, because a session, its transaction, its portals and its
//! COPY live as long as the connection and are driven by one loop. Nothing here knows SQL.
//!
//! How data goes through it: `serve` accepts, `startup` greets, `access` decides who is let in (`hba` by whose rules, `scram` and `tls` by what
//! a client shows), `connection` reads a message, calls the session and writes the answer; `results` has `rows` encode batches a piece at a time, so
//! that a slow reader holds its query back. Connections are served on threads that nothing keeps for long; what a statement computes, its messages
//! included, is made on others (`quire_kit::threads`).
//!
//! In `quire proxy` a client that is let in goes to `proxy` instead, which relays its session to a compute node; there `relayed` takes it.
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
pub use proxy::{ProxyOptions, Scale, Scaling};

mod console_sessions;
pub use console_sessions::{Browser, Failure, Outcome, Visitor};

mod tokens;
pub use tokens::TOKEN_LIFETIME;

mod session_slot;
mod signal;

mod place;

mod extended;

mod copy;

mod wire;

mod stream;

mod encoding;
mod frame;

mod results;

mod rows;

mod params;

mod logged_text;

mod login_attempts;

mod fields;
