//! Timelines: which log owns which objects when a database's log and the logs restored from it share one store.
//!
//! Each restored log has its own number in the store, its timeline, which is the upper half of its Raft terms. A segment's name contains
//! the term in which it was written, and so identifies the log. A log removes only its own segments, and none that another log was restored
//! with.
//!
//! An operator *forgets* a log, which also removes its heartbeats. The log is *gone* for as long as it writes no new heartbeat. Some time
//! later the other logs remove its archive and the segments that only it needed. A forgotten log that still runs removes nothing itself.
//!
//! The records of the first log and of restored logs are never changed or removed, so they are read once.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use quire_objects::{ObjectError, Objects, PutOutcome};
use quire_proto::v1;
use quire_types::{Lsn, SegmentId, SegmentMeta, TableId, Term, View};

use super::{ArchiveError, encoding, heartbeats};

/// The key of the object that names the log which began in this object store without a restore. Released versions allowed further such
/// logs; those remove no unreferenced objects.
const FIRST: &str = "quire/log";
/// The key prefix of the records of restored logs, by timeline number.
const RESTORED: &str = "quire/timelines";
/// The key prefix of the objects that mark logs as permanently gone, by log name.
const GONE: &str = "quire/gone";

/// The number that tells apart the logs restored within one object store; 0 for a log that was not restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timeline(u32);

impl Timeline {
    /// Returns the timeline (the number of a restored log, or 0 for the original) that a Raft term belongs to.
    pub(crate) fn of(term: Term) -> Timeline {
        Timeline((term.0 >> 32) as u32)
    }

    pub(crate) fn number(self) -> u32 {
        self.0
    }

    /// Returns the timeline that wrote the segment with this object key.
    fn of_key(key: &str) -> Option<Timeline> {
        let (_, term) = key.strip_suffix(".parquet")?.rsplit_once('-')?;
        term.parse().ok().map(|term| Timeline::of(Term(term)))
    }

    /// Returns the Raft term just before the first term in which this timeline has a leader. Each restored log is a timeline with its own
    /// range of terms.
    pub(crate) fn before(self) -> Term {
        Term(u64::from(self.0) << 32)
    }

    fn key(self) -> String {
        format!("{RESTORED}/{:08}", self.0)
    }
}

/// The object store's records of the logs that use it: the original log, restored logs, and logs that an operator has declared gone.
#[derive(Debug, Default)]
pub(crate) struct Timelines {
    first: Option<String>,
    restored: BTreeMap<Timeline, v1::RestoredLog>,
    /// When an operator declared each log permanently gone, by the object store's clock.
    forgotten: BTreeMap<String, Duration>,
    /// The names of the logs that have a heartbeat object in the object store.
    beating: BTreeSet<String>,
}

/// The set of segments that one log may delete from a shared object store.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RemovalScope {
    own: BTreeSet<Timeline>,
    /// Whether the log may also delete the unreferenced segments of timeline 0, which no restored log wrote.
    owns_first: bool,
    /// The keys of segments that other live logs were restored with, which must not be deleted.
    pinned: HashSet<String>,
}

impl RemovalScope {
    /// Whether this log may delete the object of a replaced or dropped segment: the object must belong to one of the log's own timelines,
    /// and must not be pinned.
    pub(crate) fn may_remove(&self, key: &str) -> bool {
        Timeline::of_key(key).is_some_and(|of| self.own.contains(&of)) && !self.pinned.contains(key)
    }

    /// Returns this set of segments that a log may delete, without the unreferenced segments of the object store's original (not restored)
    /// log.
    pub(crate) fn without_first(self) -> RemovalScope {
        RemovalScope { owns_first: false, ..self }
    }

    /// Whether this log may delete an orphan segment, which is in no manifest that the log knows.
    pub(crate) fn may_sweep(&self, key: &str) -> bool {
        self.may_remove(key) && (self.owns_first || Timeline::of_key(key) != Some(Timeline::default()))
    }
}

