//! What Quire knows about the files of other programs: Parquet footers and types, and `key=value` folders.
//!
//! `quire load`, COPY and the lake share these rules, so that each reads a file alike. This crate opens no file.
#![forbid(unsafe_code)]

mod folders;
pub mod footers;
pub mod types;

pub use folders::{NULL_FOLDER, folder_text, partition_folder, partition_keys, partition_type, raw_partition_keys};
