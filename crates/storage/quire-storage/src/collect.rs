//! Garbage collection of objects that nothing references.
//!
//! There are two kinds. Segments that left the manifest (compacted, truncated, dropped) are deleted after a retention time, because older
//! snapshots read them. Orphans were uploaded and never committed, or left the manifest while this node was not watching; they are deleted
//! once they are older than any transaction may be. Only the leader deletes, after confirming its leadership and checking the manifest
//! again.
//!
//! Segments that other logs wrote or were restored with are spared until those logs have been forgotten for as long as an orphan is kept:
//! see `archive::timelines`. Ages are measured by the earlier of this node's clock and the store's.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock::{self, Instant};
use quire_kit::{Shutdown, task};
use quire_log::Level;
use quire_objects::{ObjectInfo, Objects};
use quire_types::{Lsn, SegmentMeta, View};
use tokio::sync::{Mutex, RwLock};

use crate::archive::ArchiveError;
use crate::archive::names::ArchiveKeys;
use crate::archive::past::HistoricalViews;
use crate::archive::timelines::{RemovalScope, Timelines};
use crate::archive::upload::ArchiveStatus;
use crate::raft::Duty;
use crate::replica::Replica;
use crate::retired::RetiredSegments;
use crate::{publish, slots};

/// The key prefix of segments in the object store.
const SEGMENTS: &str = "segments";
/// The maximum interval between sweeps for orphan objects. Listing a large bucket takes thousands of requests.
const SWEEP_MAX: Duration = Duration::from_secs(3600);
/// The maximum interval between checks for segments whose retention has expired.
const LOOK_MAX: Duration = Duration::from_secs(10);
/// The minimum interval between garbage collection checks and between orphan sweeps.
const LOOK_MIN: Duration = Duration::from_millis(100);

/// Retention times for data that current snapshots no longer need.
#[derive(Clone, Debug)]
pub struct KeepOptions {
    /// How long delta rows and segments that were replaced or dropped stay readable to older snapshots.
    pub retention: Duration,
    /// How far back a restore can go, if that is longer than `retention`.
    pub history: Duration,
    /// The age at which an object in no manifest counts as an orphan. No transaction may upload rows and then stay open for longer.
    pub orphan_age: Duration,
    /// The age of a replication slot's oldest needed point at which the slot is invalidated.
    pub slot_age: Duration,
}

impl Default for KeepOptions {
    fn default() -> Self {
        let day = Duration::from_secs(24 * 3600);
        KeepOptions { retention: Duration::from_secs(600), history: Duration::ZERO, orphan_age: day, slot_age: 7 * day }
    }
}

impl KeepOptions {
    /// Returns how long replaced or dropped segments, and the archive of their time, stay in the object store.
    pub(crate) fn objects(&self) -> Duration {
        self.retention.max(self.history)
    }
}

/// The garbage collector, which deletes unreferenced objects while its node is the leader.
pub(crate) struct Collector {
    replica: Arc<Replica>,
    objects: Objects,
    retired: Arc<RetiredSegments>,
    options: KeepOptions,
    /// A lock that commits of uploaded segments hold for reading, so that a segment is not deleted as an orphan while it is being
    /// committed.
    uploads: Arc<RwLock<()>>,
    /// The archive's progress. A restore may need segments that were replaced or dropped after that point.
    archived: Arc<ArchiveStatus>,
    past: Arc<HistoricalViews>,
    /// The object store's records of the other logs that share it.
    timelines: Mutex<Timelines>,
}

