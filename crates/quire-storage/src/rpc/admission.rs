//! Admission of large commits to the log, by their bytes.
//!
//! The log is one queue: an entry holds up all later ones while it is replicated, flushed and applied. So only a few large commits are in it
//! at a time. Small commits, heartbeats and locks never wait here, and are behind at most those few.

use quire_kit::{AdmittedBytes, ByteQueue, clock};
use quire_types::Commit;

/// The size above which a commit waits for admission. Compute nodes send smaller ones in groups.
const SMALL_BYTES_MAX: usize = 64 << 10;
/// The most bytes of large commits between admission and outcome. A node writes and applies them in some tens of milliseconds.
const IN_LOG_BYTES_MAX: u32 = 8 << 20;
const WAITING_BYTES: &str = "quire_storage_admission_waiting_bytes";

/// The leader's queue of large commits.
pub(super) struct Admission(ByteQueue);

/// A guard that counts bytes as waiting until it is dropped.
struct WaitingBytes(f64);

impl Drop for WaitingBytes {
    fn drop(&mut self) {
        metrics::gauge!(WAITING_BYTES).decrement(self.0);
    }
}

impl Admission {
    pub(super) fn new() -> Admission {
        metrics::gauge!(WAITING_BYTES).increment(0);
        Admission(ByteQueue::new(IN_LOG_BYTES_MAX))
    }

    /// Waits until the large ones among these commits may be proposed. Their turn lasts until the result is dropped.
    pub(super) async fn admit(&self, commits: &[Commit]) -> Option<AdmittedBytes> {
        let bytes: usize = commits.iter().map(Commit::bytes).filter(|bytes| *bytes > SMALL_BYTES_MAX).sum();
        if bytes == 0 {
            return None;
        }
        metrics::gauge!(WAITING_BYTES).increment(bytes as f64);
        let (_waiting, began) = (WaitingBytes(bytes as f64), clock::now());
        let admitted = self.0.admit(bytes).await;
        metrics::histogram!("quire_storage_admission_wait_seconds").record(clock::since(began).as_secs_f64());
        Some(admitted)
    }
}
