//! Rejects object stores that ignore put-if-absent and overwrite objects.
//!
//! With such a store, two nodes that both believe they lead could replace each other's objects. A second database in the same store could
//! also claim it and remove the first one's objects.

use std::time::Duration;

use quire_kit::{Backoff, Shutdown, clock, task};
use quire_objects::Objects;

use crate::StorageError;

/// How long startup waits for the test of whether the object store honours put-if-absent. Small commits work without the store.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The initial backoff for repeating, in the background, the test of whether the object store honours put-if-absent.
const AGAIN_FIRST: Duration = Duration::from_secs(1);
const AGAIN_MAX: Duration = Duration::from_secs(60);

const WRITES_OVER: &str =
    "it ignores If-None-Match and writes over objects that exist, which Quire relies on not to happen (see docs/operating/s3.md)";

/// Fails if the object store overwrites objects despite put-if-absent. If the store does not answer, the node starts, and stops later if
/// the check then fails.
pub(crate) async fn refuse(objects: &Objects, shutdown: &Shutdown) -> Result<(), StorageError> {
    match clock::timeout(ANSWER_MAX, objects.puts_only_if_absent()).await {
        Ok(Ok(true)) => return Ok(()),
        Ok(Ok(false)) => return Err(StorageError::ObjectStore(format!("{}: {WRITES_OVER}", objects.url()))),
        Ok(Err(error)) => tracing::info!(%error, "the object store does not say yet whether it writes over objects"),
        Err(_) => tracing::info!("the object store does not answer yet"),
    }
    task::spawn("ask the object store", ask_again(objects.clone(), shutdown.clone()));
    Ok(())
}

async fn ask_again(objects: Objects, shutdown: Shutdown) {
    let asking = async {
        let mut backoff = Backoff::new(AGAIN_FIRST, AGAIN_MAX);
        loop {
            backoff.wait().await;
            match objects.puts_only_if_absent().await {
                Ok(kept) => return kept,
                Err(error) => tracing::debug!(%error, "the object store does not say yet whether it writes over objects"),
            }
        }
    };
    tokio::select! {
        biased;
        () = shutdown.triggered() => {}
        kept = asking => if !kept {
            tracing::error!(objects = objects.url(), page = "docs/operating/s3.md", "this node stops: the object store writes over objects that exist");
            shutdown.trigger();
        },
    }
}
