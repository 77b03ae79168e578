//! Back-pressure: commits to a table whose delta or small segments exceed their limits are delayed before they are proposed.
//!
//! The delay grows with the excess, so writers slow to the pace of sealing and merging. It is never an error, and commits to other tables
//! are not delayed.
//!
//! While the object store is down nothing can be sealed, and a delay would only slow the writers. A delta then becomes a backlog, which
//! only memory limits. It stays one until sealing has caught up.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use quire_types::{Commit, Delta, TableId, TableView, View};

use crate::compact::choose::is_small;

/// The maximum back-pressure delay of one commit. A client waits 30 s for an answer, and retries a few times within that.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The factor by which a table must exceed its limit on delta rows or small segments for the back-pressure delay of its commits to reach
/// the maximum.
const WORST: f64 = 4.0;
/// A backlog may have this many times the usual limit of rows: by default seven minutes of 10,000 one-row commits a second. Each commit
/// takes 40 bytes of memory on every node, and each row an index entry on the compute nodes that read the table.
const BACKLOG_ROWS_FACTOR: u64 = 8;
/// The number of delta batches at which commits have the longest delay by default, unless the delta is a backlog.
const BACKLOG_BATCHES_MIN: usize = 32_768;
/// The least that an encoded delta batch takes beside its values: once, and for each column.
const BATCH_HEADER_BYTES: u64 = 96;
const COLUMN_HEADER_BYTES: u64 = 56;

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

/// Computes the back-pressure delays of commits, and remembers which tables have a backlog.
pub(crate) struct Pressure {
    options: PressureOptions,
    /// The tables that exceeded the usual limits during an outage of the object store, and have not been within them since.
    backlogs: Mutex<HashSet<TableId>>,
}

impl Pressure {
    pub(crate) fn new(options: PressureOptions) -> Pressure {
        Pressure { options, backlogs: Mutex::default() }
    }

    /// Computes a commit's back-pressure delay from the most overloaded table that it inserts into or deletes from.
    pub(crate) fn delay(&self, view: &View, commit: &Commit, is_store_down: bool) -> Duration {
        let written = commit.writes.iter().filter(|w| w.row_count > 0 || !w.segments.is_empty() || w.deletes_rows());
        let worst = written.map(|w| self.excess(view, w.table, is_store_down)).fold(0.0, f64::max);
        DELAY_MAX.mul_f64(((worst - 1.0) / (WORST - 1.0)).clamp(0.0, 1.0))
    }

    /// Returns the highest ratio of a table's delta size or small segment count to its limit.
    fn excess(&self, view: &View, table: TableId, is_store_down: bool) -> f64 {
        let Some(rows) = view.tables.get(&table) else { return 0.0 };
        let usual = delta_excess(&rows.delta, &self.options);
        let mut backlogs = self.backlogs.lock();
        if usual <= 1.0 {
            backlogs.remove(&table);
        } else if is_store_down && backlogs.insert(table) {
            backlogs.retain(|table| view.tables.contains_key(table));
        }
        let of_delta = match backlogs.contains(&table) {
            true => backlog_excess(&rows.delta, view.catalog.tables.get(&table).map_or(0, |def| def.columns.len()), &self.options),
            false => usual,
        };
        drop(backlogs);
        of_delta.max(segments_excess(rows, &self.options))
    }
}

/// Whether a table has more delta batches than back-pressure allows outside an outage of the object store.
pub(crate) fn is_backlog(rows: &TableView) -> bool {
    rows.delta.len() >= BACKLOG_BATCHES_MIN
}

/// Whether any table's delta is a backlog. This visits every table.
pub(crate) fn has_backlog(view: &View) -> bool {
    view.tables.values().any(|rows| is_backlog(rows))
}

fn share(measure: u64, bound: u64) -> f64 {
    measure as f64 / bound.max(1) as f64
}

fn delta_excess(delta: &Delta, options: &PressureOptions) -> f64 {
    share(delta.rows(), options.delta_rows_max)
        .max(share(delta.bytes(), options.delta_bytes_max))
        .max(share(delta.len() as u64, options.delta_batches_max))
}

