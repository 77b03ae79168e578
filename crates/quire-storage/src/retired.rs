//! Segments that left the manifest. Their objects stay for a time: older snapshots still read them, and restores lead to earlier points.
//!
//! From level 5 on the state of the log has them too, so that a node that starts knows them all, and an entry of the log gives them up: nobody
//! removes what others may still read. Before, each node knows what it has seen leave since it started.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_types::{LogTime, Lsn, SegmentMeta};

use crate::raft::Horizon;
use crate::readers::Readers;

/// What left. Every node keeps it, so that whoever leads next knows.
pub(crate) struct RetiredSegments {
    inner: Mutex<Inner>,
    /// Who still reads what left.
    pub(crate) readers: Readers,
}

struct Inner {
    /// Oldest first.
    waiting: VecDeque<Retired>,
    bytes: u64,
    /// Nobody needs them any more: their objects may go.
    given_up: Vec<Retired>,
    /// Nothing has left unseen since then, and since this entry.
    watching_since: (Instant, Lsn),
}

/// One of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Retired {
    /// When it left.
    pub(crate) at: LogTime,
    /// By which entry.
    pub(crate) lsn: Lsn,
    /// Its object.
    pub(crate) key: String,
    /// The object's length.
    pub(crate) bytes: u64,
}

impl Retired {
    pub(crate) fn new(lsn: Lsn, at: LogTime, segment: &SegmentMeta) -> Retired {
        Retired { at, lsn, key: SegmentMeta::object_key(segment.table, segment.id, segment.term), bytes: segment.bytes }
    }
}

impl RetiredSegments {
    /// Nothing has left yet.
    pub(crate) fn new(readers: Readers) -> RetiredSegments {
        let inner = Inner { waiting: VecDeque::new(), bytes: 0, given_up: vec![], watching_since: (clock::now(), Lsn(0)) };
        RetiredSegments { inner: Mutex::new(inner), readers }
    }

    /// These left, by a later entry than those before.
    pub(crate) fn add(&self, segments: impl IntoIterator<Item = Retired>) {
        let mut inner = self.inner.lock();
        for segment in segments {
            inner.bytes += segment.bytes;
            inner.waiting.push_back(segment);
        }
    }

    /// A state that did not come by applying entries has these, oldest first. Something else may have left unseen up to `lsn`.
    pub(crate) fn begin_again(&self, lsn: Lsn, waiting: Vec<Retired>) {
        let mut inner = self.inner.lock();
        inner.watching_since = (clock::now(), lsn);
        if !waiting.is_empty() {
            inner.bytes = waiting.iter().map(|r| r.bytes).sum();
            inner.waiting = waiting.into();
        }
    }

    /// Up to where what left did so `retention` ago or longer, and not after `archived`, and nobody reads it: a restore may need the rest.
    pub(crate) fn due(&self, retention: Duration, archived: Lsn) -> Option<Horizon> {
        let inner = self.inner.lock();
        let is_due = |r: &&Retired| age(r.at) >= retention && r.lsn <= archived && !self.readers.need_objects(r.lsn, age(r.at));
        inner.waiting.iter().take_while(is_due).last().map(|r| Horizon { lsn: r.lsn, at: r.at })
    }

    /// Nobody reads any more what left up to here.
    pub(crate) fn give_up(&self, through: Lsn) {
        let mut inner = self.inner.lock();
        let count = inner.waiting.partition_point(|r| r.lsn <= through);
        let given_up: Vec<Retired> = inner.waiting.drain(..count).collect();
        inner.bytes -= given_up.iter().map(|r| r.bytes).sum::<u64>();
        inner.given_up.extend(given_up);
    }

    /// Those that were given up, to be removed or, by who does not lead, forgotten.
    pub(crate) fn take_given_up(&self) -> Vec<Retired> {
        std::mem::take(&mut self.inner.lock().given_up)
    }

    /// Puts one back that could not be removed; it is tried again next time.
    pub(crate) fn put_back(&self, retired: Retired) {
        self.inner.lock().given_up.push(retired);
    }

    /// Takes those out of `due` that a clone has brought back, and that have left again since.
    pub(crate) fn spare_waiting(&self, due: &mut BTreeMap<String, Retired>) {
        let inner = self.inner.lock();
        for later in inner.waiting.iter().chain(&inner.given_up) {
            due.remove(&later.key);
        }
    }

    /// The objects that wait.
    pub(crate) fn keys(&self) -> HashSet<String> {
        let inner = self.inner.lock();
        inner.waiting.iter().chain(&inner.given_up).map(|r| r.key.clone()).collect()
    }

    /// How many wait, and their bytes.
    pub(crate) fn size(&self) -> (usize, u64) {
        let inner = self.inner.lock();
        (inner.waiting.len(), inner.bytes)
    }

    /// Bytes of those that left after an LSN, which who reads as of then needs.
    pub(crate) fn bytes_after(&self, lsn: Lsn) -> u64 {
        let inner = self.inner.lock();
        let from = inner.waiting.partition_point(|r| r.lsn <= lsn);
        inner.waiting.range(from..).map(|r| r.bytes).sum()
    }

    /// How long every segment that left has been seen leaving.
    pub(crate) fn watched_for(&self) -> Duration {
        clock::since(self.inner.lock().watching_since.0)
    }

    /// Whether somebody reads at a snapshot from before this node was there to see what left.
    pub(crate) fn left_unseen_and_read(&self) -> bool {
        let (since, lsn) = self.inner.lock().watching_since;
        self.readers.need(lsn, clock::since(since))
    }

    /// The entry up to which some may have left unseen.
    pub(crate) fn watched_from(&self) -> Lsn {
        self.inner.lock().watching_since.1
    }
}

fn age(at: LogTime) -> Duration {
    clock::wall().saturating_sub(Duration::from_micros(at.0))
}
