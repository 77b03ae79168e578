//! Writes the leaves of a run, and then the root above them.

use arrow::buffer::Buffer;
use bytes::BufMut;
use quire_types::page_checksum;

use super::block::{self, Boundary, POSITION_BYTES};
use super::key::Keys;

/// The maximum number of entries in a leaf of a segment's index. A million integers then have a root of 20 KB.
pub(super) const LEAF_ENTRIES_MAX: usize = 1024;
const LEAF_BYTES: usize = 16 << 10;
/// The minimum number of entries in a leaf, however long they are, since the root has a key for each leaf.
const LEAF_ENTRIES_MIN: usize = 64;

#[inline]
pub(super) fn is_full_leaf(entries: usize, bytes: usize) -> bool {
    entries >= LEAF_ENTRIES_MAX || bytes >= LEAF_BYTES && entries >= LEAF_ENTRIES_MIN
}

/// Reads both ends of scattered keys. The cache misses of this short loop overlap, unlike those of a loop that copies the keys.
pub(super) fn prefetch(keys: &[&[u8]]) {
    std::hint::black_box(keys.iter().filter_map(|key| Some(key.first()? ^ key.last()?)).fold(0_u8, u8::wrapping_add));
}

pub(super) struct RunWriter {
    flags: u8,
    out: Vec<u8>,
    positions: u32,
    root_keys: Keys,
    boundaries: Vec<[u8; 16]>,
}

impl RunWriter {
    pub(super) fn new(flags: u8, capacity_bytes: usize) -> RunWriter {
        RunWriter { flags, out: Vec::with_capacity(capacity_bytes), positions: 0, root_keys: Keys::default(), boundaries: vec![] }
    }

    /// Appends up to [`LEAF_ENTRIES_MAX`] ascending keys with the positions of their rows, in several leaves if they are long.
    pub(super) fn rows(&mut self, keys: &[&[u8]], positions: impl Iterator<Item = u32>) {
        let positions: Vec<[u8; POSITION_BYTES]> =
            positions.map(u32::to_le_bytes).map(|[low, middle, high, _]| [low, middle, high]).collect();
        let leaves = (keys.iter().map(|key| key.len()).sum::<usize>() / LEAF_BYTES).max(1);
        let entries = keys.len().div_ceil(leaves).max(LEAF_ENTRIES_MIN);
        for (keys, positions) in keys.chunks(entries).zip(positions.chunks(entries)) {
            self.leaf(keys, positions, keys.len());
        }
    }

    /// Appends a leaf whose values hold `positions` row positions in total. Does nothing if there are no keys.
    pub(super) fn leaf<V: AsRef<[u8]>>(&mut self, keys: &[&[u8]], values: &[V], positions: usize) {
        let Some((first, last)) = keys.first().zip(keys.last()) else { return };
        if self.boundaries.is_empty() {
            self.boundary(first, Boundary::default());
        }
        let start = self.out.len();
        block::write(self.flags, keys, values, &mut self.out);
        self.positions += positions as u32;
        let offset = u32::try_from(self.out.len()).expect("the keys of a segment take less than 4 GiB");
        self.boundary(last, Boundary { positions: self.positions, offset, checksum: page_checksum(&self.out[start..]) });
    }

    fn boundary(&mut self, key: &[u8], boundary: Boundary) {
        self.root_keys.push(key, 0);
        self.boundaries.push(boundary.to_bytes());
    }

    pub(super) fn finish(mut self) -> Buffer {
        let start = self.out.len();
        let keys: Vec<&[u8]> = (0..self.root_keys.len()).map(|at| self.root_keys.key(at)).collect();
        block::write(self.flags | block::ROOT, &keys, &self.boundaries, &mut self.out);
        let root_bytes = self.out.len() - start;
        self.out.put_u32_le(root_bytes as u32);
        // Caches count a buffer by its capacity.
        self.out.shrink_to_fit();
        Buffer::from_vec(self.out)
    }
}
