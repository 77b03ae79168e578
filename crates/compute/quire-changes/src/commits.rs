//! Reads a commit's writes to published tables out of the changes of its log entry.

use std::ops::Range;
use std::sync::Arc;

use quire_client::View;
use quire_types::{Actions, CatalogChange, Change, LogicalMessage, RowId, RowSet, StreamPosition, TableDef, TableId, WriteHints, Xid};

use crate::chunk::Progress;
use crate::routes::Route;

/// The most deleted rows of a write that is decoded together with those of other commits. The log carries as many new rows.
const SMALL_ROWS_MAX: u64 = 16_384;
/// An old row that is read whole counts as this many rows, since its size is not known beforehand.
const WHOLE_ROW_WEIGHT: u64 = 64;

/// A commit that waits to be sent.
pub(crate) struct Commit {
    /// The position at which the commit begins.
    pub(crate) begin: StreamPosition,
    pub(crate) end: Progress,
    pub(crate) xid: Xid,
    /// Whether the positions before `end` have room for the lengths of the messages.
    pub(crate) has_room: bool,
    /// The writes in the order in which they are sent.
    pub(crate) writes: Vec<Write>,
    pub(crate) messages: Vec<LogicalMessage>,
    /// Whether the commit changes definitions. Its messages then come first: event triggers announce the definitions by them, and its rows
    /// have the new ones.
    pub(crate) has_definitions: bool,
    /// The views before and after the commit, if a write is not small.
    pub(crate) views: Option<Box<[View; 2]>>,
}

/// A commit's changes to one published table.
pub(crate) struct Write {
    pub(crate) route: Arc<Route>,
    /// The deleted rows: earlier ones, and new ones that the transaction has deleted again.
    pub(crate) deleted: RowSet,
    /// The ids of the new rows that the log carries.
    pub(crate) logged: Range<u64>,
    pub(crate) has_segments: bool,
    pub(crate) is_truncated: bool,
    /// Whether the commit creates the table.
    pub(crate) is_created: bool,
    /// Whether old rows are named by a replica identity: the table has one, and it had one before the commit if that matters.
    pub(crate) has_identity: bool,
    pub(crate) hints: WriteHints,
}

impl Write {
    /// Whether the write is a few deleted rows and rows of the log.
    pub(crate) fn is_small(&self) -> bool {
        !self.has_segments && !self.is_truncated && self.deleted_weight() <= SMALL_ROWS_MAX
    }

    /// Returns the number of deleted rows, weighted by the memory that their values may take.
    pub(crate) fn deleted_weight(&self) -> u64 {
        self.deleted.len() * if self.route.sends_old_rows() { WHOLE_ROW_WEIGHT } else { 1 }
    }

    /// Whether the write has old rows that the table's replica identity does not name for certain, because the commit has moved the
    /// identity to another key. `before` is the table's definition before the commit.
    pub(crate) fn lacks_identity_of_old_rows(&self, before: &TableDef, first_new: RowId) -> bool {
        let Some((_, key)) = self.route.table.identity_key() else { return false };
        let had_key = before.certain_keys().any(|(.., earlier)| earlier.iter().all(|id| key.contains(id)));
        let sends_old_rows = self.route.actions.intersects(Actions::UPDATE | Actions::DELETE);
        sends_old_rows && !had_key && self.deleted.iter().next().is_some_and(|row| row < first_new)
    }

    /// Returns the number of deleted rows that earlier commits had written. The write must be small.
    pub(crate) fn old_count(&self) -> usize {
        match self.logged.is_empty() {
            true => self.deleted.len() as usize,
            false => self.deleted.iter().take_while(|row| row.0 < self.logged.start).count(),
        }
    }

    pub(crate) fn is_dead(&self, id: u64) -> bool {
        self.deleted.contains(RowId(id))
    }

    /// Returns the kinds of statements that may have deleted and added the write's rows. Hints that cannot explain the rows do not count.
    pub(crate) fn actions(&self, has_new_rows: bool) -> Actions {
        let hinted = self.hints.actions;
        let explains_deleted = self.deleted.is_empty() || hinted.intersects(Actions::UPDATE | Actions::DELETE);
        let explains_new = !has_new_rows || hinted.intersects(Actions::INSERT | Actions::UPDATE);
        if explains_deleted && explains_new && !self.hints.is_rewrite { hinted } else { Actions::ALL }
    }

