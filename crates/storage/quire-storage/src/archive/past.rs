//! Historical views of the database, rebuilt from an archive checkpoint and the changes after it.
//!
//! Compute nodes read such a view like any snapshot. Its segments stay in the object store until the horizon passes them. Its delta rows,
//! which have since been sealed or deleted, are cached here with the view.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::task;
use quire_log::Level;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn, RowId, Segments, TableId, View};

use crate::archive::ArchiveError;
use crate::archive::clock_steps::{self, Step};
use crate::archive::names::ArchiveKeys;
use crate::archive::queue;
use crate::archive::replay::{Replay, ReplayObserver, RestoreTarget, base, shown};
use crate::archive::restore::RestoreError;
use crate::raft::Horizon;
use crate::replica::Replica;
use crate::store::OrderedStore;

/// The maximum number of past database states that are cached for time travel.
const KEPT_MAX: usize = 4;
/// The limit on the delta rows of all cached historical views, in bytes. The newest view is cached regardless.
const KEPT_BYTES_MAX: usize = 256 << 20;
/// The idle time after which a historical view is evicted from the cache.
const UNUSED_MAX: Duration = Duration::from_secs(300);
/// The bytes read from the archive queue at a time.
const QUEUED_BYTES: usize = 8 << 20;
/// The maximum number of attempts to build a read view of a past point. An attempt fails if the leader uploads queued log changes to the
/// archive meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// Builds and caches historical views of the database for time travel.
pub(crate) struct HistoricalViews {
    replica: Arc<Replica>,
    store: Arc<dyn OrderedStore>,
    objects: Objects,
    kept: Mutex<VecDeque<(Arc<HistoricalView>, Instant)>>,
    /// Serializes the building of historical views, each of which takes as much memory as a restore.
    making: Arc<tokio::sync::Mutex<()>>,
}

/// A historical view of the database at one LSN, with its delta rows.
pub(crate) struct HistoricalView {
    /// The LSN or time for which the historical view was requested.
    target: RestoreTarget,
    pub(crate) view: Arc<View>,
    rows: HashMap<(TableId, RowId), Bytes>,
}

/// The reason that the database cannot be read as of an earlier point.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TimeTravelError {
    /// The requested point is older than the retained history or in the future. Contains a message for the user.
    #[error("{0}")]
    Unreadable(String),
    /// The archive cannot be read now.
    #[error("cannot read the archive: {0}")]
    Archive(String),
}

impl From<RestoreError> for TimeTravelError {
    fn from(error: RestoreError) -> TimeTravelError {
        match error {
            RestoreError::Unreachable(_) | RestoreError::Hole { .. } | RestoreError::NoArchive(_) => {
                TimeTravelError::Unreadable(error.to_string())
            }
            other => TimeTravelError::Archive(other.to_string()),
        }
    }
}

impl HistoricalView {
    fn bytes(&self) -> usize {
        self.rows.values().map(Bytes::len).sum()
    }
}

impl HistoricalViews {
    pub(crate) fn new(replica: Arc<Replica>, store: Arc<dyn OrderedStore>, objects: Objects) -> HistoricalViews {
        HistoricalViews { replica, store, objects, kept: Mutex::default(), making: Arc::default() }
    }

    /// Returns the historical view at an LSN or time, within the part of the log that this node has applied.
    pub(crate) async fn at(self: &Arc<Self>, target: RestoreTarget) -> Result<Arc<HistoricalView>, TimeTravelError> {
        self.check(target)?;
        if let Some(point) = self.find(target) {
            return Ok(point);
        }
        let (past, turn) = (self.clone(), self.making.clone().lock_owned().await);
        // Build in a task, so that a caller that times out and retries finds the view cached.
        let making = task::spawn("earlier point", async move {
            let _turn = turn;
            Box::pin(past.make_and_keep(target)).await
        });
        making.await.map_err(|error| TimeTravelError::Archive(error.to_string()))?
    }

