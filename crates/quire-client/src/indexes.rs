//! Index calls to storage: fetching the rows that an index found, and sending computed index runs to the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quire_kit::clock;
use quire_proto::v1;
use quire_types::{ColumnId, SegmentId, SqlType, TableId, page_checksum};
use tonic::{Code, Status};

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::node::{MESSAGE_BYTES_MAX, Node};
use crate::tables::error;

/// The timeout for fetching single rows from storage. After it the caller reads the pages that contain them, which any node can serve and a
/// cache may hold.
const PICK_DEADLINE: Duration = Duration::from_secs(1);
/// How long requests for single rows are suspended after a failure. `REFUSED_PAUSE` applies if storage is of an earlier version.
const PAUSE: Duration = Duration::from_secs(5);
const REFUSED_PAUSE: Duration = Duration::from_secs(60);
/// The timeout for adding index data to a segment. The leader rewrites the whole segment, and may first wait for a compaction.
const ADD_DEADLINE: Duration = Duration::from_secs(300);

impl StorageClient {
    /// Fetches columns of the rows at the given ascending positions of segments, encoded like delta rows. A column that a segment lacks is
    /// NULL. Returns `None` if storage does not send the rows.
    pub async fn pick(&self, table: TableId, rows: &[(SegmentId, Vec<u32>)], columns: &[(ColumnId, SqlType)]) -> Option<Bytes> {
        if self.inner.picks_paused_until.lock().is_some_and(|until| clock::now() < until) {
            return None;
        }
        let node = self.answering_node(rows.first()?.0)?;
        let segments = rows.iter().map(|(id, positions)| v1::SegmentRows { segment: id.0, positions: positions.clone() }).collect();
        let columns = columns.iter().map(|(id, ty)| v1::ScanColumn { id: id.0, r#type: Some((*ty).into()) }).collect();
        let asked = Box::pin(ask_for_rows(&node, v1::PickRequest { table: table.0, segments, columns }));
        let status = match clock::timeout(PICK_DEADLINE, asked).await {
            Ok(Ok(rows)) => return Some(rows).filter(|rows| !rows.is_empty()),
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("no rows in time"),
        };
        tracing::debug!(%status, "storage has not picked rows: their strips or pages are read");
        let pause = if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) { REFUSED_PAUSE } else { PAUSE };
        *self.inner.picks_paused_until.lock() = Some(clock::now() + pause);
        None
    }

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

async fn ask_for_rows(node: &Node, request: v1::PickRequest) -> Result<Bytes, Status> {
    let reply = node.indexes()?.pick(request).await?.into_inner();
    if page_checksum(&reply.rows) != reply.checksum {
        tracing::warn!(node = node.address(), "checksum mismatch in picked rows, reading their pages");
        metrics::counter!("quire_client_page_checksum_failures_total").increment(1);
        return Err(Status::data_loss("the rows were damaged on the way"));
    }
    Ok(reply.rows)
}
