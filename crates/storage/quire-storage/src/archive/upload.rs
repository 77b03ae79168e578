//! Uploads the queue of committed changes to the archive in the object store.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::{Shutdown, task};
use quire_log::Level;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::{LogTime, Lsn, Term};

use super::names::ArchiveKeys;
use super::{ArchiveError, encoding, queue};
use crate::raft::Duty;
use crate::raft::agreed::SharedLogStatus;
use crate::replica::Replica;
use crate::space::DiskMonitor;
use crate::store::OrderedStore;

/// The interval between uploads of the archive queue, and so about the archive's lag. On S3 a put a second costs $13 a month.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum pause after a slow round of archive uploads.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The interval between measurements of the archive's lag while an upload round is running.
const MEASURE_INTERVAL: Duration = Duration::from_millis(500);
/// The uncompressed size at which an archive object is closed.
const PART_BYTES: usize = 8 << 20;
/// The interval between log entries that record the archive's progress. The queue is kept until such an entry.
const MARK_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of an archive upload. The next round retries, possibly with more changes.
const PUT_MAX: Duration = Duration::from_secs(60);
/// The archive queue may take one part in this many of the disk while the object store is unavailable.
const QUEUE_SHARE: u64 = 8;
/// How long uploads must fail before a warning is logged. Longer than a reconnect or a leader election.
const BEHIND: Duration = Duration::from_secs(60);

/// The archive's progress, for status reports and garbage collection.
#[derive(Debug, Default)]
pub(crate) struct ArchiveStatus {
    inner: Mutex<Progress>,
    /// The LSN of the newest archive checkpoint that this node knows of.
    checkpoint: Mutex<Lsn>,
    /// The upload position from which the archive's lag is measured; `None` unless this node is the leader.
    position: Mutex<Option<Position>>,
    /// The number of objects with log changes that this node has uploaded to the archive.
    uploaded: AtomicU64,
}

/// A copy of the leader's archive upload position, from which the archive's lag can be measured while a request hangs.
#[derive(Clone, Copy, Debug)]
struct Position {
    through: Lsn,
    stuck: Option<(Lsn, Instant)>,
    /// When the archive queue was first seen to have a record that is not uploaded yet.
    waiting_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The last LSN that can be restored from the archive.
    pub(crate) through: Lsn,
    /// The age of the oldest commit that is not archived yet.
    pub(crate) lag: Duration,
    /// The size of the changes that are not archived yet.
    pub(crate) queued_bytes: u64,
}

impl ArchiveStatus {
    /// Returns the archive's progress, which is exact only on the leader.
    pub(crate) fn progress(&self) -> Progress {
        *self.inner.lock()
    }

    fn set(&self, progress: Progress) {
        *self.inner.lock() = progress;
    }

    /// Returns the number of archive objects with log changes that this node has uploaded since it started.
    pub(crate) fn uploaded(&self) -> u64 {
        self.uploaded.load(Ordering::Relaxed)
    }

    /// Records that the archive has a checkpoint at this LSN.
    pub(crate) fn checkpointed(&self, lsn: Lsn) {
        *self.checkpoint.lock() = lsn;
    }
}

/// Uploads the archive queue while its node is the leader.
pub(crate) struct Uploader {
    pub(crate) replica: Arc<Replica>,
    pub(crate) store: Arc<dyn OrderedStore>,
    pub(crate) objects: Objects,
    pub(crate) space: Arc<DiskMonitor>,
    pub(crate) archived: Arc<ArchiveStatus>,
}

/// The archive uploader's state during one term as leader.
struct UploaderState {
    term: Term,
    log: String,
    /// The LSN up to which changes are archived or given up as a gap.
    through: Lsn,
    /// The last LSN before an archive gap that no checkpoint follows yet, and the time since which that is so.
    stuck: Option<(Lsn, Instant)>,
    marked_at: Instant,
    /// The time since which all archive uploads have failed.
    failing: Option<Instant>,
    complained: bool,
}

/// Uploads committed changes to the archive until `shutdown`. Runs on every node, acts on the leader.
pub(crate) async fn run_uploader(uploader: Uploader, shutdown: Shutdown) {
    let mut leading = None;
    let mut wait = LOOK_INTERVAL;
    loop {
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(wait) => {}
        }
        let began = clock::now();
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = Box::pin(uploader.run_round(&mut leading)) => {}
            never = uploader.keep_measuring() => match never {},
        }
        wait = LOOK_INTERVAL.saturating_sub(clock::since(began)).max(LOOK_INTERVAL_MIN);
    }
}

