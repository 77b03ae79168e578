//! Errors of encoding and decoding.

use arrow::error::ArrowError;
use parquet::errors::ParquetError;
use quire_types::SegmentId;

/// The reason that rows could not be encoded or a page could not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    /// An error from the Parquet library.
    #[error(transparent)]
    Parquet(#[from] ParquetError),
    /// An error from an Arrow kernel.
    #[error(transparent)]
    Arrow(#[from] ArrowError),
    /// The segment was written by a later version of Quire.
    #[error("segment {segment} has format {format}, which only a later version of Quire reads: upgrade this node")]
    Newer {
        segment: SegmentId,
        /// The segment's format version.
        format: String,
    },
    /// Bytes, footer and manifest do not fit together.
    #[error("{0}")]
    Inconsistent(String),
}
