//! The batch writer of a table: checks new rows, and either buffers them for the commit or writes them as segments.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array, AsArray, BooleanArray, BooleanBufferBuilder};
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use quire_client::StorageClient;
use quire_error::sqlstate;
use quire_kit::task;
use quire_operators::errors::{datafusion_error, scan_error};
use quire_operators::held_rows::HeldRows;
use quire_operators::phases;
use quire_operators::waiting_rows::{WaitingRows, WriteMemory, split_by_bytes};
use quire_table::access::TableAccess;
use quire_table::indexes::run_forms::Forms;
use quire_table::indexes::stored_keys::KeyRows;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_table::page_reader::PageColumns;
use quire_table::permits::Permit;
use quire_table::read_set::TableReadSet;
use quire_types::{Actions, ConstraintDef, LockMode, Lsn, RowId, SEGMENT_ROWS, SegmentMeta, TableDef, TableView, bytes_of_rows};
use quire_values::TimeContext;
use roaring::{RoaringBitmap, RoaringTreemap};
use tokio::sync::oneshot;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::dml::batches::new_segments::{LOG_BYTES_MAX, LOG_ROWS_MAX, SEGMENT_BYTES_MAX, encode, upload_encoded};
use crate::dml::batches::partition_rows::PartitionConstraint;
use crate::dml::constraints::key_effects::KeyEffects;
use crate::dml::rules::row_values::{
    CHECK_ORDER, ValueConstraint, check_partition_constraints, check_violated, failing_row, null_violated, violates_check,
};
use crate::dml::rules::unique_key::{duplicate_after_read, sets_key};
use crate::lower::domain_checks::DomainChecks;
use crate::transaction::footprint::regions_of_batch;
use crate::transaction::locks::key_locks::{KEY_LOCKS_MAX, KeyValues};
use crate::transaction::pending_write::{PendingWrite, UNCOUNTED_WRITE_BYTES_MAX};
use crate::transaction::scope::Scope;

/// The most bytes of new rows that a statement buffers for the commit once its transaction has buffered more than
/// [`UNCOUNTED_WRITE_BYTES_MAX`]. A larger statement uploads its rows as segments.
pub(crate) const PILED_STATEMENT_BYTES_MAX: usize = 256 << 10;
/// The most rows in a batch that stays in memory until the commit. A key check visits each batch.
const BATCH_ROWS_MAX: usize = 1 << 20;
const BATCH_BYTES_MAX: usize = 16 << 20;
/// The memory per key of the hash set that finds duplicates, in addition to the key's own bytes.
const KEY_OVERHEAD_BYTES: usize = 64;
/// The fewest ascending row ids for which building a bitmap is faster than inserting them one by one.
const BITMAP_IDS_MIN: usize = 64;

/// A CHECK constraint, ready to evaluate over the table's schema.
pub(crate) struct Check {
    pub(crate) name: String,
    pub(crate) expr: Arc<dyn PhysicalExpr>,
}

/// The compiled constraints that each row of a table must satisfy.
pub(crate) struct Checks {
    pub(crate) constraints: Vec<Check>,
    /// The checks of domain-typed columns, with the columns' positions.
    pub(crate) domains: Vec<(usize, DomainChecks)>,
    /// The partition constraints of the table, if it is a partition.
    pub(crate) places: Vec<PartitionConstraint>,
    /// Whether a constraint or a domain calls a volatile user-defined function.
    pub(crate) are_volatile: bool,
}

/// The table that a writer writes to, with its constraints, its snapshot and the handles for storage.
pub(crate) struct WriteTarget {
    pub(crate) table: Arc<TableDef>,
    pub(crate) checks: Checks,
    /// The table's unique keys.
    pub(crate) keys: Arc<Vec<UniqueKey>>,
    /// The table's indexes for which new segments get index data.
    pub(crate) forms: Forms,
    /// The table's committed rows at the statement's snapshot.
    pub(crate) committed: Arc<TableView>,
    /// The statement's snapshot and the transaction's locks.
    pub(crate) scope: Scope,
    pub(crate) client: StorageClient,
    pub(crate) source: Arc<PageColumns>,
    pub(crate) held_rows: Arc<HeldRows>,
    /// The recorder of the transaction's reads of the table, if the commit has to check them for conflicts with other transactions.
    pub(crate) reads: Option<TableReadSet>,
    /// The table with its marked columns, if the write needs a footprint.
    pub(crate) marks: Option<Arc<TableAccess>>,
    /// The time zone and styles in which errors show values.
    pub(crate) time_context: TimeContext<'static>,
}

