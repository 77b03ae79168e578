//! The result of executing a statement.

use crate::base::cancel::Lifetime;
use crate::base::result::{CopyOut, Rows, ValueResult};

/// What executing a statement gives.
pub enum Response {
    /// Rows.
    Rows(Rows),
    /// Rows that are all there.
    Values(ValueResult),
    /// No rows: the command (`INSERT`, `UPDATE`), and how many rows it has changed.
    Count(&'static str, u64),
    /// No rows: the whole command tag (`CREATE TABLE`,  `BEGIN`).
    Complete(String),
    /// The client is to send data: COPY FROM STDIN.
    CopyIn(Box<crate::dml::copy_in::CopyIn>),
    /// The server sends data: COPY TO STDOUT.
    CopyOut(CopyOut),
    /// An empty query string.
    Empty,
}

impl Response {
    /// What the statement still gives ends with it.
    pub(crate) fn within(self, lifetime: Lifetime) -> Response {
        match self {
            Response::Rows(mut rows) => {
                rows.run.lifetime = Some(lifetime);
                Response::Rows(rows)
            }
            Response::CopyOut(mut copy) => {
                copy.stream = lifetime.give(copy.stream, false);
                Response::CopyOut(copy)
            }
            other => other,
        }
    }
}
