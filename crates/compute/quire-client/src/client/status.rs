//! The status of the storage nodes, as shown to operators.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use quire_kit::clock;
use quire_proto::v1;
use quire_types::{LogTime, Lsn, NodeId, Term};

use crate::client::StorageClient;
use crate::error::{ClientError, ending_at_outage, reason};
use crate::group::node::Node;

/// The timeout for a status request. It is short because a person is waiting.
const DEADLINE: Duration = Duration::from_secs(3);

/// The cluster as one storage node sees it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct NodeStatus {
    /// The id of the storage node that reported this status.
    pub node_id: NodeId,
    /// The log's id; empty before the group has formed.
    pub log_id: String,
    /// The id of the Raft leader, if the node knows it.
    pub leader: Option<NodeId>,
    /// The current Raft term.
    pub term: Term,
    /// The last LSN this node has applied.
    pub applied_lsn: Lsn,
    /// The index of the last Raft log entry that the node has appended.
    pub last_log_index: u64,
    /// The index of the last Raft log entry that the node has applied.
    pub applied_index: u64,
    /// The members of the Raft group.
    pub members: Vec<MemberStatus>,
    /// The number of segments in all tables' manifests.
    pub segments: u64,
    /// The total size of all segments in the object store.
    pub object_bytes: u64,
    /// The number of committed rows that are not yet written to segments.
    pub delta_rows: u64,
    /// The size of the committed rows that are not yet written to segments.
    pub delta_bytes: u64,
    /// The number of tables.
    pub tables: u64,
    /// The object store's URL, without secrets.
    pub object_store: String,
    /// The number of small segments that wait to be merged.
    pub small_segments: u64,
    /// The number of deleted rows that are still stored.
    pub deleted_rows: u64,
    /// An estimate of the bytes in the object store that belong to rows that are not deleted.
    pub live_bytes: u64,
    /// The log's feature level: the set of features that all storage nodes support.
    pub level: u32,
    /// The highest feature level that this node's version supports.
    pub newest_level: u32,
    /// The node's version of Quire. Empty if the node is too old to report it.
    pub version: String,
    /// The LSN up to which the log is archived. Only the leader's value is exact.
    pub archived_lsn: Lsn,
    /// The age of the oldest commit that is not archived yet, in milliseconds. Only the leader knows it.
    pub archive_lag_ms: u64,
    /// Whether the node has a new disk and does not vote yet.
    pub is_joining: bool,
    /// Whether the group is in the middle of changing its set of voters.
    pub is_changing: bool,
    /// Whether the node has found its log id in the object store. `None` if the node's version is too old to check.
    pub is_store_checked: Option<bool>,
    /// Whether the object store marks the node's log as permanently gone.
    pub is_forgotten: bool,
    /// The outage of the object store, while the store does not answer the node.
    pub store_outage: Option<StoreOutage>,
    /// Whether the disk of the node's log is too full for new commits.
    pub is_disk_full: bool,
    /// The free space on the disk of the node's log.
    pub disk_free_bytes: u64,
    /// The size of the disk of the node's log, or 0 if the node does not report it.
    pub disk_total_bytes: u64,
    /// The number of tables whose last seal has failed. Only the leader seals.
    pub tables_failing_to_seal: u64,
    /// The page servers that have lately fallen silent without saying that they leave.
    pub down_page_servers: Vec<PageServerStatus>,
    /// How the database follows its primary, if it is a standby.
    pub standby: Option<StandbyStatus>,
    /// Whether the database has been demoted, and takes no commits.
    pub is_demoted: bool,
}

/// How a standby follows its primary. Only the leader knows the lag and the problem.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct StandbyStatus {
    /// The name of the primary's log.
    pub primary_log: String,
    /// The URL of the primary's object store, without secrets; empty if the node has no `--standby-of`.
    pub primary_store: String,
    /// The last LSN that the primary is known to have.
    pub primary_lsn: Lsn,
    /// How far the standby is behind its primary, in milliseconds. It includes the delay.
    pub lag_ms: u64,
    /// The node's `--apply-delay`, in milliseconds.
    pub apply_delay_ms: u64,
    /// Why the replay does not go on; empty if it does. It may name the primary's host and bucket.
    pub problem: String,
}

/// An outage of the object store, as one storage node sees it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct StoreOutage {
    /// How long the node has had no good answer from the store, in milliseconds.
    pub lasted_ms: u64,
    /// The last error. It may name the store's host and bucket.
    pub reason: String,
}

/// A member of the Raft group.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct MemberStatus {
    /// The member's node id.
    pub node_id: NodeId,
    /// The member's network address.
    pub address: String,
    /// The member's Raft role: "leader", "follower", "learner", "candidate" or "unknown".
    pub role: String,
    /// The last log index known to be replicated on the member. Only the leader knows it.
    pub matched_index: Option<u64>,
}

/// A page server, as it has last announced itself to the storage group.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct PageServerStatus {
    /// The name by which pages are assigned to the server.
    pub name: String,
    pub address: String,
    /// The server's version of Quire.
    pub version: String,
    /// When the server started, in microseconds since 1970-01-01 UTC.
    pub started_us: u64,
    pub running_jobs: u32,
    /// The jobs that the server has completed since it started.
    pub finished_jobs: u64,
}

/// A retention hold: a reason why storage keeps a past state of the database readable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The kind of the retention hold: "history", "reader", "archive" or "database".
    pub kind: String,
    /// A human-readable name of the reader, database or other party for which storage retains a past state.
    pub holder: String,
    /// The LSN as of which a retention hold keeps the database readable.
    pub lsn: Lsn,
    /// The time from which a retention hold keeps the database's past readable.
    pub since: LogTime,
    /// The size of the segments that were replaced or dropped after a retention hold's LSN, and that the hold therefore retains.
    pub bytes: u64,
}

