//! Reads Iceberg tables of the formats 1, 2 and 3.
//!
//! `current` finds a table's current metadata, which is the only question that each query asks. `metadata` and `schema` parse it. The
//! snapshot's manifests are Avro, which `manifests` decodes in a child process. `snapshot` turns their entries into a [`Listing`], with the
//! partition values and bounds that `values` converts. `deletes` reads the rows that were deleted from a data file.
//!
//! No file but the metadata is replaced under its name, so the others are cached by their paths.

mod current;
mod deletes;
mod manifests;
mod metadata;
mod schema;
mod snapshot;
#[cfg(test)]
mod tests;
mod values;

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use quire_cache::MemoryCache;
use quire_error::{SqlError, sqlstate};
use quire_kit::task;
use quire_types::{CatalogQuestion, ColumnDef, FileInfo, ForeignColumn, ForeignSource, ForeignTable, SqlType};

pub(crate) use self::deletes::DeleteFile;
use self::manifests::Manifest;
pub(crate) use self::manifests::{decode_manifest, decode_manifest_list};
use self::metadata::{Checksum, Manifests, Metadata};
use self::snapshot::Snapshot;
use crate::errors::{damaged, file_error};
use crate::listing::Listing;
use crate::readers::Job;
use crate::{InferredColumn, Lake};

/// The maximum size of a manifest or a manifest list, which is read whole. Writers aim at 8 MiB.
const AVRO_BYTES_MAX: u64 = 128 << 20;
/// The number of manifests that are read at once, which hides most of the store's latency.
const MANIFESTS_AT_ONCE: usize = 16;
/// The memory for parsed metadata, which is a few kilobytes for a table.
const METADATA_CACHE_BYTES: usize = 16 << 20;
/// The memory for decoded manifests. With them, a new snapshot costs only the manifests that it has added.
const MANIFEST_CACHE_BYTES: usize = 64 << 20;
/// The memory for listings: about 50,000 files of 20 columns.
const LISTING_CACHE_BYTES: usize = 128 << 20;

/// What a compute node remembers of Iceberg tables. Each key begins with the name of the location through which the file was read.
pub(crate) struct Caches {
    /// By the metadata file, or by the checksum of a catalog's answer.
    metadata: MemoryCache<(String, current::Version), Metadata>,
    /// The text of each `version-hint.text`.
    hints: MemoryCache<(String, FileInfo), String>,
    /// Manifests and manifest lists as the child process has decoded them, by path.
    manifests: MemoryCache<(String, String), Bytes>,
    /// By the metadata's checksum and the table's columns. Each listing comes with its size.
    listings: MemoryCache<(String, Checksum, Vec<ColumnKey>), (Arc<Listing>, usize)>,
    deletes: deletes::Decoded,
}

impl Default for Caches {
    fn default() -> Caches {
        Caches {
            metadata: MemoryCache::new(METADATA_CACHE_BYTES, Metadata::bytes),
            hints: MemoryCache::new(METADATA_CACHE_BYTES, String::len),
            manifests: MemoryCache::new(MANIFEST_CACHE_BYTES, Bytes::len),
            listings: MemoryCache::new(LISTING_CACHE_BYTES, |sized: &(Arc<Listing>, usize)| sized.1),
            deletes: deletes::Decoded::default(),
        }
    }
}

/// The parts of a column's definition on which a listing depends.
#[derive(PartialEq, Eq, Hash)]
struct ColumnKey {
    name: String,
    ty: SqlType,
    digits: Option<u8>,
    options: Option<ForeignColumn>,
}

