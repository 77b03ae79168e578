//! What a pending write keeps for logical replication: the rows that were deleted again, and the hints for the decoder.

use std::sync::Arc;

use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use quire_scan::{OWN_SEGMENT_ROWS, OwnBatches};
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{Actions, RowId, RowIds, RowSet, SegmentMeta, TableDef, WriteHints, bytes_of_rows, compact};

use crate::SqlError;
use crate::transaction::pending_write::PendingWrite;

/// What a pending write records for logical replication.
#[derive(Clone, Default)]
pub(in crate::transaction) struct Streaming {
    /// The transaction's catalog epoch for which `is_published` and `checked` hold.
    pub(in crate::transaction) epoch: u64,
    /// Whether a publication or a slot sends changes of the table. The commit then carries the rows that were deleted again.
    pub(super) is_published: bool,
    /// Whether only a slot does, whose plugin needs no replica identity.
    is_unlisted: bool,
    /// The actions for which the table's replica identity was found to suit its publications.
    pub(in crate::transaction) checked: Actions,
    /// The actions that have changed rows.
    actions: Actions,
    pub(super) is_unfit: bool,
    is_rewrite: bool,
    /// The number of rows that a rewrite has stored, if no row was changed before the rewrite and none was deleted since.
    pub(super) rewritten_rows: Option<u64>,
    /// The deleted rows of a published table that have left the buffer, oldest first. No statement reads them, so they slow no lookup.
    pub(super) retired: OwnBatches,
    pub(super) retired_bytes: usize,
    /// The uploaded segments whose rows are all deleted, each with the number of the write's other segments that are older.
    pub(super) dead_segments: Vec<(usize, Arc<SegmentMeta>)>,
}

impl PendingWrite {
    /// Removes all rows. The new rows of a published table stay in the commit as deleted rows, unless a rewrite has stored them.
    pub(in crate::transaction) fn truncate(&mut self) -> Result<(), SqlError> {
        let mut emptied = PendingWrite::emptied(self.version);
        if !self.streaming.is_published {
            self.streaming.is_unfit |= self.stored_rows() > 0;
        } else if self.streaming.is_rewrite {
            self.forget_dead_rows();
        } else {
            self.retire(self.own.batches.iter().cloned().collect())?;
            self.streaming.dead_segments = self.segments_to_commit().0.into_iter().map(|segment| (0, Arc::new(segment))).collect();
        }
        emptied.streaming = Streaming { is_rewrite: false, rewritten_rows: None, ..std::mem::take(&mut self.streaming) };
        emptied.note(Actions::TRUNCATE);
        *self = emptied;
        Ok(())
    }

    /// Marks this write as the result of a rewrite, which has stored again all rows that the table had with the write `before`.
    pub(crate) fn mark_rewrite_of(&mut self, before: &PendingWrite) {
        let rewritten_rows = (!before.has_events()).then(|| self.stored_rows());
        self.streaming = Streaming { is_rewrite: true, rewritten_rows, is_unfit: before.streaming.is_unfit, ..Streaming::default() };
    }

    /// Records that an action has changed rows.
    #[inline]
    pub(crate) fn note(&mut self, actions: Actions) {
        self.streaming.actions |= actions;
    }

    /// Records whether, from now on, a publication covers the table, and whether a slot sends it without one.
    pub(in crate::transaction) fn set_streamed(&mut self, is_listed: bool, has_slot: bool, table: &TableDef) {
        self.streaming.is_unfit |= self.suits_only_slots(table);
        self.streaming.is_unlisted = has_slot && !is_listed;
        self.set_published(is_listed || has_slot, table);
    }

    /// Whether rows were changed without a replica identity, which a publication would have refused.
    fn suits_only_slots(&self, table: &TableDef) -> bool {
        self.streaming.is_unlisted && self.streaming.actions.intersects(Actions::UPDATE | Actions::DELETE) && !table.has_replica_identity()
    }

    fn set_published(&mut self, is_published: bool, table: &TableDef) {
        match (self.streaming.is_published, is_published) {
            (false, true) => self.streaming.is_unfit |= self.deletes_without_identity(table),
            (true, false) => self.streaming.is_unfit |= self.forget_dead_rows(),
            _ => {}
        }
        self.streaming.is_published = is_published;
    }

    /// Discards the deleted rows that were kept outside the buffer, and returns whether there were any.
    fn forget_dead_rows(&mut self) -> bool {
        let (rows, segments) = (self.take_retired(), std::mem::take(&mut self.streaming.dead_segments));
        !rows.is_empty() || !segments.is_empty()
    }

    /// Empties the write before a rewrite, since its rows need not fit the new definition. Returns the write as it was.
    pub(in crate::transaction) fn begin_rewrite(&mut self) -> PendingWrite {
        self.streaming.is_unfit |= !self.streaming.is_published && self.dead_rows > 0;
        let empty = PendingWrite { version: self.version, ..PendingWrite::default() };
        std::mem::replace(self, empty)
    }

    fn deletes_without_identity(&self, table: &TableDef) -> bool {
        !self.own.deleted.is_empty()
            && !table.has_replica_identity()
            && self.own.deleted.iter().next().is_some_and(|id| id.0 < OWN_SEGMENT_ROWS)
    }

