//! The gRPC services: they validate requests, convert them to our types, and convert results to protobuf. No generated type goes further.

use futures::stream::{self, BoxStream, StreamExt};
use quire_kit::Shutdown;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status, Streaming};

use crate::replica::ProposeError;

pub(crate) mod admin;
mod admission;
pub(crate) mod announced;
pub(crate) mod announcer;
mod decisions;
mod descriptions;
pub(crate) mod directory;
pub(crate) mod files;
mod follow;
pub(crate) mod holds;
pub(crate) mod indexes;
mod job_messages;
pub(crate) mod jobs;
pub(crate) mod known_segments;
mod listen;
pub(crate) mod locks;
pub(crate) mod members;
mod missed_changes;
pub(crate) mod pages;
pub(crate) mod parts;
pub(crate) mod raft;
pub(crate) mod scans;
pub(crate) mod storage;
mod store_outage;
pub(crate) mod tables;
mod verified_log;
mod watched_tables;

/// The maximum size of a client's message: a commit of up to 48 MiB plus the manifest entries of its loaded segments, which take 3 KiB per
/// column of a million rows.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// The gRPC metadata key that names the leader in a not-leader error: `<node id>=<address>`, empty if unknown.
const LEADER_KEY: &str = "quire-leader";

fn propose_status(error: ProposeError) -> Status {
    match error {
        ProposeError::NotLeader(leader) => {
            let mut status = Status::new(Code::FailedPrecondition, "this node does not lead the log");
            let hint = leader.map(|(id, address)| format!("{id}={address}")).unwrap_or_default();
            if let Ok(value) = MetadataValue::try_from(hint) {
                status.metadata_mut().insert(LEADER_KEY, value);
            }
            status
        }
        ProposeError::NotYet { .. } => Status::unimplemented(error.to_string()),
        ProposeError::Unknown(reason) => Status::unavailable(reason),
        ProposeError::Stopped(reason) => Status::unavailable(format!("this node has stopped: {reason}")),
    }
}

/// Wraps a streaming call's requests so that the stream ends at shutdown, which it would otherwise delay. The first request is always
/// delivered.
async fn until_stopped<Q: Send + 'static>(
    mut requests: Streaming<Q>,
    stopping: Shutdown,
) -> Result<BoxStream<'static, Result<Q, Status>>, Status> {
    let first = requests.message().await?.ok_or_else(|| Status::invalid_argument("the call has no request"))?;
    let later = requests.take_until(async move { stopping.triggered().await });
    Ok(stream::iter([Ok(first)]).chain(later).boxed())
}
