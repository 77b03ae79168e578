//! Notifications of NOTIFY.

use crate::DatabaseId;

/// What NOTIFY tells those who listen, once its transaction has committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    /// Its sessions are told, no others.
    pub database: DatabaseId,
    /// Whom it is for: those who listen on this channel.
    pub channel: String,
    /// The text that goes with it.
    pub payload: String,
    /// The process id of the session that it is from, as its client knows it.
    pub pid: i32,
}

impl Notification {
    /// What it brings into the log and into memory.
    pub fn bytes(&self) -> usize {
        self.channel.len() + self.payload.len() + size_of::<Notification>()
    }
}
