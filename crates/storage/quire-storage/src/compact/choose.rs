//! Chooses which segments to compact, as a pure function of a table's view and earlier counts of deleted rows.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use quire_types::{ColumnId, Datum, PAGE_BYTES_MAX, RowIds, RowSet, SEGMENT_ROWS, SegmentId, SegmentMeta, TableDef, TableView};

use super::merge::columns_of;
use crate::jobs::budget::JobSize;

/// The number of segments of one size tier that are merged into one of the next. With eight, a row is rewritten at most four times after it
/// first reaches a segment, and a table has at most seven small segments per tier for longer than a merge takes.
pub(crate) const FANOUT: usize = 8;
/// The row count at which a segment reaches the second size tier. Each further tier starts at eight times as many.
const TIER_ROWS: u64 = 1024;
/// The row count at which a segment is no longer small and is not merged further.
pub(crate) const FULL_ROWS: u64 = SEGMENT_ROWS as u64 / 2;
pub(crate) const FULL_BYTES: u64 = 64 << 20;
/// The maximum input size of one merge. Decoded and sorted, the input is in memory a few times over.
const INPUT_BYTES_MAX: u64 = 128 << 20;
const _: () = assert!(2 * FULL_BYTES <= INPUT_BYTES_MAX, "two small segments always fit into one merge");
/// The decoded size of a segment's widest column from which compaction no longer treats the segment as small. The stored size would
/// mislead, since large values may compress to a small fraction.
const FULL_DECODED_BYTES: u64 = 256 << 20;
const INPUT_DECODED_BYTES_MAX: u64 = 2 * FULL_DECODED_BYTES;
/// The maximum compression ratio of LZ4.
const COMPRESSION_MAX: u64 = 255;
/// A segment is rewritten when one in this many of its rows is deleted. With a fifth, a table takes at most a quarter more than its live
/// rows, and a rewrite writes at most four rows for each that it drops.
const DELETED_ONE_IN: u64 = 5;
/// The minimum number of deleted rows that triggers a rewrite, unless all rows are deleted. Otherwise a small table that every transaction
/// updates would be rewritten constantly. Merges still drop such rows.
const DELETED_MIN: u64 = 1024;
/// A count of a segment's deleted rows stays valid until the table's delete set has changed by one in this many of the segment's rows.
const CHANGED_ONE_IN: u64 = 20;
/// In a clustered table the change must also reach one in this many of the table's rows, since any delete may concern any segment.
const TABLE_CHANGED_ONE_IN: u64 = 100;

/// A unit of compaction work.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Job {
    /// A compaction job for a segment that may have many deleted rows. The job counts them, and then rewrites, drops or keeps the segment.
    Rewrite(Arc<SegmentMeta>),
    /// Merges small segments into one.
    Merge(Vec<Arc<SegmentMeta>>),
    /// Rewrites a segment that lacks an index's run, its Bloom filters or the table's order.
    Index(Arc<SegmentMeta>),
    /// Merges full segments of a clustered table that overlap into as many that do not.
    Recluster(Vec<Arc<SegmentMeta>>),
}

/// A record that a segment's deleted rows were counted and were too few for a rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeleteCount {
    /// The size of the table's whole delete set at the time when this segment's deleted rows were counted.
    pub(crate) of: u64,
    /// The compactor's pass in which the segment was counted. A segment is counted at most once per pass, however fast rows are deleted.
    pub(crate) pass: u64,
}

/// The latest count of deleted rows, by segment.
pub(crate) type DeleteCounts = HashMap<SegmentId, DeleteCount>;

/// Whether a segment is small enough to be merged with others.
pub(crate) fn is_small(segment: &SegmentMeta) -> bool {
    segment.rows < FULL_ROWS && segment.bytes < FULL_BYTES && decoded_bytes(segment) < FULL_DECODED_BYTES
}

/// Estimates an upper bound of the decoded size of a segment's widest column. The encoder gives a row group as many rows as fill a page of
/// that column, but at least one row of any size.
pub(crate) fn decoded_bytes(segment: &SegmentMeta) -> u64 {
    let row_groups = segment.row_groups.len() as u64;
    if row_groups == segment.rows { segment.bytes.saturating_mul(COMPRESSION_MAX) } else { row_groups * PAGE_BYTES_MAX as u64 }
}

/// Whether enough of a segment's rows are deleted for it to be rewritten or dropped.
pub(crate) fn needs_rewrite(deleted: u64, rows: u64) -> bool {
    rows > 0 && (deleted >= rows || deleted >= DELETED_MIN && deleted.saturating_mul(DELETED_ONE_IN) >= rows)
}

/// Returns an upper bound of a segment's deleted rows. Other segments' rows may have ids within its range.
pub(crate) fn deleted_at_most(segment: &SegmentMeta, deleted: &RowSet) -> u64 {
    deleted.count_in(segment.row_id_min..=segment.row_id_max).min(segment.rows)
}

/// Whether a segment holds every row id between its smallest and its largest.
pub(crate) fn is_dense(segment: &SegmentMeta) -> bool {
    matches!(segment.row_ids, RowIds::Base(_)) || segment.row_id_max.0 - segment.row_id_min.0 + 1 == segment.rows
}

/// What the choice of a table's compaction jobs depends on, beside the table's rows.
pub(crate) struct Situation<'a> {
    pub(crate) counted: &'a DeleteCounts,
    pub(crate) pass: u64,
    /// The segments that are the inputs of other jobs.
    pub(crate) busy: &'a HashSet<SegmentId>,
    /// The memory that one job should take at most.
    pub(crate) memory_max: u64,
}

