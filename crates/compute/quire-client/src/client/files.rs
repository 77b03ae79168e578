//! The lake's files, through page servers or storage nodes.
//!
//! Reads and listings run in tasks of their own. A caller that reads ahead may not poll them for long, and a reply that nobody takes would
//! hold up all others on its connection.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, RemoteHandle};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::{Backoff, random, task};
use quire_proto::v1;
use quire_proto::v1::put_file_request::Part;
use quire_types::{CatalogQuestion, FILE_PART_BYTES_MAX, FileError, FileInfo, LocationInfo, SegmentId, TRANSFER_BYTES_PER_SECOND_MIN};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::client::StorageClient;
use crate::error::{RetryVerdict, reason};
use crate::group::node::Node;
use crate::group::nodes::Member;

/// How long the list of locations is used. It changes only when storage nodes restart.
const LOCATIONS_AGE_MAX: Duration = Duration::from_secs(5);
/// The time for a call that a node answers from its memory.
const LOCATIONS_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for a read at one node, which gives up sooner by itself. The connection's pings notice a dead node within seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(45);
/// The time for a listing or a question to a catalog, which may take thousands of requests in turn.
const LIST_TIMEOUT: Duration = Duration::from_secs(600);
/// The time for a file to become durable after its last byte, in addition to its transfer time. It may wait behind other files.
const PUT_TIMEOUT: Duration = Duration::from_secs(600);
/// How long nodes that cannot be reached are tried again, as for a page.
const RETRY_TIME: Duration = Duration::from_secs(30);
const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The number of nodes that must find a location unavailable. Each has made its own retries.
const OPINIONS_MAX: usize = 2;
/// The parts of one range that are read at once: 64 MiB in one round trip.
const PARTS_AT_ONCE: usize = 32;
/// The bytes for which a read counts at least.
const READ_UNIT_BYTES: u64 = 512 << 10;
/// The units of a node's reads in flight: 512 small requests, or 256 MiB.
const READ_UNITS_MAX: usize = 512;
/// The size of one message of a put: small enough to interleave with other calls.
const PUT_PART_BYTES: usize = 1 << 20;

/// What a node answers, unless the node or the link to it fails.
type Answer<T> = Result<Result<T, FileError>, Status>;

/// A client's state for the lake.
#[derive(Debug)]
pub(super) struct LakeState {
    /// The locations, and when they were asked for.
    locations: Mutex<Option<(Arc<[LocationInfo]>, Instant)>>,
    reading: Semaphore,
}

impl LakeState {
    pub(super) fn new() -> LakeState {
        LakeState { locations: Mutex::new(None), reading: Semaphore::new(READ_UNITS_MAX) }
    }
}

impl StorageClient {
    /// Returns the locations that the operator has named at the storage nodes. Nodes of an older version have none.
    pub async fn lake_locations(&self) -> Result<Arc<[LocationInfo]>, FileError> {
        let known = self.inner.lake.locations.lock().clone();
        if let Some((locations, asked)) = known
            && clock::since(asked) < LOCATIONS_AGE_MAX
        {
            return Ok(locations);
        }
        let mut members = self.inner.nodes.members().to_vec();
        members.sort_by_cached_key(|member| member.pages.is_down());
        let locations: Arc<[LocationInfo]> = ask_in_turn(members, LOCATIONS_TIMEOUT, |node| ask_for_locations(node).boxed()).await?.into();
        *self.inner.lake.locations.lock() = Some((locations.clone(), clock::now()));
        Ok(locations)
    }

    /// Lists the files that match `pattern`, sorted by path. The pattern is a file, a folder or a glob, and a folder means all files below
    /// it, hidden ones too.
    pub async fn list_files(&self, location: &str, pattern: &str) -> Result<Vec<FileInfo>, FileError> {
        let request = v1::ListFilesRequest { location: location.to_string(), pattern: pattern.to_string() };
        detach(ask_in_turn(self.any_nodes(), LIST_TIMEOUT, move |node| ask_for_list(node, request.clone()).boxed())).await
    }

    /// Reads exactly this range of this version of a file. Large ranges are read in parts, side by side.
    pub async fn read_file(&self, location: &str, file: &FileInfo, range: Range<u64>) -> Result<Bytes, FileError> {
        if range.start > range.end || range.end > file.bytes {
            return Err(FileError::Invalid(format!("file \"{}\" has {} bytes, and not the bytes {range:?}", file.path, file.bytes)));
        }
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let length = range.end - range.start;
        let whole = v1::ReadFileRequest { location: location.to_string(), file: Some(file.clone().into()), offset: range.start, length };
        if length <= FILE_PART_BYTES_MAX {
            return self.read_file_part(whole).await;
        }
        let client = self.clone();
        let read = move |part: Range<u64>| {
            client.read_file_part(v1::ReadFileRequest { offset: part.start, length: part.end - part.start, ..whole.clone() })
        };
        let mut parts = stream::iter(parts_of(range)).map(read).buffered(PARTS_AT_ONCE).boxed();
        // A manifest may claim any size, so more memory is taken only for bytes that have come.
        let mut bytes = Vec::with_capacity(length.min(PARTS_AT_ONCE as u64 * FILE_PART_BYTES_MAX) as usize);
        while let Some(part) = parts.next().await {
            bytes.extend_from_slice(&part?);
        }
        Ok(bytes.into())
    }

