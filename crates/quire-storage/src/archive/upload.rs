//! The queue of what was decided, into the object store.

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

use super::names::Names;
use super::{ArchiveError, encoding, queue};
use crate::replica::Replica;
use crate::space::Space;
use crate::store::OrderedStore;

/// Between two looks at the queue, and so about how far the archive is behind. On S3 a put a second costs $13 a month.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// After a look that took long.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Between two measurements of the lag while a look does not end.
const MEASURE_INTERVAL: Duration = Duration::from_millis(500);
/// Uncompressed bytes after which an object is closed.
const PART_BYTES: usize = 8 << 20;
/// Between two entries of the log that say how far the archive is: until then the queue is kept, some seconds' worth.
const MARK_INTERVAL: Duration = Duration::from_secs(5);
/// An object that takes longer is tried again: the next one may have more to say.
const PUT_MAX: Duration = Duration::from_secs(60);
/// Of the disk, what the queue may take while the object store is away.
const QUEUE_SHARE: u64 = 8;
/// The store is away for longer than it takes to begin a new connection, or to elect a leader.
const BEHIND: Duration = Duration::from_secs(60);

/// How far the archive is, for the status and for those who remove objects.
#[derive(Debug, Default)]
pub(crate) struct Archived {
    inner: Mutex<Progress>,
    /// The newest checkpoint that this node knows of.
    checkpoint: Mutex<Lsn>,
    /// `None` unless this node leads.
    position: Mutex<Option<Position>>,
    /// Objects of changes that this node has written.
    uploaded: AtomicU64,
}

/// What the lag is measured from: a copy of what [`Leading`] has, which can be read while a request hangs.
#[derive(Clone, Copy, Debug)]
struct Position {
    through: Lsn,
    stuck: Option<(Lsn, Instant)>,
    /// When a decision after `through` was first seen in the queue.
    waiting_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// A restore leads up to here.
    pub(crate) through: Lsn,
    /// Age of the oldest decision that is not.
    pub(crate) lag: Duration,
    /// Bytes of those decisions.
    pub(crate) queued_bytes: u64,
}

impl Archived {
    /// As this node knows, which is exact while it leads.
    pub(crate) fn progress(&self) -> Progress {
        *self.inner.lock()
    }

    fn set(&self, progress: Progress) {
        *self.inner.lock() = progress;
    }

    /// Objects of changes that this node has written since its start.
    pub(crate) fn uploaded(&self) -> u64 {
        self.uploaded.load(Ordering::Relaxed)
    }

    /// There is a checkpoint of this LSN.
    pub(crate) fn checkpointed(&self, lsn: Lsn) {
        *self.checkpoint.lock() = lsn;
    }
}

/// Uploads the queue while its node leads.
pub(crate) struct Uploader {
    pub(crate) replica: Arc<Replica>,
    pub(crate) store: Arc<dyn OrderedStore>,
    pub(crate) objects: Objects,
    pub(crate) space: Arc<Space>,
    pub(crate) archived: Arc<Archived>,
}

/// What a leader remembers from one look to the next.
struct Leading {
    term: Term,
    log: String,
    /// Everything up to here is in the object store, or lost for it.
    through: Lsn,
    /// The last LSN before a gap behind which there is no checkpoint yet, and since when.
    stuck: Option<(Lsn, Instant)>,
    marked_at: Instant,
    /// Since when nothing could be written.
    failing: Option<Instant>,
    complained: bool,
}

/// Uploads until `shutdown`. Runs on every node, acts on the leader.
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
            () = Box::pin(uploader.look(&mut leading)) => {}
            never = uploader.keep_measuring() => match never {},
        }
        wait = LOOK_INTERVAL.saturating_sub(clock::since(began)).max(LOOK_INTERVAL_MIN);
    }
}