/// Chooses a segment that may have many deleted rows.
pub(crate) fn worn(def: &TableDef, rows: &TableView, situation: &Situation<'_>) -> Option<Job> {
    let changed_min =
        if def.is_clustered() { rows.segments.iter().map(|segment| segment.rows).sum::<u64>() / TABLE_CHANGED_ONE_IN } else { 0 };
    let is_worn = |s: &&Arc<SegmentMeta>| may_need_rewrite(s, &rows.deleted, situation.counted.get(&s.id), (situation.pass, changed_min));
    rows.segments.iter().filter(|segment| !situation.busy.contains(&segment.id)).find(is_worn).cloned().map(Job::Rewrite)
}

fn may_need_rewrite(segment: &SegmentMeta, deleted: &RowSet, counted: Option<&DeleteCount>, (pass, changed_min): (u64, u64)) -> bool {
    if !needs_rewrite(deleted_at_most(segment, deleted), segment.rows) {
        return false;
    }
    match counted {
        Some(then) if then.pass == pass => false,
        Some(then) => is_dense(segment) || deleted.len().abs_diff(then.of) > changed_min.max(segment.rows / CHANGED_ONE_IN),
        None => true,
    }
}

/// Chooses neighbouring small segments of one size tier to merge, if a tier has enough of them.
pub(crate) fn merge(def: &TableDef, rows: &TableView, situation: &Situation<'_>) -> Option<Job> {
    // A clone that has only shared segments would copy them by a merge.
    rows.segments.iter().find(|segment| segment.table == def.id)?;
    let mut tiers: BTreeMap<(u32, Vec<ColumnId>), Vec<Arc<SegmentMeta>>> = BTreeMap::new();
    for segment in rows.segments.iter().filter(|s| is_small(s) && !situation.busy.contains(&s.id)) {
        tiers.entry((tier(segment.rows), columns_of(def, segment))).or_default().push(segment.clone());
    }
    let (_, mut segments) = tiers.into_iter().find(|(_, segments)| segments.len() >= FANOUT)?;
    // Neighbours by the clustering key: what is merged then covers a narrow range of it. The sort is stable: others go by age.
    segments.sort_by(|a, b| compare(lower_bound(def, a), lower_bound(def, b)));
    let (mut rows, mut bytes, mut decoded) = (0, 0, 0);
    let fitting = segments.iter().take(FANOUT).take_while(|s| {
        rows += s.rows;
        bytes += s.bytes;
        decoded += decoded_bytes(s);
        rows <= SEGMENT_ROWS as u64 && bytes <= INPUT_BYTES_MAX && decoded <= INPUT_DECODED_BYTES_MAX
    });
    let count = (3..=fitting.count()).rfind(|count| JobSize::of_merge(&segments[..*count], 1).bytes <= situation.memory_max);
    segments.truncate(count.unwrap_or(2));
    Some(Job::Merge(segments))
}

fn tier(rows: u64) -> u32 {
    let (mut tier, mut limit) = (0, TIER_ROWS);
    while rows >= limit {
        tier += 1;
        limit *= FANOUT as u64;
    }
    tier
}

/// The smallest value of the first clustering column, where bounds are known.
fn lower_bound<'a>(def: &TableDef, segment: &'a SegmentMeta) -> Option<&'a Datum> {
    let ordinal = segment.column_ordinal(*def.clustering.first()?)?;
    let bounds = segment.row_groups.iter().filter_map(|group| group.pages.get(ordinal)?.min.as_ref());
    bounds.min_by(|a, b| compare(Some(a), Some(b)))
}

fn compare(a: Option<&Datum>, b: Option<&Datum>) -> Ordering {
    match (a, b) {
        (Some(Datum::Bool(a)), Some(Datum::Bool(b))) => a.cmp(b),
        (Some(Datum::Int(a)), Some(Datum::Int(b))) => a.cmp(b),
        (Some(Datum::Float(a)), Some(Datum::Float(b))) => a.total_cmp(b),
        (Some(Datum::Decimal(a)), Some(Datum::Decimal(b))) => a.cmp(b),
        (Some(Datum::Text(a)), Some(Datum::Text(b))) => a.cmp(b),
        (Some(Datum::Bytes(a)), Some(Datum::Bytes(b))) => a.cmp(b),
        // Unknown bounds sort first. A column has only one kind of value.
        (a, b) => a.map(kind).cmp(&b.map(kind)),
    }
}

fn kind(datum: &Datum) -> u8 {
    match datum {
        Datum::Bool(_) => 0,
        Datum::Int(_) => 1,
        Datum::Float(_) => 2,
        Datum::Decimal(_) => 3,
        Datum::Text(_) => 4,
        Datum::Bytes(_) => 5,
    }
}

impl Job {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Job::Rewrite(_) => "rewrite",
            Job::Merge(_) => "merge",
            Job::Index(_) => "index",
            Job::Recluster(_) => "recluster",
        }
    }

    pub(super) fn inputs(&self) -> &[Arc<SegmentMeta>] {
        match self {
            Job::Rewrite(segment) | Job::Index(segment) => std::slice::from_ref(segment),
            Job::Merge(segments) | Job::Recluster(segments) => segments,
        }
    }

    pub(super) fn size(&self) -> JobSize {
        JobSize::of_merge(self.inputs(), if let Job::Recluster(inputs) = self { inputs.len() } else { 1 })
    }
}

/// Chooses the job that an idle compactor would begin first, without a limit on memory.
#[cfg(test)]
pub(crate) fn choose(def: &TableDef, rows: &TableView, counted: &DeleteCounts, pass: u64) -> Option<Job> {
    let situation = Situation { counted, pass, busy: &HashSet::new(), memory_max: u64::MAX };
    worn(def, rows, &situation).or_else(|| merge(def, rows, &situation))
}

#[cfg(test)]
mod tests;
