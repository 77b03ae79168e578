//! Sorts keys by twelve bytes at a time, which stand above the key's number in one integer.

use super::key::{Keys, shared_bytes};

const DIGEST_BYTES: usize = 12;
/// So many buckets have their ends in the processor's cache.
const RADIX_BITS: u32 = 11;
/// Fewer integers are sorted sooner by comparing them.
const RADIX_ITEMS_MIN: usize = 1024;

/// The numbers of the keys in the order of their bytes. Equal keys keep their order.
pub(super) fn sorted(keys: &Keys) -> Vec<u32> {
    let mut items: Vec<u128> = (0..keys.len() as u32).map(u128::from).collect();
    sort_from(keys, &mut items, 0, &mut vec![]);
    items.iter().map(|item| *item as u32).collect()
}

/// Sorts keys that share `depth` bytes. Each call goes twelve bytes deeper, and the keys are cut.
fn sort_from(keys: &Keys, items: &mut [u128], depth: usize, scratch: &mut Vec<u128>) {
    let rest = |item: u128| keys.key(item as u32 as usize).get(depth..).unwrap_or_default();
    let [first, _, ..] = *items else { return };
    let shared = items.iter().fold(rest(first), |shared, item| &shared[..shared_bytes(shared, rest(*item))]).len();
    let (mut shortest, mut longest) = (usize::MAX, 0);
    for item in items.iter_mut() {
        let key = &rest(*item)[shared..];
        (shortest, longest) = (shortest.min(key.len()), longest.max(key.len()));
        *item = digest(key) | u128::from(*item as u32);
    }
    radix_sort(items, scratch);
    if longest > DIGEST_BYTES || shortest != longest {
        for tied in items.chunk_by_mut(|one, next| one >> 32 == next >> 32).filter(|tied| tied.len() > 1) {
            if tied.iter().all(|item| rest(*item).len() >= shared + DIGEST_BYTES) {
                sort_from(keys, tied, depth + shared + DIGEST_BYTES, scratch);
            } else {
                // A digest does not tell the end of a key from zeros. Such keys are nearly always equal, which takes one pass.
                tied.sort_by_key(|item| rest(*item));
            }
        }
    }
}

/// The first bytes of a key, in the upper bits.
#[inline]
fn digest(key: &[u8]) -> u128 {
    match key.first_chunk() {
        Some(bytes) => u128::from_be_bytes(*bytes) >> 32 << 32,
        None => {
            key.iter().fold(0_u128, |digest, byte| digest << 8 | u128::from(*byte)).unbounded_shl(128 - 8 * key.len() as u32) >> 32 << 32
        }
    }
}

/// Spreads the integers by the highest bits in which they differ, and sorts each bucket likewise.
fn radix_sort(items: &mut [u128], scratch: &mut Vec<u128>) {
    if items.len() < RADIX_ITEMS_MIN {
        return items.sort_unstable();
    }
    if items.is_sorted() {
        return;
    }
    let differing = items.iter().fold(0_u128, |bits, item| bits | (item ^ items[0]));
    let shift = (differing.ilog2() + 1).saturating_sub(RADIX_BITS);
    let bucket = |item: u128| (item >> shift) as usize % (1 << RADIX_BITS);
    let mut next = vec![0_usize; 1 << RADIX_BITS];
    items.iter().for_each(|item| next[bucket(*item)] += 1);
    let mut start = 0;
    for count in &mut next {
        start += std::mem::replace(count, start);
    }
    scratch.clear();
    scratch.extend_from_slice(items);
    for item in scratch.iter() {
        let place = &mut next[bucket(*item)];
        items[*place] = *item;
        *place += 1;
    }
    let mut start = 0;
    for end in next {
        radix_sort(&mut items[start..end], scratch);
        start = end;
    }
}
