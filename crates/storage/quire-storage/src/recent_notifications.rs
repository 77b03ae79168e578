//! A buffer of recent NOTIFY messages, for listeners that lost their connection to the leader for a while.

use std::collections::VecDeque;
use std::sync::Arc;

use quire_types::{Lsn, Notification};

/// The capacity of the notification buffer: some hundred thousand of the usual size, which covers the seconds that an election takes. A
/// listener that is away for longer misses some.
const REMEMBERED_BYTES_MAX: usize = 32 << 20;

/// The NOTIFY messages of one commit.
#[derive(Debug)]
pub(crate) struct CommitNotifications {
    pub(crate) lsn: Lsn,
    pub(crate) notifications: Vec<Notification>,
}

/// A node's in-memory buffer of recent notifications. All nodes have one, since all apply the same commits.
#[derive(Default)]
pub(crate) struct NotificationBuffer {
    /// The LSN after which the buffer has every notification.
    after: Lsn,
    commits: VecDeque<Arc<CommitNotifications>>,
    bytes: usize,
}

impl NotificationBuffer {
    /// Creates an empty buffer for a node that loaded its state at `lsn` without applying the earlier entries.
    pub(crate) fn beginning_at(lsn: Lsn) -> NotificationBuffer {
        NotificationBuffer { after: lsn, ..NotificationBuffer::default() }
    }

    pub(crate) fn add(&mut self, told: CommitNotifications) {
        self.bytes += bytes(&told);
        self.commits.push_back(Arc::new(told));
        while self.bytes > REMEMBERED_BYTES_MAX {
            let Some(forgotten) = self.commits.pop_front() else { break };
            self.bytes -= bytes(&forgotten);
            self.after = forgotten.lsn;
        }
    }

    /// Returns the notifications committed after `lsn`, in order; `None` if some may have been evicted.
    pub(crate) fn since(&self, lsn: Lsn) -> Option<Vec<Arc<CommitNotifications>>> {
        let from = self.commits.partition_point(|told| told.lsn <= lsn);
        (lsn >= self.after).then(|| self.commits.range(from..).cloned().collect())
    }
}

fn bytes(told: &CommitNotifications) -> usize {
    told.notifications.iter().map(Notification::bytes).sum()
}

#[cfg(test)]
mod tests {
    use quire_types::DatabaseId;

    use super::*;

    fn told(lsn: u64, payload: usize) -> CommitNotifications {
        CommitNotifications {
            lsn: Lsn(lsn),
            notifications: vec![Notification { database: DatabaseId(0), channel: "c".into(), payload: "x".repeat(payload), pid: 1 }],
        }
    }

    fn heard(notified: &NotificationBuffer, after: u64) -> Option<Vec<u64>> {
        Some(notified.since(Lsn(after))?.iter().map(|told| told.lsn.0).collect())
    }

    #[test]
    fn who_was_away_hears_the_rest_or_that_some_is_missing() {
        let mut notified = NotificationBuffer::beginning_at(Lsn(10));
        assert_eq!(heard(&notified, 10), Some(vec![]));
        notified.add(told(12, 1));
        notified.add(told(15, 1));
        assert_eq!(heard(&notified, 10), Some(vec![12, 15]));
        assert_eq!(heard(&notified, 12), Some(vec![15]));
        assert_eq!(heard(&notified, 20), Some(vec![]));
        assert_eq!(heard(&notified, 9), None);
        notified.add(told(16, REMEMBERED_BYTES_MAX - 1000));
        assert_eq!(heard(&notified, 10), Some(vec![12, 15, 16]));
        notified.add(told(17, 1000));
        assert_eq!(heard(&notified, 16), Some(vec![17]));
        assert_eq!(heard(&notified, 15), None);
    }
}
