//! Ranges of the lake's files, which share the disk tier with pages.
//!
//! No manifest has a checksum of such a range, so its entry is the bytes, the key, and a checksum of both. Users choose the names of files,
//! and so a hash of the key only finds the entry: the whole key decides whether it is the right one.

use bytes::Bytes;
use futures::future::BoxFuture;
use quire_types::{ColumnId, PageId, SegmentId, page_checksum};

use super::PageCache;
use crate::disk::FILE_RANGE;

const CHECKSUM_BYTES: usize = size_of::<u64>();

impl PageCache {
    /// Returns the `length` bytes that were kept under `key`, if the disk has them undamaged.
    pub fn file_range<'a>(&'a self, key: &'a str, length: usize) -> BoxFuture<'a, Option<Bytes>> {
        Box::pin(async move {
            let disk = self.inner.disk.as_ref()?;
            let id = entry_id(key, length);
            let found = disk.get(id).await.transpose()?.ok().and_then(|entry| range_of(&entry, key, length));
            if found.is_none() {
                tracing::warn!(cache = self.inner.name, "a cached range of a file is damaged, reading it from its location");
                disk.remove(id);
            }
            found
        })
    }

    /// Keeps bytes on disk under a key that names the file, its version and the offset.
    pub fn keep_file_range(&self, key: &str, bytes: &[u8]) {
        if let Some(disk) = &self.inner.disk {
            disk.put(entry_id(key, bytes.len()), entry_of(key, bytes));
        }
    }
}

fn entry_id(key: &str, length: usize) -> PageId {
    PageId { segment: SegmentId(page_checksum(key.as_bytes())), row_group: FILE_RANGE, column: ColumnId(length as u32) }
}

fn entry_of(key: &str, bytes: &[u8]) -> Bytes {
    let mut entry = Vec::with_capacity(bytes.len() + key.len() + CHECKSUM_BYTES);
    entry.extend_from_slice(bytes);
    entry.extend_from_slice(key.as_bytes());
    let checksum = page_checksum(&entry);
    entry.extend_from_slice(&checksum.to_le_bytes());
    entry.into()
}

fn range_of(entry: &Bytes, key: &str, length: usize) -> Option<Bytes> {
    let (checked, checksum) = entry.split_last_chunk::<CHECKSUM_BYTES>()?;
    let is_right = checked.get(length..) == Some(key.as_bytes()) && page_checksum(checked) == u64::from_le_bytes(*checksum);
    is_right.then(|| entry.slice(..length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_gives_its_bytes_only_undamaged_and_for_its_key() {
        let entry = entry_of("a", b"bytes");
        assert_eq!(range_of(&entry, "a", 5), Some(Bytes::from_static(b"bytes")));
        assert_eq!(range_of(&entry, "b", 5), None);
        assert_eq!(range_of(&entry.slice(..3), "a", 5), None);
        for at in 0..entry.len() {
            let mut damaged = entry.to_vec();
            damaged[at] ^= 1;
            assert_eq!(range_of(&damaged.into(), "a", 5), None, "byte {at}");
        }
    }
}
