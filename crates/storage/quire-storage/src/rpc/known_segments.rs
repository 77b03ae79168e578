//! Finds the metadata of the segments that scans, picks and seeks name. A storage node has its manifests; a page server knows only what
//! callers have sent it.

use std::sync::Arc;

use quire_cache::MemoryCache;
use quire_proto::v1;
use quire_types::{SEGMENT_ROWS, SegmentId, SegmentMeta, TableId};

use crate::replica::PublishedState;

/// The capacity of the cache of metadata that callers have sent: enough for some billion rows.
const DESCRIBED_BYTES_MAX: usize = 128 << 20;
/// The approximate ratio of a segment's metadata in memory to the size of its footer.
const FOOTER_GROWTH: usize = 4;

pub(crate) struct KnownSegments {
    manifests: Option<Arc<PublishedState>>,
    described: MemoryCache<SegmentId, SegmentMeta>,
}

impl KnownSegments {
    pub(crate) fn new(manifests: Option<Arc<PublishedState>>) -> KnownSegments {
        KnownSegments { manifests, described: MemoryCache::new(DESCRIBED_BYTES_MAX, |segment| FOOTER_GROWTH * segment.footer.len()) }
    }

    /// Keeps the metadata that came with a request.
    pub(crate) fn learn(&self, descriptions: Vec<v1::SegmentMeta>) -> Result<(), String> {
        for description in descriptions {
            let segment = checked_segment(description)?;
            self.described.insert(segment.id, segment);
        }
        Ok(())
    }

    /// Returns the metadata of each of a table's segments, or else the ids of the segments that the caller must describe.
    pub(crate) fn find(&self, table: u32, ids: impl Iterator<Item = u64>) -> Result<Vec<Arc<SegmentMeta>>, Vec<u64>> {
        let view = self.manifests.as_ref().map(|published| published.view());
        let listed = view.as_ref().and_then(|view| view.tables.get(&TableId(table))).map_or(&[][..], |rows| rows.segments.as_slice());
        let (mut found, mut unknown): (Vec<Arc<SegmentMeta>>, _) = (vec![], vec![]);
        for id in ids.map(SegmentId) {
            match found.last().into_iter().chain(listed).find(|segment| segment.id == id).cloned().or_else(|| self.described.get(&id)) {
                Some(segment) => found.push(segment),
                None => unknown.push(id.0),
            }
        }
        if unknown.is_empty() { Ok(found) } else { Err(unknown) }
    }
}

/// Validates the metadata of a segment that a caller has sent.
pub(super) fn checked_segment(segment: v1::SegmentMeta) -> Result<SegmentMeta, String> {
    let segment = SegmentMeta::try_from(segment).map_err(|error| error.to_string())?;
    let rows: u64 = segment.row_groups.iter().map(|group| u64::from(group.rows)).sum();
    if rows == segment.rows && rows <= SEGMENT_ROWS as u64 {
        Ok(segment)
    } else {
        Err(format!("segment {} has a wrong number of rows", segment.id))
    }
}
