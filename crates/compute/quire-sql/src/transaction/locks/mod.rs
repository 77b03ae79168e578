//! A transaction's locks on tables, rows and keys, and a session's advisory locks.

pub(crate) mod advisory_calls;
pub(crate) mod advisory_counts;
pub(crate) mod advisory_locks;
pub(super) mod drawn_keys;
pub(super) mod folded_locks;
pub(crate) mod key_locks;
pub(super) mod locked_rows;
mod own_xid;
pub(crate) mod postponed_locks;
pub(crate) mod row_handles;
pub(crate) mod row_locks;
pub(crate) mod settled_locks;
pub(crate) mod table_locks;
pub(crate) mod transaction_locks;
