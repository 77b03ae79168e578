//! A transaction's uncommitted writes to each table.

mod streaming;

use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use imbl::{OrdMap, Vector};
use quire_operators::errors::scan_error;
use quire_operators::held_rows::HeldRows;
use quire_scan::{OWN_BATCH_ROWS, OWN_SEGMENT_ROWS, OwnRows};
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_table::page_reader::widen;
use quire_types::{
    KeyAssert, Lsn, RowId, RowIds, RowSet, SegmentMeta, Share, TableDef, TableId, TableWrite, WriteCheckedAt, bytes_of_rows, compact,
};

use crate::SqlError;
use crate::transaction::footprint::Footprint;
use crate::transaction::pending_write::streaming::Streaming;
use crate::transaction::pinned_ids::{IdPin, PinCount};

/// The maximum number of keys that a commit lists for a table's conflict check. With more, any concurrent write to the table conflicts
/// (`all_keys`). 64 Ki hashes take 1 MiB of log.
pub(crate) const KEYS_MAX: usize = 65_536;

/// The fewest deleted rows among a transaction's uncommitted rows at which the remaining rows are copied to free memory. Fewer suffice once
/// all the rows together reach `COPIED_BYTES_MIN`.
const DEAD_ROWS_MIN: usize = 256;
const COPIED_BYTES_MIN: usize = 256 << 10;

/// The size beyond which a table's buffered rows need a reservation, which may be denied; up to it they are only tallied. Rows are written
/// out only between a session's statements, so those of functions and triggers accumulate until then.
pub(crate) const UNCOUNTED_WRITE_BYTES_MAX: usize = 64 << 20;
/// The maximum number of deleted rows that a commit lists by id. More are sent as a bitmap, if the log supports that.
const LISTED_ROWS_MAX: u64 = 4096;

/// The keys that the log checks for concurrent writes at commit, each with the LSN of the read view on which the transaction checked it.
#[derive(Clone, Default)]
pub(crate) struct Claims {
    pub(super) named: Vector<(KeyAssert, Lsn)>,
    /// Set if a commit has too many keys to list, so that the whole table is checked for concurrent writes: the oldest LSN at which a key
    /// was checked.
    all: Option<Lsn>,
}

impl Claims {
    pub(super) fn is_empty(&self) -> bool {
        self.named.is_empty() && self.all.is_none()
    }

    fn add(&mut self, count: usize, keys: impl FnOnce() -> Result<Vec<KeyAssert>, SqlError>, checked_at: Lsn) -> Result<(), SqlError> {
        if self.has_room(count, checked_at) {
            self.named.extend(keys()?.into_iter().map(|key| (key, checked_at)));
        }
        Ok(())
    }

    /// Adds one key that no other transaction may write between the LSN `checked_at` and the commit.
    pub(crate) fn add_one(&mut self, key: KeyAssert, checked_at: Lsn) {
        if self.has_room(1, checked_at) && self.named.back().is_none_or(|(last, _)| *last != key) {
            self.named.push_back((key, checked_at));
        }
    }

    /// Whether `count` more keys can be listed in the commit. If not, switches to checking the whole table for concurrent writes.
    fn has_room(&mut self, count: usize, checked_at: Lsn) -> bool {
        if self.all.is_some() || self.named.len() + count > KEYS_MAX {
            self.all = Some(self.all.map_or(checked_at, |oldest| oldest.min(checked_at)));
            self.stop_listing();
        }
        self.all.is_none()
    }

    /// Replaces the listed keys, if there are any, by a check of the whole table.
    fn stop_listing(&mut self) {
        let named = std::mem::take(&mut self.named).into_iter().map(|(_, lsn)| lsn);
        self.all = named.chain(self.all).min();
    }

    /// Records that all keys listed for the commit's conflict check have been rechecked at a later LSN.
    pub(super) fn rechecked(&mut self, lsn: Lsn) {
        self.named.iter_mut().for_each(|(_, checked_at)| *checked_at = lsn);
        self.all = self.all.map(|_| lsn);
    }

