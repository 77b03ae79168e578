//! Bloom filters over the keys of a segment, one for each index that bounds cannot prune by. docs/internals/formats.md has their bytes.
//!
//! A filter holds hashes of the key bytes that runs are sorted by, so collations and expressions need no rule of their own.

use std::fmt;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use quire_types::{ColumnId, PageRead, SegmentMeta, page_checksum};
use twox_hash::XxHash64;

use crate::place::{CheckedRange, FILTER};
use crate::run::{EncodedRun, KeyOrder, Keys, RunId, all_leaves, cut};
use crate::{Footer, SegmentError};

/// The Parquet metadata key that lists a segment's Bloom filters. A segment without the key was written before filters existed.
pub(crate) const FILTERS_KEY: &str = "quire.filters";
/// The bits of a Bloom filter for each distinct key, at which one in 2,500 absent keys passes. A load of a million keys then searches each
/// earlier segment for some hundred of them.
const KEY_BITS: usize = 20;
/// The size of one block of a split-block Bloom filter.
const BLOCK_BYTES: usize = 32;
/// The factors by which Parquet's specification chooses a bit in each word of a block.
const SALTS: [u32; 8] = [0x47b6_137b, 0x4497_4d91, 0x8824_ad5b, 0xa2b7_289d, 0x7054_95c7, 0x2df1_424b, 0x9efc_4947, 0x5c6b_fb31];
/// Integers are dense if they take at least one in this many numbers of their range. At most so many segments of a dense unique key overlap.
const SPARSENESS_MAX: u64 = 5;
/// The number of rows whose keys are encoded at a time, so that the keys stay in the processor's cache.
const BATCH_ROWS: usize = 4096;

/// The hash under which Bloom filters know a key, or a key's first part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyHash(pub u64);

impl KeyHash {
    /// Hashes the bytes of a key as far as a run stores them.
    #[inline]
    pub fn of(key: &[u8]) -> KeyHash {
        KeyHash(page_checksum(cut(key)))
    }

    /// Hashes the key of each row of unpacked columns.
    pub fn of_rows(columns: &[(ArrayRef, KeyOrder)]) -> Result<Vec<KeyHash>, SegmentError> {
        let rows = columns.first().map_or(0, |(values, _)| values.len());
        let (mut hashes, positions) = (Vec::with_capacity(rows), [0; BATCH_ROWS]);
        for start in (0..rows).step_by(BATCH_ROWS) {
            let (count, mut keys) = (BATCH_ROWS.min(rows - start), Keys::default());
            let batch: Vec<_> = columns.iter().map(|(values, order)| (values.slice(start, count), *order)).collect();
            keys.push_rows(&batch, &positions[..count], crate::KEY_BYTES_MAX)?;
            hashes.extend((0..count).map(|at| KeyHash::of(keys.key(at))));
        }
        Ok(hashes)
    }
}

/// A Bloom filter over the keys that one index has in one segment.
///
/// It is Parquet's split-block filter. The crate `parquet` takes several times as long to insert a key, and twice as long to probe. A load
/// probes the filter of every segment with every key.
pub struct KeyFilter(Box<[[u32; 8]]>);

impl KeyFilter {
    /// Opens a filter from the checksum-verified bytes of [`StoredFilter::read`].
    pub fn open(bytes: &[u8]) -> Result<KeyFilter, SegmentError> {
        match !bytes.is_empty() && bytes.len().is_multiple_of(BLOCK_BYTES) {
            true => {
                let (words, _) = bytes.as_chunks();
                Ok(KeyFilter(words.as_chunks().0.iter().map(|block| block.map(u32::from_le_bytes)).collect()))
            }
            false => Err(SegmentError::Inconsistent(format!("a Bloom filter has {} bytes", bytes.len()))),
        }
    }

    /// Whether a row of the segment may have the key. False is certain.
    #[inline]
    pub fn may_have(&self, key: KeyHash) -> bool {
        let (block, bits) = bits_of(key, self.0.len());
        self.0[block].iter().zip(bits).fold(1, |all, (word, bit)| all & (word >> bit)) == 1
    }

