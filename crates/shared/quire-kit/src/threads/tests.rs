#![allow(clippy::unwrap_used)]

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{FutureExt, StreamExt, stream};
use tokio::sync::oneshot;

use super::{spawn_on_workers, stream_on_workers};
use crate::cancel;

#[tokio::test]
async fn work_that_nobody_waits_for_any_more_is_told() {
    let (begun, has_begun) = oneshot::channel();
    let (ended, has_ended) = oneshot::channel();
    let work = spawn_on_workers("test", async move {
        begun.send(()).unwrap();
        let work = std::thread::spawn({
            let cancel = cancel::current().unwrap();
            move || {
                while cancel.within(cancel::check).is_ok() {
                    std::thread::yield_now();
                }
                ended.send(()).unwrap();
            }
        });
        std::future::pending::<()>().await;
        drop(work);
    });
    has_begun.await.unwrap();
    drop(work);
    has_ended.await.unwrap();
}

#[tokio::test]
async fn a_stream_gives_what_it_gave_and_is_little_ahead() {
    let made = Arc::new(AtomicUsize::new(0));
    let counted = made.clone();
    let numbers = stream::iter(0..100).inspect(move |_| _ = counted.fetch_add(1, Ordering::Relaxed));
    let mut stream = Box::pin(stream_on_workers("test", numbers));
    tokio::task::yield_now().await;
    assert_eq!(made.load(Ordering::Relaxed), 0, "nobody has asked");
    for number in 0..100 {
        assert_eq!(stream.next().await, Some(number));
        assert!(made.load(Ordering::Relaxed) <= number + 2);
    }
    assert_eq!(stream.next().await, None);
    assert_eq!(stream.next().await, None);
}

#[tokio::test]
async fn panics_arrive() {
    let work = spawn_on_workers("test", async { panic!("in the work") });
    assert!(AssertUnwindSafe(work).catch_unwind().await.is_err());
    let items = stream::iter(0..3).map(|n| if n == 1 { panic!("in the stream") } else { n });
    let mut stream = Box::pin(stream_on_workers("test", items));
    assert_eq!(stream.next().await, Some(0));
    assert!(AssertUnwindSafe(stream.next()).catch_unwind().await.is_err());
}
