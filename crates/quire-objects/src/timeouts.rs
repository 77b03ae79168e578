//! Asking a store that may have hung.
//!
//! A connection can die without a word: the other end vanished, or what lies between forgot it. Whatever was asked over it is never answered, however
//! long the store has been back. So a request that brings nothing for a while gets company: the same one, over a connection of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, select_all};
use quire_kit::clock;
use quire_types::TRANSFER_BYTES_PER_SECOND_MIN;

use crate::error::ObjectError;

/// Silence for so long is answered by a second request. Of an S3 that works, fewer than one answer in a thousand takes as long.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// After this nothing more is asked.
const PATIENCE: Duration = Duration::from_secs(60);
/// The HTTP client ends a request over a pooled connection after this time, whatever its size.
pub(crate) const POOLED_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// A larger transfer gets a new connection, and so a time-out that depends on its size.
const POOLED_BYTES_MAX: u64 = 32 << 20;
const _: () = assert!(POOLED_BYTES_MAX / TRANSFER_BYTES_PER_SECOND_MIN < POOLED_REQUEST_TIMEOUT.as_secs(), "a slow transfer ends in time");

/// Over which connections a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Those that are open.
    Usual,
    /// A new connection. Only this module limits the time of such a request.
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
    /// The request was given up after this time.
    TimedOut(Duration),
}

impl Failure {
    pub(crate) fn of(&self, key: &str) -> ObjectError {
        match self {
            Failure::Store(error) => ObjectError::of_store(key, error),
            Failure::TimedOut(waited) => ObjectError::Unavailable { reason: format!("{key}: no answer in {} s", waited.as_secs()) },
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
/// hung is asked anew until it is back. `bytes` is the expected size of the answer.
pub(crate) async fn first_answer<'a, T>(
    bytes: u64,
    ask: impl Fn(Way, Brought) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    ask_again_after(SILENCE_MAX, bytes, ask).await
}

/// Like [`first_answer`], for a put of so many bytes. One of its requests may find the object that another one has written.
pub(crate) async fn first_answer_to_put<'a, T>(
    bytes: u64,
    ask: impl Fn(Way) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    // The store says nothing until it has all bytes of a put.
    ask_again_after(SILENCE_MAX + transfer_time(bytes), bytes, move |way, _| ask(way)).await
}

/// How long so many bytes take over the slowest link that is supported.
fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / TRANSFER_BYTES_PER_SECOND_MIN)
}

async fn ask_again_after<'a, T>(
    silence_max: Duration,
    bytes: u64,
    ask: impl Fn(Way, Brought) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    let began = clock::now();
    let mut attempts = vec![Attempt::begin(&ask, if bytes <= POOLED_BYTES_MAX { Way::Usual } else { Way::New })];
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
                let waited = clock::since(began);
                // The last request may begin at the end of the patience, and then gets a whole time-out.
                if moving > 0 && waited < PATIENCE + POOLED_REQUEST_TIMEOUT + transfer_time(bytes) {
                    continue;
                }
                if waited >= PATIENCE {
                    return Err(Failure::TimedOut(waited));
                }
                attempts.truncate(1);
                attempts.push(Attempt::begin(&ask, Way::New));
            }
        }
    }
}
