//! The serialization of a compute node's share of a distributed scan.

use std::collections::HashSet;
use std::sync::Arc;

use prost::Message;
use quire_proto::{Malformed, decode_rows, encode_rows, v1};
use quire_types::{Lsn, RowSet, SegmentId, TableDef};

/// The row groups of a table that one node scans in a distributed query, as of a snapshot.
pub struct ScanShare {
    /// The table's definition.
    pub table: Arc<TableDef>,
    /// The LSN of the snapshot to read at.
    pub lsn: Lsn,
    /// The ids of all segments of the table. The receiver fetches their descriptions from storage.
    pub segments: Vec<SegmentId>,
    /// The row groups to read, by their segments and ordinals.
    pub row_groups: Arc<HashSet<(SegmentId, usize)>>,
    /// The ids of deleted rows, which the scan must skip.
    pub deleted: RowSet,
}

impl ScanShare {
    /// Serializes one node's part of a distributed scan as protobuf.
    pub fn encode(&self) -> Vec<u8> {
        let (row_group_segments, row_groups) = self.row_groups.iter().map(|(segment, ordinal)| (segment.0, *ordinal as u32)).unzip();
        let share = v1::ScanShare {
            table: Some(self.table.as_ref().into()),
            lsn: self.lsn.0,
            segments: self.segments.iter().map(|segment| segment.0).collect(),
            row_group_segments,
            row_groups,
            deleted: encode_rows(&self.deleted),
        };
        share.encode_to_vec()
    }

    /// Deserializes one node's part of a distributed scan, as written by [`ScanShare::encode`].
    pub fn decode(bytes: &[u8]) -> Result<ScanShare, Malformed> {
        let share = v1::ScanShare::decode(bytes).map_err(|_| Malformed("scan share"))?;
        let row_groups = share.row_group_segments.iter().zip(&share.row_groups);
        Ok(ScanShare {
            row_groups: Arc::new(row_groups.map(|(segment, ordinal)| (SegmentId(*segment), *ordinal as usize)).collect()),
            table: Arc::new(share.table.ok_or(Malformed("scan share.table"))?.try_into()?),
            lsn: Lsn(share.lsn),
            segments: share.segments.into_iter().map(SegmentId).collect(),
            deleted: decode_rows(&share.deleted, "scan share.deleted")?,
        })
    }
}
