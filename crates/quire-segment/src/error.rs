//! Errors of encoding and decoding.

use arrow::error::ArrowError;
use parquet::errors::ParquetError;
use quire_types::SegmentId;

/// Why rows do not encode or a page does not decode.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    /// The Parquet library refused.
    #[error(transparent)]
    Parquet(#[from] ParquetError),
    /// An Arrow kernel refused.
    #[error(transparent)]
    Arrow(#[from] ArrowError),
    /// A later version of Quire wrote it.
    #[error("segment {segment} has format {format}, which only a later version of Quire reads: upgrade this node")]
    Newer {
        /// The segment.
        segment: SegmentId,
        /// Its format.
        format: String,
    },
    /// Bytes, footer and manifest do not fit together.
    #[error("{0}")]
    Inconsistent(String),
}
