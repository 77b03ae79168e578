//! Sorts rows by the clustering key.

use std::cmp::Ordering;

use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch, UInt32Array, make_comparator};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp;
use arrow::compute::{LexicographicalComparator, SortColumn, SortOptions, lexsort_to_indices, take_record_batch};
use quire_types::TableDef;

use crate::SegmentError;

const ASCENDING: SortOptions = SortOptions { descending: false, nulls_first: false };

/// The rows in the order of the table's clustering key (ascending, NULLs last), and whether they already were.
///
/// Nothing is copied when they were: bulk loads mostly come sorted.
pub fn sort_by_clustering(table: &TableDef, rows: RecordBatch) -> Result<(RecordBatch, bool), SegmentError> {
    let columns: Vec<_> = clustering(table).into_iter().map(|i| rows.column(i).clone()).collect();
    Ok(match sorted_order(columns)? {
        None => (rows, true),
        Some(order) => (take_record_batch(&rows, &order)?, false),
    })
}

/// Returns the positions of rows in the order of these columns (ascending, NULLs last); `None` if the rows are in that order already.
pub fn sorted_order(columns: Vec<ArrayRef>) -> Result<Option<UInt32Array>, SegmentError> {
    if sorted_prefix(&columns)? == columns.len() {
        return Ok(None);
    }
    let keys: Vec<SortColumn> = columns.into_iter().map(|values| SortColumn { values, options: Some(ASCENDING) }).collect();
    let order = match keys.as_slice() {
        // Arrow's single-column sort does not support every list item type.
        [key] if key.values.data_type().is_nested() => {
            let comparator = LexicographicalComparator::try_new(&keys)?;
            let mut order: Vec<u32> = (0..key.values.len() as u32).collect();
            order.sort_by(|a, b| comparator.compare(*a as usize, *b as usize));
            order.into()
        }
        keys => lexsort_to_indices(keys, None)?,
    };
    Ok(Some(order))
}

/// Positions of the clustering key's columns.
pub(crate) fn clustering(table: &TableDef) -> Vec<usize> {
    table.clustering.iter().filter_map(|id| table.columns.iter().position(|c| c.id == *id)).collect()
}

/// Returns the number of leading columns by which the rows are sorted. Compares neighbours with vectorized kernels; a column with NULLs
/// counts as unsorted.
pub(crate) fn sorted_prefix(columns: &[ArrayRef]) -> Result<usize, SegmentError> {
    let rows = columns.first().map_or(0, |column| column.len());
    if rows < 2 {
        return Ok(columns.len());
    }
    // Neighbours that are equal in all columns so far; the next column decides only for them.
    let mut tied = BooleanArray::new(BooleanBuffer::new_set(rows - 1), None);
    for (sorted, column) in columns.iter().enumerate() {
        if column.null_count() > 0 {
            return Ok(sorted);
        }
        let (greater, equal) = neighbours(column)?;
        if arrow::compute::and(&tied, &greater)?.true_count() > 0 {
            return Ok(sorted);
        }
        tied = arrow::compute::and(&tied, &equal)?;
        if tied.true_count() == 0 {
            return Ok(columns.len());
        }
    }
    Ok(columns.len())
}

/// Which values are greater than the next one, and which are equal to it.
fn neighbours(column: &ArrayRef) -> Result<(BooleanArray, BooleanArray), SegmentError> {
    let pairs = column.len() - 1;
    if column.data_type().is_nested() {
        let compare = make_comparator(column, column, ASCENDING)?;
        let which = |wanted: Ordering| (0..pairs).map(|i| Some(compare(i, i + 1) == wanted)).collect();
        return Ok((which(Ordering::Greater), which(Ordering::Equal)));
    }
    let (before, after) = (column.slice(0, pairs), column.slice(1, pairs));
    Ok((cmp::gt(&before, &after)?, cmp::eq(&before, &after)?))
}
