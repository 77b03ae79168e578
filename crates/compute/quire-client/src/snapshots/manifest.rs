//! A table's list of segments. Their descriptions are fetched when a statement first needs them, so that a starting node need not load them
//! all.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use quire_kit::clock;
use quire_proto::v1;
use quire_types::{Lsn, SegmentId, SegmentMeta, Segments, TableId};
use tokio::sync::Mutex;
use tonic::Status;

use crate::error::ClientError;
use crate::group::leader::{FailedKind, Leader};
use crate::group::node::Node;

/// The most segment descriptions in one request, so that a retry repeats little: about 40 MiB for segments of a million rows and a dozen
/// columns.
const SEGMENTS_MAX: usize = 1024;
/// The most concurrent requests for one table's segment descriptions.
const REQUESTS_MAX: usize = 4;
/// The timeout between two messages of one response, each of which has some megabytes.
const PART_TIMEOUT: Duration = Duration::from_secs(4);

/// A read view on a compute node, with lazily loaded segment descriptions.
pub type View = quire_types::View<Manifest>;

/// A table's segments: the ids of all, and the descriptions of those that were fetched or were added since.
#[derive(Debug, Default)]
pub struct Manifest {
    named: Vec<SegmentEntry>,
    /// The descriptions of all segments, once they are complete.
    described: OnceLock<Arc<Segments>>,
    /// A lock held while missing segment descriptions are fetched.
    asking: Mutex<()>,
}

#[derive(Clone, Debug)]
struct SegmentEntry {
    id: SegmentId,
    rows: u64,
    bytes: u64,
    description: Option<Arc<SegmentMeta>>,
}

impl Clone for Manifest {
    fn clone(&self) -> Manifest {
        Manifest { named: self.named.clone(), described: self.described.clone(), asking: Mutex::default() }
    }
}

/// Segments never change, so their ids decide.
impl PartialEq for Manifest {
    fn eq(&self, other: &Manifest) -> bool {
        self.ids().eq(other.ids())
    }
}

impl quire_types::Manifest for Manifest {
    fn add(&mut self, segment: &Arc<SegmentMeta>) {
        self.begin_change();
        self.named.push(SegmentEntry { id: segment.id, rows: segment.rows, bytes: segment.bytes, description: Some(segment.clone()) });
    }

    fn share(&mut self, from: &Manifest, segment: SegmentId) {
        self.begin_change();
        // A clone gets the segments in their order, so the search mostly ends where it begins.
        let found = (self.named.len()..from.named.len()).chain(0..from.named.len()).find(|at| from.named[*at].id == segment);
        self.named.extend(found.map(|at| match from.described.get() {
            Some(described) => SegmentEntry { description: Some(described[at].clone()), ..from.named[at] },
            None => from.named[at].clone(),
        }));
    }

    fn remove(&mut self, segment: SegmentId) {
        self.begin_change();
        self.named.retain(|named| named.id != segment);
    }

    fn rows(&self) -> u64 {
        self.named.iter().map(|named| named.rows).sum()
    }
}

impl Manifest {
    /// Returns the total size of the segments' objects.
    pub fn bytes(&self) -> u64 {
        self.named.iter().map(|named| named.bytes).sum()
    }

    /// The ids of the segments.
    pub fn ids(&self) -> impl Iterator<Item = SegmentId> {
        self.named.iter().map(|named| named.id)
    }

    /// The ids of the segments, with the bytes of their objects.
    pub fn sizes(&self) -> impl Iterator<Item = (SegmentId, u64)> {
        self.named.iter().map(|named| (named.id, named.bytes))
    }

    /// Whether the manifest contains the segment.
    pub fn has(&self, segment: SegmentId) -> bool {
        self.named.iter().any(|named| named.id == segment)
    }

