//! Verifies that a database can be restored from the object store, by reading its whole archive as a restore does.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt};
use quire_kit::random;
use quire_objects::{ObjectError, Objects};
use quire_types::{LogTime, Lsn, PAGE_BYTES_MAX, SegmentMeta, View, page_checksum};

use super::heartbeats::{self, Heartbeat};
use super::names::{CheckpointName, Listing};
use super::replay::{NoObserver, Replay, RestoreTarget};
use super::restore::{Archive, RestoreError, key_of, missing_segments};
use super::timelines;
use crate::raft::bucket_log::unarchived::{Unarchived, UnarchivedReader};

/// The number of segments verified concurrently.
const SEGMENTS_AT_ONCE: usize = 4;
/// The maximum bytes of one segment held in memory during verification.
const READ_BYTES_MAX: u64 = 8 * PAGE_BYTES_MAX as u64;

/// The options of an archive verification.
#[derive(Clone, Debug)]
pub struct VerifyOptions {
    /// URL of the object store.
    pub object_store: String,
    /// The name of the log to verify; optional if the store has only one.
    pub log: Option<String>,
    /// Whether to also read and checksum every page of the segments.
    pub reads_pages: bool,
    /// URL of the bucket that has the log, if that is not the object store.
    pub log_store: Option<String>,
}

/// The result of an archive verification: the restorable range, the newest state's size, and any problems.
#[derive(Clone, Debug)]
pub struct VerifyReport {
    /// The name of the verified log.
    pub log: String,
    /// The oldest LSN that can be restored.
    pub first: Lsn,
    /// The commit time of the oldest restorable LSN, or slightly later.
    pub first_at: LogTime,
    /// The newest LSN that can be restored.
    pub last: Lsn,
    /// The commit time of the newest restorable LSN.
    pub last_at: LogTime,
    /// The number of tables at the newest LSN.
    pub tables: usize,
    /// The total number of rows at the newest LSN.
    pub rows: u64,
    /// The number of segments at the newest LSN.
    pub segments: usize,
    /// The total size of the segments at the newest LSN.
    pub bytes: u64,
    /// The last heartbeat that the database wrote to the object store. Released versions write none.
    pub heartbeat: Option<Heartbeat>,
    /// A message for each missing or corrupt item.
    pub problems: Vec<String>,
    /// The log store's last LSN, if the archive lacks it.
    pub unarchived: Option<Lsn>,
}

/// Verifies a log's archive and segments. Damage is reported in the result; an error means that the verification could not run.
pub async fn verify(options: VerifyOptions) -> Result<VerifyReport, RestoreError> {
    let Archive { objects, log, listing } = Archive::open(&options.object_store, options.log).await?;
    let heartbeat = heartbeats::latest(&objects, &log).await?;
    let mut problems = vec![];
    if heartbeat.is_some() && timelines::is_forgotten(&objects, &log).await? {
        problems.push("the database has run since it was said to be gone for good: see docs/operating/wrong-store.md".to_string());
    }
    let mut reached: Option<VerifiedSpan> = None;
    let (mut first, mut first_at) = (Lsn(u64::MAX), LogTime(0));
    for (from, to) in stretches(&listing) {
        match Box::pin(read(&objects, &log, &listing, from, to)).await {
            Ok(stretch) => {
                if stretch.first < first {
                    (first, first_at) = (stretch.first, stretch.first_at);
                }
                if let Some(before) = reached.replace(stretch.clone())
                    && before.view.lsn == stretch.first
                    && before.view != stretch.begins
                {
                    problems.push(format!("the changes up to LSN {} lead to another state than the checkpoint has", stretch.first));
                }
                problems.extend(stretch.hole);
            }
            Err(RestoreError::Archive(reason) | RestoreError::Unanswered(reason)) => problems.push(reason),
            Err(error) => return Err(error),
        }
    }
    let Some(VerifiedSpan { view, at, .. }) = reached else {
        return Err(RestoreError::Archive(problems.join("; ")));
    };
    let scratch = std::env::temp_dir().join(format!("quire-verify-{:016x}", random::u64()));
    let reader = UnarchivedReader {
        objects: &objects,
        log_store: options.log_store.as_deref(),
        log: Some(&log),
        scratch: &scratch,
        archives: false,
    };
    let Unarchived { view: latest, damage } = Box::pin(reader.read()).await?;
    problems.extend(damage);
    let (mut missing, segments) = missing_segments(&objects, &view).await?;
    if let Some(latest) = &latest {
        let later = missing_segments(&objects, latest).await?.0;
        missing.extend(later.into_iter().filter(|segment| !view.segments().any(|known| known.id == segment.id)));
    }
    problems
        .extend(missing.iter().map(|segment| format!("{} is not there as it was written ({})", key_of(segment), table_of(&view, segment))));
    if options.reads_pages {
        problems.extend(Box::pin(damaged_segments(&objects, &view)).await?);
    }
    Ok(VerifyReport {
        log,
        first,
        first_at,
        last: view.lsn,
        last_at: at,
        tables: view.tables.len(),
        rows: view.tables.values().map(|rows| rows.row_count()).sum(),
        segments,
        bytes: view.segments().map(|segment| segment.bytes).sum(),
        heartbeat,
        problems,
        unarchived: latest.map(|view| view.lsn),
    })
}

