//! The rows that an INSERT … ON CONFLICT has written. RETURNING lists them in input order, which applications rely on to match ids to rows.

use arrow::array::UInt64Array;
use arrow::compute::{concat_batches, take_record_batch};
use arrow::record_batch::RecordBatch;
use quire_binder::tree::Change;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::TableDef;

use crate::SqlError;

/// The memory that ON CONFLICT needs per new row for its positions and its entries in the hash tables that find equal keys.
const ROW_OVERHEAD_BYTES: usize = 128;
/// The size of an Arrow string view. A copy of a string column copies only the views and shares the bytes.
const VIEW_BYTES: usize = 16;

/// Estimates the memory that ON CONFLICT needs in addition to the new and the conflicting rows. It copies the new rows twice.
pub(super) fn working_bytes(batches: &[RecordBatch]) -> usize {
    let of_batch = |rows: &RecordBatch| {
        let width: usize = rows.columns().iter().map(|column| column.data_type().primitive_width().unwrap_or(VIEW_BYTES)).sum();
        rows.num_rows() * (ROW_OVERHEAD_BYTES + 2 * width)
    };
    batches.iter().map(of_batch).sum()
}

/// The rows that an INSERT … ON CONFLICT has inserted or updated, in any order.
pub(crate) struct Upserted {
    pub(crate) rows: Vec<RecordBatch>,
    /// The input position of each written row, and whether the row was updated after a conflict.
    pub(crate) origins: Vec<(u64, bool)>,
    /// The rows that those in `rows` have replaced, batch by batch; `None` unless RETURNING reads them. An inserted row stands for itself.
    pub(crate) old: Option<Vec<RecordBatch>>,
    /// The id of the row that each written row has replaced, in the order of writing; 0 for an inserted row. Empty unless RETURNING reads
    /// `old`.
    pub(crate) old_ids: Vec<u64>,
}

impl Upserted {
    pub(crate) fn new(statement: &Change) -> Upserted {
        Upserted { rows: vec![], origins: vec![], old: (!statement.found_values().is_empty()).then(Vec::new), old_ids: vec![] }
    }

    /// Records written rows. `numbers` has each row's input position, and `before` the replaced rows and their ids if they were updated
    /// after a conflict.
    pub(crate) fn add(&mut self, rows: RecordBatch, numbers: impl IntoIterator<Item = u64>, before: Option<(RecordBatch, Vec<u64>)>) {
        let has_conflicted = before.is_some();
        if let Some(old) = &mut self.old {
            let (before, ids) = before.unwrap_or_else(|| (rows.clone(), vec![0; rows.num_rows()]));
            old.push(before);
            self.old_ids.extend(ids);
        }
        self.rows.push(rows);
        self.origins.extend(numbers.into_iter().map(|number| (number, has_conflicted)));
    }

    /// Returns how many rows were written before each row, for the rows in input order.
    pub(super) fn write_order(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.origins.len()).collect();
        order.sort_unstable_by_key(|at| self.origins[*at].0);
        order
    }

    /// Puts the rows in input order.
    pub(super) fn in_order(self, table: &TableDef) -> Result<Upserted, SqlError> {
        let Upserted { rows, mut origins, old, old_ids } = self;
        let sorted = |rows| sort_by_numbers(table, rows, origins.iter().map(|(number, _)| *number));
        let (rows, old) = (sorted(rows)?, old.map(sorted).transpose()?);
        origins.sort_unstable();
        Ok(Upserted { rows, origins, old, old_ids })
    }
}

/// Sorts rows of a table by `numbers`, which has one distinct number for each row.
pub(super) fn sort_by_numbers(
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
