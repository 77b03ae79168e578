//! NOT NULL, domains, CHECK and partition bounds: the constraints that look at one row alone.

use arrow::array::{Array, ArrayRef};
use arrow::record_batch::RecordBatch;
use quire_error::sqlstate;
use quire_types::{ColumnDef, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::dml::batches::partition_rows::Place;

/// 23514.
pub(crate) fn check_places(
    table: &TableDef,
    places: &[Place],
    rows: &RecordBatch,
    time_context: &dyn Fn() -> TimeContext<'static>,
) -> Result<(), SqlError> {
    for place in places {
        if let Some(row) = place.fits(rows)?.iter().position(|fits| fits != Some(true)) {
            return Err(SqlError::new(
                sqlstate::CHECK_VIOLATION,
                format!("new row for relation \"{}\" violates partition constraint", table.name),
            )
            .with_failing_row(table.id, failing_row(table, rows, row, &time_context()))
            .on_table(table));
        }
    }
    Ok(())
}

pub(crate) fn null_violated(table: &TableDef, column: &ColumnDef, row: Vec<String>) -> SqlError {
    let message = format!("null value in column \"{}\" of relation \"{}\" violates not-null constraint", column.name, table.name);
    SqlError::new(sqlstate::NOT_NULL_VIOLATION, message).with_failing_row(table.id, row).on_table(table).on_column(&column.name)
}

pub(crate) fn check_violated(table: &TableDef, check: &str, row: Vec<String>) -> SqlError {
    let message = format!("new row for relation \"{}\" violates check constraint \"{check}\"", table.name);
    SqlError::new(sqlstate::CHECK_VIOLATION, message).with_failing_row(table.id, row).on_table(table).on_constraint(check)
}

/// A row's values as text, by column.
pub(crate) fn failing_row(table: &TableDef, rows: &RecordBatch, row: usize, time_context: &TimeContext<'_>) -> Vec<String> {
    let shown =
        |array: &ArrayRef, ty| if array.is_null(row) { "null".to_string() } else { quire_values::shown_text(array, row, ty, time_context) };
    table.columns.iter().zip(rows.columns()).map(|(column, array)| shown(array, column.ty)).collect()
}
