//! A running COPY FROM: writes its rows, and decodes them from the client's data for STDIN.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use quire_copy::{CopyDecoder, CopyError};
use quire_error::sqlstate;
use quire_node::progress::{Progress, ProgressCounts};
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::functions_beside_writer::complete_beside_writer;
use crate::dml::batches::insert_batches::insert_batches;
use crate::dml::batches::new_rows::{NewRows, wanted_rows};
use crate::dml::batches::row_sink::{RowSink, finish_rows};
use crate::dml::batches::staged_rows::StagedRows;
use crate::dml::column_defaults::complete_rows_in_transaction;
use crate::dml::copy_defaults::{GivenRows, with_defaults};
use crate::dml::generated_columns::stored_columns;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The state of a running COPY FROM STDIN. Dropping it discards all of its rows.
pub struct CopyIn {
    /// Whether the COPY data is in a binary format.
    pub binary: bool,
    /// The number of columns in each row that the client sends.
    pub columns: usize,
    /// The table positions of the columns that the client sends.
    targets: Vec<usize>,
    decoder: CopyDecoder,
    pub(crate) writer: CopyWriter,
    /// The implicit transaction of the COPY; `None` inside a transaction block, whose transaction stays with the session.
    pub(crate) own: Option<Box<Transaction>>,
}

/// Completes, filters and writes the rows of a COPY FROM, wherever they come from.
pub(crate) struct CopyWriter {
    pub(super) table: Arc<TableDef>,
    pub(super) taken: TakenRows,
    /// The WHERE condition of the COPY. Only rows for which it is true are inserted.
    pub(super) wanted: Option<Arc<dyn PhysicalExpr>>,
    pub(crate) progress: Arc<Progress>,
}

/// The destination of the rows that COPY FROM decodes.
pub(crate) enum TakenRows {
    /// The rows are written to the table as they arrive.
    Written(Box<RowSink>),
    /// The rows are buffered until the end of the COPY, because the table has triggers.
    Held(Vec<RecordBatch>),
    /// The rows are buffered without their defaults, because a function of the table reads the table. Each run of rows has the table
    /// positions of its columns.
    Staged(VecDeque<(Vec<usize>, RecordBatch)>),
}

impl CopyIn {
    pub(crate) fn new(targets: Vec<usize>, binary: bool, decoder: CopyDecoder, writer: CopyWriter) -> CopyIn {
        CopyIn { binary, columns: targets.len(), targets, decoder, writer, own: None }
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
        let decoded = self.decoder.push(data);
        self.report(session, decoded)?;
        self.writer.count_read(data.len() as u64, self.decoder.buffered_rows() - before);
        if self.decoder.has_batch() {
            let batch = self.decoder.take_and_reserve();
            self.write(session, batch, transaction).await?;
        }
        Ok(())
    }

    /// Decodes and writes the remaining rows after the client has sent all data.
    pub(crate) async fn write_rest(&mut self, session: &mut StatementContext, transaction: &mut Transaction) -> Result<(), SqlError> {
        let decoded = self.decoder.finish();
        self.report(session, decoded)?;
        while let Some(batch) = self.decoder.next_of_file().map_err(|e| self.error(e))? {
            quire_kit::cancel::check()?;
            self.writer.count_read(0, batch.num_rows());
            self.write(session, batch, transaction).await?;
        }
        let batch = self.decoder.take();
        self.write(session, batch, transaction).await
    }

    /// Passes on the decoder's notices about skipped rows, and then its error.
    fn report(&mut self, session: &mut StatementContext, decoded: Result<(), CopyError>) -> Result<(), SqlError> {
        self.decoder.take_notices().into_iter().for_each(|notice| session.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, notice));
        decoded.map_err(|e| self.error(e))
    }

    /// Writes the batch that was last taken from the decoder.
    async fn write(&mut self, session: &mut StatementContext, batch: RecordBatch, transaction: &mut Transaction) -> Result<(), SqlError> {
        let asking = self.decoder.take_defaults();
        self.writer.write(session, self.targets.clone(), batch, &asking, transaction).await
    }

    fn error(&self, error: CopyError) -> SqlError {
        SqlError::from(error).on_table(&self.writer.table)
    }
}

impl CopyWriter {
    /// Adds what has been read to the progress. With WHERE, rows are counted later, after filtering.
    pub(crate) fn count_read(&self, bytes: u64, rows: usize) {
        self.progress.add(ProgressCounts { bytes, rows: if self.wanted.is_none() { rows as u64 } else { 0 }, rows_excluded: 0 });
    }

    /// Writes rows with the table's columns `targets`. `asking` has the row and the column of each field that asks for its default.
    pub(crate) async fn write(
        &mut self,
        session: &mut StatementContext,
        targets: Vec<usize>,
        batch: RecordBatch,
        asking: &[(usize, usize)],
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let given = GivenRows { targets, batch };
        let runs = match asking.is_empty() {
            true => vec![given],
            false => Box::pin(with_defaults(session, &self.table, given, asking, transaction)).await?,
        };
        for run in runs {
            self.write_run(session, run, transaction).await?;
        }
        Ok(())
    }

    async fn write_run(&mut self, session: &mut StatementContext, run: GivenRows, transaction: &mut Transaction) -> Result<(), SqlError> {
        let GivenRows { targets, batch } = run;
        let straight = targets.len() == self.table.columns.len() && targets.iter().enumerate().all(|(i, t)| i == *t);
        let rows = match &mut self.taken {
            TakenRows::Staged(runs) => {
                runs.push_back((targets, session.engine.held_rows.count(batch)?));
                return Ok(());
            }
            _ if straight => batch,
            TakenRows::Written(_) => complete_beside_writer(session, &self.table, &targets, &batch, transaction).await?,
            TakenRows::Held(_) => complete_rows_in_transaction(session, &self.table, &targets, &batch, transaction).await?,
        };
        let given = rows.num_rows() as u64;
        let rows = wanted_rows(session, &self.table, self.wanted.as_ref(), rows)?;
        if self.wanted.is_some() {
            let taken = rows.num_rows() as u64;
            self.progress.add(ProgressCounts { bytes: 0, rows: taken, rows_excluded: given - taken });
        }
        if rows.num_rows() == 0 {
            return Ok(());
        }
        match &mut self.taken {
            TakenRows::Held(held) => session.engine.held_rows.push(held, rows)?,
            TakenRows::Written(sink) => {
                let rows = stored_columns(session, &self.table)?.fill(rows)?;
                sink.push(session, rows, transaction).await?;
            }
            TakenRows::Staged(_) => unreachable!("staged rows are buffered without their defaults"),
        }
        Ok(())
    }

    /// Finishes the COPY and returns its row count. Rows that were buffered are inserted now.
    pub(crate) async fn finish(self, cx: &mut WriteContext, transaction: &mut Transaction) -> Result<u64, SqlError> {
        let CopyWriter { table, taken, wanted, progress: _shown } = self;
        let rows = match taken {
            TakenRows::Written(sink) => return finish_rows(cx, *sink, transaction).await,
            TakenRows::Held(rows) => NewRows::Complete(rows),
            TakenRows::Staged(runs) => {
                let runs = runs.into_iter().map(|(targets, batch)| (targets, StagedRows::of_batches(vec![batch]))).collect();
                NewRows::Staged { table: table.clone(), runs, wanted }
            }
        };
        let written = insert_batches(cx, &table, rows, "COPY FROM", None, transaction).await?;
        Ok(written.iter().map(|rows| rows.num_rows() as u64).sum())
    }
}
