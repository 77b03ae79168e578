//! Admission of large commits to the log, by their bytes.
//!
//! The log is one queue: an entry holds up all later ones while it is replicated, flushed and applied. So only a few large commits are in it
//! at a time. Small commits, heartbeats and locks never wait here, and are behind at most those few.
//!
//! A large commit also leaves work behind, which competes for the disk and the processors. So a slow commit is followed by a pause.

use std::time::Duration;

use quire_kit::clock::{self, Instant};
use quire_kit::{AdmittedBytes, ByteQueue, task};
use quire_types::Commit;

/// The size above which a commit waits for admission. Compute nodes send smaller ones in groups.
const SMALL_BYTES_MAX: usize = 64 << 10;
/// The most bytes of large commits between admission and outcome. A node writes and applies them in some tens of milliseconds.
const IN_LOG_BYTES_MAX: u32 = 4 << 20;
/// The time for which a large commit may hold up small ones without a pause after it.
const HARMLESS: Duration = Duration::from_millis(10);
/// The pause after a large commit as a multiple of its time beyond [`HARMLESS`]: slow commits have the log for a quarter of the time.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(500);
const WAITING_BYTES: &str = "quire_storage_admission_waiting_bytes";

/// The leader's queue of large commits.
pub(super) struct Admission(ByteQueue);

/// The admission of large commits. Dropping it makes room for the next at once.
pub(super) struct Turn {
    bytes: AdmittedBytes,
    began: Instant,
}

impl Turn {
    /// Ends the turn of decided commits. Their bytes still count during the pause, for which their clients do not wait.
    pub(super) fn end(self) {
        let pause = pause_after(clock::since(self.began));
        if !pause.is_zero() {
            task::spawn("pause after a large commit", async move {
                clock::sleep(pause).await;
                drop(self.bytes);
            });
        }
    }
}

fn pause_after(took: Duration) -> Duration {
    (took.saturating_sub(HARMLESS) * PAUSE_FACTOR).min(PAUSE_MAX)
}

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

    /// Waits until the large ones among these commits may be proposed.
    pub(super) async fn admit(&self, commits: &[Commit]) -> Option<Turn> {
        let bytes: usize = commits.iter().map(Commit::bytes).filter(|bytes| *bytes > SMALL_BYTES_MAX).sum();
        if bytes == 0 {
            return None;
        }
        metrics::gauge!(WAITING_BYTES).increment(bytes as f64);
        let (_waiting, began) = (WaitingBytes(bytes as f64), clock::now());
        let admitted = self.0.admit(bytes).await;
        metrics::histogram!("quire_storage_admission_wait_seconds").record(clock::since(began).as_secs_f64());
        Some(Turn { bytes: admitted, began: clock::now() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_commits_are_followed_by_a_pause_which_is_bounded() {
        let pauses = [5, 10, 50, 60_000].map(|took| pause_after(Duration::from_millis(took)).as_millis());
        assert_eq!(pauses, [0, 0, 120, 500]);
    }
}
