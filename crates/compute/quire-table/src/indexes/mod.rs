//! Indexes and unique keys: how their entries are computed, and how lookups search them.

pub(crate) mod batch_index;
pub(crate) mod clustered_search;
pub mod computed_indexes;
pub(crate) mod computed_lookup;
mod filtered_keys;
pub mod index_order;
pub mod index_settings;
pub mod key_form;
pub(crate) mod key_range;
pub(crate) mod key_runs;
pub mod run_form;
pub mod run_forms;
pub(crate) mod scan_lookup;
pub(crate) mod seeks;
pub(crate) mod spans;
pub mod stored_keys;
pub(crate) mod term_lookup;
pub(crate) mod term_search;
pub mod unique_key;
pub(crate) mod walk;
