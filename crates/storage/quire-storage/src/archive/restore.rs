//! Restores a data directory from the object store alone.
//!
//! Changes are persisted as a replica persists them when it applies entries. The certification state for old snapshots (claimed keys,
//! locks, outcomes) is left out: the restored log is a new log with its own name, and has no old snapshots. Segments stay where they are.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quire_kit::{clock, random, task};
use quire_log::Level;
use quire_objects::{ObjectError, Objects, WriteLock};
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn, RowId, SegmentMeta, TableId, View};
use tokio::sync::oneshot;

use super::heartbeats::{self, Heartbeat};
use super::names::{ArchiveKeys, Listing};
use super::replay::{Replay, ReplayObserver, RestoreTarget, base, shown};
use super::segment_descriptions::SegmentDescriptions;
use super::timelines::{self, Timeline, Timelines};
use super::{ArchiveError, checkpoint, clock_steps};
use crate::format;
use crate::persist::{self, StoreIndex};
use crate::raft::bucket_log::LogStoreError;
use crate::raft::bucket_log::unarchived::{Unarchived, UnarchivedReader};
use crate::raft::restored;
use crate::slots;
use crate::store::{Family, OrderedStore, RocksStore, StoreFailure, Write};

/// The size of one write batch during a restore.
const BATCH_BYTES: usize = 32 << 20;
/// The directory in which the restored log is built until it is complete.
const UNFINISHED: &str = "log.restored";

/// The source, target point and destination of a restore.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// URL of the object store.
    pub object_store: String,
    /// A storage node's new data directory.
    pub data_dir: PathBuf,
    /// The name of the log to restore; optional if the store has only one.
    pub log: Option<String>,
    /// The point up to which to restore.
    pub target: RestoreTarget,
    /// Whether the old database is permanently gone, so that the new database may remove its unneeded objects.
    pub old_is_gone: bool,
    /// URL of the bucket that has the log, if that is not the object store.
    pub log_store: Option<String>,
}

/// The summary of a completed restore.
#[derive(Clone, Debug)]
pub struct RestoreSummary {
    /// The name of the log that was restored from.
    pub parent: String,
    /// The name of the new log; empty after a dry run.
    pub log: String,
    /// The last restored LSN, after which the new log continues.
    pub lsn: Lsn,
    /// The commit time of the last restored LSN.
    pub at: LogTime,
    /// The number of restored tables.
    pub tables: usize,
    /// The total number of restored rows.
    pub rows: u64,
    /// The last heartbeat that the database being restored wrote to the object store. Released versions write none.
    pub heartbeat: Option<Heartbeat>,
    /// After a dry run, the log store's last LSN if the archive lacks it. A restore goes on to that LSN.
    pub unarchived: Option<Lsn>,
}

