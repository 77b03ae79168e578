//! The rows that an INSERT or a COPY is about to write.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::AsArray;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::collect_columns;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::staged_rows::StagedRows;
use crate::dml::column_defaults::complete_rows_in_transaction;
use crate::dml::generated_columns::{stored_columns, stored_positions};
use crate::dml::own_queries::evaluate;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// New rows with all columns of their table. Generated columns are computed later, after the BEFORE triggers.
pub(crate) enum NewRows {
    Complete(Vec<RecordBatch>),
    /// Rows whose functions read the table. Each row gets its values and defaults after the row before it has been written.
    Staged {
        table: Arc<TableDef>,
        /// The runs of rows, each with the table positions of its columns.
        runs: VecDeque<(Vec<usize>, StagedRows)>,
        /// The WHERE condition of a COPY.
        wanted: Option<Arc<dyn PhysicalExpr>>,
    },
}

impl NewRows {
    pub(crate) fn is_staged(&self) -> bool {
        matches!(self, NewRows::Staged { .. })
    }

    /// Returns the rows that are known before any row is written.
    pub(crate) fn at_hand(&self) -> &[RecordBatch] {
        match self {
            NewRows::Complete(batches) => batches,
            NewRows::Staged { .. } => &[],
        }
    }

    /// Takes the next rows that may be written together.
    pub(crate) async fn next(
        &mut self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
    ) -> Result<Option<Vec<RecordBatch>>, SqlError> {
        let (table, runs, wanted) = match self {
            NewRows::Complete(batches) => return Ok((!batches.is_empty()).then(|| std::mem::take(batches))),
            NewRows::Staged { table, runs, wanted } => (table, runs, wanted),
        };
        while let Some((targets, rows)) = runs.front_mut() {
            let Some(given) = Box::pin(rows.next(cx, transaction)).await? else {
                runs.pop_front();
                continue;
            };
            let row = Box::pin(complete_rows_in_transaction(cx, table, targets, &given, transaction)).await?;
            return Ok(Some(vec![wanted_rows(cx, table, wanted.as_ref(), row)?]));
        }
        Ok(None)
    }
}

/// Returns the new rows of a table that pass the WHERE condition of a COPY.
pub(crate) fn wanted_rows(
    cx: &StatementContext,
    table: &TableDef,
    condition: Option<&Arc<dyn PhysicalExpr>>,
    rows: RecordBatch,
) -> Result<RecordBatch, SqlError> {
    let Some(condition) = condition else { return Ok(rows) };
    let reads_generated = collect_columns(condition).iter().any(|read| stored_positions(table).any(|position| position == read.index()));
    let tested = if reads_generated { stored_columns(cx, table)?.fill(rows.clone())? } else { rows.clone() };
    filter_record_batch(&rows, evaluate(condition.as_ref(), &tested)?.1.as_boolean()).map_err(arrow_error)
}
