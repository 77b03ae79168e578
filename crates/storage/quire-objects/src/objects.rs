//! `Objects`: put-if-absent, range reads and listings, with limits and counters.

use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use tokio::sync::Semaphore;

use crate::credentials::Environment;
use crate::error::ObjectError;
use crate::health::{Health, Outage};
use crate::local::Local;
use crate::open_object::OpenObject;
use crate::remote::Remote;
use crate::write_lock::WriteLock;

/// The maximum number of concurrent object store requests. A store answers hundreds as fast as one, but sockets are limited.
const REQUESTS_MAX: usize = 256;
/// The number of concurrent range reads within one call.
const RANGES_AT_ONCE: usize = 8;
/// The minimum interval between warnings about failed deletes, which are retried many times a minute.
const DELETE_WARNING_EVERY: Duration = Duration::from_secs(60);
/// The key of the probe object that is put twice to test whether the store honours put-if-absent.
const PROBE_KEY: &str = "quire/put-if-absent";

/// The result of a put-if-absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutOutcome {
    /// The object was written and is durable.
    Written,
    /// A durable object with this key already existed and was left unchanged. Its content may differ.
    Existed,
}

/// An object's key, size and modification time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    pub key: String,
    /// The object's size.
    pub bytes: u64,
    /// When the object was written, as time since 1970-01-01 UTC by the store's clock.
    pub modified: Duration,
}

/// An object store. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Objects {
    backend: Backend,
    requests: Arc<Semaphore>,
    health: Arc<Health>,
    /// When a failed delete was last logged.
    delete_warned: Arc<Mutex<Option<Instant>>>,
    url: Arc<str>,
    write_lock: WriteLock,
}

#[derive(Clone, Debug)]
enum Backend {
    Local(Local),
    Remote(Remote),
}

impl Backend {
    fn open(url: &str, open_local: fn(&str) -> Result<Local, ObjectError>, environment: &Environment) -> Result<Backend, ObjectError> {
        let shown = without_secrets(url);
        match url.split_once("://") {
            Some(("file", path)) => open_local(path).map(Backend::Local),
            Some(("s3" | "s3a" | "gs" | "az" | "azure" | "abfs" | "abfss", _)) => {
                Remote::open(url, &shown, environment).map(Backend::Remote)
            }
            _ => {
                let reason = "expected file:///directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix".to_string();
                Err(ObjectError::BadUrl { url: shown, reason })
            }
        }
    }

    /// Asks the store for anything, to see whether it answers.
    async fn probe(self) -> Result<(), ObjectError> {
        match self {
            Backend::Local(local) => local.head(PROBE_KEY).await.map(drop),
            Backend::Remote(remote) => remote.probe(PROBE_KEY).await,
        }
    }
}

impl Objects {
    /// Opens `file:///directory` (made if absent), `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`.
    /// Credentials and endpoints come from the environment (`AWS_…`, `GOOGLE_…`, `AZURE_…`).
    ///
    /// A bucket is not contacted.
    pub fn open(url: &str) -> Result<Objects, ObjectError> {
        Objects::with(url, Local::open)
    }

    /// Opens an object store like [`Objects::open`], but requires a local directory to exist already.
    pub fn open_existing(url: &str) -> Result<Objects, ObjectError> {
        Objects::with(url, Local::open_existing)
    }

    /// Opens an object store without accessing it, for a store that may be unavailable at the moment.
    pub fn open_unchecked(url: &str) -> Result<Objects, ObjectError> {
        Objects::with(url, Local::open_unchecked)
    }

    /// Opens the store of a standby's primary without accessing it. Puts and deletes fail, and its requests and outages are neither counted
    /// nor logged. If any variable of a bucket is set with the prefix `PRIMARY_`, only those with the prefix count.
    pub fn open_primary(url: &str) -> Result<Objects, ObjectError> {
        let backend = Backend::open(url, Local::open_unchecked, &Environment::of_process().for_primary())?;
        if let Backend::Remote(remote) = &backend {
            remote.leave_uncounted();
        }
        let read_only = WriteLock::closed(ObjectError::Denied { reason: "a standby only reads its primary's store".to_string() });
        Ok(Objects::of(backend, &without_secrets(url), false).behind(read_only))
    }

    fn with(url: &str, open_local: fn(&str) -> Result<Local, ObjectError>) -> Result<Objects, ObjectError> {
        let backend = Backend::open(url, open_local, &Environment::of_process())?;
        Ok(Objects::of(backend, &without_secrets(url), true))
    }