/// Splits the archive into spans from each checkpoint to the next, and from the last one to the end. Changes that start at LSN 1 need no
/// checkpoint.
fn stretches(listing: &Listing) -> Vec<(Option<&CheckpointName>, RestoreTarget)> {
    // Two leaders may have written one for the same LSN.
    let checkpoints: BTreeMap<Lsn, &CheckpointName> = listing.checkpoints.iter().map(|checkpoint| (checkpoint.lsn, checkpoint)).collect();
    let begins_with_log = listing.first_change() == Some(Lsn(1));
    let begins = begins_with_log.then_some(None).into_iter().chain(checkpoints.values().map(|checkpoint| Some(*checkpoint)));
    let ends = checkpoints.keys().skip(usize::from(!begins_with_log)).map(|lsn| RestoreTarget::Lsn(*lsn));
    begins.zip(ends.chain([RestoreTarget::Newest])).collect()
}

/// The result of replaying one contiguous span of the archive.
#[derive(Clone)]
struct VerifiedSpan {
    first: Lsn,
    first_at: LogTime,
    begins: View,
    view: View,
    at: LogTime,
    hole: Option<String>,
}

async fn read(
    objects: &Objects,
    log: &str,
    listing: &Listing,
    from: Option<&CheckpointName>,
    to: RestoreTarget,
) -> Result<VerifiedSpan, RestoreError> {
    let begun = Replay::new(NoObserver).begin(objects, log, from).await?;
    let (begins, first_at) = (begun.view.clone(), begun.at);
    let first = begins.lsn;
    let (end, hole) = match begun.advance(objects, log, listing, to).await {
        Ok(end) => {
            let missing = match to {
                RestoreTarget::Lsn(to) if end.view.lsn != to => {
                    Some(format!("the archive has a hole: LSN {} to {to} are missing", end.view.lsn.0 + 1))
                }
                _ => None,
            };
            (end, missing)
        }
        Err(hole @ RestoreError::Hole { after, .. }) => {
            let begun = Replay::new(NoObserver).begin(objects, log, from).await?;
            (begun.advance(objects, log, listing, RestoreTarget::Lsn(after)).await?, Some(hole.to_string()))
        }
        Err(error) => return Err(error),
    };
    Ok(VerifiedSpan { first, first_at, begins, view: end.view, at: end.at, hole })
}

fn table_of(view: &View, segment: &SegmentMeta) -> String {
    let table = view.places().find(|(_, other)| other.id == segment.id).map_or(segment.table, |(table, _)| table);
    view.catalog.tables.get(&table).map_or_else(|| format!("table {table}"), |def| format!("table {}", def.name))
}

async fn damaged_segments(objects: &Objects, view: &View) -> Result<Vec<String>, RestoreError> {
    let segments = view.segments().cloned();
    let look = |segment: std::sync::Arc<SegmentMeta>| {
        async move {
            match damage(objects, &segment).await {
                Ok(0) => Ok(None),
                Ok(pages) => Ok(Some(format!("{pages} pages of {} are damaged ({})", key_of(&segment), table_of(view, &segment)))),
                // A missing segment has already been reported.
                Err(ObjectError::NotFound { .. } | ObjectError::TooShort { .. }) => Ok(None),
                Err(error) => Err(RestoreError::from(error)),
            }
        }
    };
    let found: Vec<Option<String>> = futures::stream::iter(segments).map(look).buffered(SEGMENTS_AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Counts the pages of a segment whose checksums differ from the manifest's.
async fn damage(objects: &Objects, segment: &SegmentMeta) -> Result<usize, ObjectError> {
    let key = key_of(segment);
    let pages: Vec<_> = segment.row_groups.iter().flat_map(|group| &group.pages).collect();
    let mut damaged = 0;
    let mut left = pages.as_slice();
    while !left.is_empty() {
        let mut bytes = 0;
        let fits = left.iter().take_while(|page| {
            bytes += u64::from(page.length);
            bytes <= READ_BYTES_MAX
        });
        let (now, later) = left.split_at(fits.count().max(1));
        let ranges: Vec<_> = now.iter().map(|page| page.offset..page.offset + u64::from(page.length)).collect();
        let read = objects.get_ranges(&key, &ranges).await?;
        damaged += now.iter().zip(&read).filter(|(page, bytes)| page_checksum(bytes) != page.checksum).count();
        left = later;
    }
    Ok(damaged)
}
