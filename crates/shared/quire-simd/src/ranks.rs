//! A set of integers that numbers its members in ascending order.
//!
//! The baseline of x86-64 has no instruction that counts bits, so the loops that count are compiled for newer processors too.

/// A bitmap of a range of integers, which tells the rank of each member: the number of lower members.
pub struct RankedSet {
    base: i64,
    words: Vec<Word>,
    count: u32,
}

/// A word of a bitmap, with the number of set bits in the words before it.
#[derive(Clone, Copy, Default)]
struct Word {
    bits: u32,
    before: u32,
}

impl RankedSet {
    /// The rank of a value that is not a member.
    pub const ABSENT: u32 = u32::MAX;

    /// Returns the size of a set whose range has this many numbers.
    pub fn bytes(numbers: usize) -> usize {
        numbers.div_ceil(32) * size_of::<Word>()
    }

    /// Builds the set of those values that are among the `numbers` integers from `base` on.
    pub fn new(base: i64, numbers: usize, values: &[i64]) -> RankedSet {
        assert!(values.len() < RankedSet::ABSENT as usize, "every rank is below the one that stands for none");
        let mut words = vec![Word::default(); numbers.div_ceil(32)];
        for value in values {
            let bit = distance(base, *value);
            if bit < numbers {
                words[bit / 32].bits |= 1 << (bit % 32);
            }
        }
        let count = vectorized!(count_before(&mut words));
        RankedSet { base, words, count }
    }

    /// Returns the number of members.
    pub fn count(&self) -> usize {
        self.count as usize
    }

    /// Returns the rank of each value, or [`RankedSet::ABSENT`].
    pub fn ranks(&self, values: &[i64]) -> Vec<u32> {
        vectorized!(ranks_in(&self.words, self.base, values))
    }
}

/// Returns how far a value is above `base`. A lower value wraps around to a distance beyond every member.
#[inline(always)]
fn distance(base: i64, value: i64) -> usize {
    value.wrapping_sub(base) as u64 as usize
}

/// Stores in each word the number of set bits before it, and returns the number of all set bits.
#[inline(always)]
fn count_before(words: &mut [Word]) -> u32 {
    let mut count = 0;
    for word in words {
        word.before = count;
        count += word.bits.count_ones();
    }
    count
}

#[inline(always)]
fn ranks_in(words: &[Word], base: i64, values: &[i64]) -> Vec<u32> {
    let mut ranks = vec![0; values.len()];
    for (rank, value) in ranks.iter_mut().zip(values) {
        let bit = distance(base, *value);
        let (word, mask) = (words.get(bit / 32).copied().unwrap_or_default(), 1_u32 << (bit % 32));
        *rank = if word.bits & mask == 0 { RankedSet::ABSENT } else { word.before + (word.bits & (mask - 1)).count_ones() };
    }
    ranks
}
