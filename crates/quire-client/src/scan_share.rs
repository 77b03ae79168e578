//! A compute node's share of a scan, as it travels to that node.

use std::collections::HashSet;
use std::sync::Arc;

use prost::Message;
use quire_proto::{Malformed, decode_rows, encode_rows, v1};
use quire_types::{Lsn, RowSet, SegmentId, TableDef};

/// Some row groups of a table, as of a snapshot.
pub struct ScanShare {
    /// The table's definition.
    pub table: Arc<TableDef>,
    /// The snapshot.
    pub lsn: Lsn,
    /// All segments of the table. The receiver asks storage what they are like.
    pub segments: Vec<SegmentId>,
    /// The row groups to read, by their segments and ordinals.
    pub row_groups: Arc<HashSet<(SegmentId, usize)>>,
    /// Rows that are not to be seen.
    pub deleted: RowSet,
}

impl ScanShare {
    /// Its bytes.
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

    /// The inverse of [`ScanShare::encode`].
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