    /// Returns the keys for the commit's conflict check, sorted and without duplicates, and the oldest LSN at which each was checked.
    fn sorted(&self) -> (Vec<KeyAssert>, Vec<Lsn>) {
        let mut keys: Vec<(KeyAssert, Lsn)> = self.named.iter().copied().collect();
        keys.sort_unstable();
        keys.dedup_by_key(|(key, _)| *key);
        keys.into_iter().unzip()
    }
}

/// What a transaction has made of a row.
pub(crate) enum RowVersion {
    /// The row, or its newest version, has this id.
    At(u64),
    Deleted,
    /// The row was changed by a statement that did not record its new version, or that version has moved to a segment.
    Unknown,
}

/// A transaction's uncommitted changes to one table: inserted and deleted rows, and the keys to check for conflicts at commit.
#[derive(Clone, Default)]
pub(crate) struct PendingWrite {
    pub(crate) version: u64,
    pub(crate) own: OwnRows,
    /// The size in bytes of the buffered rows, as they were written.
    pub(crate) batch_bytes: usize,
    /// The number of buffered rows that the transaction has deleted again.
    dead_rows: usize,
    /// The size in bytes of the buffered rows after deleted rows were last dropped.
    kept_bytes: usize,
    /// The values of unique keys that the transaction inserts or removes.
    pub(crate) keys: Claims,
    /// The keys of this table that the transaction's new rows reference by foreign keys.
    pub(crate) key_reads: Claims,
    /// The first row id that may have been committed after the transaction's keys were checked.
    pub(crate) unseen_from: RowId,
    /// The LSN of the read view on which the table was truncated or checked as a whole. Set when that statement ends.
    pub(crate) table_checked_at: Option<Lsn>,
    /// Whether the commit requires that no other transaction has written the table, because all rows were checked for a new constraint.
    pub(crate) unwritten: bool,
    /// The regions of the changed rows. Every writer of rows adds to the footprint, or gives the footprint up.
    pub(crate) footprint: Footprint,
    pins: PinCount,
    /// Whether deleted rows stay in the buffer until the commit, because RETURNING has shown the places of buffered rows.
    pub(crate) keeps_ids: bool,
    /// The id of the next version of each row that WHERE CURRENT OF has changed; `None` if it has deleted the row.
    pub(crate) successors: OrdMap<u64, Option<u64>>,
    /// The segments of another table that this new table starts with, as a clone.
    pub(crate) share: Option<Arc<Share>>,
    pub(super) streaming: Streaming,
}

impl PendingWrite {
    pub(super) fn new(version: u64, unseen_from: RowId) -> PendingWrite {
        PendingWrite { version, unseen_from, ..PendingWrite::default() }
    }

    /// Creates the pending write of a truncated table.
    pub(crate) fn emptied(version: u64) -> PendingWrite {
        PendingWrite { version, own: OwnRows { truncated: true, ..OwnRows::default() }, ..PendingWrite::default() }
    }

    /// Returns the rows of a temporary table to keep after a commit. No keys are kept for conflict checks, because no other session writes
    /// there.
    pub(super) fn committed(self) -> PendingWrite {
        let PendingWrite { version, own, batch_bytes, dead_rows, kept_bytes, .. } = self;
        PendingWrite { version, own: OwnRows { truncated: false, ..own }, batch_bytes, dead_rows, kept_bytes, ..PendingWrite::default() }
    }

    /// Pins the current ids of the transaction's own rows in this table, so that they are not renumbered.
    pub(crate) fn pin_ids(&self, pin: &mut IdPin) {
        pin.add(&self.pins);
    }

    /// Whether `pin` still keeps the ids of the transaction's uncommitted rows in this table from being renumbered. False after a TRUNCATE,
    /// which drops all pins.
    pub(crate) fn is_pinned_by(&self, pin: &IdPin) -> bool {
        pin.has(&self.pins)
    }

    /// Follows a row through the changes that WHERE CURRENT OF has made. `id` is not that of a buffered row.
    pub(crate) fn version_of(&self, mut id: u64) -> RowVersion {
        while self.own.deleted.contains(RowId(id)) {
            match self.successors.get(&id) {
                Some(Some(next)) => id = *next,
                Some(None) => return RowVersion::Deleted,
                None => return RowVersion::Unknown,
            }
        }
        RowVersion::At(id)
    }