impl Lake {
    /// Returns the names of the tables in a namespace of the location's REST catalog, in order.
    pub async fn catalog_tables(&self, location: &str, namespace: &str) -> Result<Vec<String>, SqlError> {
        let question = CatalogQuestion::Tables { namespace: namespace.to_string() };
        let answer = Box::pin(self.client.ask_catalog(location, &question)).await.map_err(file_error)?;
        let mut names: Vec<String> = serde_json::from_slice(&answer).map_err(|error| damaged(namespace, error))?;
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Returns the columns of a table's current schema.
    pub(crate) async fn iceberg_columns(&self, location: &str, source: &ForeignSource) -> Result<Vec<InferredColumn>, SqlError> {
        let metadata = Box::pin(self.current_metadata(location, source)).await?;
        let inferred = |field: &schema::Field| -> Result<InferredColumn, SqlError> {
            Ok(InferredColumn { name: field.name.clone(), ty: field.sql_type()?, field_id: Some(field.id) })
        };
        metadata.fields.iter().map(inferred).collect()
    }

    /// Returns the data files of a table's current snapshot.
    pub(crate) async fn iceberg_listing(
        &self,
        location: &str,
        foreign: &ForeignTable,
        columns: &[ColumnDef],
    ) -> Result<Arc<Listing>, SqlError> {
        let metadata = Box::pin(self.current_metadata(location, &foreign.source)).await?;
        let column_key = |column: &ColumnDef| ColumnKey {
            name: column.name.clone(),
            ty: column.ty,
            digits: column.digits,
            options: foreign.columns.get(&column.id).cloned(),
        };
        let key = (location.to_string(), metadata.checksum, columns.iter().map(column_key).collect::<Vec<_>>());
        if let Some(cached) = self.iceberg.listings.get(&key) {
            return Ok(cached.0.clone());
        }
        let snapshot = Snapshot::new(metadata.clone(), foreign, columns)?;
        let (listing, bytes) = Box::pin(self.read_snapshot(location, &metadata, snapshot)).await?;
        Ok(self.iceberg.listings.insert(key, (Arc::new(listing), bytes)).0.clone())
    }

    /// Reads the manifests of the current snapshot. Returns the listing and its size in memory.
    async fn read_snapshot(&self, location: &str, metadata: &Metadata, mut snapshot: Snapshot) -> Result<(Listing, usize), SqlError> {
        let mut listed: Vec<Manifest> = match &metadata.manifests {
            Manifests::List(path) => {
                let list = self.decoded_avro(location, path, None, Job::ManifestList).await?;
                manifests::records::<Manifest>(&list).collect::<Result<Vec<_>, _>>()?
            }
            Manifests::Paths(paths) => paths.iter().map(|path| Manifest { path: path.clone(), ..Manifest::default() }).collect(),
        };
        listed.retain(|manifest| manifest.live_files != Some(0));
        snapshot.expect_manifests(&listed)?;
        let read = |manifest: Manifest| async move {
            let entries = self.decoded_avro(location, &manifest.path, manifest.bytes, Job::Manifest).await;
            (manifest, entries)
        };
        let mut decoded = stream::iter(listed).map(read).buffered(MANIFESTS_AT_ONCE).boxed();
        while let Some((manifest, entries)) = decoded.next().await {
            let entries = entries?;
            snapshot = task::blocking(move || snapshot.add_manifest(&manifest, manifests::records(&entries)).map(|()| snapshot)).await?;
        }
        task::blocking(move || snapshot.into_listing()).await
    }

    /// Reads an Avro file and has a child process decode it. Storage is asked for the file's size if it is not given.
    async fn decoded_avro(&self, location: &str, path: &str, bytes: Option<u64>, job: Job) -> Result<Bytes, SqlError> {
        let key = (location.to_string(), path.to_string());
        if let Some(cached) = self.iceberg.manifests.get(&key) {
            return Ok(Bytes::clone(&cached));
        }
        let bytes = match bytes {
            Some(bytes) => bytes,
            None => self.existing_file(location, path).await?.bytes,
        };
        let avro = self.whole_file(location, &unchanging_file(path.to_string(), bytes), AVRO_BYTES_MAX).await?;
        let decoded = Box::pin(self.readers.run(job, avro)).await.map_err(|reason| damaged(path, reason))?;
        self.iceberg.manifests.insert(key, decoded.clone());
        Ok(decoded)
    }

    /// Asks storage for the size and the version of one file.
    async fn existing_file(&self, location: &str, path: &str) -> Result<FileInfo, SqlError> {
        let found = Box::pin(self.client.list_files(location, path)).await.map_err(file_error)?;
        match <[FileInfo; 1]>::try_from(found) {
            Ok([file]) => Ok(file),
            Err(found) if found.is_empty() => Err(SqlError::new(sqlstate::UNDEFINED_FILE, format!("file \"{path}\" does not exist"))),
            Err(_) => Err(damaged(path, "the path names several files")),
        }
    }

    async fn whole_file(&self, location: &str, file: &FileInfo, bytes_max: u64) -> Result<Bytes, SqlError> {
        if file.bytes > bytes_max {
            return Err(too_large(format!("file \"{}\" has more than {bytes_max} bytes", file.path)));
        }
        Box::pin(self.client.read_file(location, file, 0..file.bytes)).await.map_err(file_error)
    }
}

/// Describes a file that a manifest names. Iceberg never changes it, so it needs no ETag.
fn unchanging_file(path: String, bytes: u64) -> FileInfo {
    FileInfo { path, bytes, etag: String::new(), modified_micros: 0 }
}

fn too_large(message: String) -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
}
