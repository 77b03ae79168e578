//! A fake storage node with faults that a test can inject.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use quire_proto::v1;
use quire_types::{
    CatalogChange, Change, ColumnId, FIRST_DATABASE, PageId, PageRead, SchemaDef, SchemaId, SegmentId, TableId, Term, page_checksum,
};
use tokio::sync::{Notify, oneshot};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, Streaming};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    /// The next commit succeeds, but its reply is lost. Happens once.
    CommitThenLoseTheReply,
    NeverAnswerCommits,
    RefuseCommits,
    /// Rejects commit requests that contain this transaction.
    RefuseCommit(u128),
    /// The fake storage node answers that it cannot commit this transaction yet.
    NotYet(u128),
    /// A fault of the fake storage node: it delays the transaction with this id by back-pressure.
    HoldUp(u128),
    /// A fault of the fake storage node: it does not support long-lived streaming calls, so each request needs its own call.
    CallForEachRequest,
    /// Closes each long-lived streaming call after one reply.
    EndCalls,
    NeverAnswerPages,
    FailUploads,
    Full,
}

#[derive(Debug)]
pub(super) struct Inner {
    pub(super) hold_snapshots: AtomicBool,
    pub(super) snapshots: AtomicUsize,
    /// The number of long-lived streaming calls opened for snapshots.
    pub(super) snapshot_calls: AtomicUsize,
    pub(super) commit_calls: AtomicUsize,
    pub(super) page_requests: AtomicUsize,
    /// The number of segments whose metadata each request to the fake node asked for.
    pub(super) described: Mutex<Vec<usize>>,
    /// The segments that the fake node lists in full snapshots.
    pub(super) named: Mutex<v1::NamedSegments>,
    released: Notify,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    fault: Fault,
    log_id: String,
    lsn: u64,
    hint: Option<String>,
    /// The Raft term in which the fake node claims to be the leader; 0 if it does not.
    term: u64,
    known: Vec<u64>,
    commits: Vec<u128>,
    /// The transactions of each commit request that was not rejected.
    requests: Vec<Vec<u128>>,
    outcomes: HashMap<u128, u64>,
    pages: HashMap<PageId, Bytes>,
    uploads: HashMap<u64, Bytes>,
}

/// A running fake storage node, which stops when dropped.
#[derive(Debug)]
pub(super) struct Fake {
    inner: Arc<Inner>,
    address: String,
    stop: Mutex<Option<oneshot::Sender<()>>>,
    stopped: Mutex<Option<tokio::task::JoinHandle<()>>>,
}

impl std::ops::Deref for Fake {
    type Target = Inner;
    fn deref(&self) -> &Inner {
        &self.inner
    }
}

/// Builds a read request for a page that contains `content`.
pub(super) fn read(segment: u64, row_group: u32, content: &[u8]) -> PageRead {
    PageRead {
        page: PageId { segment: SegmentId(segment), row_group, column: ColumnId(1) },
        table: TableId(1),
        term: Term(1),
        offset: 4,
        length: content.len() as u32,
        checksum: page_checksum(content),
    }
}

