//! The queue of what was decided, into the object store.

use std::sync::Arc;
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

    /// Writes what is in the queue, an object after the other.
    async fn upload(&self, leading: &mut Leading) -> Result<(), ArchiveError> {
        loop {
            leading.through = leading.through.max(self.replica.published().agreed().terms().archived);
            let (store, after, log) = (self.store.clone(), leading.through, leading.log.clone());
            let Some((first, last, bytes)) = task::blocking(move || gather(store.as_ref(), log, after)).await? else { return Ok(()) };
            let key = Names::of(&leading.log).changes(first, last, leading.term);
            let put = clock::timeout(PUT_MAX, encoding::put(&self.objects, &key, bytes)).await;
            put.unwrap_or_else(|_| Err(unavailable("no answer to a put")))?;
            leading.through = last;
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
        let (store, after) = (self.store.clone(), leading.through);
        let queued = match task::blocking(move || queue::waiting(store.as_ref(), after)).await {
            Ok(queued) => queued,
            Err(error) => {
                tracing::debug!(%error, "cannot look at the queue of the archive");
                return;
            }
        };
        let (lag, queued_bytes) = queued.map_or((Duration::ZERO, 0), |(at, bytes)| (age(at), bytes));
        leading.stuck = match self.replica.published().agreed().terms().gap > *self.archived.checkpoint.lock() {
            true => leading.stuck.or(Some((Lsn(0), clock::now()))),
            false => None,
        };
        let (through, lag) = match leading.stuck {
            Some((before, since)) => (before, lag.max(clock::since(since))),
            None => (leading.through, lag),
        };
        self.archived.set(Progress { through, lag, queued_bytes });
        if self.space.measure().is_some_and(|(_, total)| queued_bytes > total / QUEUE_SHARE) {
            self.give_up(leading, leading.through).await;
        }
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

/// The next object: its first and last LSN and its bytes. `None` when everything is archived.
fn gather(store: &dyn OrderedStore, log: String, after: Lsn) -> Result<Option<(Lsn, Lsn, Bytes)>, ArchiveError> {
    let decided = queue::after(store, after, PART_BYTES)?;
    let (Some(first), Some(last)) = (decided.first().map(|d| Lsn(d.lsn)), decided.last().map(|d| Lsn(d.lsn))) else { return Ok(None) };
    Ok(Some((first, last, encoding::encode(&v1::ArchivePart { log, decided }))))
}