/// The reason that a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory is not empty.
    #[error("{0} is not empty: a restore needs an empty directory. Stop the storage node, and move away what is there")]
    NotEmpty(String),
    /// The database that was declared gone is still running.
    #[error(
        "the database with the log {0} still runs, so it is not gone: nothing was changed. Stop its storage nodes first. To try a restore, use \
         `quire restore --dry-run`; for a copy beside it, leave out --old-is-gone"
    )]
    StillRuns(String),
    /// The restore succeeded, but marking the old database as gone failed.
    #[error("the database is restored, but the old one is not forgotten: run `quire admin forget --log-name {log}`. {reason}")]
    NotForgotten {
        /// The name of the log that was restored from.
        log: String,
        reason: String,
    },
    /// The object store has no archive, or none of the requested log.
    #[error("{0}")]
    NoArchive(String),
    /// The object store has archives of several logs, and none was chosen.
    #[error("{url} has the archives of several databases. Say with --log-name which one:{logs}")]
    Several {
        /// The object store's URL.
        url: String,
        /// The logs found in the store, one per line.
        logs: String,
    },
    /// The restore target is outside the range that the archive covers.
    #[error("the archive does not lead there: {0}")]
    Unreachable(String),
    /// The archive has a hole before the restore target.
    #[error("the archive has a hole: after LSN {after} ({at}) it goes on at {next}. --to-lsn {after} leads to what was before it")]
    Hole {
        /// The last LSN before the hole in the archive.
        after: Lsn,
        /// The formatted commit time of the last LSN before the gap in the archive.
        at: String,
        /// The first LSN after the hole in the archive.
        next: Lsn,
    },
    /// Segments that the restore target needs are missing from the object store.
    #[error(
        "at LSN {lsn}, {missing} of {segments} segments are not in the object store as they were written ({example}, for one). What was replaced \
         longer ago than the storage nodes' --history is removed: try a later point"
    )]
    SegmentsGone {
        /// The LSN of the restore target.
        lsn: Lsn,
        /// The number of missing segments.
        missing: usize,
        /// The total number of segments at the restore target.
        segments: usize,
        /// The object key of one missing segment.
        example: String,
    },
    /// Reading the archive failed.
    #[error("cannot read the archive: {0}")]
    Archive(String),
    /// The object store does not answer, or denies access.
    #[error("cannot read the archive: {0}")]
    Unanswered(String),
    /// Reading the log in its bucket failed.
    #[error("cannot read the log store: {0}")]
    LogStore(String),
    /// The log in the data directory cannot be written.
    #[error("cannot write the log: {0}")]
    Store(String),
    /// Writing the data directory failed.
    #[error("cannot write {dir}: {reason}")]
    DataDir { dir: String, reason: String },
}

impl From<ArchiveError> for RestoreError {
    fn from(error: ArchiveError) -> RestoreError {
        match error {
            ArchiveError::Objects(error) => error.into(),
            other => RestoreError::Archive(other.to_string()),
        }
    }
}

impl From<ObjectError> for RestoreError {
    fn from(error: ObjectError) -> RestoreError {
        match error {
            ObjectError::Unavailable { .. } | ObjectError::Denied { .. } => RestoreError::Unanswered(error.to_string()),
            _ => RestoreError::Archive(error.to_string()),
        }
    }
}

impl From<LogStoreError> for RestoreError {
    fn from(error: LogStoreError) -> RestoreError {
        RestoreError::LogStore(error.to_string())
    }
}

impl From<StoreFailure> for RestoreError {
    fn from(error: StoreFailure) -> RestoreError {
        RestoreError::Store(error.to_string())
    }
}

/// Restores a database into the data directory of one storage node. A failed restore changes nothing, but for completing the archive from
/// a log store.
pub async fn restore(options: RestoreOptions) -> Result<RestoreSummary, RestoreError> {
    restore_from(Objects::open_existing(&options.object_store)?, options).await
}

/// Performs a dry run of a restore, which writes nothing to the object store and leaves the data directory as it was.
pub async fn rehearse(options: RestoreOptions) -> Result<RestoreSummary, RestoreError> {
    let read_only = Objects::open_existing(&options.object_store)?
        .behind(WriteLock::closed(ObjectError::Denied { reason: "this is a dry run".into() }));
    let is_new = prepare(&options.data_dir)?;
    let result = async {
        let unarchived = read_log_store(&read_only, &options, false).await?;
        let archive = Archive::of(read_only, options.log.clone()).await?;
        let ReplayOutcome { view, at, writer, closed, heartbeat } = Box::pin(replay(&archive, &options.data_dir, options.target)).await?;
        let log = archive.log.clone();
        let view = task::blocking(move || writer.finish(view, &log, Timeline::default(), at)).await?;
        let _closed = closed.await;
        Ok(RestoreSummary { unarchived, ..summary(archive.log, String::new(), &view, at, heartbeat) })
    };
    let result = result.await;
    clean_up(&options.data_dir, is_new);
    result
}