    /// Returns a key that orders a commit's writes for consumers that check foreign keys: referenced tables first, but tables that only
    /// lose rows last, and in reverse.
    fn order(&self) -> (bool, i64, TableId) {
        let only_deletes = self.logged.is_empty() && !self.has_segments;
        (only_deletes, if only_deletes { -self.route.rank } else { self.route.rank }, self.route.table.id)
    }
}

/// Whether a change may belong to a write that is not [small](Write::is_small).
pub(crate) fn may_be_large(change: &Change) -> bool {
    match change {
        Change::RowsDeleted { rows, .. } => rows.len() * WHOLE_ROW_WEIGHT > SMALL_ROWS_MAX,
        Change::Truncated(_) | Change::SegmentAdded(_) | Change::SegmentShared { .. } | Change::SegmentAdopted { .. } => true,
        _ => false,
    }
}

/// Returns the writes among a commit's changes, in the order in which they are sent. `route` says how a table is published, if it is.
pub(crate) fn writes_of<E>(
    changes: &[Change],
    hints: &[(TableId, WriteHints)],
    mut route: impl FnMut(TableId) -> Result<Option<Arc<Route>>, E>,
) -> Result<Vec<Write>, E> {
    let created = changes.iter().filter_map(|change| match change.as_catalog()? {
        CatalogChange::CreateTable(table) => Some(table.id),
        _ => None,
    });
    let created: foldhash::HashSet<TableId> = created.collect();
    let (mut writes, mut current, mut is_published, mut has_limit) = (Vec::<Write>::new(), None, false, false);
    // The changes of a write are adjacent, and both lists have the writes in the same order.
    let mut hints = hints.iter();
    for change in changes {
        let Some(table) = written_table(change) else { continue };
        if current.replace(table) != Some(table) {
            let own = hints.clone().position(|(of, _)| *of == table).and_then(|at| hints.nth(at));
            let found = route(table)?;
            (is_published, has_limit) = (found.is_some(), false);
            writes.extend(found.map(|route| Write {
                has_identity: route.table.has_replica_identity(),
                route,
                deleted: RowSet::default(),
                logged: 0..0,
                has_segments: false,
                is_truncated: false,
                is_created: created.contains(&table),
                hints: own.map(|(_, hints)| *hints).unwrap_or_default(),
            }));
        }
        let Some(write) = writes.last_mut().filter(|_| is_published) else { continue };
        match change {
            Change::Truncated(_) => write.is_truncated = true,
            Change::DeltaAdded { delta, .. } => write.logged = delta.first.0..delta.first.0 + delta.rows,
            Change::RowLimit { .. } => has_limit = true,
            // The deleted rows that a clone inherits come before its row limit, and were never rows of the clone.
            Change::RowsDeleted { rows, .. } if has_limit || !write.is_created => write.deleted = rows.clone(),
            Change::RowsDeleted { .. } => {}
            _ => write.has_segments = true,
        }
    }
    // The truncation of a new table is sent only for rows that it has removed, since a DELETE of those would need a replica identity.
    for write in writes.iter_mut().filter(|write| write.is_created) {
        write.is_truncated &= !write.deleted.is_empty() && !write.hints.is_rewrite && write.route.sent_as.id == write.route.table.id;
    }
    writes.retain(|write| !(write.is_truncated && write.hints.is_rewrite && write.hints.actions.is_empty()));
    writes.sort_by_key(Write::order);
    Ok(writes)
}

/// Returns the table whose rows a change writes.
pub(crate) fn written_table(change: &Change) -> Option<TableId> {
    match change {
        Change::Truncated(table)
        | Change::DeltaAdded { table, .. }
        | Change::SegmentShared { table, .. }
        | Change::SegmentAdopted { table, .. }
        | Change::RowsDeleted { table, .. }
        | Change::RowLimit { table, .. } => Some(*table),
        Change::SegmentAdded(segment) => Some(segment.table),
        Change::Catalog(_) | Change::DeltaSealed { .. } | Change::SegmentRemoved { .. } | Change::RowsPurged { .. } => None,
        Change::Streamed(_) | Change::SlotSet(_) | Change::SlotDropped(_) | Change::Xid(_) => None,
    }
}
