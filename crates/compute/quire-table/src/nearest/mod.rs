//! Reads the rows of some tables in the order of their distance from a vector, or of their BM25 score.
//!
//! A search has two levels. It first steps through *candidates*, in the order of lower bounds, and reads only the columns that filters
//! need. The caller chooses those that pass, and the search scores them exactly. Once no other candidate can beat the best of them, the
//! caller steps through these *results*, whose other columns are fetched together. As with a [`Cursor`](crate::cursor::Cursor), a step
//! never waits.

mod blocks;
mod codes;
mod lists;
mod numbered_rows;
mod words;

use std::collections::VecDeque;
use std::sync::Arc;

use quire_error::SqlError;
use quire_nearest::{Frontier, Key, Ranked, Target};
use quire_segment::CodeRun;
use quire_types::VectorKind;
use quire_values::RowValue;
use quire_values::text_search::bm25::Weights;

use self::lists::ListedSegments;
use self::numbered_rows::{Columns, NumberedRows};
use self::words::WordSearch;
use crate::access::{AccessPath, OpenTable};
use crate::cursor::{CursorCounts, Step};

/// The most rows whose values are requested together.
const ROUND_ROWS_MAX: usize = 1024;
const _: () = assert!(ROUND_ROWS_MAX <= quire_client::PICKED_ROWS_MAX, "one request has the rows of a round");
/// The number of vectors that are first fetched together. Each later round has twice as many.
const FIRST_ROUND_ROWS: usize = 32;
/// The number of candidates that are first taken from the frontier. Each later chunk is twice as large.
const FIRST_CANDIDATES: usize = 64;
/// The most lists that are read in one step.
const ROUND_LISTS_MAX: usize = 4096;

/// The index by which one table is searched.
#[derive(Clone)]
pub enum SearchedIndex {
    Vectors(CodeRun),
    Words(Arc<AccessPath>),
}

/// A table of a search.
pub struct SearchedTable {
    /// The number by which the caller knows the table.
    pub number: usize,
    pub table: Arc<OpenTable>,
    pub index: SearchedIndex,
    /// The positions of the columns that are read of each candidate.
    pub tested: Arc<[usize]>,
    /// The positions of the columns that are read of each result.
    pub read: Arc<[usize]>,
}

