//! The task of the log's owner that puts the batches, one at a time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use prost::Message;
use quire_kit::clock::{self, Instant};
use quire_kit::{Backoff, Shutdown, random, task};
use quire_objects::Objects;
use quire_proto::v1;
use quire_proto::v1::wal_batch::Kind;
use tokio::sync::mpsc;

use super::chain::Chain;
use super::directory::Directory;
use super::keys::{self, BATCHES, LARGE};
use super::lease::Lease;
use super::{PAGE, parts};
use crate::archive::encoding;
use crate::environment::Safeguard;
use crate::raft::Group;

/// The interval at which an idle owner puts an empty batch, to renew its lease. On S3 that costs $13 a month.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The most bytes of entries within a batch. More go ahead in parts while empty batches keep the lease.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// How long an owner that stops waits for its last puts. Without them a successor waits out the lease.
const RELEASE_MAX: Duration = Duration::from_secs(3);
const RETRY_FIRST: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_millis(500);

/// Consecutive Raft entries, encoded, and the callback that tells Raft that they are durable.
pub(crate) struct Append {
    pub(crate) entries: Vec<Bytes>,
    pub(crate) last_index: u64,
    pub(crate) flushed: IOFlushed<Group>,
}

/// The place of a batch in the chain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) number: u64,
    /// The id of the batch before it.
    pub(super) previous: u64,
}

/// What the owner has put, as far as its next state needs to know.
pub(super) struct Progress {
    pub(super) last: Place,
    /// The batches with entries that may not be applied yet, each with the index of its last entry.
    pub(super) unapplied: VecDeque<(Place, u64)>,
    /// The bytes of entries since the last state.
    pub(super) bytes: u64,
    pub(super) state: Option<v1::WalState>,
}

/// A fence that this node has put.
pub(super) struct Fence {
    pub(super) log: String,
    pub(super) id: u64,
    /// The chain before the fence, with the fence's own number among its fences.
    pub(super) chain: Chain,
    /// The index of the fence's last entry.
    pub(super) index: u64,
    pub(super) began: Instant,
    /// The time after which no earlier owner has served.
    pub(super) earlier_until: Instant,
}

/// This node's ownership of a log in a bucket. Dropping it releases the log.
pub(crate) struct Ownership {
    pub(crate) lease: Arc<Lease>,
    pub(crate) appends: mpsc::UnboundedSender<Append>,
    pub(super) objects: Objects,
    pub(super) progress: Arc<Mutex<Progress>>,
    pub(super) fences: Vec<u64>,
    /// The index of the last entry of this node's fence.
    pub(super) fence_index: u64,
    pub(super) without: Option<Safeguard>,
    stop: Shutdown,
    stopped: Shutdown,
}

impl Ownership {
    /// Starts putting batches after a fence.
    pub(super) fn begin(objects: Objects, fence: Fence, interval: Duration, directory: Directory, without: Option<Safeguard>) -> Ownership {
        let Fence { log, id, chain, index, began, earlier_until } = fence;
        let last = Place { number: chain.next, previous: chain.last_id };
        let progress = Arc::new(Mutex::new(Progress { last, unapplied: VecDeque::new(), bytes: chain.bytes, state: chain.state }));
        let lease = Arc::new(Lease::new(earlier_until, without == Some(Safeguard::LogLease)));
        lease.renew(began);
        let (appends, queue) = mpsc::unbounded_channel();
        let stop = Shutdown::new();
        let stopped = Shutdown::new();
        let writer = Writer {
            objects: objects.clone(),
            log,
            next: Place { number: last.number + 1, previous: id },
            began,
            interval,
            queue,
            lease: lease.clone(),
            progress: progress.clone(),
            stop: stop.clone(),
        };
        let ends = stopped.clone();
        task::spawn("put the log", async move {
            writer.run().await;
            drop(directory);
            ends.trigger();
        });
        Ownership { lease, appends, objects, progress, fences: chain.fences, fence_index: index, without, stop, stopped }
    }

    /// Stops putting batches, and lets a successor begin at once. The node must have stopped serving.
    pub(super) async fn release(&self) {
        self.stop.trigger();
        self.stopped.triggered().await;
    }
}

impl Drop for Ownership {
    fn drop(&mut self) {
        self.stop.trigger();
    }
}

struct Writer {
    objects: Objects,
    log: String,
    next: Place,
    /// When the last put began.
    began: Instant,
    /// The least time between two puts of entries.
    interval: Duration,
    queue: mpsc::UnboundedReceiver<Append>,
    lease: Arc<Lease>,
    progress: Arc<Mutex<Progress>>,
    stop: Shutdown,
}

/// The error of a put that has met another node's fence.
struct Fenced;

impl Writer {
    async fn run(mut self) {
        let stop = self.stop.clone();
        let late = async {
            stop.triggered().await;
            clock::sleep(RELEASE_MAX).await;
        };
        tokio::select! {
            biased;
            // The lease tells the node of a fence.
            _ = Box::pin(self.put_until_stopped()) => {}
            () = late => tracing::warn!("the log store does not answer: the next owner of the log waits for the lease"),
        }
        self.lease.end();
    }

