//! ON CONFLICT: which constraints decide whether a row conflicts, and the errors.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{Deferrable, TableDef};

use crate::SqlError;

/// The unique keys, and the ordinals of the exclusion constraints, that decide what conflicts: the chosen constraint, or all.
pub(crate) fn arbiters(
    table: &TableDef,
    keys: Vec<UniqueKey>,
    chosen: Option<usize>,
) -> Result<(Vec<Arc<UniqueKey>>, Vec<usize>), SqlError> {
    let decides = |ordinal: &usize| chosen.is_none_or(|chosen| chosen == *ordinal);
    let keys: Vec<_> = keys.into_iter().filter(|key| decides(&(key.ordinal as usize))).map(Arc::new).collect();
    let excludes = |ordinal: &usize| table.constraints[*ordinal].kind.exclusion().is_some();
    let excluding: Vec<usize> = (0..table.constraints.len()).filter(decides).filter(excludes).collect();
    excluding.iter().copied().chain(keys.iter().map(|key| key.ordinal as usize)).try_for_each(|ordinal| check_immediate(table, ordinal))?;
    Ok((keys, excluding))
}

/// 55000: what conflicts has to be known when the row comes.
fn check_immediate(table: &TableDef, ordinal: usize) -> Result<(), SqlError> {
    let constraint = &table.constraints[ordinal];
    if constraint.deferrable == Deferrable::Not {
        return Ok(());
    }
    let message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
    Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).on_table(table).on_constraint(&constraint.name))
}

pub(crate) fn twice() -> SqlError {
    SqlError::new(sqlstate::CARDINALITY_VIOLATION, "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .with_hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}

/// A transaction that would hold more locks takes none for its upserts. It gets 40001 if another one inserts such a key before its commit.
pub(crate) const LOCKS_MAX: usize = 1 << 18;