impl Fake {
    pub(super) async fn start() -> Fake {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = State {
            fault: Fault::None,
            log_id: "log".to_string(),
            lsn: 0,
            hint: None,
            term: 0,
            known: vec![],
            commits: vec![],
            requests: vec![],
            outcomes: HashMap::new(),
            pages: HashMap::new(),
            uploads: HashMap::new(),
        };
        let inner = Arc::new(Inner {
            hold_snapshots: AtomicBool::new(false),
            snapshots: AtomicUsize::new(0),
            snapshot_calls: AtomicUsize::new(0),
            commit_calls: AtomicUsize::new(0),
            page_requests: AtomicUsize::new(0),
            described: Mutex::default(),
            named: Mutex::default(),
            released: Notify::new(),
            state: Mutex::new(state),
        });
        let (stop, stopping) = oneshot::channel::<()>();
        let server = tonic::transport::Server::builder()
            .add_service(
                v1::storage_server::StorageServer::new(Service(inner.clone()))
                    .max_decoding_message_size(64 << 20)
                    .max_encoding_message_size(64 << 20),
            )
            .add_service(
                v1::pages_server::PagesServer::new(Service(inner.clone()))
                    .max_decoding_message_size(64 << 20)
                    .max_encoding_message_size(64 << 20),
            )
            .add_service(v1::admin_server::AdminServer::new(Service(inner.clone())))
            .serve_with_incoming(TcpListenerStream::new(listener));
        let stopped = quire_kit::task::spawn("fake", async move {
            tokio::select! {
                biased;
                served = server => served.unwrap(),
                _ = stopping => {}
            }
        });
        Fake { inner, address, stop: Mutex::new(Some(stop)), stopped: Mutex::new(Some(stopped)) }
    }

    pub(super) fn address(&self) -> String {
        self.address.clone()
    }

    /// Cuts all connections and stops listening.
    pub(super) async fn stop(&self) {
        drop(self.stop.lock().take());
        let stopped = self.stopped.lock().take();
        if let Some(stopped) = stopped {
            stopped.await.unwrap();
        }
    }
}

impl Inner {
    pub(super) fn fault(&self, fault: Fault) {
        self.state.lock().fault = fault;
    }

    pub(super) fn follow(&self, hint: &str) {
        self.state.lock().hint = Some(hint.to_string());
    }

    pub(super) fn lead(&self, term: u64) {
        self.state.lock().term = term;
    }

    pub(super) fn replace_log(&self, log_id: &str) {
        let mut state = self.state.lock();
        state.log_id = log_id.to_string();
        state.lsn = 0;
    }

    pub(super) fn release_snapshots(&self) {
        self.hold_snapshots.store(false, SeqCst);
        self.released.notify_waiters();
    }

    pub(super) fn known(&self) -> Vec<u64> {
        self.state.lock().known.clone()
    }

    pub(super) fn commits(&self) -> Vec<u128> {
        self.state.lock().commits.clone()
    }

    pub(super) fn commit_requests(&self) -> Vec<Vec<u128>> {
        self.state.lock().requests.clone()
    }

    pub(super) fn uploaded(&self, segment: u64) -> Option<Bytes> {
        self.state.lock().uploads.get(&segment).cloned()
    }

    pub(super) fn put_page(&self, read: PageRead, content: &[u8]) {
        self.state.lock().pages.insert(read.page, Bytes::copy_from_slice(content));
    }

    pub(super) async fn until(&self, condition: impl Fn(&Inner) -> bool) {
        while !condition(self) {
            quire_kit::clock::sleep(Duration::from_millis(1)).await;
        }
    }

    fn leads(&self) -> Result<(), Status> {
        let Some(hint) = self.state.lock().hint.clone() else { return Ok(()) };
        let mut status = Status::failed_precondition("not the leader");
        status.metadata_mut().insert("quire-leader", hint.parse().unwrap());
        Err(status)
    }

    fn faulty(&self, fault: Fault) -> bool {
        self.state.lock().fault == fault
    }
}

