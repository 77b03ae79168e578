//! Raft's messages, on the receiving side.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::Snapshot;
use quire_kit::{Shutdown, clock};
use quire_proto::v1;
use tonic::{Request, Response, Status, Streaming};

use openraft::raft::{AppendEntriesRequest, VoteRequest};

use super::until_stopped;
use crate::leader_lease::LeaderLease;
use crate::raft::cluster::{Cluster, GroupIdentity};
use crate::raft::codec::{ProtobufCodec, RaftEncoding, decode, encode};
use crate::raft::elections::Promise;
use crate::raft::envelope::SnapshotHead;
use crate::raft::follower_lag::FollowerLag;
use crate::raft::large_entries::{LargeEntryBuffer, carried_mut};
use crate::raft::messages::{AppendAnswer, Candidacy};
use crate::raft::network::MESSAGE_BYTES_MAX;
use crate::raft::rejoin_guard::RejoinGate;
use crate::raft::snapshot::Spool;
use crate::raft::{Group, Raft};
use crate::space::DiskMonitor;

/// The size up to which a Raft snapshot is accepted on a full disk, out of the reserve. A larger snapshot could leave no room for the log.
const SNAPSHOT_BYTES_IN_RESERVE: u64 = 16 << 20;

/// The gRPC service that passes this group's Raft messages to openraft.
#[derive(Clone)]
pub(crate) struct RaftService {
    pub(crate) raft: Raft,
    pub(crate) cluster: Cluster,
    pub(crate) gate: RejoinGate,
    pub(crate) promise: Arc<Promise>,
    /// Tracks this follower's lag behind the leader.
    pub(crate) heard: Arc<FollowerLag>,
    /// The buffer of large log entries that the leader has sent before their Raft appends.
    pub(crate) arrived: Arc<LargeEntryBuffer>,
    /// The disk on which a snapshot is spooled.
    pub(crate) space: Arc<DiskMonitor>,
    /// The leader lease, which is suspended when another node asks for a vote.
    pub(crate) lease: Arc<LeaderLease>,
    /// The shutdown signal, which ends the streaming calls.
    pub(crate) stopping: Shutdown,
}

impl RaftService {
    async fn take_entries(&self, request: AppendEntriesRequest<Group>, form: RaftEncoding) -> Result<Response<v1::RaftMessage>, Status> {
        self.gate.admit_entries(request.vote.leader_id.term)?;
        let committed = request.leader_commit.map(|id| id.index);
        let hearing = self.promise.hear().await;
        let answer = AppendAnswer::from(self.raft.append_entries(request).await.map_err(stopped)?);
        if !matches!(answer, AppendAnswer::HigherVote(_)) {
            hearing.renew();
            let applied = self.raft.metrics().borrow_watched().last_applied.map(|id| id.index);
            self.heard.hear(committed, applied);
        }
        self.close(&answer, form)
    }

    /// Converts a candidacy to openraft's request. Asks Raft itself for this node's vote, since its metrics may lag.
    async fn vote_request(&self, candidacy: Candidacy) -> Result<VoteRequest<Group>, Status> {
        self.raft.with_raft_state(move |state| candidacy.into_request(*state.vote_ref())).await.map_err(stopped)
    }

    /// Validates and decodes a Raft message. Also returns the encoding to use for the reply.
    fn open<T: ProtobufCodec>(&self, message: v1::RaftMessage) -> Result<(T, RaftEncoding), Status> {
        self.cluster.check(GroupIdentity { cluster: message.cluster, log: message.log })?;
        if message.to != 0 && message.to != *self.raft.node_id() {
            return Err(Status::failed_precondition(format!("this is node {}, not node {}", self.raft.node_id(), message.to)));
        }
        let opened = RaftEncoding::of(&message.payload).and_then(|form| Ok((decode(&message.payload)?, form)));
        opened.map_err(|e| Status::invalid_argument(e.to_string()))
    }

    fn close<T: ProtobufCodec>(&self, answer: &T, form: RaftEncoding) -> Result<Response<v1::RaftMessage>, Status> {
        let payload = encode(form, answer).map_err(|e| Status::internal(e.to_string()))?;
        Ok(Response::new(self.cluster.message(0, payload)))
    }
}

