//! What a transaction does to one table, until the commit.

use std::sync::Arc;

use arrow::array::{BooleanArray, BooleanBufferBuilder};
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use imbl::Vector;
use quire_scan::{OWN_BATCH_ROWS, OWN_SEGMENT_ROWS, OwnRows};
use quire_types::{KeyAssert, RowId, RowIds, RowSet, SegmentMeta, TableId, TableWrite, bytes_of_rows, compact};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::execution::held_rows::HeldRows;
use crate::table::unique_key::{UniqueKey, arrow_error};
use crate::transaction::pinned_ids::{IdPin, PinnedIds, PinnedRow};

/// Keys that a commit names one by one; more, and it claims the whole table (`all_keys`). 64 Ki hashes are 1 MiB of log.
pub(crate) const KEYS_MAX: usize = 65_536;

/// Rows of the transaction's own that are put together as they come: a segment's worth stays apart.
const JOINED_ROWS_MAX: usize = 16_384;
/// The bytes of a joined batch: joining copies the rows, and a long constant once for each of them.
const JOINED_BYTES_MAX: usize = 4 << 20;

/// What the transaction does to one table.
#[derive(Clone, Default)]
pub(crate) struct PendingWrite {
    pub(crate) version: u64,
    pub(crate) truncate: bool,
    pub(crate) batches: Vec<RecordBatch>,
    /// The bytes of the rows in `batches`, as they were written.
    pub(crate) batch_bytes: usize,
    /// See [`OwnRows`].
    pub(crate) used_up: u64,
    /// Uploaded segments; row ids from [`OWN_SEGMENT_ROWS`] on.
    pub(crate) segments: Vec<Arc<SegmentMeta>>,
    /// Deleted rows: committed ones, and rows of `segments`.
    pub(crate) deleted: RowSet,
    pub(crate) keys: Vector<KeyAssert>,
    pub(crate) all_keys: bool,
    /// Keys of the table that foreign keys of rows elsewhere point at.
    pub(crate) key_reads: Vector<KeyAssert>,
    pub(crate) all_key_reads: bool,
    /// Every row was looked at, for a new constraint.
    pub(crate) unwritten: bool,
    /// Ids of rows in `batches` that statements under way still use.
    pub(crate) pinned: PinnedIds,
}

impl PendingWrite {
    pub(super) fn own_rows(&self) -> OwnRows {
        OwnRows {
            truncated: self.truncate,
            batches: self.batches.clone(),
            used_up: self.used_up,
            segments: self.segments.clone(),
            deleted: self.deleted.clone(),
        }
    }

    /// Keeps the ids that the rows have now usable for [`PendingWrite::current_id`].
    pub(crate) fn pin_ids(&mut self, pin: &IdPin) {
        let rows = self.batch_rows() as u64;
        self.pinned.add(pin, OWN_BATCH_ROWS + self.used_up, rows);
    }

    /// False after a TRUNCATE, which forgets all pins.
    pub(crate) fn is_pinned_by(&self, pin: &IdPin) -> bool {
        self.pinned.has(pin)
    }

    /// The id that a row has now, by a pinned id or a current one; `None` when the transaction has deleted or replaced the row.
    pub(crate) fn current_id(&self, id: u64) -> Option<u64> {
        match self.pinned.find(id) {
            Some(PinnedRow::At(position)) => Some(OWN_BATCH_ROWS + self.used_up + position),
            Some(PinnedRow::Deleted) => None,
            None => (!self.deleted.contains(RowId(id))).then_some(id),
        }
    }

    /// True when it changes nothing.
    pub(crate) fn is_empty(&self) -> bool {
        let claims = self.unwritten || self.all_key_reads || !self.key_reads.is_empty();
        !self.truncate && !claims && self.batches.is_empty() && self.segments.is_empty() && self.deleted.is_empty()
    }

    /// Rows with these keys are new, or such rows go: nobody else may have a say in them until the commit.
    pub(crate) fn claim_keys(&mut self, key: &UniqueKey, keys: &RecordBatch) -> Result<(), SqlError> {
        if self.all_keys || self.keys.len() + keys.num_rows() > KEYS_MAX {
            self.all_keys = true;
            self.keys.clear();
        } else {
            self.keys.extend(key.asserts(keys)?);
        }
        Ok(())
    }

