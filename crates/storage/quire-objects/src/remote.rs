//! Buckets, by the `object_store` crate: signing, retries, conditional puts.

pub(crate) mod foreign;

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::FutureExt;
use object_store::aws::{AmazonS3Builder, S3ConditionalPut};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{BackoffConfig, ClientOptions, GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions, RetryConfig};
use quire_kit::Backoff;

use crate::credentials::{CredentialsFile, Environment};
use crate::error::ObjectError;
use crate::objects::{ObjectInfo, PutOutcome};
use crate::s3_delete::S3Delete;
use crate::stragglers::Stragglers;
use crate::timeouts::{BytesReceived, ConnectionKind, Failure, POOLED_REQUEST_TIMEOUT, first_answer, first_answer_to_put};
use foreign::Lister;

/// The largest gap between two ranges that are read in one request. Requests run side by side, so one more costs no wait, but more processor
/// time than these bytes. A wider gap would often be a whole page of dates or keys.
pub(crate) const GAP_BYTES_MAX: u64 = 120 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a request is retried after its first failure. Callers have their own retries and deadlines.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const RETRIES_MAX: usize = 6;
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// A bucket and a prefix in it.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    store: Arc<dyn ObjectStore>,
    /// A client for the same bucket that opens a new connection for each request and has no HTTP timeout.
    over_new_connections: Arc<dyn ObjectStore>,
    s3_delete: Option<Arc<S3Delete>>,
    /// The two clients once more, for listings by any start of a key. A store that a test has made has none.
    listers: Option<[Arc<dyn Lister>; 2]>,
    prefix: Path,
    /// Whether special characters in keys are escaped, as they are for Quire's own objects.
    escapes_keys: bool,
    stragglers: Arc<Stragglers>,
}

