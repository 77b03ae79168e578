//! A sink that writes new rows to the table that a statement names, or routes them to its partitions.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_operators::waiting_rows::{WriteMemory, split_by_bytes};
use quire_types::{TableDef, TableId};

use crate::SqlError;
use crate::dml::batches::functions_beside_writer::check_beside_writer;
use crate::dml::batches::new_segments::{ALL_LOG_BYTES_MAX, UPLOADS_MAX};
use crate::dml::batches::partition_rows::route_to_partitions;
use crate::dml::batches::table_writer::TableWriter;
use crate::dml::batches::writer_setup::open_writer;
use crate::dml::statement_end::finish_write;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;
use crate::transaction::state::log_limits::ALL_KEYS_MAX;

/// The most memory that buffered rows of all partitions may take, even if the pool has more. Above it, the largest buffers are flushed.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// The partitions that are flushed together have at most the buffered bytes divided by this number, which bounds their copies.
const FLUSHED_ONE_IN: usize = 8;

/// Accepts a statement's new rows batch by batch, and writes them to a table or its partitions.
pub(crate) struct RowSink {
    table: Arc<TableDef>,
    what: String,
    writers: Vec<(Arc<TableDef>, TableWriter)>,
    /// The position of each partition's writer in `writers`.
    places: HashMap<TableId, usize>,
    /// The memory of all partitions' writers. The writer of a table without partitions reserves its own.
    memory: WriteMemory,
    /// The number of rows that were routed to partitions.
    routed_rows: usize,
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
        if self.begun.is_none() {
            let (_, writer) = self.writers.first_mut().ok_or_else(|| SqlError::internal("a table has no writer"))?;
            check_beside_writer(session, writer, &rows, transaction).await?;
            return writer.push(rows).await;
        }
        for rows in split_by_bytes(rows) {
            Box::pin(self.route_rows(session, rows, transaction)).await?;
            Box::pin(self.make_room()).await?;
        }
        Ok(())
    }

    async fn route_rows(
        &mut self,
        session: &mut StatementContext,
        rows: RecordBatch,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let begun = self.begun.as_mut().ok_or_else(|| SqlError::internal("a table has no partitions"))?;
        let catalog = begun.catalog().clone();
        self.routed_rows += rows.num_rows();
        for spread in route_to_partitions(session, &self.table, &rows, &catalog)? {
            let place = *self.places.entry(spread.table.id).or_insert(self.writers.len());
            if place == self.writers.len() {
                let writer = open_writer(session, &spread.table, &self.what, begun).await?;
                self.writers.push((spread.table.clone(), writer.sharing_memory()));
            }
            let writer = &mut self.writers[place].1;
            check_beside_writer(session, writer, &spread.rows, transaction).await?;
            writer.push(spread.rows).await?;
        }
        Ok(())
    }

    /// Writes the largest partitions until there is memory for the rows that wait, and for the copies that the next flush will make.
    async fn make_room(&mut self) -> Result<(), SqlError> {
        loop {
            let waiting = self.waiting_bytes();
            let in_flight: usize = self.writers.iter().map(|(_, writer)| writer.in_flight_bytes()).sum();
            let needed = waiting + 2 * in_flight + self.flushed_bytes_max();
            if self.memory.try_hold(needed) && waiting <= WAITING_BYTES_MAX {
                return Ok(());
            }
            self.await_segments().await?;
            if in_flight == 0 {
                self.write_largest().await?;
            }
        }
    }

    fn waiting_bytes(&self) -> usize {
        self.writers.iter().map(|(_, writer)| writer.waiting_bytes()).sum()
    }

    /// Returns how many bytes [`RowSink::write_largest`] takes at most: enough for the largest partition.
    fn flushed_bytes_max(&self) -> usize {
        self.writers.iter().map(|(_, writer)| writer.waiting_bytes()).fold(self.waiting_bytes() / FLUSHED_ONE_IN, usize::max)
    }

    /// Starts writing the segments of the partitions that have the most waiting rows.
    async fn write_largest(&mut self) -> Result<(), SqlError> {
        let mut room = self.flushed_bytes_max();
        let mut writers: Vec<&mut TableWriter> = self.writers.iter_mut().map(|(_, writer)| writer).collect();
        writers.sort_by_cached_key(|writer| Reverse(writer.waiting_bytes()));
        writers.truncate(UPLOADS_MAX);
        for writer in writers {
            let Some(left) = room.checked_sub(writer.waiting_bytes()) else { break };
            room = left;
            writer.write_waiting().await?;
        }
        Ok(())
    }

    async fn await_segments(&mut self) -> Result<(), SqlError> {
        for (_, writer) in &mut self.writers {
            writer.await_segments().await?;
            // The commit could not list the keys of so many rows, so they need not take memory until then.
            if self.routed_rows > ALL_KEYS_MAX {
                writer.claim_whole_table();
            }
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
    let memory = cx.engine.held_rows.write_memory();
    Ok(RowSink { table: table.clone(), what: what.to_string(), writers, places: HashMap::new(), memory, routed_rows: 0, begun })
}

/// Finishes the table writers of a bulk insert and adds their rows to the transaction. Returns the number of rows.
pub(crate) async fn finish_rows(cx: &mut WriteContext, mut sink: RowSink, transaction: &mut Transaction) -> Result<u64, SqlError> {
    while sink.begun.is_some() && sink.waiting_bytes() > ALL_LOG_BYTES_MAX {
        Box::pin(sink.await_segments()).await?;
        Box::pin(sink.write_largest()).await?;
    }
    let mut rows = 0;
    for (table, writer) in sink.writers {
        rows += finish_write(cx, &table, writer, &sink.what, transaction).await?;
    }
    Ok(rows)
}
