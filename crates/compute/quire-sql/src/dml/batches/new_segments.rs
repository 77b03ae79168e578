//! Writes a transaction's new rows as segments: the rows of one large statement, or the rows accumulated by many small statements.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use bytes::Bytes;
use quire_client::StorageClient;
use quire_kit::{cancel, task};
use quire_segment::{EncodeOptions, EncodedRun, EncodedSegment, Encoder, RUN_ROWS_MIN, sort_by_clustering};
use quire_table::indexes::run_forms::Forms;
use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{SEGMENT_ROWS, SegmentId, SegmentMeta, TableDef};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::transaction::state::Transaction;

/// The most rows of one table that a commit sends in the log. From about this size, uploading a segment is cheaper.
pub(super) const LOG_ROWS_MAX: usize = 16_384;
/// The most bytes of one table's rows that a commit sends in its log entry, well below an entry's size limit. More rows are uploaded as
/// segments.
pub(super) const LOG_BYTES_MAX: usize = 4 << 20;
/// The most memory that rows may take while they are buffered for a segment, whatever their number.
pub(crate) const SEGMENT_BYTES_MAX: usize = 256 << 20;
/// The most threads that encode one segment. A load is parsed by one thread, which cannot keep more encoders busy.
const ENCODING_THREADS_MAX: usize = 4;

/// The event before which a transaction's buffered rows are flushed to segments.
#[derive(Clone, Copy)]
pub(crate) enum FlushPoint {
    Statement,
    Savepoint,
    Commit,
}

impl FlushPoint {
    /// Returns how many rows and bytes of a table a transaction may keep buffered in memory at this point.
    ///
    /// ROLLBACK TO undoes an upload that came after the savepoint. The limits before a statement are twice those before a savepoint, so
    /// that the same rows are not uploaded again for each small statement that is rolled back.
    fn limits(self) -> (usize, usize) {
        match self {
            FlushPoint::Statement => (2 * LOG_ROWS_MAX, 2 * LOG_BYTES_MAX),
            FlushPoint::Savepoint | FlushPoint::Commit => (LOG_ROWS_MAX, LOG_BYTES_MAX),
        }
    }
}

/// Whether a table has so many buffered rows that [`flush_to_segments`] would flush them to segments.
pub(crate) fn has_rows_to_flush(transaction: &Transaction, before: FlushPoint) -> bool {
    transaction.tables_above(before.limits()).next().is_some()
}

/// Flushes a transaction's buffered rows to segments, for each table that has too many rows for the commit's log entry.
///
/// The rows get new ids, so no statement of the transaction may be running. Their unique keys were already checked, and registered for the
/// commit's conflict check, when they were inserted.
pub(crate) async fn flush_to_segments(transaction: &mut Transaction, before: FlushPoint, client: &StorageClient) -> Result<(), SqlError> {
    let tables: Vec<Arc<TableDef>> = transaction.tables_above(before.limits()).cloned().collect();
    for table in tables {
        let write = transaction.existing_write(table.id).ok_or_else(|| SqlError::internal("a table has lost its new rows"))?;
        let mut waiting = VecDeque::from(write.take_batches()?);
        let mut dead = VecDeque::from(write.take_retired());
        while !dead.is_empty() {
            // Subscribers get the deleted rows of a published table in the order in which they were written, so these are not sorted.
            let unsorted = Arc::new(TableDef { clustering: vec![], ..TableDef::clone(&table) });
            let rows = take_rows(&mut dead, SEGMENT_ROWS, SEGMENT_BYTES_MAX);
            write.add_dead_segment(upload(unsorted, rows, client).await?);
        }
        while !waiting.is_empty() {
            let rows = take_rows(&mut waiting, SEGMENT_ROWS, SEGMENT_BYTES_MAX);
            write.add_segment(upload(table.clone(), rows, client).await?);
        }
    }
    Ok(())
}

/// Removes batches from the front of the queue until they total `rows_max` rows, or at least `bytes_max` bytes.
pub(crate) fn take_rows(waiting: &mut VecDeque<RecordBatch>, rows_max: usize, bytes_max: usize) -> Vec<RecordBatch> {
    let (mut taken, mut rows, mut bytes) = (vec![], 0, 0);
    while rows < rows_max
        && bytes < bytes_max
        && let Some(mut batch) = waiting.pop_front()
    {
        let room = rows_max - rows;
        if batch.num_rows() > room {
            waiting.push_front(batch.slice(room, batch.num_rows() - room));
            batch = batch.slice(0, room);
        }
        rows += batch.num_rows();
        bytes += batch.get_array_memory_size();
        taken.push(batch);
    }
    taken
}