/// Restores a database like [`restore`], from an already opened object store.
pub(crate) async fn restore_from(objects: Objects, options: RestoreOptions) -> Result<RestoreSummary, RestoreError> {
    let is_new = prepare(&options.data_dir)?;
    let restored = Box::pin(restore_into(objects.clone(), &options)).await.inspect_err(|_| clean_up(&options.data_dir, is_new))?;
    if options.old_is_gone {
        let failed = |error: ArchiveError| RestoreError::NotForgotten { log: restored.parent.clone(), reason: error.to_string() };
        timelines::forget(&objects, &restored.parent).await.map_err(failed)?;
    }
    Ok(restored)
}

/// Marks a database as permanently gone, so that other users of the object store remove the objects that only it needed. Fails if the
/// database is running.
pub async fn forget(object_store: &str, log: &str) -> Result<(), RestoreError> {
    let archive = Archive::open(object_store, Some(log.to_string())).await?;
    check_stopped(&archive).await?;
    Ok(timelines::forget(&archive.objects, log).await?)
}

async fn check_stopped(archive: &Archive) -> Result<(), RestoreError> {
    match heartbeats::is_running(&archive.objects, &archive.log).await? {
        true => Err(RestoreError::StillRuns(archive.log.clone())),
        false => Ok(()),
    }
}

fn unwritable(data_dir: &Path, reason: impl ToString) -> RestoreError {
    RestoreError::DataDir { dir: data_dir.display().to_string(), reason: reason.to_string() }
}

/// Checks that the data directory is empty except for `lost+found`. Returns whether the directory has yet to be created.
fn prepare(data_dir: &Path) -> Result<bool, RestoreError> {
    if !data_dir.exists() {
        return Ok(true);
    }
    // Remove the remains of a restore that was killed.
    remove(&data_dir.join(UNFINISHED)).map_err(|error| unwritable(data_dir, error))?;
    let mut entries = std::fs::read_dir(data_dir).map_err(|error| unwritable(data_dir, error))?;
    match entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found")) {
        true => Ok(false),
        false => Err(RestoreError::NotEmpty(data_dir.display().to_string())),
    }
}

fn clean_up(data_dir: &Path, is_new: bool) {
    let removed = remove(&data_dir.join(UNFINISHED));
    let removed = removed.and_then(|()| if is_new && data_dir.exists() { std::fs::remove_dir(data_dir) } else { Ok(()) });
    if let Err(error) = removed {
        tracing::warn!(%error, dir = %data_dir.display(), "cannot remove what was restored");
    }
}

fn remove(dir: &Path) -> std::io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// The result of replaying the archive into a data directory's unfinished log.
struct ReplayOutcome {
    view: View,
    at: LogTime,
    writer: Writer,
    /// Completes when the key-value store that the restore writes to is closed.
    closed: oneshot::Receiver<()>,
    heartbeat: Option<Heartbeat>,
}

/// Reads the archive up to the target. Writes only into the data directory.
async fn replay(archive: &Archive, data_dir: &Path, asked: RestoreTarget) -> Result<ReplayOutcome, RestoreError> {
    let Archive { objects, log, listing } = archive;
    check_time(asked)?;
    let heartbeat = heartbeats::latest(objects, log).await?;
    let target = match asked {
        RestoreTarget::Time(to) => {
            let archived = listing.changes.iter().map(|changes| changes.last).max().unwrap_or_default();
            let steps =
                clock_steps::steps_after(objects, log, to, heartbeat.and_then(|heartbeat| heartbeat.missing_step(archived))).await?;
            Box::pin(clock_steps::resolve(objects, log, to, &steps, vec![])).await?
        }
        RestoreTarget::Newest | RestoreTarget::Lsn(_) => asked,
    };
    let base = base(objects, listing, listing.first_change(), target).await?;
    std::fs::create_dir_all(data_dir).map_err(|error| unwritable(data_dir, error))?;
    let (store, closed) = RocksStore::open(&data_dir.join(UNFINISHED)).map_err(|error| unwritable(data_dir, error))?;
    let mut index = StoreIndex::default();
    index.raise(Level::NEWEST);
    let replay = Replay::new(Writer { store, index, changes: (Lsn(0), 0), writes: vec![], written_bytes: 0 });
    let replay = Box::pin(replay.begin(objects, log, base.as_ref())).await?;
    let Replay { view, at, follower: writer } = Box::pin(replay.advance(objects, log, listing, target)).await?;
    check_target(target, &view, at)?;
    if let RestoreTarget::Time(to) = asked {
        check_reached(archive, to, view.lsn, at).await?;
    }
    check_segments(objects, &view).await?;
    Ok(ReplayOutcome { view, at, writer, closed, heartbeat })
}

