//! The sizes of all tables together, kept current by counting only the tables that have changed.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use quire_types::{SegmentId, SegmentMeta, TableId, TableView, View};

use crate::compact::choose::{deleted_at_most, is_small};

/// Storage size totals over all tables.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Sizes {
    /// The total number of rows in all deltas.
    pub(crate) delta_rows: u64,
    /// The total encoded size of all deltas.
    pub(crate) delta_bytes: u64,
    /// The total number of batches in all deltas.
    pub(crate) delta_batches: u64,
    /// The number of rows in the largest delta.
    pub(crate) delta_rows_largest: u64,
    /// The total number of segments.
    pub(crate) segments: u64,
    /// The number of segments that are small enough to be merged further.
    pub(crate) small_segments: u64,
    /// The total size of all segments.
    pub(crate) segment_bytes: u64,
    /// The estimated size of the segments' rows that are not deleted.
    pub(crate) live_bytes: u64,
    /// The number of deleted rows that are still stored.
    pub(crate) deleted_rows: u64,
}

/// The sizes of one view, with what it takes to move them to the next.
#[derive(Default)]
pub(crate) struct SizeTally {
    seen: Arc<View>,
    /// The sums, without `delta_rows_largest` and `live_bytes`.
    sums: Sizes,
    /// The number of tables that have each segment. A shared segment counts once.
    uses: HashMap<SegmentId, u32>,
    /// The tables with delta rows, ordered by the number of those rows.
    deltas: BTreeSet<(u64, TableId)>,
    dead_bytes: u64,
}

impl SizeTally {
    /// Returns the sizes of a view.
    pub(crate) fn sizes_of(&mut self, view: Arc<View>) -> Sizes {
        let earlier = std::mem::replace(&mut self.seen, view.clone());
        for table in view.changed_tables(&earlier) {
            if let Some(rows) = earlier.tables.get(&table) {
                self.subtract(table, rows);
            }
            if let Some(rows) = view.tables.get(&table) {
                self.add(table, rows);
            }
        }
        let delta_rows_largest = self.deltas.last().map_or(0, |(rows, _)| *rows);
        Sizes { delta_rows_largest, live_bytes: self.sums.segment_bytes.saturating_sub(self.dead_bytes), ..self.sums }
    }

    fn add(&mut self, table: TableId, rows: &TableView) {
        self.sums.delta_rows += rows.delta.rows();
        self.sums.delta_bytes += rows.delta.bytes();
        self.sums.delta_batches += rows.delta.len() as u64;
        self.sums.deleted_rows += rows.deleted.len();
        self.dead_bytes += dead_bytes(table, rows);
        if !rows.delta.is_empty() {
            self.deltas.insert((rows.delta.rows(), table));
        }
        for segment in rows.segments.iter() {
            let uses = self.uses.entry(segment.id).or_default();
            *uses += 1;
            if *uses == 1 {
                self.sums.segments += 1;
                self.sums.small_segments += u64::from(is_small(segment));
                self.sums.segment_bytes += segment.bytes;
            }
        }
    }

    fn subtract(&mut self, table: TableId, rows: &TableView) {
        self.sums.delta_rows -= rows.delta.rows();
        self.sums.delta_bytes -= rows.delta.bytes();
        self.sums.delta_batches -= rows.delta.len() as u64;
        self.sums.deleted_rows -= rows.deleted.len();
        self.dead_bytes -= dead_bytes(table, rows);
        self.deltas.remove(&(rows.delta.rows(), table));
        for segment in rows.segments.iter() {
            self.release(segment);
        }
    }

    fn release(&mut self, segment: &SegmentMeta) {
        let uses = self.uses.remove(&segment.id).expect("each segment of the earlier view is counted");
        if uses > 1 {
            self.uses.insert(segment.id, uses - 1);
            return;
        }
        // Ids come from outside, and a faulty commit may give two descriptions the same one.
        self.sums.segments -= 1;
        self.sums.small_segments = self.sums.small_segments.saturating_sub(u64::from(is_small(segment)));
        self.sums.segment_bytes = self.sums.segment_bytes.saturating_sub(segment.bytes);
    }
}

/// Estimates the bytes of the deleted rows in the segments that were written for a table. A clone's deletes free no shared byte.
fn dead_bytes(table: TableId, rows: &TableView) -> u64 {
    let own = || rows.segments.iter().filter(move |segment| segment.table == table);
    let stored: u64 = own().map(|segment| segment.rows).sum();
    let bytes: u64 = own().map(|segment| segment.bytes).sum();
    let deleted: u64 = own().map(|segment| deleted_at_most(segment, &rows.deleted)).sum();
    // Segments' id ranges may overlap, so cap the estimate at the table's number of deleted rows.
    (bytes as f64 * deleted.min(rows.deleted.len()).min(stored) as f64 / stored.max(1) as f64) as u64
}

#[cfg(test)]
mod tests {
    use quire_types::{CatalogChange, Change, DEFAULT_SCHEMA, DeltaMeta, Lsn, RowId};

    use super::*;
    use crate::tests::samples::{segment, table};

    #[test]
    fn a_tally_that_has_followed_equals_a_new_one() {
        let source = TableId(1);
        let clone = TableId(2);
        let mut view: View = View::default();
        let mut tally = SizeTally::default();
        let mut after = |changes: &[Change]| {
            view.apply(Lsn(1), changes);
            let sizes = tally.sizes_of(Arc::new(view.clone()));
            assert_eq!(sizes, SizeTally::default().sizes_of(Arc::new(view.clone())));
            sizes
        };
        let create = |id: TableId| Change::catalog(CatalogChange::CreateTable(table(id.0, DEFAULT_SCHEMA.0)));
        let drop_table = |id| Change::catalog(CatalogChange::DropTable { id, version: 1 });
        let delete_half = |id| Change::RowsDeleted { table: id, rows: (0..5).map(RowId).collect() };

        let delta = DeltaMeta { first: RowId(0), rows: 10, bytes: 70, version: 1, lsn: Lsn(1) };
        let unsealed = Sizes { delta_rows: 10, delta_bytes: 70, delta_batches: 1, delta_rows_largest: 10, ..Sizes::default() };
        assert_eq!(after(&[create(source), Change::DeltaAdded { table: source, delta }]), unsealed);

        let seal =
            [Change::DeltaSealed { table: source, first: RowId(0), end: RowId(10) }, Change::SegmentAdded(Arc::new(segment(1, 7, 100)))];
        let sealed = Sizes { segments: 1, small_segments: 1, segment_bytes: 100, live_bytes: 100, ..Sizes::default() };
        assert_eq!(after(&seal), sealed);
        assert_eq!(after(&[create(clone), Change::SegmentShared { table: clone, from: source, segment: SegmentId(7) }]), sealed);
        assert_eq!(after(&[delete_half(clone)]), Sizes { deleted_rows: 5, ..sealed });
        assert_eq!(after(&[delete_half(source)]), Sizes { deleted_rows: 10, live_bytes: 50, ..sealed });
        assert_eq!(after(&[drop_table(source)]), Sizes { deleted_rows: 5, ..sealed });
        assert_eq!(after(&[drop_table(clone)]), Sizes::default());
    }
}