#[derive(Clone)]
struct Service(Arc<Inner>);

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl v1::storage_server::Storage for Service {
    type SnapshotStream = Replies<v1::SnapshotReply>;
    type SnapshotsStream = Replies<v1::SnapshotReply>;
    type CommitsStream = Replies<v1::CommitReply>;
    type PastStream = Replies<v1::PastReply>;
    type ListenStream = Replies<v1::ListenReply>;
    type FollowStream = Replies<v1::FollowReply>;
    type ReadDeltasStream = Replies<v1::ReadDeltasReply>;
    type DescribeSegmentsStream = Replies<v1::DescribeSegmentsReply>;

    async fn hold_snapshots(&self, _: Request<v1::HoldSnapshotsRequest>) -> Result<Response<v1::HoldSnapshotsReply>, Status> {
        Ok(Response::new(v1::HoldSnapshotsReply {}))
    }

    async fn snapshot(&self, request: Request<v1::SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        self.0.leads()?;
        let request = request.into_inner();
        let parts: Vec<Result<v1::SnapshotReply, Status>> = {
            let mut state = self.0.state.lock();
            state.lsn += 1;
            state.known.push(request.known_lsn);
            let full = request.log_id != state.log_id;
            let from = if full { 0 } else { request.known_lsn };
            (from + 1..=state.lsn)
                .map(|lsn| {
                    let schema = SchemaDef { id: SchemaId(1000 + lsn as u32), name: format!("s{lsn}"), database: FIRST_DATABASE.0 };
                    let change = Change::catalog(CatalogChange::CreateSchema(schema));
                    Ok(v1::SnapshotReply {
                        log_id: state.log_id.clone(),
                        lsn: state.lsn,
                        full,
                        continues: lsn < state.lsn,
                        changes: vec![v1::Change::from(&change)],
                        segments: Some(self.0.named.lock().clone())
                            .filter(|named| full && lsn == 1 && !named.ids.is_empty())
                            .into_iter()
                            .collect(),
                        ..Default::default()
                    })
                })
                .collect()
        };
        let released = self.0.released.notified();
        self.0.snapshots.fetch_add(1, SeqCst);
        if self.0.hold_snapshots.load(SeqCst) {
            released.await;
        }
        Ok(Response::new(futures::stream::iter(parts).boxed()))
    }

    async fn snapshots(&self, request: Request<Streaming<v1::SnapshotRequest>>) -> Result<Response<Self::SnapshotsStream>, Status> {
        self.0.snapshot_calls.fetch_add(1, SeqCst);
        if self.0.faulty(Fault::CallForEachRequest) {
            return Err(Status::unimplemented("an earlier version"));
        }
        let most = if self.0.faulty(Fault::EndCalls) { 1 } else { usize::MAX };
        let service = self.clone();
        let replies = request.into_inner().take(most).and_then(move |request| {
            let service = service.clone();
            async move { Ok(service.snapshot(Request::new(request)).await?.into_inner()) }
        });
        Ok(Response::new(replies.try_flatten().boxed()))
    }

    async fn past(&self, _: Request<v1::PastRequest>) -> Result<Response<Self::PastStream>, Status> {
        Err(Status::unimplemented("an earlier version"))
    }

    async fn follow(&self, _: Request<v1::FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        Err(Status::unimplemented("an earlier version"))
    }

    /// Streams the next commit's notification, and then ends the stream.
    async fn listen(&self, request: Request<v1::ListenRequest>) -> Result<Response<Self::ListenStream>, Status> {
        self.0.leads()?;
        let lsn = request.into_inner().after_lsn + 1;
        let told = v1::Notification { channel: "c".into(), payload: lsn.to_string(), pid: 1, database: 0 };
        let reply = Ok(v1::ListenReply { lsn, notifications: vec![told] });
        Ok(Response::new(futures::stream::iter([reply, Err(Status::unavailable("gone"))]).boxed()))
    }

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Result<Response<v1::CommitReply>, Status> {
        self.0.leads()?;
        if self.0.faulty(Fault::NeverAnswerCommits) {
            futures::future::pending::<()>().await;
        }
        let mut state = self.0.state.lock();
        let v1::CommitRequest { commits, lets_wait, waited, .. } = request.into_inner();
        let txns: Vec<u128> = commits.iter().map(|c| u128::from_be_bytes(c.txn_id.as_ref().try_into().unwrap())).collect();
        let refused = state.fault == Fault::RefuseCommits || txns.iter().any(|txn| state.fault == Fault::RefuseCommit(*txn));
        if refused {
            return Err(Status::invalid_argument("nonsense"));
        }
        if txns.iter().any(|txn| state.fault == Fault::NotYet(*txn)) {
            return Err(Status::unimplemented("it needs level 7"));
        }
        state.requests.push(txns.clone());
        let (mut outcomes, mut wait_ms) = (vec![], vec![]);
        for (place, txn) in txns.into_iter().enumerate() {
            let is_held_up = lets_wait && state.fault == Fault::HoldUp(txn) && !waited.contains(&(place as u32));
            wait_ms.push(if is_held_up { 1000 } else { 0 });
            if is_held_up {
                outcomes.push(v1::Outcome::default());
                continue;
            }
            state.commits.push(txn);
            let next = state.lsn + 1;
            let lsn = *state.outcomes.entry(txn).or_insert(next);
            state.lsn = state.lsn.max(lsn);
            outcomes.push(v1::Outcome::from(&quire_types::Outcome::Committed(quire_types::Lsn(lsn))));
        }
        if state.fault == Fault::CommitThenLoseTheReply {
            state.fault = Fault::None;
            return Err(Status::unavailable("the reply was lost"));
        }
        Ok(Response::new(v1::CommitReply { outcomes, wait_ms, ..Default::default() }))
    }

    async fn commits(&self, request: Request<Streaming<v1::CommitRequest>>) -> Result<Response<Self::CommitsStream>, Status> {
        self.0.commit_calls.fetch_add(1, SeqCst);
        if self.0.faulty(Fault::CallForEachRequest) {
            return Err(Status::unimplemented("an earlier version"));
        }
        let most = if self.0.faulty(Fault::EndCalls) { 1 } else { usize::MAX };
        let service = self.clone();
        let replies = request.into_inner().take(most).and_then(move |request| {
            let service = service.clone();
            async move { Ok(service.commit(Request::new(request)).await?.into_inner()) }
        });
        Ok(Response::new(replies.boxed()))
    }

    async fn transaction_outcome(
        &self,
        request: Request<v1::TransactionOutcomeRequest>,
    ) -> Result<Response<v1::TransactionOutcomeReply>, Status> {
        self.0.leads()?;
        let txn = u128::from_be_bytes(request.into_inner().txn_id.as_ref().try_into().unwrap());
        let lsn = self.0.state.lock().outcomes.get(&txn).copied();
        let outcome = lsn.map(|lsn| v1::Outcome::from(&quire_types::Outcome::Committed(quire_types::Lsn(lsn))));
        Ok(Response::new(v1::TransactionOutcomeReply { outcome }))
    }

    async fn read_deltas(&self, request: Request<v1::ReadDeltasRequest>) -> Result<Response<Self::ReadDeltasStream>, Status> {
        let replies = request.into_inner().first.into_iter().map(|first| {
            let rows = if first % 2 == 0 { Bytes::from(first.to_string()) } else { Bytes::new() };
            Ok(v1::ReadDeltasReply { first, rows })
        });
        Ok(Response::new(futures::stream::iter(replies.collect::<Vec<_>>()).boxed()))
    }

    async fn describe_segments(
        &self,
        request: Request<v1::DescribeSegmentsRequest>,
    ) -> Result<Response<Self::DescribeSegmentsStream>, Status> {
        let v1::DescribeSegmentsRequest { table, segments, .. } = request.into_inner();
        self.0.described.lock().push(segments.len());
        // Even ones are known, as deltas are.
        let known = segments.into_iter().filter(|id| id % 2 == 0).map(|id| v1::SegmentMeta { id, table, ..Default::default() });
        let replies = known.map(|segment| Ok(v1::DescribeSegmentsReply { segments: vec![segment] }));
        Ok(Response::new(futures::stream::iter(replies.collect::<Vec<_>>()).boxed()))
    }
}