    /// Returns the positions of the keys that a row of the segment may have. A key without a hash passes.
    pub fn passed(&self, keys: &[Option<KeyHash>]) -> Vec<usize> {
        keys.iter().enumerate().filter(|(_, key)| key.is_none_or(|key| self.may_have(key))).map(|(at, _)| at).collect()
    }
}

/// Returns a key's block in a filter of so many blocks, and the number of the key's bit in each word of that block.
#[inline]
fn bits_of(key: KeyHash, blocks: usize) -> (usize, [u32; 8]) {
    let hash = XxHash64::oneshot(0, &key.0.to_le_bytes());
    ((((hash >> 32) * blocks as u64) >> 32) as usize, std::array::from_fn(|at| (hash as u32).wrapping_mul(SALTS[at]) >> 27))
}

/// Returns the bytes of a filter that has these keys.
fn filter_bytes(keys: &[KeyHash]) -> Vec<u8> {
    let mut blocks = vec![[0_u32; 8]; (keys.len() * KEY_BITS).div_ceil(8 * BLOCK_BYTES).max(1)];
    for key in keys {
        let (block, bits) = bits_of(*key, blocks.len());
        blocks[block].iter_mut().zip(bits).for_each(|(word, bit)| *word |= 1 << bit);
    }
    blocks.as_flattened().iter().flat_map(|word| word.to_le_bytes()).collect()
}

/// The location of a Bloom filter in a segment's file.
#[derive(Clone, Copy, Debug)]
pub struct StoredFilter {
    pub read: PageRead,
    /// Whether the filter has the first part of each key too, beside the whole key.
    pub has_first_parts: bool,
}

/// An encoded Bloom filter with the fingerprint of its index's key definition.
pub(crate) struct EncodedFilter {
    pub(crate) id: RunId,
    has_first_parts: bool,
    pub(crate) bytes: Bytes,
}

impl EncodedFilter {
    /// Builds the filter of a segment's run. `first` is the run's first key column, if the key has several parts and storage knows them.
    /// Returns `None` for a run of terms.
    pub(crate) fn of_run(run: &EncodedRun, first: Option<&(ArrayRef, KeyOrder)>) -> Result<Option<EncodedFilter>, SegmentError> {
        let (mut hashes, mut key, mut first_part) = (vec![], vec![], vec![]);
        for leaf in all_leaves(&run.bytes)? {
            if leaf.has_terms() {
                return Ok(None);
            }
            for at in 0..leaf.len() {
                key.clear();
                leaf.write_key(at, &mut key);
                if let Some((values, order)) = first.filter(|_| first_part.is_empty() || !key.starts_with(cut(&first_part))) {
                    first_part.clear();
                    order.value(values.as_ref(), leaf.position(at) as usize, &mut first_part)?;
                    hashes.push(KeyHash::of(&first_part));
                }
                hashes.push(KeyHash::of(&key));
            }
        }
        Ok(Some(EncodedFilter::of_hashes(run.id, first.is_some(), hashes)))
    }

    /// Builds the filter of the columns by which a segment's rows are sorted.
    pub(crate) fn of_sorted(id: RunId, columns: &[(ArrayRef, KeyOrder)]) -> Result<EncodedFilter, SegmentError> {
        let mut hashes = KeyHash::of_rows(columns)?;
        if columns.len() > 1 {
            hashes.extend(KeyHash::of_rows(&columns[..1])?);
        }
        Ok(EncodedFilter::of_hashes(id, columns.len() > 1, hashes))
    }

    /// Builds a filter from hashes among which equal ones are adjacent.
    fn of_hashes(id: RunId, has_first_parts: bool, mut hashes: Vec<KeyHash>) -> EncodedFilter {
        hashes.dedup();
        EncodedFilter { id, has_first_parts, bytes: filter_bytes(&hashes).into() }
    }

