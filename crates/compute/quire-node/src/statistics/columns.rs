//! Which column of PostgreSQL's statistics views shows which counter.

use datafusion::common::ScalarValue;
use quire_types::counters::{Counts, Latest, Sum};

/// Columns of a view, by their names.
pub type Columns = Vec<(&'static str, ScalarValue)>;

/// The counters from which a role could learn about rows that are hidden from it.
const OF_READS: [Sum; 8] = [
    Sum::SequentialScans,
    Sum::SequentialRows,
    Sum::IndexScans,
    Sum::IndexRows,
    Sum::PagesRead,
    Sum::PagesHit,
    Sum::SpillFiles,
    Sum::SpilledBytes,
];

/// Returns counters without what they say about reads.
pub fn without_reads(mut counts: Counts) -> Counts {
    for sum in OF_READS {
        counts.sums.get_mut(sum as usize).into_iter().for_each(|value| *value = 0);
    }
    for latest in [Latest::SequentialScan, Latest::IndexScan] {
        counts.latest.get_mut(latest as usize).into_iter().for_each(|value| *value = 0);
    }
    counts
}

fn number(value: u64) -> ScalarValue {
    ScalarValue::Int64(i64::try_from(value).ok())
}

/// Converts microseconds since 1970 to a `timestamptz`, and 0 to NULL.
fn moment(at_us: u64) -> ScalarValue {
    ScalarValue::TimestampMicrosecond(i64::try_from(at_us).ok().filter(|at_us| *at_us > 0), Some("UTC".into()))
}

/// Returns the counted columns of `pg_stat_database`.
pub fn of_database(counts: &Counts) -> Columns {
    let sum = |sum: Sum| number(counts.sum(sum));
    let milliseconds = |sum: Sum| ScalarValue::Float64(Some(counts.sum(sum) as f64 / 1e3));
    vec![
        ("xact_commit", sum(Sum::Commits)),
        ("xact_rollback", sum(Sum::Rollbacks)),
        ("blks_read", sum(Sum::PagesRead)),
        ("blks_hit", sum(Sum::PagesHit)),
        ("tup_returned", number(counts.sum(Sum::SequentialRows).saturating_add(counts.sum(Sum::IndexRows)))),
        ("tup_fetched", sum(Sum::IndexRows)),
        ("tup_inserted", sum(Sum::Inserted)),
        ("tup_updated", sum(Sum::Updated)),
        ("tup_deleted", sum(Sum::Deleted)),
        ("temp_files", sum(Sum::SpillFiles)),
        ("temp_bytes", sum(Sum::SpilledBytes)),
        ("deadlocks", sum(Sum::Deadlocks)),
        ("session_time", milliseconds(Sum::SessionUs)),
        ("active_time", milliseconds(Sum::ActiveUs)),
        ("idle_in_transaction_time", milliseconds(Sum::IdleInTransactionUs)),
        ("sessions", sum(Sum::Sessions)),
        ("sessions_abandoned", sum(Sum::SessionsAbandoned)),
        ("sessions_fatal", sum(Sum::SessionsFatal)),
        ("sessions_killed", sum(Sum::SessionsKilled)),
        ("stats_reset", moment(counts.reset_us)),
    ]
}

/// Returns the counted columns of `pg_stat_…_tables` and `pg_statio_…_tables`. As in PostgreSQL, the columns of a part that the table lacks
/// are NULL. A seal gathers the statistics of its rows, and a compaction removes deleted rows.
pub fn of_table(counts: &Counts, has_index: bool) -> Columns {
    let sum = |sum: Sum| number(counts.sum(sum));
    let latest = |latest: Latest| moment(counts.latest(latest));
    let of_indexes = |value: u64| if has_index { number(value) } else { ScalarValue::Int64(None) };
    let mut columns = vec![
        ("seq_scan", sum(Sum::SequentialScans)),
        ("last_seq_scan", latest(Latest::SequentialScan)),
        ("seq_tup_read", sum(Sum::SequentialRows)),
        ("idx_scan", of_indexes(counts.sum(Sum::IndexScans))),
        ("last_idx_scan", latest(Latest::IndexScan)),
        ("idx_tup_fetch", of_indexes(counts.sum(Sum::IndexRows))),
        ("n_tup_ins", sum(Sum::Inserted)),
        ("n_tup_upd", sum(Sum::Updated)),
        ("n_tup_del", sum(Sum::Deleted)),
        ("last_vacuum", latest(Latest::Vacuum)),
        ("last_autovacuum", latest(Latest::Compaction)),
        ("last_analyze", latest(Latest::Analysis)),
        ("last_autoanalyze", latest(Latest::Seal)),
        ("vacuum_count", sum(Sum::Vacuums)),
        ("autovacuum_count", sum(Sum::Compactions)),
        ("analyze_count", sum(Sum::Analyses)),
        ("autoanalyze_count", sum(Sum::Seals)),
        ("heap_blks_read", sum(Sum::PagesRead)),
        ("heap_blks_hit", sum(Sum::PagesHit)),
        ("idx_blks_read", of_indexes(0)),
        ("idx_blks_hit", of_indexes(0)),
    ];
    columns.extend(["toast_blks_read", "toast_blks_hit", "tidx_blks_read", "tidx_blks_hit"].map(|name| (name, ScalarValue::Int64(None))));
    columns
}

/// Returns the counted columns of `pg_stat_…_indexes`.
pub fn of_index(counts: &Counts) -> Columns {
    vec![
        ("idx_scan", number(counts.sum(Sum::IndexScans))),
        ("last_idx_scan", moment(counts.latest(Latest::IndexScan))),
        ("idx_tup_read", number(counts.sum(Sum::IndexRows))),
        ("idx_tup_fetch", number(counts.sum(Sum::IndexRows))),
    ]
}

/// Returns the counted columns of a view about a part of the server. Only `pg_stat_statements_info` has `dealloc`.
pub fn of_server(counts: &Counts) -> Columns {
    vec![("dealloc", number(counts.sum(Sum::Evictions))), ("stats_reset", moment(counts.reset_us))]
}
