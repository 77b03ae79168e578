//! Iceberg's files, in format 2, for a table whose data files are Quire's segments. Pure: no IO and no clock.
//!
//! How data goes through it: `columns` says what of a table can be published and as which type, `numerics` which decimal holds a
//! column's values, and `values` which rows a reader would misread.
//! `data_files` describes segments, and writes what segments do not have: unsealed rows, converted copies and deleted positions.
//! `manifests` lists those files, and `metadata` makes the file with which a reader begins.
#![forbid(unsafe_code)]

mod columns;
pub use columns::{iceberg_type, is_converted, table_omission};

mod numerics;
pub use numerics::{NumericSize, Scales, as_published};

mod values;
pub use values::{may_be_misread, misread_rows};

mod data_files;
pub use data_files::{DataFile, DataWriter, position_deletes};

mod manifests;
pub use manifests::{Content, Manifest, manifest, manifest_list};

mod metadata;
pub use metadata::{Snapshot, schema, table_metadata};

/// Why a file cannot be made. Its table stays as it was published last.
#[derive(Debug, thiserror::Error)]
pub enum IcebergError {
    /// Values do not fit their column.
    #[error(transparent)]
    Arrow(#[from] arrow::error::ArrowError),
    /// Rows do not encode.
    #[error(transparent)]
    Parquet(#[from] parquet::errors::ParquetError),
    /// A manifest does not encode.
    #[error(transparent)]
    Avro(#[from] apache_avro::Error),
}