impl Timelines {
    /// Rereads from the object store which databases' logs share it: the original, those restored from it, and those declared permanently
    /// gone.
    pub(crate) async fn read(&mut self, objects: &Objects) -> Result<(), ArchiveError> {
        if self.first.is_none() {
            self.first = first(objects).await?;
        }
        for found in objects.list(RESTORED).await? {
            let number = last_part(&found.key).parse().ok().map(Timeline);
            let Some(number) = number.filter(|number| !self.restored.contains_key(number)) else { continue };
            self.restored.insert(number, encoding::read(objects, &found.key).await?);
        }
        self.forgotten = objects.list(GONE).await?.iter().map(|found| (last_part(&found.key).to_string(), found.modified)).collect();
        if !self.forgotten.is_empty() {
            self.beating = heartbeats::logs(objects).await?;
        }
        Ok(())
    }

    /// Returns the names of the logs that no operator has declared gone.
    pub(crate) fn live_logs(&self) -> Vec<&str> {
        let restored = self.restored.values().map(|restored| restored.log.as_str());
        self.first.as_deref().into_iter().chain(restored).filter(|log| !self.is_gone(log)).collect()
    }

    pub(crate) fn is_restored(&self, log: &str) -> bool {
        self.restored.values().any(|restored| restored.log == log)
    }

    /// Whether an operator has declared a log permanently gone, and the log has not run since.
    pub(crate) fn is_gone(&self, log: &str) -> bool {
        self.was_gone_by(log, Duration::MAX)
    }

    /// Whether an operator had declared a log permanently gone by this time, and the log has not run since.
    fn was_gone_by(&self, log: &str, time: Duration) -> bool {
        self.forgotten.get(log).is_some_and(|since| *since <= time) && !self.beating.contains(log)
    }

    /// Whether `log` may remove the archive of `other`. Only logs that an operator had declared gone by the time `gone_by` count as gone.
    pub(crate) fn may_remove_archive(&self, log: &str, other: &str, gone_by: Duration) -> bool {
        !self.forgotten.contains_key(log) && self.was_gone_by(other, gone_by)
    }

    /// Whether an earlier release started this log in an object store that already belonged to another log, and it was not declared gone by
    /// `gone_by`. The two logs' segments cannot be told apart by name.
    pub(crate) fn is_intruder(&self, log: &str, gone_by: Duration) -> bool {
        self.first.as_deref() != Some(log) && !self.is_restored(log) && !self.was_gone_by(log, gone_by)
    }

    /// Computes which segments a log may delete from an object store that it shares with other logs. It inherits the segments of the logs
    /// that it was restored from only if an operator had declared those gone by the time `gone_by`.
    pub(crate) fn removal_scope(&self, log: &str, gone_by: Duration) -> RemovalScope {
        let mut removal_scope = RemovalScope::default();
        if self.forgotten.contains_key(log) {
            return removal_scope;
        }
        let is_gone = |log: &str| self.was_gone_by(log, gone_by);
        // Follow the chain of parents for as long as they are gone.
        let mut next = Some(log);
        while let Some(name) = next {
            let restored = self.restored.iter().find(|(_, restored)| restored.log == name);
            removal_scope.owns_first |= restored.is_none() && self.first.as_deref() == Some(name);
            removal_scope.own.insert(restored.map_or(Timeline::default(), |(number, _)| *number));
            next = restored.map(|(_, restored)| restored.parent.as_str()).filter(|parent| is_gone(parent));
        }
        // A restored log that is gone may have no descendant to clean up after it.
        removal_scope.own.extend(self.restored.iter().filter(|(_, copy)| is_gone(&copy.log)).map(|(number, _)| *number));
        let others = self.restored.values().filter(|other| other.log != log && !is_gone(&other.log));
        removal_scope.pinned = others.flat_map(|other| other.segments.iter().map(key_of)).collect();
        removal_scope
    }
}

/// A live database that was restored from this log.
pub(crate) struct RestoredCopy {
    pub(crate) log: String,
    /// The LSN of this log at which another database was restored from it.
    pub(crate) lsn: Lsn,
    /// When another database was restored from this log, as time since 1970-01-01 UTC.
    pub(crate) since: Duration,
    /// The total size of this log's segments that another database was restored with.
    pub(crate) bytes: u64,
}

