//! Uploads segments to the object store before a log entry references them.

use bytes::Bytes;
use quire_objects::Objects;
use quire_types::SegmentMeta;

use crate::pages::{PageStore, StoreError};

/// Durably uploads segments and returns their metadata. `by` labels the writer in the metric.
pub(crate) async fn all(pages: &PageStore, segments: Vec<(SegmentMeta, Bytes)>, by: &'static str) -> Result<Vec<SegmentMeta>, StoreError> {
    let mut metas = Vec::with_capacity(segments.len());
    for (meta, bytes) in segments {
        let length = bytes.len() as u64;
        pages.store(meta.table, meta.id, meta.term, bytes).await?;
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
