//! What an INSERT … ON CONFLICT has written. RETURNING gives it in the order of the new rows: by that, programs tell which id is whose.

use arrow::array::UInt64Array;
use arrow::compute::{concat_batches, take_record_batch};
use arrow::record_batch::RecordBatch;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::TableDef;

use crate::SqlError;

/// What ON CONFLICT keeps for each new row: its numbers, and its entries in the hash tables that find equal keys.
const ROW_OVERHEAD_BYTES: usize = 128;
/// The size of a text's view. A copy of a text shares its bytes.
const VIEW_BYTES: usize = 16;

/// An estimate of the memory that ON CONFLICT needs beside its new rows and the rows that they meet. It copies the new rows twice.
pub(super) fn working_bytes(batches: &[RecordBatch]) -> usize {
    let of_batch = |rows: &RecordBatch| {
        let width: usize = rows.columns().iter().map(|column| column.data_type().primitive_width().unwrap_or(VIEW_BYTES)).sum();
        rows.num_rows() * (ROW_OVERHEAD_BYTES + 2 * width)
    };
    batches.iter().map(of_batch).sum()
}

/// Rows as they were written, in any order.
#[derive(Default)]
pub(crate) struct Upserted {
    pub(crate) rows: Vec<RecordBatch>,
    /// For each of them the number of the new row that it comes of, and whether that has met another.
    pub(crate) origins: Vec<(u64, bool)>,
}

impl Upserted {
    /// `numbers` has one for each row.
    pub(crate) fn add(&mut self, rows: RecordBatch, numbers: impl IntoIterator<Item = u64>, has_met: bool) {
        self.rows.push(rows);
        self.origins.extend(numbers.into_iter().map(|number| (number, has_met)));
    }

    /// The rows in the order of the new ones, and which of them have another's place.
    pub(super) fn in_order(mut self, table: &TableDef) -> Result<(Vec<RecordBatch>, Vec<bool>), SqlError> {
        let rows = by_numbers(table, self.rows, self.origins.iter().map(|(number, _)| *number))?;
        self.origins.sort_unstable();
        Ok((rows, self.origins.into_iter().map(|(_, has_met)| has_met).collect()))
    }
}

/// Rows of a table in the order of their numbers, of which each has its own.
pub(super) fn by_numbers(
    table: &TableDef,
    rows: Vec<RecordBatch>,
    numbers: impl Iterator<Item = u64>,
) -> Result<Vec<RecordBatch>, SqlError> {
    let mut order: Vec<(u64, u64)> = numbers.zip(0..).collect();
    if order.is_sorted() {
        return Ok(rows);
    }
    order.sort_unstable();
    let all = concat_batches(&table.arrow_schema_nullable(), &rows).map_err(arrow_error)?;
    let order = UInt64Array::from_iter_values(order.into_iter().map(|(_, at)| at));
    Ok(vec![take_record_batch(&all, &order).map_err(arrow_error)?])
}
