//! Compiles the expressions and predicates of indexes, and finds the run-time parameters that they depend on.

pub(crate) mod index_forms;
pub(super) mod index_values;
pub(super) mod settings_read;
