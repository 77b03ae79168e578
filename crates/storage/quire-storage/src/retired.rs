//! Retired segments: segments that left the manifest. Their objects are retained for older snapshots and for restores to earlier points.
//!
//! From level 5 on the log's state records them too, so a restarted node knows them all, and a log entry releases them: no node deletes
//! what others may still read. Below level 5, each node knows only the segments retired since it started.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_types::{LogTime, Lsn, SegmentMeta};

use crate::raft::Horizon;
use crate::readers::Readers;

/// The list of replaced or dropped segments whose objects are still retained. Every node has the list, so that the next leader knows it.
pub(crate) struct RetiredSegments {
    inner: Mutex<Inner>,
    /// The readers whose old snapshots may still need replaced or dropped segments.
    pub(crate) readers: Readers,
}

struct Inner {
    /// The replaced or dropped segments that are still retained, oldest first.
    waiting: VecDeque<RetiredSegment>,
    bytes: u64,
    /// The replaced or dropped segments that no snapshot needs any more, whose objects may be deleted.
    given_up: Vec<RetiredSegment>,
    /// The time and LSN since which this node has observed every removal of a segment from its last manifest.
    watching_since: (Instant, Lsn),
}

/// A segment that no table lists any more. Its object is retained for older snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RetiredSegment {
    /// When the segment left its last manifest.
    pub(crate) at: LogTime,
    /// The LSN of the log entry that removed the segment from its last manifest.
    pub(crate) lsn: Lsn,
    /// The key of the segment's object.
    pub(crate) key: String,
    /// The size of the segment's object.
    pub(crate) bytes: u64,
}

impl RetiredSegment {
    pub(crate) fn new(lsn: Lsn, at: LogTime, segment: &SegmentMeta) -> RetiredSegment {
        RetiredSegment { at, lsn, key: SegmentMeta::object_key(segment.table, segment.id, segment.term), bytes: segment.bytes }
    }
}

impl RetiredSegments {
    /// Creates an empty list of replaced or dropped segments.
    pub(crate) fn new(readers: Readers) -> RetiredSegments {
        let inner = Inner { waiting: VecDeque::new(), bytes: 0, given_up: vec![], watching_since: (clock::now(), Lsn(0)) };
        RetiredSegments { inner: Mutex::new(inner), readers }
    }

    /// Appends segments that have just left their last manifest, which must come from a later log entry than the existing ones.
    pub(crate) fn add(&self, segments: impl IntoIterator<Item = RetiredSegment>) {
        let mut inner = self.inner.lock();
        for segment in segments {
            inner.bytes += segment.bytes;
            inner.waiting.push_back(segment);
        }
    }

    /// Resets the list of replaced or dropped segments from a loaded state, with `waiting` oldest first. Other segments may have left their
    /// manifests unobserved up to `lsn`.
    pub(crate) fn begin_again(&self, lsn: Lsn, waiting: Vec<RetiredSegment>) {
        let mut inner = self.inner.lock();
        inner.watching_since = (clock::now(), lsn);
        if !waiting.is_empty() {
            inner.bytes = waiting.iter().map(|r| r.bytes).sum();
            inner.waiting = waiting.into();
        }
    }

    /// Returns the latest point up to which all replaced or dropped segments are older than `retention`, not after `through`, and needed
    /// by no reader. A restore or a replication slot may need the later ones.
    pub(crate) fn due(&self, retention: Duration, through: Lsn) -> Option<Horizon> {
        let inner = self.inner.lock();
        let is_due = |r: &&RetiredSegment| age(r.at) >= retention && r.lsn <= through && !self.readers.need_objects(r.lsn, age(r.at));
        inner.waiting.iter().take_while(is_due).last().map(|r| Horizon { lsn: r.lsn, at: r.at })
    }

    /// Marks the segments that were replaced or dropped up to the LSN `through` as deletable.
    pub(crate) fn give_up(&self, through: Lsn) {
        let mut inner = self.inner.lock();
        let count = inner.waiting.partition_point(|r| r.lsn <= through);
        let given_up: Vec<RetiredSegment> = inner.waiting.drain(..count).collect();
        inner.bytes -= given_up.iter().map(|r| r.bytes).sum::<u64>();
        inner.given_up.extend(given_up);
    }

    /// Takes the replaced or dropped segments that have become deletable. The leader deletes their objects; a follower just drops them from
    /// its list.
    pub(crate) fn take_given_up(&self) -> Vec<RetiredSegment> {
        std::mem::take(&mut self.inner.lock().given_up)
    }

    /// Requeues a replaced or dropped segment whose object could not be deleted.
    pub(crate) fn put_back(&self, retired: RetiredSegment) {
        self.inner.lock().given_up.push(retired);
    }

    /// Removes from the deletable segments in `due` those that a table clone brought back and that have been replaced or dropped again
    /// since.
    pub(crate) fn spare_waiting(&self, due: &mut BTreeMap<String, RetiredSegment>) {
        let inner = self.inner.lock();
        for later in inner.waiting.iter().chain(&inner.given_up) {
            due.remove(&later.key);
        }
    }

    /// Returns the object keys of all replaced or dropped segments that are not deleted yet.
    pub(crate) fn keys(&self) -> HashSet<String> {
        let inner = self.inner.lock();
        inner.waiting.iter().chain(&inner.given_up).map(|r| r.key.clone()).collect()
    }

    /// Returns the number and total size of the replaced or dropped segments that are still retained.
    pub(crate) fn size(&self) -> (usize, u64) {
        let inner = self.inner.lock();
        (inner.waiting.len(), inner.bytes)
    }

    /// Returns the size of the segments replaced or dropped after an LSN, which a reader at that LSN keeps alive.
    pub(crate) fn bytes_after(&self, lsn: Lsn) -> u64 {
        let inner = self.inner.lock();
        let from = inner.waiting.partition_point(|r| r.lsn <= lsn);
        inner.waiting.range(from..).map(|r| r.bytes).sum()
    }

    /// Returns for how long this node has been tracking, without a gap, the segments that are replaced or dropped.
    pub(crate) fn watched_for(&self) -> Duration {
        clock::since(self.inner.lock().watching_since.0)
    }

    /// Whether a reader may use a snapshot from before this node began to track replaced and dropped segments.
    pub(crate) fn left_unseen_and_read(&self) -> bool {
        let (since, lsn) = self.inner.lock().watching_since;
        self.readers.need(lsn, clock::since(since))
    }

    /// Returns the LSN up to which segments may have been replaced or dropped without this node observing it.
    pub(crate) fn watched_from(&self) -> Lsn {
        self.inner.lock().watching_since.1
    }
}

fn age(at: LogTime) -> Duration {
    clock::wall().saturating_sub(Duration::from_micros(at.0))
}
