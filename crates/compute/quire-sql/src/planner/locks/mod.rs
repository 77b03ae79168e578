//! Plans a statement's table locks and its locking clauses, such as FOR UPDATE.

pub(crate) mod lock_limits;
pub(crate) mod lock_rows_exec;
pub(super) mod locked_relations;
pub(crate) mod table_locks;