    /// Returns the number of new rows in the buffer and in segments, including deleted ones.
    fn stored_rows(&self) -> u64 {
        self.segment_rows() + self.own.batches.rows() as u64
    }

    /// Whether the transaction has changed any row as a subscriber would see it. A rewrite alone changes none.
    pub(in crate::transaction) fn has_events(&self) -> bool {
        match self.streaming.is_rewrite {
            true => self.streaming.rewritten_rows != Some(self.stored_rows()),
            false => self.changes_rows() || self.dead_rows > 0 || !self.streaming.actions.is_empty(),
        }
    }

    /// Whether a rewrite has stored the table's rows again.
    pub(in crate::transaction) fn is_rewrite(&self) -> bool {
        self.streaming.is_rewrite
    }

    /// Returns what the commit tells logical replication about the write to `table`.
    pub(in crate::transaction) fn hints(&self, table: &TableDef) -> WriteHints {
        let Streaming { is_published, is_rewrite, is_unfit, actions, .. } = self.streaming;
        let actions = match is_rewrite {
            true if self.has_events() => Actions::ALL,
            false if is_published => actions,
            _ => Actions::NONE,
        };
        let is_unfit =
            is_unfit || self.suits_only_slots(table) || !is_published && (self.dead_rows > 0 || self.deletes_without_identity(table));
        WriteHints { actions, is_rewrite, is_unfit }
    }

    /// Keeps deleted rows for the commit, outside the buffer.
    pub(super) fn retire(&mut self, batches: Vec<RecordBatch>) -> Result<(), SqlError> {
        let Some(first) = batches.first() else { return Ok(()) };
        let rows = compact(&concat_batches(first.schema_ref(), &batches).map_err(arrow_error)?).map_err(arrow_error)?;
        self.streaming.retired_bytes += bytes_of_rows(&rows);
        self.streaming.retired.push(rows);
        Ok(())
    }

    /// Removes and returns the deleted rows that have left the buffer, oldest first. They must come back by
    /// [`PendingWrite::add_dead_segment`].
    pub(crate) fn take_retired(&mut self) -> Vec<RecordBatch> {
        self.streaming.retired_bytes = 0;
        std::mem::take(&mut self.streaming.retired).iter().cloned().collect()
    }

    /// Adds an uploaded segment whose rows are all deleted.
    pub(crate) fn add_dead_segment(&mut self, meta: SegmentMeta) {
        self.streaming.dead_segments.push((self.own.segments.len(), Arc::new(SegmentMeta { row_ids: RowIds::Base(RowId(0)), ..meta })));
    }

    /// Returns all segments in the order of their uploads, and the positions of the deleted rows across them.
    pub(super) fn segments_to_commit(&self) -> (Vec<SegmentMeta>, RowSet) {
        let (mut segments, mut deleted, mut position) = (vec![], RowSet::default(), 0);
        let mut dead = self.streaming.dead_segments.iter().peekable();
        for index in 0..=self.own.segments.len() {
            while let Some((_, segment)) = dead.next_if(|(older, _)| *older == index) {
                deleted.extend((position..position + segment.rows).map(RowId));
                position += segment.rows;
                segments.push(SegmentMeta::clone(segment));
            }
            let Some(segment) = self.own.segments.get(index) else { break };
            let first = segment.row_id_min;
            let ids = self.own.deleted.iter_from(first).take_while(|id| id.0 < first.0 + segment.rows);
            deleted.extend(ids.map(|id| RowId(position + (id.0 - first.0))));
            position += segment.rows;
            segments.push(SegmentMeta::clone(segment));
        }
        (segments, deleted)
    }

