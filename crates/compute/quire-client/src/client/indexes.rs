//! Sends the index runs that a compute node has built to the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quire_proto::v1;
use quire_types::{SegmentId, TableId};

use crate::client::StorageClient;
use crate::client::tables::error;
use crate::error::ClientError;
use crate::group::node::{MESSAGE_BYTES_MAX, Node};

/// The timeout for adding index data to a segment. The leader rewrites the whole segment, and may first wait for a compaction.
const ADD_DEADLINE: Duration = Duration::from_secs(300);

impl StorageClient {
    /// Asks the leader to reserve a segment for this node to compute its missing index data. Returns whether the segment was reserved.
    pub async fn claim_segment(&self, table: TableId, segment: SegmentId) -> Result<bool, ClientError> {
        let request = v1::ClaimSegmentRequest { table: table.0, segment: segment.0 };
        let attempt = |node: Arc<Node>| async move { Ok(node.indexes()?.claim_segment(request).await?.into_inner().granted) };
        Box::pin(self.inner.leader.call(self.inner.deadlines.snapshot, attempt)).await.map_err(error)
    }

    /// Asks the leader to replace a segment by one that includes these index runs (each index's sorted keys), given with their ids. `used`
    /// lists all runs that the table needs.
    pub async fn add_runs(&self, table: TableId, segment: SegmentId, runs: Vec<(u64, Bytes)>, used: Vec<u64>) -> Result<(), ClientError> {
        let runs = runs.into_iter().map(|(id, data)| v1::ComputedRun { id, data }).collect();
        let mut request = v1::AddRunsRequest { table: table.0, segment: segment.0, runs, used };
        // Runs that do not fit are left out. The new segment then lacks them, and a later call adds them.
        while let bytes @ MESSAGE_BYTES_MAX.. = prost::Message::encoded_len(&request) {
            request.runs.pop();
            if request.runs.is_empty() {
                return Err(ClientError::TooLarge { what: "a run of an index", bytes: bytes as u64, bytes_max: MESSAGE_BYTES_MAX as u64 });
            }
        }
        let attempt = |node: Arc<Node>| {
            let request = request.clone();
            async move { node.indexes()?.add_runs(request).await.map(|_| ()) }
        };
        Box::pin(self.inner.leader.call(ADD_DEADLINE, attempt)).await.map_err(error)
    }
}
