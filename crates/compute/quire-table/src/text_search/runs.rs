//! Counts and scores the rows of one run of a BM25 index, leaf by leaf.

use std::ops::Range;

use arrow::buffer::Buffer;
use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_error::SqlError;
use quire_kit::cancel;
use quire_scan::ScanCounters;
use quire_segment::{Block, Leaf, Run};
use quire_types::{PageRead, SegmentMeta};
use quire_values::text_search::bm25::{Statistics, Weights};

use crate::indexes::run_form::FAILED_KEY;
use crate::page_reader::PageColumns;
use crate::row_fetch::counted_block;
use crate::row_reader::run_error;
use crate::text_search::best::{BestRows, ScoredRows, Share};
use crate::text_search::keys::KeyRange;
use crate::text_search::lengths::{Lengths, LengthsBuilder};
use crate::text_search::sums::Sums;

/// The most leaves of one run that are fetched at once: about two megabytes, and the rows of a word that each text of a segment has.
const LEAVES_MAX: usize = 128;

/// A leaf, with the number of the range of keys for which it was read.
type LeafOfRange = (usize, Block);

/// What scoring needs of a query, computed once for all runs.
pub(super) struct Scoring<'a> {
    weights: &'a Weights,
    /// The norm for each length byte.
    norms: [f32; 256],
    /// The keys of each word, and last [`FAILED_KEY`].
    ranges: Vec<KeyRange>,
    share: Share,
}

/// The scores of a run's rows so far.
struct Totals {
    /// `None` if each row has one part, which is then its sum.
    sums: Option<Sums>,
    best: BestRows,
}

impl Totals {
    #[inline]
    fn add(&mut self, offsets: &[u32], part_of: impl Fn(u32) -> f32) {
        match &mut self.sums {
            Some(sums) => sums.add(offsets, part_of),
            None => offsets.iter().for_each(|offset| self.best.offer(*offset, part_of(*offset))),
        }
    }

    fn finish(mut self, first_position: u32) -> ScoredRows {
        if let Some(sums) = &mut self.sums {
            sums.drain(|offset, sum| self.best.offer(offset, sum));
        }
        self.best.finish(first_position)
    }
}

impl<'a> Scoring<'a> {
    pub(super) fn new(weights: &'a Weights, share: Share) -> Scoring<'a> {
        let of_words = weights.words().iter().map(|(word, _)| KeyRange::of_word(word));
        let ranges = of_words.chain([KeyRange::of_key(FAILED_KEY)]).collect();
        Scoring { weights, norms: std::array::from_fn(|byte| weights.norm(byte as u8)), ranges, share }
    }

    /// Adds the parts that a leaf has for the range with this number. `lengths` has a byte for each row from `first_position` on, and other
    /// rows are left out.
    fn add_leaf(&self, number: usize, leaf: &Block, first_position: u32, lengths: &[u8], totals: &mut Totals) {
        let range = &self.ranges[number];
        let mut offsets = vec![];
        let read_offsets = |at: usize, offsets: &mut Vec<u32>| {
            offsets.clear();
            leaf.write_positions(at, offsets);
            offsets.retain_mut(|position| {
                *position = position.wrapping_sub(first_position);
                (*position as usize) < lengths.len()
            });
        };
        let Some(weight) = self.weights.words().get(number).map(|word| word.1) else {
            for at in range.entries(leaf) {
                read_offsets(at, &mut offsets);
                totals.add(&offsets, |_| f32::INFINITY);
            }
            return;
        };
        for (at, frequency) in range.frequencies(leaf) {
            read_offsets(at, &mut offsets);
            totals.add(&offsets, |offset| self.weights.part(weight, frequency, self.norms[usize::from(lengths[offset as usize])]));
        }
    }
}

/// Reads the blocks of the runs that a segment stores.
#[derive(Clone, Copy)]
pub(super) struct StoredBlocks<'a> {
    pub(super) source: &'a PageColumns,
    pub(super) segment: &'a SegmentMeta,
    pub(super) counters: &'a ScanCounters,
}

impl StoredBlocks<'_> {
    pub(super) async fn block(self, read: PageRead) -> Result<Buffer, SqlError> {
        counted_block(self.source, self.segment, read, self.counters).await
    }

    async fn leaf(self, number: usize, read: PageRead) -> Result<LeafOfRange, SqlError> {
        Ok((number, Block::new(self.block(read).await?).map_err(run_error)?))
    }
}

/// A run whose root is in memory.
pub(super) struct OpenRun<'a> {
    pub(super) run: Run,
    /// `None` if the leaves are in memory too.
    pub(super) blocks: Option<StoredBlocks<'a>>,
    /// The positions that the run covers.
    pub(super) rows: Range<u32>,
    /// Those of `rows` that the snapshot sees. Only a run of the delta has others.
    pub(super) visible: Range<u32>,
}

