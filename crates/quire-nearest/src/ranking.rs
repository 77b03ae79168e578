//! Sorts rows by their scores, only as far as they are asked for.

/// The number of scores from which the bounds of the rounds are chosen.
const SAMPLES: usize = 1024;
/// The expected number of rows of the first round, which is enough for a common LIMIT without a filter.
const FIRST_ROWS: usize = 256;
/// The factor by which each round is larger than the one before. A round reads all scores.
const GROWTH: usize = 4;
/// The number of scores that are tested together for any in the round's range.
const BLOCK: usize = 32;

/// The numbers of rows in ascending order of their scores. Equal scores come in the order of the rows, and NaN counts as infinite.
#[derive(Default)]
pub struct Ranking {
    scores: Vec<f32>,
    /// Some of the scores, ascending.
    samples: Vec<f32>,
    /// The greatest score of the rounds so far.
    bound: Option<f32>,
    /// The number of rows that the rounds should have had after the next one.
    goal: usize,
    /// The remaining rows of the current round, the next one last.
    round: Vec<(f32, u32)>,
}

impl Ranking {
    pub fn new(mut scores: Vec<f32>) -> Ranking {
        scores.iter_mut().for_each(|score| *score = if score.is_nan() { f32::INFINITY } else { score.max(f32::MIN) });
        let mut samples: Vec<f32> = scores.iter().copied().step_by(scores.len().div_ceil(SAMPLES).max(1)).collect();
        samples.sort_unstable_by(f32::total_cmp);
        Ranking { scores, samples, bound: None, goal: FIRST_ROWS, round: vec![] }
    }

    fn next_round(&mut self) {
        let (low, sample) = (self.bound.unwrap_or(f32::NEG_INFINITY), self.goal * self.samples.len() / self.scores.len().max(1));
        let high = self.samples.get(sample).copied().unwrap_or(f32::INFINITY);
        let is_in = |score: f32| (score > low) & (score <= high);
        for (block, first) in self.scores.chunks(BLOCK).zip((0..).step_by(BLOCK)) {
            if block.iter().fold(false, |any, score| any | is_in(*score)) {
                self.round.extend(block.iter().copied().zip(first..).filter(|(score, _)| is_in(*score)));
            }
        }
        self.round.sort_unstable_by(|one, other| other.0.total_cmp(&one.0).then(other.1.cmp(&one.1)));
        (self.bound, self.goal) = (Some(high), self.goal * GROWTH);
    }
}

impl Iterator for Ranking {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        while self.round.is_empty() && self.bound != Some(f32::INFINITY) {
            self.next_round();
        }
        self.round.pop().map(|(_, row)| row)
    }
}