/// Reads the commits that only a log in a bucket has, and returns their last LSN. If `archives` is set, it adds them to the archive.
async fn read_log_store(objects: &Objects, options: &RestoreOptions, archives: bool) -> Result<Option<Lsn>, RestoreError> {
    let scratch = options.data_dir.join(UNFINISHED);
    let reader =
        UnarchivedReader { objects, log_store: options.log_store.as_deref(), log: options.log.as_deref(), scratch: &scratch, archives };
    let Unarchived { view, damage } = Box::pin(reader.read()).await?;
    if let Some(damage) = damage {
        tracing::warn!(damage, "the log store cannot be read to its end: later commits are restored only if the archive has them");
    }
    Ok(view.map(|view| view.lsn))
}

async fn restore_into(objects: Objects, options: &RestoreOptions) -> Result<RestoreSummary, RestoreError> {
    let data_dir = options.data_dir.as_path();
    read_log_store(&objects, options, true).await?;
    let archive = Archive::of(objects, options.log.clone()).await?;
    let stopped = async { if options.old_is_gone { check_stopped(&archive).await } else { Ok(()) } };
    // Side by side, since both take seconds. The replay is not cut short: its store must be closed before the directory is removed.
    let (stopped, replayed) = futures::future::join(stopped, Box::pin(replay(&archive, data_dir, options.target))).await;
    let ReplayOutcome { view, at, writer, closed, heartbeat } = stopped.and(replayed)?;
    let Archive { objects, log: parent, .. } = archive;

    let log = format!("{:032x}", random::u128());
    let timeline = timelines::begin(&objects, &log, &parent, &view).await?;
    let finished = async {
        // Check again, since only now are the segments protected from removal.
        check_segments(&objects, &view).await?;
        let store = writer.store.clone();
        let view = task::blocking({
            let log = log.clone();
            move || writer.finish(view, &log, timeline, at)
        });
        let view = view.await?;
        // The new log's archive starts with a full checkpoint.
        checkpoint::write(&objects, store, &log, &view, at, Level::NEWEST, Some(&mut SegmentDescriptions::default())).await?;
        // The store signals that it is closed by dropping the sender.
        let _closed = closed.await;
        format::check(data_dir).map_err(|reason| unwritable(data_dir, reason))?;
        let named = std::fs::rename(data_dir.join(UNFINISHED), data_dir.join("log"));
        named.and_then(|()| std::fs::File::open(data_dir)?.sync_all()).map_err(|error| unwritable(data_dir, error))?;
        Ok(view)
    };
    match Box::pin(finished).await {
        Ok(view) => Ok(summary(parent, log, &view, at, heartbeat)),
        Err(error) => {
            if let Err(error) = timelines::forget(&objects, &log).await {
                tracing::warn!(%error, "the object store keeps segments for a database that was not restored");
            }
            Err(error)
        }
    }
}

fn summary(parent: String, log: String, view: &View, at: LogTime, heartbeat: Option<Heartbeat>) -> RestoreSummary {
    let (tables, rows) = (view.tables.len(), view.tables.values().map(|rows| rows.row_count()).sum());
    RestoreSummary { parent, log, lsn: view.lsn, at, tables, rows, heartbeat, unarchived: None }
}

