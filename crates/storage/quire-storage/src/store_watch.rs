//! A node's background tasks on the object store: the identity check, the leader's heartbeats, the alarm for a forgotten log, and setting
//! the log's time back after a clock was ahead.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_log::Level;
use quire_objects::{ObjectError, Objects};
use quire_types::{LogTime, NodeId};

use crate::StorageError;
use crate::archive::clock_steps::{self, Step};
use crate::archive::identity::{CheckError, Identity, Role};
use crate::archive::{heartbeats, timelines};
use crate::replica::{PublishedState, Replica};

/// How long a start or a join waits for an unresponsive object store. Small commits work without the store.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The interval between checks for due object store tasks. A check that finds nothing due makes no request.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The delay after a failed check that the object store belongs to the log, or a failed correction of the log's time.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for writing a heartbeat to the object store.
const HEARTBEAT_MAX: Duration = Duration::from_secs(10);
/// The difference between this node's clock and the object store's above which a warning is logged.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);

/// Runs the checks of [`Identity`] and acts on their failures: a node with a wrong store stops, any other failure is logged once.
pub(crate) struct StoreCheck {
    pub(crate) identity: Identity,
    url: String,
    published: Arc<PublishedState>,
    shutdown: Shutdown,
    has_warned: AtomicBool,
    has_alarmed: AtomicBool,
}

impl StoreCheck {
    pub(crate) fn new(identity: Identity, published: Arc<PublishedState>, shutdown: Shutdown) -> StoreCheck {
        let url = identity.guarded_objects().url().to_string();
        StoreCheck { identity, url, published, shutdown, has_warned: AtomicBool::new(false), has_alarmed: AtomicBool::new(false) }
    }

    /// Fails the node's start if the object store does not belong to its log. If the store does not answer, the node starts and checks
    /// later.
    pub(crate) async fn at_start(&self) -> Result<(), StorageError> {
        let Some(log) = self.published.log_name() else { return Ok(()) };
        match clock::timeout(ANSWER_MAX, Box::pin(self.identity.check(&log, Role::Follower))).await {
            Ok(Err(CheckError::WrongStore(reason))) => return Err(StorageError::ObjectStore(reason)),
            Ok(Err(error)) => self.report(error),
            Ok(Ok(())) | Err(_) => {}
        }
        Ok(())
    }

    /// Records a new log as the owner of the object store, and returns the log's name on success.
    pub(crate) async fn claim(&self) -> Option<String> {
        self.run(Box::pin(self.identity.claim())).await
    }

    /// Whether the object store belongs to the log.
    pub(crate) async fn check(&self, log: &str, role: Role<'_>) -> bool {
        self.run(Box::pin(self.identity.check(log, role))).await.is_some()
    }

    /// Whether a node may join a named log, which it may unless the object store is found to be the wrong one. Waits only briefly for the
    /// store.
    pub(crate) async fn may_join(&self, log: &str, role: Role<'_>) -> bool {
        clock::timeout(ANSWER_MAX, self.check(log, role)).await == Ok(true) || !self.shutdown.is_triggered()
    }

    async fn run<T>(&self, check: impl Future<Output = Result<T, CheckError>>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.shutdown.triggered() => None,
            result = check => result.map_err(|error| self.report(error)).ok(),
        }
    }

    fn report(&self, error: CheckError) {
        let objects = self.url.as_str();
        match error {
            CheckError::WrongStore(reason) => {
                tracing::error!(reason, page = "docs/operating/wrong-store.md", "this node stops: the object store is not its database's");
                self.published.end(reason);
                self.shutdown.trigger();
            }
            CheckError::Emptied if !self.has_alarmed.swap(true, Ordering::Relaxed) => tracing::error!(
                objects,
                page = "docs/operating/wrong-store.md",
                "the object store no longer names this node's database: the node writes nothing there until it does"
            ),
            CheckError::Unanswered(error) if !self.has_warned.swap(true, Ordering::Relaxed) => {
                tracing::warn!(%error, objects, "cannot check yet whose object store this is: no new database begins, and nothing is written there");
            }
            error => tracing::debug!(%error, "cannot check the object store yet"),
        }
    }
}

/// The state of a node's background task that checks which log the object store belongs to and writes heartbeats there.
pub(crate) struct StoreWatch {
    pub(crate) node: NodeId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) check: Arc<StoreCheck>,
    pub(crate) objects: Objects,
}

/// The state that the object store's heartbeat and ownership task keeps between two rounds.
#[derive(Default)]
struct Progress {
    asked_if_forgotten: Option<Instant>,
    /// When this node last tried to write a heartbeat to the object store; `None` while another node leads.
    heartbeat_tried: Option<Instant>,
    /// The key of the log's only heartbeat object; `None` if there may be others.
    heartbeat_key: Option<String>,
    is_clock_off: bool,
}

/// Checks which log the object store belongs to and writes heartbeats there, until `shutdown`. Runs on every node.
pub(crate) async fn run(watch: StoreWatch, shutdown: Shutdown) {
    let watching = async {
        let mut progress = Progress::default();
        watch.publish();
        loop {
            let wait = Box::pin(watch.run_round(&mut progress)).await;
            clock::sleep(wait).await;
        }
    };
    tokio::select! {
        biased;
        () = shutdown.triggered() => {}
        () = watching => {}
    }
}

