//! Uploads segments to the object store before a log entry references them.

use bytes::Bytes;
use quire_objects::{ObjectError, Objects};
use quire_types::SegmentMeta;

/// Why a segment was not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PutError {
    /// The object store rejected the segment.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// An object with this randomly chosen name already exists, which indicates two generators with the same seed.
    #[error("object {0} exists with other content")]
    Taken(String),
}

/// Durably uploads segments and returns their metadata. `by` labels the writer in the metric.
pub(crate) async fn all(objects: &Objects, segments: Vec<(SegmentMeta, Bytes)>, by: &'static str) -> Result<Vec<SegmentMeta>, PutError> {
    let mut metas = Vec::with_capacity(segments.len());
    for (meta, bytes) in segments {
        let key = SegmentMeta::object_key(meta.table, meta.id, meta.term);
        let length = bytes.len() as u64;
        if !objects.put(&key, bytes).await? {
            return Err(PutError::Taken(key));
        }
        metrics::counter!("quire_storage_written_bytes_total", "by" => by).increment(length);
        metas.push(meta);
    }
    Ok(metas)
}

/// Removes the uploaded segments of a delta flush (seal) or compaction that did not and will not commit.
pub(crate) async fn remove(objects: &Objects, segments: &[SegmentMeta]) {
    for meta in segments {
        let key = SegmentMeta::object_key(meta.table, meta.id, meta.term);
        if let Err(error) = objects.delete(&key).await {
            tracing::info!(key, %error, "an orphan object stays");
        }
    }
}
