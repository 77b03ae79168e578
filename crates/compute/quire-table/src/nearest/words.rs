//! Scores the rows of a search for words. The best rows come first, and the others only if the search needs them.

use quire_error::SqlError;
use quire_nearest::RowNumbers;
use quire_values::text_search::bm25::Weights;

use super::SearchedIndex;
use super::numbered_rows::NumberedRows;
use crate::text_search::{self, IndexedTable, PartMatches, Share, TablePart};

/// The number of best rows that are taken beyond twice the wanted ones. They replace deleted rows, and show where a tie ends.
const SPARE_ROWS: usize = 16;

/// The state of a search for words.
pub(super) struct WordSearch {
    /// The places of the searched tables among the added ones.
    places: Vec<usize>,
    weights: Weights,
    /// The rows that the next pass returns.
    share: Share,
}

/// The result of one pass over the index.
pub(super) struct ScoredShare {
    pub(super) scores: Vec<f32>,
    pub(super) rows: RowNumbers,
    /// The lower bound of the rows that are left for the next pass, if there may be any.
    pub(super) rest: Option<f32>,
}

impl WordSearch {
    pub(super) fn new(rows: &NumberedRows, places: Vec<usize>, weights: Weights, wanted: usize) -> WordSearch {
        // A filter may reject any number of the best rows.
        let is_filtered = places.iter().any(|place| !rows.tables[*place].searched.tested.is_empty());
        let share = if is_filtered { Share::ALL } else { Share::Best(wanted.saturating_mul(2).saturating_add(SPARE_ROWS)) };
        WordSearch { places, weights, share }
    }

    /// Returns the best rows at the first call, and all others at the second.
    pub(super) async fn next_pass(&mut self, rows: &NumberedRows) -> Result<ScoredShare, SqlError> {
        let indexed = |place: &usize| {
            let searched = &rows.tables[*place].searched;
            let SearchedIndex::Words(path) = &searched.index else { unreachable!("a search for words has indexes of words") };
            IndexedTable { table: searched.table.clone(), index: path.index.clone() }
        };
        let tables: Vec<IndexedTable> = self.places.iter().map(indexed).collect();
        let matches = text_search::matching_rows(&tables, &self.weights, self.share, &rows.tables[self.places[0]].fetched).await?;
        self.share = Share::From(matches.rest.unwrap_or(f32::INFINITY));
        let first_row = |found: &PartMatches| {
            let table = &rows.tables[self.places[found.table]];
            match found.part {
                TablePart::Segment(number) => table.segments[number].first_row,
                TablePart::Batch(number) => table.batches[number].first_row,
            }
        };
        let mut parts: Vec<_> = matches.parts.into_iter().map(|found| (first_row(&found), found)).collect();
        parts.sort_by_key(|(first_row, found)| found.positions.first().map(|position| first_row + position));
        let count = parts.iter().map(|(_, found)| found.scores.len()).sum();
        let mut scores = Vec::with_capacity(count);
        let mut numbers = Vec::with_capacity(count);
        for (first_row, found) in parts {
            scores.extend_from_slice(&found.scores);
            numbers.extend(found.positions.iter().map(|position| first_row + position));
        }
        Ok(ScoredShare { scores, rows: RowNumbers::Listed(numbers), rest: matches.rest })
    }
}