    async fn make_and_keep(&self, target: RestoreTarget) -> Result<Arc<HistoricalView>, TimeTravelError> {
        if let Some(point) = self.find(target) {
            return Ok(point);
        }
        let began = clock::now();
        let point = Arc::new(HistoricalView { target, ..self.make(Box::pin(self.resolve(target)).await?).await? });
        self.check(RestoreTarget::Lsn(point.view.lsn))?;
        tracing::debug!(
            lsn = point.view.lsn.0,
            bytes = point.bytes(),
            milliseconds = clock::since(began).as_millis() as u64,
            "read an earlier point"
        );
        let mut kept = self.kept.lock();
        kept.push_front((point.clone(), clock::now()));
        while kept.len() > KEPT_MAX || (kept.len() > 1 && kept.iter().map(|(point, _)| point.bytes()).sum::<usize>() > KEPT_BYTES_MAX) {
            kept.pop_back();
        }
        Ok(point)
    }

    /// Returns the rows of a delta batch of an old snapshot that only the archive still has.
    pub(crate) async fn delta(self: &Arc<Self>, lsn: Lsn, table: TableId, first: RowId) -> Option<Bytes> {
        let point =
            self.at(RestoreTarget::Lsn(lsn)).await.inspect_err(|error| tracing::debug!(%error, %lsn, "no rows of an old snapshot")).ok()?;
        point.rows.get(&(table, first)).cloned()
    }

    /// The manifest of a table in an old snapshot; empty if that cannot be read any more.
    pub(crate) async fn segments(self: &Arc<Self>, lsn: Lsn, table: TableId) -> Arc<Segments> {
        let point =
            self.at(RestoreTarget::Lsn(lsn)).await.inspect_err(|error| tracing::debug!(%error, %lsn, "no manifest of an old snapshot"));
        point.ok().and_then(|point| Some(point.view.tables.get(&table)?.segments.clone())).unwrap_or_default()
    }

    /// Evicts the historical views that have been idle for too long.
    pub(crate) fn forget_unused(&self) {
        self.kept.lock().retain(|(_, used)| clock::since(*used) < UNUSED_MAX);
    }

    fn find(&self, target: RestoreTarget) -> Option<Arc<HistoricalView>> {
        let mut kept = self.kept.lock();
        let found = kept.iter_mut().find(|(point, _)| point.target == target || RestoreTarget::Lsn(point.view.lsn) == target)?;
        found.1 = clock::now();
        Some(found.0.clone())
    }

    /// Fails if a point is before the horizon or in the future.
    pub(crate) fn check(&self, target: RestoreTarget) -> Result<(), TimeTravelError> {
        let agreed = self.replica.published().agreed().terms();
        if agreed.level < Level::FIFTH {
            return Err(TimeTravelError::Unreadable("not before every storage node runs this version of Quire".into()));
        }
        let Horizon { lsn: oldest, at } = agreed.horizon;
        let newest = self.replica.view().lsn;
        match target {
            RestoreTarget::Lsn(lsn) if lsn > newest => {
                Err(TimeTravelError::Unreadable(format!("LSN {lsn} is yet to come: the last one is {newest}")))
            }
            RestoreTarget::Time(to) if u128::from(to.0) > clock::wall().as_micros() => {
                Err(TimeTravelError::Unreadable(format!("{} is yet to come", shown(to))))
            }
            RestoreTarget::Lsn(lsn) if lsn < oldest => Err(too_old(oldest, at)),
            RestoreTarget::Time(to) if to < at => Err(too_old(oldest, at)),
            _ => Ok(()),
        }
    }

    /// Resolves a target time to an LSN if the log's time was set back around it. Returns other targets unchanged.
    async fn resolve(&self, target: RestoreTarget) -> Result<RestoreTarget, RestoreError> {
        let RestoreTarget::Time(to) = target else { return Ok(target) };
        let published = self.replica.published();
        let log = published.log_name().unwrap_or_default();
        let missing = Step::missing(published.view().lsn, published.agreed().terms().at, clock::wall());
        let steps = clock_steps::steps_after(&self.objects, &log, to, missing).await?;
        if steps.is_empty() {
            return Ok(target);
        }
        let store = self.store.clone();
        let queued = task::blocking(move || clock_steps::queued_times(store.as_ref())).await?;
        clock_steps::resolve(&self.objects, &log, to, &steps, queued).await
    }