impl<'a> OpenRun<'a> {
    /// Derives the lengths of some of the run's rows from its keys.
    pub(super) async fn read_lengths(&self, rows: Range<u32>) -> Result<Lengths, SqlError> {
        let mut leaves = self.leaves(&[KeyRange::of_lengths()])?;
        let mut lengths = LengthsBuilder::new(rows);
        while let Some((_, leaf)) = leaves.try_next().await? {
            cancel::check()?;
            lengths.add_leaf(&leaf);
        }
        Ok(lengths.finish())
    }

    /// Returns the statistics of the visible rows for the words with these keys. `lengths` are those of all rows.
    pub(super) async fn statistics(&self, lengths: Lengths, words: &[KeyRange]) -> Result<Statistics, SqlError> {
        let is_whole = self.visible == self.rows;
        let lengths = if is_whole { lengths } else { self.read_lengths(self.visible.clone()).await? };
        let mut rows_with = vec![0_u64; words.len()];
        let mut positions: Vec<u32> = vec![];
        let mut leaves = self.leaves(words)?;
        while let Some((number, leaf)) = leaves.try_next().await? {
            cancel::check()?;
            for (at, _) in words[number].frequencies(&leaf) {
                let count = if is_whole {
                    leaf.position_count(at)
                } else {
                    leaf.write_positions(at, &mut positions);
                    positions.drain(..).filter(|position| self.visible.contains(position)).count()
                };
                rows_with[number] += count as u64;
            }
        }
        Ok(Statistics { rows: lengths.text_count(), length_sum: lengths.length_sum(), rows_with })
    }

    /// Scores the visible rows that have any of the words, and with `may_fail` also those whose text has raised an error. `lengths` are
    /// those of all rows. In the result, the first visible row has `first_position`.
    pub(super) async fn score(
        &self,
        lengths: Lengths,
        scoring: &Scoring<'_>,
        may_fail: bool,
        first_position: u32,
    ) -> Result<ScoredRows, SqlError> {
        let lengths = &lengths.bytes()[(self.visible.start - self.rows.start) as usize..][..self.visible.len()];
        let ranges = &scoring.ranges[..scoring.weights.words().len() + usize::from(may_fail)];
        let mut totals = Totals { sums: (ranges.len() > 1).then(|| Sums::new(lengths.len())), best: BestRows::new(scoring.share) };
        let mut leaves = self.leaves(ranges)?;
        while let Some((number, leaf)) = leaves.try_next().await? {
            cancel::check()?;
            scoring.add_leaf(number, &leaf, self.visible.start, lengths, &mut totals);
        }
        Ok(totals.finish(first_position))
    }

