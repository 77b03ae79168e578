//! Builds roaring bitmaps from row ids, one chunk at a time.
//!
//! Inserting ids one by one looks up the container each time, which takes ten times as long as setting a bit. Every commit would wait while
//! a storage node did that for the millions of rows of one DELETE.

use std::collections::BTreeMap;

use roaring::{RoaringBitmap, RoaringTreemap};

use crate::RowId;

/// The number of low row id bits within one chunk. A chunk is one container of a roaring bitmap, 8 KiB at most.
pub(crate) const CHUNK_BITS: u32 = 16;
/// The maximum number of ids in a roaring array container. Larger containers are bitmaps.
const LISTED_MAX: usize = 4096;

/// Calls `each` for every run of row ids in the same chunk, with the chunk's number and the ids' low bits.
pub(crate) fn by_chunks(rows: impl IntoIterator<Item = RowId>, mut each: impl FnMut(u64, &[u16])) {
    let (mut number, mut lows) = (0, vec![]);
    // A bitmap's iterator is fast only with `for_each`, not in a `for` loop.
    rows.into_iter().for_each(|RowId(row)| {
        if row >> CHUNK_BITS != number && !lows.is_empty() {
            each(number, &lows);
            lows.clear();
        }
        number = row >> CHUNK_BITS;
        lows.push(row as u16);
    });
    if !lows.is_empty() {
        each(number, &lows);
    }
}

/// Inserts the low bits `lows` into the bitmap's chunk that begins at `first`.
pub(crate) fn put(bitmap: &mut RoaringBitmap, first: u32, lows: &[u16]) {
    // With duplicates the distinct ids may fit an array container. A bitmap container with so few ids would be serialized in an unreadable
    // form.
    if lows.len() <= LISTED_MAX || !lows.is_sorted_by(|a, b| a < b) {
        bitmap.extend(lows.iter().map(|low| first | u32::from(*low)));
        return;
    }
    let mut bytes = [0u8; (1 << CHUNK_BITS) / 8];
    lows.iter().for_each(|low| bytes[usize::from(low / 8)] |= 1 << (low % 8));
    *bitmap |= &RoaringBitmap::from_lsb0_bytes(first, &bytes);
}

/// Collects row ids into a roaring bitmap. Fastest if the ids ascend.
pub fn row_bitmap(rows: impl IntoIterator<Item = RowId>) -> RoaringTreemap {
    let mut parts: BTreeMap<u32, RoaringBitmap> = BTreeMap::new();
    by_chunks(rows, |number, lows| {
        let first = number << CHUNK_BITS;
        put(parts.entry((first >> 32) as u32).or_default(), first as u32, lows);
    });
    RoaringTreemap::from_bitmaps(parts)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::RowSet;

    fn bytes(bitmap: &RoaringTreemap) -> Vec<u8> {
        let mut bytes = vec![];
        bitmap.serialize_into(&mut bytes).expect("a vector takes all");
        bytes
    }

    /// Generates runs of ids with sizes around the array container's limit, near chunk borders and 2^32.
    fn any_runs() -> impl Strategy<Value = Vec<u64>> {
        let first = prop_oneof![Just(0u64), 60_000..70_000u64, (1 << 32) - 9_000..(1 << 32) + 1u64, Just(1 << 62)];
        let run = (first, 1..20usize, prop_oneof![0..9usize, 4_095..4_099usize, 5_000..9_000usize, Just(1 << 16)]);
        let ids = |(first, step, count)| (first..).step_by(step).take(count);
        prop::collection::vec(run, 0..4).prop_map(move |runs| runs.into_iter().flat_map(ids).collect())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        /// The serialized bitmap must not change: it is stored, and compared between versions.
        #[test]
        fn it_is_what_single_ids_make(ids in any_runs()) {
            let one_by_one: RoaringTreemap = ids.iter().copied().collect();
            let rows = || ids.iter().map(|id| RowId(*id));
            prop_assert!(bytes(&row_bitmap(rows())) == bytes(&one_by_one));
            let set: RowSet = rows().collect();
            prop_assert_eq!(set.len(), one_by_one.len());
            prop_assert!(bytes(&row_bitmap(set.iter())) == bytes(&one_by_one));
        }
    }

    #[test]
    fn a_chunk_with_as_many_ids_as_a_list_holds_is_a_list() {
        let twice = (0..LISTED_MAX as u64).flat_map(|id| [id, id]);
        assert!(bytes(&row_bitmap(twice.clone().map(RowId))) == bytes(&twice.collect()));
    }
}
