//! The lake from SQL: foreign tables over Parquet folders and Iceberg tables, `read_parquet` and its kin, and the files of COPY.
//!
//! This crate reaches no object store. It asks storage for the files of the locations that the operator has named, and knows no sessions.
//!
//! `folders` or `iceberg` lists a table's files. `table_files` prunes the list, `slices` describes each remaining file as a segment, and
//! the scan of Quire's own tables reads its pages from `file_pages`. `readers` has the child processes in which `parquet_files` decodes.
#![forbid(unsafe_code)]
// The compiler proves `Send` through all nested futures of a read.
#![recursion_limit = "256"]

mod address;
mod columns;
pub mod copy_from;
pub mod copy_to;
mod errors;
mod estimates;
mod file_bytes;
mod file_pages;
mod folders;
mod iceberg;
mod key_columns;
mod lake;
mod listed_tables;
mod listing;
pub mod options;
mod parquet_files;
mod readers;
mod slices;
mod table_files;
pub mod text_files;

pub use address::{Address, permitted_address};
pub use columns::InferredColumn;
pub use errors::FILES_MAX;
pub use lake::Lake;
pub use listed_tables::{ListedTables, PresumedFiles};
pub use readers::{READ_LAKE, reader_process_ids, serve_lake_reads};
