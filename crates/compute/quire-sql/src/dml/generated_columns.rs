//! Computes the columns that are GENERATED ALWAYS AS (…) STORED.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use quire_operators::errors::datafusion_error;
use quire_types::{ColumnDef, Generated, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::lower::definitions::compile_generated;
use crate::planner::statement_context::StatementContext;

/// The compiled expressions of a table's GENERATED ALWAYS AS (…) STORED columns.
pub(crate) struct StoredColumns {
    table: String,
    /// The schema of the rows over which the generation expressions are evaluated.
    schema: SchemaRef,
    columns: Vec<(usize, ColumnDef, Arc<dyn PhysicalExpr>)>,
    time_context: TimeContext<'static>,
}

impl StoredColumns {
    /// Computes the generated columns of rows, overwriting their previous values.
    pub(crate) fn fill(&self, rows: RecordBatch) -> Result<RecordBatch, SqlError> {
        if self.columns.is_empty() {
            return Ok(rows);
        }
        let mut columns: Vec<ArrayRef> = rows.columns().to_vec();
        for (position, column, expr) in &self.columns {
            let field = expr.return_field(&self.schema).map_err(datafusion_error)?;
            let array = expr.evaluate(&rows).and_then(|v| v.into_array(rows.num_rows())).map_err(datafusion_error)?;
            columns[*position] = quire_values::coerce(array, &field, column, &self.table, &self.time_context)?;
        }
        RecordBatch::try_new(self.schema.clone(), columns).map_err(|e| SqlError::internal(e.to_string()))
    }
}

/// Returns the SQL expression of a column that is GENERATED ALWAYS AS (…) STORED.
pub(crate) fn stored_expression(column: &ColumnDef) -> Option<&str> {
    match &column.generated {
        Some(Generated::Stored(sql)) => Some(sql),
        _ => None,
    }
}

/// Returns the positions of a table's stored generated columns.
pub(crate) fn stored_positions(table: &TableDef) -> impl Iterator<Item = usize> {
    table.columns.iter().enumerate().filter(|(_, column)| stored_expression(column).is_some()).map(|(position, _)| position)
}

/// Compiles the expressions of a table's stored generated columns.
pub(crate) fn stored_columns(cx: &StatementContext, table: &TableDef) -> Result<StoredColumns, SqlError> {
    let mut columns = vec![];
    if stored_positions(table).next().is_none() {
        return Ok(StoredColumns {
            table: String::new(),
            schema: Arc::new(Schema::empty()),
            columns,
            time_context: TimeContext::unknown(),
        });
    }
    for (position, column) in table.columns.iter().enumerate() {
        let Some(sql) = stored_expression(column) else { continue };
        columns.push((position, column.clone(), compile_generated(&cx.context.state_ref().read(), &cx.cell, table, column, sql)?));
    }
    Ok(StoredColumns {
        table: table.name.clone(),
        schema: table.arrow_schema_nullable(),
        columns,
        time_context: cx.statement_time_context(),
    })
}