    /// Whether the transaction has nothing to commit or to check for conflicts in this table.
    pub(crate) fn is_empty(&self) -> bool {
        !self.changes_rows() && !self.unwritten && self.key_reads.is_empty() && self.share.is_none()
    }

    fn changes_rows(&self) -> bool {
        self.own.truncated || self.batch_rows() > 0 || self.has_segments() || self.own.deleted.len() > self.dead_rows as u64
    }

    /// Whether the transaction has uploaded segments for the table.
    pub(super) fn has_segments(&self) -> bool {
        !self.own.segments.is_empty() || !self.streaming.dead_segments.is_empty()
    }

    /// Whether the current statement has truncated the table or checked it as a whole.
    pub(super) fn is_newly_checked(&self) -> bool {
        (self.own.truncated || self.unwritten) && self.table_checked_at.is_none()
    }

    /// Claims the keys of inserted or deleted rows: no other transaction may write these keys between the LSN `checked_at` and the commit.
    pub(crate) fn claim_keys(&mut self, key: &UniqueKey, keys: &RecordBatch, checked_at: Lsn) -> Result<(), SqlError> {
        self.keys.add(keys.num_rows(), || key.asserts(keys), checked_at)
    }

    /// Claims keys given by their hashes: no other transaction may write them between the LSN `checked_at` and the commit.
    pub(crate) fn claim_hashes(&mut self, keys: Vec<KeyAssert>, checked_at: Lsn) -> Result<(), SqlError> {
        self.keys.add(keys.len(), || Ok(keys), checked_at)
    }

    /// Records keys of this table that foreign keys reference, which must still exist at the commit.
    pub(crate) fn read_keys(&mut self, key: &UniqueKey, wanted: &RecordBatch, checked_at: Lsn) -> Result<(), SqlError> {
        self.key_reads.add(wanted.num_rows(), || key.asserts(wanted), checked_at)
    }

    /// Returns a number that grows with the claims of written and referenced keys.
    pub(super) fn claim_count(&self) -> usize {
        [&self.keys, &self.key_reads].iter().map(|claims| if claims.all.is_some() { KEYS_MAX + 1 } else { claims.named.len() }).sum()
    }

    /// Returns the number of written and referenced keys that the commit would list.
    pub(super) fn listed_keys(&self) -> usize {
        self.keys.named.len() + self.key_reads.named.len()
    }

    /// Replaces the listed keys by a claim of the whole table, which takes no room in the commit.
    pub(crate) fn claim_whole_table(&mut self) {
        self.keys.stop_listing();
        self.key_reads.stop_listing();
    }

    pub(crate) fn claims_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Whether the write has too many keys to list, so that any other commit to the table is a conflict.
    pub(crate) fn claims_whole_table(&self) -> bool {
        self.keys.all.is_some() || self.key_reads.all.is_some()
    }

    /// Whether the write changes nothing in the table, and only records keys that foreign keys reference.
    pub(super) fn only_references(&self) -> bool {
        !self.changes_rows() && !self.unwritten && !self.claims_keys()
    }

    /// Returns the number of rows in the segments that the transaction has uploaded for the table.
    pub(crate) fn segment_rows(&self) -> u64 {
        self.own.segments.iter().map(|s| s.rows).sum()
    }

    /// Adds an uploaded segment, whose rows get the next ids.
    pub(crate) fn add_segment(&mut self, meta: SegmentMeta) {
        let first = RowId(OWN_SEGMENT_ROWS + self.segment_rows());
        let last = RowId(first.0 + meta.rows.saturating_sub(1));
        self.own.segments.push(Arc::new(SegmentMeta { row_ids: RowIds::Base(first), row_id_min: first, row_id_max: last, ..meta }));
    }

    /// Returns the buffered rows, which are in no segment yet, without the deleted ones.
    pub(crate) fn live_batches(&self) -> Result<Vec<RecordBatch>, SqlError> {
        if self.dead_rows == 0 { Ok(self.own.batches.iter().cloned().collect()) } else { self.own.live_batches().map_err(arrow_error) }
    }

