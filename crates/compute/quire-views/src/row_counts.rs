//! Counts rows by their exact values: NULL equals NULL, and `1.0` differs from `1.00`.

use std::iter::repeat_n;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int64Array, new_null_array};
use arrow::datatypes::{Fields, Int64Type, SchemaRef};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use foldhash::HashMap;

/// The bytes that a row takes in a map or a set, beside its values.
pub(crate) const ROW_OVERHEAD_BYTES: usize = 48;

/// Rows of at least one column, each with a count that is not zero.
pub struct RowCounts {
    schema: SchemaRef,
    converter: RowConverter,
    counts: HashMap<Box<[u8]>, i64>,
    bytes: usize,
}

impl RowCounts {
    /// Creates counts without rows. All fields must be nullable.
    pub fn new(schema: SchemaRef) -> Result<RowCounts, ArrowError> {
        Ok(RowCounts { converter: converter_of(schema.fields(), schema.fields().len())?, schema, counts: HashMap::default(), bytes: 0 })
    }

    /// Counts the rows of a batch whose last column has their counts. The first `skipped` columns are left out.
    pub fn of_signed(rows: &RecordBatch, skipped: usize) -> Result<RowCounts, ArrowError> {
        let values = rows.project(&(skipped..rows.num_columns() - 1).collect::<Vec<_>>())?;
        let mut counts = RowCounts::new(values.schema())?;
        counts.add(&values, signs_of(rows))?;
        Ok(counts)
    }

    /// Adds to the count of each row.
    pub fn add(&mut self, rows: &RecordBatch, counts: &[i64]) -> Result<(), ArrowError> {
        let rows = self.converter.convert_columns(rows.columns())?;
        rows.iter().zip(counts).for_each(|(row, count)| self.add_row(row.data(), *count));
        Ok(())
    }

    /// Adds counts of rows of the same types.
    pub fn add_all(&mut self, other: &RowCounts) {
        other.counts.iter().for_each(|(row, count)| self.add_row(row, *count));
    }

    fn add_row(&mut self, row: &[u8], more: i64) {
        match self.counts.get_mut(row) {
            Some(count) if *count + more != 0 => *count += more,
            Some(_) => {
                self.counts.remove(row);
                self.bytes -= row.len() + ROW_OVERHEAD_BYTES;
            }
            None if more == 0 => {}
            None => {
                self.counts.insert(row.into(), more);
                self.bytes += row.len() + ROW_OVERHEAD_BYTES;
            }
        }
    }

    pub fn distinct_rows(&self) -> usize {
        self.counts.len()
    }

    pub fn used_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the rows, each as often as `copies` says for its count.
    pub fn rows(&self, copies: fn(i64) -> i64) -> Result<RecordBatch, ArrowError> {
        let rows = self.counts.iter().flat_map(|(row, count)| repeat_n(&**row, copies(*count).max(0) as usize));
        decode_rows(&self.converter, &self.schema, rows.collect())
    }

    /// Whether a row has a count below zero.
    pub fn lacks_rows(&self) -> bool {
        self.counts.values().any(|count| *count < 0)
    }

    /// Takes those of `rows` whose counts are below zero, and adds 1 for each. Returns their places.
    pub fn take_lacking(&mut self, rows: &RecordBatch) -> Result<Vec<usize>, ArrowError> {
        let mut places = vec![];
        for (place, row) in self.converter.convert_columns(rows.columns())?.iter().enumerate() {
            if self.counts.get(row.data()).is_some_and(|count| *count < 0) {
                self.add_row(row.data(), 1);
                places.push(place);
            }
        }
        Ok(places)
    }

