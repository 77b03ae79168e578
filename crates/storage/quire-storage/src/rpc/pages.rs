//! The page service: request limits, back-pressure and error mapping.

mod framing;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use quire_cache::Tier;
use quire_kit::clock;
use quire_objects::{ObjectError, Objects};
use quire_proto::v1;
use quire_types::{PageError, PageRead, READ_BYTES_MAX, SegmentId, TableId, Term, UPLOAD_BYTES_MAX, page_checksum};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::MESSAGE_BYTES_MAX;
use super::scans::Scans;
use super::store_outage::status_when_down;
use crate::pages::{PageStore, StoreError};
use framing::FramedServer;

/// The maximum number of pages in one read request. A request for more is rejected.
const READS_MAX: usize = 4096;
/// The maximum size of a single oversized page that storage sends in several messages. No valid page exceeds it: no upload is that large,
/// and compaction keeps a value at about its size.
const PAGE_BYTES_LIMIT: usize = 2 * UPLOAD_BYTES_MAX as usize;
/// The maximum page size for a caller that does not accept parts, since the page must fit in one message.
const WHOLE_PAGE_BYTES_LIMIT: usize = MESSAGE_BYTES_MAX - (1 << 10);
/// The limit in KiB on page bytes that are read but not yet sent, over all requests: sixteen full requests.
const READING_KIB_MAX: usize = 16 * (READ_BYTES_MAX >> 10);
/// The most that one request counts against the limit on buffered page bytes. A page above the whole limit would wait forever, and other
/// pages must be read beside it.
const READING_REQUEST_BYTES_MAX: u64 = (READING_KIB_MAX as u64) << 9;
/// The silence after which a caller is told that its pages wait for the object store, and told again.
const WAIT_NOTICE_AFTER: Duration = Duration::from_millis(100);
/// The number of page replies buffered for a connection.
const REPLIES_WAITING_MAX: usize = 4;
/// The minimum size of the parts into which a page is split when it is sent, even if the caller requests smaller ones.
const PART_BYTES_MIN: usize = 4 << 10;
/// The timeout for sending a page reply. After that the caller counts as gone and its buffered pages are freed.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit in KiB on uploads held in memory, over all callers. Further uploads wait.
const UPLOADING_KIB_MAX: usize = 1 << 20;
/// How long an upload waits for an object store that is known to be down. The caller gives an attempt 45 s, and must learn the reason.
const STORE_WAIT_MAX: Duration = Duration::from_secs(30);
/// The timeout between two parts of an upload.
const PART_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the name of the log that a node serves, and the Raft term that it believes is current; `None` while it knows no log.
pub(crate) type CurrentLog = Arc<dyn Fn() -> Option<(String, Term)> + Send + Sync>;

/// The gRPC service that serves pages and accepts segment uploads.
#[derive(Clone)]
pub(crate) struct PageService {
    store: Arc<PageStore>,
    log: CurrentLog,
    reading: Arc<Semaphore>,
    uploading: Arc<Semaphore>,
    scans: Arc<Scans>,
}

impl PageService {
    pub(crate) fn new(store: Arc<PageStore>, log: CurrentLog, scans: Scans) -> PageService {
        PageService {
            scans: Arc::new(scans),
            store,
            log,
            reading: Arc::new(Semaphore::new(READING_KIB_MAX)),
            uploading: Arc::new(Semaphore::new(UPLOADING_KIB_MAX)),
        }
    }

    pub(crate) fn into_server(self) -> FramedServer {
        FramedServer::new(self)
    }
}

#[tonic::async_trait]
impl v1::pages_server::Pages for PageService {
    type ReadPagesStream = std::pin::Pin<Box<dyn Stream<Item = Result<v1::ReadPagesReply, Status>> + Send>>;

    async fn upload(&self, request: Request<Streaming<v1::UploadRequest>>) -> Result<Response<v1::UploadReply>, Status> {
        let start = clock::now();
        let mut parts = request.into_inner();
        let header = match next_part(&mut parts).await? {
            Some(v1::upload_request::Part::Header(header)) => header,
            _ => return Err(Status::invalid_argument("an upload begins with a header")),
        };
        if header.length == 0 || header.length > UPLOAD_BYTES_MAX {
            return Err(Status::invalid_argument(format!("an upload has 1 to {UPLOAD_BYTES_MAX} bytes, not {}", header.length)));
        }
        let _room = acquire(&self.uploading, header.length).await?;
        let bytes = collect(&mut parts, &header).await?;
        let log = (self.log)().filter(|(log, _)| header.log_id.is_empty() || header.log_id == *log);
        let (_, term) = log.ok_or_else(|| Status::unavailable("this node has nothing of the log yet"))?;
        let (table, segment) = (TableId(header.table), SegmentId(header.segment));
        let outage = async {
            clock::sleep(STORE_WAIT_MAX).await;
            status_when_down(self.store.objects()).await
        };
        tokio::select! {
            biased;
            stored = Box::pin(self.store.store(table, segment, term, bytes)) => stored.map_err(|e| upload_status(&e))?,
            status = outage => return Err(status),
        }
        metrics::counter!("quire_storage_upload_bytes_total").increment(header.length);
        tracing::debug!(
            rpc = "upload",
            table = table.0,
            segment = %format_args!("{:016x}", segment.0),
            bytes = header.length,
            term = term.0,
            elapsed_ms = clock::since(start).as_millis() as u64,
            "segment stored"
        );
        Ok(Response::new(v1::UploadReply { term: term.0 }))
    }