    /// Returns the footer entry that locates the filter, given that it is written at offset `start` of the segment.
    pub(crate) fn place(&self, start: u64) -> FilterPlace {
        FilterPlace { id: self.id, has_first_parts: self.has_first_parts, range: CheckedRange::of(start, &self.bytes) }
    }
}

/// Whether so many integers between these bounds are dense, as those of a sequence are. Bounds then prune as well as a filter would.
pub fn are_dense(least: i64, greatest: i64, count: u64) -> bool {
    greatest.abs_diff(least) / SPARSENESS_MAX < count
}

/// Whether a column has dense integers.
pub(crate) fn is_dense(column: &dyn Array) -> bool {
    fn extremes<T: Copy + Into<i64>>(values: &[T]) -> (i64, i64) {
        values.iter().fold((i64::MAX, i64::MIN), |(least, greatest), value| (least.min((*value).into()), greatest.max((*value).into())))
    }
    let (least, greatest) = match crate::plain::Values::try_of(column) {
        Some(crate::plain::Values::Int16(values)) => extremes(values),
        Some(crate::plain::Values::Int32(values)) => extremes(values),
        Some(crate::plain::Values::Int64(values)) => extremes(values),
        _ => return false,
    };
    are_dense(least, greatest, column.len() as u64)
}

/// The footer entry that locates one Bloom filter in a segment's file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FilterPlace {
    id: RunId,
    has_first_parts: bool,
    range: CheckedRange,
}

impl FilterPlace {
    /// Parses the footer's list of a segment's Bloom filters.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<FilterPlace>, SegmentError> {
        let parse = |filter: &str| {
            let (id, rest) = filter.split_once(' ')?;
            let (first_parts, range) = rest.split_once(' ')?;
            let has_first_parts = first_parts.parse::<u8>().ok()? == 1;
            Some(FilterPlace { id: RunId(id.parse().ok()?), has_first_parts, range: CheckedRange::parse(range)? })
        };
        let places: Option<_> = text.split_terminator(';').map(parse).collect();
        places.ok_or_else(|| SegmentError::Inconsistent(format!("{FILTERS_KEY} is {text:?}")))
    }
}

impl fmt::Display for FilterPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.id.0, u8::from(self.has_first_parts), self.range)
    }
}

impl Footer {
    /// Looks up the Bloom filter of an index in the segment, by the fingerprint of the index's key definition.
    pub fn filter(&self, segment: &SegmentMeta, id: RunId) -> Option<StoredFilter> {
        let (number, place) = (0..).zip(self.filters.as_ref()?).find(|(_, place)| place.id == id)?;
        Some(StoredFilter { read: place.range.as_page(segment, FILTER, ColumnId(number)), has_first_parts: place.has_first_parts })
    }

    /// Whether the segment has any Bloom filter.
    pub fn has_filters(&self) -> bool {
        self.filters.as_ref().is_some_and(|filters| !filters.is_empty())
    }

    /// Whether the segment's writer has considered Bloom filters. Earlier versions wrote none.
    pub fn knows_filters(&self) -> bool {
        self.filters.is_some()
    }
}

#[cfg(test)]
mod tests {
    use parquet::bloom_filter::Sbbf;

    use super::*;

    #[test]
    fn a_filter_has_the_bytes_that_parquet_specifies() {
        for count in [0_u64, 1, 12, 13, 5000] {
            let keys: Vec<KeyHash> = (0..count).map(|key| KeyHash::of(&key.to_be_bytes())).collect();
            let mut expected = vec![0; (keys.len() * KEY_BITS).div_ceil(8).max(1).next_multiple_of(BLOCK_BYTES)];
            let mut filter = Sbbf::new(&expected);
            keys.iter().for_each(|key| filter.insert(key.0.to_le_bytes().as_slice()));
            filter.write_bitset(expected.as_mut_slice()).expect("the slice has the filter's size");
            assert_eq!(filter_bytes(&keys), expected, "{count} keys");
        }
    }
}
