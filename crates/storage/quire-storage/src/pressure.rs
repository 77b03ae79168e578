//! Back-pressure: commits to a table whose delta or small segments exceed their limits are delayed before they are proposed.
//!
//! The delay grows with the excess, so writers slow to the pace of sealing and merging. It is never an error, and commits to other tables
//! are not delayed.

use std::time::Duration;

use quire_types::{Commit, TableView, View};

use crate::compact::choose::is_small;

/// The maximum back-pressure delay of one commit. A client waits 30 s for an answer, and retries a few times within that.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The factor by which a table must exceed its limit on delta rows or small segments for the back-pressure delay of its commits to reach
/// the maximum.
const WORST: f64 = 4.0;

/// The per-table limits above which commits to the table are delayed.
#[derive(Clone, Debug)]
pub struct PressureOptions {
    /// The number of rows in a table's delta above which commits are delayed.
    pub delta_rows_max: u64,
    /// The encoded size of a table's delta above which commits are delayed.
    pub delta_bytes_max: u64,
    /// The number of batches in a table's delta, one per commit, above which commits are delayed.
    pub delta_batches_max: u64,
    /// The number of a table's small, unmerged segments above which commits are delayed.
    pub small_segments_max: u64,
}

impl Default for PressureOptions {
    /// Returns the default back-pressure limits: four times the thresholds at which delta rows are written to segments (eight times for
    /// batches: ten thousand commits a second add 1,000 between two checks), and four times the small segments that compaction leaves.
    fn default() -> Self {
        PressureOptions { delta_rows_max: 524_288, delta_bytes_max: 256 << 20, delta_batches_max: 8192, small_segments_max: 128 }
    }
}

/// Computes a commit's back-pressure delay from the most overloaded table that it inserts into or deletes from.
pub(crate) fn delay(view: &View, commit: &Commit, options: &PressureOptions) -> Duration {
    let written = commit.writes.iter().filter(|w| w.row_count > 0 || !w.segments.is_empty() || w.deletes_rows());
    let worst = written.filter_map(|w| view.tables.get(&w.table)).map(|rows| excess(rows, options)).fold(0.0, f64::max);
    DELAY_MAX.mul_f64(((worst - 1.0) / (WORST - 1.0)).clamp(0.0, 1.0))
}

/// Returns the highest ratio of a table's delta size or small segment count to its limit.
fn excess(rows: &TableView, options: &PressureOptions) -> f64 {
    let share = |measure: u64, bound: u64| measure as f64 / bound.max(1) as f64;
    // Segments are counted only when there are enough of them to matter.
    let small = match rows.segments.len() as u64 > options.small_segments_max {
        true => rows.segments.iter().filter(|s| is_small(s)).count() as u64,
        false => 0,
    };
    share(rows.delta.rows(), options.delta_rows_max)
        .max(share(rows.delta.bytes(), options.delta_bytes_max))
        .max(share(rows.delta.len() as u64, options.delta_batches_max))
        .max(share(small, options.small_segments_max))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use quire_types::{DeltaMeta, Isolation, Lsn, RowId, TableId, TableWrite, TxnId};

    use super::*;

    fn commit(table: u32, row_count: u64) -> Commit {
        let write = TableWrite { table: TableId(table), row_count, ..TableWrite::default() };
        Commit {
            txn_id: TxnId(1),
            snapshot: Lsn(0),
            isolation: Isolation::ReadCommitted,
            catalog: vec![],
            writes: vec![write],
            reads: vec![],
            needs: vec![],
            notifications: vec![],
            lacks_locks: false,
            incarnation: None,
            stream: Default::default(),
        }
    }

    fn view(delta_rows: u64) -> View {
        let delta = DeltaMeta { first: RowId(0), rows: delta_rows, bytes: 1, version: 1, lsn: Lsn(1) };
        let mut view = View::default();
        view.tables.insert(TableId(1), Arc::new(TableView { delta: std::iter::once(delta).collect(), ..TableView::default() }));
        view.tables.insert(TableId(2), Arc::default());
        view
    }

    #[test]
    fn the_wait_grows_with_the_excess_and_no_further_than_its_bound() {
        let options = PressureOptions { delta_rows_max: 1000, ..PressureOptions::default() };
        let waits = |rows| delay(&view(rows), &commit(1, 1), &options).as_millis();
        assert_eq!([0, 1000, 1003, 2500, 4000, 1_000_000].map(waits), [0, 0, 1, 500, 1000, 1000]);
    }

    #[test]
    fn who_writes_elsewhere_or_not_at_all_does_not_wait() {
        let options = PressureOptions { delta_rows_max: 1000, ..PressureOptions::default() };
        for commit in [commit(2, 1), commit(3, 1), commit(1, 0)] {
            assert_eq!(delay(&view(1_000_000), &commit, &options), Duration::ZERO);
        }
    }
}