    /// Writes a new file, never over another. After an error there is no partial file. If the node fails at the very end, the whole file
    /// may exist.
    pub async fn put_file(&self, location: &str, path: &str, parts: BoxStream<'static, Result<Bytes, FileError>>) -> Result<(), FileError> {
        // The parts come only once, so a node is chosen before the first is taken.
        let name = location.to_string();
        let node = ask_in_turn(self.any_nodes(), LOCATIONS_TIMEOUT, move |node| ask_for_location(node, name.clone()).boxed()).await?;
        let (sender, receiver) = mpsc::channel(1);
        let mut answer = detach(ask_for_put(node.clone(), receiver).boxed());
        let target = v1::PutFileTarget { location: location.to_string(), path: path.to_string() };
        let answered = tokio::select! {
            biased;
            early = &mut answer => early,
            length = send_parts(sender, target, parts) => {
                let timeout = PUT_TIMEOUT + Duration::from_secs(length? / TRANSFER_BYTES_PER_SECOND_MIN);
                clock::timeout(timeout, answer).await.unwrap_or_else(|_| Err(no_answer(timeout)))
            }
        };
        answered.map_err(|status| FileError::Unavailable(format!("cannot write file \"{path}\": {}", reason(node.address(), &status))))?
    }

    /// Asks a location's Iceberg REST catalog, and returns JSON: an array of the tables' names, or a table's metadata.
    pub async fn ask_catalog(&self, location: &str, question: &CatalogQuestion) -> Result<Bytes, FileError> {
        let (namespace, table) = match question.clone() {
            CatalogQuestion::Tables { namespace } => (namespace, None),
            CatalogQuestion::Table { namespace, table } => (namespace, Some(table)),
        };
        let request = v1::AskCatalogRequest { location: location.to_string(), namespace, table };
        detach(ask_in_turn(self.any_nodes(), LIST_TIMEOUT, move |node| ask_for_json(node, request.clone()).boxed())).await
    }

    /// Starts to read one part at the node that caches it, as its file and offset decide.
    fn read_file_part(&self, request: v1::ReadFileRequest) -> RemoteHandle<Result<Bytes, FileError>> {
        let path = request.file.as_ref().map_or("", |file| file.path.as_str());
        let key = SegmentId(xxh3_64_with_seed(path.as_bytes(), request.offset));
        let inner = self.inner.clone();
        detach(Box::pin(async move {
            let units = request.length.div_ceil(READ_UNIT_BYTES) as u32;
            let _room = inner.lake.reading.acquire_many(units).await.expect("the semaphore is never closed");
            ask_in_turn(inner.nodes.in_order(key, 0), READ_TIMEOUT, move |node| ask_for_range(node, request.clone()).boxed()).await
        }))
    }

    /// Returns the nodes to ask for something that no cache has.
    fn any_nodes(&self) -> Vec<Member> {
        self.inner.nodes.in_order(SegmentId(random::u64()), 0)
    }
}

/// Divides a range into the fewest parts that a request may have, of about one size.
fn parts_of(range: Range<u64>) -> impl Iterator<Item = Range<u64>> + Send {
    let length = range.end - range.start;
    let step = length.div_ceil(length.div_ceil(FILE_PART_BYTES_MAX));
    let end = range.end;
    range.step_by(step as usize).map(move |start| start..end.min(start.saturating_add(step)))
}

/// Runs work in a task, which ends when the handle is dropped.
fn detach<T: Send + 'static>(work: BoxFuture<'static, T>) -> RemoteHandle<T> {
    let (running, handle) = work.remote_handle();
    task::spawn("lake request", running);
    handle
}

/// Asks one node after the other, until one has an answer that does not depend on the node. `timeout` is for each attempt.
fn ask_in_turn<T: Send + 'static>(
    mut nodes: Vec<Member>,
    timeout: Duration,
    ask: impl Fn(Arc<Node>) -> BoxFuture<'static, Answer<T>> + Send + Sync + 'static,
) -> BoxFuture<'static, Result<T, FileError>> {
    Box::pin(async move {
        let began = clock::now();
        let mut backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let mut last = String::from("no storage address is configured");
        let mut unknown = None;
        let mut outages = vec![];
        loop {
            for member in std::mem::take(&mut nodes) {
                match clock::timeout(timeout, ask(member.node.clone())).await.unwrap_or_else(|_| Err(no_answer(timeout))) {
                    // The nodes get a new location one by one.
                    Ok(Err(error @ FileError::UnknownLocation(_))) => unknown = Some(error),
                    Ok(Err(error @ FileError::Unavailable(_))) if outages.len() + 1 < OPINIONS_MAX => outages.push(error),
                    Ok(answer) => return answer,
                    Err(status) => {
                        last = reason(member.node.address(), &status);
                        tracing::debug!(reason = last, "a request for the lake failed, trying another node");
                        if matches!(RetryVerdict::of(&status), RetryVerdict::Elsewhere) {
                            member.pages.mark_down();
                            nodes.push(member);
                        }
                    }
                }
            }
            let answer = outages.pop().or(unknown.take());
            if answer.is_some() || nodes.is_empty() || clock::since(began) > RETRY_TIME {
                return Err(answer.unwrap_or_else(|| FileError::Unavailable(format!("storage is unavailable: {last}"))));
            }
            backoff.wait().await;
        }
    })
}