impl WriteTarget {
    /// Checks rows against NOT NULL, CHECK and domain constraints. Fails with 23502 or 23514.
    pub(crate) fn check(&self, rows: &RecordBatch) -> Result<(), SqlError> {
        CHECK_ORDER.into_iter().try_for_each(|kind| match kind {
            ValueConstraint::NotNull => check_not_null(self, rows),
            ValueConstraint::Domain => self.checks.domains.iter().try_for_each(|(position, domain)| domain.check(rows.column(*position))),
            ValueConstraint::Check => check_constraints(self, rows),
        })
    }
}

/// Checks a statement's rows batch by batch, and buffers them or writes them as segments.
pub(crate) struct TableWriter {
    target: Arc<WriteTarget>,
    keys: Arc<Vec<UniqueKey>>,
    schema: SchemaRef,
    /// The transaction's pending writes to the table, to which this statement adds.
    write: PendingWrite,
    waiting: WaitingRows,
    /// The memory of the waiting rows and of the segments in flight; `None` if the caller reserves it for several writers together.
    memory: Option<WriteMemory>,
    /// At most two segments, the older first: one segment is uploaded while the next is encoded.
    in_flight: VecDeque<SegmentInFlight>,
    /// Receives the unique key values of the newest segment's rows once the segment is encoded, as one batch for each unique key.
    encoded_keys: Option<oneshot::Receiver<Vec<RecordBatch>>>,
    rows: u64,
    /// The ids of the rows that the statement deletes, including the old versions of updated rows.
    gone: RoaringTreemap,
    /// The number of deleted or updated rows whose old versions are in the footprint.
    gone_noted: u64,
    /// Whether the statement leaves each unique key's columns unchanged, in which case the key needs no check.
    unchanged: Vec<bool>,
    /// Whether a row has received a new value of each unique key. Only such keys are locked for insertion.
    has_new_values: Vec<bool>,
    /// The keys collected for foreign key and exclusion checks.
    pub(crate) effects: KeyEffects,
    /// The unique key checks that are postponed until all deleted rows are known; `None` if keys are checked immediately. Each has the
    /// key's index, its values, whether they are sorted, and the number of earlier segments.
    deferred: Option<Vec<(usize, RecordBatch, bool, usize)>>,
    /// The new rows' values of each deferred unique key; `None` for a key that this writer checks.
    unchecked: Vec<Option<Vec<RecordBatch>>>,
    /// Whether the next batch of rows has already passed [`WriteTarget::check`].
    pub(crate) has_checked_next: bool,
}

/// A segment that is being encoded or uploaded.
struct SegmentInFlight {
    task: task::JoinHandle<Result<SegmentMeta, SqlError>>,
    /// The size of the segment's rows.
    bytes: usize,
}

impl SegmentInFlight {
    fn held_bytes(&self) -> usize {
        if self.task.is_finished() { 0 } else { self.bytes }
    }
}

/// The result of a finished table writer: the pending writes, the row count, and the checks that remain.
pub(crate) struct FinishedWrite {
    /// The transaction's pending writes to the table, including this statement's.
    pub(crate) write: PendingWrite,
    /// The number of rows that the statement has added to the table.
    pub(crate) rows: u64,
    /// The keys that foreign keys and exclusion constraints still have to check.
    pub(crate) effects: KeyEffects,
    /// The name of each deferred unique key, with the new rows' values to check at the end of the transaction.
    pub(crate) waiting: Vec<(String, Vec<RecordBatch>)>,
}