/// Lists the live databases that were restored from a log.
pub(crate) async fn others(objects: &Objects, log: &str) -> Result<Vec<RestoredCopy>, ArchiveError> {
    let mut timelines = Timelines::default();
    timelines.read(objects).await?;
    let lives = |restored: &&v1::RestoredLog| restored.parent == log && !timelines.is_gone(&restored.log);
    if !timelines.restored.values().any(|restored| lives(&restored)) {
        return Ok(vec![]);
    }
    let sizes: HashMap<String, u64> = objects.list("segments").await?.into_iter().map(|object| (object.key, object.bytes)).collect();
    let mut others = vec![];
    for (number, restored) in timelines.restored.iter().filter(|(_, restored)| lives(restored)) {
        let since = objects.head(&number.key()).await?.modified;
        let bytes = restored.segments.iter().filter_map(|name| sizes.get(&key_of(name))).sum();
        others.push(RestoredCopy { log: restored.log.clone(), lsn: Lsn(restored.parent_lsn), since, bytes });
    }
    Ok(others)
}

fn last_part(key: &str) -> &str {
    key.rsplit_once('/').map_or(key, |(_, last)| last)
}

fn key_of(name: &v1::SegmentName) -> String {
    SegmentMeta::object_key(TableId(name.table), SegmentId(name.segment), Term(name.term))
}

