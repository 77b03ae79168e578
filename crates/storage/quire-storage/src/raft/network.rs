//! Raft's messages over gRPC.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{Stream, StreamExt, TryStreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use quire_kit::{Shutdown, clock};
use quire_link::ReusableCall;
use quire_proto::v1;
use quire_proto::v1::raft_client::RaftClient;
use quire_proto::v1::snapshot_part::Part;
use tokio::sync::mpsc;
use tonic::Status;

use super::Group;
use super::cluster::Cluster;
use super::codec::{ProtobufCodec, decode, encode};
use super::commit_notices;
use super::large_entries::{LargeEntrySender, carried, carried_mut};
use super::messages::{AppendAnswer, Candidacy};
use super::node_address::NodeAddress;
use super::peer_connections::{Connector, PeerChannel};
use super::runtime::CALL_MAX;
use super::snapshot::SnapshotBytes;
use super::spare_followers::{self, Followers};
use crate::replica::PublishedState;

/// The size of one part of a snapshot transfer.
const PART_BYTES: usize = 1 << 20;
/// The base timeout for entries or a snapshot to arrive and be flushed, which grows with their size. A timeout restarts the transfer. The
/// connection detects a dead node, and heartbeats have their own connection.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
const TRANSFER_BYTES_PER_SECOND: usize = 1 << 20;
/// The maximum size of a message between storage nodes: the largest commit's entry plus headroom.
pub(crate) const MESSAGE_BYTES_MAX: usize = 288 << 20;

/// The maximum size of a Raft append sent over the persistent stream. A larger append gets its own call, whose buffers are freed
/// afterwards.
const KEPT_CALL_BYTES_MAX: usize = 1 << 20;

/// Makes connections to the other nodes.
#[derive(Clone)]
pub(crate) struct Network {
    cluster: Cluster,
    connector: Connector,
    published: Arc<PublishedState>,
    ahead: Arc<LargeEntrySender>,
    followers: Arc<Followers>,
    raft_stopped: Shutdown,
}

impl Network {
    /// Creates the network, whose appends under way end at `raft_stopped`.
    pub(crate) fn new(cluster: Cluster, connector: Connector, published: Arc<PublishedState>, raft_stopped: Shutdown) -> Network {
        Network { ahead: LargeEntrySender::new(cluster.clone()), cluster, connector, published, followers: Arc::default(), raft_stopped }
    }

    /// Returns the sender that transfers large log entries to followers before the Raft append requests that contain them.
    pub(crate) fn ahead(&self) -> Arc<LargeEntrySender> {
        self.ahead.clone()
    }
}

fn connect(connector: &Connector, address: &str) -> Option<RaftClient<PeerChannel>> {
    let client = RaftClient::new(connector.connect(address)?);
    Some(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
}

impl RaftNetworkFactory<Group> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &NodeAddress) -> Peer {
        self.ahead.register_node(target, || connect(&self.connector, &node.addr));
        Peer {
            cluster: self.cluster.clone(),
            node: target,
            address: node.addr.clone(),
            client: connect(&self.connector, &node.addr),
            reachable: AtomicBool::new(true),
            published: self.published.clone(),
            ahead: self.ahead.clone(),
            appends: ReusableCall::default(),
            told: commit_notices::LastNotice::default(),
            followers: self.followers.clone(),
            next_pause: Arc::default(),
            has_appended: false,
            raft_stopped: self.raft_stopped.clone(),
        }
    }
}

/// A connection to one node.
pub(crate) struct Peer {
    cluster: Cluster,
    node: u64,
    address: String,
    /// The gRPC client; `None` if the address is invalid.
    client: Option<RaftClient<PeerChannel>>,
    /// Whether the node answered the last call.
    reachable: AtomicBool,
    /// The source of the current Raft encoding and list of voters.
    published: Arc<PublishedState>,
    ahead: Arc<LargeEntrySender>,
    appends: ReusableCall<v1::RaftMessage, v1::RaftMessage>,
    told: commit_notices::LastNotice,
    followers: Arc<Followers>,
    next_pause: spare_followers::NextPause,
    /// Whether this connection has carried entries. False for the connection that carries heartbeats.
    has_appended: bool,
    raft_stopped: Shutdown,
}

