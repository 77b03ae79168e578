//! Foreign keys: which rows need a referenced row, which action applies when a referenced key goes, and the errors.

use arrow::record_batch::RecordBatch;
use quire_error::sqlstate;
use quire_types::{ColumnDef, ColumnId, ReferentialAction, TableDef};
use quire_values::TimeContext;

use crate::SqlError;

/// What PostgreSQL says of a row that MATCH FULL refuses.
pub(crate) const MIXED: &str = "MATCH FULL does not allow mixing of null and nonnull key values.";

/// 23503 for rows of a table.
pub(crate) fn foreign_key_violated(table: &TableDef, constraint: &str) -> SqlError {
    let message = format!("insert or update on table \"{}\" violates foreign key constraint \"{constraint}\"", table.name);
    SqlError::new(sqlstate::FOREIGN_KEY_VIOLATION, message).on_table(table).on_constraint(constraint)
}

/// 23503 for rows of a table that point, by columns and constraint, at a key that there is not.
pub(crate) fn points_nowhere(
    (table, columns, constraint): (&TableDef, &[ColumnId], &str),
    parent: &TableDef,
    key: &RecordBatch,
    time_context: &TimeContext<'_>,
) -> Result<SqlError, SqlError> {
    let detail = format!("{} is not present in table \"{}\".", key_text(table, columns, key, time_context)?, parent.name);
    Ok(foreign_key_violated(table, constraint).with_detail(detail))
}

/// `Key (a, b)=(1, x)`
pub(crate) fn key_text(
    def: &TableDef,
    columns: &[ColumnId],
    row: &RecordBatch,
    time_context: &TimeContext<'_>,
) -> Result<String, SqlError> {
    let columns: Vec<&ColumnDef> = columns.iter().filter_map(|id| def.column(*id)).collect();
    let mut shown = vec![];
    for (column, array) in columns.iter().zip(row.columns()) {
        let array = arrow::compute::cast(array, &column.ty.arrow()).map_err(|e| SqlError::internal(e.to_string()))?;
        shown.push(quire_values::shown_text(&array, 0, column.ty, time_context));
    }
    let names: Vec<&str> = columns.iter().map(|c| c.name.as_str()).collect();
    Ok(format!("Key ({})=({})", names.join(", "), shown.join(", ")))
}

/// What a foreign key does when referenced keys go.
#[derive(Debug)]
pub(crate) struct KeyAction {
    pub(crate) kind: ReferentialAction,
    /// The referencing columns that it sets, unless it deletes the rows.
    pub(crate) set: Vec<ColumnId>,
}
