//! Sorts rows by their scores, only as far as they are asked for.

/// The number of scores from which the bounds of the rounds are chosen.
const SAMPLES: usize = 1024;
/// The expected number of rows of the first round, which is enough for a common LIMIT without a filter.
const FIRST_ROWS: usize = 256;
/// The factor by which each round is larger than the one before. A round reads all scores.
const GROWTH: usize = 2;

/// A score or a bound, as an integer that sorts like it. NaN counts as infinite.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(u32);

impl Key {
    pub const INFINITE: Key = Key::of(f32::INFINITY);

    #[inline(always)]
    pub const fn of(score: f32) -> Key {
        let bits = if score.is_nan() { f32::INFINITY } else { score }.to_bits();
        Key(bits ^ (((bits as i32) >> 31) as u32 | 1 << 31))
    }

    #[inline]
    pub fn score(self) -> f32 {
        f32::from_bits(self.0 ^ (((!self.0 as i32) >> 31) as u32 | 1 << 31))
    }
}

/// The number of a row or of a list, with its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ranked {
    pub key: Key,
    pub number: u32,
}

/// The numbers of rows in ascending order of their scores. Equal scores come in the order of the rows.
#[derive(Default)]
pub(crate) struct Ranking {
    /// Each row's score as an integer that sorts like it.
    keys: Vec<u32>,
    /// Some of the keys, ascending.
    samples: Vec<u32>,
    /// The least key of the next round, or `None` after the last round.
    low: Option<u32>,
    /// The number of rows that the rounds should have had after the next one.
    goal: usize,
    /// The remaining rows of the current round, each in the low half below its key.
    round: std::vec::IntoIter<u64>,
}

impl Ranking {
    pub(crate) fn new(scores: Vec<f32>) -> Ranking {
        let keys: Vec<u32> = scores.into_iter().map(|score| Key::of(score).0).collect();
        let mut samples: Vec<u32> = keys.iter().copied().step_by(keys.len().div_ceil(SAMPLES).max(1)).collect();
        samples.sort_unstable();
        Ranking { keys, samples, low: Some(0), goal: FIRST_ROWS, round: Default::default() }
    }

    /// Returns the key of the next row, without taking the row.
    #[inline]
    pub(crate) fn least(&mut self) -> Option<Key> {
        while self.round.len() == 0 {
            self.next_round(self.low?);
        }
        self.round.as_slice().first().map(|row| Key((row >> 32) as u32))
    }

    fn next_round(&mut self, low: u32) {
        let sample = self.goal * self.samples.len() / self.keys.len().max(1);
        let high = self.samples.get(sample).map_or(u32::MAX, |high| low.max(*high));
        let mut round = Vec::with_capacity(self.goal.min(self.keys.len()));
        crate::vectorized(
            #[inline(always)]
            || {
                for (block, first) in self.keys.chunks(u32::BITS as usize).zip((0_u64..).step_by(u32::BITS as usize)) {
                    let is_in = |(at, key): (usize, &u32)| u32::from(key.wrapping_sub(low) <= high - low) << at;
                    let mut mask = block.iter().enumerate().map(is_in).fold(0, |mask, bit| mask | bit);
                    while mask != 0 {
                        let at = mask.trailing_zeros();
                        round.push(u64::from(block[at as usize]) << 32 | (first + u64::from(at)));
                        mask &= mask - 1;
                    }
                }
            },
        );
        round.sort_unstable();
        (self.round, self.low, self.goal) =
            (round.into_iter(), high.checked_add(1), self.goal.saturating_mul(GROWTH).min(u32::MAX as usize));
    }
}

impl Iterator for Ranking {
    type Item = Ranked;

    fn next(&mut self) -> Option<Ranked> {
        let key = self.least()?;
        self.round.next().map(|row| Ranked { key, number: row as u32 })
    }
}
