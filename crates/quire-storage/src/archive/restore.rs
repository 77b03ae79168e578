//! A data directory out of the object store alone.
//!
//! What was decided is written down as a replica writes it when it applies entries. What decisions on old snapshots need (claimed keys, locks,
//! outcomes) is left out: the restored log is a new one under a name of its own, and has no old snapshots. Segments stay where they are.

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
use super::names::{Listing, Names};
use super::replay::{Follower, Replay, RestoreTarget, base, shown};
use super::segment_descriptions::Described;
use super::timelines::{self, Timeline, Timelines};
use super::{ArchiveError, checkpoint, clock_steps};
use crate::format;
use crate::persist::{self, Index};
use crate::raft::restored;
use crate::store::{Family, OrderedStore, RocksStore, StoreFailure, Write};

/// Writes that are made at once.
const BATCH_BYTES: usize = 32 << 20;
/// Where the directory's log is made, until it is whole.
const UNFINISHED: &str = "log.restored";

/// What to restore, and where to.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// URL of the object store.
    pub object_store: String,
    /// A storage node's new data directory.
    pub data_dir: PathBuf,
    /// The log to restore; may be absent when the store has only one.
    pub log: Option<String>,
    /// Up to where.
    pub target: RestoreTarget,
    /// The old database is gone for good: the new one removes what nobody needs any more of it.
    pub old_is_gone: bool,
}

/// What was restored.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The log that it was.
    pub parent: String,
    /// The new log; empty after a rehearsal.
    pub log: String,
    /// The last LSN of the one, after which the other goes on.
    pub lsn: Lsn,
    /// When that was committed.
    pub at: LogTime,
    /// Tables.
    pub tables: usize,
    /// Rows in them.
    pub rows: u64,
    /// The old database's last sign of life; released versions give none.
    pub heartbeat: Option<Heartbeat>,
}

/// Why nothing was restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// There is something in the data directory.
    #[error("{0} is not empty: a restore needs an empty directory. Stop the storage node, and move away what is there")]
    NotEmpty(String),
    /// The database that is said to be gone runs.
    #[error(
        "the database with the log {0} still runs, so it is not gone: nothing was changed. Stop its storage nodes first. To try a restore, use \
         `quire restore --dry-run`; for a copy beside it, leave out --old-is-gone"
    )]
    StillRuns(String),
    /// The restore has worked, and only the last step of `old_is_gone` has not.
    #[error("the database is restored, but the old one is not forgotten: run `quire admin forget --log-name {log}`. {reason}")]
    NotForgotten {
        /// The old log.
        log: String,
        /// Why.
        reason: String,
    },
    /// The object store has no archive, or not of that log.
    #[error("{0}")]
    NoArchive(String),
    /// It has several.
    #[error("{url} has the archives of several databases. Say with --log-name which one:{logs}")]
    Several {
        /// The object store.
        url: String,
        /// A line for each.
        logs: String,
    },
    /// The target is outside of what the archive has.
    #[error("the archive does not lead there: {0}")]
    Unreachable(String),
    /// Something is missing before the target.
    #[error("the archive has a hole: after LSN {after} ({at}) it goes on at {next}. --to-lsn {after} leads to what was before it")]
    Hole {
        /// The last before it.
        after: Lsn,
        /// When that was committed.
        at: String,
        /// The first after it.
        next: Lsn,
    },
    /// Segments of the target are gone.
    #[error(
        "at LSN {lsn}, {missing} of {segments} segments are not in the object store as they were written ({example}, for one). What was replaced \
         longer ago than the storage nodes' --history is removed: try a later point"
    )]
    SegmentsGone {
        /// The target.
        lsn: Lsn,
        /// How many are gone.
        missing: usize,
        /// Of how many.
        segments: usize,
        /// One of them.
        example: String,
    },
    /// Reading the archive failed.
    #[error("cannot read the archive: {0}")]
    Archive(String),
    /// The log in the data directory cannot be written.
    #[error("cannot write the log: {0}")]
    Store(String),
    /// Writing the data directory failed.
    #[error("cannot write {dir}: {reason}")]
    DataDir {
        /// The directory.
        dir: String,
        /// Why.
        reason: String,
    },
}

impl From<ArchiveError> for RestoreError {
    fn from(error: ArchiveError) -> RestoreError {
        RestoreError::Archive(error.to_string())
    }
}

impl From<ObjectError> for RestoreError {
    fn from(error: ObjectError) -> RestoreError {
        RestoreError::Archive(error.to_string())
    }
}

impl From<StoreFailure> for RestoreError {
    fn from(error: StoreFailure) -> RestoreError {
        RestoreError::Store(error.to_string())
    }
}

/// Restores a database into the data directory of one storage node. Without success it leaves everything as it was.
pub async fn restore(options: RestoreOptions) -> Result<Restored, RestoreError> {
    restore_from(Objects::open_existing(&options.object_store)?, options).await
}