/// Sorts and encodes rows as one segment, and puts it into the object store.
pub(crate) async fn upload(table: Arc<TableDef>, batches: Vec<RecordBatch>, client: &StorageClient) -> Result<SegmentMeta, SqlError> {
    let (segment, _) = encode(table, batches, Arc::default(), Forms::default()).await?;
    upload_encoded(segment, client).await
}

/// Sorts and encodes at least one batch as a segment. Also returns the rows' values of each key, in the segment's order.
pub(crate) async fn encode(
    table: Arc<TableDef>,
    batches: Vec<RecordBatch>,
    keys: Arc<Vec<UniqueKey>>,
    forms: Forms,
) -> Result<(EncodedSegment<Vec<Bytes>>, Vec<RecordBatch>), SqlError> {
    let id = SegmentId(quire_kit::random::u64());
    let cancel = cancel::current().unwrap_or_default();
    let (encoder, keys) = task::blocking(move || -> Result<_, SqlError> {
        let (rows, was_sorted) = sort_by_clustering(&table, concatenated(&table, batches).map_err(encode_error)?).map_err(encode_error)?;
        let keys = keys.iter().map(|key| key.columns(&rows)).collect::<Result<Vec<_>, _>>()?;
        let runs = cancel.within(|| computed_runs(&table, &rows, &forms))?;
        let options = EncodeOptions { is_scattered: !was_sorted, ..EncodeOptions::default() };
        let encoder = Encoder::new(&table, rows, options).map_err(encode_error)?.with_runs(runs);
        Ok((Arc::new(encoder), keys))
    })
    .await?;
    let mut threads = vec![];
    for _ in 0..std::thread::available_parallelism().map_or(1, usize::from).min(ENCODING_THREADS_MAX) {
        let encoder = encoder.clone();
        threads.push(task::blocking(move || encoder.encode_columns().map_err(encode_error)));
    }
    futures::future::try_join_all(threads).await?;
    Ok((task::blocking(move || encoder.finish_in_parts(id).map_err(encode_error)).await?, keys))
}

/// Builds a segment's index data for the indexes that need SQL expressions, which the segment encoder cannot evaluate.
fn computed_runs(table: &TableDef, rows: &RecordBatch, forms: &Forms) -> Result<Vec<EncodedRun>, SqlError> {
    let mut runs: Vec<EncodedRun> = vec![];
    for form in forms.iter().filter(|form| form.id.is_computed() && rows.num_rows() as u64 >= RUN_ROWS_MIN) {
        if runs.iter().all(|run| run.id != form.id) {
            let places = form.reads.iter().filter_map(|id| table.columns.iter().position(|column| column.id == *id));
            let mut run = form.builder();
            form.add(&mut run, &places.map(|at| rows.column(at).clone()).collect::<Vec<_>>(), 0..rows.num_rows() as u32)?;
            runs.push(run.finish(form.id));
        }
    }
    Ok(runs)
}

/// Puts a segment into the object store.
pub(crate) async fn upload_encoded(segment: EncodedSegment<Vec<Bytes>>, client: &StorageClient) -> Result<SegmentMeta, SqlError> {
    let EncodedSegment { bytes, meta } = segment;
    let term = client.upload(meta.table, meta.id, bytes).await.map_err(client_error)?;
    Ok(SegmentMeta { term, ..meta })
}

/// Concatenates batches. Frees the parts of each column as soon as they are copied, so that the rows are never in memory twice.
fn concatenated(table: &TableDef, batches: Vec<RecordBatch>) -> Result<RecordBatch, ArrowError> {
    let options = RecordBatchOptions::new().with_row_count(Some(batches.iter().map(RecordBatch::num_rows).sum()));
    let parts: Vec<Vec<ArrayRef>> =
        (0..table.columns.len()).map(|at| batches.iter().map(|rows| rows.column(at).clone()).collect()).collect();
    drop(batches);
    let columns = parts.into_iter().map(|parts| concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()));
    RecordBatch::try_new_with_options(table.arrow_schema(), columns.collect::<Result<_, _>>()?, &options)
}

fn encode_error(error: impl std::fmt::Display) -> SqlError {
    SqlError::internal(format!("cannot encode a segment: {error}"))
}