/// Parses the 16-byte id of a large log entry that is sent before its Raft append.
fn name(bytes: &Bytes) -> Result<u128, Status> {
    let name = <[u8; 16]>::try_from(bytes.as_ref()).map_err(|_| Status::invalid_argument("a name has 16 bytes"))?;
    Ok(u128::from_be_bytes(name))
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

#[tonic::async_trait]
impl v1::raft_server::Raft for RaftService {
    type AppendsStream = BoxStream<'static, Result<v1::RaftMessage, Status>>;

    async fn append(&self, request: Request<v1::RaftMessage>) -> Result<Response<v1::RaftMessage>, Status> {
        let (request, form) = self.open(request.into_inner())?;
        self.take_entries(request, form).await
    }

    async fn appends(&self, request: Request<Streaming<v1::RaftMessage>>) -> Result<Response<Self::AppendsStream>, Status> {
        let messages = until_stopped(request.into_inner(), self.stopping.clone()).await?;
        let service = Arc::new(self.clone());
        let answers = messages.and_then(move |message| {
            let service = service.clone();
            async move { service.append(Request::new(message)).await.map(Response::into_inner) }
        });
        Ok(Response::new(answers.boxed()))
    }

    async fn send_ahead(&self, request: Request<v1::AheadPart>) -> Result<Response<v1::AheadReply>, Status> {
        let v1::AheadPart { cluster, log, name, length, offset, data } = request.into_inner();
        self.cluster.check(GroupIdentity { cluster, log })?;
        if length > MESSAGE_BYTES_MAX as u64 {
            return Err(Status::out_of_range(format!("{length} bytes are more than an entry has")));
        }
        self.arrived.take(self::name(&name)?, length as usize, offset as usize, &data)?;
        Ok(Response::new(v1::AheadReply {}))
    }

    async fn append_ahead(&self, request: Request<v1::RaftMessage>) -> Result<Response<v1::RaftMessage>, Status> {
        let mut message = request.into_inner();
        let left_out = std::mem::take(&mut message.ahead);
        let (mut request, form): (AppendEntriesRequest<Group>, RaftEncoding) = self.open(message)?;
        for place in &left_out {
            let bytes = self.arrived.get(name(&place.name)?).ok_or_else(|| Status::not_found("what went ahead is not here"))?;
            let entry = request.entries.get_mut(place.entry as usize).map(carried_mut);
            let part = entry.and_then(|parts| parts.get_mut(place.part as usize));
            *part.ok_or_else(|| Status::invalid_argument("something was left out of an entry that is not there"))? = bytes;
        }
        let answer = self.take_entries(request, form).await?;
        left_out.iter().filter_map(|place| name(&place.name).ok()).for_each(|name| self.arrived.forget(name));
        Ok(answer)
    }

    async fn transfer_leader(&self, request: Request<v1::RaftMessage>) -> Result<Response<v1::RaftMessage>, Status> {
        self.gate.admit_vote()?;
        let (request, form) = self.open(request.into_inner())?;
        self.close(&self.raft.handle_transfer_leader(request).await.map_err(stopped)?, form)
    }

    async fn vote(&self, request: Request<v1::RaftMessage>) -> Result<Response<v1::RaftMessage>, Status> {
        self.gate.admit_vote()?;
        let (candidacy, form): (Candidacy, _) = self.open(request.into_inner())?;
        // A leader that names its successor has given up its lease.
        let _turn = if candidacy.leadership_transfer { None } else { Some(self.promise.admit_vote().await?) };
        self.lease.suspend(clock::now());
        let request = self.vote_request(candidacy).await?;
        self.close(&self.raft.vote(request).await.map_err(stopped)?, form)
    }

    async fn pre_vote(&self, request: Request<v1::RaftMessage>) -> Result<Response<v1::RaftMessage>, Status> {
        self.gate.admit_vote()?;
        let (candidacy, form) = self.open(request.into_inner())?;
        let _turn = self.promise.admit_vote().await?;
        let request = self.vote_request(candidacy).await?;
        self.close(&self.raft.pre_vote(request).await.map_err(stopped)?, form)
    }

    async fn install_snapshot(&self, request: Request<Streaming<v1::SnapshotPart>>) -> Result<Response<v1::RaftMessage>, Status> {
        let mut parts = request.into_inner();
        let mut header: Option<(SnapshotHead, RaftEncoding)> = None;
        let unwritable = |error: std::io::Error| Status::resource_exhausted(format!("cannot spool the snapshot: {error}"));
        let mut spool = Spool::create(self.space.dir()).map_err(unwritable)?;
        let mut continues = false;
        while let Some(part) = parts.message().await? {
            continues = part.continues;
            match (part.part, &header) {
                (Some(v1::snapshot_part::Part::Header(message)), None) => header = Some(self.open(message)?),
                (Some(v1::snapshot_part::Part::Data(bytes)), Some(_)) => {
                    if spool.length() > SNAPSHOT_BYTES_IN_RESERVE {
                        self.space.check().map_err(Status::resource_exhausted)?;
                    }
                    spool.append(bytes).await.map_err(unwritable)?;
                }
                _ => return Err(Status::invalid_argument("a snapshot is one header, then data")),
            }
        }
        if continues {
            return Err(Status::aborted("the snapshot was cut off"));
        }
        let ((vote, meta), form) = header.ok_or_else(|| Status::invalid_argument("a snapshot without header"))?;
        self.gate.admit_entries(vote.leader_id.term)?;
        let snapshot = spool.into_bytes();
        let hearing = self.promise.hear().await;
        let answer = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await.map_err(stopped)?;
        hearing.renew();
        self.close(&answer, form)
    }
}
