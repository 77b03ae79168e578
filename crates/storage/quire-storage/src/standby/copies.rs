//! Copies the primary's segments into the standby's object store.
//!
//! A copy has the segment's id and term 0, in which no log has a leader. The term puts the copy into the standby's own timeline, so the
//! standby removes it like any segment. And a segment that comes a second time, with a clone or a checkpoint, finds its first copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use prost::Message;
use quire_kit::{ByteQueue, task};
use quire_objects::{ObjectError, Objects};
use quire_proto::v1;
use quire_proto::v1::change::Change as Kind;
use quire_types::{Change, SegmentId, SegmentMeta, Term, page_checksum};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use super::FollowError;
use crate::archive::queue;
use crate::archive::restore::key_of;
use crate::pages::PageStore;

const COPY_TERM: Term = Term(0);
/// The most segments that are copied or looked for side by side.
const SEGMENTS_AT_ONCE: usize = 16;
/// The most bytes of segments in memory. A larger segment is copied alone.
const BYTES_MAX: u32 = 256 << 20;
/// The size of one read. Between regions, one connection is far slower than several.
const RANGE_BYTES: u64 = 8 << 20;
const RANGES_AT_ONCE: usize = 8;

/// Whether a commit brings segments that may need copies.
pub(super) fn adds_segments(decided: &v1::Decided) -> bool {
    decided.changes.iter().any(|change| matches!(change.change, Some(Kind::SegmentAdded(_) | Kind::SegmentAdopted(_))))
}

/// Records of the primary's archive as the standby's log has them, with the segments that they add.
#[derive(Default)]
pub(super) struct Translated {
    /// Encoded records that name the copies.
    pub(super) records: Vec<Bytes>,
    /// The primary's segments.
    segments: BTreeMap<SegmentId, Arc<SegmentMeta>>,
    /// Whether a segment may be one that the standby has had before.
    has_earlier: bool,
}

impl Translated {
    pub(super) fn of_checkpoint() -> Translated {
        Translated { has_earlier: true, ..Translated::default() }
    }

    /// Checks and adds a record.
    pub(super) fn add(&mut self, mut decided: v1::Decided) -> Result<(), FollowError> {
        let lsn = decided.lsn;
        let damaged = |what: &dyn std::fmt::Display| FollowError::Unusable(format!("what was decided at LSN {lsn} is damaged: {what}"));
        if decided.changes.iter().filter_map(queue::added).ne(decided.rows.iter().map(queue::batch)) {
            return Err(damaged(&"it has other rows than it says"));
        }
        for change in &mut decided.changes {
            let (table, segment) = match Change::try_from(change.clone()).map_err(|error| damaged(&error))? {
                Change::SegmentAdded(segment) => (None, segment),
                Change::SegmentAdopted { table, segment } => (Some(table), segment),
                _ => continue,
            };
            self.has_earlier |= table.is_some();
            let copy = Arc::new(SegmentMeta { term: COPY_TERM, ..SegmentMeta::clone(&segment) });
            *change = v1::Change::from(&match table {
                Some(table) => Change::SegmentAdopted { table, segment: copy },
                None => Change::SegmentAdded(copy),
            });
            self.segments.insert(segment.id, segment);
        }
        self.records.push(decided.encode_to_vec().into());
        Ok(())
    }
}

/// Makes the copies of a standby.
pub(crate) struct Copier {
    objects: Objects,
    pages: Arc<PageStore>,
    /// The lock that keeps garbage collection from deleting an object that is about to be named.
    uploads: Arc<RwLock<()>>,
    memory: ByteQueue,
}

impl Copier {
    pub(super) fn new(objects: Objects, pages: Arc<PageStore>, uploads: Arc<RwLock<()>>) -> Copier {
        Copier { objects, pages, uploads, memory: ByteQueue::new(BYTES_MAX) }
    }

    /// Copies the segments that the standby lacks. The returned guard, if any, must live until the log has the records.
    pub(super) async fn copy(&self, primary: &Objects, translated: &Translated) -> Result<Option<OwnedRwLockReadGuard<()>>, FollowError> {
        let all: Vec<&SegmentMeta> = translated.segments.values().map(Arc::as_ref).collect();
        let mut missing = if translated.has_earlier { vec![] } else { self.missing(&all).await? };
        let mut guard = None;
        // A new object is too young to be collected. An old one may be due.
        if missing.len() < all.len() {
            guard = Some(self.uploads.clone().read_owned().await);
            missing = self.missing(&all).await?;
        }
        let copies: Vec<_> = missing.into_iter().map(|segment| self.copy_one(primary, segment).boxed()).collect();
        stream::iter(copies).buffer_unordered(SEGMENTS_AT_ONCE).try_collect::<()>().await?;
        Ok(guard)
    }

    async fn missing<'a>(&self, segments: &[&'a SegmentMeta]) -> Result<Vec<&'a SegmentMeta>, FollowError> {
        let looks: Vec<_> = segments.iter().map(|segment| self.has_copy(segment).boxed()).collect();
        let found: Vec<bool> = stream::iter(looks).buffered(SEGMENTS_AT_ONCE).try_collect().await?;
        Ok(segments.iter().zip(found).filter(|(_, has_copy)| !has_copy).map(|(segment, _)| *segment).collect())
    }

    async fn has_copy(&self, segment: &SegmentMeta) -> Result<bool, FollowError> {
        match self.objects.head(&SegmentMeta::object_key(segment.table, segment.id, COPY_TERM)).await {
            Ok(copy) => Ok(copy.bytes == segment.bytes),
            Err(ObjectError::NotFound { .. }) => Ok(false),
            Err(error) => Err(FollowError::OwnStore(error.to_string())),
        }
    }

    async fn copy_one(&self, primary: &Objects, segment: &SegmentMeta) -> Result<(), FollowError> {
        let _admitted = self.memory.admit(segment.bytes as usize).await;
        let key = key_of(segment);
        let bytes = match read(primary, &key, segment.bytes).await {
            Err(ObjectError::NotFound { .. }) => return Err(FollowError::Missing(key)),
            bytes => bytes?,
        };
        let pages: Vec<_> =
            segment.row_groups.iter().flat_map(|group| &group.pages).map(|page| (page.offset, page.length, page.checksum)).collect();
        let checked = bytes.clone();
        let is_whole = move |(offset, length, checksum): (u64, u32, u64)| {
            checked.get(offset as usize..offset as usize + length as usize).is_some_and(|page| page_checksum(page) == checksum)
        };
        if !task::blocking(move || pages.into_iter().all(is_whole)).await {
            return Err(FollowError::Unusable(format!("{key} is damaged: a page has a wrong checksum")));
        }
        let stored = self.pages.store(segment.table, segment.id, COPY_TERM, bytes).await;
        stored.map_err(|error| FollowError::OwnStore(error.to_string()))?;
        metrics::counter!("quire_standby_copied_bytes_total").increment(segment.bytes);
        Ok(())
    }
}

async fn read(objects: &Objects, key: &str, length: u64) -> Result<Bytes, ObjectError> {
    let starts = (0..length).step_by(RANGE_BYTES as usize);
    let reads: Vec<_> = starts.map(|start| objects.get_range(key, start..length.min(start + RANGE_BYTES)).boxed()).collect();
    let mut reads = stream::iter(reads).buffered(RANGES_AT_ONCE);
    let mut bytes = BytesMut::with_capacity(length as usize);
    while let Some(range) = reads.try_next().await? {
        bytes.extend_from_slice(&range);
    }
    Ok(bytes.freeze())
}