/// Does all of a restore that does not write to the object store, and leaves the data directory as it was.
pub async fn rehearse(options: RestoreOptions) -> Result<Restored, RestoreError> {
    let read_only = Objects::open_existing(&options.object_store)?
        .behind(WriteLock::closed(ObjectError::Denied { reason: "this is a dry run".into() }));
    let is_new = prepare(&options.data_dir)?;
    let result = async {
        let archive = Archive::of(read_only, options.log).await?;
        let Replayed { view, at, writer, closed, heartbeat } = Box::pin(replay(&archive, &options.data_dir, options.target)).await?;
        let log = archive.log.clone();
        let view = task::blocking(move || writer.finish(view, &log, Timeline::default(), at)).await?;
        let _closed = closed.await;
        Ok(summary(archive.log, String::new(), &view, at, heartbeat))
    };
    let result = result.await;
    clean_up(&options.data_dir, is_new);
    result
}

/// Like [`restore`], out of these objects.
pub(crate) async fn restore_from(objects: Objects, options: RestoreOptions) -> Result<Restored, RestoreError> {
    let is_new = prepare(&options.data_dir)?;
    let restored = Box::pin(restore_into(objects.clone(), &options)).await.inspect_err(|_| clean_up(&options.data_dir, is_new))?;
    if options.old_is_gone {
        let failed = |error: ArchiveError| RestoreError::NotForgotten { log: restored.parent.clone(), reason: error.to_string() };
        timelines::forget(&objects, &restored.parent).await.map_err(failed)?;
    }
    Ok(restored)
}

/// Says that a database is gone for good, unless it runs. Others that use the object store then remove what only it needed.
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

