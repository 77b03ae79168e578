//! Writes a transaction's new rows as segments: the rows of one large statement, or the rows accumulated by many small statements.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use futures::future::try_join_all;
use quire_client::StorageClient;
use quire_kit::{cancel, task};
use quire_operators::held_rows::HeldRows;
use quire_operators::phases::{self, Phase};
use quire_operators::waiting_rows::{UNCOUNTED_BYTES_MAX, WaitingRows, split_by_bytes};
use quire_segment::{EncodeOptions, EncodedRun, EncodedSegment, Encoder, RUN_ROWS_MIN, sorted_concatenation};
use quire_table::indexes::run_forms::Forms;
use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{COMMIT_BYTES_MAX, SEGMENT_ROWS, SegmentId, SegmentMeta, TableDef, TableId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::transaction::state::Transaction;
use crate::transaction::state::log_limits::BufferLimits;

/// The most rows of one table that a commit sends in the log. From about this size, uploading a segment is cheaper.
pub(super) const LOG_ROWS_MAX: usize = 16_384;
/// The most bytes of one table's rows that a commit sends in its log entry, well below an entry's size limit. More rows are uploaded as
/// segments.
pub(super) const LOG_BYTES_MAX: usize = 4 << 20;
const _: () = assert!(3 * LOG_BYTES_MAX <= UNCOUNTED_BYTES_MAX, "a lack of memory does not turn rows for the log into a segment");
/// The most bytes of all tables' rows that a commit sends in its log entry. Keys, deleted rows and messages have the rest of the entry.
pub(super) const ALL_LOG_BYTES_MAX: usize = COMMIT_BYTES_MAX / 3;
/// The most bytes that a statement adds to a table's buffered rows once other tables have too many: 128 MiB for 2,000 partitions.
const CROWDED_BYTES_MAX: usize = 64 << 10;
/// The most tables or partitions whose segments are written at once. An upload of a small segment mostly waits for the object store.
pub(super) const UPLOADS_MAX: usize = 16;
/// The most memory that rows may take while they are buffered for a segment, whatever their number.
pub(super) const SEGMENT_BYTES_MAX: usize = 256 << 20;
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
    /// Returns how many rows and bytes a transaction may keep buffered in memory at this point.
    ///
    /// ROLLBACK TO undoes an upload that came after the savepoint. The limits before a statement are twice those before a savepoint, so
    /// that the same rows are not uploaded again for each small statement that is rolled back.
    pub(crate) fn limits(self) -> BufferLimits {
        let factor = match self {
            FlushPoint::Statement => 2,
            FlushPoint::Savepoint | FlushPoint::Commit => 1,
        };
        BufferLimits { table_rows: factor * LOG_ROWS_MAX, table_bytes: factor * LOG_BYTES_MAX, all_bytes: factor * ALL_LOG_BYTES_MAX }
    }
}

/// Whether `bytes` of a table's new rows should become a segment at once, because the running statement has buffered many rows of other
/// tables. Those cannot be flushed before it ends.
pub(crate) fn is_crowded(transaction: &Transaction, table: TableId, bytes: usize) -> bool {
    bytes > CROWDED_BYTES_MAX && transaction.buffered_bytes_beside(table) > FlushPoint::Statement.limits().all_bytes
}

/// Flushes a transaction's buffered rows of `tables` to segments.
///
/// The rows get new ids, so no statement of the transaction may be running. Their unique keys were already checked, and registered for the
/// commit's conflict check, when they were inserted.
pub(crate) async fn flush_to_segments(
    transaction: &mut Transaction,
    tables: &[Arc<TableDef>],
    client: &StorageClient,
    held_rows: &HeldRows,
) -> Result<(), SqlError> {
    let lost = || SqlError::internal("a table has lost its new rows");
    for tables in tables.chunks(UPLOADS_MAX) {
        let mut uploads = vec![];
        for table in tables {
            let write = transaction.existing_write(table.id).ok_or_else(lost)?;
            let live = write.take_batches()?;
            // Subscribers get the deleted rows of a published table in the order in which they were written, so these are not sorted.
            let unsorted = Arc::new(TableDef { clustering: vec![], ..TableDef::clone(table) });
            uploads.push(upload_rows(unsorted, write.take_retired(), client, held_rows));
            uploads.push(upload_rows(table.clone(), live, client, held_rows));
        }
        let mut uploaded = try_join_all(uploads).await?.into_iter();
        for table in tables {
            let write = transaction.existing_write(table.id).ok_or_else(lost)?;
            uploaded.next().into_iter().flatten().for_each(|dead| write.add_dead_segment(dead));
            uploaded.next().into_iter().flatten().for_each(|live| write.add_segment(live));
        }
    }
    Ok(())
}

/// Puts rows that are in memory already into the object store, as sorted segments of a size for whose copy there is memory.
pub(crate) async fn upload_rows(
    table: Arc<TableDef>,
    batches: Vec<RecordBatch>,
    client: &StorageClient,
    held_rows: &HeldRows,
) -> Result<Vec<SegmentMeta>, SqlError> {
    let mut waiting = WaitingRows::default();
    batches.into_iter().flat_map(split_by_bytes).for_each(|rows| waiting.push(rows));
    let mut memory = held_rows.write_memory();
    let mut segments = vec![];
    while !waiting.is_empty() {
        let mut bytes = waiting.bytes().min(SEGMENT_BYTES_MAX);
        while !memory.try_hold(bytes) {
            bytes /= 2;
        }
        let (segment, _) = encode(table.clone(), waiting.take(SEGMENT_ROWS, bytes), Arc::default(), Forms::default()).await?;
        segments.push(upload_encoded(segment, client).await?);
    }
    Ok(segments)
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
        let (rows, was_sorted) = sorted_concatenation(&table, batches).map_err(encode_error)?;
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
    try_join_all(threads).await?;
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
    let _uploading = phases::enter(Phase::Uploads);
    let term = client.upload(meta.table, meta.id, bytes).await.map_err(client_error)?;
    Ok(SegmentMeta { term, ..meta })
}

fn encode_error(error: impl std::fmt::Display) -> SqlError {
    SqlError::internal(format!("cannot encode a segment: {error}"))
}
