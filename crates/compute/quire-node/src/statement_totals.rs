//! What the statements of a compute node have cost, by their shape, database and role: `pg_stat_statements`. A node that stops leaves its
//! totals to another.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quire_error::sqlstate;
use quire_types::{DatabaseId, RoleId};
use serde::{Deserialize, Serialize};

use self::durations::{Durations, SharedDurations};
use crate::statement_shape::Shape;
use crate::work::Work;

mod durations;

/// The most statement statistics entries that a node stores, as with PostgreSQL's `pg_stat_statements.max`.
const TOTALS_MAX: usize = 5_000;
/// The number of least-called entries that are evicted at once when the statement statistics are full.
const TOTALS_DROPPED: usize = TOTALS_MAX / 20;

/// The database that a statement ran in, and the role that it ran as.
type DatabaseAndRole = (DatabaseId, RoleId);

/// A node's statement statistics, for `pg_stat_statements`.
#[derive(Default)]
pub struct StatementTotals {
    by_shape: Mutex<HashMap<(DatabaseAndRole, i64), Total>>,
    /// The durations of the statements since the node's last load report.
    recent_statements: SharedDurations,
    /// The durations of the commits since the node's last load report.
    recent_commits: SharedDurations,
    /// How often the rarest entries were evicted since the cluster's statistics last took this count.
    evictions: AtomicU64,
}

/// The statistics of all statements with one normalized text that ran in one database as one role.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Total {
    pub database: DatabaseId,
    pub role: RoleId,
    pub shape_id: i64,
    pub text: String,
    /// The number of successful executions. Rows, times and pages count only those.
    pub calls: u64,
    pub errors: u64,
    /// The number of errors that were serialization failures (40001).
    pub serialization_failures: u64,
    /// The total milliseconds spent in the admission queue.
    pub queued: f64,
    pub rows: u64,
    /// The total execution time in milliseconds.
    pub sum: f64,
    pub min: f64,
    pub max: f64,
    pub mean: f64,
    /// The sum of the squared differences of execution times from their mean, for Welford's algorithm.
    squares: f64,
    /// The execution times, without those that a node of an earlier version has counted.
    times: Durations,
    pub pages_memory: u64,
    pub pages_read: u64,
    /// When the entry was made, in microseconds since 1970. A node of an earlier version sends none.
    pub since: Option<i64>,
}

impl Total {
    /// Returns the standard deviation of the execution times.
    pub fn deviation(&self) -> f64 {
        (self.squares / self.calls.max(1) as f64).sqrt()
    }

    /// Returns the milliseconds that `percent` of the executions did not exceed, within a sixteenth. Returns `None` if none is known.
    pub fn percentile(&self, percent: u64) -> Option<f64> {
        Some((self.times.percentile(percent)? as f64 / 1e3).max(self.min).min(self.max))
    }

    pub fn add_failure(&mut self, code: &str) {
        self.errors += 1;
        self.serialization_failures += u64::from(code == sqlstate::SERIALIZATION_FAILURE);
    }

    /// Adds another node's statistics for the same normalized statement, database and role.
    fn merge(&mut self, other: &Total) {
        if other.calls > 0 {
            let (own, others, difference) = (self.calls as f64, other.calls as f64, other.mean - self.mean);
            self.min = if self.calls == 0 { other.min } else { self.min.min(other.min) };
            self.squares += other.squares + difference * difference * own * others / (own + others);
            self.mean += difference * others / (own + others);
        }
        self.max = self.max.max(other.max);
        self.since = self.since.into_iter().chain(other.since).min();
        self.calls += other.calls;
        self.errors += other.errors;
        self.serialization_failures += other.serialization_failures;
        self.queued += other.queued;
        self.rows += other.rows;
        self.sum += other.sum;
        self.times.merge(&other.times);
        self.pages_memory += other.pages_memory;
        self.pages_read += other.pages_read;
    }

    /// Adds a successful execution to a statement's statistics.
    pub fn add(&mut self, milliseconds: f64, rows: u64, work: &Work) {
        self.calls += 1;
        self.rows += rows;
        self.sum += milliseconds;
        self.times.add((milliseconds * 1e3) as u64);
        self.min = if self.calls == 1 { milliseconds } else { self.min.min(milliseconds) };
        self.max = self.max.max(milliseconds);
        let before = milliseconds - self.mean;
        self.mean += before / self.calls as f64;
        self.squares += before * (milliseconds - self.mean);
        self.pages_memory += work.pages_memory;
        self.pages_read += work.pages_disk + work.pages_remote;
    }
}

/// Merges the statement statistics of several nodes into one entry for each normalized statement, database and role.
pub fn merged(totals: Vec<Total>) -> Vec<Total> {
    let mut by_shape: HashMap<(DatabaseAndRole, i64), Total> = HashMap::new();
    for total in totals {
        by_shape.entry(((total.database, total.role), total.shape_id)).and_modify(|known| known.merge(&total)).or_insert(total);
    }
    by_shape.into_values().collect()
}