#[tonic::async_trait]
impl v1::pages_server::Pages for Service {
    type ReadPagesStream = Replies<v1::ReadPagesReply>;

    async fn scan(&self, _: Request<v1::ScanRequest>) -> Result<Response<v1::ScanReply>, Status> {
        Err(Status::unimplemented("as an earlier version"))
    }

    async fn upload(&self, request: Request<Streaming<v1::UploadRequest>>) -> Result<Response<v1::UploadReply>, Status> {
        if self.0.faulty(Fault::FailUploads) {
            return Err(Status::unavailable("broken"));
        }
        if self.0.faulty(Fault::Full) {
            return Err(Status::resource_exhausted("no space left on device"));
        }
        let mut parts = request.into_inner();
        let Some(v1::upload_request::Part::Header(header)) = parts.message().await?.unwrap().part else {
            return Err(Status::invalid_argument("no header"));
        };
        let mut bytes = Vec::new();
        while let Some(part) = parts.message().await? {
            let Some(v1::upload_request::Part::Data(data)) = part.part else {
                return Err(Status::invalid_argument("no data"));
            };
            assert!(data.len() <= 1 << 20);
            bytes.extend_from_slice(&data);
        }
        assert_eq!((bytes.len() as u64, page_checksum(&bytes)), (header.length, header.checksum));
        self.0.state.lock().uploads.insert(header.segment, Bytes::from(bytes));
        Ok(Response::new(v1::UploadReply { term: 5 }))
    }

