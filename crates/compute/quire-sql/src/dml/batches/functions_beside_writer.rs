//! Defaults and checks that call volatile user-defined functions while a writer has the table open.
//!
//! Such a function runs in the statement's transaction, so it may change rows. It must not change the open table: the writer started from a
//! copy of the transaction's writes to that table, and would overwrite the change.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream;
use quire_functions::functions::sql_error;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::table_writer::TableWriter;
use crate::dml::column_defaults::complete_rows_in_transaction;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Fills in column defaults like [`complete_rows_in_transaction`], while a statement is still writing to the table. Fails if a default's
/// function changes the table.
pub(crate) async fn complete_beside_writer(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    targets: &[usize],
    batch: &RecordBatch,
    transaction: &mut Transaction,
) -> Result<RecordBatch, SqlError> {
    let before = write_marks(table, transaction);
    let rows = complete_rows_in_transaction(cx, table, targets, batch, transaction).await?;
    if before == write_marks(table, transaction) { Ok(rows) } else { Err(changes_open_table("default", table)) }
}

/// Checks the next rows of a table writer inside the transaction, if a constraint calls a volatile user-defined function. Otherwise the
/// writer checks the rows itself.
pub(super) async fn check_beside_writer(
    cx: &mut StatementContext,
    writer: &mut TableWriter,
    rows: &RecordBatch,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    if !writer.target().checks.are_volatile || rows.num_rows() == 0 {
        return Ok(());
    }
    let (target, rows) = (writer.target().clone(), rows.clone());
    let (table, schema, served) = (target.table.clone(), rows.schema(), cx.cell.calls.serve());
    let whole = transaction.catalog().ancestors(&table).pop().filter(|_| table.is_partition()).unwrap_or(table);
    let before = write_marks(&whole, transaction);
    let checked = stream::once(async move { target.check(&rows).map(|()| rows).map_err(sql_error) });
    Box::pin(cx.with_functions(served, Box::pin(RecordBatchStreamAdapter::new(schema, checked)), transaction)).await.map(drop)?;
    writer.has_checked_next = true;
    if before == write_marks(&whole, transaction) { Ok(()) } else { Err(changes_open_table("check", &whole)) }
}

/// Returns markers that change whenever the transaction writes to a table or to one of its partitions.
fn write_marks(table: &Arc<TableDef>, transaction: &Transaction) -> Vec<(u64, usize, usize, u64, bool)> {
    let parts = if table.is_partitioned() { transaction.catalog().with_rows(table) } else { vec![table.clone()] };
    parts.iter().map(|part| transaction.write_mark(part.id)).collect()
}

fn changes_open_table(what: &str, table: &TableDef) -> SqlError {
    SqlError::unsupported(format!("a {what} of table \"{}\" whose function changes that table", table.name))
}
