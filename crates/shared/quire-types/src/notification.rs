//! Notifications of NOTIFY.

use crate::DatabaseId;

/// A NOTIFY message, delivered to listeners after its transaction commits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    /// The database whose sessions receive the notification.
    pub database: DatabaseId,
    /// The channel that the notification is sent on.
    pub channel: String,
    pub payload: String,
    /// The process id of the notifying session, as its client knows it.
    pub pid: i32,
}

impl Notification {
    /// Returns the bytes that the notification takes in the log and in memory.
    pub fn bytes(&self) -> usize {
        self.channel.len() + self.payload.len() + size_of::<Notification>()
    }
}
