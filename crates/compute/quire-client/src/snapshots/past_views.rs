//! A cache of the read views of past points in time.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_types::Lsn;

use crate::snapshots::manifest::View;

/// How long an unused read view of a past point in time stays cached.
const UNUSED_MAX: Duration = Duration::from_secs(300);

/// A cache of read views of past points, most recently used first.
#[derive(Debug, Default)]
pub(crate) struct PastViewCache(Mutex<Vec<(Arc<View>, Instant)>>);

impl PastViewCache {
    pub(crate) fn lsns(&self) -> Vec<u64> {
        let mut kept = self.0.lock();
        kept.retain(|(_, used)| clock::since(*used) < UNUSED_MAX);
        kept.iter().map(|(view, _)| view.lsn.0).collect()
    }

    pub(crate) fn find(&self, lsn: Lsn) -> Option<Arc<View>> {
        self.0.lock().iter().find(|(view, _)| view.lsn == lsn).map(|(view, _)| view.clone())
    }

    /// Returns the LSN of the newest view that `is_fit` accepts.
    pub(crate) fn newest_lsn(&self, is_fit: impl Fn(&View) -> bool) -> Option<Lsn> {
        self.0.lock().iter().filter(|(view, _)| is_fit(view)).map(|(view, _)| view.lsn).max()
    }

    /// Puts a view first. A new one evicts the least recently used if there are `count_max` or more already.
    pub(crate) fn keep(&self, view: &Arc<View>, count_max: usize) {
        let mut kept = self.0.lock();
        let count_max = if kept.iter().any(|(other, _)| other.lsn == view.lsn) { kept.len() } else { count_max.max(kept.len()) };
        kept.retain(|(other, _)| other.lsn != view.lsn);
        kept.insert(0, (view.clone(), clock::now()));
        kept.truncate(count_max);
    }
}