impl Remote {
    /// Opens a bucket by URL. `shown` is the URL without secrets, for error messages.
    pub(crate) fn open(url: &str, shown: &str, environment: &Environment) -> Result<Remote, ObjectError> {
        let bad = |reason: String| ObjectError::BadUrl { url: shown.to_string(), reason };
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let rest = rest.split_once('?').map_or(rest, |(rest, _)| rest);
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(bad("it names no bucket".to_string()));
        }
        let prefix = Path::parse(prefix.trim_matches('/')).map_err(|e| bad(e.to_string()))?;
        let url = format!("{scheme}://{bucket}");
        Remote::connect(scheme, url, prefix, environment, POOLED_REQUEST_TIMEOUT).map_err(|error| bad(error.to_string()))
    }

    /// Builds the S3, GCS or Azure clients for a bucket. `timeout` limits each request over a pooled connection.
    fn connect(scheme: &str, url: String, prefix: Path, environment: &Environment, timeout: Duration) -> Result<Remote, Box<dyn Error>> {
        let retry = RetryConfig {
            backoff: BackoffConfig { init_backoff: BACKOFF_FIRST, max_backoff: BACKOFF_MAX, base: 2. },
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIMEOUT,
        };
        let unpooled = |options: &ClientOptions| options.clone().with_pool_max_idle_per_host(0).with_timeout_disabled();
        match scheme {
            "s3" | "s3a" => {
                for variable in environment.unused_encryption_keys() {
                    let page = "docs/operating/encryption.md";
                    tracing::warn!(variable, page, "an encryption key is not used, because AWS_SERVER_SIDE_ENCRYPTION does not ask for it");
                }
                let mut builder = environment.configure("AWS_", AmazonS3Builder::new(), AmazonS3Builder::with_config);
                if let Some(file) = CredentialsFile::open(environment)? {
                    builder = builder.with_credentials(file);
                }
                let builder = builder.with_url(url).with_retry(retry).with_conditional_put(S3ConditionalPut::ETagMatch);
                let build = |options| builder.clone().with_client_options(options).build().map(Arc::new);
                let options = client_options(environment, "AWS_", timeout);
                let store = build(options.clone())?;
                let s3_delete = Some(Arc::new(S3Delete::new(store.clone(), &options)?));
                Ok(Remote { s3_delete, ..Remote::listing(store, build(unpooled(&options))?, prefix) })
            }
            "gs" => {
                let mut builder = GoogleCloudStorageBuilder::new().with_url(url).with_retry(retry);
                if let Some(path) = environment.get("SERVICE_ACCOUNT") {
                    builder = builder.with_service_account_path(path);
                }
                let builder = environment.configure("GOOGLE_", builder, GoogleCloudStorageBuilder::with_config);
                let build = |options| builder.clone().with_client_options(options).build().map(Arc::new);
                let options = client_options(environment, "GOOGLE_", timeout);
                Ok(Remote::listing(build(options.clone())?, build(unpooled(&options))?, prefix))
            }
            _ => {
                let mut builder = environment.configure("AZURE_", MicrosoftAzureBuilder::new(), MicrosoftAzureBuilder::with_config);
                if let Some(endpoint) = environment.get("IDENTITY_ENDPOINT") {
                    builder = builder.with_msi_endpoint(endpoint);
                }
                let builder = builder.with_url(url).with_retry(retry);
                let build = |options| builder.clone().with_client_options(options).build().map(Arc::new);
                let options = client_options(environment, "AZURE_", timeout);
                Ok(Remote::listing(build(options.clone())?, build(unpooled(&options))?, prefix))
            }
        }
    }

    /// Wraps an existing store client, which serves both pooled and new-connection requests.
    pub(crate) fn over(store: Arc<dyn ObjectStore>) -> Remote {
        Remote::of(store.clone(), store, Path::default())
    }

    fn of(store: Arc<dyn ObjectStore>, over_new_connections: Arc<dyn ObjectStore>, prefix: Path) -> Remote {
        Remote { store, over_new_connections, s3_delete: None, listers: None, prefix, escapes_keys: true, stragglers: Arc::default() }
    }

    fn listing<S: ObjectStore + Lister>(store: Arc<S>, over_new_connections: Arc<S>, prefix: Path) -> Remote {
        let pooled: Arc<dyn Lister> = store.clone();
        let unpooled: Arc<dyn Lister> = over_new_connections.clone();
        Remote { listers: Some([pooled, unpooled]), ..Remote::of(store, over_new_connections, prefix) }
    }

    /// Keeps the reads that are sent again out of the metrics.
    pub(crate) fn leave_uncounted(&self) {
        self.stragglers.leave_uncounted();
    }

    fn store(&self, way: ConnectionKind) -> Arc<dyn ObjectStore> {
        match way {
            ConnectionKind::Usual => self.store.clone(),
            ConnectionKind::New => self.over_new_connections.clone(),
        }
    }

    pub(crate) async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<PutOutcome, ObjectError> {
        let (mut backoff, mut retries) = (Backoff::new(BACKOFF_FIRST, BACKOFF_MAX), 0);
        loop {
            let conflict = match self.create(key, &bytes).await? {
                Ok(()) => return Ok(PutOutcome::Written),
                Err(error) if is_conflict(&error) => error,
                Err(object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }) => {
                    return Ok(PutOutcome::Existed);
                }
                Err(error @ object_store::Error::NotFound { .. }) => {
                    return Err(ObjectError::Denied { reason: format!("no such bucket: {error}") });
                }
                Err(error) => return Err(ObjectError::of_store(key, &error)),
            };
            // 409 means "exists" on Azure, and "another request for this key is under way, try again" on S3. Only the object can tell.
            match self.head(key).await {
                Ok(_) => return Ok(PutOutcome::Existed),
                Err(ObjectError::NotFound { .. }) if retries < RETRIES_MAX => retries += 1,
                Err(ObjectError::NotFound { .. }) => {
                    let cause = conflict.source().map_or_else(|| conflict.to_string(), ToString::to_string);
                    return Err(ObjectError::Unavailable { reason: cause });
                }
                Err(error) => return Err(error),
            }
            backoff.wait().await;
        }
    }

    /// Sends a conditional put, repeating it while it hangs, and returns the store's first answer.
    async fn create(&self, key: &str, bytes: &Bytes) -> Result<Result<(), object_store::Error>, ObjectError> {
        let put = |way: ConnectionKind| {
            let (store, path, bytes) = (self.store(way), self.path(key), bytes.clone());
            let put = async move {
                match store.put_opts(&path, bytes.into(), PutOptions { mode: PutMode::Create, ..PutOptions::default() }).await {
                    // This is a final answer, so no other attempt need be awaited.
                    Err(error @ (object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. })) => Ok(Err(error)),
                    other => other.map(|_| Ok(())),
                }
            };
            put.boxed()
        };
        match first_answer_to_put(bytes.len() as u64, put).await {
            Ok(answer) => Ok(answer),
            Err(Failure::Store(error)) => Ok(Err(error)),
            Err(late @ Failure::TimedOut(_)) => Err(late.of(key)),
        }
    }

    /// Reads `range` in one request, and returns the `parts` within it.
    pub(crate) async fn get_parts(&self, key: &str, range: Range<u64>, parts: &[Range<u64>]) -> Result<Vec<Bytes>, ObjectError> {
        match self.read_parts(key, range.clone(), parts).await {
            Ok(PartBuffers { at, filled }) if at >= range.end => Ok(filled.into_iter().map(Bytes::from).collect()),
            Ok(PartBuffers { at, .. }) => Err(ObjectError::TooShort { key: key.to_string(), length: at, end: range.end }),
            Err(failure) => {
                // a range past the end has no variant of its own; the object's length tells
                let (was_answered, failure) = (matches!(failure, Failure::Store(_)), failure.of(key));
                match failure {
                    ObjectError::Unavailable { .. } if was_answered => match self.head(key).await {
                        Ok(info) if info.bytes < range.end => {
                            Err(ObjectError::TooShort { key: key.to_string(), length: info.bytes, end: range.end })
                        }
                        _ => Err(failure),
                    },
                    other => Err(other),
                }
            }
        }
    }

    async fn read_parts(&self, key: &str, range: Range<u64>, parts: &[Range<u64>]) -> Result<PartBuffers, Failure> {
        let read = |way: ConnectionKind, brought: BytesReceived| {
            let (store, path, range) = (self.store(way), self.path(key), range.clone());
            let read = async move {
                let mut filling = PartBuffers::new(range.start, parts);
                let ask = || store.get_opts(&path, GetOptions { range: Some(range.clone().into()), ..GetOptions::default() });
                let answer = match way {
                    ConnectionKind::Usual => self.stragglers.repeat_while_late(ask).await,
                    ConnectionKind::New => ask().await,
                };
                let mut chunks = answer?.into_stream();
                while let Some(chunk) = chunks.try_next().await? {
                    brought.add(chunk.len());
                    filling.take(&chunk, parts);
                }
                Ok(filling)
            };
            read.boxed()
        };
        first_answer(range.end - range.start, read).await
    }

    pub(crate) async fn head(&self, key: &str) -> Result<ObjectInfo, ObjectError> {
        let head = |way: ConnectionKind, _: BytesReceived| {
            let (store, path) = (self.store(way), self.path(key));
            async move { store.head(&path).await }.boxed()
        };
        Ok(self.info(first_answer(0, head).await.map_err(|failure| failure.of(key))?))
    }

    /// Asks for an object's metadata over a new connection, since those of the pool may have died.
    pub(crate) async fn probe(&self, key: &str) -> Result<(), ObjectError> {
        self.over_new_connections.head(&self.path(key)).await.map(drop).map_err(|error| ObjectError::of_store(key, &error))
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<(), ObjectError> {
        if let Some(s3) = &self.s3_delete {
            return s3.delete(&self.path(key)).await;
        }
        match self.store.delete(&self.path(key)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(ObjectError::of_store(key, &error)),
        }
    }

    pub(crate) async fn list(&self, prefix: &str, after: Option<&str>) -> Result<Vec<ObjectInfo>, ObjectError> {
        let path = self.path(prefix);
        let listed = match after {
            Some(key) => self.store.list_with_offset(Some(&path), &self.path(key)),
            None => self.store.list(Some(&path)),
        };
        let found = listed.map_ok(|meta| self.info(meta)).try_collect().await;
        found.map_err(|e| ObjectError::of_store(prefix, &e))
    }

    fn path(&self, key: &str) -> Path {
        let path = if self.escapes_keys { Path::from(key) } else { Path::parse(key).expect("a location has checked the key") };
        self.prefix.parts().chain(path.parts()).collect()
    }

    fn info(&self, meta: ObjectMeta) -> ObjectInfo {
        let key = match meta.location.prefix_match(&self.prefix) {
            Some(parts) => parts.map(|p| p.as_ref().to_string()).collect::<Vec<_>>().join("/"),
            None => meta.location.to_string(),
        };
        let modified = Duration::from_micros(u64::try_from(meta.last_modified.timestamp_micros()).unwrap_or(0));
        ObjectInfo { key, bytes: meta.size, modified }
    }
}

