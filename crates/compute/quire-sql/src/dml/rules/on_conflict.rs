//! ON CONFLICT: which constraints decide whether a row conflicts, how that row is locked, and the errors.

use quire_error::sqlstate;
use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{LockMode, TableDef};

use crate::SqlError;
use crate::dml::rules::unique_key::{allows_early_check, update_lock_mode};

/// The most locks that a transaction may hold and still lock the keys of its upserts. Beyond this limit, it fails with 40001 if another
/// transaction inserts such a key first.
pub(crate) const LOCKS_MAX: usize = 1 << 18;

/// The constraints by which ON CONFLICT decides whether a new row conflicts, by their ordinals.
pub(crate) struct Arbiters {
    keys: Vec<usize>,
    pub(crate) exclusions: Vec<usize>,
}

impl Arbiters {
    /// Selects the `chosen` constraint, or without one all unique keys and exclusion constraints. `keys` are the table's unique keys.
    ///
    /// Fails with 55000 for a deferrable arbiter, because a conflict has to be known when the row arrives.
    pub(crate) fn of<'a>(table: &TableDef, keys: impl Iterator<Item = &'a UniqueKey>, chosen: Option<usize>) -> Result<Arbiters, SqlError> {
        let decides = |ordinal: &usize| chosen.is_none_or(|chosen| chosen == *ordinal);
        let keys: Vec<usize> = keys.map(|key| key.ordinal as usize).filter(decides).collect();
        let excludes = |ordinal: &usize| table.constraints[*ordinal].kind.exclusion().is_some();
        let exclusions: Vec<usize> = (0..table.constraints.len()).filter(decides).filter(excludes).collect();
        let mut constraints = exclusions.iter().chain(&keys).map(|ordinal| &table.constraints[*ordinal]);
        if let Some(deferrable) = constraints.find(|constraint| !allows_early_check(constraint)) {
            let message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).on_table(table).on_constraint(&deferrable.name));
        }
        Ok(Arbiters { keys, exclusions })
    }

    /// Whether a unique key is one of the arbiters of ON CONFLICT.
    pub(crate) fn contains(&self, key: &UniqueKey) -> bool {
        self.keys.contains(&(key.ordinal as usize))
    }
}

/// Returns the mode in which DO UPDATE locks a conflicting row. As in PostgreSQL, the columns that SET names decide it, not their values.
pub(crate) fn conflict_lock_mode(table: &TableDef, set: impl Iterator<Item = usize>) -> LockMode {
    update_lock_mode(table, set, |_, _| true)
}

/// Returns the error for a DO UPDATE that conflicts with a row which the same statement has inserted or updated.
pub(crate) fn upserted_twice() -> SqlError {
    SqlError::new(sqlstate::CARDINALITY_VIOLATION, "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .with_hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}
