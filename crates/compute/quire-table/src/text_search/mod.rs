//! Ranks a table's texts by a BM25 index.
//!
//! A search first adds up the [`statistics`] of all segments, the delta and own rows, from which the caller computes the weights of the
//! query's words. [`matching_rows`] then scores each row that has any of the words. Neither reads a row, and both include deleted ones.

mod best;
pub(crate) mod keys;
pub(crate) mod lengths;
mod parts;
mod runs;
mod sums;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quire_error::SqlError;
use quire_scan::ScanCounters;
use quire_values::text_search::bm25::{Statistics, Weights};

use crate::text_search::best::ScoredRows;
pub use crate::text_search::best::Share;
use crate::text_search::keys::KeyRange;
use crate::text_search::parts::RunRows;
pub use crate::text_search::parts::{IndexedTable, TablePart};
use crate::text_search::runs::Scoring;

/// The most runs that are read at once. Each holds up to 16 bytes for each of its rows, and one that is not stored holds all its leaves.
const RUNS_MAX: usize = 8;

/// Some rows of one segment or batch that have any word of a query.
pub struct PartMatches {
    /// The table's number among those that are searched.
    pub table: usize,
    pub part: TablePart,
    /// The rows' ascending positions. There is at least one.
    pub positions: Vec<u32>,
    /// What `<@>` returns for each row. It is negative infinity if the index's expression or predicate raises an error for the row: a
    /// search then visits the row first, and the query's own expressions decide whether that is an error.
    pub scores: Vec<f32>,
}

/// A [`Share`] of the rows that have any word of a query.
pub struct Matches {
    /// In the order of the tables and their rows. A segment may occur several times.
    pub parts: Vec<PartMatches>,
    /// The rows that [`Share::Best`] has left out have this score or a worse one.
    pub rest: Option<f32>,
}

/// Counts the texts of all the tables, their lexemes, and the texts that have each of the words.
pub async fn statistics(tables: &[IndexedTable], words: &[(String, u32)], counters: &ScanCounters) -> Result<Statistics, SqlError> {
    let runs = RunRows::of_tables(tables)?;
    let ranges: Vec<KeyRange> = words.iter().map(|(word, _)| KeyRange::of_word(word)).collect();
    let reads: Vec<BoxFuture<'_, _>> = runs.iter().map(|rows| count_run(rows, &ranges, counters).boxed()).collect();
    let of_runs = read_all(reads).await?;
    let mut total = Statistics { rows: 0, length_sum: 0, rows_with: vec![0; words.len()] };
    for of_run in of_runs {
        total.rows += of_run.rows;
        total.length_sum = total.length_sum.saturating_add(of_run.length_sum);
        total.rows_with.iter_mut().zip(of_run.rows_with).for_each(|(sum, rows)| *sum += rows);
    }
    Ok(total)
}

/// Scores the rows that have any of the words, and returns a share of them.
pub async fn matching_rows(tables: &[IndexedTable], weights: &Weights, share: Share, counters: &ScanCounters) -> Result<Matches, SqlError> {
    let runs = RunRows::of_tables(tables)?;
    let scoring = Scoring::new(weights, share);
    let reads: Vec<BoxFuture<'_, _>> = runs.iter().map(|rows| score_run(rows, &scoring, counters).boxed()).collect();
    let scored = read_all(reads).await?;
    // One limit for all runs keeps rows with equal scores together.
    let worst = scored.iter().map(|of_run| of_run.worst).fold(f32::INFINITY, f32::min);
    let mut parts = vec![];
    for (rows, ScoredRows { mut positions, mut scores, worst: own_worst }) in runs.iter().zip(scored) {
        if own_worst > worst {
            (positions, scores) = positions.into_iter().zip(scores).filter(|row| row.1 <= worst).unzip();
        }
        if !positions.is_empty() {
            parts.push(PartMatches { table: rows.table, part: rows.part, positions, scores });
        }
    }
    Ok(Matches { parts, rest: (worst < f32::INFINITY).then(|| worst.next_up()) })
}

async fn count_run(rows: &RunRows, words: &[KeyRange], counters: &ScanCounters) -> Result<Statistics, SqlError> {
    let (run, lengths) = rows.open(counters).await?;
    run.statistics(lengths, words).await
}

async fn score_run(rows: &RunRows, scoring: &Scoring<'_>, counters: &ScanCounters) -> Result<ScoredRows, SqlError> {
    let (run, lengths) = rows.open(counters).await?;
    run.score(lengths, scoring, rows.may_fail(), rows.first_position()).await
}

/// Runs the reads of several runs concurrently, and returns their results in order.
fn read_all<'a, T: Send + 'a>(reads: Vec<BoxFuture<'a, Result<T, SqlError>>>) -> BoxFuture<'a, Result<Vec<T>, SqlError>> {
    stream::iter(reads).buffered(RUNS_MAX).try_collect().boxed()
}
