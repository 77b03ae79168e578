//! The state of the nodes, for people.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quire_kit::clock;
use quire_proto::v1;
use quire_types::{LogTime, Lsn, NodeId, Term};

use crate::client::StorageClient;
use crate::error::{ClientError, reason};
use crate::node::Node;

/// A person waits for it.
const DEADLINE: Duration = Duration::from_secs(3);

/// The cluster as one storage node sees it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct NodeStatus {
    /// The answering node.
    pub node_id: NodeId,
    /// The log's id; empty before the group has formed.
    pub log_id: String,
    /// The leader, when known.
    pub leader: Option<NodeId>,
    /// The current Raft term.
    pub term: Term,
    /// The last LSN this node has applied.
    pub applied_lsn: Lsn,
    /// The last log index it has appended.
    pub last_log_index: u64,
    /// The last log index it has applied.
    pub applied_index: u64,
    /// The group's members.
    pub members: Vec<MemberStatus>,
    /// Segments in all manifests.
    pub segments: u64,
    /// Their bytes in the object store.
    pub object_bytes: u64,
    /// Rows in deltas.
    pub delta_rows: u64,
    /// Bytes in deltas.
    pub delta_bytes: u64,
    /// Tables.
    pub tables: u64,
    /// The object store's URL, without secrets.
    pub object_store: String,
    /// Of the segments, those that wait to be merged with others.
    pub small_segments: u64,
    /// Deleted rows that are still stored.
    pub deleted_rows: u64,
    /// Of the bytes in the object store, those of rows that are not deleted: an estimate.
    pub live_bytes: u64,
    /// The level that the log is at.
    pub level: u32,
    /// The newest level that this node knows.
    pub newest_level: u32,
    /// The node's version of Quire; empty when it is too old to say.
    pub version: String,
    /// Everything up to this LSN is in the archive; exact from the leader.
    pub archived_lsn: Lsn,
    /// How long the oldest commit has been waiting that is not, in milliseconds; only the leader knows.
    pub archive_lag_ms: u64,
    /// The node has a new disk and does not vote yet.
    pub is_joining: bool,
    /// The group is on its way from one set of voters to another.
    pub is_changing: bool,
    /// Whether the node has found its log's name in the object store; `None` when it is too old to check.
    pub is_store_checked: Option<bool>,
    /// The object store says that the log is gone for good.
    pub is_forgotten: bool,
}

/// A member of the Raft group.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct MemberStatus {
    /// Its id.
    pub node_id: NodeId,
    /// Its address.
    pub address: String,
    /// "leader", "follower", "learner", "candidate" or "unknown".
    pub role: String,
    /// The last log index known to be on it; only the leader knows.
    pub matched_index: Option<u64>,
}

/// Somebody for whom storage keeps an earlier point of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// "history", "reader", "archive" or "database".
    pub kind: String,
    /// Which one, for people.
    pub holder: String,
    /// The database stays readable as of this LSN.
    pub lsn: Lsn,
    /// Since when.
    pub since: LogTime,
    /// Of segments that left the manifest after that.
    pub bytes: u64,
}

impl StorageClient {
    /// Who needs earlier points, as the leader knows.
    pub async fn holds(&self) -> Result<Vec<Hold>, ClientError> {
        let attempt = |node: Arc<Node>| async move { Ok(node.admin()?.holds(v1::HoldsRequest {}).await?.into_inner().holds) };
        let holds = self.inner.leader.call(self.inner.deadlines.snapshot, attempt).await.map_err(|failed| match failed.not_yet {
            true => ClientError::NotYet { reason: failed.reason },
            false => ClientError::Unavailable { reason: failed.reason },
        })?;
        let hold = |hold: v1::Hold| Hold {
            kind: hold.kind,
            holder: hold.holder,
            lsn: Lsn(hold.lsn),
            since: LogTime(hold.since_us),
            bytes: hold.bytes,
        };
        Ok(holds.into_iter().map(hold).collect())
    }

    /// The cluster as the leader sees it.
    pub async fn leader_status(&self) -> Result<NodeStatus, ClientError> {
        let attempt = |node: Arc<Node>| async move {
            let status = node.admin()?.status(v1::StatusRequest {}).await?.into_inner();
            if status.leader == status.node_id { Ok(status) } else { Err(tonic::Status::unavailable("this node does not lead the log")) }
        };
        let status = self.inner.leader.call(DEADLINE, attempt).await;
        status.map(NodeStatus::from).map_err(|failed| ClientError::Unavailable { reason: failed.reason })
    }

    /// What each member of the group says, of those that answer.
    pub async fn members_status(&self) -> Vec<NodeStatus> {
        join_all(self.inner.nodes.members().iter().map(|member| ask(&member.node))).await.into_iter().flatten().collect()
    }

    /// What each configured node says of itself and the group, in the order of the addresses.
    pub async fn status(&self) -> Vec<(String, Result<NodeStatus, ClientError>)> {
        join_all(self.inner.nodes.configured().iter().map(|node| async { (node.address().to_string(), ask(node).await) })).await
    }
}

async fn ask(node: &Node) -> Result<NodeStatus, ClientError> {
    let unavailable = |status: tonic::Status| ClientError::Unavailable { reason: reason(node.address(), &status) };
    let mut client = node.admin().map_err(unavailable)?;
    match clock::timeout(DEADLINE, client.status(v1::StatusRequest {})).await {
        Ok(Ok(reply)) => Ok(NodeStatus::from(reply.into_inner())),
        Ok(Err(status)) => Err(unavailable(status)),
        Err(_) => Err(ClientError::Unavailable { reason: format!("{}: no answer within {} s", node.address(), DEADLINE.as_secs()) }),
    }
}

impl From<v1::StatusReply> for NodeStatus {
    fn from(reply: v1::StatusReply) -> NodeStatus {
        let member =
            |m: v1::Member| MemberStatus { node_id: NodeId(m.node_id), address: m.address, role: m.role, matched_index: m.matched_index };
        NodeStatus {
            node_id: NodeId(reply.node_id),
            log_id: reply.log_id,
            leader: Some(NodeId(reply.leader)).filter(|id| id.0 != 0),
            term: Term(reply.term),
            applied_lsn: Lsn(reply.applied_lsn),
            last_log_index: reply.last_log_index,
            applied_index: reply.applied_index,
            members: reply.members.into_iter().map(member).collect(),
            segments: reply.segments,
            object_bytes: reply.object_bytes,
            delta_rows: reply.delta_rows,
            delta_bytes: reply.delta_bytes,
            tables: reply.tables,
            object_store: reply.object_store,
            small_segments: reply.small_segments,
            deleted_rows: reply.deleted_rows,
            live_bytes: reply.live_bytes,
            // Versions from before there were levels say nothing.
            level: reply.level.max(1),
            newest_level: reply.newest_level.max(1),
            version: reply.version,
            archived_lsn: Lsn(reply.archived_lsn),
            archive_lag_ms: reply.archive_lag_ms,
            is_joining: reply.is_joining,
            is_changing: reply.is_changing,
            is_store_checked: reply.store_log_id.map(|log| !log.is_empty()),
            is_forgotten: reply.is_forgotten,
        }
    }
}
