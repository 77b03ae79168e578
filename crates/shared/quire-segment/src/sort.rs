//! Sorts rows by the clustering key.

use std::cmp::Ordering;
use std::ops::Range;

use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, UInt32Array, make_comparator};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp;
use arrow::compute::{LexicographicalComparator, SortColumn, SortOptions, concat, lexsort_to_indices, take, take_record_batch};
use quire_types::TableDef;

use crate::SegmentError;

const ASCENDING: SortOptions = SortOptions { descending: false, nulls_first: false };
/// The mean length from which stretches of consecutive rows are copied whole. Each slice of a text column lists its batch's buffers again.
const STRETCH_ROWS_MIN: usize = 512;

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

/// Concatenates one or more batches in the order of the table's clustering key, like [`sort_by_clustering`].
///
/// The parts of each column are freed as soon as they are copied, so the rows are never in memory twice.
pub fn sorted_concatenation(table: &TableDef, batches: Vec<RecordBatch>) -> Result<(RecordBatch, bool), SegmentError> {
    let lengths: Vec<usize> = batches.iter().map(RecordBatch::num_rows).collect();
    let parts: Vec<Vec<ArrayRef>> =
        (0..table.columns.len()).map(|at| batches.iter().map(|rows| rows.column(at).clone()).collect()).collect();
    drop(batches);
    let whole = |parts: &[ArrayRef]| concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>());
    let keys = clustering(table).into_iter().map(|at| whole(&parts[at])).collect::<Result<_, _>>()?;
    let order = sorted_order(keys)?;
    let stretches = order.as_ref().and_then(|order| long_stretches(order.values(), &lengths));
    let sorted = |parts: Vec<ArrayRef>| match (&stretches, &order) {
        (Some(stretches), _) => whole(&stretches.iter().map(|(at, rows)| parts[*at].slice(rows.start, rows.len())).collect::<Vec<_>>()),
        (None, Some(order)) => take(&whole(&parts)?, order, None),
        (None, None) => whole(&parts),
    };
    let columns = parts.into_iter().map(sorted).collect::<Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(lengths.iter().sum()));
    Ok((RecordBatch::try_new_with_options(table.arrow_schema(), columns, &options)?, order.is_none()))
}

/// Divides an order into stretches of consecutive rows, each with its batch and its rows in that batch. Returns `None` if the stretches are
/// short. They are long when the partitions of a scan have taken turns, as in a large UPDATE.
fn long_stretches(order: &[u32], batch_lengths: &[usize]) -> Option<Vec<(usize, Range<usize>)>> {
    let mut ends = batch_lengths.to_vec();
    (1..ends.len()).for_each(|at| ends[at] += ends[at - 1]);
    let mut stretches = vec![];
    for consecutive in order.chunk_by(|row, next| row + 1 == *next) {
        let mut rows = consecutive[0] as usize..consecutive[0] as usize + consecutive.len();
        while !rows.is_empty() {
            let batch = ends.partition_point(|end| *end <= rows.start);
            let first = ends[batch] - batch_lengths[batch];
            let end = rows.end.min(ends[batch]);
            stretches.push((batch, rows.start - first..end - first));
            rows.start = end;
        }
        if stretches.len() > order.len() / STRETCH_ROWS_MIN {
            return None;
        }
    }
    Some(stretches)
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