    /// Wraps a bucket that a test or a simulation has created.
    pub(crate) fn over(store: Arc<dyn object_store::ObjectStore>) -> Objects {
        Objects::of(Backend::Remote(Remote::over(store)), "test", true)
    }

    fn of(backend: Backend, url: &str, is_counted: bool) -> Objects {
        let probed = backend.clone();
        Objects {
            backend,
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            health: Health::new(Box::new(move || probed.clone().probe().boxed()), is_counted),
            url: Arc::from(url),
            write_lock: WriteLock::default(),
            delete_warned: Arc::default(),
        }
    }

    /// Returns a handle to the same store on which puts and deletes fail while the lock is closed.
    pub fn behind(&self, write_lock: WriteLock) -> Objects {
        Objects { write_lock, ..self.clone() }
    }

    /// Returns the store's URL without secrets.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Whether the store is a directory, which is read about as fast as a cache on disk.
    pub fn is_local(&self) -> bool {
        matches!(self.backend, Backend::Local(_))
    }

    /// Returns the largest gap between two ranges that [`Objects::get_ranges`] reads with one request.
    pub fn gap_bytes_max(&self) -> u64 {
        if self.is_local() { u64::MAX } else { crate::remote::GAP_BYTES_MAX }
    }

    /// Returns the store's outage, if this process has asked it in vain for some seconds. Requests are still sent meanwhile.
    pub fn outage(&self) -> Option<Outage> {
        self.health.outage()
    }

    /// Waits until an outage is known.
    pub async fn down(&self) -> Outage {
        self.health.until(|outage| outage).await
    }

    /// Waits until no outage is known.
    pub async fn up(&self) {
        self.health.until(|outage| outage.is_none().then_some(())).await;
    }

    /// Writes an object unless there is one with this key. Whatever the outcome, the object is durable when this returns.
    pub async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<PutOutcome, ObjectError> {
        check_key(key)?;
        self.write_lock.check()?;
        let length = bytes.len() as u64;
        let outcome = self
            .request("put", async {
                match &self.backend {
                    Backend::Local(local) => local.put_if_absent(key, bytes).await,
                    Backend::Remote(remote) => remote.put_if_absent(key, bytes).await,
                }
            })
            .await?;
        if outcome == PutOutcome::Written {
            self.count_bytes("out", length);
        }
        Ok(outcome)
    }