impl TableWriter {
    pub(crate) fn new(target: Arc<WriteTarget>, write: PendingWrite) -> TableWriter {
        TableWriter {
            unchanged: vec![false; target.keys.len()],
            has_new_values: vec![false; target.keys.len()],
            unchecked: vec![None; target.keys.len()],
            keys: target.keys.clone(),
            schema: target.table.arrow_schema(),
            gone: RoaringTreemap::new(),
            gone_noted: 0,
            effects: KeyEffects::default(),
            deferred: None,
            memory: Some(target.held_rows.write_memory()),
            target,
            write,
            waiting: WaitingRows::default(),
            in_flight: VecDeque::new(),
            encoded_keys: None,
            rows: 0,
            has_checked_next: false,
        }
    }

    /// Configures the writer for an UPDATE of the columns at the positions `set`, so that the old rows' keys do not count as duplicates.
    pub(crate) fn replacing(mut self, set: &[usize]) -> TableWriter {
        self.unchanged = self.keys.iter().map(|key| !sets_key(&key.positions, set)).collect();
        self.deferred = Some(vec![]);
        if !set.is_empty() {
            self.effects.setting(set);
        }
        self
    }

    /// Configures the table writer to check unique keys only when it finishes, for a statement that both inserts and deletes rows.
    pub(crate) fn deferring(mut self) -> TableWriter {
        self.deferred = Some(vec![]);
        self
    }

    /// Leaves it to the caller to reserve the writer's memory, and to call [`TableWriter::write_waiting`] when there is none.
    pub(super) fn sharing_memory(mut self) -> TableWriter {
        self.memory = None;
        self
    }

    /// Marks rows as deleted, by the row ids from a scan in this transaction. Returns how many were not already deleted by any part of the
    /// statement.
    pub(crate) fn delete(&mut self, ids: impl IntoIterator<Item = u64>) -> u64 {
        ids.into_iter().filter(|id| !self.write.own.deleted.contains(RowId(*id)) && self.gone.insert(*id)).count() as u64
    }

    /// Marks rows as deleted like [`TableWriter::delete`], and returns for each whether it was not deleted already.
    pub(super) fn delete_each(&mut self, ids: &[u64]) -> BooleanArray {
        let mut are_new = BooleanBufferBuilder::new(ids.len());
        for ascending in ids.chunk_by(|id, next| id < next && (id >> 32) == (next >> 32)) {
            if ascending.len() >= BITMAP_IDS_MIN && self.delete_together(ascending) {
                are_new.append_n(ascending.len(), true);
            } else {
                ascending.iter().for_each(|id| are_new.append(self.delete([*id]) == 1));
            }
        }
        BooleanArray::new(are_new.finish(), None)
    }

    /// Marks ascending ids with equal upper halves as deleted. Returns false, and marks none, if one of them may be deleted already.
    fn delete_together(&mut self, ids: &[u64]) -> bool {
        if self.write.own.deleted.any_in(RowId(ids[0])..=RowId(ids[ids.len() - 1])) {
            return false;
        }
        let lower_halves = RoaringBitmap::from_sorted_iter(ids.iter().map(|id| *id as u32)).expect("the ids ascend");
        let new = RoaringTreemap::from_bitmaps([((ids[0] >> 32) as u32, lower_halves)]);
        let are_new = new.is_disjoint(&self.gone);
        if are_new {
            self.gone |= &new;
        }
        are_new
    }

    /// Returns how many rows the statement deletes or updates.
    pub(crate) fn removed(&self) -> u64 {
        self.gone.len()
    }

    /// Undoes the deletion of rows that the statement had marked as deleted.
    pub(crate) fn keep(&mut self, ids: impl IntoIterator<Item = u64>) {
        ids.into_iter().for_each(|id| {
            self.gone.remove(id);
        });
    }

    /// Checks and adds rows in the table's schema. May wait while an earlier segment is being written.
    pub(crate) async fn push(&mut self, rows: RecordBatch) -> Result<(), SqlError> {
        self.push_as(Actions::INSERT, rows).await
    }

    /// Adds rows like [`TableWriter::push`], as the result of `action`.
    pub(crate) async fn push_as(&mut self, action: Actions, rows: RecordBatch) -> Result<(), SqlError> {
        self.note(action, &rows);
        self.has_new_values.fill(true);
        self.add_to_footprint(None, Some(&rows))?;
        self.add(rows).await
    }

