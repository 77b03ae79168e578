//! Persists manifests: which segments a table has, and each segment's metadata.
//!
//! From level 5 on a segment's metadata is written once under its id, and the manifest record has only the id. The metadata stays for as
//! long as a snapshot that contains the segment can be read, since compute nodes ask for it. Below level 5 the manifest record held the
//! metadata, and it still does for segments from that time until they are removed.
//!
//! From level 8 on several manifests may share a segment. The segment is retired when the last manifest drops it, and a clone of an earlier
//! point brings it back.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use prost::Message;
use quire_log::Level;
use quire_proto::v1::{self, state_record as r};
use quire_types::{Change, LogTime, Lsn, SegmentId, SegmentMeta, TableId};

use super::{LoadError, key, put, removed_segments};
use crate::store::{Family, OrderedStore, SmallBytes, Write};

const DESCRIPTION: u8 = b'S';
const PLACE: u8 = b'e';
/// The maximum number of replaced or dropped segments whose metadata is stored, from feature level 8 on. A day of newly written segments
/// would take gigabytes; older metadata is read from the archive.
const LEFT_MAX: usize = 4096;

/// In-memory bookkeeping about the persisted manifests, so that updates need not read the store.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Manifests {
    /// The store key of each segment's manifest record, by table.
    places: HashMap<TableId, HashMap<SegmentId, Place>>,
    /// The number of manifests that contain each segment.
    uses: HashMap<SegmentId, u32>,
    /// The segments that have a separate metadata record, including those that have left all manifests.
    described: HashSet<SegmentId>,
    /// The segments that have left all manifests but whose metadata is still stored, ordered by the LSN at which they left.
    left: BTreeSet<(Lsn, SegmentId)>,
    pub(super) level: Level,
}

/// The table, LSN and ordinal that make up the key of a manifest record.
type Place = (TableId, u64, u64);

fn place_key((table, lsn, ordinal): Place) -> SmallBytes {
    key(PLACE, &[table.0.into(), lsn, ordinal])
}

fn description(segment: &SegmentMeta) -> Write {
    put(key(DESCRIPTION, &[segment.id.0]), r::Record::Segment(segment.into()))
}

impl Manifests {
    /// Appends the writes that add a segment to a table's manifest at this LSN and ordinal.
    pub(super) fn add(&mut self, table: TableId, segment: &Arc<SegmentMeta>, (lsn, ordinal): (Lsn, u64), out: &mut Vec<Write>) {
        let place = (table, lsn.0, ordinal);
        if self.described.contains(&segment.id) && !self.has(segment.id) {
            self.left.retain(|(_, left)| *left != segment.id);
        }
        self.place(segment.id, place);
        if self.level < Level::FIFTH {
            return out.push(put(place_key(place), r::Record::Change((&Change::SegmentAdded(segment.clone())).into())));
        }
        if self.described.insert(segment.id) {
            out.push(description(segment));
        }
        out.push(put(place_key(place), r::Record::Named(segment.id.0)));
    }

    /// Whether any manifest has the segment.
    pub(crate) fn has(&self, segment: SegmentId) -> bool {
        self.uses.contains_key(&segment)
    }

    /// How many segments a table has.
    pub(super) fn count(&self, table: TableId) -> usize {
        self.places.get(&table).map_or(0, HashMap::len)
    }

    fn place(&mut self, segment: SegmentId, place: Place) {
        if self.places.entry(place.0).or_default().insert(segment, place).is_none() {
            *self.uses.entry(segment).or_default() += 1;
        }
    }

    /// Appends the write that removes a segment from a table's manifest.
    pub(super) fn remove(&mut self, table: TableId, segment: SegmentId, out: &mut Vec<Write>) {
        let Some(place) = self.places.get_mut(&table).and_then(|places| places.remove(&segment)) else { return };
        out.push(Write::Delete(Family::State, place_key(place)));
        self.release(segment);
        if self.count(table) == 0 {
            self.places.remove(&table);
        }
    }

    /// Removes the bookkeeping for a dropped or truncated table's manifest.
    pub(super) fn forget(&mut self, table: TableId) {
        self.places.remove(&table).unwrap_or_default().into_keys().for_each(|segment| self.release(segment));
    }

    fn release(&mut self, segment: SegmentId) {
        let uses = self.uses.remove(&segment).expect("each segment of a manifest is counted");
        if uses > 1 {
            self.uses.insert(segment, uses - 1);
        }
    }