    async fn make(&self, target: RestoreTarget) -> Result<HistoricalView, TimeTravelError> {
        let mut attempt = 1;
        loop {
            match self.read(target).await {
                // What was in the queue has left it since the archive was listed.
                Err(ArchiveError::Gap(_)) if attempt < ATTEMPTS_MAX => attempt += 1,
                Err(error) => return Err(TimeTravelError::Archive(error.to_string())),
                Ok(made) => return made,
            }
        }
    }

    async fn read(&self, target: RestoreTarget) -> Result<Result<HistoricalView, TimeTravelError>, ArchiveError> {
        let log = self.replica.published().log_name().unwrap_or_default();
        // Read the queue first: anything that has left it by then appears in the listing.
        let store = self.store.clone();
        let queued = task::blocking(move || queue::first(store.as_ref())).await?;
        let names = ArchiveKeys::of(&log);
        let checkpoints = names.checkpoints(&self.objects).await?;
        let newest = match Box::pin(base(&self.objects, &checkpoints, Some(Lsn(1)), target)).await {
            Ok(newest) => newest,
            Err(error) => return Ok(Err(error.into())),
        };
        let listing = names.with_changes(&self.objects, checkpoints, newest.as_ref().map_or(Lsn(0), |checkpoint| checkpoint.lsn)).await?;
        let first = listing.first_change().into_iter().chain(queued).min();
        let replay = async {
            let base = if newest.is_some() { newest } else { base(&self.objects, &listing, first, target).await? };
            let replay = Replay::new(Rows::default()).begin(&self.objects, &log, base.as_ref()).await?;
            replay.advance(&self.objects, &log, &listing, target).await
        };
        let mut replay = match Box::pin(replay).await {
            Ok(replay) => replay,
            Err(error) => return Ok(Err(error.into())),
        };
        // Continue with the queued changes that are not archived yet.
        let archived = listing.changes.last().map_or(Lsn(0), |changes| changes.last);
        let mut is_over = replay.view.lsn < archived || target == RestoreTarget::Lsn(replay.view.lsn);
        while !is_over {
            let (store, after) = (self.store.clone(), replay.view.lsn);
            let decided = task::blocking(move || queue::after(store.as_ref(), after, QUEUED_BYTES)).await?;
            let is_end = decided.is_empty();
            (replay, is_over) = match replay.take_up_to(decided, target).await {
                Ok(went_on) => went_on,
                Err(error) => return Ok(Err(error.into())),
            };
            is_over |= is_end || target == RestoreTarget::Lsn(replay.view.lsn);
        }
        let Replay { view, follower, .. } = replay;
        if let RestoreTarget::Lsn(lsn) = target
            && view.lsn != lsn
        {
            return Err(ArchiveError::Gap(view.lsn));
        }
        let rows = follower.named_by(&view);
        Ok(Ok(HistoricalView { target, view: Arc::new(view), rows }))
    }
}

fn too_old(oldest: Lsn, at: LogTime) -> TimeTravelError {
    TimeTravelError::Unreadable(format!("the oldest point that can be read is LSN {oldest}, of {}", shown(at)))
}

/// An observer of an archive replay that collects the delta rows (committed rows not yet in segments).
#[derive(Default)]
struct Rows {
    rows: HashMap<(TableId, RowId), Bytes>,
    /// The number of delta batches left after the last pruning of unreferenced batches.
    pruned: usize,
}

/// An archive replay discards its unreferenced delta batches when their count exceeds twice the count after the last such pruning, plus
/// this number.
const PRUNED_ROWS: usize = 4096;

impl ReplayObserver for Rows {
    fn follow(&mut self, view: &View, _: &[Change], rows: Vec<v1::DecidedRows>, _: usize) -> Result<(), RestoreError> {
        self.rows.extend(rows.into_iter().map(|rows| (queue::batch(&rows), rows.rows)));
        if self.rows.len() > 2 * self.pruned + PRUNED_ROWS {
            self.rows = std::mem::take(self).named_by(view);
            self.pruned = self.rows.len();
        }
        Ok(())
    }
}

impl Rows {
    fn named_by(mut self, view: &View) -> HashMap<(TableId, RowId), Bytes> {
        let named: HashSet<(TableId, RowId)> =
            view.tables.iter().flat_map(|(table, rows)| rows.delta.iter().map(|delta| (*table, delta.first))).collect();
        self.rows.retain(|batch, _| named.contains(batch));
        self.rows
    }
}