    /// Removes and returns the buffered rows, without the deleted ones, which a published table keeps aside. Their ids are not reused.
    pub(crate) fn take_batches(&mut self) -> Result<Vec<RecordBatch>, SqlError> {
        if self.dead_rows > 0 && self.streaming.is_published {
            let dead = self.own.numbered_batches().filter(|(_, rows)| rows.num_rows() > 0).filter_map(|(first, rows)| {
                let is_live = self.own.deleted.absent(first, rows.num_rows())?;
                Some(filter_record_batch(rows, &BooleanArray::new(!&is_live, None)))
            });
            let dead = dead.collect::<Result<_, _>>().map_err(arrow_error)?;
            self.retire(dead)?;
        } else {
            self.streaming.is_unfit |= self.dead_rows > 0;
        }
        let (live, dead) = (self.live_batches()?, self.own.deleted.iter_from(RowId(OWN_BATCH_ROWS)).collect::<RowSet>());
        self.own.deleted.remove(&dead);
        self.successors.clear();
        self.own.used_up += std::mem::take(&mut self.own.batches).rows() as u64;
        (self.batch_bytes, self.dead_rows, self.kept_bytes) = (0, 0, 0);
        Ok(live)
    }

    /// Records rows as deleted, by the ids that a scan in the transaction's scope returned.
    pub(crate) fn delete(&mut self, rows: impl IntoIterator<Item = u64>) -> Result<(), SqlError> {
        let (given_up, mut has_own_rows, mut has_moved) = (OWN_BATCH_ROWS..OWN_BATCH_ROWS + self.own.used_up, false, false);
        let rewritten_rows = &mut self.streaming.rewritten_rows;
        self.own.deleted.extend(rows.into_iter().map(|id| {
            *rewritten_rows = None;
            has_own_rows |= id >= OWN_BATCH_ROWS;
            has_moved |= given_up.contains(&id);
            RowId(id)
        }));
        if has_own_rows {
            self.dead_rows = self.own.deleted.count_in(RowId(given_up.end)..=RowId(next_own_id(Some(&self.own)))) as usize;
        }
        if has_moved { Err(SqlError::internal("a row has moved that a statement was to change")) } else { Ok(()) }
    }

    /// Buffers inserted rows, which have the table's schema. Small batches are merged, so that many small statements leave few batches.
    /// `held_rows` accounts for the memory of the new batch.
    pub(crate) fn push(&mut self, rows: RecordBatch, held_rows: Option<&Arc<HeldRows>>) -> Result<(), SqlError> {
        self.batch_bytes += bytes_of_rows(&rows);
        self.own.batches.append(rows).map_err(arrow_error)?;
        if let Some(held_rows) = held_rows
            && let Some(last) = self.own.batches.pop()
        {
            self.own.batches.push(held_rows.count(last)?);
        }
        Ok(())
    }

    /// Whether deleted rows should be dropped from the buffer now: they are a quarter of the rows, or the bytes have doubled. So each row
    /// is copied a constant number of times on average.
    pub(super) fn should_drop_dead_rows(&self) -> bool {
        let are_many =
            || 4 * self.dead_rows >= self.own.batches.rows() && (self.dead_rows >= DEAD_ROWS_MIN || self.batch_bytes >= COPIED_BYTES_MIN);
        let may_move = !self.keeps_ids && self.pins.is_zero();
        self.dead_rows > 0 && (are_many() || self.batch_bytes > 2 * self.kept_bytes + COPIED_BYTES_MIN) && may_move
    }

    /// Drops the deleted rows from the buffer, and gives the remaining rows new ids.
    pub(super) fn drop_dead_rows(&mut self, held_rows: Option<&Arc<HeldRows>>) -> Result<(), SqlError> {
        let (first, next) = (OWN_BATCH_ROWS + self.own.used_up, next_own_id(Some(&self.own)));
        let renumbered = |id: &u64| match self.version_of(*id) {
            RowVersion::At(now) if now >= first => {
                Some((*id, Some(next + (now - first) - self.own.deleted.count_in(RowId(first)..=RowId(now)))))
            }
            _ => None,
        };
        let successors: OrdMap<u64, Option<u64>> =
            self.successors.keys().filter(|id| **id < OWN_BATCH_ROWS).filter_map(renumbered).collect();
        for rows in self.take_batches()? {
            // Texts share their buffers with the deleted rows. `held_rows` copies them where that is worth the memory.
            self.push(if held_rows.is_some() { rows } else { compact(&rows).map_err(arrow_error)? }, held_rows)?;
        }
        if let Some(held_rows) = held_rows
            && let Some(retired) = self.streaming.retired.pop()
        {
            self.streaming.retired.push(held_rows.count(retired)?);
        }
        (self.kept_bytes, self.successors) = (self.batch_bytes, successors);
        Ok(())
    }