/// Deletes unreferenced objects from the object store until `shutdown`. Runs on every node, acts on the leader.
pub(crate) async fn run_collector(collector: Collector, shutdown: Shutdown) {
    let look = (collector.options.objects().min(collector.options.slot_age) / 4).clamp(LOOK_MIN, LOOK_MAX);
    let sweep = (collector.options.orphan_age / 4).clamp(LOOK_MIN, SWEEP_MAX);
    let mut swept: Option<Instant> = None;
    loop {
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(look) => {}
        }
        let round = async {
            collector.past.forget_unused();
            Box::pin(slots::invalidate_overdue(&collector.replica, collector.options.slot_age)).await;
            collector.remove_retired().await;
            // Sweep only when the retention of segments retired before this node started watching has expired. From level 5 on the state
            // has the whole history.
            let is_known = collector.replica.published().agreed().level() >= Level::FIFTH;
            let unseen = if is_known { collector.options.retention } else { collector.options.objects() };
            let watched = collector.retired.watched_for() >= unseen && collector.retired.watched_from() <= collector.archived();
            // A reader may need a segment that was retired unobserved.
            let watched = watched && !collector.retired.left_unseen_and_read();
            let is_due = watched && collector.replica.is_leader() && swept.is_none_or(|at| clock::since(at) >= sweep);
            if is_due && let Some(now) = collector.replica.store_clock.now_for_removal() {
                swept = Some(clock::now());
                if let Err(error) = Box::pin(collector.sweep(now)).await {
                    tracing::warn!(%error, "cannot look for orphans in the object store, trying again later");
                }
            }
        };
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = Box::pin(round) => {}
        }
    }
}

impl Collector {
    pub(crate) fn new(
        replica: Arc<Replica>,
        objects: Objects,
        retired: Arc<RetiredSegments>,
        options: KeepOptions,
        uploads: Arc<RwLock<()>>,
        archived: Arc<ArchiveStatus>,
        past: Arc<HistoricalViews>,
    ) -> Collector {
        Collector { replica, objects, retired, options, uploads, archived, past, timelines: Mutex::default() }
    }

    /// Deletes segments whose retention has expired. A follower only drops them from its list, since the leader deletes them.
    async fn remove_retired(&self) {
        // Only a leader learns the store's time, and only after its check of the store.
        let now = if self.replica.is_leader() { self.replica.store_clock.now_for_removal() } else { Some(clock::wall()) };
        let Some(now) = now else { return };
        let ahead = clock::wall().saturating_sub(now);
        let through = self.archived().min(slots::held_from(&self.replica.view()));
        if let Some(due) = self.retired.due(self.options.objects() + ahead, through) {
            if self.replica.published().agreed().level() < Level::FIFTH {
                self.retired.give_up(due.lsn);
            } else if self.replica.is_leader()
                && let Err(error) = self.replica.propose_horizon(due).await
            {
                tracing::debug!(%error, "cannot move the horizon yet");
            }
        }
        let due = self.retired.take_given_up();
        if due.is_empty() || !self.replica.is_leader() {
            return;
        }
        // A standby does not certify its primary's clones against its own horizon, so one may bring back a segment that is due here.
        let _nothing_replayed = if self.replica.duty() == Duty::Standby { Some(self.uploads.write().await) } else { None };
        let removal_scope = self.removal_scope(now).await.inspect_err(|error| tracing::info!(%error, "cannot remove segments yet")).ok();
        let removal_scope = match self.replica.linearize().await {
            Ok(()) => removal_scope,
            Err(_) => None,
        };
        // A clone of an earlier point can bring segments back. Take the view first: segments that it has lost by then are waiting again.
        let named = named(&self.replica.view());
        let mut due = due.into_iter().map(|retired| (retired.key.clone(), retired)).collect();
        self.retired.spare_waiting(&mut due);
        for retired in due.into_values() {
            let Some(removal_scope) = &removal_scope else {
                self.retired.put_back(retired);
                continue;
            };
            if !removal_scope.may_remove(&retired.key) || named.contains(&retired.key) {
                continue;
            }
            match self.objects.delete(&retired.key).await {
                Ok(()) => count("retired", retired.bytes),
                Err(error) => {
                    tracing::info!(key = retired.key, %error, "cannot remove a segment yet");
                    self.retired.put_back(retired);
                }
            }
        }
    }

