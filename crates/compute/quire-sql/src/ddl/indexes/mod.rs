//! CREATE, ALTER and DROP INDEX.

pub(super) mod concurrent_index;
pub(crate) mod index_forms;
pub(super) mod index_options;
pub(crate) mod index_statements;