    /// Prepares a table's manifest for a change by moving the complete list of segment metadata into the per-segment entries, so that it
    /// stays cached.
    fn begin_change(&mut self) {
        let Some(described) = self.described.take() else { return };
        for (named, description) in self.named.iter_mut().zip(described.iter()) {
            named.description = Some(description.clone());
        }
    }

    /// Creates a manifest that only serves to describe these segments, with the descriptions that `own` has of them.
    pub(crate) fn of_ids(ids: &[SegmentId], own: &Segments) -> Manifest {
        let known: HashMap<SegmentId, &Arc<SegmentMeta>> = own.iter().map(|segment| (segment.id, segment)).collect();
        let named = ids.iter().map(|id| SegmentEntry { id: *id, rows: 0, bytes: 0, description: known.get(id).copied().cloned() });
        Manifest { named: named.collect(), ..Manifest::default() }
    }

    /// Returns the cached segment descriptions, by id.
    fn descriptions(&self) -> HashMap<SegmentId, Arc<SegmentMeta>> {
        let one_by_one = self.named.iter().filter_map(|named| named.description.as_ref());
        let described = self.described.get().into_iter().flat_map(|all| all.iter());
        described.chain(one_by_one).map(|segment| (segment.id, segment.clone())).collect()
    }

    /// Adds segments for which storage sent only ids and sizes, reusing descriptions from an `earlier` manifest. Segment ids are random and
    /// never reused.
    pub(crate) fn extend(&mut self, names: &v1::NamedSegments, earlier: Option<&Manifest>) -> Result<(), Status> {
        let v1::NamedSegments { ids, rows, bytes, .. } = names;
        if ids.len() != rows.len() || ids.len() != bytes.len() {
            return Err(Status::data_loss("malformed snapshot: segments without rows or bytes"));
        }
        let named = ids.iter().zip(rows).zip(bytes).map(|((id, rows), bytes)| (SegmentId(*id), *rows, *bytes));
        self.begin_change();
        let known = earlier.map(Manifest::descriptions).unwrap_or_default();
        self.named.extend(named.map(|(id, rows, bytes)| SegmentEntry { id, rows, bytes, description: known.get(&id).cloned() }));
        Ok(())
    }

    /// Returns the descriptions of all segments, if all are cached.
    pub(crate) fn at_hand(&self) -> Option<&Arc<Segments>> {
        if let Some(described) = self.described.get() {
            return Some(described);
        }
        let all: Segments = self.named.iter().map(|named| named.description.clone()).collect::<Option<_>>()?;
        Some(self.described.get_or_init(|| Arc::new(all)))
    }

    /// Completes the segment descriptions with those in `found`. Returns `None` if one is still missing.
    fn complete(&self, found: &HashMap<SegmentId, Arc<SegmentMeta>>) -> Option<&Arc<Segments>> {
        let description = |named: &SegmentEntry| named.description.as_ref().or_else(|| found.get(&named.id)).cloned();
        let all: Segments = self.named.iter().map(description).collect::<Option<_>>()?;
        Some(self.described.get_or_init(|| Arc::new(all)))
    }

    /// Fetches the manifest's missing segment descriptions, unless another caller has done so meanwhile.
    pub(crate) async fn describe(
        &self,
        leader: &Leader,
        deadline: Duration,
        lsn: Lsn,
        table: TableId,
    ) -> Result<Option<&Arc<Segments>>, ClientError> {
        let _asking = self.asking.lock().await;
        if let Some(segments) = self.at_hand() {
            return Ok(Some(segments));
        }
        let missing: Vec<u64> = self.named.iter().filter(|named| named.description.is_none()).map(|named| named.id.0).collect();
        let requests: Vec<_> = missing
            .chunks(SEGMENTS_MAX)
            .map(|segments| ask(leader, deadline, v1::DescribeSegmentsRequest { table: table.0, segments: segments.to_vec(), lsn: lsn.0 }))
            .collect();
        let answers: Vec<Segments> = futures::stream::iter(requests).buffer_unordered(REQUESTS_MAX).try_collect().await?;
        metrics::counter!("quire_client_described_segments_total").increment(missing.len() as u64);
        let found = answers.into_iter().flatten().map(|segment| (segment.id, segment)).collect();
        Ok(self.complete(&found))
    }
}

