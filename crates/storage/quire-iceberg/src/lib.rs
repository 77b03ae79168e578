//! Builds Iceberg format 2 files for a table whose data files are Quire's segments. No IO and no clock.
//!
//! `columns` decides which columns can be published and as which type, `numerics` which decimal type holds a column's values, and `values`
//! which rows a reader would misread. `field_ids` gives each type of a column its field id. `vectors` converts vectors. `data_files`
//! describes segments, and writes what segments lack: unsealed rows, converted copies and position deletes. `manifests` lists those files,
//! and `metadata` builds the file from which a reader starts.
#![forbid(unsafe_code)]

mod columns;
pub use columns::{iceberg_type, is_converted, is_measured, table_omission};

mod numerics;
pub use numerics::{NumericSize, Scales, as_published};

mod field_ids;
pub use field_ids::FieldTypes;

mod vectors;

mod values;
pub use values::{may_be_misread, misread_rows};

mod data_files;
pub use data_files::{DataFile, DataWriter, position_deletes};

mod manifests;
pub use manifests::{Content, Manifest, manifest, manifest_list};

mod metadata;
pub use metadata::{Snapshot, schema, table_metadata};

/// The reason that an Iceberg file could not be built. The table keeps its last published snapshot.
#[derive(Debug, thiserror::Error)]
pub enum IcebergError {
    /// Values do not fit their column.
    #[error(transparent)]
    Arrow(#[from] arrow::error::ArrowError),
    /// The rows could not be encoded as Parquet.
    #[error(transparent)]
    Parquet(#[from] parquet::errors::ParquetError),
    /// A manifest could not be encoded as Avro.
    #[error(transparent)]
    Avro(#[from] apache_avro::Error),
}
