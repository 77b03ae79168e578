//! Clones: a new table begins with the segments of another.

use std::collections::{BTreeMap, BTreeSet};

use quire_types::{Change, Outcome, Share, SharedSegment, TableId, TableWrite};

use crate::state::State;

/// The upper limit of a clone's first row id: far above any real table's ids, and low enough that the clone's ids cannot overflow.
const NEXT_ROW_ID_MAX: u64 = 1 << 60;

impl State {
    /// Validates a write that clones another table's segments, and returns the failure outcome, if any. `is_source_kept` means that the
    /// same commit neither drops nor truncates the source.
    pub(crate) fn certify_share(&self, write: &TableWrite, share: &Share, is_source_kept: bool) -> Option<Outcome> {
        let refuse = |why: &str| Some(Outcome::Refused(format!("table {}: {why}", write.table)));
        if self.view.tables.contains_key(&write.table) || write.truncate || write.deletes_rows() {
            return refuse("only a new table shares segments");
        }
        if share.as_of > self.view.lsn {
            return Some(Outcome::FutureSnapshot);
        }
        let source = self.view.tables.get(&share.from).filter(|_| is_source_kept);
        let kept: BTreeMap<_, _> = source.iter().flat_map(|rows| rows.segments.iter()).map(|segment| (segment.id, segment)).collect();
        let mut seen = BTreeSet::new();
        for shared in &share.segments {
            let segment = match (shared, kept.get(&shared.id())) {
                (SharedSegment::Named(_), Some(segment)) => *segment,
                (SharedSegment::Named(_), None) => return Some(Outcome::SchemaConflict { table: share.from }),
                // The segment's object may have been garbage collected.
                (SharedSegment::Described(_), None) if share.as_of < self.horizon => return Some(Outcome::SnapshotTooOld),
                (SharedSegment::Described(segment), _) => segment,
            };
            if !seen.insert(segment.id) || segment.rows > 0 && segment.row_id_max >= share.next_row_id {
                return refuse("the shared segments do not fit its row ids");
            }
        }
        if share.next_row_id.0 > NEXT_ROW_ID_MAX || share.deleted.iter_from(share.next_row_id).next().is_some() {
            return refuse("the deleted rows do not fit its row ids");
        }
        None
    }
}

/// Returns the changes that give a new clone its shared segments, deleted rows and next row id.
pub(crate) fn changes(table: TableId, share: Share) -> impl Iterator<Item = Change> {
    let Share { from, segments, deleted, next_row_id, as_of: _ } = share;
    let segments = segments.into_iter().map(move |shared| match shared {
        SharedSegment::Named(segment) => Change::SegmentShared { table, from, segment },
        SharedSegment::Described(segment) => Change::joined(table, segment),
    });
    let deleted = (!deleted.is_empty()).then_some(Change::RowsDeleted { table, rows: deleted });
    segments.chain(deleted).chain([Change::RowLimit { table, next: next_row_id }])
}
