//! Serves segment metadata to compute nodes that know only the segments' ids.

use std::collections::HashMap;
use std::sync::Arc;

use prost::Message;
use quire_proto::v1;
use quire_types::{Lsn, SegmentId, SegmentMeta, TableId};
use tonic::Status;

use crate::archive::past::HistoricalViews;
use crate::persist::manifest;
use crate::replica::Replica;

/// The maximum number of segments in one metadata request. Their ids take 512 KiB.
pub(super) const SEGMENTS_MAX: usize = 65_536;
/// The size at which a reply message is closed. The metadata of a segment with a thousand columns may exceed it by some megabytes.
const PART_BYTES: usize = 4 << 20;

/// Returns the requested segments' metadata as reply messages, each built lazily.
pub(super) async fn of(
    replica: Arc<Replica>,
    past: Arc<HistoricalViews>,
    request: v1::DescribeSegmentsRequest,
) -> impl Iterator<Item = Result<v1::DescribeSegmentsReply, Status>> + Send {
    let rows = replica.view().tables.get(&TableId(request.table)).cloned().unwrap_or_default();
    let mut known: HashMap<SegmentId, Arc<SegmentMeta>> = rows.segments.iter().map(|segment| (segment.id, segment.clone())).collect();
    let is_forgotten =
        |id: &u64| !known.contains_key(&SegmentId(*id)) && matches!(manifest::find(replica.store.as_ref(), SegmentId(*id)), Ok(None));
    if request.segments.iter().any(is_forgotten) {
        known.extend(past.segments(Lsn(request.lsn), TableId(request.table)).await.iter().map(|segment| (segment.id, segment.clone())));
    }
    let mut wanted = request.segments.into_iter().map(SegmentId);
    let describe = move |segment: SegmentId| match known.get(&segment) {
        Some(segment) => Ok(Some(segment.as_ref().into())),
        None => manifest::find(replica.store.as_ref(), segment),
    };
    std::iter::from_fn(move || {
        let (mut part, mut bytes) = (v1::DescribeSegmentsReply::default(), 0);
        while bytes < PART_BYTES
            && let Some(segment) = wanted.next()
        {
            match describe(segment) {
                Ok(found) => {
                    bytes += found.as_ref().map_or(0, v1::SegmentMeta::encoded_len);
                    part.segments.extend(found);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read the description of a segment");
                    return Some(Err(Status::unavailable(format!("this node cannot read its manifests: {error}"))));
                }
            }
        }
        (!part.segments.is_empty()).then_some(Ok(part))
    })
}
