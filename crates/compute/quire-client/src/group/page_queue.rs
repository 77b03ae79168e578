//! Batches the page reads for one storage node into few requests.
//!
//! Callers queue pages, and one task at a time takes the queued reads and sends them as a request. Reads that are queued together, or
//! while that task starts, share the request. An idle queue adds no delay.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_types::{PageRead, READ_BYTES_MAX, page_checksum};
use tokio::sync::oneshot;
use tonic::Status;

use crate::error::reason;
use crate::group::node::Node;

/// The most pages in one request that the page service accepts.
const READS_MAX: usize = 4096;
/// The most page requests in flight to one node. A response ends with its slowest page, which may come from the object store, and a scan
/// sends a request for each row group by which it moves on.
const WORKERS_MAX: usize = 128;
/// The size of the parts in which pages are transferred. A page of numbers is one part, and is decoded from the buffer in which it arrives.
/// Larger pages are divided, so that a small page does not wait long behind one of them.
const PART_BYTES_MAX: u32 = 512 << 10;
/// How long a storage node is tried last for page reads after a failed request.
const DOWN: Duration = Duration::from_secs(1);

const NOT_ASKED_FOR: &str = "a page that was not asked for";

/// Why one node did not serve a page.
#[derive(Clone, Debug)]
pub(crate) enum Miss {
    /// The page does not match the manifest's checksum, in any cache tier.
    Corrupt,
    /// The page's object does not exist.
    Missing,
    /// A possibly transient failure, with its reason.
    Failed(String),
    /// The object store has failed this read, with this error.
    StoreFailed(String),
    /// The node finds that the object store is down, for this reason.
    StoreDown(String),
}

/// A page read that has been queued. Dropping it cancels the read.
pub(crate) struct Queued(oneshot::Receiver<Result<Bytes, Miss>>);

impl Queued {
    pub(crate) async fn answer(self) -> Result<Bytes, Miss> {
        self.0.await.unwrap_or_else(|_| Err(Miss::Failed("the page request was abandoned".to_string())))
    }
}

/// The queue of page reads for one storage node.
#[derive(Debug)]
pub(crate) struct PageQueue {
    node: Arc<Node>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<QueuedPage>,
    workers: usize,
    /// Whether a worker has been started that has not yet taken reads.
    is_gathering: bool,
    /// The number of requests for which the node has last said that it waits for the object store.
    store_waits: usize,
    down_until: Option<Instant>,
}

#[derive(Debug)]
struct QueuedPage {
    read: PageRead,
    /// The inactivity timeout of the request that carries this page read.
    patience: Duration,
    answer: oneshot::Sender<Result<Bytes, Miss>>,
}

impl PageQueue {
    pub(crate) fn new(node: Arc<Node>) -> PageQueue {
        PageQueue { node, state: Mutex::default() }
    }

    /// Whether a request to the node failed recently.
    pub(crate) fn is_down(&self) -> bool {
        self.state.lock().down_until.is_some_and(|until| clock::now() < until)
    }

    /// Notes that another kind of request to the node has failed, so that the node is tried last for a while.
    pub(crate) fn mark_down(&self) {
        self.state.lock().down_until = Some(clock::now() + DOWN);
    }

    /// Whether the node says that a page read waits for the object store.
    pub(crate) fn waits_for_store(&self) -> bool {
        self.state.lock().store_waits > 0
    }

    /// Queues a page read and waits for its bytes. Dropping the future cancels the read.
    pub(crate) async fn fetch(self: &Arc<Self>, read: PageRead, patience: Duration) -> Result<Bytes, Miss> {
        let queued = self.push(read, patience);
        self.send();
        queued.answer().await
    }

    /// Queues a page read, which [`PageQueue::send`] must follow.
    pub(crate) fn push(&self, read: PageRead, patience: Duration) -> Queued {
        let (answer, receiver) = oneshot::channel();
        self.state.lock().waiting.push_back(QueuedPage { read, patience: patience + read.extra_time(), answer });
        Queued(receiver)
    }

