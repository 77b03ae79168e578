//! The formats of COPY: text, CSV, binary, JSON Lines, Parquet and, for output, Arrow.
//!
//! [`CopyDecoder`] turns a client's or a file's bytes into Arrow columns, and [`CopyEncoder`] turns batches into CopyData messages. This
//! crate reads and writes no table, and no file but temporary ones.
#![forbid(unsafe_code)]

mod block;
mod causes;
mod decode;
mod decode_binary;
mod decode_json;
mod decode_parquet;
mod decode_text;
mod encode;
mod encode_arrow;
mod encode_parquet;
mod extensions;
mod file_columns;
mod first_row;
mod lines;
mod options;
mod parquet_process;
mod parquet_reader;
mod parquet_values;
mod part;
mod partitioned_rows;
mod skipped_rows;
mod source;
mod split;
mod statement_options;
#[cfg(test)]
mod tests;

pub use decode::CopyDecoder;
pub use encode::CopyEncoder;
pub use first_row::FirstRow;
pub use options::{Compression, CopyError, CopyFormat, CopyOptions, Header, LogVerbosity, OnError};
pub use parquet_process::READ_PARQUET;
pub use parquet_reader::read_parquet;
pub use parquet_values::assigned;
pub use part::CopyPart;
pub use partitioned_rows::{PartitionedRows, SpilledPartition};
pub use source::Source;