impl StoreWatch {
    /// Runs the object store tasks that are due, and returns the delay until the next round.
    async fn run_round(&self, progress: &mut Progress) -> Duration {
        let Some(log) = self.replica.published().log_name() else { return LOOK_INTERVAL };
        let leads = self.replica.is_leader();
        if !self.check.check(&log, if leads { Role::Leader } else { Role::Follower }).await {
            return RETRY_INTERVAL;
        }
        let is_due = |last: Option<Instant>| last.is_none_or(|last| clock::since(last) >= heartbeats::INTERVAL);
        if !leads {
            (progress.heartbeat_tried, progress.heartbeat_key) = (None, None);
        } else if is_due(progress.heartbeat_tried) {
            self.beat(&log, progress).await;
        }
        if is_due(progress.asked_if_forgotten) {
            progress.asked_if_forgotten = Some(clock::now());
            self.ask_if_forgotten(&log).await;
        }
        if leads && let Err(error) = self.set_time_back(&log).await {
            tracing::debug!(%error, "cannot set the log's time back yet");
            return RETRY_INTERVAL;
        }
        LOOK_INTERVAL
    }

    fn publish(&self) {
        let set = |name: &'static str, is_so: bool| metrics::gauge!(name, "node" => self.node.to_string()).set(f64::from(u8::from(is_so)));
        set("quire_storage_store_checked", self.check.identity.checked_log().is_some());
        set("quire_storage_forgotten", self.check.identity.is_forgotten());
    }

    async fn ask_if_forgotten(&self, log: &str) {
        match clock::timeout(ANSWER_MAX, timelines::is_forgotten(&self.objects, log)).await {
            Ok(Ok(is_forgotten)) => {
                if !self.check.identity.set_forgotten(is_forgotten) && is_forgotten {
                    tracing::error!(
                        log,
                        page = "docs/operating/wrong-store.md",
                        "this database was said to be gone for good, and runs: another one may have removed its segments"
                    );
                }
            }
            Ok(Err(error)) => tracing::debug!(%error, "cannot ask whether this log is forgotten"),
            Err(_) => tracing::debug!("the object store does not say whether this log is forgotten"),
        }
        self.publish();
    }

    async fn beat(&self, log: &str, progress: &mut Progress) {
        let (began, at) = (clock::now(), wall());
        if self.replica.linearize().await.is_err() {
            return;
        }
        progress.heartbeat_tried = Some(began);
        match clock::timeout(HEARTBEAT_MAX, self.replace_heartbeat(log, at, progress.heartbeat_key.take())).await {
            Ok(Ok(key)) => progress.heartbeat_key = Some(key),
            // A full store takes no heartbeat until something is removed, and nothing is removed without a time.
            Ok(Err(ObjectError::Full { .. })) if self.replica.store_clock.now().is_none() => self.replica.store_clock.set(clock::wall()),
            Ok(Err(error)) => tracing::debug!(%error, "cannot write a heartbeat"),
            Err(_) => tracing::debug!("the object store does not answer a heartbeat"),
        }
        let skew = self.replica.store_clock.now().map_or(Duration::ZERO, |store| store.abs_diff(clock::wall()));
        if !std::mem::replace(&mut progress.is_clock_off, skew > CLOCK_SKEW_MAX) && progress.is_clock_off {
            tracing::warn!(seconds = skew.as_secs(), "this node's clock differs from the object store's: commits may get wrong times");
        }
    }

    /// Writes a heartbeat object, takes its modification time as the object store's clock, and deletes the earlier heartbeats. Returns the
    /// new object's key.
    async fn replace_heartbeat(&self, log: &str, at: LogTime, previous: Option<String>) -> Result<String, ObjectError> {
        let key = heartbeats::put(&self.objects, log, at, self.replica.view().lsn).await?;
        self.replica.store_clock.set(self.objects.head(&key).await?.modified);
        let earlier = match previous {
            Some(previous) => [previous].into(),
            None => heartbeats::keys(&self.objects, log).await?,
        };
        for old in earlier.iter().filter(|old| **old != key) {
            self.objects.delete(old).await?;
        }
        Ok(key)
    }

    /// Sets the log's time to this node's clock, if both that clock and the store's say that the log's time is in the future.
    async fn set_time_back(&self, log: &str) -> Result<(), ObjectError> {
        let terms = self.replica.published().agreed().terms();
        let is_ahead = |clock: Duration| clock_steps::is_ahead(terms.at, clock);
        if terms.level < Level::SEVENTH || !is_ahead(clock::wall()) || !self.replica.store_clock.now().is_some_and(is_ahead) {
            return Ok(());
        }
        let step = || Step { lsn: self.replica.view().lsn, from: terms.at, to: wall() };
        // Object first, then the log: a reader must know of every step.
        let before = step();
        before.record(&self.objects, log).await?;
        if let Err(error) = self.replica.propose_time(wall()).await {
            tracing::debug!(%error, "cannot set the log's time back yet");
            return Ok(());
        }
        let seconds = Duration::from_micros(before.from.0.saturating_sub(before.to.0)).as_secs();
        tracing::warn!(seconds, lsn = before.lsn.0, "a storage node's clock was ahead: the log's time is set back");
        // Commits since the first record have got the old time, too.
        let after = step();
        if after.lsn == before.lsn { Ok(()) } else { after.record(&self.objects, log).await }
    }
}

fn wall() -> LogTime {
    LogTime(clock::wall().as_micros() as u64)
}
