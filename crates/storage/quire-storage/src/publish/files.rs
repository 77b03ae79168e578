//! Manages the objects below `iceberg/<log>/`. Each is written once, and removed some time after the last snapshot that references it was
//! replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::random;
use quire_objects::{ObjectError, Objects};
use quire_types::{Lsn, TableId, page_checksum};

use super::table::Table;
use crate::replica::Replica;

/// The minimum interval between garbage collections of Iceberg files.
const COLLECT_INTERVAL: Duration = Duration::from_secs(5);
/// The time after which a collection of Iceberg files starts no further deletes, because the next snapshot waits for it.
const COLLECT_MAX: Duration = Duration::from_secs(2);
const REMOVED_AT_ONCE: usize = 64;
const METADATA_SUFFIX: &str = "metadata.json";

pub(super) struct Files {
    objects: Objects,
    /// The prefix that turns an object key into a URL.
    root: String,
    folder: String,
    pub(super) keep: Duration,
    /// The time since which no Iceberg snapshot has referenced each file, by URL; `None` while the file is in use.
    unused: Mutex<BTreeMap<String, Option<Instant>>>,
    /// The time of the last garbage collection of Iceberg files, and whether the files of earlier leaders have been listed.
    collected: Mutex<(Instant, bool)>,
    /// The checksum and the URL of the metadata file that was last written for the catalog, by table. These files are in use.
    served: Mutex<BTreeMap<TableId, (u64, String)>>,
}

impl Files {
    pub(super) fn new(objects: Objects, folder: String, keep: Duration) -> Files {
        let root = format!("{}/", objects.url().trim_end_matches('/'));
        Files {
            objects,
            root,
            folder,
            keep,
            unused: Mutex::default(),
            collected: Mutex::new((clock::now(), false)),
            served: Mutex::default(),
        }
    }

    pub(super) fn url(&self, key: &str) -> String {
        format!("{}{key}", self.root)
    }

    /// The URL of a table's folder.
    pub(super) fn location(&self, table: TableId) -> String {
        self.url(&format!("{}/{table}", self.folder))
    }

    /// Returns a new URL in a table's `data` or `metadata` folder, which no other leader chooses. The names sort by LSN.
    pub(super) fn new_url(&self, table: TableId, lsn: Lsn, (folder, suffix): (&str, &str)) -> String {
        format!("{}/{folder}/{:020}-{:016x}.{suffix}", self.location(table), lsn.0, random::u64())
    }

    /// Notes an Iceberg file that is about to be written, for garbage collection. Returns the file's object key.
    pub(super) fn begin(&self, url: &str) -> String {
        self.unused.lock().insert(url.to_string(), None);
        url[self.root.len()..].to_string()
    }

    /// Uploads an Iceberg file unless it already exists.
    pub(super) async fn put(&self, url: &str, bytes: Bytes) -> Result<(), ObjectError> {
        metrics::counter!("quire_storage_written_bytes_total", "by" => "iceberg").increment(bytes.len() as u64);
        self.objects.put_if_absent(&self.begin(url), bytes).await.map(drop)
    }

    /// Uploads a new metadata file of a table, and returns its URL.
    pub(super) async fn put_metadata(&self, table: TableId, lsn: Lsn, metadata: Bytes) -> Result<String, ObjectError> {
        let url = self.new_url(table, lsn, ("metadata", METADATA_SUFFIX));
        self.put(&url, metadata).await?;
        Ok(url)
    }

    /// Returns the URL of a file with the metadata that the catalog is about to serve. The first request for this metadata writes the file.
    pub(super) async fn serve_metadata(&self, table: TableId, lsn: Lsn, metadata: &str) -> Result<String, ObjectError> {
        let checksum = page_checksum(metadata.as_bytes());
        let last = self.served.lock().get(&table).cloned();
        if let Some((_, url)) = last.filter(|(served, _)| *served == checksum) {
            return Ok(url);
        }
        let url = self.put_metadata(table, lsn, Bytes::copy_from_slice(metadata.as_bytes())).await?;
        self.served.lock().insert(table, (checksum, url.clone()));
        Ok(url)
    }

    /// Reads the metadata file of a table that has the highest LSN, whichever leader wrote it.
    pub(super) async fn newest_metadata(&self, table: TableId) -> Result<Option<Bytes>, ObjectError> {
        let found = self.objects.list(&format!("{}/{table}/metadata", self.folder)).await?;
        let Some(newest) = found.iter().rfind(|object| object.key.ends_with(METADATA_SUFFIX)) else { return Ok(None) };
        self.objects.get_range(&newest.key, 0..newest.bytes).await.map(Some)
    }

    pub(super) async fn length(&self, url: &str) -> Result<u64, ObjectError> {
        Ok(self.objects.head(&url[self.root.len()..]).await?.bytes)
    }

    /// Deletes the Iceberg files that none of these tables had referenced for the retention time at `expired_at`, the time by which the
    /// tables have expired their snapshots.
    pub(super) async fn collect(&self, tables: Vec<&Table>, replica: &Replica, expired_at: Instant) -> Result<(), ObjectError> {
        let (now, (last, has_listed)) = (clock::now(), *self.collected.lock());
        if now - last < COLLECT_INTERVAL {
            return Ok(());
        }
        self.collected.lock().0 = now;
        if !has_listed {
            let found = self.objects.list(&self.folder).await?;
            self.unused.lock().extend(found.iter().map(|object| (self.url(&object.key), None)));
            self.collected.lock().1 = true;
        }
        let due = self.due(&tables, now, expired_at);
        // Another leader may use a converted copy again.
        if due.is_empty() || replica.linearize().await.is_err() {
            return Ok(());
        }
        for urls in due.chunks(REMOVED_AT_ONCE) {
            if clock::since(now) < COLLECT_MAX {
                try_join_all(urls.iter().map(|url| self.objects.delete(&url[self.root.len()..])).collect::<Vec<_>>()).await?;
                let mut unused = self.unused.lock();
                for url in urls {
                    unused.remove(url);
                }
            }
        }
        Ok(())
    }

    fn due(&self, tables: &[&Table], now: Instant, expired_at: Instant) -> Vec<String> {
        let published: BTreeSet<TableId> = tables.iter().map(|table| table.publication.table).collect();
        let mut served = self.served.lock();
        served.retain(|table, _| published.contains(table));
        let mut unused = self.unused.lock();
        unused.values_mut().for_each(|since| *since = since.or(Some(now)));
        for url in tables.iter().flat_map(|table| table.urls()).chain(served.values().map(|(_, url)| url)) {
            unused.get_mut(url).into_iter().for_each(|since| *since = None);
        }
        unused.iter().filter(|(_, since)| since.is_some_and(|since| since + self.keep <= expired_at)).map(|(url, _)| url.clone()).collect()
    }
}
