//! Finds out whether the object store is down: it is when neither requests nor probes have had a good answer for five seconds.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::task;
use tokio::sync::Notify;

use crate::error::ObjectError;

/// The interval at which a silent store is probed. Silence is counted in these ticks and not by the clock, so a process that was paused
/// does not blame the store.
const TICK: Duration = Duration::from_millis(500);
/// The ticks of silence before the first probe. A healthy store answers sooner, and gets no probes.
const TICKS_BEFORE_PROBES: u32 = 2;
/// The ticks of silence that make an outage. A store that takes three seconds for each answer is only slow.
const TICKS_OF_OUTAGE: u32 = 10;
/// The time after which a probe is given up, which bounds the probes in flight.
const PROBE_TIME_MAX: Duration = Duration::from_secs(8);

/// The number of this process's counted stores that are down. A node with a log store has two stores.
static STORES_DOWN: Mutex<isize> = Mutex::new(0);

/// Changes the number of stores that are down, and sets the gauge to whether there is any.
fn add_stores_down(change: isize) {
    let mut count = STORES_DOWN.lock();
    *count += change;
    metrics::gauge!("quire_objects_down").set(f64::from(u8::from(*count > 0)));
}

/// An outage of the object store, as one process sees it.
#[derive(Clone, Debug)]
pub struct Outage {
    /// For how long the store has given no good answer.
    pub lasted: Duration,
    /// The store's last error, or that it does not answer.
    pub reason: String,
}

type Probe = Box<dyn Fn() -> BoxFuture<'static, Result<(), ObjectError>> + Send + Sync>;

/// What a process knows of the object store's health.
pub(crate) struct Health {
    state: Mutex<State>,
    /// Notified when an outage begins or ends.
    changed: Notify,
    probe: Probe,
    /// Whether the store shows in the metrics, and its outages in the log.
    pub(crate) is_counted: bool,
}

#[derive(Default)]
struct State {
    requests_in_flight: usize,
    /// Since when the store owes a good answer. A request that fails or is given up leaves the debt to the probes.
    owed_since: Option<Instant>,
    silent_ticks: u32,
    last_error: Option<String>,
    is_watched: bool,
}

impl State {
    fn is_down(&self) -> bool {
        self.silent_ticks >= TICKS_OF_OUTAGE
    }

    fn outage(&self) -> Option<Outage> {
        let lasted = clock::since(self.owed_since.filter(|_| self.is_down())?);
        Some(Outage { lasted, reason: self.last_error.clone().unwrap_or_else(|| format!("no answer for {} s", lasted.as_secs())) })
    }
}

/// A request in flight.
pub(crate) struct Asked<'a>(&'a Health);

impl Health {
    pub(crate) fn new(probe: Probe, is_counted: bool) -> Arc<Health> {
        if is_counted {
            add_stores_down(0);
        }
        Arc::new(Health { state: Mutex::default(), changed: Notify::new(), probe, is_counted })
    }

    pub(crate) fn outage(&self) -> Option<Outage> {
        self.state.lock().outage()
    }

    /// Waits until `accept` returns a value for the present outage or its absence.
    pub(crate) async fn until<T>(&self, accept: impl Fn(Option<Outage>) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(value) = accept(self.outage()) {
                return value;
            }
            changed.await;
        }
    }

    /// Notes that a request begins.
    pub(crate) fn ask(self: &Arc<Self>) -> Asked<'_> {
        let mut state = self.state.lock();
        state.requests_in_flight += 1;
        state.owed_since.get_or_insert_with(clock::now);
        let was_watched = std::mem::replace(&mut state.is_watched, true);
        drop(state);
        if !was_watched {
            task::spawn("watch the object store", watch(Watcher(Arc::downgrade(self))));
        }
        Asked(self)
    }

    /// Notes the end of a request or a probe. That an object is missing or the store is full is a good answer.
    fn note_answer(&self, error: Option<&ObjectError>) {
        let mut state = self.state.lock();
        let failure = match error {
            Some(ObjectError::Unavailable { reason }) => Some(reason.clone()),
            // An outage says that the store is unavailable, so its reason must say that the store denies access.
            Some(denied @ ObjectError::Denied { .. }) => Some(denied.to_string()),
            _ => None,
        };
        if failure.is_some() {
            state.last_error = failure;
            return;
        }
        if let Some(outage) = state.outage() {
            if self.is_counted {
                tracing::info!(seconds = outage.lasted.as_secs(), "the object store answers again");
                add_stores_down(-1);
            }
            self.changed.notify_waiters();
        }
        state.owed_since = (state.requests_in_flight > 0).then(clock::now);
        state.silent_ticks = 0;
        state.last_error = None;
    }

    /// Counts a tick of silence, and returns their number. Returns `None` if the store owes no answer.
    fn tick(&self) -> Option<u32> {
        let mut state = self.state.lock();
        state.owed_since?;
        state.silent_ticks = state.silent_ticks.saturating_add(1);
        if state.silent_ticks == TICKS_OF_OUTAGE
            && let Some(Outage { reason, .. }) = state.outage()
        {
            if self.is_counted {
                tracing::warn!(reason, page = "docs/operating/store-down.md", "the object store is down");
                add_stores_down(1);
            }
            self.changed.notify_waiters();
        }
        Some(state.silent_ticks)
    }
}

