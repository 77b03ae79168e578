//! Ends calls that need the object store once it is known to be down, with a status that tells the caller so.

use quire_objects::{ObjectError, Objects};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// The gRPC metadata key that marks an outage of the object store. A caller of an earlier release ignores it, and tries another node.
const STORE_DOWN_KEY: &str = "quire-store-down";

/// Runs work that may need the object store, and gives it up if it has to wait while an outage is known.
pub(super) async fn unless_down<T>(objects: &Objects, work: impl Future<Output = T>) -> Result<T, Status> {
    tokio::select! {
        biased;
        done = work => Ok(done),
        status = status_when_down(objects) => Err(status),
    }
}

/// Waits until an outage is known, and returns the status for it.
pub(super) async fn status_when_down(objects: &Objects) -> Status {
    let reason = objects.down().await.reason;
    let mut status = Status::unavailable(ObjectError::Unavailable { reason }.to_string());
    status.metadata_mut().insert(STORE_DOWN_KEY, MetadataValue::from_static("1"));
    status
}
