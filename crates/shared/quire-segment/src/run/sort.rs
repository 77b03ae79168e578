//! Sorts keys as integers, each with a digest of some key bytes in the high bits and the key's number in the low bits.

use std::ops::RangeInclusive;

use super::key::shared_bytes;

/// The number of bytes of each key that one sort pass examines: enough for two integers.
const WINDOW_BYTES: usize = 18;
/// The minimum number of keys that are sorted by mapping their first bytes to integers (digests). For fewer keys, comparing is faster than
/// building the digest tables.
const DIGEST_KEYS_MIN: usize = 256;
/// The maximum number of bits in one radix sort pass, so that the buckets' ends stay in the CPU cache.
const RADIX_BITS_MAX: u32 = 10;
/// The minimum number of integers for a radix sort. For fewer, a comparison sort is faster.
const RADIX_ITEMS_MIN: usize = 64;

/// The bits that numbers below `count` need.
pub(super) fn number_bits(count: usize) -> u32 {
    count.max(2).next_power_of_two().ilog2()
}

/// Stably sorts ascending key numbers by the bytes of their keys.
pub(super) fn sort_by_bytes<'a>(numbers: &mut [u64], key: impl Fn(usize) -> &'a [u8]) {
    let bits = number_bits(numbers.last().map_or(0, |last| *last as usize + 1));
    sort_from(&key, numbers, 0, bits, &mut vec![]);
    numbers.iter_mut().for_each(|item| *item &= (1 << bits) - 1);
}

/// Sorts index keys that share their first `depth` bytes. Each recursive call goes at least three bytes deeper, and the keys are truncated,
/// which bounds the depth.
fn sort_from<'a>(key: &impl Fn(usize) -> &'a [u8], items: &mut [u64], depth: usize, bits: u32, scratch: &mut Vec<u64>) {
    let mask = (1_u64 << bits) - 1;
    let rest = |item: u64| -> &'a [u8] { &key((item & mask) as usize)[depth..] };
    if items.len() < DIGEST_KEYS_MIN {
        return items.sort_by_key(|item| rest(*item));
    }
    let share = |shared: &'a [u8], item: &u64| Some(&shared[..shared_bytes(shared, rest(*item))]).filter(|shared| !shared.is_empty());
    let shared = items.iter().try_fold(rest(items[0]), share).map_or(0, <[u8]>::len);
    let digests = Digests::new(items.iter().map(|item| &rest(*item)[shared..]), u64::BITS - bits);
    for item in items.iter_mut() {
        *item = digests.of(&rest(*item)[shared..]) << bits | (*item & mask);
    }
    radix_sort(items, scratch);
    if !digests.are_whole {
        let covered = shared + digests.weights.len();
        for tied in items.chunk_by_mut(|one, next| one >> bits == next >> bits) {
            if tied.len() > 1 && rest(tied[0]).len() >= covered {
                sort_from(key, tied, depth + covered, bits, scratch);
            }
        }
    }
}

/// An order-preserving mapping from the first bytes of some keys to integers. Each byte is a digit whose base is the number of distinct
/// values at that position.
struct Digests {
    /// The amount that each byte value adds to a key's integer sort code at each position. The end of a key adds nothing.
    weights: Vec<[u64; 256]>,
    /// Whether keys that map to the same integer sort code are equal.
    are_whole: bool,
}

impl Digests {
    fn new<'a>(keys: impl Iterator<Item = &'a [u8]>, bits: u32) -> Digests {
        let (mut seen, mut shortest, mut longest) = (vec![[false; 256]; WINDOW_BYTES], usize::MAX, 0_usize);
        for key in keys {
            (shortest, longest) = (shortest.min(key.len()), longest.max(key.len()));
            seen.iter_mut().zip(key).for_each(|(seen, byte)| seen[usize::from(*byte)] = true);
        }
        let (mut weights, mut unit) = (Vec::<[u64; 256]>::new(), 1_u64 << bits);
        for (place, seen) in seen.iter().enumerate().take(longest) {
            let mut base = u64::from(place >= shortest);
            let digits = seen.map(|is_seen| {
                let digit = base;
                base += u64::from(is_seen);
                digit
            });
            unit /= base;
            if unit == 0 {
                break;
            }
            weights.push(digits.map(|digit| digit * unit));
        }
        Digests { are_whole: weights.len() == longest, weights }
    }

    #[inline]
    fn of(&self, key: &[u8]) -> u64 {
        self.weights.iter().zip(key).map(|(weights, byte)| weights[usize::from(*byte)]).sum()
    }
}

/// Sorts integers by distributing them into equal-width buckets between the minimum and maximum, and sorting each bucket recursively.
fn radix_sort(items: &mut [u64], scratch: &mut Vec<u64>) {
    if items.len() < RADIX_ITEMS_MIN {
        return items.sort_unstable();
    }
    if items.is_sorted() {
        return;
    }
    let (least, greatest) = items.iter().fold((u64::MAX, 0_u64), |(least, greatest), item| (least.min(*item), greatest.max(*item)));
    scratch.clear();
    scratch.extend_from_slice(items);
    let ends = spread(scratch.iter().copied(), least..=greatest, items);
    sort_buckets(items, &ends, scratch);
}

/// Collects and sorts `count` integers within known bounds. The iterator runs twice, which costs less than a copy.
pub(super) fn sorted(items: impl Iterator<Item = u64> + Clone, count: usize, bounds: RangeInclusive<u64>) -> Vec<u64> {
    let mut sorted = vec![0; count];
    let ends = spread(items, bounds, &mut sorted);
    sort_buckets(&mut sorted, &ends, &mut vec![]);
    sorted
}

/// Distributes one or more integers into buckets of equal width, and returns where each bucket ends.
fn spread(items: impl Iterator<Item = u64> + Clone, bounds: RangeInclusive<u64>, out: &mut [u64]) -> Vec<u32> {
    let (least, greatest) = bounds.into_inner();
    // The last pass has a bucket for each integer, or two.
    let bits = if out.len() <= 4 << RADIX_BITS_MAX { out.len().ilog2() + 1 } else { RADIX_BITS_MAX };
    let shift = ((greatest - least).ilog2() + 1).saturating_sub(bits);
    let bucket = |item: u64| ((item - least) >> shift) as usize;
    let mut next = vec![0_u32; bucket(greatest) + 1];
    items.clone().for_each(|item| next[bucket(item)] += 1);
    let mut start = 0;
    for count in &mut next {
        start += std::mem::replace(count, start);
    }
    items.for_each(|item| {
        let place = &mut next[bucket(item)];
        out[*place as usize] = item;
        *place += 1;
    });
    next
}

fn sort_buckets(items: &mut [u64], ends: &[u32], scratch: &mut Vec<u64>) {
    let fullest = ends.iter().zip(&ends[1..]).fold(ends[0], |fullest, (start, end)| fullest.max(end - start));
    if (fullest as usize) < RADIX_ITEMS_MIN / 2 {
        return insertion_sort(items);
    }
    let mut start = 0;
    for end in ends {
        radix_sort(&mut items[start..*end as usize], scratch);
        start = *end as usize;
    }
}

/// Sorts integers that are all near their final positions.
fn insertion_sort(items: &mut [u64]) {
    for mut at in 1..items.len() {
        let item = items[at];
        while at > 0 && items[at - 1] > item {
            items[at] = items[at - 1];
            at -= 1;
        }
        items[at] = item;
    }
}
