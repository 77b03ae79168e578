//! Collects what a node has counted, and exchanges it with the leader for the cluster's sums.

use std::time::Duration;

use quire_client::{ClientError, Peers};
use quire_kit::clock;
use quire_types::counters::{Subject, Sum};

use super::waiting_tables::TableCounts;
use super::{STATEMENTS, now_us};
use crate::cluster::ClusterRequest;
use crate::open_sessions::OpenSessions;

/// The longest exchange: enough for an election, and for the 2 s in which the new leader waits for the nodes' copies.
const DEADLINE: Duration = Duration::from_secs(6);
/// The pause before a leader that still waits for copies is asked again.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a node that stops tries to deliver its last counts: as long as it tries to leave the list of nodes.
const LAST_DEADLINE: Duration = Duration::from_secs(3);

impl OpenSessions {
    /// After each of the node's reports, delivers what it has counted and updates its copy of the sums, until the future is dropped. While
    /// no node counts anything, nothing is sent.
    pub async fn keep_sharing_statistics(&self) {
        let Some(peers) = &self.peers else { return };
        let mut reports = peers.watch();
        while reports.changed().await.is_ok() {
            Box::pin(self.share_if_due(peers)).await;
        }
    }

    /// Delivers the last counts of a node that stops.
    pub async fn leave_statistics(&self) {
        let Some(peers) = &self.peers else { return };
        if clock::timeout(LAST_DEADLINE, Box::pin(self.share_if_due(peers))).await.is_err() {
            tracing::info!("storage has not taken this node's last statistics");
        }
    }

    /// Delivers what this node has counted so far, and fetches the cluster's sums.
    pub async fn share_statistics(&self) -> Result<(), ClientError> {
        self.collect_counts();
        Box::pin(self.exchange(&[])).await
    }

    /// Brings the statistics up to date for the statement that began at `statement`, once: it may call a function for each table.
    pub async fn refresh_statistics(&self, statement: i64) -> Result<(), ClientError> {
        if self.statistics.books.lock().refreshed_for == statement {
            return Ok(());
        }
        let shared = self.share_statistics().await;
        self.statistics.books.lock().refreshed_for = statement;
        shared
    }

    /// Sets the counters of some subjects to zero, for the whole cluster.
    pub async fn reset_statistics(&self, subjects: Vec<Subject>) -> Result<(), ClientError> {
        // A node of an earlier version adds nothing to the sums, and a silent one adds at most its last half second.
        let unreached = |reason: String| tracing::debug!(reason, "a node keeps what it has counted before a reset");
        Box::pin(self.ask_all(&ClusterRequest::ForgetCounts(subjects.clone()), unreached)).await;
        Box::pin(self.exchange(&subjects)).await
    }

    /// Drops what this node has counted for some subjects and not yet delivered.
    pub(crate) fn forget_counts(&self, subjects: &[Subject]) {
        self.collect_counts();
        let mut books = self.statistics.books.lock();
        for subject in subjects {
            books.pending.retain(|other, _| !subject.covers(other));
            books.sent.retain(|other, _| !subject.covers(other));
            books.waiting.forget(subject);
        }
    }

    async fn share_if_due(&self, peers: &Peers) {
        let has_worked = self.collect_counts();
        // A table may be newer than the node's catalog: the node has just committed it, or has scanned it for another node.
        let has_waiting_tables = !self.statistics.books.lock().waiting.is_empty();
        if let Some(tables) = self.statistics.tables.get().filter(|_| has_worked && has_waiting_tables) {
            if let Err(error) = Box::pin(tables.client.snapshot()).await {
                tracing::debug!(%error, "the counts of new tables wait for a catalog");
            }
            self.collect_counts();
        }
        let is_due = {
            let books = self.statistics.books.lock();
            !books.pending.is_empty() || !books.sent.is_empty() || peers.announced_counters().is_some_and(|mark| mark != books.mark)
        };
        if is_due && let Err(error) = Box::pin(self.exchange(&[])).await {
            tracing::debug!(%error, "the leader has not taken this node's statistics");
        }
    }

    /// Moves the counts of sessions, scans and writes to those for the next batch. Returns whether there were any.
    fn collect_counts(&self) -> bool {
        self.all().iter().for_each(|session| session.counts.hand_in());
        let tables = self.statistics.tables.get();
        let view = tables.and_then(|tables| tables.client.known_view());
        let mut guard = self.statistics.books.lock();
        let books = &mut *guard;
        let mut has_worked = std::mem::take(&mut books.has_session_counts);
        let evictions = self.statements.take_evictions();
        if evictions > 0 {
            books.pending.entry(Subject::Server(STATEMENTS.into())).or_default().count(Sum::Evictions, evictions);
        }
        let now_us = now_us();
        for (table, usage) in tables.map(|tables| tables.columns.usage.take()).unwrap_or_default() {
            has_worked = true;
            books.waiting.add(table, TableCounts::of_usage(usage, now_us), now_us);
        }
        if let Some(view) = view {
            books.waiting.release(&view.catalog, &mut books.pending);
        }
        has_worked
    }

    /// Delivers the collected counts and then `resets`. With a leader of an earlier version, the counts stay on this node.
    async fn exchange(&self, resets: &[Subject]) -> Result<(), ClientError> {
        let keeps_sums = |peers: &Peers| peers.announced_counters().is_none_or(|mark| mark.epoch != 0);
        let Some(peers) = self.peers.as_deref().filter(|peers| keeps_sums(peers)) else {
            let mut books = self.statistics.books.lock();
            books.is_in_touch = false;
            resets.iter().for_each(|subject| books.copy.retain(|other, _| !subject.covers(other)));
            return Ok(());
        };
        let late = || ClientError::Unavailable { reason: format!("no answer about statistics within {} s", DEADLINE.as_secs()) };
        let delivered = clock::timeout(DEADLINE, Box::pin(self.deliver(peers, resets))).await.unwrap_or_else(|_| Err(late()));
        self.statistics.books.lock().is_in_touch = delivered.is_ok();
        delivered
    }

    /// Sends a batch that an earlier exchange has left, and then the pending counts as the next batch.
    async fn deliver(&self, peers: &Peers, resets: &[Subject]) -> Result<(), ClientError> {
        let _turn = self.statistics.turn.lock().await;
        let node = peers.own().id;
        let mut is_last_batch = false;
        let mut sends_copy = false;
        loop {
            let report = {
                let mut books = self.statistics.books.lock();
                if !is_last_batch && books.sent.is_empty() {
                    books.seal_batch();
                    is_last_batch = true;
                }
                let mut report = books.report(node);
                report.copy = sends_copy.then(|| books.copy.clone());
                report.resets = if is_last_batch { resets.to_vec() } else { vec![] };
                report
            };
            let answer = Box::pin(peers.count(report)).await?;
            sends_copy = answer.wants_copy;
            if sends_copy {
                continue;
            }
            let is_settling = answer.is_settling;
            self.statistics.books.lock().take_answer(node, answer);
            if is_settling {
                clock::sleep(PAUSE).await;
            } else if is_last_batch {
                return Ok(());
            }
        }
    }
}