/// A log's archived checkpoints and changes in the object store, opened for a restore.
pub(crate) struct Archive {
    pub(crate) objects: Objects,
    pub(crate) log: String,
    pub(crate) listing: Listing,
}

impl Archive {
    /// Opens the archive of the named log, or of the store's only log.
    pub(crate) async fn open(url: &str, log: Option<String>) -> Result<Archive, RestoreError> {
        Archive::of(Objects::open_existing(url)?, log).await
    }

    async fn of(objects: Objects, log: Option<String>) -> Result<Archive, RestoreError> {
        let log = match log {
            Some(log) => log,
            None => only(&objects).await?,
        };
        let listing = ArchiveKeys::of(&log).list(&objects).await?;
        if listing.checkpoints.is_empty() && listing.changes.is_empty() {
            return Err(RestoreError::NoArchive(format!("{} has no archive of the log {log}", objects.url())));
        }
        Ok(Archive { objects, log, listing })
    }
}

/// Returns the name of the only log in the object store that has not been declared permanently gone. Fails if there is none or more than
/// one.
async fn only(objects: &Objects) -> Result<String, RestoreError> {
    let mut timelines = Timelines::default();
    timelines.read(objects).await?;
    let mut logs = ArchiveKeys::logs(objects).await?;
    let gone: Vec<String> = logs.keys().filter(|log| timelines.is_gone(log)).cloned().collect();
    logs.retain(|log, _| !gone.contains(log));
    match (logs.len(), logs.pop_first()) {
        (_, None) if !gone.is_empty() => Err(RestoreError::NoArchive(format!(
            "{} has only archives of forgotten databases. Say with --log-name which one: {}",
            objects.url(),
            gone.join(", ")
        ))),
        (_, None) => Err(RestoreError::NoArchive(format!("{} has no archive: is it the object store of a Quire database?", objects.url()))),
        (1, Some((log, _))) => Ok(log),
        (_, Some(first)) => {
            let line = |(log, last): (String, Duration)| format!("\n  {log}, last written {}", shown(LogTime(last.as_micros() as u64)));
            let logs = std::iter::once(first).chain(logs).map(line).collect();
            Err(RestoreError::Several { url: objects.url().to_string(), logs })
        }
    }
}

/// Rejects a restore target time in the future.
fn check_time(target: RestoreTarget) -> Result<(), RestoreError> {
    match target {
        RestoreTarget::Time(to) if u128::from(to.0) > clock::wall().as_micros() => {
            Err(RestoreError::Unreachable(format!("{} is in the future", shown(to))))
        }
        _ => Ok(()),
    }
}

/// Rejects a target time after the archive's end, since later commits may be missing. `lsn` and `at` are where the replay ended.
async fn check_reached(archive: &Archive, to: LogTime, lsn: Lsn, at: LogTime) -> Result<(), RestoreError> {
    if at == to || archive.listing.changes.iter().any(|changes| changes.last > lsn) {
        return Ok(());
    }
    loop {
        // For a very recent time, the next heartbeat may not be written yet.
        let may_come = clock::wall() < Duration::from_micros(to.0) + heartbeats::SILENCE_MAX;
        let known_until = match heartbeats::latest(&archive.objects, &archive.log).await? {
            Some(heartbeat) if heartbeat.lsn <= lsn && heartbeat.trusted_time() >= to => return Ok(()),
            Some(heartbeat) if heartbeat.lsn > lsn => at,
            _ if may_come => {
                clock::sleep(heartbeats::POLL).await;
                continue;
            }
            // Commits may have been archived since the last heartbeat.
            Some(heartbeat) => heartbeat.trusted_time().max(at),
            None => at,
        };
        return Err(RestoreError::Unreachable(format!(
            "it ends at {} with LSN {lsn}, before {}, and later commits may be missing. Without --to-time everything in it is restored",
            shown(known_until),
            shown(to)
        )));
    }
}