    /// New rows could be excluded by whatever others write beside them: nobody else may add any until the commit.
    pub(crate) fn claim_constraint(&mut self, constraint: u32) {
        if !self.all_keys {
            self.keys.push_back(KeyAssert { constraint, hash: 0 });
        }
    }

    /// Foreign keys of rows elsewhere point at these keys, which must stay until the commit.
    pub(crate) fn read_keys(&mut self, key: &UniqueKey, wanted: &RecordBatch) -> Result<(), SqlError> {
        if self.all_key_reads || self.key_reads.len() + wanted.num_rows() > KEYS_MAX {
            self.all_key_reads = true;
            self.key_reads.clear();
        } else {
            self.key_reads.extend(key.asserts(wanted)?);
        }
        Ok(())
    }

    /// Rows of its segments.
    pub(crate) fn segment_rows(&self) -> u64 {
        self.segments.iter().map(|s| s.rows).sum()
    }

    /// Adds an uploaded segment, whose rows get the next ids.
    pub(crate) fn add_segment(&mut self, meta: SegmentMeta) {
        let first = RowId(OWN_SEGMENT_ROWS + self.segment_rows());
        let last = RowId(first.0 + meta.rows.saturating_sub(1));
        self.segments.push(Arc::new(SegmentMeta { row_ids: RowIds::Base(first), row_id_min: first, row_id_max: last, ..meta }));
    }

    /// Takes away the rows that are in no segment. Their ids are not used again.
    pub(crate) fn take_batches(&mut self) -> Vec<RecordBatch> {
        self.used_up += self.batch_rows() as u64;
        self.batch_bytes = 0;
        std::mem::take(&mut self.batches)
    }

    /// Takes note of deleted rows, by the ids that a scan of the transaction's scope gave. `held_rows` counts the batches that are copied.
    pub(crate) fn delete(&mut self, rows: &RoaringTreemap, held_rows: Option<&Arc<HeldRows>>) -> Result<(), SqlError> {
        let own = rows.iter().rev().take_while(|id| *id >= OWN_BATCH_ROWS);
        let own: Option<Vec<u64>> = own.map(|id| (id - OWN_BATCH_ROWS).checked_sub(self.used_up)).collect();
        let own = own.ok_or_else(|| SqlError::internal("a row has moved that a statement was to change"))?;
        self.deleted.extend(rows.iter().take_while(|id| *id < OWN_BATCH_ROWS).map(RowId));
        if own.is_empty() {
            return Ok(());
        }
        let gone: RoaringTreemap = own.into_iter().rev().collect();
        self.pinned.delete(&gone);
        // A statement that deletes its rows one by one would copy a large batch for each of them.
        let slice_rows_max = if gone.len() == 1 && !self.pinned.is_empty() { JOINED_ROWS_MAX } else { usize::MAX };
        let (mut first, mut gone) = (0, gone.iter().peekable());
        for batch in std::mem::take(&mut self.batches).into_iter().flat_map(|batch| slices(batch, slice_rows_max)) {
            let positions = first..first + batch.num_rows() as u64;
            first = positions.end;
            if gone.peek().is_none_or(|position| !positions.contains(position)) {
                self.batches.push(batch);
                continue;
            }
            let mut live = BooleanBufferBuilder::new(batch.num_rows());
            live.append_n(batch.num_rows(), true);
            while let Some(position) = gone.next_if(|position| positions.contains(position)) {
                live.set_bit((position - positions.start) as usize, false);
            }
            let live = BooleanArray::new(live.finish(), None);
            let left = filter_record_batch(&batch, &live).map_err(arrow_error)?;
            self.batch_bytes = self.batch_bytes.saturating_sub(bytes_of_rows(&batch) - bytes_of_rows(&left));
            if left.num_rows() > 0 {
                self.batches.push(counted(left, held_rows)?);
            }
        }
        self.used_up += first;
        Ok(())
    }

