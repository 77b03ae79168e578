//! Pushdown: storage filters a row group and sends the rows that are left.

use std::io::Read;

use bytes::Bytes;
use futures::FutureExt;
use prost::Message;
use quire_proto::v1;
use quire_proto::v1::scan_reply::Outcome;
use quire_types::{READ_BYTES_MAX, RowFilter, SegmentMeta};
use tonic::Status;

use crate::client::StorageClient;
use crate::group::node::Node;
use crate::group::pauses::Shortcut;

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
    /// Pushes a filter down to the node that caches a row group of `segment`, without retries. Any failure counts as declined, and the
    /// fallback to pages reports real errors.
    pub async fn scan(&self, segment: &SegmentMeta, filter: &RowFilter) -> ScanReply {
        let Some(taker) = self.inner.nodes.taker(Shortcut::Scan, filter.segment, filter.row_group) else { return ScanReply::Declined };
        let ask = |descriptions| ask_for_scan(&taker.node, v1::ScanRequest { descriptions, ..filter.into() }).boxed();
        taker.try_shortcut(Shortcut::Scan, &[segment], &ask).await.unwrap_or(ScanReply::Declined)
    }
}

async fn ask_for_scan(node: &Node, request: v1::ScanRequest) -> Result<(ScanReply, Vec<u64>), Status> {
    let reply = node.pages()?.scan(request).await?.into_inner();
    let moved_bytes = reply.encoded_len() as u64;
    metrics::counter!("quire_client_scan_bytes_total").increment(moved_bytes);
    let answer = match reply.outcome() {
        Outcome::Declined => ScanReply::Declined,
        Outcome::TooMany => ScanReply::TooMany,
        Outcome::Found if reply.checksum != reply.checksum_of_rows() => {
            tracing::warn!(node = node.address(), "checksum mismatch in filtered rows, reading their pages");
            metrics::counter!("quire_client_page_checksum_failures_total").increment(1);
            ScanReply::Declined
        }
        Outcome::Found => {
            let mut rows = vec![];
            let read = lz4_flex::frame::FrameDecoder::new(reply.rows.as_ref()).take(READ_BYTES_MAX as u64).read_to_end(&mut rows);
            read.map_err(|error| Status::data_loss(format!("malformed rows: {error}")))?;
            ScanReply::Found { positions: reply.positions, rows: rows.into(), moved_bytes }
        }
    };
    Ok((answer, reply.undescribed))
}
