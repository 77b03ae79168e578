//! Compiles the expressions and predicates of indexes, finds the run-time parameters that they depend on, and weighs BM25 queries.

pub(crate) mod index_forms;
pub(super) mod index_values;
pub(super) mod settings_read;
pub(crate) mod text_weights;
