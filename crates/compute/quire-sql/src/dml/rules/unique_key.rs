//! Unique keys: which keys a change affects, how they are locked, when they are checked, and what a duplicate means.
//!
//! A key with a null is never a duplicate. `UniqueKey` has the error for a violation.

use std::sync::Arc;

use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{ConstraintDef, Deferrable, LockMode, Outcome, TableDef};

use crate::SqlError;
use crate::base::errors::outcome_error;
use crate::dml::triggers::trigger_access::TableAccess;
use crate::transaction::row_events::Operation;

/// Whether an UPDATE that sets the columns at `set` can change a key over the columns at `key`.
#[inline]
pub(crate) fn sets_key(key: &[usize], set: &[usize]) -> bool {
    key.iter().any(|position| set.contains(position))
}

/// Returns the mode in which an UPDATE locks a row: the strong mode if it changes a key that a foreign key could reference.
///
/// `set` has the positions of the assigned columns. `changes` gets an index into `set` and the position there, and says whether the
/// column's value changes.
#[inline]
pub(crate) fn update_lock_mode(table: &TableDef, set: impl Iterator<Item = usize>, changes: impl Fn(usize, usize) -> bool) -> LockMode {
    let is_in_key = |position: usize| table.unique_keys().any(|(.., columns)| columns.contains(&table.columns[position].id));
    if set.enumerate().any(|(index, position)| is_in_key(position) && changes(index, position)) {
        LockMode::Delete
    } else {
        LockMode::Update
    }
}

/// Whether the lock on a deleted row is also the lock on the row's value of a key. `row_key` is the ordinal of the key that names the
/// table's rows in locks.
///
/// A row that the transaction has written itself does not count: an earlier update may have locked its old version in a weaker mode.
#[inline]
pub(crate) fn is_locked_with_row(key: &UniqueKey, row_key: Option<u32>, is_own_row: bool) -> bool {
    row_key == Some(key.ordinal) && !is_own_row
}

/// Whether a statement checks unique keys after each row instead of at its end. An INSERT does so if its BEFORE ROW triggers write,
/// because the next row's trigger could remove a duplicate.
pub(crate) fn checks_after_each_row(trigger_access: TableAccess, operations: &[Operation]) -> bool {
    trigger_access == TableAccess::Writes && operations == [Operation::Insert]
}

/// Whether a constraint may be checked before the end of the statement. A DEFERRABLE one may not, even while it is IMMEDIATE.
pub(crate) fn allows_early_check(constraint: &ConstraintDef) -> bool {
    constraint.deferrable == Deferrable::Not
}

/// Returns the serialization failure that replaces a unique violation if the transaction has read the table and its snapshot does not
/// have the key: the transaction may have inserted the key for that reason.
pub(crate) fn duplicate_after_read(table: &Arc<TableDef>) -> SqlError {
    outcome_error(&Outcome::ReadConflict { table: table.id }, |_| Some(table.clone()))
}
