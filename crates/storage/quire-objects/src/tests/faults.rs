//! Stores that hang, lose answers, or do not do what they are told.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMode, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result,
};
use quire_kit::clock;

use crate::{ObjectError, Objects, PutOutcome};

/// A bucket with faults that can be switched on.
#[derive(Debug, Default)]
struct Faulty {
    store: InMemory,
    /// The number of reads that the mock object store never answers.
    hanging: AtomicUsize,
    /// Whether the mock bucket performs puts but loses their replies.
    loses_answers: AtomicBool,
    /// Every put overwrites an existing object.
    writes_over: AtomicBool,
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a faulty store")
    }
}

#[async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(&self, path: &Path, payload: PutPayload, mut options: PutOptions) -> Result<PutResult> {
        if self.writes_over.load(Ordering::Relaxed) {
            options.mode = PutMode::Overwrite;
        }
        let result = self.store.put_opts(path, payload, options).await;
        match self.loses_answers.load(Ordering::Relaxed) {
            true => Err(Error::Generic { store: "faulty", source: "connection reset".into() }),
            false => result,
        }
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let hangs = |left: usize| left.checked_sub(1);
        if !options.head && self.hanging.try_update(Ordering::Relaxed, Ordering::Relaxed, hangs).is_ok() {
            std::future::pending::<()>().await;
        }
        self.store.get_opts(path, options).await
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.store.put_multipart_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.store.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.store.copy_opts(from, to, options).await
    }
}

fn open() -> (Arc<Faulty>, Objects) {
    let store = Arc::new(Faulty::default());
    (store.clone(), Objects::over(store))
}

#[tokio::test]
async fn a_read_goes_on_when_a_store_that_hung_is_back() {
    let (store, objects) = open();
    objects.put_if_absent("a", Bytes::from_static(b"12345")).await.unwrap();
    store.hanging.store(2, Ordering::Relaxed);
    let (began, read) = (clock::now(), objects.get_range("a", 1..4).await.unwrap());
    assert_eq!(read, "234");
    assert!(clock::since(began) < Duration::from_secs(10), "{:?}", clock::since(began));
}

#[tokio::test]
async fn a_put_whose_answer_was_lost_is_done() {
    let (store, objects) = open();
    store.loses_answers.store(true, Ordering::Relaxed);
    assert!(objects.put("a", Bytes::from_static(b"first")).await.unwrap());
    store.loses_answers.store(false, Ordering::Relaxed);
    assert!(objects.put("a", Bytes::from_static(b"first")).await.unwrap(), "the same again");
    assert!(!objects.put("a", Bytes::from_static(b"other")).await.unwrap());
    assert!(!objects.put("a", Bytes::from_static(b"longer than the first")).await.unwrap());
    assert!(objects.holds("a", &Bytes::from_static(b"first")).await.unwrap());
    assert!(!objects.holds("b", &Bytes::from_static(b"first")).await.unwrap());

    // not done, and not taken for done
    store.loses_answers.store(true, Ordering::Relaxed);
    let failed = objects.put("a", Bytes::from_static(b"other")).await;
    assert!(matches!(failed, Err(ObjectError::Unavailable { .. })), "{failed:?}");
}

#[tokio::test]
async fn a_store_that_writes_over_objects_is_found_out() {
    let (store, objects) = open();
    store.writes_over.store(true, Ordering::Relaxed);
    for _ in 0..2 {
        assert!(!objects.puts_only_if_absent().await.unwrap());
    }
    store.writes_over.store(false, Ordering::Relaxed);
    assert!(objects.puts_only_if_absent().await.unwrap());
    let (_, new) = open();
    for _ in 0..2 {
        assert!(new.puts_only_if_absent().await.unwrap());
    }
    assert_eq!(new.put_if_absent("a", Bytes::new()).await.unwrap(), PutOutcome::Written);
}