    /// Recounts the memory of a temporary table's rows after columns were added. Fails with 53200 if the rows no longer fit.
    pub(crate) fn recount_memory(&mut self, held_rows: &Arc<HeldRows>) -> Result<(), SqlError> {
        self.own.batches = self.own.batches.iter().map(|rows| held_rows.count(rows.clone())).collect::<Result<_, _>>()?;
        self.batch_bytes = self.own.batches.iter().map(bytes_of_rows).sum();
        held_rows.check_temporary(self.batch_bytes)
    }

    /// Converts the buffered rows to a new definition of their table. Deleted rows leave the buffer first, because they need not satisfy
    /// it. Those of a published table are converted too: a column that gets NOT NULL without a rewrite still has room for their NULLs.
    pub(super) fn widen(&mut self, def: &TableDef) -> Result<(), SqlError> {
        let batches = if self.dead_rows > 0 { self.take_batches()? } else { self.live_batches()? };
        self.own.batches = batches.into_iter().map(|rows| widen(def, rows).map_err(scan_error)).collect::<Result<_, _>>()?;
        self.batch_bytes = self.own.batches.iter().map(bytes_of_rows).sum();
        let retired = self.take_retired().into_iter().map(|rows| widen(def, rows).map_err(scan_error));
        self.streaming.retired = retired.collect::<Result<_, _>>()?;
        self.streaming.retired_bytes = self.streaming.retired.iter().map(bytes_of_rows).sum();
        Ok(())
    }

    /// Returns the number of buffered rows that the commit would carry in the log.
    #[inline]
    pub(crate) fn batch_rows(&self) -> usize {
        match self.streaming.is_published {
            true => self.streaming.retired.rows() + self.own.batches.rows(),
            false => self.own.batches.rows() - self.dead_rows,
        }
    }

    /// Encodes the pending write for the commit. `has_bitmaps` says whether the log accepts deleted rows as bitmaps.
    pub(super) fn to_write(&self, table: &TableDef, has_bitmaps: bool) -> Result<TableWrite, SqlError> {
        let ((keys, keys_at), (key_reads, key_reads_at)) = (self.keys.sorted(), self.key_reads.sorted());
        let committed = || self.own.deleted.iter().take_while(|id| id.0 < OWN_SEGMENT_ROWS);
        let (segments, of_segments) = self.segments_to_commit();
        let (retired, mut dead_rows) = (&self.streaming.retired, vec![]);
        let rows = match self.own.batches.as_slice() {
            [only] if self.dead_rows == 0 && retired.is_empty() => quire_segment::encode_rows(&only.rows),
            _ if self.streaming.is_published => {
                let (first, before) = (OWN_BATCH_ROWS + self.own.used_up, retired.rows() as u64);
                dead_rows.extend((0..before).chain(self.own.deleted.iter_from(RowId(first)).map(|id| before + (id.0 - first))));
                encode(&retired.iter().chain(self.own.batches.iter()).cloned().collect::<Vec<_>>())
            }
            _ => encode(&self.live_batches()?),
        };
        let mut write = TableWrite {
            table: table.id,
            version: self.version,
            dead_rows,
            hints: self.hints(table),
            truncate: self.own.truncated,
            row_count: self.batch_rows() as u64,
            rows: rows.map_err(|e| SqlError::internal(format!("cannot encode rows: {e}")))?,
            segments,
            keys,
            all_keys: self.keys.all.is_some(),
            key_reads,
            all_key_reads: self.key_reads.all.is_some(),
            unwritten: self.unwritten,
            share: self.share.as_deref().cloned().map(Box::new),
            footprint: self.footprint.regions(),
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
        match has_bitmaps && self.own.deleted.len().max(of_segments.len()) > LISTED_ROWS_MAX {
            true => (write.deleted_set, write.segment_deleted_set) = (committed().collect(), of_segments),
            false => {
                (write.deletes, write.segment_deletes) = (committed().collect(), of_segments.iter().map(|position| position.0).collect())
            }
        }
        Ok(write)
    }
}

/// A transaction's pending writes to all tables, sorted by table id. Clones share them, copy-on-write. Statements copy and walk the few
/// entries far more often than they add one, which a vector does faster than a tree.
#[derive(Clone, Default)]
pub(crate) struct Writes(Option<Arc<Vec<TableEntry>>>);

type TableEntry = (TableId, Arc<PendingWrite>);

impl Writes {
    /// Returns the transaction's uncommitted rows in a table.
    #[inline]
    pub(crate) fn get(&self, table: &TableId) -> Option<&OwnRows> {
        self.of(*table).map(|write| &write.own)
    }