#[derive(Clone, Copy)]
enum Call {
    Append,
    AppendAhead,
    Vote,
    PreVote,
    TransferLeader,
}

impl Peer {
    fn client(&self) -> Result<RaftClient<PeerChannel>, Unreachable<Group>> {
        let bad = || Unreachable::new(&io::Error::other(format!("{} is no address", self.address)));
        self.client.clone().ok_or_else(bad)
    }

    /// Logs when a node becomes unreachable or reachable again, rather than at every heartbeat.
    fn note(&self, failure: Option<&Status>) {
        let was_reachable = self.reachable.swap(failure.is_none(), Ordering::Relaxed);
        match failure {
            Some(status) if was_reachable => {
                tracing::info!(node = self.address, reason = status.message(), "another storage node does not answer")
            }
            None if !was_reachable => tracing::info!(node = self.address, "another storage node answers again"),
            _ => {}
        }
    }

    async fn call<Q: ProtobufCodec, A: ProtobufCodec>(&self, call: Call, request: &Q, deadline: Duration) -> Result<A, RPCError<Group>> {
        let payload = encode(self.published.agreed().form(), request).map_err(|e| NetworkError::new(&e))?;
        let message = self.cluster.message(self.node, payload);
        self.answer(self.ask(call, message, deadline).await?)
    }

    /// Sends one Raft message, and returns the reply's payload or the gRPC error. Only `deadline` ends a call without an answer: openraft
    /// waits for as long as it takes.
    async fn ask(&self, call: Call, message: v1::RaftMessage, deadline: Duration) -> Result<Result<Bytes, Status>, Unreachable<Group>> {
        let mut message = tonic::Request::new(message);
        message.set_timeout(deadline);
        let mut client = self.client()?;
        let answer = async move {
            match call {
                Call::Append => client.append(message).await,
                Call::AppendAhead => client.append_ahead(message).await,
                Call::Vote => client.vote(message).await,
                Call::PreVote => client.pre_vote(message).await,
                Call::TransferLeader => client.transfer_leader(message).await,
            }
        };
        let answer = clock::timeout(deadline, answer).await.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")));
        Ok(answer.map(|answer| answer.into_inner().payload))
    }

    fn answer<A: ProtobufCodec>(&self, answer: Result<Bytes, Status>) -> Result<A, RPCError<Group>> {
        self.note(answer.as_ref().err());
        let answer = answer.map_err(|status| match status.code() {
            tonic::Code::Unavailable | tonic::Code::Unknown | tonic::Code::FailedPrecondition => {
                RPCError::Unreachable(Unreachable::new(&status))
            }
            _ => RPCError::Network(NetworkError::new(&status)),
        })?;
        Ok(decode(&answer).map_err(|e| NetworkError::new(&e))?)
    }

    /// Sends a heartbeat every `interval` until one is answered, so that a slow reply does not make the follower start an election. Any
    /// answered call counts, since all began after openraft's request.
    async fn send_heartbeats(&self, sign: &AppendEntriesRequest<Group>, interval: Duration) -> Result<AppendAnswer, RPCError<Group>> {
        let mut calls = FuturesUnordered::new();
        loop {
            calls.push(self.call(Call::Append, sign, CALL_MAX));
            if let Ok(Some(answer)) = clock::timeout(interval, calls.next()).await {
                return answer;
            }
        }
    }

    /// Sends a small append over the persistent stream. Returns `None` if the node's version lacks that call.
    async fn append_small(&self, request: &AppendEntriesRequest<Group>) -> Result<Option<AppendAnswer>, RPCError<Group>> {
        let Some(client) = &self.client else { return Ok(None) };
        let payload = encode(self.published.agreed().form(), request).map_err(|e| NetworkError::new(&e))?;
        let message = self.cluster.message(self.node, payload);
        let open = |messages| async move { client.clone().appends(messages).await };
        let answer = clock::timeout(TRANSFER_TIMEOUT, self.appends.ask(&message, open)).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer to an append in time")));
        answer.transpose().map(|answer| self.answer(answer.map(|answer| answer.payload))).transpose()
    }