/// Returns the name of the object store's original log, the one that was not restored from another. Returns `None` if none is recorded.
pub(crate) async fn first(objects: &Objects) -> Result<Option<String>, ArchiveError> {
    let length = match objects.head(FIRST).await {
        Ok(info) => info.bytes,
        Err(ObjectError::NotFound { .. }) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let name = objects.get_range(FIRST, 0..length).await?;
    Ok(Some(String::from_utf8_lossy(&name).into_owned()))
}

/// Records this log as the object store's original (not restored) log, unless the store has one. Returns the original log's name, whichever
/// that is.
pub(crate) async fn claim(objects: &Objects, log: &str) -> Result<Option<String>, ArchiveError> {
    objects.put_if_absent(FIRST, Bytes::copy_from_slice(log.as_bytes())).await?;
    first(objects).await
}

/// Registers a log restored from `parent` at `view`, and returns its new timeline. From then on no other log removes the view's segments.
pub(crate) async fn begin(objects: &Objects, log: &str, parent: &str, view: &View) -> Result<Timeline, ArchiveError> {
    let segments = view.segments();
    let restored = v1::RestoredLog {
        log: log.to_string(),
        parent: parent.to_string(),
        parent_lsn: view.lsn.0,
        segments: segments.map(|s| v1::SegmentName { table: s.table.0, segment: s.id.0, term: s.term.0 }).collect(),
    };
    let bytes = encoding::encode(&restored);
    loop {
        let last = objects.list(RESTORED).await?.pop().and_then(|last| last_part(&last.key).parse().ok());
        let next = Timeline(last.unwrap_or(0u32) + 1);
        match objects.put_if_absent(&next.key(), bytes.clone()).await? {
            PutOutcome::Written => return Ok(next),
            // An answer may have been lost, and the put made again.
            PutOutcome::Existed if objects.holds(&next.key(), &bytes).await? => return Ok(next),
            PutOutcome::Existed => {}
        }
    }
}

/// Whether the store records `log` as the restored log with this timeline.
pub(crate) async fn has(objects: &Objects, log: &str, timeline: Timeline) -> Result<bool, ArchiveError> {
    match encoding::read::<v1::RestoredLog>(objects, &timeline.key()).await {
        Ok(restored) => Ok(restored.log == log),
        Err(ArchiveError::Objects(ObjectError::NotFound { .. })) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Marks a log as permanently gone and removes its heartbeats.
pub(crate) async fn forget(objects: &Objects, log: &str) -> Result<(), ArchiveError> {
    let (key, heartbeats) = (format!("{GONE}/{log}"), heartbeats::keys(objects, log).await?);
    if !heartbeats.is_empty() {
        // The log may have run since it was last forgotten: the time until its objects are removed begins anew.
        objects.delete(&key).await?;
    }
    objects.put_if_absent(&key, Bytes::from_static(b"gone for good\n")).await?;
    for heartbeat in &heartbeats {
        objects.delete(heartbeat).await?;
    }
    Ok(())
}

/// Whether a log has been marked as permanently gone.
pub(crate) async fn is_forgotten(objects: &Objects, log: &str) -> Result<bool, ObjectError> {
    match objects.head(&format!("{GONE}/{log}")).await {
        Ok(_) => Ok(true),
        Err(ObjectError::NotFound { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use quire_types::{RowId, RowIds, TableView};

    use super::*;

    fn key(segment: u64, timeline: u32) -> String {
        SegmentMeta::object_key(TableId(1), SegmentId(segment), Term(Timeline(timeline).before().0 + 5))
    }

    /// A view with one segment.
    fn view(segment: u64, timeline: u32) -> View {
        let meta = SegmentMeta {
            id: SegmentId(segment),
            table: TableId(1),
            term: Term(Timeline(timeline).before().0 + 5),
            rows: 1,
            bytes: 1,
            row_ids: RowIds::Column,
            row_id_min: RowId(0),
            row_id_max: RowId(0),
            footer: Bytes::new(),
            columns: vec![],
            row_groups: vec![],
        };
        let mut view = View::default();
        view.tables.insert(TableId(1), Arc::new(TableView { segments: Arc::new(vec![Arc::new(meta)]), ..TableView::default() }));
        view
    }

    async fn removal_scope(objects: &Objects, log: &str) -> RemovalScope {
        let mut timelines = Timelines::default();
        timelines.read(objects).await.unwrap();
        timelines.removal_scope(log, Duration::MAX)
    }

    #[tokio::test]
    async fn nobody_removes_what_another_one_needs() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::open(&format!("file://{}", dir.path().display())).unwrap();
        for log in ["a", "stranger"] {
            assert_eq!(claim(&objects, log).await.unwrap().as_deref(), Some("a"));
        }
        let (a, stranger) = (removal_scope(&objects, "a").await, removal_scope(&objects, "stranger").await);
        assert!(a.may_remove(&key(1, 0)) && a.may_sweep(&key(1, 0)));
        assert!(stranger.may_remove(&key(1, 0)) && !stranger.may_sweep(&key(1, 0)), "it began here too, but later");

        assert_eq!(begin(&objects, "b", "a", &view(1, 0)).await.unwrap(), Timeline(1));
        assert!(has(&objects, "b", Timeline(1)).await.unwrap() && !has(&objects, "b", Timeline(2)).await.unwrap());
        let (a, b) = (removal_scope(&objects, "a").await, removal_scope(&objects, "b").await);
        assert!(!a.may_remove(&key(1, 0)), "b was restored with it");
        assert!(a.may_sweep(&key(2, 0)) && !a.may_sweep(&key(3, 1)));
        assert!(!b.may_remove(&key(1, 0)) && b.may_sweep(&key(3, 1)));

        assert_eq!(begin(&objects, "c", "a", &view(2, 0)).await.unwrap(), Timeline(2));
        forget(&objects, "a").await.unwrap();
        let (a, b, c) = (removal_scope(&objects, "a").await, removal_scope(&objects, "b").await, removal_scope(&objects, "c").await);
        assert_eq!(a, RemovalScope::default(), "should it live, it removes nothing");
        assert!(c.may_sweep(&key(2, 0)) && c.may_sweep(&key(4, 2)) && c.may_sweep(&key(5, 0)));
        assert!(!c.may_remove(&key(1, 0)) && !c.may_remove(&key(3, 1)), "b lives");
        assert!(!b.may_remove(&key(2, 0)) && b.may_sweep(&key(1, 0)) && !b.may_sweep(&key(4, 2)), "c lives");

        forget(&objects, "b").await.unwrap();
        assert!(removal_scope(&objects, "c").await.may_sweep(&key(1, 0)), "nobody else needs it");
        assert!(removal_scope(&objects, "c").await.may_sweep(&key(3, 1)), "b has no heir");

        let mut timelines = Timelines::default();
        timelines.read(&objects).await.unwrap();
        assert!(!timelines.removal_scope("c", Duration::ZERO).may_sweep(&key(5, 0)), "a was forgotten only a moment ago");
        assert!(timelines.may_remove_archive("c", "a", Duration::MAX) && !timelines.may_remove_archive("c", "a", Duration::ZERO));
        assert!(timelines.is_intruder("stranger", Duration::MAX) && !timelines.is_intruder("c", Duration::MAX));

        heartbeats::put(&objects, "a", quire_types::LogTime(1), Lsn(1)).await.unwrap();
        assert!(!removal_scope(&objects, "c").await.may_sweep(&key(5, 0)), "a has run since");
        assert_eq!(removal_scope(&objects, "a").await, RemovalScope::default());
        forget(&objects, "a").await.unwrap();
        assert!(removal_scope(&objects, "c").await.may_sweep(&key(5, 0)));
    }
}
