//! The clock: the machine's or a simulation's.

use std::future::Future;
use std::pin::pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use tokio::time::Instant;

use crate::{simulation, threads};

/// The error of a [`timeout`] that expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("timed out")]
pub struct TimedOut;

/// Returns the current monotonic time, real or simulated.
pub fn now() -> Instant {
    simulation::now().unwrap_or_else(Instant::now)
}

/// Returns the time elapsed since `then`. Use this instead of `Instant::elapsed`, which ignores the simulated clock.
pub fn since(then: Instant) -> Duration {
    now() - then
}

/// Returns the wall-clock time since 1970-01-01 UTC, real or simulated.
pub fn wall() -> Duration {
    simulation::wall().unwrap_or_else(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Sleeps for `duration`. The timer runs on the serving runtime, because threads busy with statements would fire it late.
pub async fn sleep(duration: Duration) {
    if let Some(sleep) = simulation::sleep(duration) {
        return sleep.await;
    }
    let sleep = {
        let _serving = threads::serving();
        tokio::time::sleep(duration)
    };
    sleep.await;
}

/// The future's output, unless `duration` passes first.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, TimedOut> {
    let mut future = pin!(future);
    if let Some(sleep) = simulation::sleep(duration) {
        return tokio::select! {
            biased;
            output = future => Ok(output),
            () = sleep => Err(TimedOut),
        };
    }
    let timeout = {
        let _serving = threads::serving();
        tokio::time::timeout(duration, future.as_mut())
    };
    timeout.await.map_err(|_| TimedOut)
}