/// Measures a backlog by what it takes in memory: its rows, and the bytes of their values. The batches' headers are only on disk.
fn backlog_excess(delta: &Delta, columns: usize, options: &PressureOptions) -> f64 {
    let headers = delta.len() as u64 * (BATCH_HEADER_BYTES + columns as u64 * COLUMN_HEADER_BYTES);
    share(delta.rows(), options.delta_rows_max.saturating_mul(BACKLOG_ROWS_FACTOR))
        .max(share(delta.bytes().saturating_sub(headers), options.delta_bytes_max))
}

fn segments_excess(rows: &TableView, options: &PressureOptions) -> f64 {
    // Segments are counted only when there are enough of them to matter.
    match rows.segments.len() as u64 > options.small_segments_max {
        true => share(rows.segments.iter().filter(|s| is_small(s)).count() as u64, options.small_segments_max),
        false => 0.0,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use quire_types::{DeltaMeta, Isolation, Lsn, RowId, TableWrite, TxnId};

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
            over_limit: None,
            incarnation: None,
            stream: Default::default(),
        }
    }

    fn view(delta_rows: u64) -> View {
        view_of_batches(1, delta_rows, 1)
    }

    /// Returns a view in which the first table has so many batches, each with so many rows and bytes.
    fn view_of_batches(batches: u64, rows: u64, bytes: u64) -> View {
        let batch = |number: u64| DeltaMeta { first: RowId(number * rows), rows, bytes, version: 1, lsn: Lsn(number + 1) };
        let mut view = View::default();
        view.tables.insert(TableId(1), Arc::new(TableView { delta: (0..batches).map(batch).collect(), ..TableView::default() }));
        view.tables.insert(TableId(2), Arc::default());
        view
    }

    #[test]
    fn the_wait_grows_with_the_excess_and_no_further_than_its_bound() {
        let pressure = Pressure::new(PressureOptions { delta_rows_max: 1000, ..PressureOptions::default() });
        let waits = |rows| pressure.delay(&view(rows), &commit(1, 1), false).as_millis();
        assert_eq!([0, 1000, 1003, 2500, 4000, 1_000_000].map(waits), [0, 0, 1, 500, 1000, 1000]);
    }

    #[test]
    fn who_writes_elsewhere_or_not_at_all_does_not_wait() {
        let pressure = Pressure::new(PressureOptions { delta_rows_max: 1000, ..PressureOptions::default() });
        for commit in [commit(2, 1), commit(3, 1), commit(1, 0)] {
            assert_eq!(pressure.delay(&view(1_000_000), &commit, false), Duration::ZERO);
        }
    }

    #[test]
    fn a_backlog_begins_in_an_outage_and_ends_when_sealing_has_caught_up() {
        let pressure = Pressure::new(PressureOptions { delta_batches_max: 10, ..PressureOptions::default() });
        let waits = |batches, is_store_down| pressure.delay(&view_of_batches(batches, 1, 200), &commit(1, 1), is_store_down).as_millis();
        assert_eq!(waits(1000, false), 1000);
        assert_eq!(waits(1000, true), 0);
        assert_eq!(waits(500, false), 0, "the store is back, and the backlog is being sealed");
        assert_eq!(waits(10, false), 0);
        assert_eq!(waits(25, false), 500, "the usual limits are in force again");
    }

    #[test]
    fn a_backlog_is_limited_by_its_rows_and_the_bytes_of_their_values() {
        let pressure = Pressure::new(PressureOptions { delta_rows_max: 100, delta_bytes_max: 4000, ..PressureOptions::default() });
        let waits = |batches, bytes| pressure.delay(&view_of_batches(batches, 1, BATCH_HEADER_BYTES + bytes), &commit(1, 1), true);
        assert_eq!([waits(800, 1), waits(2000, 1)].map(|delay| delay.as_millis()), [0, 500]);
        assert_eq!([waits(100, 40), waits(100, 100)].map(|delay| delay.as_millis()), [0, 500]);
    }
}