    /// Returns the LSN up to which the log's archive is complete, so that restoring its newest point needs no segment that was replaced or
    /// dropped by then. Unlimited below feature level 3, which has no archive.
    fn archived(&self) -> Lsn {
        let level = self.replica.published().agreed().level();
        if level < Level::THIRD { Lsn(u64::MAX) } else { self.archived.progress().through }
    }

    /// Reads from the object store which segments this log may delete.
    async fn removal_scope(&self, now: Duration) -> Result<RemovalScope, ArchiveError> {
        let Some(log) = self.replica.published().log_name() else { return Ok(RemovalScope::default()) };
        let mut timelines = self.timelines.lock().await;
        timelines.read(&self.objects).await?;
        Ok(timelines.removal_scope(&log, now.saturating_sub(self.options.orphan_age)))
    }

    /// Removes the archives of logs that an operator has declared gone. Returns whether another live log has segments whose names look like
    /// those of the object store's original log.
    async fn sweep_archives(&self, now: Duration) -> Result<bool, ArchiveError> {
        let (log, gone_by) = (self.replica.published().log_name().unwrap_or_default(), now.saturating_sub(self.options.orphan_age));
        let logs = ArchiveKeys::logs(&self.objects).await?;
        let mut timelines = self.timelines.lock().await;
        timelines.read(&self.objects).await?;
        for gone in logs.keys().filter(|other| timelines.may_remove_archive(&log, other, gone_by)) {
            let mut found = self.objects.list(&publish::folder(gone)).await?;
            found.extend(self.objects.list(&format!("quire/{gone}")).await?);
            // Delete a checkpoint's `done` marker before its parts, and changes oldest first, so that a partial archive never looks
            // complete.
            found.sort_by_key(|object| !object.key.ends_with("/done"));
            for object in &found {
                self.objects.delete(&object.key).await?;
                count("archive", object.bytes);
            }
            tracing::info!(log = gone, objects = found.len(), "removed the archive of a log that is gone");
        }
        Ok(logs.keys().any(|other| timelines.is_intruder(other, gone_by)))
    }

    /// Deletes orphan segments and the objects of logs that are gone.
    async fn sweep(&self, now: Duration) -> Result<(), ArchiveError> {
        let is_shared = self.sweep_archives(now).await?;
        let removal_scope = self.removal_scope(now).await?;
        let removal_scope = if is_shared { removal_scope.without_first() } else { removal_scope };
        let found = self.objects.list(SEGMENTS).await?;
        let (named_before, waiting) = (named(&self.replica.view()), self.retired.keys());
        let (age, objects) = (self.options.orphan_age, found.len());
        let is_orphan = move |o: &ObjectInfo| {
            !named_before.contains(&o.key)
                && !waiting.contains(&o.key)
                && now.saturating_sub(o.modified) >= age
                && removal_scope.may_sweep(&o.key)
        };
        let orphans: Vec<ObjectInfo> = task::blocking(move || found.into_iter().filter(is_orphan).collect()).await;
        tracing::debug!(objects, orphans = orphans.len(), "swept the object store");
        for orphan in orphans {
            let _nobody_commits = self.uploads.write().await;
            if self.replica.linearize().await.is_err() {
                return Ok(());
            }
            if named(&self.replica.view()).contains(&orphan.key) {
                continue;
            }
            self.objects.delete(&orphan.key).await?;
            tracing::info!(key = orphan.key, bytes = orphan.bytes, "removed an orphan object");
            count("orphan", orphan.bytes);
        }
        Ok(())
    }
}

/// Returns the object keys of all segments in the view.
fn named(view: &View) -> HashSet<String> {
    view.segments().map(|s| SegmentMeta::object_key(s.table, s.id, s.term)).collect()
}

fn count(kind: &'static str, bytes: u64) {
    metrics::counter!("quire_storage_collected_objects_total", "kind" => kind).increment(1);
    metrics::counter!("quire_storage_collected_bytes_total", "kind" => kind).increment(bytes);
}