    async fn put_until_stopped(&mut self) -> Result<(), Fenced> {
        let mut entries_due = clock::now();
        loop {
            let idle = self.until_idle();
            let first = tokio::select! {
                biased;
                () = self.stop.triggered() => break,
                Some(first) = self.queue.recv() => Some(first),
                () = clock::sleep(idle) => None,
            };
            let Some(first) = first else {
                self.put(v1::WalBatch::default()).await?;
                continue;
            };
            if clock::now() < entries_due {
                clock::sleep(entries_due.saturating_duration_since(clock::now())).await;
            }
            entries_due = clock::now() + self.interval;
            let appends: Vec<Append> = std::iter::once(first).chain(std::iter::from_fn(|| self.queue.try_recv().ok())).collect();
            self.put_appends(appends).await?;
        }
        self.lease.end();
        // A compute node may still hold a lease of this node's.
        clock::sleep(2 * crate::writer_lease::DURATION).await;
        self.put(v1::WalBatch { kind: Kind::Released.into(), ..v1::WalBatch::default() }).await.map(drop)
    }

    fn until_idle(&self) -> Duration {
        IDLE_INTERVAL.saturating_sub(clock::since(self.began))
    }

    async fn put_appends(&mut self, mut appends: Vec<Append>) -> Result<(), Fenced> {
        let last_index = appends.iter().map(|append| append.last_index).max().unwrap_or_default();
        let entries: Vec<Bytes> = appends.iter_mut().flat_map(|append| std::mem::take(&mut append.entries)).collect();
        let bytes: usize = entries.iter().map(Bytes::len).sum();
        let batch = v1::WalBatch { entries, ..v1::WalBatch::default() };
        let place = if bytes <= BATCH_BYTES_MAX { self.put(batch).await? } else { self.put_large(batch, last_index).await? };
        {
            let mut progress = self.progress.lock();
            progress.unapplied.push_back((place, last_index));
            progress.bytes += bytes as u64;
        }
        appends.into_iter().for_each(|append| append.flushed.io_completed(Ok(())));
        Ok(())
    }

    /// Puts a batch's entries in parts, and then a batch that names the parts.
    async fn put_large(&mut self, batch: v1::WalBatch, last_index: u64) -> Result<Place, Fenced> {
        let (large, mut uploaded) = mpsc::channel(1);
        let objects = self.objects.clone();
        task::spawn("put large entries", async move {
            tokio::select! {
                biased;
                () = large.closed() => {}
                // A writer that has gone needs no answer.
                parts = Box::pin(upload(&objects, batch, last_index)) => drop(large.send(parts).await),
            }
        });
        loop {
            if let Ok(Some(parts)) = clock::timeout(self.until_idle(), uploaded.recv()).await {
                return self.put(v1::WalBatch { large: Some(parts), ..v1::WalBatch::default() }).await;
            }
            self.put(v1::WalBatch::default()).await?;
        }
    }

    async fn put(&mut self, batch: v1::WalBatch) -> Result<Place, Fenced> {
        let place = self.next;
        let batch = v1::WalBatch { log: self.log.clone(), id: random::u64(), previous: place.previous, ..batch };
        self.began = clock::now();
        if !put_batch(&self.objects, place.number, &batch).await {
            self.lease.lose();
            return Err(Fenced);
        }
        if batch.kind() != Kind::Released {
            self.lease.renew(self.began);
        }
        self.next = Place { number: place.number + 1, previous: batch.id };
        self.progress.lock().last = place;
        Ok(place)
    }
}

/// Puts a batch, as often as it takes. Returns false if another batch has the number.
pub(super) async fn put_batch(objects: &Objects, number: u64, batch: &v1::WalBatch) -> bool {
    let key = keys::numbered(BATCHES, number);
    let bytes = encoding::encode(batch);
    let mut retries = Retries::new();
    let began = clock::now();
    loop {
        match objects.put(&key, bytes.clone()).await {
            Ok(is_ours) => {
                metrics::histogram!("quire_storage_log_put_seconds").record(clock::since(began).as_secs_f64());
                metrics::counter!("quire_storage_log_put_bytes_total").increment(bytes.len() as u64);
                return is_ours;
            }
            Err(error) => retries.wait(error.to_string()).await,
        }
    }
}

async fn upload(objects: &Objects, batch: v1::WalBatch, last_index: u64) -> v1::WalParts {
    let bytes = task::blocking(move || Bytes::from(batch.encode_to_vec())).await;
    let mut retries = Retries::new();
    loop {
        match parts::put(objects, keys::new_prefix(LARGE, last_index), stream::iter([Ok(bytes.clone())]).boxed()).await {
            Ok(parts) => return parts,
            Err(error) => retries.wait(error.to_string()).await,
        }
    }
}

/// The pauses between the attempts of a put. Only the first failure is logged.
struct Retries {
    backoff: Backoff,
    has_warned: bool,
}

impl Retries {
    fn new() -> Retries {
        Retries { backoff: Backoff::new(RETRY_FIRST, RETRY_MAX), has_warned: false }
    }

    async fn wait(&mut self, error: String) {
        metrics::counter!("quire_storage_log_puts_failed_total").increment(1);
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(error, page = PAGE, "cannot put the log into the log store: commits wait, and soon reads too");
        }
        self.backoff.wait().await;
    }
}
