//! A block of a run: sorted keys without the prefix that they share, and a value for each. It is searched as it is stored.

use std::cmp::Ordering;
use std::ops::Range;

use arrow::buffer::Buffer;
use bytes::{Buf, BufMut};

use super::key::{KEY_BYTES_MAX, cut, shared_bytes};
use super::{malformed, postings};
use crate::SegmentError;

/// The flag of the root block of a segment's index, whose values are [`Boundary`]s. Other blocks are leaves.
pub(super) const ROOT: u8 = 1;
/// The flag of an inverted index's blocks, whose leaf values are lists of row positions instead of single positions.
pub(super) const TERMS: u8 = 2;
/// The flag of a vector index's blocks. Such a leaf has one entry, without a key.
pub(super) const CODES: u8 = 4;
/// The size of an index block's header: the flags, the prefix length and the number of entries.
const HEADER_BYTES: usize = 7;
pub(super) const POSITION_BYTES: usize = 3;
const _: () = assert!(quire_types::SEGMENT_ROWS <= 1 << (8 * POSITION_BYTES), "each position in a segment has room");
/// The value of an index block's item width field that means variable-length items, with a table of two-byte end offsets. `LONG_ENDS` means
/// four-byte offsets.
const SHORT_ENDS: u16 = u16::MAX;
const LONG_ENDS: u16 = u16::MAX - 1;

/// A value in an index's root block, which describes where a leaf ends. The first boundary precedes all leaves.
#[derive(Clone, Copy, Default)]
pub(super) struct Boundary {
    /// The total number of row positions in an index's leaves, up to and including one leaf.
    pub(super) positions: u32,
    pub(super) offset: u32,
    /// The checksum of the index leaf that a root block's entry describes.
    pub(super) checksum: u64,
}

impl Boundary {
    #[inline]
    fn from_bytes(bytes: &[u8; 16]) -> Boundary {
        let number = u128::from_le_bytes(*bytes);
        Boundary { positions: number as u32, offset: (number >> 32) as u32, checksum: (number >> 64) as u64 }
    }

    pub(super) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.positions) | u128::from(self.offset) << 32 | u128::from(self.checksum) << 64).to_le_bytes()
    }
}

/// The location of an index block's list of keys or values.
#[derive(Clone, Copy, Debug)]
struct List {
    width: u16,
    ends: u32,
    items: u32,
}

impl List {
    /// Parses an index block's list of keys or values at an offset, and returns it with the offset after it.
    #[inline]
    fn read(block: &[u8], offset: usize, count: usize) -> Option<(List, usize)> {
        let width = block.get(offset..)?.try_get_u16_le().ok()?;
        let table = match width {
            SHORT_ENDS => 2 * count,
            LONG_ENDS => 4 * count,
            _ => 0,
        };
        let items = Some(offset + 2 + table).filter(|items| *items <= block.len())?;
        let list = List { width, ends: u32::try_from(offset + 2).ok()?, items: u32::try_from(items).ok()? };
        Some((list, list.start(block, count)))
    }

    #[inline]
    fn start(self, block: &[u8], at: usize) -> usize {
        let ends = &block[self.ends as usize..];
        let within = match (self.width, at.checked_sub(1)) {
            (SHORT_ENDS, Some(before)) => usize::from(u16::from_le_bytes(ends.as_chunks().0[before])),
            (LONG_ENDS, Some(before)) => u32::from_le_bytes(ends.as_chunks().0[before]) as usize,
            (width, _) => usize::from(width) * at,
        };
        self.items as usize + within
    }

    #[inline]
    fn item(self, block: &[u8], at: usize) -> &[u8] {
        &block[self.start(block, at)..self.start(block, at + 1)]
    }

    fn ascends(self, block: &[u8], count: usize) -> bool {
        self.width < LONG_ENDS || (0..=count).map(|at| self.start(block, at)).is_sorted()
    }

