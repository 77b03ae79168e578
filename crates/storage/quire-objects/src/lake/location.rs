//! One location: the check of each path, the limits on what is in flight, and the choice between a folder and a bucket.

use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quire_kit::task;
use quire_types::{CatalogQuestion, FILE_PART_BYTES_MAX, FileError, FileInfo, LocationInfo};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::bucket::Bucket;
use super::catalog::Catalog;
use super::folder::{Draft, Folder};
use super::overlap::{OwnPlace, resolved};
use super::pattern::Pattern;
use super::place::Place;
use super::settings::{LocationSettings, StoreSettings};

/// The bytes for which a read counts at least.
const READ_UNIT_BYTES: u64 = 512 << 10;
/// The units of a location's reads in flight: 256 small requests, or 128 MiB.
const READ_UNITS_MAX: usize = 256;
/// The most listings of a location at once. More wait.
const LISTINGS_MAX: usize = 32;
/// The most new files of a location at once. Each keeps a file or two open. More are refused, since their writers may hold the others.
const NEW_FILES_MAX: usize = 512;
/// The largest new file in a bucket. Only a put in one request can refuse to replace a file, and it needs all bytes in memory.
const PUT_MIB_MAX: u64 = 1024;

/// The MiB in the puts of this process to all buckets of the lake. A file waits on disk for its turn.
static PUTTING: Semaphore = Semaphore::const_new(PUT_MIB_MAX as usize);

/// A folder or a bucket's prefix that the operator has named.
///
/// The methods return boxed futures, so that their callers do not compile the clients' code again.
pub struct Location {
    info: LocationInfo,
    place: Place,
    store: Store,
    /// The server that the operator has named for a bucket, or else empty.
    endpoint: String,
    catalog: Option<Catalog>,
    reading: Semaphore,
    listing: Semaphore,
    writing: Arc<Semaphore>,
}

enum Store {
    Folder(Folder),
    Bucket(Arc<Bucket>),
}

impl Location {
    pub(super) fn open(settings: &LocationSettings, own: &[OwnPlace]) -> Result<Location, String> {
        let check_apart = |place: &Place| own.iter().try_for_each(|own| own.check_apart(place));
        let (store, place, endpoint) = match &settings.store {
            StoreSettings::Folder { path, is_made_if_missing } => {
                let failed = |error: std::io::Error| format!("cannot use the folder {}: {error}", path.display());
                let canonical = resolved(path);
                let place = Place::of_folder(&canonical, &std::path::absolute(path).map_err(failed)?)?;
                check_apart(&place)?;
                if *is_made_if_missing {
                    std::fs::create_dir_all(&canonical).map_err(failed)?;
                }
                std::fs::read_dir(&canonical).map_err(failed)?;
                (Store::Folder(Folder { root: place.prefix.clone() }), place, String::new())
            }
            StoreSettings::Bucket(settings) => {
                let (bucket, place) = Bucket::open(settings)?;
                check_apart(&place)?;
                (Store::Bucket(Arc::new(bucket)), place, settings.endpoint.clone().unwrap_or_default())
            }
        };
        let catalog = settings.catalog.as_ref().map(|catalog| Catalog::open(&settings.name, catalog)).transpose()?;
        let name = settings.name.clone();
        Ok(Location {
            info: LocationInfo { name, url: place.url(), is_writable: settings.is_writable, has_catalog: catalog.is_some() },
            place,
            store,
            endpoint,
            catalog,
            reading: Semaphore::new(READ_UNITS_MAX),
            listing: Semaphore::new(LISTINGS_MAX),
            writing: Arc::new(Semaphore::new(NEW_FILES_MAX)),
        })
    }

    /// Describes the location as compute nodes see it.
    pub fn info(&self) -> &LocationInfo {
        &self.info
    }

    /// Lists the files that match a file's name, a folder or a glob, sorted by path.
    pub fn list<'a>(&'a self, pattern: &'a str) -> BoxFuture<'a, Result<Vec<FileInfo>, FileError>> {
        Box::pin(async move {
            let pattern = Pattern::parse(self.place.relative(pattern)?);
            let _turn = self.listing.acquire().await.expect("the semaphore is never closed");
            let mut files = match &self.store {
                Store::Folder(folder) => {
                    let folder = folder.clone();
                    task::blocking(move || folder.list(&pattern)).await?
                }
                Store::Bucket(bucket) => bucket.list(&pattern).await?,
            };
            files.sort_unstable_by(|one, other| one.path.cmp(&other.path));
            Ok(files)
        })
    }

    /// Returns the key under which a cache may keep the bytes at `offset` of a file, or `None` for a folder, which needs no cache. The key
    /// has the location's name, since another location's credentials may not allow the read.
    pub fn cache_key(&self, file: &FileInfo, offset: u64) -> Result<Option<String>, FileError> {
        let path = self.place.file(&file.path)?;
        let LocationInfo { name, url, .. } = &self.info;
        let key = || format!("{name}\n{}\n{url}{path}\n{}\n{offset}\n{}", self.endpoint, file.bytes, file.etag);
        Ok(matches!(self.store, Store::Bucket(_)).then(key))
    }

