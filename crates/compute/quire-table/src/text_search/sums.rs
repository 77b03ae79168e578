//! Adds up the parts of the scores of a run's rows.
//!
//! A row's parts are added to 0.0 in the order in which they come, as the operator `<@>` adds them. So both agree in each bit.

use std::ops::Range;

const WORD_BITS: usize = u64::BITS as usize;
/// The number of consecutive rows that are added up together. Their sums stay in the processor's first cache.
const WINDOW_ROWS: usize = WORD_BITS * WORD_BITS;

/// The parts of consecutive rows. The time to add them up depends on their number, and not on that of the rows.
pub(super) struct Sums {
    /// The number of parts from which they are added up before more are taken. So memory grows with the rows, and not with the words.
    parts_max: usize,
    offsets: Vec<u32>,
    parts: Vec<f32>,
    /// The stretches of `offsets` that ascend, in the order in which they came.
    lists: Vec<Range<usize>>,
}

impl Sums {
    pub(super) fn new(rows: usize) -> Sums {
        Sums { parts_max: 2 * rows, offsets: vec![], parts: vec![], lists: vec![] }
    }

    /// Adds a part for the row at each of the offsets.
    #[inline]
    pub(super) fn add(&mut self, offsets: &[u32], part_of: impl Fn(u32) -> f32) {
        if self.offsets.len() > self.parts_max {
            self.add_up();
        }
        for ascending in offsets.chunk_by(|one, next| one <= next) {
            let start = self.offsets.len();
            match self.lists.last_mut() {
                Some(last) if self.offsets[start - 1] <= ascending[0] => last.end += ascending.len(),
                _ => self.lists.push(start..start + ascending.len()),
            }
            self.offsets.extend_from_slice(ascending);
        }
        self.parts.extend(offsets.iter().map(|offset| part_of(*offset)));
    }

    /// Calls `take` with the offset and the sum of each row that has any part, in ascending order of the offsets.
    #[inline]
    pub(super) fn drain(&mut self, mut take: impl FnMut(u32, f32)) {
        let mut window = Window { sums: [0.0; WINDOW_ROWS], has_part: [0; WORD_BITS], used_words: 0 };
        while let Some(first) = self.lists.iter().map(|list| self.offsets[list.start]).min() {
            self.lists.retain_mut(|list| {
                list.start += window.add(first, &self.offsets[list.start..list.end], &self.parts[list.start..list.end]);
                list.start < list.end
            });
            window.drain(first, &mut take);
        }
        self.offsets.clear();
        self.parts.clear();
    }

    /// Replaces all lists by one that has each row's sum.
    fn add_up(&mut self) {
        let mut offsets = Vec::with_capacity(self.offsets.len());
        let mut sums = Vec::with_capacity(self.offsets.len());
        self.drain(|offset, sum| {
            offsets.push(offset);
            sums.push(sum);
        });
        self.lists.extend(Some(0..offsets.len()).filter(|all| !all.is_empty()));
        self.offsets = offsets;
        self.parts = sums;
    }
}

struct Window {
    sums: [f32; WINDOW_ROWS],
    /// A bit for each row that has a part.
    has_part: [u64; WORD_BITS],
    /// A bit for each word of `has_part` that is not zero.
    used_words: u64,
}

impl Window {
    /// Adds the parts at the start of a list that lie in the window, which begins at the offset `first`. Returns their number.
    #[inline]
    fn add(&mut self, first: u32, offsets: &[u32], parts: &[f32]) -> usize {
        for (count, (offset, part)) in offsets.iter().zip(parts).enumerate() {
            let at = (offset - first) as usize;
            if at >= WINDOW_ROWS {
                return count;
            }
            self.sums[at] += part;
            self.has_part[at / WORD_BITS] |= 1 << (at % WORD_BITS);
            self.used_words |= 1 << (at / WORD_BITS);
        }
        offsets.len()
    }

    /// Passes on the rows that have a part, and leaves the window empty.
    #[inline]
    fn drain(&mut self, first: u32, take: &mut impl FnMut(u32, f32)) {
        for word in set_bits(std::mem::take(&mut self.used_words)) {
            for bit in set_bits(std::mem::take(&mut self.has_part[word])) {
                let at = word * WORD_BITS + bit;
                take(first + at as u32, std::mem::take(&mut self.sums[at]));
            }
        }
    }
}

#[inline]
fn set_bits(mut bits: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (bits != 0).then_some(bits.trailing_zeros() as usize);
        bits &= bits.wrapping_sub(1);
        lowest
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::Sums;

    proptest! {
        #[test]
        fn parts_are_added_in_their_order(
            lists in prop::collection::vec((prop::collection::vec(0..40_u32, 0..30), 0.0..9.0_f32), 0..20),
            step in prop::sample::select(vec![1_u32, 300, 5000]),
            rows in prop::sample::select(vec![10_usize, 200_000]),
        ) {
            let mut sums = Sums::new(rows);
            let mut expected: BTreeMap<u32, f32> = BTreeMap::new();
            for (offsets, part) in &lists {
                let offsets: Vec<u32> = offsets.iter().map(|offset| offset * step).collect();
                sums.add(&offsets, |_| *part);
                offsets.iter().for_each(|offset| *expected.entry(*offset).or_default() += part);
            }
            let mut found = vec![];
            sums.drain(|offset, sum| found.push((offset, sum)));
            prop_assert_eq!(found, expected.into_iter().collect::<Vec<_>>());
        }
    }
}