    async fn read_pages(&self, request: Request<v1::ReadPagesRequest>) -> Result<Response<Self::ReadPagesStream>, Status> {
        let request = request.into_inner();
        let part_bytes = if request.part_bytes_max == 0 { usize::MAX } else { (request.part_bytes_max as usize).max(PART_BYTES_MIN) };
        let reads = checked(request.reads, part_bytes)?;
        let (replies, receiver) = mpsc::channel(REPLIES_WAITING_MAX);
        quire_kit::task::spawn(
            "read pages",
            send_pages(self.clone(), reads, Replies { sender: replies, part_bytes, accepts_waits: request.accepts_waits }),
        );
        Ok(Response::new(ReceiverStream::new(receiver).boxed()))
    }

    async fn scan(&self, request: Request<v1::ScanRequest>) -> Result<Response<v1::ScanReply>, Status> {
        self.scans.answer(&self.store, request.into_inner()).await.map(Response::new)
    }
}

/// Validates a request's page reads against the limits, and converts them.
fn checked(reads: Vec<v1::PageRead>, part_bytes: usize) -> Result<Vec<PageRead>, Status> {
    if reads.len() > READS_MAX {
        return Err(Status::invalid_argument(format!("{} pages asked for, at most {READS_MAX} at once", reads.len())));
    }
    let reads: Vec<PageRead> = reads.into_iter().map(PageRead::from).collect();
    let bytes: usize = reads.iter().map(|r| r.length as usize).sum();
    let bytes_max = match reads.len() {
        1 if part_bytes <= WHOLE_PAGE_BYTES_LIMIT => PAGE_BYTES_LIMIT,
        1 => WHOLE_PAGE_BYTES_LIMIT,
        _ => READ_BYTES_MAX,
    };
    if bytes > bytes_max {
        return Err(Status::invalid_argument(format!("{bytes} bytes asked for, at most {bytes_max} at once")));
    }
    if reads.iter().any(|r| r.offset.checked_add(u64::from(r.length)).is_none()) {
        return Err(Status::invalid_argument("a page beyond the end of all objects"));
    }
    Ok(reads)
}

/// Where and how a request's pages are sent.
struct Replies {
    sender: mpsc::Sender<Result<v1::ReadPagesReply, Status>>,
    part_bytes: usize,
    accepts_waits: bool,
}

impl Replies {
    /// Sends a reply. Returns `false` if the caller is gone, or as good as.
    async fn send(&self, reply: v1::ReadPagesReply) -> bool {
        matches!(clock::timeout(SEND_TIMEOUT, self.sender.send(Ok(reply))).await, Ok(Ok(())))
    }

    /// Waits for `work`, and tells the caller meanwhile if the wait is for the object store. Returns `None` if the caller is gone.
    async fn wait<T>(&self, is_for_store: bool, work: impl Future<Output = T>) -> Option<T> {
        if !is_for_store || !self.accepts_waits {
            return Some(work.await);
        }
        let mut work = std::pin::pin!(work);
        loop {
            if let Ok(done) = clock::timeout(WAIT_NOTICE_AFTER, &mut work).await {
                return Some(done);
            }
            let notice = v1::ReadPagesReply { result: Some(v1::read_pages_reply::Result::WaitsForStore(true)), ..Default::default() };
            if !self.send(notice).await {
                return None;
            }
        }
    }
}

/// Reads pages concurrently and sends each as soon as it is available.
async fn send_pages(service: PageService, reads: Vec<PageRead>, replies: Replies) {
    let start = clock::now();
    let count = reads.len();
    let (mut bytes, mut from_objects, mut failed) = (0, 0, 0);
    let are_uncached: Vec<bool> = reads.iter().map(|read| !service.store.has_cached(read)).collect();
    let mut uncached = are_uncached.iter().filter(|is_uncached| **is_uncached).count();
    let wanted = reads.iter().map(|read| u64::from(read.length)).sum::<u64>().min(READING_REQUEST_BYTES_MAX);
    // The replies end early without room, and the caller asks another node.
    let Some(Ok(mut room)) = replies.wait(uncached > 0, acquire(&service.reading, wanted)).await else { return };
    let mut pages = FuturesUnordered::new();
    for (index, page) in service.store.read_together(&reads).into_iter().enumerate() {
        pages.push(async move { (index, page.await) });
    }
    'pages: while let Some(Some((index, result))) = replies.wait(uncached > 0, pages.next()).await {
        uncached -= usize::from(are_uncached[index]);
        match &result {
            Ok((page, tier)) => {
                bytes += page.len() as u64;
                from_objects += u64::from(matches!(tier, Tier::Remote));
            }
            Err(_) => failed += 1,
        }
        for reply in in_replies(index, result, replies.part_bytes, service.store.objects()) {
            if !replies.send(reply).await {
                break 'pages;
            }
        }
        drop(room.split(reads[index].length as usize >> 10));
    }
    metrics::counter!("quire_storage_pages_total").increment(count as u64);
    metrics::counter!("quire_storage_page_bytes_total").increment(bytes);
    metrics::counter!("quire_storage_pages_failed_total").increment(failed);
    tracing::debug!(
        rpc = "read_pages",
        pages = count,
        bytes,
        from_objects,
        failed,
        elapsed_ms = clock::since(start).as_millis() as u64,
        "pages read"
    );
}

