//! Reads a table's rows on a compute node, for DataFusion's plans and for row programs.
//!
//! `provider` and `scan_exec` give DataFusion a table's scan and statistics. `cursor` reads rows one at a time through `indexes`. Both get pages
//! and delta rows from `page_reader`. This crate knows no sessions or transactions, and writes no rows.
#![forbid(unsafe_code)]
// The compiler proves `Send` through all nested futures of a read, down to the reading of a page.
#![recursion_limit = "256"]

pub mod access;
pub mod aggregations;
pub mod cursor;
mod delta_runs;
pub mod document_parts;
pub mod foreign;
pub mod indexes;
pub mod join_keys;
mod kept_parts;
mod long_batches;
pub mod marks;
pub mod nearest;
mod page_loader;
mod page_looks;
pub mod page_reader;
pub mod partition_pruning;
pub mod partitions;
pub mod permits;
pub mod prewarm;
pub mod provider;
pub mod read_set;
mod read_set_keys;
mod read_set_regions;
mod row_fetch;
pub mod row_places;
mod row_reader;
pub mod samples;
pub mod scan_exec;
mod scan_source;
mod statistics;
mod stored_comparisons;
mod strip_reader;
pub mod text_search;
pub mod usage;
pub mod warm_start;
