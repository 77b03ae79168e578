//! Files of the lake, which others have written: the locations that the operator names, and the files in them.

use serde::{Deserialize, Serialize};

/// The most files in one listing. Their names take some hundred MB.
pub const LISTED_FILES_MAX: usize = 1_000_000;
/// The most bytes of a file in one request: three seconds of the slowest supported link, and much more than a round trip costs.
pub const FILE_PART_BYTES_MAX: u64 = 2 << 20;

/// A folder or a bucket's prefix that the operator has opened to SQL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocationInfo {
    pub name: String,
    /// The URL, which ends with `/`. That of a local folder is `file://` and its canonical path. Nothing in it is escaped.
    pub url: String,
    pub is_writable: bool,
    /// Whether the location has an Iceberg REST catalog.
    pub has_catalog: bool,
}

/// One version of a file in a location.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileInfo {
    /// The name relative to the location, or a whole URL as an Iceberg manifest spells it. Nothing in it is escaped.
    pub path: String,
    pub bytes: u64,
    /// A text that changes when the file is replaced. Empty for a file that promises never to change, which is read without a condition.
    pub etag: String,
    /// When the file was written, since 1970-01-01 UTC.
    pub modified_micros: i64,
}

/// Why a request for files of the lake has failed. Each variant holds its whole message.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FileError {
    /// The operator has named no such location.
    #[error("{0}")]
    UnknownLocation(String),
    /// The path is outside the location, the location is read-only, or its store denies access.
    #[error("{0}")]
    Forbidden(String),
    /// There is no such file, bucket, namespace or table.
    #[error("{0}")]
    Missing(String),
    /// The file was replaced or removed after it was listed.
    #[error("{0}")]
    Changed(String),
    /// A file of that name exists, and is left as it is.
    #[error("{0}")]
    Exists(String),
    /// The answer would exceed a limit.
    #[error("{0}")]
    TooMany(String),
    /// The request makes no sense, and no retry helps.
    #[error("{0}")]
    Invalid(String),
    /// Storage, the location's store or its catalog has failed. A later request may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// A question to a location's Iceberg REST catalog. Dots in `namespace` separate its levels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CatalogQuestion {
    /// The names of a namespace's tables.
    Tables { namespace: String },
    /// The current metadata of a table.
    Table { namespace: String, table: String },
}