impl StorageClient {
    /// Fetches the retention holds on past states of the database from the leader.
    pub async fn holds(&self) -> Result<Vec<Hold>, ClientError> {
        let attempt = |node: Arc<Node>| async move { ending_at_outage(node.admin()?.holds(v1::HoldsRequest {}).await) };
        let holds = self.inner.leader.call(self.inner.deadlines.snapshot, attempt).await.map_err(|failed| match failed.not_yet {
            true => ClientError::NotYet { reason: failed.reason },
            false => ClientError::Unavailable { reason: failed.reason },
        })??;
        let holds = holds.into_inner().holds;
        let hold = |hold: v1::Hold| Hold {
            kind: hold.kind,
            holder: hold.holder,
            lsn: Lsn(hold.lsn),
            since: LogTime(hold.since_us),
            bytes: hold.bytes,
        };
        Ok(holds.into_iter().map(hold).collect())
    }

    /// Fetches the cluster's status from the leader.
    pub async fn leader_status(&self) -> Result<NodeStatus, ClientError> {
        self.leader_status_within(DEADLINE).await
    }

    /// Fetches the log's feature level from the leader, and waits through an election.
    pub async fn level(&self) -> Result<u32, ClientError> {
        let level = self.leader_status_within(self.inner.deadlines.snapshot).await?.level;
        self.inner.known_level.fetch_max(level, Ordering::Relaxed);
        Ok(level)
    }

    /// Returns the highest feature level that [`StorageClient::level`] has fetched. The log has at least that level, since its level only
    /// rises.
    pub fn known_level(&self) -> u32 {
        self.inner.known_level.load(Ordering::Relaxed)
    }

    async fn leader_status_within(&self, deadline: Duration) -> Result<NodeStatus, ClientError> {
        let attempt = |node: Arc<Node>| async move {
            let status = node.admin()?.status(v1::StatusRequest {}).await?.into_inner();
            if status.leader == status.node_id { Ok(status) } else { Err(tonic::Status::unavailable("this node does not lead the log")) }
        };
        let status = self.inner.leader.call(deadline, attempt).await;
        status.map(NodeStatus::from).map_err(|failed| ClientError::Unavailable { reason: failed.reason })
    }

    /// Fetches the status from each member of the storage group, omitting members that do not answer.
    pub async fn members_status(&self) -> Vec<NodeStatus> {
        join_all(self.inner.nodes.members().iter().map(|member| ask(&member.node))).await.into_iter().flatten().collect()
    }

    /// Returns whether storage gives a snapshot within `deadline`, which takes a quorum, and the status of the members that answer.
    pub async fn probe(&self, deadline: Duration) -> (bool, Vec<NodeStatus>) {
        let members = self.inner.nodes.members();
        let mut asks = vec![];
        for member in members.iter() {
            asks.push(Box::pin(clock::timeout(deadline, ask(&member.node))));
        }
        let snapshot = Box::pin(clock::timeout(deadline, self.snapshot()));
        let (snapshot, answers) = futures::future::join(snapshot, join_all(asks)).await;
        (matches!(snapshot, Ok(Ok(_))), answers.into_iter().flatten().flatten().collect())
    }

    /// Fetches the page servers that any storage node lists, by name.
    pub async fn page_servers(&self) -> Vec<PageServerStatus> {
        self.inner.nodes.look().await;
        self.known_page_servers()
    }

    /// Returns the page servers as of the last poll of [`StorageClient::follow_members`].
    pub fn known_page_servers(&self) -> Vec<PageServerStatus> {
        self.inner.nodes.announced().into_iter().map(PageServerStatus::from).collect()
    }

    /// Fetches the status from each configured node, in the order of the addresses.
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

impl From<v1::PageServer> for PageServerStatus {
    fn from(server: v1::PageServer) -> PageServerStatus {
        let v1::PageServer { name, address, version, started_us, running_jobs, finished_jobs, .. } = server;
        PageServerStatus { name, address, version, started_us, running_jobs, finished_jobs }
    }
}

impl From<v1::StandbyStatus> for StandbyStatus {
    fn from(standby: v1::StandbyStatus) -> StandbyStatus {
        let v1::StandbyStatus { primary_log, primary_store, primary_lsn, lag_ms, apply_delay_ms, problem } = standby;
        StandbyStatus { primary_log, primary_store, primary_lsn: Lsn(primary_lsn), lag_ms, apply_delay_ms, problem }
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
            // Versions that predate levels report 0.
            level: reply.level.max(1),
            newest_level: reply.newest_level.max(1),
            version: reply.version,
            archived_lsn: Lsn(reply.archived_lsn),
            archive_lag_ms: reply.archive_lag_ms,
            is_joining: reply.is_joining,
            is_changing: reply.is_changing,
            is_store_checked: reply.store_log_id.map(|log| !log.is_empty()),
            is_forgotten: reply.is_forgotten,
            store_outage: reply.store_outage.map(|outage| StoreOutage { lasted_ms: outage.lasted_ms, reason: outage.reason }),
            is_disk_full: reply.has_room == Some(false),
            disk_free_bytes: reply.disk_free_bytes,
            disk_total_bytes: reply.disk_total_bytes,
            tables_failing_to_seal: reply.tables_failing_to_seal,
            down_page_servers: reply.down_page_servers.into_iter().map(PageServerStatus::from).collect(),
            standby: reply.standby.map(StandbyStatus::from),
            is_demoted: reply.is_demoted,
        }
    }
}