    /// Returns the size in bytes of all rows that the write holds in memory.
    #[inline]
    pub(in crate::transaction) fn held_bytes(&self) -> usize {
        self.batch_bytes + self.streaming.retired_bytes
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{AsArray, Int64Array};
    use arrow::datatypes::Int64Type;
    use quire_types::{ColumnDef, ColumnId, ReplicaIdentity, SchemaId, SqlType, TableId};

    use quire_scan::OWN_BATCH_ROWS;

    use super::*;
    use crate::transaction::pending_write::next_own_id;

    /// Returns a table with one integer column and no replica identity.
    fn table() -> TableDef {
        let column = ColumnDef {
            id: ColumnId(1),
            name: "n".into(),
            ty: SqlType::Int8,
            domain: None,
            digits: None,
            collation: None,
            nullable: true,
            default: None,
            missing: None,
            had_nulls: false,
            generated: None,
            is_virtual: false,
            not_null: Default::default(),
        };
        TableDef {
            id: TableId(1),
            schema: SchemaId(1),
            name: "t".into(),
            version: 1,
            earlier: Default::default(),
            columns: vec![column],
            next_column_id: ColumnId(2),
            constraints: vec![],
            clustering: vec![],
            row_security: Default::default(),
            inheritance: Default::default(),
            replica_identity: ReplicaIdentity::Default,
            foreign: None,
            arrow: Default::default(),
        }
    }

    fn insert(write: &mut PendingWrite, values: &[i64]) {
        let rows = RecordBatch::try_new(table().arrow_schema(), vec![Arc::new(Int64Array::from(values.to_vec()))]).unwrap();
        write.push(rows, None).unwrap();
        write.note(Actions::INSERT);
    }

    fn written(is_published: bool, values: &[i64]) -> PendingWrite {
        let mut write = PendingWrite::new(1, RowId(0));
        write.set_published(is_published, &table());
        insert(&mut write, values);
        write
    }

    /// Returns the values that the commit carries, and the positions of the deleted ones.
    fn sent(write: &PendingWrite) -> (Vec<i64>, Vec<u64>) {
        let write = write.to_write(&table(), true).unwrap();
        let rows = quire_segment::RowDecoder::default().decode(&write.rows).unwrap();
        assert_eq!(write.row_count, rows.num_rows() as u64);
        (rows.column(0).as_primitive::<Int64Type>().values().to_vec(), write.dead_rows)
    }

    #[test]
    fn a_published_table_commits_the_rows_that_were_deleted_again() {
        let mut write = written(true, &[1, 2, 3]);
        write.delete([OWN_BATCH_ROWS + 1]).unwrap();
        assert_eq!(sent(&write), (vec![1, 2, 3], vec![1]));
        write.drop_dead_rows(None).unwrap();
        assert_eq!(write.own.batches.rows(), 2);
        write.delete([next_own_id(Some(&write.own)) - 1]).unwrap();
        assert_eq!(sent(&write), (vec![2, 1, 3], vec![0, 2]));
        write.widen(&table()).unwrap();
        assert_eq!(sent(&write), (vec![2, 3, 1], vec![0, 1]));
        assert_eq!(write.hints(&table()), WriteHints { actions: Actions::INSERT, ..WriteHints::default() });
    }

    #[test]
    fn only_a_published_table_has_a_change_when_all_new_rows_are_deleted() {
        for is_published in [false, true] {
            let mut write = written(is_published, &[1]);
            write.delete([OWN_BATCH_ROWS]).unwrap();
            assert_eq!((write.is_empty(), write.hints(&table()).is_unfit), (!is_published, !is_published));
        }
    }

    #[test]
    fn a_write_stays_unfit_when_its_table_is_published() {
        let (mut dropped, mut deleted, mut kept) = (written(false, &[1, 2]), written(false, &[1]), written(false, &[1, 2]));
        dropped.delete([OWN_BATCH_ROWS]).unwrap();
        dropped.drop_dead_rows(None).unwrap();
        deleted.delete([7]).unwrap();
        assert!(!deleted.hints(&TableDef { replica_identity: ReplicaIdentity::Full, ..table() }).is_unfit);
        kept.delete([OWN_BATCH_ROWS]).unwrap();
        let are_unfit = [&mut dropped, &mut deleted, &mut kept].map(|write| {
            write.set_published(true, &table());
            write.hints(&table()).is_unfit
        });
        assert_eq!(are_unfit, [true, true, false]);
        assert_eq!(sent(&kept), (vec![1, 2], vec![0]));
    }

    #[test]
    fn a_write_for_a_slot_keeps_its_rows_and_is_unfit_without_an_identity() {
        let mut write = PendingWrite::new(1, RowId(0));
        write.set_streamed(false, true, &table());
        insert(&mut write, &[1]);
        assert!(!write.hints(&table()).is_unfit);
        write.delete([OWN_BATCH_ROWS]).unwrap();
        write.note(Actions::DELETE);
        assert_eq!(sent(&write), (vec![1], vec![0]));
        write.set_streamed(true, true, &table());
        assert!(write.hints(&table()).is_unfit);
    }

    #[test]
    fn a_truncation_keeps_the_new_rows_of_a_published_table() {
        let mut write = written(true, &[1, 2]);
        write.truncate().unwrap();
        insert(&mut write, &[3]);
        assert_eq!(sent(&write), (vec![1, 2, 3], vec![0, 1]));
        assert_eq!(write.hints(&table()).actions, Actions::INSERT | Actions::TRUNCATE);
    }

    #[test]
    fn a_rewrite_has_actions_only_if_a_row_has_changed() {
        let rewrite = |before: &PendingWrite| {
            let mut write = PendingWrite::emptied(2);
            insert(&mut write, &[1, 2]);
            write.mark_rewrite_of(before);
            write
        };
        let alone = rewrite(&PendingWrite::default());
        let (mut inserted, mut updated) = (alone.clone(), alone.clone());
        insert(&mut inserted, &[3]);
        updated.delete([OWN_BATCH_ROWS]).unwrap();
        insert(&mut updated, &[3]);
        updated.drop_dead_rows(None).unwrap();
        for write in [rewrite(&alone), alone] {
            assert_eq!(write.hints(&table()), WriteHints { is_rewrite: true, ..WriteHints::default() });
        }
        for write in [inserted, updated, rewrite(&written(false, &[1])), rewrite(&PendingWrite::emptied(1))] {
            assert_eq!(write.hints(&table()).actions, Actions::ALL);
        }
    }
}