    async fn read_pages(&self, request: Request<v1::ReadPagesRequest>) -> Result<Response<Self::ReadPagesStream>, Status> {
        self.0.page_requests.fetch_add(1, SeqCst);
        if self.0.faulty(Fault::NeverAnswerPages) {
            futures::future::pending::<()>().await;
        }
        let v1::ReadPagesRequest { reads, part_bytes_max, .. } = request.into_inner();
        let length: usize = reads.iter().map(|r| r.length as usize).sum();
        assert!(reads.len() <= 4096 && length <= 16 << 20, "{} pages, {length} bytes", reads.len());
        let inner = self.0.clone();
        // in reverse: replies may come in any order
        let replies = reads.into_iter().enumerate().rev().flat_map(move |(index, read)| {
            use v1::read_pages_reply::Result as Reply;
            let read = PageRead::from(read);
            let results = match inner.state.lock().pages.get(&read.page) {
                // storage nodes that know of no parts send whole pages
                Some(bytes) if index % 2 == 0 => vec![Reply::Data(bytes.clone())],
                Some(bytes) => bytes.chunks(part_bytes_max as usize).map(|part| Reply::Data(Bytes::copy_from_slice(part))).collect(),
                None => vec![Reply::Failure(v1::PageFailure { kind: v1::page_failure::Kind::Missing as i32, message: String::new() })],
            };
            results.into_iter().map(move |result| Ok(v1::ReadPagesReply { index: index as u32, result: Some(result), tier: 0 }))
        });
        Ok(Response::new(futures::stream::iter(replies.collect::<Vec<_>>()).boxed()))
    }
}

#[tonic::async_trait]
impl v1::admin_server::Admin for Service {
    async fn status(&self, _request: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        let term = self.0.state.lock().term;
        Ok(Response::new(v1::StatusReply { applied_lsn: 42, node_id: 1, leader: term.min(1), term, ..Default::default() }))
    }

    async fn holds(&self, _: Request<v1::HoldsRequest>) -> Result<Response<v1::HoldsReply>, Status> {
        Err(Status::unimplemented("an earlier version"))
    }

    async fn change_members(&self, _: Request<v1::ChangeMembersRequest>) -> Result<Response<v1::ChangeMembersReply>, Status> {
        Err(Status::unimplemented("there are no members"))
    }

    async fn demote(&self, _: Request<v1::DemoteRequest>) -> Result<Response<v1::DemoteReply>, Status> {
        Err(Status::failed_precondition("the database is a standby"))
    }

    async fn promote(&self, request: Request<v1::PromoteRequest>) -> Result<Response<v1::PromoteReply>, Status> {
        Ok(Response::new(v1::PromoteReply { lsn: request.into_inner().to_lsn.unwrap_or(42), ..Default::default() }))
    }
}
