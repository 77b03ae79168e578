//! Validates incoming calls before `datafusion-distributed` sees them. The library allocates by the numbers in a call, and would run any
//! plan, including one that reads or writes this node's files.

use datafusion_distributed::TaskKey;
use datafusion_proto::protobuf::partitioning::PartitionMethod;
use datafusion_proto::protobuf::physical_plan_node::PhysicalPlanType;
use datafusion_proto::protobuf::{Partitioning, PhysicalPlanNode};
use futures::{StreamExt, stream};
use http::Request;
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use prost::Message;
use prost::bytes::{Bytes, BytesMut};
use tonic::Status;
use tonic::body::Body;
use uuid::Uuid;

/// The size limit of a message with the plan of a distributed query's task, most of which is the deleted rows of its tables.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The largest allowed `quire.target_partitions`.
pub(crate) const PARTITIONS_MAX: usize = 1024;
pub(crate) const NODES_MAX: usize = 256;
/// The size of a gRPC message header: a flag and the length.
const HEAD_BYTES: usize = 5;

/// The fields that are validated in the message that a query's coordinator sends through `datafusion-distributed`.
#[derive(Clone, PartialEq, Message)]
struct FromCoordinator {
    #[prost(message, optional, tag = "1")]
    task: Option<Task>,
}

#[derive(Clone, PartialEq, Message)]
struct Task {
    #[prost(message, optional, tag = "1")]
    key: Option<Key>,
    #[prost(uint64, tag = "2")]
    tasks: u64,
    #[prost(bytes = "bytes", tag = "3")]
    plan: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    feeds: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct Key {
    #[prost(bytes = "bytes", tag = "1")]
    query: Bytes,
    #[prost(uint64, tag = "2")]
    stage: u64,
    #[prost(uint64, tag = "3")]
    task: u64,
}

#[derive(Clone, PartialEq, Message)]
struct CallForRows {
    #[prost(uint64, tag = "2")]
    partition_start: u64,
    #[prost(uint64, tag = "3")]
    partition_end: u64,
    #[prost(message, optional, tag = "7")]
    broadcast: Option<Broadcast>,
    #[prost(message, optional, tag = "8")]
    shuffle: Option<Shuffle>,
}

#[derive(Clone, PartialEq, Message)]
struct Broadcast {
    #[prost(uint64, tag = "1")]
    partitions: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Shuffle {
    #[prost(bytes = "bytes", tag = "1")]
    partitioning: Bytes,
}

/// Validates the first message of another node's request and returns the request intact, with the key of the distributed query's task that
/// it carries, if any. The message must be a task that [our codec](crate::codec) decodes, or a call for rows within the limits.
pub(crate) async fn checked(request: Request<Body>, brings_task: bool) -> Result<(Request<Body>, Option<TaskKey>), Status> {
    let malformed = || Status::invalid_argument("a malformed call of a task");
    let (head, mut body) = request.into_parts();
    let mut read = BytesMut::new();
    let end = loop {
        let length = read.get(1..HEAD_BYTES).and_then(|length| length.try_into().ok()).map(|length| u32::from_be_bytes(length) as usize);
        match length {
            Some(length) if length > MESSAGE_BYTES_MAX => return Err(malformed()),
            Some(length) if read.len() >= HEAD_BYTES + length => break HEAD_BYTES + length,
            _ => read.extend_from_slice(body.frame().await.ok_or_else(malformed)??.data_ref().ok_or_else(malformed)?),
        }
    };
    let read = read.freeze();
    let message = read.slice(HEAD_BYTES..end);
    let task = if brings_task { check_task(message).map(Some) } else { check_call_for_rows(message).map(|()| None) };
    let task = task.ok_or_else(malformed)?;
    let first = BodyStream::new(Full::new(read)).map(|frame| frame.map_err(|never| match never {}));
    // The library reads a call for rows to its end.
    let rest = stream::iter(brings_task.then_some(body)).flat_map(BodyStream::new);
    Ok((Request::from_parts(head, Body::new(StreamBody::new(first.chain(rest)))), task))
}

fn check_task(message: Bytes) -> Option<TaskKey> {
    let task = FromCoordinator::decode(message).ok()?.task?;
    let PhysicalPlanType::Extension(plan) = PhysicalPlanNode::decode(task.plan).ok()?.physical_plan_type? else { return None };
    let key = task.key?;
    let key = TaskKey { query_id: Uuid::from_slice(&key.query).ok()?, stage_id: key.stage as usize, task_number: key.task as usize };
    (plan.inputs.is_empty() && task.feeds.is_empty() && (1..=NODES_MAX as u64).contains(&task.tasks)).then_some(key)
}

fn check_call_for_rows(message: Bytes) -> Option<()> {
    let call = CallForRows::decode(message).ok()?;
    let shuffled = match call.shuffle {
        Some(shuffle) => hash_partitions(&Partitioning::decode(shuffle.partitioning).ok()?)?,
        None => 1,
    };
    let counts = [call.partition_end, shuffled, call.broadcast.map_or(1, |broadcast| broadcast.partitions)];
    (call.partition_start < call.partition_end && counts.into_iter().all(is_partition_count)).then_some(())
}

fn hash_partitions(partitioning: &Partitioning) -> Option<u64> {
    match &partitioning.partition_method {
        Some(PartitionMethod::Hash(hash)) => Some(hash.partition_count),
        _ => None,
    }
}

/// Whether `count` is an allowed number of partitions for an operator of a task.
pub(crate) fn is_partition_count(count: u64) -> bool {
    (1..=(PARTITIONS_MAX * NODES_MAX) as u64).contains(&count)
}