    /// Writes an object idempotently. Returns false if the key exists with different bytes. Compares the content, since an earlier attempt
    /// may have succeeded with its reply lost.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<bool, ObjectError> {
        match self.put_if_absent(key, bytes.clone()).await {
            Ok(PutOutcome::Written) => Ok(true),
            Ok(PutOutcome::Existed) => self.holds(key, &bytes).await,
            Err(error @ ObjectError::Unavailable { .. }) => match self.holds(key, &bytes).await {
                Ok(true) => Ok(true),
                Ok(false) | Err(_) => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    /// Whether an object exists with exactly these bytes.
    pub async fn holds(&self, key: &str, bytes: &Bytes) -> Result<bool, ObjectError> {
        let length = bytes.len() as u64;
        match self.head(key).await {
            Ok(info) => Ok(info.bytes == length && self.get_range(key, 0..length).await? == bytes),
            Err(ObjectError::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Tests whether the store honours put-if-absent, which Quire relies on. Leaves a small probe object in the store.
    pub async fn puts_only_if_absent(&self) -> Result<bool, ObjectError> {
        let probe = || self.put_if_absent(PROBE_KEY, Bytes::from_static(b"objects are put only if absent\n"));
        match &self.backend {
            Backend::Local(_) => Ok(true),
            Backend::Remote(_) => Ok(probe().await? == PutOutcome::Existed || probe().await? == PutOutcome::Existed),
        }
    }

    /// Reads a range of an object, all of it or an error.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let mut bytes = self.get_ranges(key, std::slice::from_ref(&range)).await?;
        Ok(bytes.pop().unwrap_or_default())
    }

    /// Reads many ranges of one object, in the order given, each into memory of its own. From a bucket, ranges that touch or nearly touch are
    /// read by one request.
    pub async fn get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, ObjectError> {
        use futures::{StreamExt, TryStreamExt};
        check_key(key)?;
        let requests = merge(ranges, self.gap_bytes_max());
        let reads: Vec<_> = requests.iter().map(|request| self.get(key, ranges, request)).collect();
        let read: Vec<Vec<Bytes>> = futures::stream::iter(reads).buffered(RANGES_AT_ONCE).try_collect().await?;
        let mut found = vec![Bytes::new(); ranges.len()];
        for (request, parts) in requests.iter().zip(read) {
            request.parts.iter().zip(parts).for_each(|(position, bytes)| found[*position] = bytes);
        }
        Ok(found)
    }

    async fn get(&self, key: &str, ranges: &[Range<u64>], request: &Request) -> Result<Vec<Bytes>, ObjectError> {
        let parts: Vec<_> = request.parts.iter().map(|position| ranges[*position].clone()).collect();
        let read = self
            .request("get", async {
                match &self.backend {
                    Backend::Local(local) => local.get_parts(key, parts.clone()).await,
                    Backend::Remote(remote) => remote.get_parts(key, request.range.clone(), &parts).await,
                }
            })
            .await?;
        let moved = match &self.backend {
            Backend::Local(_) => read.iter().map(|bytes| bytes.len() as u64).sum(),
            Backend::Remote(_) => request.range.end - request.range.start,
        };
        self.count_bytes("in", moved);
        Ok(read)
    }

    /// Runs `work` with direct read access to an object of a local directory, on a blocking thread. `None` if the store is a bucket.
    pub async fn read_with<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&mut OpenObject) -> T + Send + 'static,
    ) -> Result<Option<T>, ObjectError> {
        check_key(key)?;
        let Backend::Local(local) = &self.backend else { return Ok(None) };
        let (result, bytes) = self.request("get", local.read_with(key, work)).await?;
        self.count_bytes("in", bytes);
        Ok(Some(result))
    }

    /// Runs short `work` on an object on this thread, to avoid waking another. Reads fail unless the bytes are in the operating system's
    /// cache. After `None`, use [`Objects::read_with`] to get the data or the error.
    pub fn read_cached<T>(&self, key: &str, work: impl FnOnce(&mut OpenObject) -> Option<T>) -> Option<T> {
        check_key(key).ok()?;
        let Backend::Local(local) = &self.backend else { return None };
        let (result, bytes) = local.read_cached(key, work)?;
        if self.health.is_counted {
            metrics::counter!("quire_objects_requests_total", "operation" => "get", "outcome" => "ok").increment(1);
            metrics::counter!("quire_objects_bytes_total", "direction" => "in").increment(bytes);
        }
        Some(result)
    }

    /// Returns an object's size and modification time.
    pub async fn head(&self, key: &str) -> Result<ObjectInfo, ObjectError> {
        check_key(key)?;
        self.request("head", async {
            match &self.backend {
                Backend::Local(local) => local.head(key).await,
                Backend::Remote(remote) => remote.head(key).await,
            }
        })
        .await
    }

    /// Deletes an object. Succeeds if the object does not exist.
    pub async fn delete(&self, key: &str) -> Result<(), ObjectError> {
        check_key(key)?;
        self.write_lock.check()?;
        self.request("delete", async {
            match &self.backend {
                Backend::Local(local) => local.delete(key).await,
                Backend::Remote(remote) => remote.delete(key).await,
            }
        })
        .await
        .inspect_err(|error| self.warn_of_failed_delete(key, error))
    }

    /// Logs a rate-limited warning about a failed delete. No statement fails when deletes do, so the store would otherwise fill up
    /// unnoticed.
    fn warn_of_failed_delete(&self, key: &str, error: &ObjectError) {
        let mut warned = self.delete_warned.lock();
        if warned.is_none_or(|at| clock::since(at) >= DELETE_WARNING_EVERY) {
            *warned = Some(clock::now());
            tracing::warn!(key, %error, page = "docs/operating/s3.md", "cannot delete an object: its space is not freed");
        }
    }

    /// Lists the objects under `prefix`, sorted by key. The prefix matches whole path components (`segments/12` does not find
    /// `segments/123/…`); an empty prefix lists everything.
    pub async fn list(&self, prefix: &str) -> Result<Vec<ObjectInfo>, ObjectError> {
        self.list_after(prefix, None).await
    }

    /// Lists the objects under `prefix` whose keys sort after `after`.
    pub async fn list_after(&self, prefix: &str, after: Option<&str>) -> Result<Vec<ObjectInfo>, ObjectError> {
        let prefix = prefix.trim_end_matches('/');
        if !prefix.is_empty() {
            check_key(prefix)?;
        }
        let mut found = self
            .request("list", async {
                match &self.backend {
                    Backend::Local(local) => local.list(prefix).await,
                    Backend::Remote(remote) => remote.list(prefix, after).await,
                }
            })
            .await?;
        found.retain(|object| Some(object.key.as_str()) > after);
        found.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(found)
    }

    fn count_bytes(&self, direction: &'static str, bytes: u64) {
        if self.health.is_counted {
            metrics::counter!("quire_objects_bytes_total", "direction" => direction).increment(bytes);
        }
    }

    async fn request<T>(&self, operation: &'static str, work: impl Future<Output = Result<T, ObjectError>>) -> Result<T, ObjectError> {
        let _permit = self.requests.acquire().await.expect("the semaphore is never closed");
        let start = clock::now();
        let asked = self.health.ask();
        let result = work.await;
        asked.end(result.as_ref().err());
        if !self.health.is_counted {
            return result;
        }
        let outcome = match &result {
            Ok(_) => "ok",
            Err(ObjectError::NotFound { .. }) => "not_found",
            Err(_) => "error",
        };
        metrics::counter!("quire_objects_requests_total", "operation" => operation, "outcome" => outcome).increment(1);
        metrics::histogram!("quire_objects_request_seconds", "operation" => operation).record(clock::since(start).as_secs_f64());
        result
    }
}

/// One coalesced range request, with the indexes of the wanted ranges that it covers.
#[derive(Debug, PartialEq, Eq)]
struct Request {
    range: Range<u64>,
    parts: Vec<usize>,
}

/// Coalesces byte ranges into ascending requests, joining ranges at most `gap_max` apart. Empty ranges are skipped.
fn merge(ranges: &[Range<u64>], gap_max: u64) -> Vec<Request> {
    let mut sorted: Vec<_> = ranges.iter().enumerate().filter(|(_, range)| !range.is_empty()).collect();
    sorted.sort_by_key(|(_, range)| (range.start, range.end));
    let mut requests: Vec<Request> = Vec::new();
    for (position, range) in sorted {
        match requests.last_mut() {
            Some(last) if range.start <= last.range.end.saturating_add(gap_max) => {
                last.range.end = last.range.end.max(range.end);
                last.parts.push(position);
            }
            _ => requests.push(Request { range: range.clone(), parts: vec![position] }),
        }
    }
    requests
}

/// Checks that a key is a relative path of plain components, so that it cannot leave the store's directory or hit the store's own files.
fn check_key(key: &str) -> Result<(), ObjectError> {
    let plain = |part: &str| !part.is_empty() && !part.starts_with('.') && part.bytes().all(|b| b.is_ascii_graphic() && b != b'\\');
    if key.split('/').all(plain) { Ok(()) } else { Err(ObjectError::BadKey { key: key.to_string() }) }
}

/// Strips the user, password and query from a URL.
fn without_secrets(url: &str) -> String {
    let (base, _query) = url.split_once('?').unwrap_or((url, ""));
    match base.split_once("://") {
        Some((scheme, rest)) => {
            let (host, path) = rest.find('/').map_or((rest, ""), |at| rest.split_at(at));
            let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
            format!("{scheme}://{host}{path}")
        }
        None => base.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::single_range_in_vec_init)]
    fn near_ranges_are_one_request() {
        let request = |range, parts: &[usize]| Request { range, parts: parts.to_vec() };
        assert_eq!(merge(&[10..20, 0..10, 25..30, 40..40], 4), [request(0..20, &[1, 0]), request(25..30, &[2])]);
        assert_eq!(merge(&[10..20, 0..10, 25..30], 5), [request(0..30, &[1, 0, 2])]);
        assert_eq!(merge(&[0..100, 10..20], 0), [request(0..100, &[0, 1])]);
        assert_eq!(merge(&[], 5), []);
    }

    #[test]
    fn keys_stay_inside() {
        for good in ["a", "segments/12/00ff-3.parquet"] {
            assert!(check_key(good).is_ok(), "{good}");
        }
        for bad in ["", "/a", "a/", "a//b", "../a", "a/../b", ".new/x", "a\\b", "a b"] {
            assert!(check_key(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn secrets_are_not_shown() {
        assert_eq!(without_secrets("s3://key:secret@bucket/prefix?token=x"), "s3://bucket/prefix");
        assert_eq!(without_secrets("file:///data/a@b"), "file:///data/a@b");
    }
}
