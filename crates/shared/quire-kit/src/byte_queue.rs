//! A first-come queue that limits the bytes of work in progress.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Admits work in the order of arrival while the admitted bytes are within a limit. Work above the limit is admitted alone.
#[derive(Debug)]
pub struct ByteQueue {
    room: Arc<Semaphore>,
    bytes_max: u32,
}

/// Bytes that a [`ByteQueue`] has admitted. Dropping this makes room for others.
#[derive(Debug)]
pub struct AdmittedBytes {
    _permit: OwnedSemaphorePermit,
}

impl ByteQueue {
    /// Creates an empty queue.
    pub fn new(bytes_max: u32) -> ByteQueue {
        ByteQueue { room: Arc::new(Semaphore::new(bytes_max as usize)), bytes_max }
    }

    /// Waits until the bytes fit. A caller that drops the future leaves the queue.
    pub async fn admit(&self, bytes: usize) -> AdmittedBytes {
        let permit = self.room.clone().acquire_many_owned(bytes.min(self.bytes_max as usize) as u32).await;
        AdmittedBytes { _permit: permit.expect("the semaphore is never closed") }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn large_work_waits_for_all_and_nothing_passes_it() {
        let queue = ByteQueue::new(10);
        let first = queue.admit(6).now_or_never();
        let mut large = queue.admit(100).boxed();
        assert!(first.is_some() && (&mut large).now_or_never().is_none());
        assert!(queue.admit(1).now_or_never().is_none());
        drop(first);
        assert!(large.now_or_never().is_some());
        assert!(queue.admit(10).now_or_never().is_some());
    }
}