/// What a search orders its rows by.
#[derive(Clone, Copy)]
pub enum Sought<'a> {
    /// The distance from a stored vector of a dense kind, with the value of `hnsw.ef_search`. Without a vector, rows come in any order.
    Vector { kind: VectorKind, stored: Option<&'a [u8]>, effort: u32 },
    /// The score under the encoded [`Weights`] of a query. Rows without any of its words are left out.
    Words(Option<&'a [u8]>),
}

/// The state of a search for a vector.
struct VectorSearch {
    target: Arc<Target>,
    /// The kind of the rows' vectors.
    kind: VectorKind,
    lists: ListedSegments,
    /// The lists that the next load reads.
    wanted_lists: Vec<Ranked>,
    round_lists: usize,
}

/// How far one search has come.
#[derive(Default)]
struct Progress {
    frontier: Frontier,
    /// `None` if the bounds are exact scores.
    vectors: Option<VectorSearch>,
    words: Option<WordSearch>,
    /// Whether the next load scores the rows that the first pass of `words` has left out.
    wants_rest: bool,
    candidates: VecDeque<Ranked>,
    /// The chosen candidates whose vectors must be fetched.
    unscored: VecDeque<Ranked>,
    results: VecDeque<Ranked>,
    chunk_rows: usize,
    round_rows: usize,
    /// The number of all results so far.
    result_count: usize,
    is_finished: bool,
}

#[derive(Default)]
pub struct NearestRows {
    rows: NumberedRows,
    progress: Progress,
    /// The row that the last step has found.
    current: Ranked,
}

impl NearestRows {
    /// Whether the table with this number has been added.
    pub fn has_table(&self, number: usize) -> bool {
        self.rows.place_of(number).is_some()
    }

    pub fn add_table(&mut self, table: SearchedTable) -> Result<(), SqlError> {
        self.rows.add(table)
    }

    /// Begins a search of the added tables with these numbers. The caller expects to need `wanted` results.
    pub async fn seek(&mut self, numbers: &[usize], sought: Sought<'_>, wanted: usize) -> Result<(), SqlError> {
        let places: Vec<usize> = numbers.iter().map(|number| self.rows.place_of(*number).expect("the table was added")).collect();
        self.progress = Progress { chunk_rows: FIRST_CANDIDATES, round_rows: FIRST_ROUND_ROWS, ..Progress::default() };
        self.rows.forget_fetched();
        places.iter().for_each(|place| self.rows.tables[*place].reader.counts.seeks += 1);
        match sought {
            _ if places.is_empty() => {}
            Sought::Vector { kind, stored, effort } => {
                let index = self.rows.tables[places[0]].codes().index;
                let target = Target::new(index.metric, kind, stored.unwrap_or_default()).with_effort(effort);
                self.bound_vectors(&places, index.kind, Arc::new(target)).await?;
            }
            Sought::Words(Some(weights)) => {
                let mut words = WordSearch::new(&self.rows, places, Weights::from_bytes(weights)?, wanted);
                let best = words.next_pass(&self.rows).await?;
                self.progress.frontier = Frontier::of_scores(best.scores, best.rows, best.rest);
                self.progress.words = Some(words);
            }
            Sought::Words(None) => {}
        }
        self.progress.frontier.aim_at(wanted.min(ROUND_ROWS_MAX));
        Ok(())
    }

    async fn bound_vectors(&mut self, places: &[usize], kind: VectorKind, target: Arc<Target>) -> Result<(), SqlError> {
        let (lists, list_bounds) = ListedSegments::open(&self.rows, places, &target).await?;
        let (bounds, rows) = codes::of_unlisted_rows(&self.rows, places, &target).await?;
        self.progress.frontier = Frontier::of_lists(list_bounds);
        self.progress.frontier.add_rows(bounds, rows);
        // The target's cluster has a list in each segment.
        let round_lists = lists.segment_count().clamp(1, ROUND_LISTS_MAX);
        self.progress.vectors = Some(VectorSearch { target, kind, lists, wanted_lists: vec![], round_lists });
        Ok(())
    }

    /// Advances to the next live candidate. [`Step::End`] means that none is left which could be among the next results.
    pub fn step_candidate(&mut self) -> Result<Step, SqlError> {
        let NearestRows { rows, progress, current } = self;
        loop {
            let Some(&next) = progress.candidates.front() else {
                if let Some(step) = progress.take_candidates() {
                    return Ok(step);
                }
                rows.forget_fetched();
                continue;
            };
            if progress.frontier.is_beyond(next.key) {
                return Ok(Step::End);
            }
            let Some(is_live) = rows.read(next.number, Columns::Tested)? else {
                let needed = progress.candidates.iter().take_while(|row| !progress.frontier.is_beyond(row.key));
                return rows.want(&mut needed.copied(), Columns::Tested);
            };
            progress.candidates.pop_front();
            if is_live {
                *current = next;
                rows.count_row();
                return Ok(Step::Row);
            }
        }
    }

    /// Chooses the current candidate. Returns whether a round is full, so that [`NearestRows::step_result`] should follow.
    pub fn choose(&mut self) -> Result<bool, SqlError> {
        let is_scored = self.score(self.current)?;
        let progress = &mut self.progress;
        if !is_scored {
            progress.unscored.push_back(self.current);
        }
        let is_full = progress.unscored.len() >= progress.round_rows;
        if is_full {
            progress.round_rows = ROUND_ROWS_MAX.min(2 * progress.round_rows);
        }
        Ok(is_full)
    }

    /// Tells the frontier a chosen row's exact score. Returns false if the row's vector must be fetched first.
    fn score(&mut self, row: Ranked) -> Result<bool, SqlError> {
        let score = match &self.progress.vectors {
            Some(VectorSearch { target, kind, .. }) if row.key != Key::INFINITE => {
                if self.rows.read(row.number, Columns::Vector)?.is_none() {
                    return Ok(false);
                }
                target.score(*kind, self.rows.values[0].as_bytes())
            }
            _ => row.key.score(),
        };
        self.progress.frontier.note_score(row, score);
        Ok(true)
    }

    /// Advances to the next result. After [`Step::End`] more candidates must be chosen, unless the search [is finished](Self::is_finished).
    pub fn step_result(&mut self) -> Result<Step, SqlError> {
        while let Some(&row) = self.progress.unscored.front() {
            if !self.score(row)? {
                return self.rows.want(&mut self.progress.unscored.iter().copied(), Columns::Vector);
            }
            self.progress.unscored.pop_front();
        }
        let NearestRows { rows, progress, current } = self;
        if progress.results.is_empty() {
            progress.take_results();
        }
        let Some(&next) = progress.results.front() else { return Ok(Step::End) };
        if rows.read(next.number, Columns::Read)?.is_none() {
            return rows.want(&mut progress.results.iter().copied(), Columns::Read);
        }
        progress.results.pop_front();
        *current = next;
        Ok(Step::Row)
    }

    /// Whether all rows have been results.
    pub fn is_finished(&self) -> bool {
        self.progress.is_finished
    }

    /// Fetches the data that the last step did not find in memory.
    pub async fn load(&mut self) -> Result<(), SqlError> {
        let Progress { frontier, vectors, words, wants_rest, .. } = &mut self.progress;
        if let Some(vectors) = vectors.as_mut().filter(|vectors| !vectors.wanted_lists.is_empty()) {
            let wanted = std::mem::take(&mut vectors.wanted_lists);
            let (bounds, rows) = vectors.lists.bound_rows(&self.rows, &wanted).await?;
            frontier.add_rows(bounds, rows);
        } else if let Some(words) = words.as_mut().filter(|_| std::mem::take(wants_rest)) {
            let rest = words.next_pass(&self.rows).await?;
            frontier.add_rows(rest.scores, rest.rows);
        } else {
            self.rows.fetch().await?;
        }
        Ok(())
    }

    /// Returns the number of the current result's table, and the result's row id.
    pub fn origin(&self) -> (usize, u64) {
        self.rows.origin()
    }

    /// Returns the score by which the current result is ordered. It grows with a distance, and equals a BM25 score.
    pub fn rank(&self) -> f32 {
        self.current.key.score()
    }

    /// Takes the values of the current row, in the order of the columns that its level reads.
    #[inline]
    pub fn values(&mut self) -> impl Iterator<Item = RowValue> {
        self.rows.values.iter_mut().map(std::mem::take)
    }

    /// Returns the sum of the counts of all tables.
    pub fn counts(&self) -> CursorCounts {
        let mut total = CursorCounts::default();
        for table in &self.rows.tables {
            let own = &table.reader.counts;
            total.seeks += own.seeks;
            total.rows += own.rows;
            total.pages_memory += own.pages_memory;
            total.add_fetched(&table.fetched);
        }
        total
    }

    /// Adds the search's counts to the usage statistics of its tables and indexes. `index_of` names a table's index by the table's number.
    pub fn note_usage<'n>(&self, index_of: &dyn Fn(usize) -> &'n str) {
        for numbered in &self.rows.tables {
            let SearchedTable { number, table, .. } = &numbered.searched;
            let mut counts = numbered.reader.counts;
            counts.add_fetched(&numbered.fetched);
            table.source.usage.sought(table.def().id, Some(index_of(*number)), &counts);
        }
    }
}

