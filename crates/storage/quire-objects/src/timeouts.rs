//! Repeated requests and timeouts for an object store that may have hung.
//!
//! A connection can die silently, because the other end vanished or a middlebox dropped it. A request on it is never answered, even after
//! the store is back. So a request that receives nothing for a while is repeated over a new connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, select_all};
use quire_kit::clock;
use quire_types::TRANSFER_BYTES_PER_SECOND_MIN;

use crate::error::ObjectError;

/// The silence after which a request is repeated on a new connection. On a healthy S3, fewer than one answer in a thousand takes that long.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The time after which an unanswered object store request is no longer repeated and fails.
const PATIENCE: Duration = Duration::from_secs(60);
/// The HTTP client ends a request over a pooled connection after this time, whatever its size.
pub(crate) const POOLED_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest transfer that uses a pooled connection. A larger one gets a new connection, and so a timeout that depends on its size.
const POOLED_BYTES_MAX: u64 = 32 << 20;
const _: () = assert!(POOLED_BYTES_MAX / TRANSFER_BYTES_PER_SECOND_MIN < POOLED_REQUEST_TIMEOUT.as_secs(), "a slow transfer ends in time");

/// Whether a request uses a pooled connection or a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionKind {
    /// A connection from the HTTP client's pool.
    Usual,
    /// A new HTTP connection, on which the HTTP client sets no timeout, so that Quire's own timeouts alone apply.
    New,
}

/// A shared counter of the bytes that a request has received so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct BytesReceived(Arc<AtomicU64>);

impl BytesReceived {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// The reason that an object store request got no answer.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error from the store or the network.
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
    brought: BytesReceived,
    /// The number of bytes that a request had received at the last progress check.
    seen: u64,
}

impl<'a, T> Attempt<'a, T> {
    fn begin(ask: &impl Fn(ConnectionKind, BytesReceived) -> BoxFuture<'a, Result<T, object_store::Error>>, way: ConnectionKind) -> Self {
        let brought = BytesReceived::default();
        Attempt { answer: ask(way, brought.clone()), brought, seen: 0 }
    }

    /// Whether an attempt of an object store request has received bytes since the last check.
    fn moves(&mut self) -> bool {
        let before = std::mem::replace(&mut self.seen, self.brought.0.load(Ordering::Relaxed));
        self.seen > before
    }
}

/// Runs a repeatable request and returns its first answer, repeating it on a new connection while it is silent. At most two attempts run at
/// once: the first and the latest. `bytes` is the answer's expected size.
pub(crate) async fn first_answer<'a, T>(
    bytes: u64,
    ask: impl Fn(ConnectionKind, BytesReceived) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    ask_again_after(SILENCE_MAX, bytes, ask).await
}

/// Runs an object store put of `bytes` bytes, starts further attempts while no answer arrives, and returns the first answer. One attempt
/// may find the object that another has written.
pub(crate) async fn first_answer_to_put<'a, T>(
    bytes: u64,
    ask: impl Fn(ConnectionKind) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    // The store says nothing until it has all bytes of a put.
    ask_again_after(SILENCE_MAX + transfer_time(bytes), bytes, move |way, _| ask(way)).await
}

/// Returns the time that this many bytes take over the slowest supported link.
fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / TRANSFER_BYTES_PER_SECOND_MIN)
}

async fn ask_again_after<'a, T>(
    silence_max: Duration,
    bytes: u64,
    ask: impl Fn(ConnectionKind, BytesReceived) -> BoxFuture<'a, Result<T, object_store::Error>>,
) -> Result<T, Failure> {
    let began = clock::now();
    let mut attempts = vec![Attempt::begin(&ask, if bytes <= POOLED_BYTES_MAX { ConnectionKind::Usual } else { ConnectionKind::New })];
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
                // Check every attempt, since the check also records its progress.
                let moving = attempts.iter_mut().filter_map(|attempt| attempt.moves().then_some(())).count();
                let waited = clock::since(began);
                // The last attempt may begin at the end of `PATIENCE`, and then gets a whole timeout.
                if moving > 0 && waited < PATIENCE + POOLED_REQUEST_TIMEOUT + transfer_time(bytes) {
                    continue;
                }
                if waited >= PATIENCE {
                    return Err(Failure::TimedOut(waited));
                }
                attempts.truncate(1);
                attempts.push(Attempt::begin(&ask, ConnectionKind::New));
            }
        }
    }
}