    /// Sends a Raft append in its own gRPC call.
    async fn append_alone(&self, request: &AppendEntriesRequest<Group>) -> Result<AppendAnswer, RPCError<Group>> {
        match self.append_rest(request).await {
            Some(answer) => answer,
            None => self.call(Call::Append, request, append_deadline(request)).await,
        }
    }

    /// Sends a Raft append without the large entries that were transferred beforehand. Returns `None` if the node has none of them or no
    /// longer has them.
    async fn append_rest(&self, whole: &AppendEntriesRequest<Group>) -> Option<Result<AppendAnswer, RPCError<Group>>> {
        let mut there = vec![];
        for (entry, carrying) in whole.entries.iter().enumerate() {
            for (part, bytes) in carried(carrying).iter().enumerate() {
                if let Some(name) = self.ahead.name_at(self.node, bytes).await {
                    there.push((entry, part, name));
                }
            }
        }
        if there.is_empty() {
            return None;
        }
        let mut rest = whole.clone(); // shares the bytes
        for (entry, part, _) in &there {
            carried_mut(&mut rest.entries[*entry])[*part] = Bytes::new();
        }
        let left_out = |(entry, part, name): &(usize, usize, u128)| v1::LeftOut {
            entry: *entry as u32,
            part: *part as u32,
            name: Bytes::copy_from_slice(&name.to_be_bytes()),
        };
        let ahead = there.iter().map(left_out).collect();
        let payload = match encode(self.published.agreed().form(), &rest) {
            Ok(payload) => payload,
            Err(error) => return Some(Err(NetworkError::new(&error).into())),
        };
        let deadline = append_deadline(whole);
        let message = v1::RaftMessage { ahead, ..self.cluster.message(self.node, payload) };
        let answer = match self.ask(Call::AppendAhead, message, deadline).await {
            Ok(answer) => answer,
            Err(unreachable) => return Some(Err(unreachable.into())),
        };
        let is_missing = answer.as_ref().is_err_and(|status| matches!(status.code(), tonic::Code::NotFound | tonic::Code::Unimplemented));
        if answer.is_ok() || is_missing {
            there.iter().for_each(|(_, _, name)| self.ahead.done(self.node, *name));
        }
        if is_missing { None } else { Some(self.answer(answer)) }
    }
}

/// Returns the timeout for transferring and persisting this many bytes.
fn transfer_deadline(bytes: usize) -> Duration {
    TRANSFER_TIMEOUT + Duration::from_secs((bytes / TRANSFER_BYTES_PER_SECOND) as u64)
}

fn append_deadline(request: &AppendEntriesRequest<Group>) -> Duration {
    transfer_deadline(carried_bytes(request))
}

fn carried_bytes(request: &AppendEntriesRequest<Group>) -> usize {
    request.entries.iter().flat_map(carried).map(Bytes::len).sum()
}