impl Progress {
    /// Takes the next chunk of candidates. If there is none, returns the step that tells the caller why.
    fn take_candidates(&mut self) -> Option<Step> {
        self.frontier.take_rows(self.chunk_rows, &mut self.candidates);
        if !self.candidates.is_empty() {
            self.chunk_rows = ROUND_ROWS_MAX.min(2 * self.chunk_rows);
            return None;
        }
        let Some(vectors) = &mut self.vectors else {
            self.wants_rest = !self.frontier.take_lists(1).is_empty();
            return Some(if self.wants_rest { Step::Load } else { Step::End });
        };
        vectors.wanted_lists = self.frontier.take_lists(vectors.round_lists);
        if vectors.wanted_lists.is_empty() {
            return Some(Step::End);
        }
        vectors.round_lists = ROUND_LISTS_MAX.min(2 * vectors.round_lists);
        Some(Step::Load)
    }

    /// Makes the best scored rows results, if no other row can beat them. Each later batch is as large as all before it.
    fn take_results(&mut self) {
        let is_settled = match self.candidates.front() {
            Some(next) => self.frontier.is_beyond(next.key),
            None => self.frontier.is_settled(),
        };
        if is_settled {
            self.results = self.frontier.take_best().into();
            self.result_count += self.results.len();
            self.is_finished = self.results.is_empty();
            self.frontier.aim_at(self.result_count.min(ROUND_ROWS_MAX));
        }
    }
}
