//! The rule of each constraint, written once for both executors.
//!
//! `rows` writes values one row at a time, and `batches` writes Arrow batches. Each has its own loops and lookups. Both ask these
//! functions which rows and keys are checked, which lock or action applies, and what the error says. Nothing here locks or reads rows.

pub(crate) mod foreign_key;
pub(super) mod on_conflict;
pub(crate) mod row_values;
pub(super) mod unique_key;