impl StatementTotals {
    /// Takes over the statement statistics of a node that has stopped.
    pub fn merge(&self, totals: Vec<Total>) {
        for other in totals {
            self.add((other.database, other.role), &Shape { id: other.shape_id, text: other.text.as_str().into() }, |total| {
                total.merge(&other)
            });
        }
    }

    /// Updates the statistics entry for a normalized statement, database and role with `add`, creating it if needed.
    pub fn add(&self, who: DatabaseAndRole, shape: &Shape, add: impl FnOnce(&mut Total)) {
        let mut totals = self.by_shape.lock();
        if let Some(total) = totals.get_mut(&(who, shape.id)) {
            return add(total);
        }
        if totals.len() >= TOTALS_MAX {
            self.evictions.fetch_add(1, Ordering::Relaxed);
            let mut calls: Vec<u64> = totals.values().map(|total| total.calls).collect();
            let (_, limit, _) = calls.select_nth_unstable(TOTALS_DROPPED);
            let limit = *limit;
            let mut left = TOTALS_DROPPED;
            totals.retain(|_, total| {
                let stays = total.calls > limit || left == 0;
                left -= usize::from(!stays);
                stays
            });
        }
        let (database, role) = who;
        let since = i64::try_from(quire_kit::clock::wall().as_micros()).ok();
        let mut total = Total { database, role, shape_id: shape.id, text: shape.text.to_string(), since, ..Total::default() };
        add(&mut total);
        totals.insert((who, shape.id), total);
    }

    /// Counts a statement's duration for the next load report.
    pub fn note_statement(&self, microseconds: u64) {
        self.recent_statements.add(microseconds);
    }

    /// Counts the time that storage took for a commit, for the next load report.
    pub fn note_commit(&self, took: Duration) {
        self.recent_commits.add(took.as_micros() as u64);
    }

    /// Counts the statements and the commits since the last call by their rounded durations in microseconds.
    pub fn take_recent_times(&self) -> [BTreeMap<u64, u64>; 2] {
        [self.recent_statements.take(), self.recent_commits.take()]
    }

    /// Returns how often entries were evicted since the last call.
    pub(crate) fn take_evictions(&self) -> u64 {
        self.evictions.swap(0, Ordering::Relaxed)
    }

    /// Returns a copy of all statement statistics entries.
    pub fn all(&self) -> Vec<Total> {
        self.by_shape.lock().values().cloned().collect()
    }

    /// Removes the statement statistics that match the given database, role and normalized statement. `None` matches all.
    pub fn reset(&self, database: Option<DatabaseId>, role: Option<RoleId>, shape: Option<i64>) {
        let is_meant = |total: &Total| {
            database.is_none_or(|database| database == total.database)
                && role.is_none_or(|role| role == total.role)
                && shape.is_none_or(|shape| shape == total.shape_id)
        };
        self.by_shape.lock().retain(|_, total| !is_meant(total));
    }
}

#[cfg(test)]
mod tests {
    use quire_types::{FIRST_DATABASE, RoleId};

    use super::{StatementTotals, TOTALS_DROPPED, TOTALS_MAX};
    use crate::statement_shape::Shape;
    use crate::work::Work;

    #[test]
    fn the_rarest_make_room() {
        let totals = StatementTotals::default();
        let shape = |number: usize| Shape::of(&format!("SELECT a{number}"));
        let add = |number: usize| totals.add((FIRST_DATABASE.0, RoleId(10)), &shape(number), |total| total.add(2.0, 1, &Work::default()));
        (0..TOTALS_MAX).for_each(add);
        (0..10).for_each(add);
        add(TOTALS_MAX);
        let all = totals.all();
        assert_eq!(all.len(), TOTALS_MAX - TOTALS_DROPPED + 1);
        assert!((0..10).all(|number| all.iter().any(|total| total.shape_id == shape(number).id && total.calls == 2)));
        assert_eq!([totals.take_evictions(), totals.take_evictions()], [1, 0]);
        totals.reset(None, Some(RoleId(11)), None);
        assert_eq!(totals.all().len(), all.len());
        totals.reset(None, None, None);
        assert!(totals.all().is_empty());
    }

    #[test]
    fn times_are_told_with_their_spread_also_over_two_nodes() {
        let (totals, other) = (StatementTotals::default(), StatementTotals::default());
        for (node, time) in [(&other, 2.0), (&totals, 4.0), (&other, 9.0)] {
            node.add((FIRST_DATABASE.0, RoleId(10)), &Shape::of("SELECT 1"), |total| total.add(time, 3, &Work::default()));
        }
        totals.merge(other.all());
        let total = totals.all().remove(0);
        assert_eq!((total.calls, total.rows, total.min, total.max, total.mean), (3, 9, 2.0, 9.0, 5.0));
        assert!((total.deviation() - (26.0f64 / 3.0).sqrt()).abs() < 1e-9);
        assert_eq!((total.percentile(50), total.percentile(99)), (Some(3.968), Some(8.704)));
    }
}
