//! COPY's formats: text, CSV, binary, JSON Lines and Parquet, decoded to columns and encoded from them.

mod options;
pub(crate) use crate::dml::copy_format::options::{CopyError, CopyFormat, CopyOptions, Header};

mod decode;
pub(crate) use crate::dml::copy_format::decode::CopyDecoder;

mod decode_binary;

mod decode_json;
mod decode_parquet;
mod decode_text;
pub(crate) mod parquet_process;
pub(crate) mod parquet_reader;
mod parquet_values;

mod source;

mod block;

mod lines;

mod split;

mod causes;

mod encode;
pub(crate) use crate::dml::copy_format::encode::CopyEncoder;
pub use crate::dml::copy_format::encode::CopyPart;

mod encode_parquet;

#[cfg(test)]
mod tests;
