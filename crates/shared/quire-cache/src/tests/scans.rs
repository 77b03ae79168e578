//! Which pages of scans stay in memory, and how the others are read again.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{ArrayRef, UInt8Array};
use bytes::Bytes;
use quire_types::ScanExtent;

use super::{bytes, read};
use crate::packed_tier::PackedTier;
use crate::{CacheOptions, PageCache};

fn numbers(bytes: Bytes) -> ArrayRef {
    Arc::new(UInt8Array::from(bytes.to_vec()))
}

/// Opens a cache whose memory holds about 100 pages.
async fn open(dir: &Path) -> PageCache {
    open_with_memory(dir, 10 << 20).await
}

async fn open_with_memory(dir: &Path, memory_bytes: u64) -> PageCache {
    let options = CacheOptions { dir: Some(dir.into()), memory_bytes, disk_bytes: 256 << 20, has_scans: true, name: "test" };
    PageCache::open(options, Arc::new(super::Source::default())).await.unwrap()
}

/// Scans pages and checks their values. Returns how many pages were decoded.
async fn scan(cache: &PageCache, id: u64, pages: Range<u32>) -> usize {
    let extent = ScanExtent { id, bytes: pages.len() as u64 * 100_000 };
    let (decodes, decoded) = std::sync::mpsc::channel();
    for number in pages {
        let decodes = decodes.clone();
        let decode = move |bytes| decodes.send(()).map(|()| numbers(bytes)).map_err(|error| error.to_string());
        assert_eq!(&cache.scanned(read(number), extent, decode).await.unwrap().0, &numbers(bytes(number)));
    }
    decoded.try_iter().count()
}

fn resident(cache: &PageCache, pages: Range<u32>) -> usize {
    pages.filter(|number| cache.is_resident(&read(*number).page)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_of_more_than_the_memory_leaves_the_memory_alone_and_is_decoded_once() {
    let dir = tempfile::tempdir().unwrap();
    let cache = open(dir.path()).await;
    scan(&cache, 1, 0..10).await;
    assert_eq!([scan(&cache, 2, 1000..1300).await, scan(&cache, 3, 1000..1300).await], [300, 0]);
    assert_eq!([resident(&cache, 0..10), resident(&cache, 1000..1300)], [10, 0]);

    cache.packed_tier().unwrap().damage(&read(1000).page).unwrap();
    assert_eq!([scan(&cache, 4, 1000..1300).await, scan(&cache, 5, 1000..1300).await], [1, 0]);
    assert_eq!(cache.stats().corrupt, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_that_fits_evicts_other_pages_once_it_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let cache = open(dir.path()).await;
    for first in (0..200).step_by(10) {
        scan(&cache, 1, first..first + 10).await;
    }
    // Without the passing pages, each read is a miss.
    let missing = |id| {
        cache.retain_segments(&[read(0).page.segment].into());
        scan(&cache, id, 1000..1020)
    };
    missing(2).await;
    missing(2).await;
    assert_eq!(resident(&cache, 1000..1020), 0);
    missing(3).await;
    assert!(resident(&cache, 1000..1020) > 0);
}

#[tokio::test]
async fn a_full_packed_tier_evicts_only_what_is_unused() {
    let dir = tempfile::tempdir().unwrap();
    let tier = PackedTier::new(dir.path().into(), 1_000_000);
    let put = |pages: Range<u32>| pages.for_each(|number| tier.put(read(number).page, &numbers(bytes(number))));
    let held = || (0..40).filter(|number| tier.has(&read(*number).page)).collect::<Vec<_>>();
    put(0..20);
    assert_eq!(held(), (0..10).collect::<Vec<_>>());
    tier.leave_unused();
    assert!(tier.get(&read(3).page).unwrap().is_some());
    put(20..40);
    assert_eq!(held(), [3].into_iter().chain(20..29).collect::<Vec<_>>());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_packed_tier_that_cannot_write_has_no_pages() {
    let dir = tempfile::tempdir().unwrap();
    let tier = PackedTier::new(dir.path().join("gone"), 1_000_000);
    tier.put(read(1).page, &numbers(bytes(1)));
    assert!(tier.get(&read(1).page).unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_scans_page_that_finds_free_memory_is_written_to_disk_only_after_an_eviction() {
    let dir = tempfile::tempdir().unwrap();
    let cache = open_with_memory(dir.path(), 100 << 20).await;
    let on_disk = |pages: Range<u32>| pages.filter(|number| cache.has_on_disk(&read(*number))).count();
    scan(&cache, 1, 0..50).await;
    scan(&cache, 2, 50..60).await;
    assert_eq!([on_disk(0..50), on_disk(50..60), cache.hot_pages().len()], [0, 10, 60]);
    cache.resize_memory(0);
    assert_eq!(cache.hot_pages(), []);
    cache.resize_memory(100 << 20);
    scan(&cache, 3, 0..50).await;
    assert_eq!(on_disk(0..50), 50);
}