/// Splits a page into replies of at most `part_bytes`, or builds one error reply.
fn in_replies(index: usize, result: Result<(Bytes, Tier), PageError>, part_bytes: usize, objects: &Objects) -> Vec<v1::ReadPagesReply> {
    use v1::page_failure::Kind;
    use v1::read_pages_reply::Result as Reply;
    let reply = |result: Reply, tier: v1::Tier| v1::ReadPagesReply { index: index as u32, result: Some(result), tier: tier as i32 };
    match result {
        Ok((bytes, tier)) => {
            let tier = match tier {
                Tier::Remote => v1::Tier::ObjectStore,
                Tier::Memory | Tier::Disk => v1::Tier::StorageCache,
            };
            let part = |start: usize| bytes.slice(start..bytes.len().min(start.saturating_add(part_bytes)));
            (0..bytes.len().max(1)).step_by(part_bytes).map(|start| reply(Reply::Data(part(start)), tier)).collect()
        }
        Err(error) => {
            let kind = match &error {
                PageError::Corrupt { .. } => Kind::Corrupt,
                PageError::Missing { .. } => Kind::Missing,
                PageError::Unavailable { .. } => Kind::Unavailable,
                PageError::StoreDown { .. } if objects.outage().is_some() => Kind::StoreDown,
                PageError::StoreDown { .. } => Kind::StoreFailed,
            };
            let message = match error {
                PageError::StoreDown { reason, .. } => reason,
                other => other.to_string(),
            };
            let failure = v1::PageFailure { kind: kind as i32, message };
            vec![reply(Reply::Failure(failure), v1::Tier::Unspecified)]
        }
    }
}

/// Reserves `bytes` from a semaphore that counts KiB, for as long as the permit lives.
async fn acquire(room: &Arc<Semaphore>, bytes: u64) -> Result<tokio::sync::OwnedSemaphorePermit, Status> {
    let kib = bytes.div_ceil(1 << 10).max(1);
    let kib = u32::try_from(kib).map_err(|_| Status::invalid_argument("too many bytes"))?;
    room.clone().acquire_many_owned(kib).await.map_err(|_| Status::unavailable("shutting down"))
}

async fn next_part(parts: &mut Streaming<v1::UploadRequest>) -> Result<Option<v1::upload_request::Part>, Status> {
    let late = |_| Status::deadline_exceeded("the next part of the upload did not come");
    match clock::timeout(PART_TIMEOUT, parts.message()).await.map_err(late)?? {
        Some(message) => message.part.map(Some).ok_or_else(|| Status::invalid_argument("an empty part")),
        None => Ok(None),
    }
}

/// Receives a whole upload, and verifies its length and checksum against the header.
async fn collect(parts: &mut Streaming<v1::UploadRequest>, header: &v1::UploadHeader) -> Result<Bytes, Status> {
    let length = header.length as usize;
    let mut bytes = Vec::with_capacity(length);
    while let Some(part) = next_part(parts).await? {
        let v1::upload_request::Part::Data(data) = part else {
            return Err(Status::invalid_argument("a second header"));
        };
        if bytes.len() + data.len() > length {
            return Err(Status::invalid_argument(format!("an upload longer than the {length} bytes announced")));
        }
        bytes.extend_from_slice(&data);
    }
    if bytes.len() != length {
        // the caller may have been cut off; one that is alive tries again
        return Err(Status::aborted(format!("the upload ended after {} of {length} bytes", bytes.len())));
    }
    if page_checksum(&bytes) != header.checksum {
        return Err(Status::aborted("the upload's bytes were damaged on the way"));
    }
    Ok(Bytes::from(bytes))
}

fn upload_status(error: &StoreError) -> Status {
    let message = error.to_string();
    match error {
        StoreError::Taken { .. } => Status::already_exists(message),
        StoreError::Object(ObjectError::Full { .. }) => Status::resource_exhausted(message),
        StoreError::Object(ObjectError::Denied { .. }) => Status::permission_denied(message),
        StoreError::Object(_) => Status::unavailable(message),
    }
}

#[cfg(test)]
mod tests;