fn check_target(target: RestoreTarget, view: &View, at: LogTime) -> Result<(), RestoreError> {
    match target {
        RestoreTarget::Lsn(lsn) if view.lsn != lsn => {
            Err(RestoreError::Unreachable(format!("it has LSNs up to {} ({})", view.lsn, shown(at))))
        }
        RestoreTarget::Time(_) if view.lsn == Lsn(0) => Err(RestoreError::Unreachable("it begins later".into())),
        _ => Ok(()),
    }
}

/// Checks that every segment of the view is in the object store with its recorded size.
async fn check_segments(objects: &Objects, view: &View) -> Result<(), RestoreError> {
    let (missing, segments) = missing_segments(objects, view).await?;
    match missing.first() {
        None => Ok(()),
        Some(example) => Err(RestoreError::SegmentsGone { lsn: view.lsn, missing: missing.len(), segments, example: key_of(example) }),
    }
}

/// Returns the view's segments that are missing from the object store or have the wrong size, and the total number of segments.
pub(crate) async fn missing_segments(objects: &Objects, view: &View) -> Result<(Vec<Arc<SegmentMeta>>, usize), RestoreError> {
    let found: HashMap<String, u64> = objects.list("segments").await?.into_iter().map(|object| (object.key, object.bytes)).collect();
    let segments: Vec<&Arc<SegmentMeta>> = view.segments().collect();
    let missing = segments.iter().filter(|segment| found.get(&key_of(segment)) != Some(&segment.bytes));
    Ok((missing.map(|segment| Arc::clone(segment)).collect(), segments.len()))
}

pub(crate) fn key_of(segment: &SegmentMeta) -> String {
    SegmentMeta::object_key(segment.table, segment.id, segment.term)
}

/// A replay observer that persists the changes in a new data directory.
struct Writer {
    store: Arc<dyn OrderedStore>,
    index: StoreIndex,
    /// The LSN being restored and the number of its changes written so far. A checkpoint's changes arrive in several parts.
    changes: (Lsn, u64),
    writes: Vec<Write>,
    written_bytes: usize,
}

impl ReplayObserver for Writer {
    fn follow(&mut self, view: &View, changes: &[Change], rows: Vec<v1::DecidedRows>, bytes: usize) -> Result<(), RestoreError> {
        let before = if self.changes.0 == view.lsn { self.changes.1 } else { 0 };
        persist::change_writes(&mut self.index, view, before, changes, &mut self.writes);
        self.changes = (view.lsn, before + changes.len() as u64);
        let delta = |r: v1::DecidedRows| Write::Put(Family::Delta, persist::delta_key(TableId(r.table), RowId(r.first)), r.rows.into());
        self.writes.extend(rows.into_iter().map(delta));
        self.written_bytes += bytes;
        if self.written_bytes >= BATCH_BYTES { self.write() } else { Ok(()) }
    }
}

impl Writer {
    fn write(&mut self) -> Result<(), RestoreError> {
        self.written_bytes = 0;
        Ok(self.store.write(std::mem::take(&mut self.writes))?)
    }

    /// Completes the restored state as the start of a new log named `log`, and syncs it.
    fn finish(mut self, mut view: View, log: &str, timeline: Timeline, at: LogTime) -> Result<View, RestoreError> {
        let ended = slots::after_restore(&view);
        view.apply(view.lsn, &ended);
        self.follow(&view, &ended, vec![], 0)?;
        self.writes.extend(persist::settled(&view));
        self.index.manifests.settle(&mut self.writes);
        self.writes.extend(restored::mark(log, timeline.before(), view.lsn, at).map_err(|error| RestoreError::Store(error.to_string()))?);
        self.write()?;
        persist::remove_orphans(self.store.as_ref(), &view, &BTreeSet::new())?;
        self.store.sync()?;
        Ok(view)
    }
}
