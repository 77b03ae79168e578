//! COPY FROM STDIN under way: what the client sends becomes rows.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use quire_copy::{CopyDecoder, CopyError};
use quire_node::progress::{Done, Progress, Work};
use quire_table::execution::errors::datafusion_error;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::functions_beside_writer::complete_beside_writer;
use crate::dml::batches::insert_batches::insert_batches;
use crate::dml::batches::row_sink::{RowSink, finish_rows};
use crate::dml::column_defaults::complete_in;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Rows decoded before they are checked and handed to the writer: large enough to amortize, small enough to stay in the core's cache.
const BATCH_ROWS: usize = 16_384;
/// The size of such a batch in bytes, for wide rows.
const BATCH_BYTES: usize = 8 << 20;

/// COPY FROM STDIN under way. Dropping it abandons the rows; nothing of them stays.
pub struct CopyIn {
    /// True for the binary format.
    pub binary: bool,
    /// Columns expected.
    pub columns: usize,
    pub(crate) table: Arc<TableDef>,
    /// Table positions of the columns sent.
    targets: Vec<usize>,
    decoder: CopyDecoder,
    pub(crate) taken: TakenRows,
    /// WHERE: only rows for which it is true are taken.
    pub(crate) wanted: Option<Arc<dyn PhysicalExpr>>,
    /// The transaction that the COPY is the whole of; `None` inside a block, whose transaction stays with the session.
    pub(crate) own: Option<Box<Transaction>>,
    pub(crate) progress: Arc<Progress>,
}

/// Where rows go as they come.
pub(crate) enum TakenRows {
    /// Into the table.
    Written(Box<RowSink>),
    /// They wait for triggers to see them.
    Held(Vec<RecordBatch>),
}

impl CopyIn {
    pub(crate) fn new(table: Arc<TableDef>, targets: Vec<usize>, binary: bool, decoder: CopyDecoder, taken: TakenRows) -> CopyIn {
        let progress = Progress::new(Work::CopyFrom, Some(table.id), 0);
        CopyIn { binary, columns: targets.len(), table, targets, decoder, taken, wanted: None, own: None, progress }
    }

    pub(crate) fn owning(mut self, transaction: Transaction) -> CopyIn {
        self.own = Some(Box::new(transaction));
        self
    }

    pub(crate) async fn take(
        &mut self,
        session: &mut StatementContext,
        data: &[u8],
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let before = self.decoder.buffered_rows();
        self.decoder.push(data).map_err(|e| self.error(e))?;
        // Whether WHERE takes a row is known later.
        let rows = if self.wanted.is_none() { self.decoder.buffered_rows() - before } else { 0 };
        self.progress.add(Done { bytes: data.len() as u64, rows: rows as u64, rows_excluded: 0 });
        if self.decoder.buffered_rows() >= BATCH_ROWS || self.decoder.buffered_bytes() >= BATCH_BYTES {
            let batch = self.decoder.take_and_reserve();
            self.write(session, batch, transaction).await?;
        }
        Ok(())
    }

    /// The data has ended: writes the rows that are left.
    pub(crate) async fn write_rest(&mut self, session: &mut StatementContext, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.decoder.finish().map_err(|e| self.error(e))?;
        while let Some(batch) = self.decoder.next_of_file().map_err(|e| self.error(e))? {
            quire_kit::cancel::check()?;
            self.progress.add(Done { bytes: 0, rows: if self.wanted.is_none() { batch.num_rows() as u64 } else { 0 }, rows_excluded: 0 });
            self.write(session, batch, transaction).await?;
        }
        let batch = self.decoder.take();
        self.write(session, batch, transaction).await
    }

    async fn write(&mut self, session: &mut StatementContext, batch: RecordBatch, transaction: &mut Transaction) -> Result<(), SqlError> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let straight = self.targets.len() == self.table.columns.len() && self.targets.iter().enumerate().all(|(i, t)| i == *t);
        let rows = match &self.taken {
            _ if straight => batch,
            TakenRows::Written(_) => complete_beside_writer(session, &self.table, &self.targets, &batch, transaction).await?,
            TakenRows::Held(_) => complete_in(session, &self.table, &self.targets, &batch, transaction).await?,
        };
        let rows = match &self.wanted {
            Some(condition) => {
                let truth = condition.evaluate(&rows).and_then(|value| value.into_array(rows.num_rows())).map_err(datafusion_error)?;
                let taken = truth.as_boolean().true_count() as u64;
                self.progress.add(Done { bytes: 0, rows: taken, rows_excluded: rows.num_rows() as u64 - taken });
                filter_record_batch(&rows, truth.as_boolean()).map_err(|error| SqlError::internal(error.to_string()))?
            }
            None => rows,
        };
        if rows.num_rows() == 0 {
            return Ok(());
        }
        match &mut self.taken {
            TakenRows::Held(held) => session.engine.held_rows.push(held, rows)?,
            TakenRows::Written(sink) => sink.push(session, rows, transaction).await?,
        }
        Ok(())
    }

    fn error(&self, error: CopyError) -> SqlError {
        SqlError::from(error).on_table(&self.table)
    }
}

/// Writes what has come. With triggers the rows are there, and nothing of them is written yet.
pub(crate) async fn end_copy(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    taken: TakenRows,
    transaction: &mut Transaction,
) -> Result<u64, SqlError> {
    match taken {
        TakenRows::Held(rows) => {
            let written = insert_batches(cx, table, rows, "COPY FROM", None, transaction).await?;
            Ok(written.iter().map(|rows| rows.num_rows() as u64).sum())
        }
        TakenRows::Written(sink) => finish_rows(cx, *sink, transaction).await,
    }
}
