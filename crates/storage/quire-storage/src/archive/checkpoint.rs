//! Archive checkpoints: the full state at one LSN, so that a restore need not read all changes since the log began.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quire_kit::clock::{self, Instant};
use quire_kit::{Shutdown, random, task};
use quire_log::Level;
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn, Term, View};

use super::names::{ArchiveKeys, CheckpointName, Listing};
use super::queue::rows_of;
use super::segment_descriptions::SegmentDescriptions;
use super::upload::ArchiveStatus;
use super::{ArchiveError, encoding, names};
use crate::pressure::has_backlog;
use crate::raft::Horizon;
use crate::raft::agreed::LogStatus;
use crate::replica::Replica;
use crate::retired::RetiredSegments;
use crate::slots;
use crate::store::OrderedStore;

/// The interval between checks whether a checkpoint is due.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The uncompressed size at which a checkpoint part is closed. The leader holds a part in memory several times while it encodes it.
const PART_BYTES: usize = 16 << 20;
/// The minimum volume of changes that triggers a new checkpoint; the last checkpoint's size if that is larger. So replaying the changes
/// takes no longer than reading the checkpoint, or than a few hundred milliseconds.
const CHANGED_BYTES_MIN: u64 = 64 << 20;
/// The number of archive objects with log changes that triggers a new checkpoint regardless of their size: five minutes of commits, and
/// five rounds of reads.
const OBJECTS_MAX: u64 = 300;
/// The age of the archive's last checkpoint beyond which any committed change triggers a new checkpoint.
const AGE_MAX: Duration = Duration::from_secs(3600);
/// The delay before a failed checkpoint is retried, unless an outage of the object store explains the failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Writes archive checkpoints while its node is the leader.
pub(crate) struct Checkpointer {
    pub(crate) replica: Arc<Replica>,
    pub(crate) store: Arc<dyn OrderedStore>,
    pub(crate) objects: Objects,
    pub(crate) archived: Arc<ArchiveStatus>,
    /// How long segments replaced by compaction are retained, and so how far back a restore can go.
    pub(crate) history: Duration,
    /// The segments that have left all manifests, with the readers of historical views that still need them.
    pub(crate) retired: Arc<RetiredSegments>,
}

/// What the leader of one term knows about the latest archive checkpoint.
struct LastCheckpoint {
    term: Term,
    lsn: Lsn,
    bytes: u64,
    /// The archive queue's total byte count at the time of the checkpoint.
    queued_bytes: u64,
    /// The number of archive objects with log changes that earlier leaders wrote after the checkpoint.
    objects_before: u64,
    /// The number of archive objects with log changes that this node had uploaded when the checkpoint was written or found.
    uploaded: u64,
    /// When the checkpoint was written or found; `None` if there is no checkpoint.
    made: Option<Instant>,
    /// The segments whose metadata earlier checkpoints already contain.
    described: SegmentDescriptions,
}

/// Writes archive checkpoints until `shutdown`. Runs on every node, acts on the leader.
pub(crate) async fn run_checkpointer(checkpointer: Checkpointer, shutdown: Shutdown) {
    let mut last = None;
    let mut wait = LOOK_INTERVAL;
    loop {
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = checkpointer.pause(wait) => {}
        }
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            result = Box::pin(checkpointer.run_round(&mut last)) => wait = match result {
                Ok(()) => LOOK_INTERVAL,
                Err(error) => {
                    tracing::info!(%error, "cannot write a checkpoint into the archive yet");
                    RETRY_INTERVAL
                }
            }
        }
    }
}

impl Checkpointer {
    /// Waits for `wait`, or else for the end of an outage of the object store that is known by then.
    async fn pause(&self, wait: Duration) {
        if clock::timeout(wait, self.objects.down()).await.is_ok() {
            self.objects.up().await;
        }
    }