    /// Adds the new versions of the rows `before`, like [`TableWriter::push`]. Unique keys whose values stay the same are not locked.
    pub(crate) async fn push_updated(&mut self, before: &RecordBatch, rows: RecordBatch) -> Result<(), SqlError> {
        for (key, has_new_values) in self.keys.iter().zip(&mut self.has_new_values) {
            *has_new_values |= key.positions.iter().any(|position| !columns_equal(before.column(*position), rows.column(*position)));
        }
        self.note(Actions::UPDATE, &rows);
        self.add_to_footprint(Some(before), Some(&rows))?;
        self.add(rows).await
    }

    /// Records the old values of rows that `action` has marked as deleted, unless they are passed to [`TableWriter::push_updated`].
    pub(crate) fn note_deleted(&mut self, action: Actions, before: &RecordBatch) -> Result<(), SqlError> {
        self.note(action, before);
        self.add_to_footprint(Some(before), None)
    }

    fn note(&mut self, action: Actions, rows: &RecordBatch) {
        if rows.num_rows() > 0 {
            self.write.note(action);
        }
    }

    fn add_to_footprint(&mut self, old: Option<&RecordBatch>, new: Option<&RecordBatch>) -> Result<(), SqlError> {
        self.gone_noted += old.map_or(0, RecordBatch::num_rows) as u64;
        match &self.target.marks {
            Some(table) => self.write.footprint.add(regions_of_batch(table, old, new)?),
            None => self.write.footprint.give_up(),
        }
        Ok(())
    }

    async fn add(&mut self, rows: RecordBatch) -> Result<(), SqlError> {
        if rows.num_rows() == 0 {
            return Ok(());
        }
        if !std::mem::take(&mut self.has_checked_next) {
            self.target.check(&rows)?;
        }
        check_partition_constraints(&self.target.table, &self.target.checks.places, &rows, &|| self.target.time_context.clone())?;
        let rows = RecordBatch::try_new(self.schema.clone(), rows.columns().to_vec());
        let rows = rows.map_err(|e| SqlError::internal(e.to_string()))?;
        let rows = if self.is_temporary() { self.target.held_rows.count(rows)? } else { rows };
        self.effects.added(&rows)?;
        self.rows += rows.num_rows() as u64;
        if self.is_temporary() {
            self.waiting.push(rows);
            return self.target.held_rows.check_temporary(self.write.batch_bytes + self.waiting.bytes());
        }
        for rows in split_by_bytes(rows) {
            let bytes = bytes_of_rows(&rows);
            if !self.reserve_memory(bytes) {
                Box::pin(self.make_room(bytes)).await?;
            }
            self.waiting.push_compact(&rows).map_err(arrow_error)?;
            while self.waiting.row_count() >= SEGMENT_ROWS || self.waiting.bytes() >= SEGMENT_BYTES_MAX {
                self.write_segment().await?;
            }
        }
        Ok(())
    }

    /// Reserves what the writer needs once `more_bytes` of rows are added. Returns false if the memory is denied.
    ///
    /// A segment takes twice its rows' size while it is sorted or encoded, and the rows of the next one arrive meanwhile.
    fn reserve_memory(&mut self, more_bytes: usize) -> bool {
        let waiting = self.waiting.bytes() + more_bytes;
        let encoded = self.in_flight.back().map_or(0, SegmentInFlight::held_bytes);
        let uploaded: usize = self.in_flight.iter().rev().skip(1).map(SegmentInFlight::held_bytes).sum();
        self.memory.as_mut().is_none_or(|memory| memory.try_hold(waiting + 2 * waiting.max(encoded) + uploaded))
    }

    /// Frees memory for `more_bytes` of rows: waits for the segments in flight, and then begins a smaller segment than usual.
    async fn make_room(&mut self, more_bytes: usize) -> Result<(), SqlError> {
        self.await_segments().await?;
        if !self.reserve_memory(more_bytes) && self.waiting.bytes() > LOG_BYTES_MAX {
            self.write_waiting().await?;
            // The rows are added even if this is denied: they are in memory already, and the next rows wait for the segment.
            self.reserve_memory(more_bytes);
        }
        Ok(())
    }

    /// Returns the writer's table with its constraints.
    pub(crate) fn target(&self) -> &Arc<WriteTarget> {
        &self.target
    }

