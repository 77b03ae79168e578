//! Decides which rows a search scores exactly, and when its best rows are certain.
//!
//! Rows and lists are taken in the order of their lower bounds. The search aims at some number of best rows. Their worst key is the
//! *horizon*: whatever has a bound beyond it cannot be among them.
//!
//! A scored row's key is its score, or its bound in the rare case that the bound was too high. So the order of all rows is the same whatever
//! the search aims at, and the pages of a result do not overlap.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::ranking::{Key, Ranked, Ranking};

/// The rows to which some bounds belong.
pub enum RowNumbers {
    /// The number of each bound's row.
    Listed(Vec<u32>),
    /// Runs of consecutive rows, in the order of the bounds.
    Stretches(Vec<Stretch>),
}

/// The beginning of consecutive bounds that belong to consecutive rows.
#[derive(Clone, Copy)]
pub struct Stretch {
    pub first_bound: u32,
    pub first_row: u32,
}

impl RowNumbers {
    fn of(&self, bound: u32) -> u32 {
        match self {
            RowNumbers::Listed(rows) => rows[bound as usize],
            RowNumbers::Stretches(all) => {
                let stretch = all[all.partition_point(|stretch| stretch.first_bound <= bound) - 1];
                stretch.first_row + (bound - stretch.first_bound)
            }
        }
    }
}

#[derive(Default)]
pub struct Frontier {
    /// The rows that have not been taken, in the batches in which they were added.
    rows: Vec<(Ranking, RowNumbers)>,
    /// The lists that have not been taken.
    lists: Ranking,
    /// Whether each bound is its row's score, and equal ones come in the order of their rows.
    is_exact: bool,
    /// The number of best rows that the search aims at.
    aim: usize,
    /// The best of the scored rows, at most `aim`.
    best: BinaryHeap<Ranked>,
    /// The other scored rows.
    rest: BinaryHeap<Reverse<Ranked>>,
}

impl Frontier {
    /// Begins a search over lists with these lower bounds, and over the rows that are added later.
    pub fn of_lists(bounds: Vec<f32>) -> Frontier {
        Frontier { lists: Ranking::new(bounds), ..Frontier::default() }
    }

    /// Begins a search over rows whose scores are known. `rest` is the bound of one list with further rows, and is above all the scores.
    pub fn of_scores(scores: Vec<f32>, rows: RowNumbers, rest: Option<f32>) -> Frontier {
        Frontier { rows: vec![(Ranking::new(scores), rows)], is_exact: true, ..Frontier::of_lists(rest.into_iter().collect()) }
    }

    /// Adds rows with their lower bounds. The rows of a list must not have lower bounds than the list.
    pub fn add_rows(&mut self, bounds: Vec<f32>, rows: RowNumbers) {
        self.rows.push((Ranking::new(bounds), rows));
    }

    /// Sets how many best rows are sought next. Call it at the start, and after [`Frontier::take_best`].
    pub fn aim_at(&mut self, rows: usize) {
        self.aim = rows.max(1);
        while self.best.len() < self.aim
            && let Some(Reverse(row)) = self.rest.pop()
        {
            self.best.push(row);
        }
    }

    /// Whether a bound excludes its row or list from the best rows.
    #[inline]
    pub fn is_beyond(&self, bound: Key) -> bool {
        let Some(horizon) = self.best.peek().filter(|_| self.best.len() >= self.aim) else { return false };
        // An equal bound may hide a row of a lower number with the same score.
        bound > horizon.key || bound == horizon.key && (self.is_exact || bound == Key::INFINITE)
    }

    /// Returns the least bound of the rows that are left, and the place of its batch.
    fn least_row(&mut self) -> Option<(Key, usize)> {
        self.rows.iter_mut().enumerate().filter_map(|(place, (ranking, _))| Some((ranking.least()?, place))).min()
    }

    /// Takes at most `count` rows, up to the horizon and the bound of the next list.
    pub fn take_rows(&mut self, count: usize, taken: &mut VecDeque<Ranked>) {
        let list = self.lists.least().unwrap_or(Key::INFINITE);
        for _ in 0..count {
            let Some((_, place)) = self.least_row().filter(|(bound, _)| *bound <= list && !self.is_beyond(*bound)) else { return };
            let (ranking, rows) = &mut self.rows[place];
            taken.extend(ranking.next().map(|next| Ranked { number: rows.of(next.number), ..next }));
        }
    }

    /// Takes at most `count` lists, up to the horizon. The caller adds their rows.
    pub fn take_lists(&mut self, count: usize) -> Vec<Ranked> {
        let mut taken = vec![];
        while taken.len() < count && self.lists.least().is_some_and(|bound| !self.is_beyond(bound)) {
            taken.extend(self.lists.next());
        }
        taken
    }

    /// Records the exact score of a row that was taken.
    #[inline]
    pub fn note_score(&mut self, row: Ranked, score: f32) {
        self.best.push(Ranked { key: row.key.max(Key::of(score)), ..row });
        if self.best.len() > self.aim {
            self.rest.extend(self.best.pop().map(Reverse));
        }
    }

    /// Whether nothing that is left to take can be among the best rows.
    pub fn is_settled(&mut self) -> bool {
        let bounds = [self.least_row().map(|(bound, _)| bound), self.lists.least()];
        bounds.into_iter().flatten().all(|bound| self.is_beyond(bound))
    }

    /// Takes the best rows, in ascending order.
    pub fn take_best(&mut self) -> Vec<Ranked> {
        std::mem::take(&mut self.best).into_sorted_vec()
    }
}
