//! Requests a snapshot from a node, over a streaming call that stays open for the next request.

use std::time::Duration;

use quire_kit::clock;
use quire_proto::v1;
use tonic::Status;

use crate::group::node::Node;

/// The timeout between two parts of a snapshot reply. A leader that is silent for this long hangs or is cut off.
const PART_TIMEOUT: Duration = Duration::from_secs(4);

/// Requests a snapshot from a node and returns all parts of the reply. The node takes the snapshot after this call begins.
pub(crate) async fn ask(node: &Node, request: v1::SnapshotRequest) -> Result<Vec<v1::SnapshotReply>, Status> {
    let open = |requests| async move { node.storage()?.snapshots(requests).await };
    let Some((first, mut call)) = in_time(node.snapshots.ask_in_parts(&request, open)).await? else {
        return Box::pin(ask_once(node, request)).await;
    };
    let mut parts = vec![first];
    while parts.last().is_some_and(|part| part.continues) {
        parts.push(in_time(call.next_part()).await?);
    }
    node.snapshots.keep(call);
    Ok(parts)
}

async fn ask_once(node: &Node, request: v1::SnapshotRequest) -> Result<Vec<v1::SnapshotReply>, Status> {
    let mut replies = in_time(node.storage()?.snapshot(request)).await?.into_inner();
    let mut parts = vec![];
    while let Some(part) = in_time(replies.message()).await? {
        parts.push(part);
    }
    Ok(parts)
}

async fn in_time<T>(part: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    clock::timeout(PART_TIMEOUT, part).await.map_err(|_| Status::deadline_exceeded("no part of a snapshot in time"))?
}
