//! Limits the refreshes of views that a node runs at once, in such a way that slow ones do not hold up the others.

use std::time::Duration;

use quire_kit::clock;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The most refreshes that begin at once, so that they leave processors and memory to the clients' statements.
const QUICK_MAX: usize = 4;
/// The most refreshes that go on as slow ones. A further slow one keeps its place among the quick ones.
const SLOW_MAX: usize = 28;
/// The time after which a refresh counts as slow.
const QUICK_TIME: Duration = Duration::from_secs(1);

/// A node's places for refreshes.
pub struct Turns {
    quick: Semaphore,
    slow: Semaphore,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns { quick: Semaphore::new(QUICK_MAX), slow: Semaphore::new(SLOW_MAX) }
    }
}

impl Turns {
    /// Waits for a place among the quick refreshes.
    pub async fn take(&self) -> Turn<'_> {
        Turn { place: self.quick.acquire().await.expect("the semaphore is never closed"), slow: &self.slow }
    }
}

/// The permission to run one refresh.
pub struct Turn<'a> {
    place: SemaphorePermit<'a>,
    slow: &'a Semaphore,
}

impl Turn<'_> {
    /// Awaits a refresh that runs in another task. If the refresh turns out to be slow, its place goes to the next one.
    pub async fn during<T>(self, refresh: impl Future<Output = T>) -> T {
        let Turn { place, slow } = self;
        let mut refresh = std::pin::pin!(refresh);
        let _slow_place = tokio::select! {
            biased;
            done = &mut refresh => return done,
            slow_place = async {
                clock::sleep(QUICK_TIME).await;
                slow.acquire().await
            } => slow_place,
        };
        drop(place);
        refresh.await
    }
}
