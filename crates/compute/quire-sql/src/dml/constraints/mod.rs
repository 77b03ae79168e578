//! Enforces unique keys, foreign keys, exclusion constraints and row checks, immediately or at commit.

pub(crate) mod deferred_constraints;
pub(crate) mod error_values;
pub(crate) mod exclusions;
pub(super) mod foreign_key_values;
pub(crate) mod foreign_keys;
pub(crate) mod index_keys;
pub(crate) mod key_checks;
pub(crate) mod key_effects;
pub(crate) mod rechecks;
pub(crate) mod referencing_rows;
pub(super) mod referential_actions;
pub(crate) mod row_checks;
pub(crate) mod set_constraints;
pub(super) mod unique_keys;