impl Drop for Health {
    fn drop(&mut self) {
        if self.is_counted && self.state.get_mut().is_down() {
            add_stores_down(-1);
        }
    }
}

impl fmt::Debug for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Health").field("outage", &self.outage()).finish()
    }
}

impl Asked<'_> {
    /// Notes the request's answer.
    pub(crate) fn end(self, error: Option<&ObjectError>) {
        let health = self.0;
        drop(self);
        health.note_answer(error);
    }
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        self.0.state.lock().requests_in_flight -= 1;
    }
}

/// The handle of the task that counts ticks. When the task ends with its runtime, the next request starts another.
struct Watcher(Weak<Health>);

impl Drop for Watcher {
    fn drop(&mut self) {
        if let Some(health) = self.0.upgrade() {
            health.state.lock().is_watched = false;
        }
    }
}

/// Counts ticks of silence, and probes a silent store at each of them, until the last handle of the store is dropped.
async fn watch(watcher: Watcher) {
    let mut probes = FuturesUnordered::new();
    let mut tick = Box::pin(clock::sleep(TICK));
    loop {
        let ended = tokio::select! {
            biased;
            Some(ended) = probes.next() => Some(ended),
            () = &mut tick => None,
        };
        let Some(health) = watcher.0.upgrade() else { return };
        match ended {
            Some(Ok::<Result<(), ObjectError>, _>(answer)) => health.note_answer(answer.as_ref().err()),
            // The ticks count the silence of a probe that was given up.
            Some(Err(_)) => {}
            None => {
                tick = Box::pin(clock::sleep(TICK));
                if health.tick().is_some_and(|ticks| ticks >= TICKS_BEFORE_PROBES) {
                    probes.push(clock::timeout(PROBE_TIME_MAX, (health.probe)()));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use futures::FutureExt;
    use quire_kit::simulation;

    use super::*;

    /// A store whose probes hang until it is up.
    #[derive(Default)]
    struct Store {
        is_up: AtomicBool,
        probes: AtomicUsize,
    }

    fn health_of(store: &Arc<Store>) -> Arc<Health> {
        let store = store.clone();
        let probe: Probe = Box::new(move || {
            store.probes.fetch_add(1, Ordering::Relaxed);
            if store.is_up.load(Ordering::Relaxed) { async { Ok(()) }.boxed() } else { std::future::pending().boxed() }
        });
        Health::new(probe, true)
    }

    #[test]
    fn a_request_that_was_given_up_begins_an_outage_and_a_probe_ends_it() -> std::io::Result<()> {
        simulation::run(1, async {
            let store = Arc::new(Store::default());
            let health = health_of(&store);
            drop(health.ask());
            let outage = health.until(|outage| outage).await;
            assert_eq!((outage.lasted.as_secs(), outage.reason.as_str()), (5, "no answer for 5 s"));
            clock::sleep(Duration::from_secs(300)).await;
            assert!(health.outage().is_some());
            store.is_up.store(true, Ordering::Relaxed);
            clock::sleep(2 * TICK).await;
            assert!(health.outage().is_none());
        })
    }

    #[test]
    fn an_outage_by_refusals_says_that_access_is_denied() -> std::io::Result<()> {
        simulation::run(1, async {
            let health = health_of(&Arc::default());
            health.ask().end(Some(&ObjectError::Denied { reason: "403".into() }));
            assert_eq!(health.until(|outage| outage).await.reason, "the object store denies access: 403");
        })
    }

    #[test]
    fn one_refused_request_is_no_outage_and_a_healthy_store_is_not_probed() -> std::io::Result<()> {
        simulation::run(1, async {
            let store = Arc::new(Store { is_up: AtomicBool::new(true), ..Store::default() });
            let health = health_of(&store);
            health.ask().end(Some(&ObjectError::NotFound { key: "key".into() }));
            clock::sleep(Duration::from_secs(60)).await;
            assert_eq!(store.probes.load(Ordering::Relaxed), 0);
            health.ask().end(Some(&ObjectError::Denied { reason: "no deletes".into() }));
            assert!(clock::timeout(Duration::from_secs(60), health.until(|outage| outage)).await.is_err());
            assert_eq!(store.probes.load(Ordering::Relaxed), 1);
        })
    }
}
