//! Batches of rows that a statement updates or deletes: their ids, their old values and their new values.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, new_null_array};
use arrow::datatypes::{Int64Type, SchemaRef};
use arrow::record_batch::RecordBatch;
use quire_types::{LockMode, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::dml::batches::table_writer::columns_equal;
use crate::dml::generated_columns::stored_positions;
use crate::dml::rules::unique_key::update_lock_mode;
use crate::dml::triggers::firing::filter_rows;
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;

/// Rows that a statement is about to delete or replace.
pub(crate) struct ChangedRows {
    /// The ids by which the statement's query found the rows.
    pub(crate) ids: Vec<u64>,
    pub(crate) before: RecordBatch,
    /// The new versions of the rows; `None` if the rows are deleted.
    pub(crate) after: Option<RecordBatch>,
}

impl ChangedRows {
    pub(super) fn operation(&self) -> Operation {
        if self.after.is_some() { Operation::Update } else { Operation::Delete }
    }

    pub(super) fn chosen(&self, wanted: &BooleanArray) -> Result<ChangedRows, SqlError> {
        let after = self.after.as_ref().map(|rows| filter_rows(rows, wanted)).transpose()?;
        Ok(ChangedRows { ids: filter_numbers(&self.ids, wanted), before: filter_rows(&self.before, wanted)?, after })
    }
}

/// Returns the numbers at the positions where `wanted` is true.
pub(crate) fn filter_numbers(numbers: &[u64], wanted: &BooleanArray) -> Vec<u64> {
    numbers.iter().zip(wanted).filter(|(_, wanted)| *wanted == Some(true)).map(|(number, _)| *number).collect()
}

/// Prepares the computation of new row versions for an UPDATE that assigns the columns at the positions `set`.
pub(crate) fn changed_columns(cx: &StatementContext, table: &Arc<TableDef>, set: &[usize]) -> ChangedColumns {
    let schema = table.arrow_schema_nullable();
    ChangedColumns { table: table.clone(), schema, set: set.to_vec(), time_context: cx.statement_time_context() }
}

/// Reads a `bigint` column of row ids, or of other non-negative numbers, into a vector.
pub(crate) fn row_ids(found: &RecordBatch, column: usize) -> Vec<u64> {
    found.column(column).as_primitive::<Int64Type>().values().iter().map(|id| *id as u64).collect()
}

/// Computes the new versions of updated rows from the assigned values. Generated columns are NULL until the BEFORE triggers have
/// fired.
pub(crate) struct ChangedColumns {
    table: Arc<TableDef>,
    schema: SchemaRef,
    /// The positions of the columns that the UPDATE assigns.
    set: Vec<usize>,
    time_context: TimeContext<'static>,
}

impl ChangedColumns {
    /// Returns the mode in which an UPDATE locks the rows that its query has found, before they get their new values.
    pub(super) fn lock_mode(&self, found: &RecordBatch) -> LockMode {
        update_lock_mode(&self.table, self.set.iter().copied(), |index, position| {
            let (old, new) = (found.column(1 + position), found.column(1 + self.table.columns.len() + index));
            // A value that does not cast fails later, when it is assigned.
            !arrow::compute::cast(new, old.data_type()).is_ok_and(|new| columns_equal(old, &new))
        })
    }

    /// Returns the positions of the columns that the UPDATE assigns.
    pub(crate) fn set(&self) -> &[usize] {
        &self.set
    }

    /// Returns the new versions of updated rows. `found` is a result batch of [`crate::dml::batches::change_queries::change_query`].
    pub(crate) fn replaced(&self, found: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let table = &self.table;
        let mut columns: Vec<ArrayRef> = found.columns()[1..=table.columns.len()].to_vec();
        let schema = found.schema();
        for (i, &position) in self.set.iter().enumerate() {
            let at = 1 + table.columns.len() + i;
            let (value, column) = (found.column(at).clone(), &table.columns[position]);
            columns[position] = quire_values::coerce(value, schema.field(at), column, &table.name, &self.time_context)?;
        }
        for position in stored_positions(table) {
            columns[position] = new_null_array(self.schema.field(position).data_type(), found.num_rows());
        }
        table_rows(&self.schema, columns)
    }
}

/// Builds a batch of table rows from columns and the table's nullable schema.
pub(crate) fn table_rows(schema: &SchemaRef, columns: Vec<ArrayRef>) -> Result<RecordBatch, SqlError> {
    RecordBatch::try_new(schema.clone(), columns).map_err(|e| SqlError::internal(e.to_string()))
}
