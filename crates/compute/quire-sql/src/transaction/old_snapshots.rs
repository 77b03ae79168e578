//! Keeps old snapshots readable for as long as a transaction or cursor uses them.
//!
//! After a while, storage removes data that no new snapshot refers to, so a node that reads for longer must report its oldest snapshot.
//! This costs statements nothing: sessions record when their transaction began, and a snapshot taken later is not older than the LSN known
//! at that time.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quire_client::StorageClient;
use quire_kit::clock;
use quire_node::open_sessions::{self, OpenSessions, SessionActivity};
use quire_types::Lsn;

/// How often a node reports its oldest snapshot in use to storage. Storage honors a report for a minute, and retains all data for longer
/// than this interval.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Periodically asks storage to retain the oldest snapshot that the node's sessions use. Ends when the session list is dropped.
pub(crate) async fn keep_readable(client: StorageClient, sessions: Weak<OpenSessions>) {
    let mut known = LsnHistory::new();
    while let Some(sessions) = sessions.upgrade() {
        // The order matters: a transaction that begins after `now` sees at least this LSN.
        let lsn = client.known_view().map_or(Lsn(0), |view| view.lsn);
        let now = open_sessions::now();
        let (oldest, as_of) = oldest_readers(&sessions);
        drop(sessions);
        known.note(now, lsn, oldest.unwrap_or(now));
        let taken = oldest.filter(|since| now - since > REPORT_INTERVAL.as_micros() as i64).map(|since| known.at(since));
        if let Some(held) = taken.into_iter().chain(as_of).min() {
            client.hold_snapshots(held).await;
        }
        clock::sleep(REPORT_INTERVAL).await;
    }
}

/// Returns the time since which the oldest transaction has been reading, and the earliest LSN that a session reads by `quire.as_of` or
/// from which a materialized view will be refreshed.
fn oldest_readers(sessions: &Arc<OpenSessions>) -> (Option<i64>, Option<Lsn>) {
    let doing: Vec<SessionActivity> = sessions.all().iter().map(|session| session.doing()).collect();
    let of_views = sessions.freshness.lock().values().filter_map(|view| view.held).min().map(Lsn);
    (doing.iter().filter_map(SessionActivity::reads_since).min(), doing.iter().filter_map(|doing| doing.as_of).chain(of_views).min())
}

/// The history of the newest LSN that the node knew, by time in microseconds since 1970. Oldest first, never empty.
struct LsnHistory(VecDeque<(i64, Lsn)>);

impl LsnHistory {
    fn new() -> LsnHistory {
        LsnHistory(VecDeque::from([(i64::MIN, Lsn(0))]))
    }

    /// Records the LSN known at time `now`, and drops the entries that are only needed for times before `needed`.
    fn note(&mut self, now: i64, lsn: Lsn, needed: i64) {
        self.0.push_back((now, lsn));
        while self.0.get(1).is_some_and(|(at, _)| *at <= needed) {
            self.0.pop_front();
        }
    }

    /// Returns a lower bound on the newest LSN that this node had seen at the given time.
    fn at(&self, time: i64) -> Lsn {
        self.0.iter().rev().find(|(at, _)| *at <= time).map_or(Lsn(0), |(_, lsn)| *lsn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_not_older_than_what_was_known_before_it() {
        let mut known = LsnHistory::new();
        assert_eq!(known.at(5), Lsn(0), "nothing was known");
        known.note(10, Lsn(100), 10);
        known.note(20, Lsn(200), 12);
        known.note(30, Lsn(300), 12);
        assert_eq!([12, 20, 29, 31].map(|time| known.at(time)), [Lsn(100), Lsn(200), Lsn(200), Lsn(300)]);
        known.note(40, Lsn(400), 40);
        assert_eq!((known.0.len(), known.at(45)), (1, Lsn(400)));
    }
}
