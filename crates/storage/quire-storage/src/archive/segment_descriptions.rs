//! Segment metadata in the archive. One checkpoint writes a segment's metadata and later checkpoints reference it, so each writes only what
//! is new.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quire_proto::v1;
use quire_proto::v1::change::Change as Kind;
use quire_types::{Change, SegmentId, SegmentMeta, View};

/// The checkpoint parts with segment metadata that this leader has written. A new leader starts with none.
#[derive(Debug, Default)]
pub(crate) struct SegmentDescriptions(Vec<Part>);

#[derive(Debug)]
struct Part {
    key: String,
    segments: HashSet<SegmentId>,
    bytes: u64,
}

impl SegmentDescriptions {
    /// Returns the view's segments whose metadata no earlier checkpoint part contains. First drops the parts that are less than half live,
    /// because a restore reads whole parts.
    pub(super) fn missing(&mut self, view: &View) -> Vec<Change> {
        let named: HashSet<SegmentId> = view.segments().map(|segment| segment.id).collect();
        self.0.retain(|part| 2 * part.segments.iter().filter(|segment| named.contains(segment)).count() >= part.segments.len());
        let is_missing = |segment: &&Arc<SegmentMeta>| !self.0.iter().any(|part| part.segments.contains(&segment.id));
        view.segments().filter(is_missing).cloned().map(Change::SegmentAdded).collect()
    }

    /// Records a newly written checkpoint part and the segments that it describes.
    pub(super) fn add(&mut self, key: String, changes: &[Change], bytes: u64) {
        let id = |change: &Change| if let Change::SegmentAdded(segment) = change { Some(segment.id) } else { None };
        self.0.push(Part { key, segments: changes.iter().filter_map(id).collect(), bytes });
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.0.iter().map(|part| part.key.clone()).collect()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.iter().map(|part| part.bytes).sum()
    }
}

/// The segment metadata collected from a checkpoint's parts, by segment id.
#[derive(Default)]
pub(super) struct Descriptions(HashMap<u64, v1::SegmentMeta>);

impl Descriptions {
    pub(super) fn add(&mut self, part: Vec<v1::Decided>) {
        for change in part.into_iter().flat_map(|decided| decided.changes) {
            if let Some(Kind::SegmentAdded(segment)) = change.change {
                self.0.insert(segment.id, segment);
            }
        }
    }

    /// Returns the changes that add a checkpoint's segments to their tables; `None` if a segment's metadata is missing.
    pub(super) fn take(mut self, done: &v1::ArchiveCheckpoint) -> Option<Vec<v1::Change>> {
        let mut first_tables = HashMap::new();
        let mut change = |at: usize, id: u64| {
            let Some(&table) = done.tables.get(at) else { return self.0.remove(&id).map(Kind::SegmentAdded) };
            Some(match *first_tables.entry(id).or_insert(table) {
                from if from != table => Kind::SegmentShared(v1::change::SegmentShared { table, from, segment: id }),
                _ => Kind::SegmentAdopted(v1::change::SegmentAdopted { table, segment: Some(self.0.remove(&id)?) }),
            })
        };
        done.segments.iter().enumerate().map(|(at, id)| Some(v1::Change { change: Some(change(at, *id)?), xid: None })).collect()
    }
}