    /// Starts a worker for the queued reads, unless one is about to take them or all are busy.
    pub(crate) fn send(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.waiting.is_empty() || state.is_gathering || state.workers == WORKERS_MAX {
            return;
        }
        state.workers += 1;
        state.is_gathering = true;
        drop(state);
        quire_kit::threads::serve("pages", work(Worker { queue: self.clone(), is_gathering: true, waits_for_store: false }));
    }

    /// Removes the page reads for the next request from the queue.
    fn take(state: &mut State) -> Vec<QueuedPage> {
        let mut batch: Vec<QueuedPage> = Vec::new();
        let mut bytes = 0;
        while let Some(next) = state.waiting.front() {
            let length = next.read.length as usize;
            let gone = next.answer.is_closed();
            if !gone && !batch.is_empty() && (bytes + length > READ_BYTES_MAX || batch.len() == READS_MAX) {
                break;
            }
            if let Some(next) = state.waiting.pop_front().filter(|_| !gone) {
                bytes += length;
                batch.push(next);
            }
        }
        batch
    }

    /// Marks the node as down and fails all queued reads, so that their callers try another node. Later reads try this node last.
    fn fail(&self, status: &Status) {
        let waiting = {
            let mut state = self.state.lock();
            state.down_until = Some(clock::now() + DOWN);
            std::mem::take(&mut state.waiting)
        };
        let reason = reason(self.node.address(), status);
        tracing::debug!(reason, "a page request failed");
        metrics::counter!("quire_client_page_requests_failed_total").increment(1);
        for wanted in waiting {
            let _gone = wanted.answer.send(Err(Miss::Failed(reason.clone())));
        }
    }
}

/// The state of a task that sends one page request, which leaves the queue's counts however the task ends.
struct Worker {
    queue: Arc<PageQueue>,
    is_gathering: bool,
    waits_for_store: bool,
}

impl Worker {
    fn take(&mut self) -> Vec<QueuedPage> {
        let mut state = self.queue.state.lock();
        self.is_gathering = false;
        state.is_gathering = false;
        PageQueue::take(&mut state)
    }