fn no_answer(timeout: Duration) -> Status {
    Status::deadline_exceeded(format!("no answer within {} s", timeout.as_secs()))
}

/// Returns a reply's value, unless the reply has a failure.
fn value_unless<T>(failure: Option<v1::FileFailure>, value: T) -> Result<T, FileError> {
    failure.map_or(Ok(value), |failure| Err(failure.into()))
}

async fn ask_for_locations(node: Arc<Node>) -> Answer<Vec<LocationInfo>> {
    match node.files()?.locations(v1::LakeLocationsRequest {}).await {
        Ok(reply) => Ok(Ok(reply.into_inner().locations.into_iter().map(LocationInfo::from).collect())),
        Err(status) if status.code() == Code::Unimplemented => Ok(Ok(vec![])),
        Err(status) => Err(status),
    }
}

/// Returns the node if it has the location.
async fn ask_for_location(node: Arc<Node>, name: String) -> Answer<Arc<Node>> {
    let locations = ask_for_locations(node.clone()).await?;
    Ok(locations.and_then(|locations| match locations.iter().any(|location| location.name == name) {
        true => Ok(node),
        false => Err(FileError::UnknownLocation(format!("the lake has no location \"{name}\""))),
    }))
}

async fn ask_for_list(node: Arc<Node>, request: v1::ListFilesRequest) -> Answer<Vec<FileInfo>> {
    let mut replies = node.files()?.list(request).await?.into_inner();
    let mut files = vec![];
    while let Some(reply) = replies.message().await? {
        if let Some(failure) = reply.failure {
            return Ok(Err(failure.into()));
        }
        files.extend(reply.files.into_iter().map(FileInfo::from));
    }
    Ok(Ok(files))
}

async fn ask_for_range(node: Arc<Node>, request: v1::ReadFileRequest) -> Answer<Bytes> {
    let length = request.length;
    let reply = node.files()?.read(request).await?.into_inner();
    if reply.failure.is_none() && reply.data.len() as u64 != length {
        return Err(Status::data_loss(format!("{} bytes have come instead of {length}", reply.data.len())));
    }
    Ok(value_unless(reply.failure, reply.data))
}

async fn ask_for_json(node: Arc<Node>, request: v1::AskCatalogRequest) -> Answer<Bytes> {
    let reply = node.files()?.ask_catalog(request).await?.into_inner();
    Ok(value_unless(reply.failure, reply.json))
}

async fn ask_for_put(node: Arc<Node>, requests: mpsc::Receiver<v1::PutFileRequest>) -> Answer<()> {
    let reply = node.files()?.put(ReceiverStream::new(requests)).await?.into_inner();
    Ok(value_unless(reply.failure, ()))
}

/// Sends the messages of a put, and returns the file's length. Stops early if the call has ended, whose answer then says why.
async fn send_parts(
    sender: mpsc::Sender<v1::PutFileRequest>,
    target: v1::PutFileTarget,
    mut parts: BoxStream<'static, Result<Bytes, FileError>>,
) -> Result<u64, FileError> {
    let message = |part: Part| v1::PutFileRequest { part: Some(part) };
    let mut length = 0;
    let mut is_open = sender.send(message(Part::Target(target))).await.is_ok();
    while is_open && let Some(part) = parts.next().await {
        let mut bytes = part?;
        length += bytes.len() as u64;
        while is_open && !bytes.is_empty() {
            let piece = bytes.split_to(bytes.len().min(PUT_PART_BYTES));
            is_open = sender.send(message(Part::Data(piece))).await.is_ok();
        }
    }
    if is_open && let Ok(slot) = sender.reserve().await {
        slot.send(message(Part::Length(length)));
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_cover_a_range_and_fit_a_request() {
        for length in [1, FILE_PART_BYTES_MAX, FILE_PART_BYTES_MAX + 1, 7 * FILE_PART_BYTES_MAX - 3] {
            let parts: Vec<Range<u64>> = parts_of(5..5 + length).collect();
            assert_eq!(parts.len() as u64, length.div_ceil(FILE_PART_BYTES_MAX));
            assert_eq!((parts[0].start, parts[parts.len() - 1].end), (5, 5 + length));
            assert!(parts.windows(2).all(|pair| pair[0].end == pair[1].start));
            assert!(parts.iter().all(|part| part.end - part.start <= FILE_PART_BYTES_MAX));
        }
    }
}