    /// Returns the size of the rows that wait for a segment or for the commit. Those of a temporary table wait for neither.
    pub(crate) fn waiting_bytes(&self) -> usize {
        if self.is_temporary() { 0 } else { self.waiting.bytes() }
    }

    /// Returns the size of the rows that are being encoded or uploaded.
    pub(super) fn in_flight_bytes(&self) -> usize {
        self.in_flight.iter().map(SegmentInFlight::held_bytes).sum()
    }

    /// Starts writing the buffered rows as segments, unless the table is temporary.
    pub(crate) async fn write_waiting(&mut self) -> Result<(), SqlError> {
        while self.waiting_bytes() > 0 {
            self.write_segment().await?;
        }
        Ok(())
    }

    /// Waits until the segments in flight are uploaded, and checks their keys.
    pub(super) async fn await_segments(&mut self) -> Result<(), SqlError> {
        self.settle().await?;
        self.await_uploads(0).await
    }

    /// Replaces the keys that the writer has listed for the commit by a claim of the whole table.
    pub(super) fn claim_whole_table(&mut self) {
        self.write.claim_whole_table();
    }

    /// Sets the collector of keys for foreign key and exclusion checks.
    pub(crate) fn with_effects(mut self, effects: KeyEffects) -> TableWriter {
        self.effects = effects;
        self
    }

    /// Makes the writer collect, instead of check, the unique keys for which `deferred` returns true.
    pub(crate) fn leaving(mut self, deferred: impl Fn(&ConstraintDef) -> bool) -> TableWriter {
        let table = &self.target.table;
        self.unchecked = self.keys.iter().map(|key| deferred(&table.constraints[key.ordinal as usize]).then(Vec::new)).collect();
        self
    }

    /// Uploads or buffers the remaining rows, checks their unique keys, and returns the pending writes.
    pub(crate) async fn finish(mut self) -> Result<FinishedWrite, SqlError> {
        let has_piled_up = self.write.batch_bytes > UNCOUNTED_WRITE_BYTES_MAX;
        let bytes_max = if has_piled_up { PILED_STATEMENT_BYTES_MAX } else { LOG_BYTES_MAX };
        let small = self.is_temporary()
            || self.waiting.row_count() <= LOG_ROWS_MAX && self.waiting.iter().map(bytes_of_rows).sum::<usize>() <= bytes_max;
        let held_rows = (self.is_temporary() || has_piled_up).then(|| self.target.held_rows.clone());
        while !self.waiting.is_empty() && !small {
            self.write_segment().await?;
        }
        self.await_segments().await?;
        if self.gone_noted != self.gone.len() {
            self.write.footprint.give_up();
        }
        self.write.delete(&self.gone)?;
        for (i, keys, sorted, segments) in self.deferred.take().unwrap_or_default() {
            self.check_and_claim(i, &keys, sorted, segments).await?;
        }
        if !self.waiting.is_empty() {
            self.check_waiting_keys().await?;
        }
        while !self.waiting.is_empty() {
            let batches = self.waiting.take(BATCH_ROWS_MAX, BATCH_BYTES_MAX);
            let rows = concat_batches(&self.schema, &batches).map_err(arrow_error)?;
            drop(batches);
            self.write.push(rows, held_rows.as_ref())?;
        }
        let waiting = std::mem::take(&mut self.unchecked).into_iter().zip(self.keys.iter());
        let waiting = waiting.filter_map(|(keys, key)| Some((key.name.clone(), keys.filter(|keys| !keys.is_empty())?)));
        Ok(FinishedWrite {
            waiting: waiting.collect(),
            write: std::mem::take(&mut self.write),
            rows: self.rows,
            effects: std::mem::take(&mut self.effects),
        })
    }

    /// Checks the unique keys of the new rows that stay in memory, and registers the keys for the commit's conflict check.
    async fn check_waiting_keys(&mut self) -> Result<(), SqlError> {
        self.lock_waiting_keys().await?;
        for i in (0..self.keys.len()).filter(|&i| !self.unchanged[i]).collect::<Vec<_>>() {
            let parts = self.waiting.iter().map(|rows| self.keys[i].columns(rows)).collect::<Result<Vec<_>, _>>()?;
            let Some(schema) = parts.first().map(RecordBatch::schema) else { continue };
            let key_bytes: usize = parts.iter().map(bytes_of_rows).sum();
            let _hash_set = self.target.held_rows.reserve(2 * key_bytes + KEY_OVERHEAD_BYTES * self.waiting.row_count())?;
            let keys = concat_batches(&schema, &parts).map_err(arrow_error)?;
            if let Some(unchecked) = &mut self.unchecked[i] {
                unchecked.push(keys);
                continue;
            }
            self.check_and_claim(i, &keys, false, self.write.own.segments.len()).await?;
        }
        Ok(())
    }

