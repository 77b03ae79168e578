//! A table as DataFusion sees it: scans, keys, statistics, rows from the caches and from storage.

pub(crate) mod aggregations;
pub(crate) mod computed_lookup;
pub(crate) mod delta_runs;
pub(crate) mod document_parts;
pub(crate) mod hashed_keys;
pub(crate) mod index_order;
pub(crate) mod join_keys;
pub(crate) mod kept_parts;
pub(crate) mod key_form;
mod key_reader;
pub(crate) mod lookup;
mod page_looks;
pub(crate) mod page_reader;
pub(crate) mod partition_pruning;
pub(crate) mod partitions;
pub(crate) mod permits;
pub(crate) mod provider;
pub(crate) mod read_set;
pub(crate) mod read_set_keys;
pub(crate) mod row_places;
pub(crate) mod scan_exec;
pub(crate) mod statistics;
pub(crate) mod stored_keys;
mod strip_reader;
mod term_lookup;
pub(crate) mod unique_key;
pub(crate) mod usage;