    /// Takes rows, in the table's schema. Small batches become one, so that a transaction of many small statements has few.
    /// `held_rows` counts the new batch.
    pub(crate) fn push(&mut self, rows: RecordBatch, held_rows: Option<&Arc<HeldRows>>) -> Result<(), SqlError> {
        self.batch_bytes += bytes_of_rows(&rows);
        let mut last = rows;
        while let Some(before) = self.batches.pop_if(|before| {
            let are_few = before.num_rows() <= 2 * last.num_rows() && before.num_rows() + last.num_rows() <= JOINED_ROWS_MAX;
            are_few && before.schema() == last.schema() && bytes_of_rows(before) + bytes_of_rows(&last) <= JOINED_BYTES_MAX
        }) {
            let joined = arrow::compute::concat_batches(&last.schema(), [&before, &last]).and_then(|batch| compact(&batch));
            last = joined.map_err(arrow_error)?;
        }
        self.batches.push(counted(last, held_rows)?);
        Ok(())
    }

    /// Counts the batches of a temporary table that has got new columns. 53200 when they no longer fit.
    pub(crate) fn count_again(&mut self, held_rows: &Arc<HeldRows>) -> Result<(), SqlError> {
        self.batches = std::mem::take(&mut self.batches).into_iter().map(|rows| held_rows.count(rows)).collect::<Result<_, _>>()?;
        self.batch_bytes = self.batches.iter().map(bytes_of_rows).sum();
        held_rows.check_temporary(self.batch_bytes)
    }

    /// Rows that would travel in the log.
    pub(crate) fn batch_rows(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }

    pub(super) fn into_write(mut self, table: TableId) -> Result<TableWrite, SqlError> {
        self.all_keys |= self.keys.len() > KEYS_MAX;
        if self.all_keys {
            self.keys.clear();
        }
        self.all_key_reads |= self.key_reads.len() > KEYS_MAX;
        if self.all_key_reads {
            self.key_reads.clear();
        }
        let row_count = self.batch_rows() as u64;
        let sorted = |keys: Vector<KeyAssert>| {
            let mut keys: Vec<KeyAssert> = keys.into_iter().collect();
            keys.sort_unstable();
            keys.dedup();
            keys
        };
        let (keys, key_reads) = (sorted(std::mem::take(&mut self.keys)), sorted(std::mem::take(&mut self.key_reads)));
        Ok(TableWrite {
            table,
            version: self.version,
            truncate: self.truncate,
            row_count,
            rows: encode(&self.batches).map_err(|e| SqlError::internal(format!("cannot encode rows: {e}")))?,
            segments: self.segments.iter().map(|s| s.as_ref().clone()).collect(),
            deletes: self.deleted.iter().take_while(|id| id.0 < OWN_SEGMENT_ROWS).collect(),
            segment_deletes: self.deleted.iter_from(RowId(OWN_SEGMENT_ROWS)).map(|id| id.0 - OWN_SEGMENT_ROWS).collect(),
            keys,
            all_keys: self.all_keys,
            key_reads,
            all_key_reads: self.all_key_reads,
            unwritten: self.unwritten,
        })
    }
}

/// A batch in slices of so many rows.
pub(crate) fn slices(batch: RecordBatch, rows: usize) -> impl Iterator<Item = RecordBatch> {
    let all = batch.num_rows();
    (0..all).step_by(rows).map(move |first| if rows >= all { batch.clone() } else { batch.slice(first, rows.min(all - first)) })
}

fn counted(rows: RecordBatch, held_rows: Option<&Arc<HeldRows>>) -> Result<RecordBatch, SqlError> {
    match held_rows {
        Some(held_rows) => held_rows.count(rows),
        None => Ok(rows),
    }
}

/// Batches as the bytes that the log carries; nothing for none.
fn encode(batches: &[RecordBatch]) -> Result<Bytes, quire_segment::SegmentError> {
    let Some(first) = batches.first() else { return Ok(Bytes::new()) };
    let rows = match batches {
        [one] => compact(one)?,
        many => compact(&arrow::compute::concat_batches(&first.schema(), many)?)?,
    };
    quire_segment::encode_rows(&rows)
}