impl Uploader {
    async fn run_round(&self, leading: &mut Option<UploaderState>) {
        let (agreed, term) = (self.replica.published().agreed(), self.replica.term());
        let log = self.replica.published().log_name().filter(|_| self.replica.is_leader() && agreed.level() >= Level::THIRD);
        let Some(log) = log else {
            *leading = None;
            *self.archived.position.lock() = None;
            self.archived.set(Progress { through: agreed.terms().archived, ..Progress::default() });
            return;
        };
        let begin = || UploaderState {
            term,
            log,
            through: agreed.terms().archived,
            stuck: None,
            marked_at: clock::now(),
            failing: None,
            complained: false,
        };
        let leading = match leading {
            Some(leading) if leading.term == term => leading,
            other => other.insert(begin()),
        };
        self.publish(leading);
        let before = leading.through;
        match self.upload(leading).await {
            Ok(()) => {
                if leading.complained {
                    tracing::info!(through = leading.through.0, "the archive is up to date again");
                }
                (leading.failing, leading.complained) = (None, false);
            }
            Err(ArchiveError::Gap(after)) => self.missing(leading, after).await,
            Err(error) => self.log_failure(leading, &error),
        }
        self.report(leading).await;
        // The sender of a slot is some milliseconds behind the log. This round's entries stay queued, or it would have to list the archive.
        let through = if self.replica.view().stream.slots.is_empty() { leading.through } else { before };
        self.mark(leading, through).await;
    }

    /// Uploads the queued changes as one archive object, or as several full ones. Later commits wait for the next round.
    async fn upload(&self, leading: &mut UploaderState) -> Result<(), ArchiveError> {
        loop {
            leading.through = leading.through.max(self.replica.published().agreed().terms().archived);
            if let Some(outage) = self.objects.outage() {
                return Err(unavailable(&outage.reason));
            }
            let (store, after, log) = (self.store.clone(), leading.through, leading.log.clone());
            let agreed = self.replica.published().agreed().clone();
            let Some(PendingUpload { first, last, bytes, is_full }) =
                task::blocking(move || gather(store.as_ref(), log, after, &agreed)).await?
            else {
                return Ok(());
            };
            let key = ArchiveKeys::of(&leading.log).changes(first, last, leading.term);
            let put = clock::timeout(PUT_MAX, encoding::put(&self.objects, &key, bytes)).await;
            put.unwrap_or_else(|_| Err(unavailable("no answer to a put")))?;
            leading.through = last;
            self.archived.uploaded.fetch_add(1, Ordering::Relaxed);
            if !is_full {
                return Ok(());
            }
            self.publish(leading);
        }
    }

    /// Handles changes that are missing from the queue: skips them if another leader archived them, otherwise records a gap.
    async fn missing(&self, leading: &mut UploaderState, after: Lsn) {
        if self.replica.linearize().await.is_err() {
            return;
        }
        let archived = self.replica.published().agreed().terms().archived;
        match archived > after {
            true => leading.through = leading.through.max(archived),
            false => self.give_up(leading, after).await,
        }
    }

    /// Logs an upload failure, with a single warning once failures have lasted too long.
    fn log_failure(&self, leading: &mut UploaderState, error: &ArchiveError) {
        let since = *leading.failing.get_or_insert_with(clock::now);
        tracing::debug!(%error, "cannot archive yet");
        if clock::since(since) > BEHIND && !std::mem::replace(&mut leading.complained, true) {
            tracing::warn!(%error, through = leading.through.0, "the archive is behind: what was committed since is on the storage nodes only");
        }
    }

    /// Measures the archive's lag, and accepts a gap in the archive before the queue fills the disk.
    async fn report(&self, leading: &mut UploaderState) {
        self.publish(leading);
        self.measure().await;
        let queued_bytes = self.archived.progress().queued_bytes;
        if self.space.measure().is_some_and(|(_, total)| queued_bytes > total / QUEUE_SHARE) {
            self.give_up(leading, leading.through).await;
        }
    }

    /// Publishes the upload position from which the archive's lag is measured.
    fn publish(&self, leading: &mut UploaderState) {
        leading.stuck = match self.replica.published().agreed().terms().gap > *self.archived.checkpoint.lock() {
            true => leading.stuck.or(Some((Lsn(0), clock::now()))),
            false => None,
        };
        let mut position = self.archived.position.lock();
        let waiting_since = position.filter(|before| before.through == leading.through).and_then(|before| before.waiting_since);
        *position = Some(Position { through: leading.through, stuck: leading.stuck, waiting_since });
    }