    /// Returns the rows of NULL that an outer join gains or loses. These counts are the changes of each key's partners, and `partners` has
    /// the new numbers. The result has the first `width` columns of `changes`, then the keys, then the sign.
    pub fn padding_changes(&self, partners: &RowCounts, changes: &RecordBatch, width: usize) -> Result<RecordBatch, ArrowError> {
        let mut keys = vec![];
        let mut signs = vec![];
        for (key, change) in &self.counts {
            let now = partners.counts.get(key).copied().unwrap_or(0);
            if now == 0 || now == *change {
                keys.push(&**key);
                signs.push(if now == 0 { 1i64 } else { -1 });
            }
        }
        let mut columns: Vec<ArrayRef> =
            changes.columns()[..width].iter().map(|column| new_null_array(column.data_type(), keys.len())).collect();
        columns.extend_from_slice(decode_rows(&self.converter, &self.schema, keys)?.columns());
        columns.push(Arc::new(Int64Array::from(signs)));
        RecordBatch::try_new(changes.schema(), columns)
    }
}

/// Returns the last column of a batch, which must be a `bigint` without NULL.
pub fn signs_of(rows: &RecordBatch) -> &[i64] {
    rows.column(rows.num_columns() - 1).as_primitive::<Int64Type>().values()
}

/// Returns the converter of the first `width` fields to bytes.
pub(crate) fn converter_of(fields: &Fields, width: usize) -> Result<RowConverter, ArrowError> {
    RowConverter::new(fields.iter().take(width).map(|field| SortField::new(field.data_type().clone())).collect())
}

pub(crate) fn decode_rows(converter: &RowConverter, schema: &SchemaRef, rows: Vec<&[u8]>) -> Result<RecordBatch, ArrowError> {
    let parser = converter.parser();
    let columns = converter.convert_rows(rows.into_iter().map(|row| parser.parse(row)))?;
    RecordBatch::try_new(schema.clone(), columns)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn batch_of(columns: &[&[Option<i64>]]) -> RecordBatch {
        let array = |values: &[Option<i64>]| Arc::new(Int64Array::from(values.to_vec())) as ArrayRef;
        let columns = columns.iter().enumerate().map(|(at, values)| (format!("c{at}"), array(values), true));
        RecordBatch::try_from_iter_with_nullable(columns).expect("the columns are of one length")
    }

    pub(crate) fn sorted_rows(rows: &RecordBatch) -> Vec<Vec<Option<i64>>> {
        let columns: Vec<Vec<Option<i64>>> =
            rows.columns().iter().map(|column| column.as_primitive::<Int64Type>().iter().collect()).collect();
        let mut rows: Vec<Vec<Option<i64>>> = (0..rows.num_rows()).map(|at| columns.iter().map(|column| column[at]).collect()).collect();
        rows.sort();
        rows
    }

    #[test]
    fn duplicates_and_nulls_are_taken_as_often_as_they_lack() -> Result<(), ArrowError> {
        let changes = batch_of(&[&[None, Some(1), Some(2), Some(2), Some(3)], &[-2, -1, 1, -1, 2].map(Some)]);
        let mut counts = RowCounts::of_signed(&changes, 0)?;
        assert_eq!(sorted_rows(&counts.rows(|count| count)?), [[Some(3)], [Some(3)]]);
        assert_eq!(counts.take_lacking(&batch_of(&[&[Some(3), None, Some(2), None, None]]))?, [1, 3]);
        assert!(counts.lacks_rows());
        assert_eq!(counts.take_lacking(&batch_of(&[&[Some(1), Some(1)]]))?, [0]);
        assert!(!counts.lacks_rows());
        Ok(())
    }

    #[test]
    fn only_the_first_and_the_last_partner_change_the_padding() -> Result<(), ArrowError> {
        let changes = batch_of(&[&[Some(9); 6], &[1, 1, 2, 3, 4, 5].map(Some), &[1, 1, 1, -1, -1, 0].map(Some)]);
        let partners = RowCounts::of_signed(&batch_of(&[&[1, 2, 3].map(Some), &[2, 2, 1].map(Some)]), 0)?;
        let padding = RowCounts::of_signed(&changes, 1)?.padding_changes(&partners, &changes, 1)?;
        assert_eq!(sorted_rows(&padding), [[None, Some(1), Some(-1)], [None, Some(4), Some(1)]]);
        Ok(())
    }
}
