//! Ranks a table's texts by a BM25 index.
//!
//! A search first adds up the [`statistics`] of all segments, the delta and own rows, from which the caller computes the weights of the
//! query's words. [`matching_rows`] then scores each row that has any of the words. Neither reads a row, and both include deleted ones.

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

/// Scores the rows that have any of the words. The result is in the order of the tables and their rows, and a segment may occur several
/// times.
pub async fn matching_rows(tables: &[IndexedTable], weights: &Weights, counters: &ScanCounters) -> Result<Vec<PartMatches>, SqlError> {
    let runs = RunRows::of_tables(tables)?;
    let scoring = Scoring::new(weights);
    let reads: Vec<BoxFuture<'_, _>> = runs.iter().map(|rows| score_run(rows, &scoring, counters).boxed()).collect();
    let mut matches = read_all(reads).await?;
    matches.retain(|of_run| !of_run.positions.is_empty());
    Ok(matches)
}

async fn count_run(rows: &RunRows, words: &[KeyRange], counters: &ScanCounters) -> Result<Statistics, SqlError> {
    let (run, lengths) = rows.open(counters).await?;
    run.statistics(lengths, words).await
}

async fn score_run(rows: &RunRows, scoring: &Scoring<'_>, counters: &ScanCounters) -> Result<PartMatches, SqlError> {
    let (run, lengths) = rows.open(counters).await?;
    let scored = run.score(lengths, scoring, rows.may_fail(), rows.first_position()).await?;
    Ok(PartMatches { table: rows.table, part: rows.part, positions: scored.positions, scores: scored.scores })
}

/// Runs the reads of several runs concurrently, and returns their results in order.
fn read_all<'a, T: Send + 'a>(reads: Vec<BoxFuture<'a, Result<T, SqlError>>>) -> BoxFuture<'a, Result<Vec<T>, SqlError>> {
    stream::iter(reads).buffered(RUNS_MAX).try_collect().boxed()
}