    fn write<'a>(items: impl Iterator<Item = &'a [u8]> + Clone, out: &mut Vec<u8>) {
        let lengths = items.clone().map(<[u8]>::len);
        let first = lengths.clone().next().unwrap_or(0);
        if first < usize::from(LONG_ENDS) && lengths.clone().all(|length| length == first) {
            out.put_u16_le(first as u16);
        } else {
            let are_short = lengths.clone().sum::<usize>() <= usize::from(u16::MAX);
            out.put_u16_le(if are_short { SHORT_ENDS } else { LONG_ENDS });
            let mut end = 0;
            for length in lengths {
                end += length;
                if are_short { out.put_u16_le(end as u16) } else { out.put_u32_le(end as u32) }
            }
        }
        for item in items {
            // A copy of a constant length needs no call.
            match *item {
                [] => {}
                [a] => out.push(a),
                [a, b] => out.extend_from_slice(&[a, b]),
                [a, b, c] => out.extend_from_slice(&[a, b, c]),
                [a, b, c, d] => out.extend_from_slice(&[a, b, c, d]),
                _ => out.extend_from_slice(item),
            }
        }
    }
}

/// Appends a block of ascending keys and their values.
pub(super) fn write<V: AsRef<[u8]>>(flags: u8, keys: &[&[u8]], values: &[V], out: &mut Vec<u8>) {
    let prefix = keys.first().zip(keys.last()).map_or(&[][..], |(first, last)| &first[..shared_bytes(first, last)]);
    out.put_u8(flags);
    out.put_u16_le(prefix.len() as u16);
    out.put_u32_le(keys.len() as u32);
    out.extend_from_slice(prefix);
    List::write(keys.iter().map(|key| &key[prefix.len()..]), out);
    List::write(values.iter().map(AsRef::as_ref), out);
}

/// A root or leaf block of one segment's index: sorted keys with their values.
#[derive(Clone, Debug)]
pub struct Block {
    bytes: Buffer,
    pub(super) flags: u8,
    prefix_bytes: u16,
    count: u32,
    keys: List,
    values: List,
}

impl Block {
    /// Opens an index block from bytes that this process has written, or that have passed [`Block::check`].
    #[inline]
    pub fn new(bytes: Buffer) -> Result<Block, SegmentError> {
        let mut header = bytes.get(..HEADER_BYTES).ok_or_else(|| malformed("block"))?;
        let (flags, prefix_bytes, count) = (header.get_u8(), header.get_u16_le(), header.get_u32_le());
        let list = |offset: usize| List::read(&bytes, offset, count as usize).ok_or_else(|| malformed("block"));
        let (keys, end) = list(HEADER_BYTES + usize::from(prefix_bytes))?;
        let (values, end) = list(end)?;
        if end != bytes.len() || count as usize > end {
            return Err(malformed("block"));
        }
        Ok(Block { bytes, flags, prefix_bytes, count, keys, values })
    }

    /// Checks that each entry of an index block lies within the block, and each row position within a segment of `rows` rows.
    pub fn check(bytes: &Buffer, rows: u64) -> Result<(), SegmentError> {
        let block = Block::new(bytes.clone())?;
        let lengths = if block.keys.width < LONG_ENDS { block.len().min(1) } else { block.len() };
        let is_sound = block.flags <= ROOT | CODES
            && [block.keys, block.values].iter().all(|list| list.ascends(bytes, block.len()))
            && (0..lengths).all(|at| block.prefix().len() + block.key(at).1.len() <= KEY_BYTES_MAX)
            && block.has_sound_values(rows);
        if is_sound { Ok(()) } else { Err(malformed("block")) }
    }

    fn has_sound_values(&self, rows: u64) -> bool {
        let (mut all, width) = (0..self.len(), usize::from(self.values.width));
        if self.flags & ROOT != 0 {
            let ascend = |one: &Boundary, next: &Boundary| one.offset < next.offset && one.positions <= next.positions;
            let (values, _) = self.bytes[self.values.items as usize..].as_chunks();
            self.is_empty() || width == size_of::<u128>() && values.iter().map(Boundary::from_bytes).is_sorted_by(ascend)
        } else if self.flags == CODES {
            self.len() == 1
        } else if self.flags & TERMS != 0 {
            all.all(|at| postings::read(self.value(at)).all(|position| u64::from(position) < rows))
        } else {
            width == POSITION_BYTES && all.all(|at| u64::from(self.position(at)) < rows)
        }
    }