    async fn run_round(&self, last: &mut Option<LastCheckpoint>) -> Result<(), ArchiveError> {
        let (agreed, term) = (self.replica.published().agreed(), self.replica.term());
        let log = self.replica.published().log_name().filter(|_| self.replica.is_leader() && agreed.level() >= Level::THIRD);
        let Some(log) = log else {
            *last = None;
            return Ok(());
        };
        let names = ArchiveKeys::of(&log);
        let known = match last {
            Some(known) if known.term == term => known,
            other => other.insert(self.find_last(&names, term).await?),
        };
        self.archived.checkpointed(known.lsn);
        // `agreed` is live, so reading its terms after the view gives a time no earlier than any entry of the view.
        let view = self.replica.view();
        let LogStatus { at, gap, queued_bytes, .. } = agreed.terms();
        let changed = queued_bytes.saturating_sub(known.queued_bytes);
        let uploaded = self.archived.uploaded();
        let is_much = changed >= CHANGED_BYTES_MIN.max(known.bytes) || known.objects_before + (uploaded - known.uploaded) >= OBJECTS_MAX;
        // A checkpoint contains the delta rows, so it is far smaller once a backlog is sealed.
        let is_much = is_much && !has_backlog(&view);
        let is_due = match known.made {
            // A gap also needs a checkpoint: changes after a gap can only be replayed from one.
            Some(made) => is_much || clock::since(made) >= AGE_MAX || known.lsn < gap,
            None => true,
        };
        if view.lsn <= known.lsn || !is_due {
            return Ok(());
        }
        let began = clock::now();
        let described = (agreed.level() >= Level::FIFTH).then_some(&mut known.described);
        let bytes = write(&self.objects, self.store.clone(), &log, &view, at, agreed.level(), described).await?;
        let lsn = view.lsn;
        self.archived.checkpointed(lsn);
        (known.lsn, known.bytes, known.queued_bytes, known.made) = (lsn, bytes, queued_bytes, Some(clock::now()));
        (known.objects_before, known.uploaded) = (0, uploaded);
        tracing::info!(lsn = lsn.0, bytes, milliseconds = clock::since(began).as_millis() as u64, "wrote a checkpoint into the archive");
        metrics::counter!("quire_archive_checkpoints_total").increment(1);
        self.remove_old(&names).await
    }

    /// Finds the newest checkpoint in the archive, which an earlier leader may have written.
    async fn find_last(&self, names: &ArchiveKeys, term: Term) -> Result<LastCheckpoint, ArchiveError> {
        let queued_bytes = self.replica.published().agreed().terms().queued_bytes;
        let (uploaded, described) = (self.archived.uploaded(), SegmentDescriptions::default());
        let listing = names.list(&self.objects).await?;
        let Some(newest) = listing.checkpoints.last() else {
            return Ok(LastCheckpoint { term, lsn: Lsn(0), bytes: 0, queued_bytes, objects_before: 0, uploaded, made: None, described });
        };
        let done = read_done(&self.objects, newest).await?;
        let (lsn, bytes, made) = (newest.lsn, done.bytes, Some(clock::now()));
        let objects_before = listing.changes.iter().filter(|changes| changes.last > lsn).count() as u64;
        Ok(LastCheckpoint { term, lsn, bytes, queued_bytes, objects_before, uploaded, made, described })
    }

    /// Removes the checkpoints and changes that lead only to states whose segments are no longer retained.
    async fn remove_old(&self, names: &ArchiveKeys) -> Result<(), ArchiveError> {
        let listing = names.list(&self.objects).await?;
        let Some(now) = self.replica.store_clock.now_for_removal() else { return Ok(()) };
        let held = slots::held_from(&self.replica.view());
        let is_old = |checkpoint: &&CheckpointName| now.saturating_sub(checkpoint.finished) >= self.history && checkpoint.lsn <= held;
        let kept_from = listing.checkpoints.iter().rfind(is_old);
        let Some(kept_from) = kept_from else { return Ok(()) };
        let kept_from = if self.replica.published().agreed().level() < Level::FIFTH {
            kept_from.lsn
        } else {
            // Every point from the horizon on must stay readable, so keep the checkpoint that leads to the horizon.
            self.move_horizon(kept_from).await?;
            let horizon = self.replica.published().agreed().terms().horizon.lsn;
            let Some(base) = listing.checkpoints.iter().rev().find(|checkpoint| checkpoint.lsn <= horizon) else { return Ok(()) };
            base.lsn
        };
        let mut needed = HashSet::new();
        for checkpoint in listing.checkpoints.iter().filter(|checkpoint| checkpoint.lsn >= kept_from) {
            needed.extend(read_done(&self.objects, checkpoint).await?.described_in);
        }
        for key in old(&listing, kept_from, &needed) {
            self.objects.delete(&key).await?;
        }
        Ok(())
    }
}