    /// Appends the store writes that record `segments` as no longer in any table's manifest since the log entry at `lsn`. Used from feature
    /// level 5 on.
    pub(crate) fn note_left(&mut self, (lsn, at): (Lsn, LogTime), segments: &[Arc<SegmentMeta>], out: &mut Vec<Write>) {
        for segment in segments {
            assert!(!self.has(segment.id), "segment {} is retired only when no manifest has it", segment.id);
            out.push(removed_segments::write(lsn, at, segment));
            self.left.insert((lsn, segment.id));
            if self.described.insert(segment.id) {
                out.push(description(segment));
            }
        }
        while self.level >= Level::EIGHTH && self.left.len() > LEFT_MAX {
            out.extend(self.left.pop_first().and_then(|(_, segment)| self.undescribe(segment)));
        }
    }

    /// Appends the writes that delete the records and metadata of segments that left their last manifest up to the LSN `through`.
    pub(crate) fn give_up(&mut self, through: Lsn, out: &mut Vec<Write>) {
        let later = self.left.split_off(&(Lsn(through.0 + 1), SegmentId(0)));
        let given_up = std::mem::replace(&mut self.left, later);
        out.push(removed_segments::clear(through));
        out.extend(given_up.into_iter().filter_map(|(_, segment)| self.undescribe(segment)));
    }

    /// Appends the writes that delete the metadata of all segments that are in no manifest any more, for a restored log that has no old
    /// snapshots.
    pub(crate) fn settle(&mut self, out: &mut Vec<Write>) {
        let gone: Vec<SegmentId> = self.described.iter().filter(|segment| !self.has(**segment)).copied().collect();
        out.extend(gone.into_iter().filter_map(|segment| self.undescribe(segment)));
    }

    fn undescribe(&mut self, segment: SegmentId) -> Option<Write> {
        assert!(!self.has(segment), "segment {segment} keeps its description while a manifest has it");
        self.described.remove(&segment).then(|| Write::Delete(Family::State, key(DESCRIPTION, &[segment.0])))
    }
}

/// Rebuilds the manifest bookkeeping from stored records in key order, in which segment metadata comes first.
#[derive(Default)]
pub(super) struct ManifestLoader {
    manifests: Manifests,
    /// The LSN at which each segment most recently left its last manifest.
    left: HashMap<SegmentId, Lsn>,
    descriptions: HashMap<SegmentId, Arc<SegmentMeta>>,
}

impl ManifestLoader {
    pub(super) fn description(&mut self, segment: SegmentMeta) {
        self.manifests.described.insert(segment.id);
        self.descriptions.insert(segment.id, Arc::new(segment));
    }

    pub(super) fn left(&mut self, retired: &r::Retired) {
        self.left.insert(SegmentId(retired.segment), Lsn(retired.lsn));
    }

    pub(super) fn finish(self) -> Manifests {
        let ManifestLoader { manifests, left, .. } = self;
        let left = left.into_iter().filter(|(segment, _)| manifests.described.contains(segment) && !manifests.has(*segment));
        Manifests { left: left.map(|(segment, lsn)| (lsn, segment)).collect(), ..manifests }
    }

    /// Loads a manifest record that holds only a segment id, and returns the change that adds the segment.
    pub(super) fn named(&mut self, key: &[u8], segment: SegmentId) -> Result<Change, LoadError> {
        let segment = self.descriptions.get(&segment).cloned().ok_or(LoadError::Damaged("segment without a description"))?;
        Ok(Change::joined(self.place(key, &segment)?, segment))
    }

    /// Registers the key of a segment's manifest record, and returns the record's table.
    pub(super) fn place(&mut self, key: &[u8], segment: &SegmentMeta) -> Result<TableId, LoadError> {
        let number = |from: usize| Some(u64::from_be_bytes(key.get(from..from + 8)?.try_into().ok()?));
        let ((table, lsn), ordinal) = number(1).zip(number(9)).zip(number(17)).ok_or(LoadError::Damaged("key of a segment"))?;
        let table = TableId(table as u32);
        self.manifests.place(segment.id, (table, lsn, ordinal));
        Ok(table)
    }
}

/// Reads the stored metadata of a current or replaced segment; `None` if the segment left its last manifest too long ago.
pub(crate) fn find(store: &dyn OrderedStore, segment: SegmentId) -> Result<Option<v1::SegmentMeta>, LoadError> {
    let Some(value) = store.get(Family::State, &key(DESCRIPTION, &[segment.0]))? else { return Ok(None) };
    match v1::StateRecord::decode(value).map(|record| record.record) {
        Ok(Some(r::Record::Segment(segment))) => Ok(Some(segment)),
        _ => Err(LoadError::Damaged("description of a segment")),
    }
}