impl RaftNetworkV2<Group> for Peer {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<Group>,
        option: RPCOption,
    ) -> Result<AppendResult<Group>, RPCError<Group>> {
        let (began, last) = (clock::now(), rpc.entries.last().map(|last| last.log_id));
        self.told.hold_back(&mut rpc, began);
        self.has_appended |= last.is_some();
        if !self.has_appended {
            let answer = Box::pin(self.send_heartbeats(&rpc, option.hard_ttl())).await?;
            return Ok(answer.into_result(&rpc).map_err(|e| NetworkError::new(&e))?);
        }
        let bytes = carried_bytes(&rpc);
        let answer = if bytes < KEPT_CALL_BYTES_MAX { self.append_small(&rpc).await? } else { None };
        let answer = match answer {
            Some(answer) => answer,
            None => Box::pin(self.append_alone(&rpc)).await?,
        };
        if let (AppendAnswer::Success, Some(last)) = (&answer, last) {
            let pause = self.followers.answered(self.node, last, &self.published.voters(), began..clock::now());
            let is_small = rpc.entries.len() < spare_followers::ENTRIES_MAX && bytes < spare_followers::BYTES_MAX;
            *self.next_pause.lock() = pause.filter(|_| is_small);
        }
        Ok(answer.into_result(&rpc).map_err(|e| NetworkError::new(&e))?)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Group>, RPCError<Group>>>, RPCError<Group>>>
    where
        S: Stream<Item = AppendEntriesRequest<Group>> + Send + Unpin + 'static,
    {
        let requests = spare_followers::paced(commit_notices::joined(input), self.next_pause.clone());
        // openraft waits for the last answer even after it has stopped, and keeps the log open meanwhile.
        let stopped = self.raft_stopped.clone();
        Box::pin(async move {
            let answers = stream_append_sequential(self, requests, option).await?;
            Ok(answers.take_until(async move { stopped.triggered().await }).boxed())
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<Group>, _: RPCOption) -> Result<VoteResponse<Group>, RPCError<Group>> {
        self.call(Call::Vote, &Candidacy::from(rpc), CALL_MAX).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Group>, _: RPCOption) -> Result<VoteResponse<Group>, RPCError<Group>> {
        self.call(Call::PreVote, &Candidacy::from(rpc), CALL_MAX).await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Group>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Group>, RPCError<Group>> {
        self.call(Call::TransferLeader, &rpc, CALL_MAX).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Group>,
        snapshot: SnapshotOf<Group, SnapshotBytes>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Group>, StreamingError<Group>> {
        let header = encode(self.published.agreed().form(), &(vote, snapshot.meta)).map_err(|e| NetworkError::new(&e))?;
        let header = self.cluster.message(self.node, header);
        let (parts, taken) = mpsc::channel(1);
        let patience = option.hard_ttl();
        // The store is read here and not by the connection, which may outlive this call.
        let failed = async move {
            match send_snapshot(&parts, header, snapshot.snapshot, patience).await {
                Ok(bytes) => {
                    clock::sleep(patience.max(transfer_deadline(bytes))).await;
                    io::Error::other("the snapshot was not installed in time")
                }
                Err(error) => error,
            }
        };
        let mut client = self.client()?;
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = client.install_snapshot(SnapshotRequest(Some(taken))) => {
                let answer = answer.map_err(|status| Unreachable::new(&status))?;
                Ok(decode(&answer.into_inner().payload).map_err(|e| NetworkError::new(&e))?)
            }
            error = failed => Err(Unreachable::new(&error).into()),
        }
    }
}

/// Sends a snapshot in parts, each of which the connection must accept within `patience`. Returns the bytes sent.
async fn send_snapshot(
    parts: &mpsc::Sender<v1::SnapshotPart>,
    header: v1::RaftMessage,
    mut snapshot: SnapshotBytes,
    patience: Duration,
) -> io::Result<usize> {
    let send = |part: Part, continues: bool| async move {
        match clock::timeout(patience, parts.send(v1::SnapshotPart { part: Some(part), continues })).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(io::Error::other("the node takes no more of the snapshot")),
        }
    };
    send(Part::Header(header), true).await?;
    let (mut unsent, mut bytes) = (BytesMut::new(), 0);
    while let Some(piece) = snapshot.try_next().await? {
        bytes += piece.len();
        unsent.extend_from_slice(&piece);
        while unsent.len() > PART_BYTES {
            send(Part::Data(unsent.split_to(PART_BYTES).freeze()), true).await?;
        }
    }
    send(Part::Data(unsent.freeze()), false).await?;
    Ok(bytes)
}

/// The request stream of a snapshot's parts. If the sender aborts, an empty part ends the stream. Receivers of every version reject that,
/// whereas those that do not know `continues` would otherwise install half a snapshot.
struct SnapshotRequest(Option<mpsc::Receiver<v1::SnapshotPart>>);

impl Stream for SnapshotRequest {
    type Item = v1::SnapshotPart;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<v1::SnapshotPart>> {
        let Some(parts) = &mut self.0 else { return Poll::Ready(None) };
        let part = ready!(parts.poll_recv(context)).unwrap_or_default();
        if !part.continues {
            self.0 = None;
        }
        Poll::Ready(Some(part))
    }
}
