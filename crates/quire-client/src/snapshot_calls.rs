//! Asks a node for a snapshot, over a call that stays open for the next: nearly every statement asks, and to begin and end a call costs both
//! sides more than the answer does.

use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::node::Node;

/// Between two parts of one answer. A leader that says nothing for so long is hung or cut off.
const PART_TIMEOUT: Duration = Duration::from_secs(4);
/// A node of a version without such calls has a call for each snapshot for so long. Then it may have been upgraded.
const EARLIER_VERSION_FOR: Duration = Duration::from_secs(60);

/// What is kept of a node between two snapshots.
#[derive(Debug, Default)]
pub(crate) struct SnapshotCalls(Mutex<Kept>);

#[derive(Debug, Default)]
enum Kept {
    #[default]
    Nothing,
    /// Every request on it has been answered, so what comes next is the answer to the next. It is taken while it is in use, and not
    /// put back when its answer is given up.
    Open(Box<Call>),
    EarlierVersion {
        until: Instant,
    },
}

#[derive(Debug)]
struct Call {
    requests: mpsc::UnboundedSender<v1::SnapshotRequest>,
    replies: Streaming<v1::SnapshotReply>,
}

/// The parts of a snapshot that the node takes after this is called.
pub(crate) async fn ask(node: &Node, request: v1::SnapshotRequest) -> Result<Vec<v1::SnapshotReply>, Status> {
    let keep = |kept| *node.snapshot_calls.0.lock() = kept;
    let kept = std::mem::take(&mut *node.snapshot_calls.0.lock());
    match kept {
        Kept::Open(mut call) => match call.ask(request.clone()).await {
            Ok(parts) => {
                keep(Kept::Open(call));
                return Ok(parts);
            }
            Err(status) if status.code() == Code::DeadlineExceeded => return Err(status),
            // It may have ended long ago: a new one tells how the node is now.
            Err(status) => tracing::debug!(node = node.address(), %status, "the call for snapshots has ended"),
        },
        Kept::EarlierVersion { until } if clock::now() < until => {
            keep(kept);
            return Box::pin(ask_once(node, request)).await;
        }
        Kept::EarlierVersion { .. } | Kept::Nothing => {}
    }
    match Box::pin(Call::open(node, request.clone())).await {
        Ok(mut call) => {
            let parts = call.answer().await?;
            keep(Kept::Open(Box::new(call)));
            Ok(parts)
        }
        // Where nodes have certificates, a call that is not known is not allowed.
        Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
            keep(Kept::EarlierVersion { until: clock::now() + EARLIER_VERSION_FOR });
            Box::pin(ask_once(node, request)).await
        }
        Err(status) => Err(status),
    }
}

impl Call {
    async fn open(node: &Node, first: v1::SnapshotRequest) -> Result<Call, Status> {
        let (requests, sent) = mpsc::unbounded_channel();
        requests.send(first).map_err(|_| ended())?;
        let replies = in_time(node.storage()?.snapshots(UnboundedReceiverStream::new(sent))).await?.into_inner();
        Ok(Call { requests, replies })
    }

    async fn ask(&mut self, request: v1::SnapshotRequest) -> Result<Vec<v1::SnapshotReply>, Status> {
        self.requests.send(request).map_err(|_| ended())?;
        self.answer().await
    }

    async fn answer(&mut self) -> Result<Vec<v1::SnapshotReply>, Status> {
        let mut parts: Vec<v1::SnapshotReply> = vec![];
        while parts.last().is_none_or(|part| part.continues) {
            parts.push(in_time(self.replies.message()).await?.ok_or_else(ended)?);
        }
        Ok(parts)
    }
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

fn ended() -> Status {
    Status::unavailable("the call for snapshots has ended")
}