    #[inline]
    pub(crate) fn of(&self, table: TableId) -> Option<&PendingWrite> {
        self.place(table).ok().map(|place| self.tables()[place].1.as_ref())
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.tables().is_empty()
    }

    /// Whether the transaction has deleted or replaced a row.
    #[inline]
    pub(crate) fn has_deleted(&self, table: TableId, row: u64) -> bool {
        self.get(&table).is_some_and(|own| own.deleted.contains(RowId(row)))
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = (&TableId, &PendingWrite)> {
        self.tables().iter().map(|(table, write)| (table, write.as_ref()))
    }

    #[inline]
    fn tables(&self) -> &[TableEntry] {
        self.0.as_deref().map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the index of a table's entry, or as an error the index at which it belongs.
    #[inline]
    fn place(&self, table: TableId) -> Result<usize, usize> {
        self.tables().binary_search_by_key(&table, |(id, _)| *id)
    }

    fn tables_mut(&mut self) -> &mut Vec<TableEntry> {
        Arc::make_mut(self.0.get_or_insert_default())
    }

    pub(super) fn get_mut(&mut self, table: TableId) -> Option<&mut PendingWrite> {
        let place = self.place(table).ok()?;
        Some(Arc::make_mut(&mut self.tables_mut()[place].1))
    }

    pub(super) fn get_or_insert_with(&mut self, table: TableId, new: impl FnOnce() -> PendingWrite) -> &mut PendingWrite {
        let (found, tables) = (self.place(table), self.tables_mut());
        let place = found.unwrap_or_else(|place| {
            tables.insert(place, (table, Arc::new(new())));
            place
        });
        Arc::make_mut(&mut tables[place].1)
    }

    /// Sets or replaces the pending write of a table.
    pub(super) fn insert(&mut self, table: TableId, write: PendingWrite) {
        match self.place(table) {
            Ok(place) => self.tables_mut()[place].1 = Arc::new(write),
            Err(place) => self.tables_mut().insert(place, (table, Arc::new(write))),
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&TableId) -> bool) {
        self.tables_mut().retain(|(id, _)| keeps(id));
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&TableId, &mut PendingWrite)> {
        self.0.iter_mut().flat_map(|writes| Arc::make_mut(writes).iter_mut()).map(|(table, write)| (&*table, Arc::make_mut(write)))
    }
}

/// Splits a batch into slices of at most `rows` rows.
pub(crate) fn slices(batch: RecordBatch, rows: usize) -> impl Iterator<Item = RecordBatch> {
    let all = batch.num_rows();
    (0..all).step_by(rows).map(move |first| if rows >= all { batch.clone() } else { batch.slice(first, rows.min(all - first)) })
}

/// Returns the id for the next row that the transaction inserts into a table.
#[inline]
pub(crate) fn next_own_id(own: Option<&OwnRows>) -> u64 {
    OWN_BATCH_ROWS + own.map_or(0, |own| own.used_up + own.batches.rows() as u64)
}

/// Encodes batches as the bytes that the log carries. The result is empty if there are no batches.
fn encode(batches: &[RecordBatch]) -> Result<Bytes, quire_segment::SegmentError> {
    let Some(first) = batches.first() else { return Ok(Bytes::new()) };
    if batches.len() == 1 {
        quire_segment::encode_rows(first)
    } else {
        quire_segment::encode_rows(&concat_batches(first.schema_ref(), batches)?)
    }
}