/// Buffers for parts of an object, filled as the response streams in. Each byte is copied once, and no part retains other bytes of the
/// response.
struct PartBuffers {
    at: u64,
    filled: Vec<Vec<u8>>,
}

impl PartBuffers {
    fn new(at: u64, parts: &[Range<u64>]) -> PartBuffers {
        PartBuffers { at, filled: parts.iter().map(|part| Vec::with_capacity((part.end - part.start) as usize)).collect() }
    }

    fn take(&mut self, chunk: &[u8], parts: &[Range<u64>]) {
        let end = self.at + chunk.len() as u64;
        for (part, filled) in parts.iter().zip(&mut self.filled) {
            let (from, to) = (part.start.max(self.at), part.end.min(end));
            if from < to {
                filled.extend_from_slice(&chunk[(from - self.at) as usize..(to - self.at) as usize]);
            }
        }
        self.at = end;
    }
}

/// Whether an error is an HTTP 409. The `object_store` crate reports it as `AlreadyExists`, like a failed condition, with the status only
/// in the text.
fn is_conflict(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::AlreadyExists { source, .. } if source.to_string().contains("409 Conflict"))
}

/// Builds the HTTP client options: timeouts, and the environment's `ALLOW_HTTP`, which explicit options would otherwise override.
fn client_options(environment: &Environment, prefix: &str, timeout: Duration) -> ClientOptions {
    let allow_http = environment.get(&format!("{prefix}ALLOW_HTTP"));
    let allow_http = allow_http.is_some_and(|value| matches!(value.to_ascii_lowercase().as_str(), "1" | "true" | "yes" | "on"));
    ClientOptions::new().with_allow_http(allow_http).with_connect_timeout(CONNECT_TIMEOUT).with_timeout(timeout)
}

#[cfg(test)]
mod slow_link_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_filled_however_the_bytes_come() {
        let object: Vec<u8> = (0..100).collect();
        let parts = [10..20, 15..40, 40..41, 60..90];
        for size in [1, 7, 25, 90] {
            let mut filling = PartBuffers::new(10, &parts);
            object[10..90].chunks(size).for_each(|chunk| filling.take(chunk, &parts));
            assert_eq!(filling.at, 90);
            for (part, filled) in parts.iter().zip(&filling.filled) {
                assert_eq!(filled, &object[part.start as usize..part.end as usize], "{part:?} in pieces of {size}");
            }
        }
    }
}
