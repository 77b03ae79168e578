//! A prepared UPDATE or INSERT of one row that no constraint or trigger has to look at: the row goes straight into the transaction.
//!
//! A [`TableWriter`](crate::dml::table_writer::TableWriter) takes longer to set up than such a row takes to write. Whatever is unusual, an
//! error included, is left to the writer: the functions here then answer false, and have not changed the transaction.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::record_batch::RecordBatch;
use quire_types::{Catalog, ColumnDef, ColumnId, ConstraintDef, ConstraintKind, Generated, TableDef, bytes_of_rows};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::dml::table_writer::{PILED_BYTES_MAX, PILED_STATEMENT_BYTES_MAX};
use crate::dml::triggers::has_triggers;
use crate::planner::statement_context::StatementContext;
use crate::table::permits::Purpose;
use crate::table::unique_key::arrow_error;
use crate::transaction::state::Transaction;

/// Whether new values in these columns of a table are subject to nothing but their types and NOT NULL.
pub(super) fn are_unconstrained(table: &TableDef, written: &[usize]) -> bool {
    let is_untouched = |columns: &[ColumnId]| !written.iter().any(|position| columns.contains(&table.columns[*position].id));
    let allows = |constraint: &ConstraintDef| match &constraint.kind {
        ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) | ConstraintKind::ForeignKey { columns, .. } => {
            is_untouched(columns)
        }
        ConstraintKind::Index { columns, unique, form } => {
            form.is_none() && !constraint.is_constraint() && (!unique || is_untouched(columns))
        }
        ConstraintKind::Check(_) => false,
    };
    let is_plain = |column: &ColumnDef| {
        let is_of_user = column.domain.is_some() || column.ty.element().unwrap_or(column.ty).of_user().is_some();
        !is_of_user && !matches!(column.generated, Some(Generated::Stored(_)))
    };
    table.schema != TEMP_SCHEMA && table.constraints.iter().all(allows) && table.columns.iter().all(is_plain)
}

/// Whether a table has no bounds and no triggers. A table can get both and keep its version, so each run of a statement asks.
pub(super) fn takes_any_row(table: &Arc<TableDef>, catalog: &Catalog) -> bool {
    !table.is_partition() && !has_triggers(table, catalog)
}

impl StatementContext {
    /// 42501 or 25006 unless the statement may write to the table.
    pub(super) fn check_direct(&self, what: &str, table: &Arc<TableDef>, transaction: &Transaction) -> Result<(), SqlError> {
        self.cell.permits.table(table, Purpose::Write, transaction.catalog())?;
        transaction.check_writable(what)
    }

    /// Writes a row, in the place of the locked row with the id `replaced` if there is one.
    pub(super) fn write_directly(
        &self,
        what: &str,
        table: &TableDef,
        (replaced, columns): (Option<u64>, Vec<ArrayRef>),
        transaction: &mut Transaction,
    ) -> Result<bool, SqlError> {
        if table.columns.iter().zip(&columns).any(|(column, values)| !column.nullable && values.null_count() > 0) {
            return Ok(false);
        }
        let row = RecordBatch::try_new(table.arrow_schema(), columns).map_err(arrow_error)?;
        let has_piled_up = transaction.written_to(table.id).is_some_and(|write| write.batch_bytes > PILED_BYTES_MAX);
        if has_piled_up || bytes_of_rows(&row) > PILED_STATEMENT_BYTES_MAX {
            return Ok(false);
        }
        let write = transaction.write(what, table.id, table.version)?;
        if let Some(id) = replaced {
            write.delete(&RoaringTreemap::from([id]), None)?;
        }
        write.push(row, None)?;
        self.engine.source.usage.written(table.id, 1, u64::from(replaced.is_some()));
        Ok(true)
    }
}
