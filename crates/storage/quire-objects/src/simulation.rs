//! A simulated bucket (see `quire_kit::simulation`): in memory, sometimes slow, and sometimes failing before or after it performs a
//! request.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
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

/// A simulated in-memory object store with latency and faults. Clones share the content.
#[derive(Clone, Debug, Default)]
pub struct Bucket(Arc<Shared>);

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

    /// Whether the bucket has an object at this moment. The question takes no time and never fails.
    pub fn has(&self, key: &str) -> bool {
        futures::FutureExt::now_or_never(object_store::ObjectStoreExt::head(&self.0.store, &Path::from(key)))
            .is_some_and(|head| head.is_ok())
    }

    /// Turns the injection of request failures on or off.
    pub fn trouble(&self, is_in_trouble: bool) {
        self.0.is_in_trouble.store(is_in_trouble, Ordering::Relaxed);
    }

    /// Waits for a simulated bucket's request latency. While faults are switched on, fails at random.
    async fn pass(&self) -> Result<()> {
        let usual = USUAL.as_micros() as u64;
        let takes = random::below(if random::below(SLOW) == 0 { 100 * usual } else { usual });
        clock::sleep(Duration::from_micros(takes)).await;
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
        let put = self.0.store.put_opts(path, payload, options).await?;
        self.0.written.lock().insert(path.clone(), clock::wall());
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
