//! Asking a store that may have hung.
//!
//! A connection can die without a word: the other end vanished, or what lies between forgot it. Whatever was asked over it is never answered, however
//! long the store has been back. So a request that brings nothing for a while gets company: the same one, over a connection of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, select_all};
use quire_kit::clock;

use crate::error::ObjectError;

/// Silence for so long is answered by a second request. Of an S3 that works, fewer than one answer in a thousand takes as long.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// A put says nothing until all its bytes are there: its silence may last a second longer for each of so many.
const PUT_BYTES_PER_SECOND: usize = 1 << 20;
/// After this nothing more is asked.
const PATIENCE: Duration = Duration::from_secs(60);

/// Over which connections a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Those that are open.
    Usual,
    /// A new one.
    New,
}

/// Bytes that a request has brought so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Brought(Arc<AtomicU64>);

impl Brought {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// Why there is no answer.
#[derive(Debug)]
pub(crate) enum Failure {
    /// What the store, or the way to it, said.
    Store(object_store::Error),
    /// Nothing was said at all.
    Silence,
}

impl Failure {
    pub(crate) fn of(&self, key: &str) -> ObjectError {
        match self {
            Failure::Store(error) => ObjectError::of_store(key, error),
            Failure::Silence => ObjectError::Unavailable { reason: format!("{key}: no answer in {} s", PATIENCE.as_secs()) },
        }
    }
}

struct Attempt<'a, T> {
    answer: BoxFuture<'a, Result<T, object_store::Error>>,
    brought: Brought,
    /// Of what was brought, what had been when it was last looked at.
    seen: u64,
}

impl<'a, T> Attempt<'a, T> {
    fn begin(ask: &impl Fn(Way, Brought) -> BoxFuture<'a, Result<T, object_store::Error>>, way: Way) -> Self {
        let brought = Brought::default();
        Attempt { answer: ask(way, brought.clone()), brought, seen: 0 }
    }

    /// Whether something has come since the last look.
    fn moves(&mut self) -> bool {
        let before = std::mem::replace(&mut self.seen, self.brought.0.load(Ordering::Relaxed));
        self.seen > before
    }
}

/// The first answer to a request that may be made several times. A store that is slow is asked twice at once at most: the first request stays. One that
/// hung is asked anew until it is back.
pub(crate) async fn first_answer<'a, T>(ask: impl Fn(Way, Brought) -> BoxFuture<'a, Result<T, object_store::Error>>) -> Result<T, Failure> {
    ask_again_after(SILENCE_MAX, ask).await
}

/// Like [`first_answer`], for a put of so many bytes. One of its requests may find the object that another one has written.
pub(crate) async fn first_answer_to_put<'a, T>(
    bytes: usize,
    ask: impl Fn(Way) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    ask_again_after(SILENCE_MAX + Duration::from_secs((bytes / PUT_BYTES_PER_SECOND) as u64), move |way, _| ask(way)).await
}

async fn ask_again_after<'a, T>(
    silence_max: Duration,
    ask: impl Fn(Way, Brought) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    let deadline = clock::now() + PATIENCE;
    let mut attempts = vec![Attempt::begin(&ask, Way::Usual)];
    loop {
        let silence = clock::sleep(silence_max);
        tokio::select! {
            biased;
            (answer, which, _) = select_all(attempts.iter_mut().map(|attempt| &mut attempt.answer)) => {
                attempts.swap_remove(which);
                if answer.is_ok() || attempts.is_empty() {
                    return answer.map_err(Failure::Store);
                }
            }
            () = silence => {
                // Each is asked: it notes how far it has come.
                let moving = attempts.iter_mut().filter_map(|attempt| attempt.moves().then_some(())).count();
                if moving > 0 {
                    continue;
                }
                if clock::now() >= deadline {
                    return Err(Failure::Silence);
                }
                attempts.truncate(1);
                attempts.push(Attempt::begin(&ask, Way::New));
            }
        }
    }
}