    /// Reads exactly this range of this version of a file.
    pub fn read<'a>(&'a self, file: &'a FileInfo, range: Range<u64>) -> BoxFuture<'a, Result<Bytes, FileError>> {
        Box::pin(async move {
            let path = self.place.file(&file.path)?;
            if range.is_empty() || range.end > file.bytes || range.end - range.start > FILE_PART_BYTES_MAX {
                return Err(FileError::Invalid(format!("the bytes {range:?} of {path:?} cannot be read in one request")));
            }
            let units = (range.end - range.start).div_ceil(READ_UNIT_BYTES) as u32;
            let _room = self.reading.acquire_many(units).await.expect("the semaphore is never closed");
            let bytes = match &self.store {
                Store::Folder(folder) => {
                    let folder = folder.clone();
                    let path = path.to_string();
                    let etag = file.etag.clone();
                    task::blocking(move || folder.read(&path, &etag, range)).await?
                }
                Store::Bucket(bucket) => bucket.read(path, &file.etag, range).await?,
            };
            bytes.ok_or_else(|| FileError::Changed(format!("file \"{}{path}\" was replaced or removed", self.info.url)))
        })
    }

    /// Begins a file that does not exist yet.
    pub fn create<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<NewFile, FileError>> {
        Box::pin(async move {
            let name = &self.info.name;
            let path = self.place.file(path)?.to_string();
            if !self.info.is_writable {
                return Err(FileError::Forbidden(format!("location \"{name}\" is not writable")));
            }
            let busy = |_| FileError::TooMany(format!("more than {NEW_FILES_MAX} files of location \"{name}\" are being written"));
            let turn = self.writing.clone().try_acquire_owned().map_err(busy)?;
            let target = match &self.store {
                Store::Folder(folder) => {
                    let folder = folder.clone();
                    Target::Folder(Arc::new(task::blocking(move || folder.begin(&path)).await?))
                }
                Store::Bucket(bucket) => {
                    match bucket.find(&path).await {
                        Ok(Some(_)) => return Err(bucket.exists(&path)),
                        // Credentials may allow only to write. The put refuses to replace a file in any case.
                        Ok(None) | Err(FileError::Forbidden(_)) => {}
                        Err(error) => return Err(error),
                    }
                    let spool = task::blocking(tempfile::tempfile).await.map_err(spool_error)?;
                    Target::Bucket { bucket: bucket.clone(), path, spool: Arc::new(spool) }
                }
            };
            Ok(NewFile { target, length: 0, _turn: turn })
        })
    }

    /// Asks the location's catalog, and returns JSON: an array of names, or a table's metadata.
    pub fn ask_catalog<'a>(&'a self, question: &'a CatalogQuestion) -> BoxFuture<'a, Result<Bytes, FileError>> {
        Box::pin(async move {
            let none = || FileError::Invalid(format!("location \"{}\" has no catalog", self.info.name));
            self.catalog.as_ref().ok_or_else(none)?.ask(question).await
        })
    }
}

/// A file that is being written. Dropping it leaves no file.
pub struct NewFile {
    target: Target,
    length: u64,
    _turn: OwnedSemaphorePermit,
}

#[derive(Clone)]
enum Target {
    Folder(Arc<Draft>),
    /// The bytes wait in a temporary file, so that a slow writer holds no memory.
    Bucket {
        bucket: Arc<Bucket>,
        path: String,
        spool: Arc<File>,
    },
}

impl NewFile {
    /// Returns the number of bytes written so far.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Appends bytes.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), FileError> {
        self.length += bytes.len() as u64;
        if let Target::Bucket { path, .. } = &self.target
            && self.length > PUT_MIB_MAX << 20
        {
            return Err(FileError::TooMany(format!("file {path:?} would have more than {PUT_MIB_MAX} MiB, the limit in a bucket")));
        }
        let target = self.target.clone();
        task::blocking(move || match target {
            Target::Folder(draft) => draft.write(&bytes),
            Target::Bucket { spool, .. } => (&*spool).write_all(&bytes).map_err(spool_error),
        })
        .await
    }

    /// Makes the whole file appear under its name, durably, unless another has that name by now.
    pub fn finish(self) -> BoxFuture<'static, Result<(), FileError>> {
        Box::pin(async move {
            let NewFile { target, length, _turn } = self;
            match target {
                Target::Folder(draft) => task::blocking(move || draft.publish()).await,
                Target::Bucket { bucket, path, spool } => {
                    let _room = PUTTING.acquire_many(length.div_ceil(1 << 20) as u32).await.expect("the semaphore is never closed");
                    let read = task::blocking(move || {
                        let mut bytes = vec![0; length as usize];
                        spool.read_exact_at(&mut bytes, 0).map(|()| Bytes::from(bytes))
                    });
                    let bytes = read.await.map_err(spool_error)?;
                    bucket.put(&path, bytes).await
                }
            }
        })
    }
}

fn spool_error(error: std::io::Error) -> FileError {
    FileError::Unavailable(format!("storage cannot use its temporary directory for a new file: {error}"))
}