impl Uploader {
    async fn look(&self, leading: &mut Option<Leading>) {
        let (agreed, term) = (self.replica.published().agreed(), self.replica.term());
        let log = self.replica.published().log_name().filter(|_| self.replica.is_leader() && agreed.level() >= Level::THIRD);
        let Some(log) = log else {
            *leading = None;
            *self.archived.position.lock() = None;
            self.archived.set(Progress { through: agreed.terms().archived, ..Progress::default() });
            return;
        };
        let begin = || Leading {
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
        match self.upload(leading).await {
            Ok(()) => {
                if leading.complained {
                    tracing::info!(through = leading.through.0, "the archive is up to date again");
                }
                (leading.failing, leading.complained) = (None, false);
            }
            Err(ArchiveError::Gap(after)) => self.missing(leading, after).await,
            Err(error) => self.complain(leading, &error),
        }
        self.report(leading).await;
        self.mark(leading).await;
    }

    /// Writes what is in the queue as one object, or as several full ones. What is committed meanwhile waits for the next look.
    async fn upload(&self, leading: &mut Leading) -> Result<(), ArchiveError> {
        loop {
            leading.through = leading.through.max(self.replica.published().agreed().terms().archived);
            let (store, after, log) = (self.store.clone(), leading.through, leading.log.clone());
            let Some(Gathered { first, last, bytes, is_full }) = task::blocking(move || gather(store.as_ref(), log, after)).await? else {
                return Ok(());
            };
            let key = Names::of(&leading.log).changes(first, last, leading.term);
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

    /// Something is not in the queue any more: another leader has archived it, or it is lost.
    async fn missing(&self, leading: &mut Leading, after: Lsn) {
        if self.replica.linearize().await.is_err() {
            return;
        }
        let archived = self.replica.published().agreed().terms().archived;
        match archived > after {
            true => leading.through = leading.through.max(archived),
            false => self.give_up(leading, after).await,
        }
    }

    /// Says once that the archive is behind.
    fn complain(&self, leading: &mut Leading, error: &ArchiveError) {
        let since = *leading.failing.get_or_insert_with(clock::now);
        tracing::debug!(%error, "cannot archive yet");
        if clock::since(since) > BEHIND && !std::mem::replace(&mut leading.complained, true) {
            tracing::warn!(%error, through = leading.through.0, "the archive is behind: what was committed since is on the storage nodes only");
        }
    }

    /// Measures how far the archive is behind, and gives up its continuity before the queue fills the disk.
    async fn report(&self, leading: &mut Leading) {
        self.publish(leading);
        self.measure().await;
        let queued_bytes = self.archived.progress().queued_bytes;
        if self.space.measure().is_some_and(|(_, total)| queued_bytes > total / QUEUE_SHARE) {
            self.give_up(leading, leading.through).await;
        }
    }

    /// Says from where the lag is measured.
    fn publish(&self, leading: &mut Leading) {
        leading.stuck = match self.replica.published().agreed().terms().gap > *self.archived.checkpoint.lock() {
            true => leading.stuck.or(Some((Lsn(0), clock::now()))),
            false => None,
        };
        let mut position = self.archived.position.lock();
        let waiting_since = position.filter(|before| before.through == leading.through).and_then(|before| before.waiting_since);
        *position = Some(Position { through: leading.through, stuck: leading.stuck, waiting_since });
    }

    /// Keeps the lag true while a look waits for the object store.
    async fn keep_measuring(&self) -> Infallible {
        loop {
            clock::sleep(MEASURE_INTERVAL).await;
            self.measure().await;
        }
    }

    /// Finds out how long the oldest decision after the published position has waited.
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
            Some((at, bytes)) => (age(at).max(clock::since(*position.waiting_since.get_or_insert_with(clock::now))), bytes),
            None => (Duration::ZERO, 0),
        };
        let (through, lag) = match position.stuck {
            Some((before, since)) => (before, lag.max(clock::since(since))),
            None => (after, lag),
        };
        self.archived.set(Progress { through, lag, queued_bytes });
    }

    /// Drops the queue: commits go on, and the archive begins anew with a checkpoint.
    async fn give_up(&self, leading: &mut Leading, after: Lsn) {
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

    /// Lets all replicas forget what is in the object store.
    async fn mark(&self, leading: &mut Leading) {
        if leading.through <= self.replica.published().agreed().terms().archived || clock::since(leading.marked_at) < MARK_INTERVAL {
            return;
        }
        match self.replica.propose_archived(leading.through, false).await {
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

/// The next object.
struct Gathered {
    first: Lsn,
    last: Lsn,
    bytes: Bytes,
    /// It was closed for its size: more may be queued.
    is_full: bool,
}

/// `None` when everything is archived.
fn gather(store: &dyn OrderedStore, log: String, after: Lsn) -> Result<Option<Gathered>, ArchiveError> {
    let decided = queue::after(store, after, PART_BYTES)?;
    let (Some(first), Some(last)) = (decided.first().map(|d| Lsn(d.lsn)), decided.last().map(|d| Lsn(d.lsn))) else { return Ok(None) };
    let is_full = decided.iter().map(prost::Message::encoded_len).sum::<usize>() >= PART_BYTES;
    Ok(Some(Gathered { first, last, bytes: encoding::encode(&v1::ArchivePart { log, decided }), is_full }))
}