    /// Locks the buffered rows' values of the unique keys that are checked now, in one request. The keys of rows in segments are not
    /// locked.
    async fn lock_waiting_keys(&self) -> Result<(), SqlError> {
        let (table, scope) = (self.target.table.id, &self.target.scope);
        let is_locked = |i: usize| !self.unchanged[i] && self.has_new_values[i] && self.unchecked[i].is_none();
        let keys = || self.keys.iter().enumerate().filter(|(i, _)| is_locked(*i)).map(|(_, key)| key);
        if !scope.locks_keys(table, keys().count() * self.waiting.row_count(), KEY_LOCKS_MAX) {
            return Ok(());
        }
        let mut wanted = vec![];
        for key in keys() {
            for rows in self.waiting.iter() {
                wanted.push(KeyValues { key, values: key.columns(rows)?, modes: &[LockMode::Insert] });
            }
        }
        scope.lock_values(&self.target.table, &wanted, KEY_LOCKS_MAX, &self.target.source).await.map(drop)
    }

    /// Starts encoding and uploading the oldest buffered rows as a segment, after the previous segment is encoded.
    async fn write_segment(&mut self) -> Result<(), SqlError> {
        self.settle().await?;
        let waiting_bytes = self.waiting.bytes();
        let taken = self.waiting.take(SEGMENT_ROWS, SEGMENT_BYTES_MAX);
        let (target, keys) = (self.target.clone(), self.keys.clone());
        let (sender, receiver) = oneshot::channel();
        self.encoded_keys = Some(receiver);
        let write = Box::pin(async move {
            let (segment, keys) = encode(target.table.clone(), taken, keys, target.forms.clone()).await?;
            sender.send(keys).map_err(|_| SqlError::cancelled())?;
            upload_encoded(segment, &target.client).await
        });
        let task = task::spawn("segment write", phases::carried(write));
        self.in_flight.push_back(SegmentInFlight { task, bytes: waiting_bytes.saturating_sub(self.waiting.bytes()) });
        // The caller may process buffered input for a second without yielding, and no other worker steals the task that this worker spawned
        // last. Yielding lets both run in parallel, and loads then take three quarters of the time.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Waits for the oldest uploads and adds their segments to the pending writes, until only `left` uploads are in flight.
    async fn await_uploads(&mut self, left: usize) -> Result<(), SqlError> {
        while self.in_flight.len() > left
            && let Some(upload) = self.in_flight.pop_front()
        {
            let segment = upload.task.await.map_err(|e| SqlError::internal(format!("writing a segment failed: {e}")))??;
            self.write.add_segment(segment);
        }
        Ok(())
    }

    /// Waits until the newest segment, if any, is encoded and all earlier segments are uploaded, then checks the newest segment's keys.
    async fn settle(&mut self) -> Result<(), SqlError> {
        let Some(encoded_keys) = self.encoded_keys.take() else { return Ok(()) };
        let Ok(encoded_keys) = encoded_keys.await else {
            // The segment's task has the error.
            self.await_uploads(0).await?;
            return Err(SqlError::internal("a segment was written without its keys"));
        };
        self.await_uploads(1).await?;
        for (i, keys) in encoded_keys.iter().enumerate() {
            let sorted = self.keys[i].form.is_none()
                && self
                    .target
                    .table
                    .clustering
                    .iter()
                    .map(Some)
                    .eq(self.keys[i].positions.iter().map(|&p| self.target.table.columns.get(p).map(|c| &c.id)));
            if self.unchanged[i] {
                continue;
            }
            if let Some(unchecked) = &mut self.unchecked[i] {
                unchecked.push(self.effects.memory.count(keys.clone()));
                continue;
            }
            let segments = self.write.own.segments.len();
            match &mut self.deferred {
                Some(deferred) => deferred.push((i, self.effects.memory.count(keys.clone()), sorted, segments)),
                None => self.check_and_claim(i, keys, sorted, segments).await?,
            }
        }
        Ok(())
    }

    /// Checks that new unique keys differ from each other, from the transaction's own rows (in memory and in its first `segments`
    /// segments), and from the newest committed rows. The commit fails if another transaction has taken one of the keys since that check.
    async fn check_and_claim(&mut self, index: usize, keys: &RecordBatch, sorted: bool, segments: usize) -> Result<(), SqlError> {
        let target = self.target.clone();
        let (view, seen) = (target.scope.newest_view([target.table.id])?, target.scope.view.lsn);
        let committed = match view.lsn == seen {
            true => target.committed.clone(),
            false => target.source.rows(&view, Permit::for_constraint(&target.table)).await.map_err(scan_error)?,
        };
        let checked = self.find_duplicate((index, keys), sorted, segments, (&committed, view.lsn)).await;
        if let (Err(_), Some(reads)) = (&checked, &target.reads) {
            if reads.has_read() && self.find_duplicate((index, keys), sorted, segments, (&target.committed, seen)).await.is_ok() {
                return Err(duplicate_after_read(&target.table));
            }
            // The transaction may continue from a savepoint, and now knows that a row has the key.
            reads.note_everything();
        }
        checked?;
        if self.is_temporary() { Ok(()) } else { self.write.claim_keys(&self.keys[index], keys, view.lsn) }
    }

    async fn find_duplicate(
        &self,
        (index, keys): (usize, &RecordBatch),
        sorted: bool,
        segments: usize,
        (committed, lsn): (&Arc<TableView>, Lsn),
    ) -> Result<(), SqlError> {
        let (key, table, time_context) = (&self.keys[index], &self.target.table, &self.target.time_context);
        if let Some(row) = key.duplicate_within(keys, sorted)? {
            return Err(key.violation(table, key.describe(table, keys, row, time_context)));
        }
        let mut rows = KeyRows { table: table.clone(), committed: committed.clone(), own: self.write.own.clone(), lsn };
        rows.own.segments.truncate(segments);
        let found = key.first_present(keys, &rows, &self.target.source).await?;
        found.map_or(Ok(()), |row| Err(key.violation(table, key.describe(table, keys, row, time_context))))
    }

    /// Whether the table is temporary: its rows stay in memory, and no other session writes to it.
    fn is_temporary(&self) -> bool {
        self.target.table.schema == TEMP_SCHEMA
    }
}

/// Whether two columns have the same values.
pub(crate) fn columns_equal(one: &arrow::array::ArrayRef, other: &arrow::array::ArrayRef) -> bool {
    Arc::ptr_eq(one, other) || one == other
}

impl Drop for TableWriter {
    fn drop(&mut self) {
        for segment in &self.in_flight {
            segment.task.abort();
        }
    }
}

/// Fails with 23502 if a row has a null in a NOT NULL column.
fn check_not_null(target: &WriteTarget, rows: &RecordBatch) -> Result<(), SqlError> {
    let table = &target.table;
    for (column, array) in table.columns.iter().zip(rows.columns()) {
        if column.refuses_null() && array.null_count() > 0 {
            let row = (0..array.len()).find(|&i| array.is_null(i)).unwrap_or_default();
            return Err(null_violated(table, column, failing_row(table, rows, row, &target.time_context)));
        }
    }
    Ok(())
}

/// Fails with 23514 if a row violates a CHECK constraint.
fn check_constraints(target: &WriteTarget, rows: &RecordBatch) -> Result<(), SqlError> {
    for check in &target.checks.constraints {
        let result = check.expr.evaluate(rows).and_then(|v| v.into_array(rows.num_rows())).map_err(datafusion_error)?;
        let Some(result) = result.as_boolean_opt() else {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("argument of CHECK must be type boolean: constraint \"{}\"", check.name),
            ));
        };
        if let Some(row) = result.iter().position(violates_check) {
            let table = &target.table;
            return Err(check_violated(table, &check.name, failing_row(table, rows, row, &target.time_context)));
        }
    }
    Ok(())
}
