//! Keeps Raft's log within a number of entries and of bytes.
//!
//! An applied entry is needed only by followers that lack it. A follower that lacks a purged entry is sent a [snapshot](super::snapshot),
//! which costs far more than entries do, so the leader keeps a longer log while a follower that answers is catching up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use parking_lot::Mutex;
use quire_kit::{Shutdown, clock};

use super::{Group, Raft};

/// A limit on the Raft log's length, in entries and in bytes, whichever is reached first.
#[derive(Clone, Copy)]
struct Length {
    entries: usize,
    bytes: u64,
}

/// The length above which the Raft log is purged.
const PURGED_FROM: Length = Length { entries: 20_000, bytes: 128 << 20 };
/// The length of the Raft log after a purge: enough for a follower's restart at a thousand commits, or some megabytes, a second.
const KEPT: Length = Length { entries: 10_000, bytes: 64 << 20 };
/// The maximum length of the Raft log retained for a follower that is catching up: minutes of commits, enough for a large snapshot to
/// arrive. With less, the follower would need another snapshot right after installing one.
const KEPT_FOR_FOLLOWER: Length = Length { entries: 1_000_000, bytes: 2 << 30 };
/// The silence after which the Raft log is no longer retained for a follower.
const SILENCE_MAX: Duration = Duration::from_secs(10);
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The sizes of the entries in the log. The log store keeps them up to date.
#[derive(Default)]
pub(crate) struct EntrySizes {
    /// For each Raft log entry, its index and the total bytes appended to the log before it.
    starts: VecDeque<(u64, u64)>,
    /// The total bytes appended to the Raft log so far.
    end: u64,
}

impl EntrySizes {
    pub(super) fn push(&mut self, index: u64, bytes: usize) {
        self.truncate(index);
        self.starts.push_back((index, self.end));
        self.end += bytes as u64;
    }

    /// Removes the sizes of the entries from index `first` on.
    pub(super) fn truncate(&mut self, first: u64) {
        while let Some(&(index, start)) = self.starts.back()
            && index >= first
        {
            self.starts.pop_back();
            self.end = start;
        }
    }

    /// Removes the sizes of the entries up to and including index `last`.
    pub(super) fn purge(&mut self, last: u64) {
        let count = self.starts.partition_point(|(index, _)| *index <= last);
        self.starts.drain(..count);
    }

    fn bytes(&self) -> u64 {
        self.starts.front().map_or(0, |(_, start)| self.end - start)
    }

    /// Returns the index of the last entry that must be purged for the log to fit within `length`.
    fn last_beyond(&self, length: Length) -> Option<u64> {
        let by_bytes = self.starts.partition_point(|(_, start)| self.end - start > length.bytes);
        let count = by_bytes.max(self.starts.len().saturating_sub(length.entries));
        Some(self.starts[count.checked_sub(1)?].0)
    }

    /// Returns the index of the last entry to purge now. `needed` is the first entry that a responsive follower lacks.
    fn last_to_purge(&self, needed: Option<u64>) -> Option<u64> {
        self.last_beyond(PURGED_FROM)?;
        let last = self.last_beyond(KEPT)?;
        match needed {
            Some(needed) if needed <= last => needed.checked_sub(1).max(self.last_beyond(KEPT_FOR_FOLLOWER)),
            _ => Some(last),
        }
    }
}

/// Purges this node's log until `shutdown`, or until Raft has stopped.
pub(crate) async fn run(raft: Raft, sizes: Arc<Mutex<EntrySizes>>, shutdown: Shutdown) {
    let gauge = |name: &'static str| metrics::gauge!(name, "node" => raft.node_id().to_string());
    let (log_bytes, purged_index) = (gauge("quire_storage_log_bytes"), gauge("quire_storage_log_purged_index"));
    loop {
        purged_index.set(raft.metrics().borrow_watched().purged.map_or(0, |id| id.index) as f64);
        log_bytes.set(sizes.lock().bytes() as f64);
        if let Err(error) = purge(&raft, &sizes).await {
            tracing::debug!(%error, "the log is not purged any more");
            return;
        }
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(LOOK_INTERVAL) => {}
        }
    }
}

async fn purge(raft: &Raft, sizes: &Mutex<EntrySizes>) -> Result<(), Fatal<Group>> {
    let metrics = raft.metrics().borrow_watched().clone();
    let answers = |node: &u64| {
        let answered = metrics.heartbeat.as_ref().and_then(|heard| heard.get(node)?.as_ref());
        *node != metrics.id && answered.is_some_and(|at| clock::since(at.0) < SILENCE_MAX)
    };
    let followers = metrics.replication.iter().flatten().filter(|(node, _)| answers(node));
    let needed = followers.map(|(_, matched)| matched.map_or(0, |matched| matched.index + 1)).min();
    let last = sizes.lock().last_to_purge(needed).min(metrics.last_applied.map(|id| id.index));
    // Raft purges only what a snapshot covers. Making one is almost free, and the next check finds it.
    let covered = metrics.snapshot.map(|id| id.index);
    if covered < last {
        raft.trigger().snapshot().await?;
    }
    match last.min(covered) {
        Some(last) if metrics.purged.is_none_or(|purged| purged.index < last) => raft.trigger().purge_log(last).await,
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(entries: u64, bytes: usize) -> EntrySizes {
        let mut sizes = EntrySizes::default();
        (1..=entries).for_each(|index| sizes.push(index, bytes));
        sizes
    }

    #[test]
    fn the_log_is_purged_by_entries_and_by_bytes() {
        assert_eq!(log(20_000, 100).last_to_purge(None), None);
        assert_eq!(log(20_001, 100).last_to_purge(None), Some(10_001));
        assert_eq!(log(128, 1 << 20).last_to_purge(None), None);
        assert_eq!(log(129, 1 << 20).last_to_purge(None), Some(65));
    }

    #[test]
    fn a_follower_that_catches_up_is_waited_for_within_a_bound() {
        assert_eq!(log(200, 1 << 20).last_to_purge(Some(190)), Some(136));
        assert_eq!(log(200, 1 << 20).last_to_purge(Some(20)), Some(19));
        assert_eq!(log(200, 1 << 20).last_to_purge(Some(0)), None);
        assert_eq!(log(3000, 1 << 20).last_to_purge(Some(20)), Some(952));
    }

    #[test]
    fn entries_that_are_gone_do_not_count() {
        let mut sizes = log(10, 100);
        sizes.purge(3);
        sizes.truncate(9);
        assert_eq!(sizes.bytes(), 500);
        sizes.push(8, 1);
        assert_eq!(sizes.bytes(), 401);
    }
}
