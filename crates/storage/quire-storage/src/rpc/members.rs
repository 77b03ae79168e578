//! The membership service: lists the members and the page servers, and admits a new node that the leader invites or a member that has lost its log.
//!
//! A follower with fewer entries than it acknowledged violates Raft's assumptions. The leader does not resend acknowledged entries unless
//! that follower has announced that its log restarts.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use quire_kit::Shutdown;
use quire_link::Caller;
use quire_log::Level;
use quire_proto::v1;
use quire_types::NodeId;
use tonic::{Code, Request, Response, Status};

use super::directory::with_host;
use super::pages::CurrentLog;
use crate::raft::Raft;
use crate::raft::cluster::{Cluster, GroupIdentity};
use crate::raft::peer_connections::{Connector, PeerChannel};
use crate::raft::rejoin_guard::RejoinGate;
use crate::replica::PublishedState;
use crate::rpc::announced::AnnouncedServers;

/// The maximum total size of the name, address and version in a page server's announcement.
const TEXT_BYTES_MAX: usize = 1024;

/// The gRPC service for listing members, invitations and log restarts.
pub(crate) struct MembersService {
    pub(crate) raft: Raft,
    pub(crate) cluster: Cluster,
    pub(crate) gate: RejoinGate,
    pub(crate) published: Arc<PublishedState>,
    pub(crate) announced: Arc<AnnouncedServers>,
    /// Returns this node's log and term.
    pub(crate) log: CurrentLog,
    /// The shutdown signal, which ends the streaming calls.
    pub(crate) stopping: Shutdown,
}

impl MembersService {
    fn group(&self) -> v1::ListMembersReply {
        let members = self.published.members();
        let address = |(id, address): (&u64, &String)| v1::MemberAddress { node_id: *id, address: address.clone() };
        v1::ListMembersReply {
            node_id: *self.raft.node_id(),
            log: self.published.log_name().unwrap_or_default(),
            as_of: members.as_of,
            members: members.addresses.iter().map(address).collect(),
            removed: members.removed.into_iter().collect(),
            page_servers: vec![],
        }
    }
}

#[tonic::async_trait]
impl v1::members_server::Members for MembersService {
    type WatchLeadershipStream = BoxStream<'static, Result<v1::Leadership, Status>>;

    async fn watch_leadership(&self, _: Request<v1::WatchLeadershipRequest>) -> Result<Response<Self::WatchLeadershipStream>, Status> {
        let leaderships = stream::unfold((self.raft.server_metrics(), None), |(mut changes, sent)| async move {
            loop {
                let own = {
                    let server = changes.borrow_watched();
                    (server.state == ServerState::Leader).then(|| v1::Leadership { term: server.vote.leader_id.term, node: server.id })
                };
                if let Some(own) = own.filter(|own| Some(*own) != sent) {
                    return Some((Ok(own), (changes, Some(own))));
                }
                changes.changed().await.ok()?;
            }
        });
        let stopping = self.stopping.clone();
        Ok(Response::new(leaderships.take_until(async move { stopping.triggered().await }).boxed()))
    }

    async fn begin_anew(&self, request: Request<v1::BeginAnewRequest>) -> Result<Response<v1::BeginAnewReply>, Status> {
        let v1::BeginAnewRequest { cluster, log, node_id } = request.into_inner();
        self.cluster.check(GroupIdentity { cluster, log })?;
        let allowed = self.raft.trigger().allow_next_revert(&node_id, true).await;
        allowed.map_err(|e| Status::unavailable(e.to_string()))?.map_err(|e| Status::failed_precondition(e.to_string()))?;
        tracing::info!(node = node_id, "the log of another storage node begins anew; it is sent everything");
        Ok(Response::new(v1::BeginAnewReply {}))
    }

    async fn invite(&self, request: Request<v1::InviteRequest>) -> Result<Response<v1::InviteReply>, Status> {
        let v1::InviteRequest { node_id, log, level } = request.into_inner();
        let own = *self.raft.node_id();
        if node_id != own {
            return Err(Status::failed_precondition(format!("it is node {own} (--node-id), not node {node_id}")));
        }
        if Level(level) > Level::NEWEST {
            return Err(Status::failed_precondition(format!(
                "its version of Quire knows levels of the log up to {}, and the log is at level {level}",
                Level::NEWEST
            )));
        }
        match self.cluster.log() {
            Some(ours) if ours == log && self.gate.is_member() => return Ok(Response::new(v1::InviteReply {})),
            Some(ours) if ours != log => {
                return Err(Status::failed_precondition(format!(
                    "its data directory belongs to another database, with the log {ours}: start it with an empty one"
                )));
            }
            _ => {}
        }
        match self.gate.accept(&log).await {
            Ok(true) => {
                tracing::info!(log, "this node joins the storage group");
                self.cluster.await_log(log);
                Ok(Response::new(v1::InviteReply {}))
            }
            Ok(false) => Err(Status::failed_precondition("it is about to take part in another group")),
            Err(error) => Err(Status::unavailable(format!("it cannot note that it joins: {error}"))),
        }
    }

    async fn list(&self, _: Request<v1::ListMembersRequest>) -> Result<Response<v1::ListMembersReply>, Status> {
        Ok(Response::new(v1::ListMembersReply { page_servers: self.announced.list(), ..self.group() }))
    }

    async fn announce(&self, request: Request<v1::AnnounceRequest>) -> Result<Response<v1::AnnounceReply>, Status> {
        let from = request.extensions().get::<Caller>().and_then(Caller::address);
        let v1::AnnounceRequest { server, log, is_leaving } = request.into_inner();
        let server = server.filter(|server| server.name.len() + server.address.len() + server.version.len() <= TEXT_BYTES_MAX);
        let too_long = || Status::invalid_argument(format!("the name and address of a page server have at most {TEXT_BYTES_MAX} bytes"));
        let mut server = server.ok_or_else(too_long)?;
        server.address = with_host(server.address, from)?;
        let (own, term) = (self.log)().ok_or_else(|| Status::unavailable("this node has nothing of the log yet"))?;
        if own == log {
            self.announced.note(server, is_leaving).map_err(Status::already_exists)?;
        }
        Ok(Response::new(v1::AnnounceReply { group: Some(v1::ListMembersReply { log: own, ..self.group() }), term: term.0 }))
    }
}

/// Tells the leader at `address` that the log of `node` restarts from empty.
pub(crate) async fn tell(connector: &Connector, address: &str, cluster: &Cluster, node: NodeId) -> Result<(), Status> {
    let GroupIdentity { cluster, log } = cluster.group_identity();
    match client(connector, address)?.begin_anew(v1::BeginAnewRequest { cluster, log, node_id: node.0 }).await {
        // A leader of an earlier version does not need the announcement.
        Err(status) if status.code() != Code::Unimplemented => Err(status),
        _ => Ok(()),
    }
}

/// Invites the node at `address` to join the group.
pub(crate) async fn invite(connector: &Connector, address: &str, invitation: v1::InviteRequest) -> Result<(), Status> {
    client(connector, address)?.invite(invitation).await.map(|_| ())
}

/// Requests the member list from the node at `address`.
pub(crate) async fn list(connector: &Connector, address: &str) -> Result<v1::ListMembersReply, Status> {
    Ok(client(connector, address)?.list(v1::ListMembersRequest {}).await?.into_inner())
}

type Client = v1::members_client::MembersClient<PeerChannel>;

fn client(connector: &Connector, address: &str) -> Result<Client, Status> {
    let channel = connector.connect(address).ok_or_else(|| Status::invalid_argument(format!("{address} is no address")))?;
    Ok(Client::new(channel))
}