impl Checkpointer {
    /// Advances the horizon (the oldest point that can be read or restored) to a checkpoint, unless a reader still needs an earlier point.
    async fn move_horizon(&self, to: &CheckpointName) -> Result<(), ArchiveError> {
        let is_read = self.retired.readers.need_objects(to.lsn, self.history);
        if to.lsn <= self.replica.published().agreed().terms().horizon.lsn || is_read {
            return Ok(());
        }
        let at = LogTime(read_done(&self.objects, to).await?.at_us);
        if let Err(error) = self.replica.propose_horizon(Horizon { lsn: to.lsn, at }).await {
            tracing::debug!(%error, "cannot move the horizon yet");
        }
        Ok(())
    }
}

/// Returns the keys that a checkpoint at `kept_from` makes obsolete: older checkpoints except `needed` parts, and the changes it covers.
/// Completion markers come first.
fn old(listing: &Listing, kept_from: Lsn, needed: &HashSet<String>) -> Vec<String> {
    let checkpoints = listing.checkpoints.iter().filter(|c| c.lsn < kept_from).map(|c| names::done(&c.prefix));
    let parts = listing.parts.iter().filter(|(lsn, key)| *lsn < kept_from && !needed.contains(key)).map(|(_, key)| key.clone());
    let changes = listing.changes.iter().filter(|c| c.last <= kept_from).map(|c| c.key.clone());
    checkpoints.chain(parts).chain(changes).collect()
}

/// Writes an archive checkpoint and returns the bytes that a restore reads for it. Segments in `described` are referenced by id only;
/// `described` is `None` below feature level 5.
pub(crate) async fn write(
    objects: &Objects,
    store: Arc<dyn OrderedStore>,
    log: &str,
    view: &View,
    at: LogTime,
    level: Level,
    described: Option<&mut SegmentDescriptions>,
) -> Result<u64, ArchiveError> {
    let prefix = ArchiveKeys::of(log).checkpoint(view.lsn, random::u64());
    let mut parts = Parts { objects, store, log, lsn: view.lsn, at, prefix: &prefix, count: 0, bytes: 0 };
    let mut done = v1::ArchiveCheckpoint { log: log.to_string(), lsn: view.lsn.0, at_us: at.0, level: level.0, ..Default::default() };
    // Listing the changes visits every table, which must not hold up the runtime's threads.
    let whole = view.clone();
    let names_segments = described.is_some();
    let changes = task::blocking(move || if names_segments { whole.outline() } else { whole.dump() }).await;
    parts.write(changes, |_, _, _| {}).await?;
    (done.parts, done.bytes) = (parts.count as u32, parts.bytes);
    if let Some(described) = described {
        parts.write(described.missing(view), |key, changes, bytes| described.add(key, changes, bytes)).await?;
        done.bytes += described.bytes();
        done.described_in = described.keys();
        done.segments = view.places().map(|(_, segment)| segment.id.0).collect();
        if view.places().any(|(table, segment)| table != segment.table) {
            done.tables = view.places().map(|(table, _)| table.0).collect();
        }
    }
    encoding::put(objects, &names::done(&prefix), encoding::encode_done(&done)).await?;
    Ok(done.bytes)
}

