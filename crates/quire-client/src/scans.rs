//! Pushdown: storage filters a row group and sends the rows that are left.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quire_kit::clock;
use quire_proto::v1;
use quire_proto::v1::scan_reply::Outcome;
use quire_types::{READ_BYTES_MAX, RowFilter};
use tonic::{Code, Status};

use crate::client::StorageClient;

/// The timeout for a pushed-down scan. It may wait for the object store twice, and behind the node's other scans.
const DEADLINE: Duration = Duration::from_secs(3);
/// How long pushdown is suspended after a failure. Pages are read instead, which have retries and other replicas.
const PAUSE: Duration = Duration::from_secs(5);
/// How long pushdown is suspended if storage does not support it. An earlier version logs each such call.
const REFUSED_PAUSE: Duration = Duration::from_secs(300);

/// Storage's answer to a [`RowFilter`].
#[derive(Debug)]
pub enum ScanReply {
    /// The rows that match the filter.
    Found {
        /// The positions of the matching rows in the row group.
        positions: Vec<u32>,
        /// The columns of the matching rows, encoded like delta rows. Empty if no row matches.
        rows: Bytes,
        /// The size of the reply on the network.
        moved_bytes: u64,
    },
    /// Too many rows match the filter for pushdown to pay off.
    TooMany,
    /// The storage node is busy or has failed, so the caller must read pages.
    Declined,
}

impl StorageClient {
    /// Pushes a filter down to the storage node that caches the row group, without retries. Any failure counts as declined, and the
    /// fallback to pages reports real errors.
    pub async fn scan(&self, filter: &RowFilter) -> ScanReply {
        if self.inner.scans_paused_until.lock().is_some_and(|until| clock::now() < until) {
            return ScanReply::Declined;
        }
        let status = match clock::timeout(DEADLINE, self.ask_for_scan(filter)).await {
            Ok(Ok(reply)) => return reply,
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("no rows in time"),
        };
        tracing::debug!(%status, "storage has not filtered a row group: its pages are read");
        let pause = if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) { REFUSED_PAUSE } else { PAUSE };
        *self.inner.scans_paused_until.lock() = Some(clock::now() + pause);
        ScanReply::Declined
    }

    async fn ask_for_scan(&self, filter: &RowFilter) -> Result<ScanReply, Status> {
        let Some(node) = self.nodes_for(filter.segment.0, filter.row_group).into_iter().next() else { return Ok(ScanReply::Declined) };
        let reply = node.pages()?.scan(v1::ScanRequest::from(filter)).await?.into_inner();
        let moved_bytes = reply.encoded_len() as u64;
        metrics::counter!("quire_client_scan_bytes_total").increment(moved_bytes);
        match reply.outcome() {
            Outcome::Declined => Ok(ScanReply::Declined),
            Outcome::TooMany => Ok(ScanReply::TooMany),
            Outcome::Found if reply.checksum != reply.checksum_of_rows() => {
                tracing::warn!(node = node.address(), "checksum mismatch in filtered rows, reading their pages");
                metrics::counter!("quire_client_page_checksum_failures_total").increment(1);
                Ok(ScanReply::Declined)
            }
            Outcome::Found => {
                let mut rows = vec![];
                let read = lz4_flex::frame::FrameDecoder::new(reply.rows.as_ref()).take(READ_BYTES_MAX as u64).read_to_end(&mut rows);
                read.map_err(|error| Status::data_loss(format!("malformed rows: {error}")))?;
                Ok(ScanReply::Found { positions: reply.positions, rows: rows.into(), moved_bytes })
            }
        }
    }
}