/// Refuses a data directory that has anything but a file system's `lost+found`. Returns whether the directory is yet to be made.
fn prepare(data_dir: &Path) -> Result<bool, RestoreError> {
    if !data_dir.exists() {
        return Ok(true);
    }
    // What is left of a restore that was killed.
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

/// The database at the target, in the unfinished log of a data directory.
struct Replayed {
    view: View,
    at: LogTime,
    writer: Writer,
    /// Completes when the writer's store is closed.
    closed: oneshot::Receiver<()>,
    heartbeat: Option<Heartbeat>,
}

/// Reads the archive up to the target. Writes only into the data directory.
async fn replay(archive: &Archive, data_dir: &Path, asked: RestoreTarget) -> Result<Replayed, RestoreError> {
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
    let mut index = Index::default();
    index.raise(Level::NEWEST);
    let replay = Replay::new(Writer { store, index, changes: (Lsn(0), 0), writes: vec![], written_bytes: 0 });
    let replay = Box::pin(replay.begin(objects, log, base.as_ref())).await?;
    let Replay { view, at, follower: writer } = Box::pin(replay.go_on(objects, log, listing, target)).await?;
    check_target(target, &view, at)?;
    if let RestoreTarget::Time(to) = asked {
        check_reached(archive, to, view.lsn, at).await?;
    }
    check_segments(objects, &view).await?;
    Ok(Replayed { view, at, writer, closed, heartbeat })
}

async fn restore_into(objects: Objects, options: &RestoreOptions) -> Result<Restored, RestoreError> {
    let data_dir = options.data_dir.as_path();
    let archive = Archive::of(objects, options.log.clone()).await?;
    let stopped = async { if options.old_is_gone { check_stopped(&archive).await } else { Ok(()) } };
    // Side by side, since both take seconds. The replay is not cut short: its store must be closed before the directory is removed.
    let (stopped, replayed) = futures::future::join(stopped, Box::pin(replay(&archive, data_dir, options.target))).await;
    let Replayed { view, at, writer, closed, heartbeat } = stopped.and(replayed)?;
    let Archive { objects, log: parent, .. } = archive;

    let log = format!("{:032x}", random::u128());
    let timeline = timelines::begin(&objects, &log, &parent, &view).await?;
    let finished = async {
        // Again, since only now nobody removes them.
        check_segments(&objects, &view).await?;
        let store = writer.store.clone();
        let view = task::blocking({
            let log = log.clone();
            move || writer.finish(view, &log, timeline, at)
        });
        let view = view.await?;
        // The new log's archive begins whole.
        checkpoint::write(&objects, store, &log, &view, at, Some(&mut Described::default())).await?;
        // The store says nothing when it is closed: it lets go.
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

fn summary(parent: String, log: String, view: &View, at: LogTime, heartbeat: Option<Heartbeat>) -> Restored {
    let (tables, rows) = (view.tables.len(), view.tables.values().map(|rows| rows.row_count()).sum());
    Restored { parent, log, lsn: view.lsn, at, tables, rows, heartbeat }
}

/// The archive of one log.
pub(crate) struct Archive {
    pub(crate) objects: Objects,
    pub(crate) log: String,
    pub(crate) listing: Listing,
}

impl Archive {
    /// Of the log with this name, or the only one.
    pub(crate) async fn open(url: &str, log: Option<String>) -> Result<Archive, RestoreError> {
        Archive::of(Objects::open_existing(url)?, log).await
    }

    async fn of(objects: Objects, log: Option<String>) -> Result<Archive, RestoreError> {
        let log = match log {
            Some(log) => log,
            None => only(&objects).await?,
        };
        let listing = Names::of(&log).list(&objects).await?;
        if listing.checkpoints.is_empty() && listing.changes.is_empty() {
            return Err(RestoreError::NoArchive(format!("{} has no archive of the log {log}", objects.url())));
        }
        Ok(Archive { objects, log, listing })
    }
}

/// The only log in the store that is not gone.
async fn only(objects: &Objects) -> Result<String, RestoreError> {
    let mut timelines = Timelines::default();
    timelines.read(objects).await?;
    let mut logs = Names::logs(objects).await?;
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

/// Nobody knows yet what will have been committed.
fn check_time(target: RestoreTarget) -> Result<(), RestoreError> {
    match target {
        RestoreTarget::Time(to) if u128::from(to.0) > clock::wall().as_micros() => {
            Err(RestoreError::Unreachable(format!("{} is in the future", shown(to))))
        }
        _ => Ok(()),
    }
}

/// Refuses a time after the archive's end: more may have been committed by then. The replay has led to `lsn`, of the time `at`.
async fn check_reached(archive: &Archive, to: LogTime, lsn: Lsn, at: LogTime) -> Result<(), RestoreError> {
    if at == to || archive.listing.changes.iter().any(|changes| changes.last > lsn) {
        return Ok(());
    }
    loop {
        // The heartbeat that follows a time of a moment ago is yet to be written.
        let may_come = clock::wall() < Duration::from_micros(to.0) + heartbeats::SILENCE_MAX;
        let known_until = match heartbeats::latest(&archive.objects, &archive.log).await? {
            Some(heartbeat) if heartbeat.lsn <= lsn && heartbeat.trusted_time() >= to => return Ok(()),
            Some(heartbeat) if heartbeat.lsn > lsn => at,
            _ if may_come => {
                clock::sleep(heartbeats::POLL).await;
                continue;
            }
            Some(heartbeat) => heartbeat.trusted_time(),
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

/// Every segment that the database names must be there, in its length.
async fn check_segments(objects: &Objects, view: &View) -> Result<(), RestoreError> {
    let (missing, segments) = missing_segments(objects, view).await?;
    match missing.first() {
        None => Ok(()),
        Some(example) => Err(RestoreError::SegmentsGone { lsn: view.lsn, missing: missing.len(), segments, example: key_of(example) }),
    }
}

/// Those that are not there in their length, and how many there are in all.
pub(crate) async fn missing_segments(objects: &Objects, view: &View) -> Result<(Vec<Arc<SegmentMeta>>, usize), RestoreError> {
    let found: HashMap<String, u64> = objects.list("segments").await?.into_iter().map(|object| (object.key, object.bytes)).collect();
    let segments: Vec<&Arc<SegmentMeta>> = view.segments().collect();
    let missing = segments.iter().filter(|segment| found.get(&key_of(segment)) != Some(&segment.bytes));
    Ok((missing.map(|segment| Arc::clone(segment)).collect(), segments.len()))
}

pub(crate) fn key_of(segment: &SegmentMeta) -> String {
    SegmentMeta::object_key(segment.table, segment.id, segment.term)
}

/// Writes down what it is told.
struct Writer {
    store: Arc<dyn OrderedStore>,
    index: Index,
    /// So many changes so far at this LSN: those of a checkpoint come in parts.
    changes: (Lsn, u64),
    writes: Vec<Write>,
    written_bytes: usize,
}

impl Follower for Writer {
    fn follow(&mut self, view: &View, changes: &[Change], rows: Vec<v1::DecidedRows>, bytes: usize) -> Result<(), RestoreError> {
        let before = if self.changes.0 == view.lsn { self.changes.1 } else { 0 };
        persist::change_writes(&mut self.index, view, before, changes, &mut self.writes);
        self.changes = (view.lsn, before + changes.len() as u64);
        let delta = |r: v1::DecidedRows| Write::Put(Family::Delta, persist::delta_key(TableId(r.table), RowId(r.first)), r.rows);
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

    /// Makes it the beginning of a log of this name.
    fn finish(mut self, view: View, log: &str, timeline: Timeline, at: LogTime) -> Result<View, RestoreError> {
        self.writes.extend(persist::settled(&view));
        self.index.manifests.settle(&mut self.writes);
        self.writes.extend(restored::mark(log, timeline.before(), view.lsn, at).map_err(|error| RestoreError::Store(error.to_string()))?);
        self.write()?;
        persist::remove_orphans(self.store.as_ref(), &view, &BTreeSet::new())?;
        self.store.sync()?;
        Ok(view)
    }
}
