//! A simulated bucket (see `quire_kit::simulation`): in memory, sometimes slow, and sometimes failing before or after it performs a
//! request.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions,
    PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use quire_kit::{clock, random};

use crate::Objects;

/// The usual maximum latency of a request to the simulated bucket.
const USUAL: Duration = Duration::from_millis(30);
/// One in this many simulated requests takes up to a hundred times as long.
const SLOW: u64 = 100;
/// One in this many requests fails while the simulated bucket is in trouble.
const FAILS: u64 = 3;
/// The interval at which a hanging request looks whether it may go on.
const LOOK: Duration = Duration::from_millis(20);

/// A simulated in-memory object store with latency and faults. Clones share the content.
#[derive(Clone, Debug, Default)]
pub struct Bucket(Arc<Shared>, Arc<Link>);

/// The requests that hang on a link to the simulated bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hang {
    /// All requests and answers.
    Everything,
    /// The answer to the next put, which takes effect, and everything from then on.
    AfterNextPut,
    /// The puts of keys with this prefix, before they take effect.
    PutsUnder(&'static str),
}

/// A machine's connection to the simulated bucket.
#[derive(Debug, Default)]
struct Link {
    hang: Mutex<Option<Hang>>,
    has_held_put: AtomicBool,
}

#[derive(Debug, Default)]
struct Shared {
    store: InMemory,
    /// The time at which each object was written, by the simulation's clock.
    written: Mutex<BTreeMap<Path, Duration>>,
    is_in_trouble: AtomicBool,
}

impl Bucket {
    /// Creates an empty simulated bucket.
    pub fn new() -> Bucket {
        Bucket::default()
    }

    /// Returns one process's handle to the simulated bucket.
    pub fn objects(&self) -> Objects {
        Objects::over(Arc::new(self.clone()))
    }

    /// Returns the bucket as another machine reaches it: with the same content, over a link that hangs separately.
    pub fn over_new_link(&self) -> Bucket {
        Bucket(self.0.clone(), Arc::default())
    }

    /// Makes requests on this link hang, or lets them go on.
    pub fn hang(&self, hang: Option<Hang>) {
        *self.1.hang.lock() = hang;
        self.1.has_held_put.store(false, Ordering::Relaxed);
    }

    /// Whether a put has met the current [`Hang::PutsUnder`] on this link.
    pub fn has_held_put(&self) -> bool {
        self.1.has_held_put.load(Ordering::Relaxed)
    }

    /// Returns the highest key with a prefix that was ever put, even if its object is deleted.
    pub fn last_key(&self, prefix: &str) -> Option<String> {
        self.0.written.lock().keys().rfind(|path| path.as_ref().starts_with(prefix)).map(Path::to_string)
    }

    /// Whether the bucket has an object at this moment. The question takes no time and never fails.
    pub fn has(&self, key: &str) -> bool {
        futures::FutureExt::now_or_never(object_store::ObjectStoreExt::head(&self.0.store, &Path::from(key)))
            .is_some_and(|head| head.is_ok())
    }

    /// Returns an object's bytes at this moment, without a delay or a fault.
    pub fn peek(&self, key: &str) -> Option<Bytes> {
        let read = async { self.0.store.get_opts(&Path::from(key), GetOptions::default()).await.ok()?.bytes().await.ok() };
        futures::FutureExt::now_or_never(read).flatten()
    }

    /// Turns the injection of request failures on or off.
    pub fn trouble(&self, is_in_trouble: bool) {
        self.0.is_in_trouble.store(is_in_trouble, Ordering::Relaxed);
    }

    fn hanging(&self) -> Option<Hang> {
        *self.1.hang.lock()
    }

    /// Waits for a simulated bucket's request latency. While faults are switched on, fails at random.
    async fn pass(&self) -> Result<()> {
        let usual = USUAL.as_micros() as u64;
        let takes = random::below(if random::below(SLOW) == 0 { 100 * usual } else { usual });
        clock::sleep(Duration::from_micros(takes)).await;
        while self.hanging() == Some(Hang::Everything) {
            clock::sleep(LOOK).await;
        }
        match self.0.is_in_trouble.load(Ordering::Relaxed) && random::below(FAILS) == 0 {
            true => Err(Error::Generic { store: "simulated", source: "connection reset".into() }),
            false => Ok(()),
        }
    }

    /// Replaces an object's modification time with its simulated write time.
    fn dated(&self, mut meta: ObjectMeta) -> ObjectMeta {
        meta.last_modified = Default::default();
        meta.last_modified += self.0.written.lock().get(&meta.location).copied().unwrap_or_default();
        meta
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a simulated bucket")
    }
}

#[async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.pass().await?;
        while matches!(self.hanging(), Some(Hang::PutsUnder(prefix)) if path.as_ref().starts_with(prefix)) {
            self.1.has_held_put.store(true, Ordering::Relaxed);
            clock::sleep(LOOK).await;
        }
        let put = self.0.store.put_opts(path, payload, options).await?;
        self.0.written.lock().insert(path.clone(), clock::wall());
        if self.hanging() == Some(Hang::AfterNextPut) {
            self.hang(Some(Hang::Everything));
        }
        self.pass().await?;
        Ok(put)
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.pass().await?;
        let got = self.0.store.get_opts(path, options).await?;
        Ok(GetResult { meta: self.dated(got.meta.clone()), ..got })
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.0.store.put_multipart_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let bucket = self.clone();
        let deleted = self.0.store.delete_stream(paths);
        let deleted = deleted.and_then(move |path| {
            let bucket = bucket.clone();
            async move { bucket.pass().await.map(|()| path) }
        });
        deleted.boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (bucket, prefix) = (self.clone(), prefix.cloned());
        let found = async move {
            bucket.pass().await?;
            let dated = bucket.clone();
            Ok::<_, Error>(bucket.0.store.list(prefix.as_ref()).map_ok(move |meta| dated.dated(meta)))
        };
        futures::stream::once(found).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.pass().await?;
        self.0.store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.pass().await?;
        self.0.store.copy_opts(from, to, options).await
    }
}
