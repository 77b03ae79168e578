//! Manifests as records: which segments a table has, and what each of them is like.
//!
//! From level 5 on each segment's description is written once, under its id, and the manifest has its name only. A description stays for as long
//! as somebody may read the database as it was when the segment was there: compute nodes ask for it then. Before, the record in the manifest was
//! the description, and for segments from that time it still is until they leave.
//!
//! From level 8 on several manifests may have a segment. It has left when the last of them lets go of it, and a clone of an earlier point brings it back.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use prost::Message;
use quire_log::Level;
use quire_proto::v1::{self, state_record as r};
use quire_types::{Change, LogTime, Lsn, SegmentId, SegmentMeta, TableId};

use super::{LoadError, key, put, removed_segments};
use crate::store::{Family, OrderedStore, Write};

const DESCRIPTION: u8 = b'S';
const PLACE: u8 = b'e';
/// Descriptions of segments that left, from level 8 on: a day of seals would be gigabytes. Older ones are read from the archive.
const LEFT_MAX: usize = 4096;

/// What must be known of the stored manifests to change them, without reading them again.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Manifests {
    /// Where in the manifest each segment's record lies.
    places: HashMap<TableId, HashMap<SegmentId, Place>>,
    /// How many manifests have each segment.
    uses: HashMap<SegmentId, u32>,
    /// Those that have a description of their own, also after they left.
    described: HashSet<SegmentId>,
    /// Those that left and are still described, by the entry that took them out.
    left: BTreeSet<(Lsn, SegmentId)>,
    pub(super) level: Level,
}

/// Table, LSN and ordinal.
type Place = (TableId, u64, u64);

fn place_key((table, lsn, ordinal): Place) -> Vec<u8> {
    key(PLACE, &[table.0.into(), lsn, ordinal])
}

fn description(segment: &SegmentMeta) -> Write {
    put(key(DESCRIPTION, &[segment.id.0]), r::Record::Segment(segment.into()))
}

impl Manifests {
    /// A segment joins a table's manifest at this LSN and ordinal.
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

    /// A segment leaves a table's manifest.
    pub(super) fn remove(&mut self, table: TableId, segment: SegmentId, out: &mut Vec<Write>) {
        let Some(place) = self.places.get_mut(&table).and_then(|places| places.remove(&segment)) else { return };
        out.push(Write::Delete(Family::State, place_key(place)));
        self.release(segment);
        if self.count(table) == 0 {
            self.places.remove(&table);
        }
    }

    /// The table's manifest is gone.
    pub(super) fn forget(&mut self, table: TableId) {
        self.places.remove(&table).unwrap_or_default().into_keys().for_each(|segment| self.release(segment));
    }

    fn release(&mut self, segment: SegmentId) {
        if let Some(uses @ 2..) = self.uses.remove(&segment) {
            self.uses.insert(segment, uses - 1);
        }
    }

    /// Notes what left by the entry at `lsn`, from level 5 on.
    pub(crate) fn note_left(&mut self, (lsn, at): (Lsn, LogTime), segments: &[Arc<SegmentMeta>], out: &mut Vec<Write>) {
        for segment in segments {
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

    /// Nobody reads any more what left up to here.
    pub(crate) fn give_up(&mut self, through: Lsn, out: &mut Vec<Write>) {
        let later = self.left.split_off(&(Lsn(through.0 + 1), SegmentId(0)));
        let given_up = std::mem::replace(&mut self.left, later);
        out.push(removed_segments::clear(through));
        out.extend(given_up.into_iter().filter_map(|(_, segment)| self.undescribe(segment)));
    }

    /// Nobody has ever read what left.
    pub(crate) fn settle(&mut self, out: &mut Vec<Write>) {
        let gone: Vec<SegmentId> = self.described.iter().filter(|segment| !self.has(**segment)).copied().collect();
        out.extend(gone.into_iter().filter_map(|segment| self.undescribe(segment)));
    }

    fn undescribe(&mut self, segment: SegmentId) -> Option<Write> {
        self.described.remove(&segment).then(|| Write::Delete(Family::State, key(DESCRIPTION, &[segment.0])))
    }
}

/// Reads manifests record by record, in the order of their keys: descriptions come first.
#[derive(Default)]
pub(super) struct Loading {
    manifests: Manifests,
    /// When each segment left last.
    left: HashMap<SegmentId, Lsn>,
    descriptions: HashMap<SegmentId, Arc<SegmentMeta>>,
}

impl Loading {
    pub(super) fn description(&mut self, segment: SegmentMeta) {
        self.manifests.described.insert(segment.id);
        self.descriptions.insert(segment.id, Arc::new(segment));
    }

    pub(super) fn left(&mut self, retired: &r::Retired) {
        self.left.insert(SegmentId(retired.segment), Lsn(retired.lsn));
    }

    pub(super) fn finish(self) -> Manifests {
        let Loading { manifests, left, .. } = self;
        let left = left.into_iter().filter(|(segment, _)| manifests.described.contains(segment) && !manifests.has(*segment));
        Manifests { left: left.map(|(segment, lsn)| (lsn, segment)).collect(), ..manifests }
    }

    /// A segment of a manifest, by its name.
    pub(super) fn named(&mut self, key: &[u8], segment: SegmentId) -> Result<Change, LoadError> {
        let segment = self.descriptions.get(&segment).cloned().ok_or(LoadError::Damaged("segment without a description"))?;
        Ok(Change::joined(self.place(key, &segment)?, segment))
    }

    /// Notes where a segment's record lies, and returns the table.
    pub(super) fn place(&mut self, key: &[u8], segment: &SegmentMeta) -> Result<TableId, LoadError> {
        let number = |from: usize| Some(u64::from_be_bytes(key.get(from..from + 8)?.try_into().ok()?));
        let ((table, lsn), ordinal) = number(1).zip(number(9)).zip(number(17)).ok_or(LoadError::Damaged("key of a segment"))?;
        let table = TableId(table as u32);
        self.manifests.place(segment.id, (table, lsn, ordinal));
        Ok(table)
    }
}

/// What a segment is like that may have left; `None` when it left long ago.
pub(crate) fn find(store: &dyn OrderedStore, segment: SegmentId) -> Result<Option<v1::SegmentMeta>, LoadError> {
    let Some(value) = store.get(Family::State, &key(DESCRIPTION, &[segment.0]))? else { return Ok(None) };
    match v1::StateRecord::decode(value).map(|record| record.record) {
        Ok(Some(r::Record::Segment(segment))) => Ok(Some(segment)),
        _ => Err(LoadError::Damaged("description of a segment")),
    }
}