    /// Returns the number of entries in the block.
    #[inline]
    pub fn len(&self) -> usize {
        self.count as usize
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether the block belongs to an inverted index, in which a row may have any number of keys (terms).
    #[inline]
    pub fn has_terms(&self) -> bool {
        self.flags & TERMS != 0
    }

    /// Returns the contents of a vector index's leaf.
    pub fn codes(&self) -> Result<Buffer, SegmentError> {
        if self.flags == CODES { Ok(self.bytes.slice(self.values.items as usize)) } else { Err(malformed("leaf")) }
    }

    /// Encodes some entries of a leaf as a leaf of their own.
    pub fn excerpt(&self, entries: Range<usize>) -> Vec<u8> {
        let keys: Vec<Vec<u8>> = entries.clone().map(|at| [self.prefix(), self.key(at).1].concat()).collect();
        let (values, mut out) = (entries.map(|at| self.value(at)).collect::<Vec<_>>(), vec![]);
        write(self.flags, &keys.iter().map(Vec::as_slice).collect::<Vec<_>>(), &values, &mut out);
        out
    }

    /// Whether the block is a leaf of an index with one key per row.
    pub fn is_leaf_of_keys(&self) -> bool {
        self.flags == 0
    }

    /// Returns the entries with keys from `low` inclusive to `high` exclusive. A truncated key is included if the whole key may be in
    /// range.
    #[inline]
    pub fn range(&self, low: &[u8], high: &[u8]) -> Range<usize> {
        let start = self.first_from(0, cut(low));
        start..self.first_from(start, high)
    }

    /// The first entry from `start` on whose key is not below `key`.
    pub fn first_from(&self, mut start: usize, key: &[u8]) -> usize {
        let (head, suffix) = key.split_at(key.len().min(self.prefix().len()));
        let mut end = match head.cmp(self.prefix()) {
            Ordering::Less => return start,
            Ordering::Greater => return self.len(),
            Ordering::Equal => self.len(),
        };
        while start < end {
            let middle = start.midpoint(end);
            // Keys differ within their first few bytes here, which a loop finds sooner than a call of memcmp.
            if self.keys.item(&self.bytes, middle).iter().lt(suffix) { start = middle + 1 } else { end = middle }
        }
        start
    }

    /// Returns an entry's key as the block's shared prefix and the entry's suffix.
    #[inline]
    pub fn key(&self, at: usize) -> (&[u8], &[u8]) {
        (self.prefix(), self.keys.item(&self.bytes, at))
    }

    /// Appends the key of an index block's entry to `out`.
    #[inline]
    pub fn write_key(&self, at: usize, out: &mut Vec<u8>) {
        let (prefix, suffix) = self.key(at);
        out.extend_from_slice(prefix);
        out.extend_from_slice(suffix);
    }

    /// Returns the position in the segment of an entry's row, in a leaf of an index with one key per row.
    #[inline]
    pub fn position(&self, at: usize) -> u32 {
        let [low, middle, high] = self.bytes[self.values.items as usize..].as_chunks::<POSITION_BYTES>().0[at];
        u32::from_le_bytes([low, middle, high, 0])
    }

    /// Appends the positions of the rows of an index leaf's entry. A term of an inverted index may have several entries.
    pub fn write_positions(&self, at: usize, out: &mut Vec<u32>) {
        if self.flags & TERMS == 0 { out.push(self.position(at)) } else { out.extend(postings::read(self.value(at))) }
    }

    /// Returns the number of rows of an index leaf's entry, without decoding their positions.
    pub fn position_count(&self, at: usize) -> usize {
        if self.flags & TERMS == 0 { 1 } else { self.value(at).iter().filter(|byte| **byte < 0x80).count() }
    }

    #[inline]
    pub(super) fn boundary(&self, at: usize) -> Boundary {
        Boundary::from_bytes(&self.bytes[self.values.items as usize..].as_chunks().0[at])
    }

    #[inline]
    fn value(&self, at: usize) -> &[u8] {
        self.values.item(&self.bytes, at)
    }

    #[inline]
    fn prefix(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..HEADER_BYTES + usize::from(self.prefix_bytes)]
    }
}
