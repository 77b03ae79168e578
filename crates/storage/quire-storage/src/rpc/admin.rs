//! The admin service: the group's status, holds and membership changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use quire_kit::task;
use quire_log::Level;
use quire_objects::{Objects, Outage};
use quire_proto::v1;
use quire_types::Lsn;
use tonic::{Request, Response, Status};

use super::propose_status;
use super::store_outage::unless_down;
use crate::archive::upload::ArchiveStatus;
use crate::raft::Duty;
use crate::raft::membership_change::{ChangeError, MembershipChanger, MembershipRequest};
use crate::raft::rejoin_guard::RejoinGate;
use crate::replica::Replica;
use crate::rpc::announced::AnnouncedServers;
use crate::rpc::holds::Holds;
use crate::seal::Sealer;
use crate::space::DiskMonitor;
use crate::standby::switch::{Switch, SwitchError};
use crate::store_watch::StoreCheck;

/// The gRPC service behind `quire admin`.
#[derive(Clone)]
pub(crate) struct AdminService {
    pub(crate) replica: Arc<Replica>,
    pub(crate) objects: Objects,
    pub(crate) store_check: Arc<StoreCheck>,
    /// The monitor of free space on the log's disk.
    pub(crate) space: Arc<DiskMonitor>,
    /// The archive's progress.
    pub(crate) archived: Arc<ArchiveStatus>,
    pub(crate) gate: RejoinGate,
    pub(crate) changes: MembershipChanger,
    pub(crate) holds: Arc<Holds>,
    pub(crate) sealer: Arc<Sealer>,
    pub(crate) page_servers: Arc<AnnouncedServers>,
    pub(crate) switch: Arc<Switch>,
}

#[tonic::async_trait]
impl v1::admin_server::Admin for AdminService {
    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        let metrics = self.replica.raft().metrics().borrow_watched().clone();
        let view = self.replica.view();
        let sizes = self.replica.sizes();
        let archived = self.archived.progress();
        let (disk_free_bytes, disk_total_bytes) = self.space.measure().unwrap_or_default();
        let outage = |outage: Outage| v1::StoreOutage { lasted_ms: outage.lasted.as_millis() as u64, reason: outage.reason };
        let members = metrics.membership_config.nodes().map(|(id, node)| {
            let role = match metrics.current_leader {
                Some(leader) if leader == *id => "leader",
                _ if *id == metrics.id && metrics.state == ServerState::Candidate => "candidate",
                Some(_) if metrics.membership_config.voter_ids().any(|v| v == *id) => "follower",
                Some(_) => "learner",
                None => "unknown",
            };
            let matched = metrics.replication.as_ref().and_then(|r| r.get(id)).and_then(|log_id| log_id.as_ref().map(|l| l.index));
            let matched = if *id == metrics.id { metrics.last_log_index } else { matched };
            v1::Member { node_id: *id, address: node.addr.clone(), role: role.to_string(), matched_index: matched }
        });
        Ok(Response::new(v1::StatusReply {
            node_id: metrics.id,
            log_id: self.replica.published().log_name().unwrap_or_default(),
            leader: metrics.current_leader.unwrap_or(0),
            term: metrics.current_term,
            applied_lsn: view.lsn.0,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            applied_index: metrics.last_applied.map_or(0, |l| l.index),
            members: members.collect(),
            segments: sizes.segments,
            object_bytes: sizes.segment_bytes,
            delta_rows: sizes.delta_rows,
            delta_bytes: sizes.delta_bytes,
            small_segments: sizes.small_segments,
            deleted_rows: sizes.deleted_rows,
            live_bytes: sizes.live_bytes,
            tables: view.catalog.tables.len() as u64,
            object_store: self.objects.url().to_string(),
            level: self.replica.published().agreed().level().0,
            newest_level: Level::NEWEST.0,
            version: env!("CARGO_PKG_VERSION").to_string(),
            archived_lsn: archived.through.0,
            archive_lag_ms: archived.lag.as_millis() as u64,
            has_room: Some(self.space.check().is_ok()),
            is_joining: !self.gate.is_member(),
            is_changing: metrics.membership_config.get_joint_config().len() > 1,
            store_log_id: Some(self.store_check.identity.checked_log().unwrap_or_default()),
            is_forgotten: self.store_check.identity.is_forgotten(),
            store_outage: self.objects.outage().map(outage),
            disk_free_bytes,
            disk_total_bytes,
            tables_failing_to_seal: self.sealer.failing_tables(),
            down_page_servers: self.page_servers.down(),
            standby: self.switch.follower.status(),
            is_demoted: self.replica.duty() == Duty::Demoted,
        }))
    }

    async fn holds(&self, _: Request<v1::HoldsRequest>) -> Result<Response<v1::HoldsReply>, Status> {
        self.replica.linearize().await.map_err(propose_status)?;
        let holds =
            unless_down(&self.holds.objects, Box::pin(self.holds.all())).await?.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(v1::HoldsReply { holds }))
    }

    async fn demote(&self, _: Request<v1::DemoteRequest>) -> Result<Response<v1::DemoteReply>, Status> {
        let lsn = Box::pin(self.switch.demote()).await.map_err(switch_status)?;
        Ok(Response::new(v1::DemoteReply { lsn: lsn.0 }))
    }

    async fn promote(&self, request: Request<v1::PromoteRequest>) -> Result<Response<v1::PromoteReply>, Status> {
        let v1::PromoteRequest { force, to_lsn } = request.into_inner();
        Box::pin(self.switch.promote(force, to_lsn.map(Lsn))).await.map(Response::new).map_err(switch_status)
    }

    async fn change_members(&self, request: Request<v1::ChangeMembersRequest>) -> Result<Response<v1::ChangeMembersReply>, Status> {
        let requested = MembershipRequest::try_from(request.into_inner())?;
        let changes = self.changes.clone();
        // Run in a task, so that a disconnecting caller does not interrupt the change.
        let changed = task::spawn("change the members", async move { changes.advance(&requested).await }).await;
        match changed.map_err(|error| Status::internal(error.to_string()))? {
            Ok(waits_for) => {
                let done = waits_for.is_empty();
                let catching_up =
                    waits_for.into_iter().map(|(node_id, lacks)| v1::CatchingUp { node_id, behind: lacks.entries, is_up: lacks.is_up });
                Ok(Response::new(v1::ChangeMembersReply { done, catching_up: catching_up.collect() }))
            }
            Err(ChangeError::Propose(error)) => Err(propose_status(error)),
            Err(ChangeError::Refused(reason)) => Err(Status::failed_precondition(reason)),
            Err(ChangeError::Busy(reason)) => Err(Status::unavailable(reason)),
        }
    }
}

fn switch_status(error: SwitchError) -> Status {
    match error {
        SwitchError::Refused(reason) => Status::failed_precondition(reason),
        SwitchError::Store(reason) => Status::unavailable(reason),
        SwitchError::Propose(error) => propose_status(error),
    }
}

impl TryFrom<v1::ChangeMembersRequest> for MembershipRequest {
    type Error = Status;

    fn try_from(request: v1::ChangeMembersRequest) -> Result<MembershipRequest, Status> {
        let count = request.add.len();
        let add: BTreeMap<u64, String> = request.add.into_iter().map(|member| (member.node_id, member.address)).collect();
        if add.len() < count || add.contains_key(&0) || add.values().any(String::is_empty) {
            return Err(Status::invalid_argument("each new node has a number of its own, from 1, and an address"));
        }
        Ok(MembershipRequest { add, readers: request.readers, remove: request.remove.into_iter().collect() })
    }
}