/// Writes the numbered part objects of one checkpoint.
struct Parts<'a> {
    objects: &'a Objects,
    store: Arc<dyn OrderedStore>,
    log: &'a str,
    lsn: Lsn,
    at: LogTime,
    prefix: &'a str,
    count: usize,
    bytes: u64,
}

impl Parts<'_> {
    /// Writes changes into as many checkpoint parts as needed. Calls `written` with each part's key, changes and size.
    async fn write(&mut self, changes: Vec<Change>, mut written: impl FnMut(String, &[Change], u64)) -> Result<(), ArchiveError> {
        let changes: Arc<[Change]> = changes.into();
        let mut from = 0;
        while from < changes.len() {
            let (store, log, lsn, at, all) = (self.store.clone(), self.log.to_string(), self.lsn, self.at, changes.clone());
            let (bytes, count) = task::blocking(move || next_part(store.as_ref(), log, lsn, at, &all[from..])).await?;
            let (key, length) = (names::part(self.prefix, self.count), bytes.len() as u64);
            encoding::put(self.objects, &key, bytes).await?;
            written(key, &changes[from..from + count], length);
            from += count;
            self.count += 1;
            self.bytes += length;
        }
        Ok(())
    }
}

/// Encodes one checkpoint part from the first changes in `left` and the delta rows that they reference. Returns the bytes and the number of
/// changes included.
fn next_part(store: &dyn OrderedStore, log: String, lsn: Lsn, at: LogTime, left: &[Change]) -> Result<(Bytes, usize), ArchiveError> {
    let mut decided = v1::Decided { lsn: lsn.0, at_us: at.0, ..Default::default() };
    let mut bytes = 0;
    for change in left {
        let change = v1::Change::from(change);
        let rows = rows_of(store, std::slice::from_ref(&change))?.ok_or(ArchiveError::Gap(lsn))?;
        bytes += change.encoded_len() + rows.iter().map(|r| r.rows.len()).sum::<usize>();
        decided.rows.extend(rows);
        decided.changes.push(change);
        if bytes >= PART_BYTES {
            break;
        }
    }
    let count = decided.changes.len();
    Ok((encoding::encode(&v1::ArchivePart { log, decided: vec![decided], level: 0 }), count))
}

/// Reads a checkpoint's `done` object, which describes the checkpoint and marks it complete.
pub(crate) async fn read_done(objects: &Objects, checkpoint: &CheckpointName) -> Result<v1::ArchiveCheckpoint, ArchiveError> {
    encoding::read_listed(objects, &names::done(&checkpoint.prefix), checkpoint.done_bytes).await
}

#[cfg(test)]
mod tests {
    use super::super::names::ChangesName;
    use super::*;

    #[test]
    fn what_a_later_checkpoint_has_goes() {
        let checkpoint = |lsn| CheckpointName { lsn: Lsn(lsn), prefix: format!("c{lsn}"), done_bytes: 0, finished: Duration::ZERO };
        let changes = |first, last| ChangesName { first: Lsn(first), last: Lsn(last), key: format!("{first}-{last}"), bytes: 0 };
        let listing = Listing {
            checkpoints: vec![checkpoint(10), checkpoint(20), checkpoint(30)],
            changes: vec![changes(1, 10), changes(11, 20), changes(15, 25), changes(26, 40)],
            parts: vec![(Lsn(10), "c10/0".into()), (Lsn(10), "c10/done".into()), (Lsn(20), "c20/0".into()), (Lsn(30), "c30/0".into())],
        };
        assert_eq!(old(&listing, Lsn(20), &HashSet::new()), ["c10/done", "c10/0", "c10/done", "1-10", "11-20"]);
        assert!(old(&listing, Lsn(10), &HashSet::new()).iter().all(|key| key == "1-10"));
        let needed = HashSet::from(["c10/0".to_string()]);
        assert_eq!(old(&listing, Lsn(30), &needed), ["c10/done", "c20/done", "c10/done", "c20/0", "1-10", "11-20", "15-25"]);
    }
}
