//! What a transaction does to one table, until the commit.

use std::sync::Arc;

use arrow::array::{BooleanArray, BooleanBufferBuilder};
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use imbl::Vector;
use quire_scan::{OWN_BATCH_ROWS, OWN_SEGMENT_ROWS, OwnRows};
use quire_types::{KeyAssert, Lsn, RowId, RowIds, RowSet, SegmentMeta, Share, TableId, TableWrite, WriteCheckedAt, bytes_of_rows, compact};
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

/// Deleted rows that a commit lists; more go as a bitmap, where the log takes one.
const LISTED_ROWS_MAX: u64 = 4096;

/// Keys that a commit claims, each with the LSN of the view on which it was checked.
#[derive(Clone, Default)]
pub(crate) struct Claims {
    pub(super) named: Vector<(KeyAssert, Lsn)>,
    /// They are too many to name; the oldest LSN.
    all: Option<Lsn>,
}

impl Claims {
    pub(super) fn is_empty(&self) -> bool {
        self.named.is_empty() && self.all.is_none()
    }

    fn add(&mut self, count: usize, keys: impl FnOnce() -> Result<Vec<KeyAssert>, SqlError>, checked_at: Lsn) -> Result<(), SqlError> {
        if self.all.is_some() || self.named.len() + count > KEYS_MAX {
            let named = std::mem::take(&mut self.named).into_iter().map(|(_, lsn)| lsn);
            self.all = named.chain(self.all).chain([checked_at]).min();
        } else {
            self.named.extend(keys()?.into_iter().map(|key| (key, checked_at)));
        }
        Ok(())
    }

    /// All of them have been checked again on a later view.
    pub(super) fn rechecked(&mut self, lsn: Lsn) {
        self.named.iter_mut().for_each(|(_, checked_at)| *checked_at = lsn);
        self.all = self.all.map(|_| lsn);
    }

    /// Each key once, with its oldest LSN.
    fn sorted(&self) -> (Vec<KeyAssert>, Vec<Lsn>) {
        let mut keys: Vec<(KeyAssert, Lsn)> = self.named.iter().copied().collect();
        keys.sort_unstable();
        keys.dedup_by_key(|(key, _)| *key);
        keys.into_iter().unzip()
    }
}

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
    /// Unique keys that rows get or lose.
    pub(crate) keys: Claims,
    /// Keys of the table that foreign keys of rows elsewhere point at.
    pub(crate) key_reads: Claims,
    /// The committed rows from this id on may have come after its keys were checked.
    pub(crate) unseen_from: RowId,
    /// The view on which the table was emptied or checked as a whole, once its statement has ended.
    pub(crate) table_checked_at: Option<Lsn>,
    /// Every row was looked at, for a new constraint.
    pub(crate) unwritten: bool,
    /// Ids of rows in `batches` that statements under way still use.
    pub(crate) pinned: PinnedIds,
    /// The segments of another table with which this new table begins.
    pub(crate) share: Option<Arc<Share>>,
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
        let claims = self.unwritten || !self.key_reads.is_empty();
        !self.truncate && !claims && self.share.is_none() && self.batches.is_empty() && self.segments.is_empty() && self.deleted.is_empty()
    }

    /// Rows with these keys are new, or such rows go: nobody else may have a say in them between the view at this LSN and the commit.
    pub(crate) fn claim_keys(&mut self, key: &UniqueKey, keys: &RecordBatch, checked_at: Lsn) -> Result<(), SqlError> {
        self.keys.add(keys.num_rows(), || key.asserts(keys), checked_at)
    }

    /// Likewise of keys that are given by their hashes.
    pub(crate) fn claim_hashes(&mut self, keys: Vec<KeyAssert>, checked_at: Lsn) -> Result<(), SqlError> {
        self.keys.add(keys.len(), || Ok(keys), checked_at)
    }

    /// Foreign keys of rows elsewhere point at these keys, which must stay until the commit.
    pub(crate) fn read_keys(&mut self, key: &UniqueKey, wanted: &RecordBatch, checked_at: Lsn) -> Result<(), SqlError> {
        self.key_reads.add(wanted.num_rows(), || key.asserts(wanted), checked_at)
    }

    pub(crate) fn claims_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Whether it has too many keys to name, so that any other commit to the table is a conflict.
    pub(crate) fn claims_whole_table(&self) -> bool {
        self.keys.all.is_some() || self.key_reads.all.is_some()
    }

    /// Whether it says no more than that foreign keys point at the table.
    pub(super) fn only_references(&self) -> bool {
        !self.truncate
            && !self.unwritten
            && !self.claims_keys()
            && self.batches.is_empty()
            && self.segments.is_empty()
            && self.deleted.is_empty()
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

    /// `has_bitmaps`: the log takes deleted rows as bitmaps.
    pub(super) fn to_write(&self, table: TableId, has_bitmaps: bool) -> Result<TableWrite, SqlError> {
        let ((keys, keys_at), (key_reads, key_reads_at)) = (self.keys.sorted(), self.key_reads.sorted());
        let committed = || self.deleted.iter().take_while(|id| id.0 < OWN_SEGMENT_ROWS);
        let of_segments = || self.deleted.iter_from(RowId(OWN_SEGMENT_ROWS)).map(|id| id.0 - OWN_SEGMENT_ROWS);
        let mut write = TableWrite {
            table,
            version: self.version,
            truncate: self.truncate,
            row_count: self.batch_rows() as u64,
            rows: encode(&self.batches).map_err(|e| SqlError::internal(format!("cannot encode rows: {e}")))?,
            segments: self.segments.iter().map(|s| s.as_ref().clone()).collect(),
            keys,
            all_keys: self.keys.all.is_some(),
            key_reads,
            all_key_reads: self.key_reads.all.is_some(),
            unwritten: self.unwritten,
            share: self.share.as_deref().cloned().map(Box::new),
            checked_at: WriteCheckedAt {
                keys: keys_at,
                key_reads: key_reads_at,
                all_keys: self.keys.all,
                all_key_reads: self.key_reads.all,
                table: self.table_checked_at,
                ..WriteCheckedAt::default()
            },
            ..TableWrite::default()
        };
        match has_bitmaps && self.deleted.len() > LISTED_ROWS_MAX {
            true => (write.deleted_set, write.segment_deleted_set) = (committed().collect(), of_segments().map(RowId).collect()),
            false => (write.deletes, write.segment_deletes) = (committed().collect(), of_segments().collect()),
        }
        Ok(write)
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
