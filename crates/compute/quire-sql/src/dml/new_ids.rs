//! The ids that a statement's new rows get, for `ctid` in RETURNING and for cursors that stay on an updated row.
//!
//! Buffered rows are numbered in the order in which they are written. So the ids are known if nothing else has added rows to the table
//! during the statement, and no row has gone to a segment.

use std::ops::Range;

use quire_binder::tree::{CURRENT_OF, Change, Expr, ExprKind, HiddenColumn};
use quire_types::TableId;

use crate::transaction::pending_write::next_own_id;
use crate::transaction::state::Transaction;

/// The end of a transaction's own rows in a table, before a statement adds to them.
pub(super) struct NewIds {
    table: TableId,
    first: u64,
    segments: usize,
}

impl NewIds {
    pub(super) fn from_now(table: TableId, transaction: &Transaction) -> NewIds {
        let own = transaction.own().get(&table);
        NewIds { table, first: next_own_id(own), segments: own.map_or(0, |own| own.segments.len()) }
    }

    /// Returns the ids of the `count` rows that the statement has written, or `None` if they are not known.
    pub(super) fn of_written(&self, count: u64, transaction: &Transaction) -> Option<Range<u64>> {
        let now = NewIds::from_now(self.table, transaction);
        (now.first == self.first + count && now.segments == self.segments).then_some(self.first..now.first)
    }

    /// Records what has become of the row `id`, which the statement has updated or deleted by WHERE CURRENT OF, if that is known.
    pub(super) fn record_successor(&self, id: u64, is_update: bool, transaction: &mut Transaction) {
        if let Some(mut written) = self.of_written(u64::from(is_update), transaction)
            && let Some(write) = transaction.existing_write(self.table)
        {
            write.successors.insert(id, written.next());
        }
    }
}

/// Whether an expression reads the `ctid` of a statement's target.
pub(super) fn reads_place(value: &Expr, change: &Change) -> bool {
    let id = HiddenColumn::Ctid.id(change.target.id);
    value.any(&mut |expr| expr.as_column() == Some(id))
}

/// Whether RETURNING reads the `ctid` of the rows that the statement writes.
pub(super) fn returns_new_places(change: &Change) -> bool {
    change.returning.iter().flat_map(|returning| &returning.values).any(|value| reads_place(value, change))
}

/// Whether RETURNING reads the `ctid` of `old`.
pub(super) fn returns_old_places(change: &Change) -> bool {
    change.found_values().iter().any(|(_, value)| reads_place(value, change))
}

/// Whether a statement has WHERE CURRENT OF.
pub(super) fn is_positioned(change: &Change) -> bool {
    let mut is_call = |expr: &Expr| matches!(&expr.kind, ExprKind::Call(call) if call.function.name() == CURRENT_OF);
    change.filter.as_ref().is_some_and(|filter| filter.any(&mut is_call))
}