    /// Returns the leaves of each range in turn. Later ones are fetched ahead.
    fn leaves(&self, ranges: &[KeyRange]) -> Result<BoxStream<'a, Result<LeafOfRange, SqlError>>, SqlError> {
        let mut reads: Vec<BoxFuture<'a, Result<LeafOfRange, SqlError>>> = vec![];
        for (number, range) in ranges.iter().enumerate() {
            for leaf in range.leaves(&self.run) {
                reads.push(match self.run.leaf(leaf).map_err(run_error)? {
                    Leaf::InMemory(block) => ready(Ok::<_, SqlError>((number, block))).boxed(),
                    Leaf::Stored(read) => self.blocks.expect("a stored run is opened with its segment").leaf(number, read).boxed(),
                });
            }
        }
        Ok(stream::iter(reads).buffered(LEAVES_MAX).boxed())
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringViewArray};
    use futures::FutureExt;
    use proptest::prelude::*;
    use quire_error::SqlError;
    use quire_segment::{EncodedRun, Run, RunBuilder, RunId};
    use quire_types::TextIndex;
    use quire_values::text_search::Config;
    use quire_values::text_search::bm25::{Statistics, Weights};

    use super::{FAILED_KEY, KeyRange, OpenRun, Scoring, Share};
    use crate::text_search::keys::each_key;

    const ROWS: u32 = 6000;
    const INDEX: TextIndex = TextIndex { config: 0, k1: 1.2, b: 0.75 };
    const QUERIES: [&str; 6] = ["w7", "w7 w8 rare rare", "wing", "wings w3 flutter rare", "absent", "the"];

    fn english() -> Arc<Config> {
        Config::of(Config::builtin_oid("english").expect("it is built in"), None).expect("it is built in")
    }

    fn text_of(row: u32) -> Option<String> {
        let repeated = |word: &str, times: u32| format!("{word} ").repeat(times as usize);
        match row {
            _ if row.is_multiple_of(101) => None,
            _ if row.is_multiple_of(103) => Some("the".to_string()),
            7 => Some(repeated("rare", 70_000) + "w7 w8"),
            _ => Some(format!("{} {} w{} w{}", repeated("wing", row % 5), repeated("flutter", row % 67), row % 701, row % 997)),
        }
    }

    fn encode(texts: &[Option<String>]) -> EncodedRun {
        let values: ArrayRef = Arc::new(texts.iter().map(Option::as_deref).collect::<StringViewArray>());
        let mut builder = RunBuilder::of_terms();
        each_key(&english(), &values, &mut |row, key| builder.push(key, &[row as u32])).expect("the values are texts");
        builder.finish(RunId(0))
    }

    fn open(run: &EncodedRun, rows: u32, visible: Range<u32>) -> OpenRun<'static> {
        OpenRun { run: Run::in_memory(run.bytes.clone()).expect("the run is sound"), blocks: None, rows: 0..rows, visible }
    }

    fn now<T>(read: impl Future<Output = Result<T, SqlError>>) -> T {
        read.now_or_never().expect("a run in memory never waits").expect("the run is sound")
    }

    /// Returns the statistics, the weights, and the position and the bits of the score of each row that is found.
    fn search(run: &OpenRun<'_>, query: &str, may_fail: bool) -> (Statistics, Weights, Vec<(u32, u32)>) {
        let words = english().count_words(query);
        let ranges: Vec<KeyRange> = words.iter().map(|(word, _)| KeyRange::of_word(word)).collect();
        let lengths = now(run.read_lengths(run.rows.clone()));
        let statistics = now(run.statistics(lengths.clone(), &ranges));
        let weights = Weights::new(INDEX, words, &statistics);
        let scored = now(run.score(lengths, &Scoring::new(&weights, Share::ALL), may_fail, 0));
        (statistics, weights, scored.positions.into_iter().zip(scored.scores.into_iter().map(f32::to_bits)).collect())
    }

    /// Compares each query's results with those that the visible texts give one by one.
    fn check(run: &OpenRun<'_>, texts: &[Option<String>]) {
        let config = english();
        let counted: Vec<Vec<(String, u32)>> = texts.iter().flatten().map(|text| config.count_words(text)).collect();
        let rows_with = |word: &str| counted.iter().filter(|words| words.iter().any(|other| other.0 == word)).count() as u64;
        for query in QUERIES {
            let (statistics, weights, found) = search(run, query, false);
            let expected = Statistics {
                rows: counted.len() as u64,
                length_sum: counted.iter().flatten().map(|word| u64::from(word.1)).sum(),
                rows_with: weights.words().iter().map(|word| rows_with(&word.0)).collect(),
            };
            assert_eq!(statistics, expected, "{query}");
            let scores = texts.iter().map(|text| text.as_deref().map_or(0.0, |text| weights.score(&config, text)));
            let expected: Vec<(u32, u32)> = (0_u32..).zip(scores).filter(|row| row.1 < 0.0).map(|row| (row.0, row.1.to_bits())).collect();
            assert_eq!(found, expected, "{query}");
        }
    }

    #[test]
    fn a_run_scores_as_the_operator_does() {
        let texts: Vec<Option<String>> = (0..ROWS).map(text_of).collect();
        let run = encode(&texts);
        check(&open(&run, ROWS, 0..ROWS), &texts);
        check(&open(&run, ROWS, 300..1500), &texts[300..1500]);
        check(&open(&encode(&[None, None]), 2, 0..2), &[None, None]);
    }

    #[test]
    fn a_merge_keeps_frequencies_and_lengths() {
        let texts: Vec<Option<String>> = (0..1000).map(text_of).collect();
        let moved: Vec<Option<u32>> = (0..1000_u32).map(|row| (row % 2 == 1).then_some((999 - row) / 2)).collect();
        let mut builder = RunBuilder::of_terms();
        builder.push_moved(&encode(&texts), &moved).expect("the run is sound");
        let kept: Vec<Option<String>> = texts.into_iter().rev().step_by(2).collect();
        check(&open(&builder.finish(RunId(0)), 500, 0..500), &kept);
    }

    #[test]
    fn a_failed_row_has_the_best_score() {
        let mut builder = RunBuilder::of_terms();
        builder.push(FAILED_KEY, &[3]);
        let run = open(&builder.finish(RunId(0)), 5, 0..5);
        assert_eq!(search(&run, "wing", true).2, [(3, f32::NEG_INFINITY.to_bits())]);
    }

    fn any_key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop::sample::select(vec![0, 1, b'x', 0xff]), 0..7)
    }

    proptest! {
        #[test]
        fn any_keys_and_positions_are_accepted(
            entries in prop::collection::vec((any_key(), 0..400_u32), 0..300),
            first in 0..200_u32,
        ) {
            let mut builder = RunBuilder::of_terms();
            for (key, position) in &entries {
                builder.push(key, &[*position]);
            }
            let (_, _, found) = search(&open(&builder.finish(RunId(0)), 300, first..300), "x xx", true);
            prop_assert!(found.is_sorted_by(|one, next| one.0 < next.0));
            prop_assert!(found.iter().all(|row| row.0 < 300 - first));
        }
    }
}
