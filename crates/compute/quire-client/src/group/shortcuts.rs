//! Calls that only save work: scans, picks and seeks at a storage node or page server. They have one attempt, and after a failure the
//! caller reads pages, which have retries and other replicas.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quire_kit::clock;
use quire_proto::v1;
use quire_types::{SegmentId, SegmentMeta};
use tonic::{Code, Status};

use crate::group::nodes::{Member, Nodes};
use crate::group::pauses::Shortcut;

/// How long a node gets no call of one kind after such a call has failed.
const PAUSE: Duration = Duration::from_secs(5);
/// How long a node of an earlier version gets no call of a kind that it does not know. It logs each such call.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// Sends a request with these descriptions of segments. Returns the reply and the segments that it reports as undescribed.
pub(crate) type Ask<'a, R> = &'a (dyn Fn(Vec<v1::SegmentMeta>) -> BoxFuture<'a, Result<(R, Vec<u64>), Status>> + Sync);

impl Nodes {
    /// Returns the node that takes calls of this kind for a row group; `None` if it has failed lately.
    pub(crate) fn taker(&self, kind: Shortcut, segment: SegmentId, row_group: u32) -> Option<Member> {
        let is_willing = |node: &Member| node.pauses.allows(kind);
        self.owner(segment, row_group, &is_willing)
    }

    /// Groups the positions of some segments by the nodes that take their calls. Returns `None` if a segment has no such node.
    pub(crate) fn by_taker(&self, kind: Shortcut, segments: &[&Arc<SegmentMeta>]) -> Option<Vec<(Member, Vec<usize>)>> {
        let (mut groups, mut at): (Vec<(Member, Vec<usize>)>, _) = (vec![], 0);
        for same in segments.chunk_by(|one, next| one.id == next.id) {
            let (taker, positions) = (self.taker(kind, same[0].id, 0)?, at..at + same.len());
            at = positions.end;
            match groups.iter_mut().find(|(node, _)| Arc::ptr_eq(&node.node, &taker.node)) {
                Some((_, known)) => known.extend(positions),
                None => groups.push((taker, positions.collect())),
            }
        }
        Some(groups)
    }
}

impl Member {
    /// Makes a call, and repeats it with the metadata of those `segments` that the node lacks. A failure pauses the calls of its kind.
    pub(crate) async fn try_shortcut<R>(&self, kind: Shortcut, segments: &[&SegmentMeta], ask: Ask<'_, R>) -> Option<R> {
        let asked = async {
            let (reply, mut undescribed) = ask(vec![]).await?;
            if undescribed.is_empty() {
                return Ok(reply);
            }
            undescribed.sort_unstable();
            undescribed.dedup();
            let described = undescribed.iter().filter_map(|id| segments.iter().find(|segment| segment.id.0 == *id));
            ask(described.map(|segment| (*segment).into()).collect()).await.map(|(reply, _)| reply)
        };
        let status = match clock::timeout(kind.deadline(), asked).await {
            Ok(Ok(reply)) => return Some(reply),
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("no answer in time"),
        };
        tracing::debug!(node = self.node.address(), ?kind, %status, "storage has not done the work: pages are read");
        let pause = if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) { REFUSED_PAUSE } else { PAUSE };
        self.pauses.begin(kind, pause);
        None
    }
}