async fn ask(leader: &Leader, deadline: Duration, request: v1::DescribeSegmentsRequest) -> Result<Segments, ClientError> {
    let attempt = |node: Arc<Node>| {
        let request = request.clone();
        async move { read(&node, request).await }
    };
    leader.call(deadline, attempt).await.map_err(|failed| match failed.kind {
        FailedKind::Refused => ClientError::Refused { reason: failed.reason },
        FailedKind::Deadline | FailedKind::Full => ClientError::Unavailable { reason: failed.reason },
    })
}

async fn read(node: &Node, request: v1::DescribeSegmentsRequest) -> Result<Segments, Status> {
    let late = |_| Status::deadline_exceeded("no description of a segment in time");
    let mut client = node.storage_bulk()?;
    let mut parts = clock::timeout(PART_TIMEOUT, client.describe_segments(request)).await.map_err(late)??.into_inner();
    let mut segments = vec![];
    while let Some(part) = clock::timeout(PART_TIMEOUT, parts.message()).await.map_err(late)?? {
        for segment in part.segments {
            let segment = SegmentMeta::try_from(segment).map_err(|e| Status::data_loss(format!("malformed description: {e}")))?;
            segments.push(Arc::new(segment));
        }
    }
    Ok(segments)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quire_types::{Manifest as _, RowId, RowIds, Term};

    use super::*;

    fn segment(id: u64) -> Arc<SegmentMeta> {
        Arc::new(SegmentMeta {
            id: SegmentId(id),
            table: TableId(1),
            term: Term(1),
            rows: 10,
            bytes: 100,
            row_ids: RowIds::Column,
            row_id_min: RowId(0),
            row_id_max: RowId(9),
            footer: Default::default(),
            columns: vec![],
            row_groups: vec![],
        })
    }

    fn ids(segments: &Segments) -> Vec<u64> {
        segments.iter().map(|segment| segment.id.0).collect()
    }

    #[test]
    fn what_is_described_stays_so_when_segments_join_and_leave() {
        let mut manifest = Manifest::default();
        manifest.extend(&v1::NamedSegments { table: 1, ids: vec![1, 2], rows: vec![10, 10], bytes: vec![100, 100] }, None).unwrap();
        assert!(manifest.at_hand().is_none());
        let mut untouched = manifest.clone();
        untouched.add(&segment(3));
        assert!(untouched.at_hand().is_none(), "the first two are not known");

        let found = [1, 2].map(|id| (SegmentId(id), segment(id))).into_iter().collect();
        assert_eq!(ids(manifest.complete(&found).unwrap()), [1, 2]);
        let old = manifest.clone();
        manifest.add(&segment(3));
        manifest.remove(SegmentId(1));
        assert_eq!(ids(manifest.at_hand().unwrap()), [2, 3]);
        assert_eq!((manifest.rows(), manifest.bytes()), (20, 200));
        assert_eq!(ids(old.at_hand().unwrap()), [1, 2]);

        let malformed = v1::NamedSegments { table: 1, ids: vec![1], rows: vec![], bytes: vec![100] };
        assert!(manifest.extend(&malformed, None).is_err());

        // The manifest is sent again in full, after storage has forgotten the changes.
        let mut anew = Manifest::default();
        let names = v1::NamedSegments { table: 1, ids: vec![2, 3, 4], rows: vec![10; 3], bytes: vec![100; 3] };
        anew.extend(&names, Some(&manifest)).unwrap();
        assert!(anew.at_hand().is_none(), "the fourth is new");
        assert_eq!(anew.named.iter().filter(|named| named.description.is_some()).count(), 2);
    }
}
