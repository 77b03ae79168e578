//! A sink that writes new rows to the table that a statement names, or routes them to its partitions.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::functions_beside_writer::check_beside_writer;
use crate::dml::batches::partition_rows::route_to_partitions;
use crate::dml::batches::table_writer::TableWriter;
use crate::dml::batches::writer_setup::open_writer;
use crate::dml::statement_end::finish_write;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The most memory that buffered rows of all partitions may take. Above it, the partition with the largest buffer is flushed.
const WAITING_BYTES_MAX: usize = 256 << 20;

/// Accepts a statement's new rows batch by batch, and writes them to a table or its partitions.
pub(crate) struct RowSink {
    table: Arc<TableDef>,
    what: String,
    writers: Vec<(Arc<TableDef>, TableWriter)>,
    /// The copy of the transaction from which the partitions' writers start; `None` if the table is not partitioned.
    begun: Option<Box<Transaction>>,
}

impl RowSink {
    /// Adds rows in the table's schema. May wait while earlier rows are being written.
    pub(crate) async fn push(
        &mut self,
        session: &mut StatementContext,
        rows: RecordBatch,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let Some(begun) = &mut self.begun else {
            let (_, writer) = self.writers.first_mut().ok_or_else(|| SqlError::internal("a table has no writer"))?;
            check_beside_writer(session, writer, &rows, transaction).await?;
            return writer.push(rows).await;
        };
        let catalog = begun.catalog().clone();
        for spread in route_to_partitions(session, &self.table, &rows, &catalog)? {
            let known = self.writers.iter().position(|(table, _)| table.id == spread.table.id);
            let place = match known {
                Some(place) => place,
                None => {
                    let writer = open_writer(session, &spread.table, &self.what, begun).await?;
                    self.writers.push((spread.table.clone(), writer));
                    self.writers.len() - 1
                }
            };
            let writer = &mut self.writers[place].1;
            check_beside_writer(session, writer, &spread.rows, transaction).await?;
            writer.push(spread.rows).await?;
        }
        let waiting = |(_, writer): &(_, TableWriter)| writer.waiting_bytes();
        if self.writers.iter().map(waiting).sum::<usize>() > WAITING_BYTES_MAX
            && let Some((_, writer)) = self.writers.iter_mut().max_by_key(|(_, writer)| writer.waiting_bytes())
        {
            writer.write_waiting().await?;
        }
        Ok(())
    }
}

/// Creates a sink for the rows that a statement inserts into a table.
pub(crate) async fn row_sink(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    what: &str,
    transaction: &mut Transaction,
) -> Result<RowSink, SqlError> {
    let (mut writers, mut begun) = (vec![], None);
    match table.is_partitioned() {
        true => {
            transaction.check_writable(what)?;
            begun = Some(Box::new(transaction.clone()));
        }
        false => writers.push((table.clone(), open_writer(cx, table, what, transaction).await?)),
    }
    Ok(RowSink { table: table.clone(), what: what.to_string(), writers, begun })
}

/// Finishes the table writers of a bulk insert and adds their rows to the transaction. Returns the number of rows.
pub(crate) async fn finish_rows(cx: &mut WriteContext, sink: RowSink, transaction: &mut Transaction) -> Result<u64, SqlError> {
    let mut rows = 0;
    for (table, writer) in sink.writers {
        rows += finish_write(cx, &table, writer, &sink.what, transaction).await?;
    }
    Ok(rows)
}
