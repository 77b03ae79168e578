//! The table locks that DDL takes, and LOCK TABLE.

pub(super) mod lock_modes;
pub(crate) mod lock_table;
pub(crate) mod lock_waits;
