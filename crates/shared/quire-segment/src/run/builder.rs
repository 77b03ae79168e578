//! Makes a run of keys or terms that come in any order.

use arrow::array::ArrayRef;
use arrow::buffer::Buffer;

use super::block::POSITION_BYTES;
use super::key::{KEY_BYTES_MAX, KeyOrder, Keys, cut};
use super::postings::Postings;
use super::reader::{EncodedRun, RunId, all_leaves};
use super::sort::sort_by_bytes;
use super::writer::{LEAF_ENTRIES_MAX, RunWriter, prefetch};
use crate::SegmentError;

/// A builder of an index run (one index's sorted keys for one segment) from unsorted keys or terms.
pub struct RunBuilder(Entries);

enum Entries {
    Keys(Keys),
    Terms(Postings),
}

impl RunBuilder {
    /// Creates a builder for a segment's index with at most one key per row.
    pub fn of_keys() -> RunBuilder {
        RunBuilder(Entries::Keys(Keys::default()))
    }

    /// Creates a builder for a segment's inverted index, with any number of terms per row.
    pub fn of_terms() -> RunBuilder {
        RunBuilder(Entries::Terms(Postings::default()))
    }

    /// Adds an index key or an inverted index's term for the rows at these positions.
    pub fn push(&mut self, key: &[u8], positions: &[u32]) {
        match &mut self.0 {
            Entries::Keys(keys) => positions.iter().for_each(|position| keys.push(cut(key), *position)),
            Entries::Terms(postings) => postings.push(key, positions),
        }
    }

    /// Adds an index key for each row of the columns. `positions` has each row's position.
    pub fn push_rows(&mut self, columns: &[(ArrayRef, KeyOrder)], positions: &[u32]) -> Result<(), SegmentError> {
        match &mut self.0 {
            Entries::Keys(keys) => keys.push_rows(columns, positions, KEY_BYTES_MAX),
            Entries::Terms(_) => Err(SegmentError::Inconsistent("a run of terms takes no columns".into())),
        }
    }

    /// Adds the index entries of another segment. `moved` maps each row of that segment to its new position, or to `None` if it was
    /// dropped.
    pub fn push_moved(&mut self, run: &EncodedRun, moved: &[Option<u32>]) -> Result<(), SegmentError> {
        let (mut key, mut old, mut new) = (vec![], vec![], vec![]);
        for leaf in all_leaves(&run.bytes)? {
            for at in 0..leaf.len() {
                key.clear();
                new.clear();
                leaf.write_key(at, &mut key);
                leaf.write_positions(at, &mut old);
                new.extend(old.drain(..).filter_map(|position| moved[position as usize]));
                self.push(&key, &new);
            }
        }
        Ok(())
    }

    /// Sorts the collected index entries and encodes them for storage in a segment.
    pub fn finish(self, id: RunId) -> EncodedRun {
        let bytes = match self.0 {
            Entries::Keys(keys) => encode_keys(keys),
            Entries::Terms(postings) => postings.finish(),
        };
        EncodedRun { id, bytes }
    }
}

fn encode_keys(mut keys: Keys) -> Buffer {
    keys.sort_by_position();
    assert!(keys.is_empty() || keys.position(keys.len() - 1) >> (8 * POSITION_BYTES) == 0, "a run is of one segment's rows");
    let mut order: Vec<u64> = (0..keys.len() as u64).collect();
    sort_by_bytes(&mut order, |at| keys.key(at));
    let mut writer = RunWriter::new(0, (0..keys.len()).map(|at| keys.key(at).len() + POSITION_BYTES + 2).sum());
    for numbers in order.chunks(LEAF_ENTRIES_MAX) {
        let sorted: Vec<&[u8]> = numbers.iter().map(|at| keys.key(*at as usize)).collect();
        prefetch(&sorted);
        writer.rows(&sorted, numbers.iter().map(|at| keys.position(*at as usize)));
    }
    writer.finish()
}