    fn set_waits_for_store(&mut self, waits: bool) {
        if std::mem::replace(&mut self.waits_for_store, waits) != waits {
            let mut state = self.queue.state.lock();
            state.store_waits = if waits { state.store_waits + 1 } else { state.store_waits - 1 };
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.set_waits_for_store(false);
        let mut state = self.queue.state.lock();
        state.workers -= 1;
        state.is_gathering &= !self.is_gathering;
    }
}

async fn work(mut worker: Worker) {
    // callers that are about to ask get the chance to be in the same request
    tokio::task::yield_now().await;
    let batch = worker.take();
    let queue = worker.queue.clone();
    queue.send();
    if !batch.is_empty()
        && let Err(status) = Box::pin(ask(&mut worker, batch)).await
    {
        queue.fail(&status);
    }
    drop(worker);
    queue.send();
}

/// Requests the pages of `batch` and delivers each as it arrives. On failure, the remaining callers get the error.
async fn ask(worker: &mut Worker, batch: Vec<QueuedPage>) -> Result<(), Status> {
    let patience = batch.iter().map(|w| w.patience).max().unwrap_or_default();
    let reads = batch.iter().map(|w| v1::PageRead::from(&w.read)).collect();
    let request = v1::ReadPagesRequest { reads, part_bytes_max: PART_BYTES_MAX, accepts_waits: true };
    metrics::counter!("quire_client_page_requests_total").increment(1);
    metrics::counter!("quire_client_pages_total").increment(batch.len() as u64);
    let mut open: Vec<Option<PageInFlight>> = batch.into_iter().map(|wanted| Some(PageInFlight { wanted, bytes: Vec::new() })).collect();
    let result = receive(worker, request, patience, &mut open).await;
    if let Err(status) = &result {
        let reason = reason(worker.queue.node.address(), status);
        for open in open.into_iter().flatten() {
            let _gone = open.wanted.answer.send(Err(Miss::Failed(reason.clone())));
        }
    }
    result
}

/// A page read in flight, with the bytes received so far.
struct PageInFlight {
    wanted: QueuedPage,
    bytes: Vec<u8>,
}

async fn receive(
    worker: &mut Worker,
    request: v1::ReadPagesRequest,
    patience: Duration,
    open: &mut [Option<PageInFlight>],
) -> Result<(), Status> {
    let node = &worker.queue.node.clone();
    let is_abandoned = |open: &[Option<PageInFlight>]| open.iter().flatten().all(|open| open.wanted.answer.is_closed());
    let late = |_| Status::deadline_exceeded("no page in time");
    let mut client = node.pages()?;
    let mut replies = clock::timeout(patience, client.read_pages(request)).await.map_err(late)??.into_inner();
    let mut left = open.len();
    while left > 0 {
        let Some(reply) = clock::timeout(patience, replies.message()).await.map_err(late)?? else {
            return Err(Status::data_loss(format!("the answer ended with {left} pages missing")));
        };
        worker.set_waits_for_store(matches!(reply.result, Some(v1::read_pages_reply::Result::WaitsForStore(_))));
        if worker.waits_for_store {
            if is_abandoned(open) {
                return Ok(());
            }
            continue;
        }
        let Some(slot) = open.get_mut(reply.index as usize) else { return Err(Status::data_loss(NOT_ASKED_FOR)) };
        let Some(page) = slot.as_mut() else { return Err(Status::data_loss(NOT_ASKED_FOR)) };
        let Some(answer) = page.take(node, reply.result) else { continue };
        let Some(PageInFlight { wanted, .. }) = slot.take() else { continue };
        left -= 1;
        if wanted.answer.send(answer).is_err() && is_abandoned(open) {
            return Ok(()); // nobody waits any more: dropping the stream tells the node
        }
    }
    Ok(())
}

impl PageInFlight {
    /// Handles one reply for a page and returns the page's result, or `None` while more parts are expected.
    fn take(&mut self, node: &Node, result: Option<v1::read_pages_reply::Result>) -> Option<Result<Bytes, Miss>> {
        use v1::page_failure::Kind;
        use v1::read_pages_reply::Result as Reply;
        match result {
            Some(Reply::Data(part)) => self.add(part).map(|bytes| self.check(node, bytes)),
            Some(Reply::Failure(failure)) => Some(Err(match failure.kind() {
                Kind::Corrupt => Miss::Corrupt,
                Kind::Missing => Miss::Missing,
                Kind::Unavailable => Miss::Failed(format!("{}: {}", node.address(), failure.message)),
                Kind::StoreFailed => Miss::StoreFailed(failure.message),
                Kind::StoreDown => Miss::StoreDown(failure.message),
            })),
            Some(Reply::WaitsForStore(_)) | None => Some(Err(Miss::Failed(format!("{}: an answer without a page", node.address())))),
        }
    }

    /// Appends a part of a page, and returns the whole page once it is complete.
    fn add(&mut self, part: Bytes) -> Option<Bytes> {
        let length = self.wanted.read.length as usize;
        if part.is_empty() || self.bytes.is_empty() && part.len() >= length {
            return Some(part);
        }
        self.bytes.reserve_exact(length - self.bytes.len());
        self.bytes.extend_from_slice(&part);
        (self.bytes.len() >= length).then(|| std::mem::take(&mut self.bytes).into())
    }

    fn check(&self, node: &Node, bytes: Bytes) -> Result<Bytes, Miss> {
        let read = &self.wanted.read;
        if bytes.len() == read.length as usize && page_checksum(&bytes) == read.checksum {
            metrics::counter!("quire_client_page_bytes_total").increment(bytes.len() as u64);
            return Ok(bytes);
        }
        tracing::warn!(node = node.address(), page = %read.page, "page checksum mismatch after transfer, asking another node");
        metrics::counter!("quire_client_page_checksum_failures_total").increment(1);
        Err(Miss::Corrupt)
    }
}