    /// Keeps updating the archive's lag while an upload waits for the object store.
    async fn keep_measuring(&self) -> Infallible {
        loop {
            clock::sleep(MEASURE_INTERVAL).await;
            self.measure().await;
        }
    }

    /// Updates how far the log's archive lags behind, from the age of the oldest change that is still queued for upload.
    async fn measure(&self) {
        let Some(after) = self.archived.position.lock().map(|position| position.through) else { return };
        let store = self.store.clone();
        let queued = match task::blocking(move || queue::waiting(store.as_ref(), after)).await {
            Ok(queued) => queued,
            Err(error) => {
                tracing::debug!(%error, "cannot look at the queue of the archive");
                return;
            }
        };
        let mut position = self.archived.position.lock();
        let Some(position) = position.as_mut().filter(|position| position.through == after) else { return };
        let (lag, queued_bytes) = match queued {
            // A decision's time is ahead of this node's clock if an earlier leader's clock was.
            // That of a standby is older than the standby's copy.
            Some((at, bytes)) => {
                let waited = clock::since(*position.waiting_since.get_or_insert_with(clock::now));
                (if self.replica.duty() == Duty::Standby { waited } else { age(at).max(waited) }, bytes)
            }
            None => (Duration::ZERO, 0),
        };
        let (through, lag) = match position.stuck {
            Some((before, since)) => (before, lag.max(clock::since(since))),
            None => (after, lag),
        };
        self.archived.set(Progress { through, lag, queued_bytes });
    }

    /// Drops the archive queue and records a gap, so that commits can continue. The archive resumes with a checkpoint.
    async fn give_up(&self, leading: &mut UploaderState, after: Lsn) {
        let now = self.replica.view().lsn;
        tracing::error!(
            after = after.0,
            through = now.0,
            page = "docs/operating/archive-gap.md",
            "the archive has a gap: no restore leads to what was committed within it"
        );
        metrics::counter!("quire_archive_gaps_total").increment(1);
        if let Err(error) = self.replica.propose_archived(now, true).await {
            tracing::debug!(%error, "cannot drop the queue of the archive yet");
            return;
        }
        leading.stuck = leading.stuck.or(Some((after, clock::now())));
        (leading.through, leading.marked_at) = (now, clock::now());
    }

    /// Proposes a log entry with the archive's progress, so that all replicas trim their queues.
    async fn mark(&self, leading: &mut UploaderState, through: Lsn) {
        if through <= self.replica.published().agreed().terms().archived || clock::since(leading.marked_at) < MARK_INTERVAL {
            return;
        }
        match self.replica.propose_archived(through, false).await {
            Ok(()) => leading.marked_at = clock::now(),
            Err(error) => tracing::debug!(%error, "cannot note how far the archive is"),
        }
    }
}

fn unavailable(reason: &str) -> ArchiveError {
    ArchiveError::Objects(quire_objects::ObjectError::Unavailable { reason: reason.to_string() })
}

fn age(at: LogTime) -> Duration {
    clock::wall().saturating_sub(Duration::from_micros(at.0))
}

/// An encoded archive object that is ready for upload, with its LSN range.
pub(crate) struct PendingUpload {
    pub(crate) first: Lsn,
    pub(crate) last: Lsn,
    pub(crate) bytes: Bytes,
    /// Whether the archive object reached its size limit, so that more changes may be queued.
    is_full: bool,
}

/// Encodes the queued changes after `after` as the next archive object; `None` if everything is archived.
pub(crate) fn gather(
    store: &dyn OrderedStore,
    log: String,
    after: Lsn,
    agreed: &SharedLogStatus,
) -> Result<Option<PendingUpload>, ArchiveError> {
    let decided = queue::after(store, after, PART_BYTES)?;
    let (Some(first), Some(last)) = (decided.first().map(|d| Lsn(d.lsn)), decided.last().map(|d| Lsn(d.lsn))) else { return Ok(None) };
    let is_full = decided.iter().map(prost::Message::encoded_len).sum::<usize>() >= PART_BYTES;
    // The level is read after the records, so that it is not below theirs.
    let level = agreed.level().0;
    Ok(Some(PendingUpload { first, last, bytes: encoding::encode(&v1::ArchivePart { log, decided, level }), is_full }))
}
