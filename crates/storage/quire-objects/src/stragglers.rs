//! Repeats a read whose answer has not begun when nearly all recent answers had. A scan of hundreds of pages waits for its slowest read.
//!
//! A read is repeated only if it is late by itself. If the store or this node is slow as a whole, more requests would make that worse.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};

/// The number of recent reads whose times are kept.
const RECENT_MAX: usize = 128;
/// The least time after which a read is repeated. A shorter delay is more likely this node's scheduling than the store.
const PATIENCE_MIN: Duration = Duration::from_millis(25);
/// The time after which a read is repeated before any read has been answered.
const PATIENCE_FIRST: Duration = Duration::from_millis(250);
/// The most requests for one read. Among thousands of reads, the repetition of a late one is late now and then, too.
const ATTEMPTS_MAX: usize = 3;
/// The number of silent reads up to which a late one is repeated although no later read has overtaken it.
const FEW: usize = 4;

/// The recent times from a read's start to the first byte of its answer.
#[derive(Debug, Default)]
pub(crate) struct Stragglers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    recent: VecDeque<Duration>,
    /// The number of reads whose answers have not begun.
    silent: usize,
    /// The latest start among the answered requests.
    last_answered: Option<Instant>,
    /// The median of `recent`, and the time after which a read is late.
    times: Option<(Duration, Duration)>,
    /// Whether repeated reads stay out of the metrics.
    is_uncounted: bool,
}

impl State {
    fn note_answer(&mut self, began: Instant, took: Duration) {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(took);
        self.last_answered = self.last_answered.max(Some(began));
        let mut sorted: Vec<Duration> = self.recent.iter().copied().collect();
        let (quicker, percentile_95, _) = sorted.select_nth_unstable(self.recent.len() * 95 / 100);
        let median = if quicker.is_empty() { *percentile_95 } else { *quicker.select_nth_unstable(quicker.len() / 2).1 };
        self.times = Some((median, PATIENCE_MIN.max(*percentile_95).max(median * 3 / 2)));
    }

    fn patience(&self) -> Duration {
        self.times.map_or(PATIENCE_FIRST, |(_, patience)| patience)
    }

    fn is_straggler(&self, began: Instant, now: Instant) -> bool {
        let is_overtaken = self.times.zip(self.last_answered).is_some_and(|((median, _), answered)| answered > began + median);
        now >= began + self.patience() && (is_overtaken || self.silent <= FEW)
    }
}

/// A guard that counts a read as silent.
struct Silent<'a>(&'a Stragglers);

impl Drop for Silent<'_> {
    fn drop(&mut self) {
        self.0.0.lock().silent -= 1;
    }
}

impl Stragglers {
    /// Keeps repeated reads out of the metrics.
    pub(crate) fn leave_uncounted(&self) {
        self.0.lock().is_uncounted = true;
    }

    /// Runs a request, repeats it while it is late, and returns the first good answer or the last error. The other requests are dropped.
    pub(crate) async fn repeat_while_late<T, E, F: Future<Output = Result<T, E>>>(&self, ask: impl Fn() -> F) -> Result<T, E> {
        let attempt = |began: Instant| {
            let answer = ask();
            async move { (began, answer.await) }
        };
        self.0.lock().silent += 1;
        let _silent = Silent(self);
        let mut last_began = clock::now();
        let mut attempts = FuturesUnordered::from_iter([attempt(last_began)]);
        let mut count = 1;
        loop {
            let patience = self.0.lock().patience();
            let wait = patience.saturating_sub(clock::since(last_began)).max(patience / 4);
            tokio::select! {
                biased;
                Some((began, answer)) = attempts.next() => {
                    if answer.is_ok() {
                        self.0.lock().note_answer(began, clock::since(began));
                    }
                    if answer.is_ok() || attempts.is_empty() {
                        return answer;
                    }
                }
                () = clock::sleep(wait), if count < ATTEMPTS_MAX => {
                    if self.0.lock().is_straggler(last_began, clock::now()) {
                        if !self.0.lock().is_uncounted {
                            metrics::counter!("quire_objects_hedged_requests_total").increment(1);
                        }
                        last_began = clock::now();
                        attempts.push(attempt(last_began));
                        count += 1;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;
    use quire_kit::simulation;

    use super::*;

    /// Runs so many reads at once, of which request `n` takes `delay_ms(n)`. Returns the milliseconds and the requests that they took.
    async fn read(stragglers: &Stragglers, reads: usize, delay_ms: impl Fn(usize) -> u64) -> (u128, usize) {
        let requests = AtomicUsize::new(0);
        let ask = || {
            let delay = Duration::from_millis(delay_ms(requests.fetch_add(1, Ordering::Relaxed)));
            async move {
                clock::sleep(delay).await;
                Ok::<(), ()>(())
            }
        };
        let began = clock::now();
        assert!(join_all((0..reads).map(|_| stragglers.repeat_while_late(ask))).await.iter().all(Result::is_ok));
        (clock::since(began).as_millis(), requests.into_inner())
    }

    #[test]
    fn a_late_read_is_repeated_and_a_slow_store_gets_no_more_requests() -> std::io::Result<()> {
        simulation::run(1, async {
            let stragglers = Stragglers::default();
            assert_eq!(read(&stragglers, 100, |_| 20).await, (20, 100));
            assert_eq!(read(&stragglers, 100, |request| if request == 7 { 2000 } else { 20 }).await, (50, 101));
            assert_eq!(read(&stragglers, 1, |request| if request < 2 { 2000 } else { 20 }).await, (80, 3));
            assert_eq!(read(&stragglers, 100, |_| 3000).await, (3000, 100));
            assert_eq!(read(&stragglers, 1, |_| 3000).await, (3000, 1));
        })
    }
}
