//! Leadership transfer: before a clean shutdown, and while this node's disk has no room for new commits.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use quire_kit::{Shutdown, clock};
use quire_proto::v1;

use super::Raft;
use super::peer_connections::Connector;
use crate::replica::Replica;
use crate::space::DiskMonitor;

/// The timeout for the status of a node that may take over leadership. A slower node would not take over quickly either.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a node that may take over leadership gets to catch up with the log. This node leads meanwhile, and commits continue.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
const CATCH_UP_LOOK: Duration = Duration::from_millis(20);
/// How long to wait for a successor to take over before asking the next one too. Flushing its log and getting votes takes some
/// milliseconds.
const SUCCESSION: Duration = Duration::from_millis(300);
/// The total wait for the chosen successor to take over in a Raft leadership transfer. After that the other nodes hold an ordinary
/// election.
const SUCCESSION_MAX: Duration = Duration::from_secs(1);
/// The interval between checks of free disk space.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The delay before retrying a leadership transfer when no other node has disk space.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Transfers leadership to a caught-up node that `is_fit` accepts. Returns whether another node took over.
///
/// Once a successor is named this node takes no commits, and that cannot be undone. So it names no node that would have to catch up first.
async fn hand_over(replica: &Replica, connector: &Connector, is_fit: fn(&v1::StatusReply) -> bool) -> bool {
    let raft = replica.raft();
    if !raft.is_leader() {
        return false;
    }
    let metrics = raft.metrics().borrow_watched().clone();
    let members = &metrics.membership_config;
    let others = members.voter_ids().filter(|id| *id != metrics.id).filter_map(|id| Some((id, &members.get_node(&id)?.addr)));
    let ready = |(node, address)| async move {
        let is_ready = clock::timeout(CATCH_UP_MAX, becomes_ready(raft, connector, (node, address), is_fit)).await;
        is_ready.unwrap_or(false).then_some(node)
    };
    let mut successors: FuturesUnordered<_> = others.map(|(node, address)| ready((node, address.as_str()))).collect();
    let mut is_named = false;
    while let Some(successor) = successors.next().await {
        let Some(successor) = successor else { continue };
        let _changing = (replica.writer_lease.end().await, replica.leases.end().await);
        replica.leader_lease.suspend(clock::now());
        if raft.trigger().transfer_leader(successor).await.is_err() {
            return false;
        }
        is_named = true;
        let succeeded = is_succeeded_within(raft, SUCCESSION).await;
        tracing::info!(successor, succeeded, "another storage node is to lead");
        if succeeded {
            return true;
        }
    }
    is_named && is_succeeded_within(raft, SUCCESSION_MAX - SUCCESSION).await
}

/// Waits until a node has all committed entries. Returns false at once if the node does not answer or is unfit, or if this node stops
/// leading.
async fn becomes_ready(raft: &Raft, connector: &Connector, (node, address): (u64, &str), is_fit: fn(&v1::StatusReply) -> bool) -> bool {
    while raft.is_leader() {
        let committed = raft.metrics().borrow_watched().last_applied.map(|id| id.index);
        let status = clock::timeout(ASK_TIMEOUT, connector.status(address)).await.ok().flatten();
        let Some(status) = status.filter(is_fit) else { return false };
        let matched = raft.metrics().borrow_watched().replication.as_ref().and_then(|all| all.get(&node).copied()?).map(|id| id.index);
        // Both must agree: the node may have lost entries since it acknowledged them, or have entries of another leader.
        if !status.is_joining && Some(status.last_log_index).min(matched) >= committed {
            return true;
        }
        clock::sleep(CATCH_UP_LOOK).await;
    }
    false
}

async fn is_succeeded_within(raft: &Raft, patience: Duration) -> bool {
    let mut changes = raft.metrics();
    let succeeded = async {
        while raft.is_leader() {
            changes.changed().await.ok()?;
        }
        Some(())
    };
    clock::timeout(patience, succeeded).await.ok().flatten().is_some()
}

/// Waits for shutdown and then tries to transfer leadership. When this returns, the node may stop serving.
pub(crate) async fn leave(replica: Arc<Replica>, connector: Connector, shutdown: Shutdown) {
    shutdown.triggered().await;
    hand_over(&replica, &connector, |_| true).await;
}

/// Transfers leadership to a node with free space whenever this leader's disk is full. Runs until `shutdown`.
pub(crate) async fn run_room_watch(replica: Arc<Replica>, connector: Connector, space: Arc<DiskMonitor>, shutdown: Shutdown) {
    let mut interval = LOOK_INTERVAL;
    loop {
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(interval) => {}
        }
        interval = LOOK_INTERVAL;
        if !replica.is_leader() {
            continue;
        }
        let Err(reason) = space.check() else { continue };
        if hand_over(&replica, &connector, |status| status.has_room == Some(true)).await {
            tracing::warn!(reason, "this node has no room for new commits: another one leads now");
        } else {
            interval = RETRY_INTERVAL;
        }
    }
}
