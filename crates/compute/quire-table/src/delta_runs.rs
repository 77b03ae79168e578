//! Caches delta rows in memory, with the small batches of many commits concatenated.
//!
//! A table that applications write to has thousands of delta batches of a row or two. A scan would spend its time on batches, not on rows,
//! and a key lookup would search each batch. So decoded batches are concatenated into runs of consecutive rows ([`MemoryRows`]). A snapshot
//! may see only a part of a run: the first rows may be sealed, and the last ones newer.
//!
//! During an outage of the object store a delta grows to millions of batches. The runs of such a backlog are concatenated further, and are
//! not evicted: each statement would have to fetch all of them again. Storage bounds a backlog by back-pressure.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use foldhash::HashMap;
use parking_lot::Mutex;
use quire_client::View;
use quire_operators::tally::{Tallies, Tally};
use quire_scan::{MemoryRows, ScanError};
use quire_types::{ColumnDef, Delta, DeltaMeta, Lsn, ROW_GROUP_ROWS, RowId, TableDef, TableId};
use smallvec::SmallVec;

use crate::page_reader::widen;

/// The most bytes of decoded delta rows (committed, but in no segment yet) that a node caches. In steady state, rows move to segments
/// before deltas reach this size.
const BYTES_MAX: usize = 256 << 20;
/// The growth of the cached delta rows after which they are counted again, so that a commit of a few rows takes no further lock.
const COUNTED_STEP_BYTES: usize = 1 << 20;
/// The most versions of one table's definition for which decoded delta rows are cached. A further version evicts the oldest entry.
const DEFINITIONS_MAX: usize = 4;
/// The number of batches from which a delta is a backlog. Storage lets so many wait only because of an outage of the object store.
const BACKLOG_BATCHES_MIN: usize = 32_768;
/// The fewest rows in a long run of a backlog, which has at most those of a row group. A key lookup searches every run.
const LONG_RUN_ROWS_MIN: usize = ROW_GROUP_ROWS * 3 / 4;
/// The most bytes that are copied into a long run, which takes some 30 ms.
const LONG_RUN_BYTES_MAX: usize = 64 << 20;
/// The size of a new run at which a long run may be due. Smaller runs are made all the time, and soon concatenated with others.
const SETTLED_RUN_ROWS_MIN: usize = 1024;

/// A delta batch's identity: its first row id and its commit's LSN. The row id alone is not enough, since a table may reuse the id of a
/// dropped table.
type Start = (u64, Lsn);

fn start(delta: &DeltaMeta) -> Start {
    (delta.first.0, delta.lsn)
}

/// The part that a snapshot sees of some consecutive delta rows (committed, but in no segment yet).
pub struct VisibleRun {
    pub run: Arc<MemoryRows>,
    /// The id of the first of some consecutive delta rows, visible or not. The others follow without a gap.
    pub(crate) base: u64,
    pub positions: Range<u32>,
}

impl VisibleRun {
    /// Returns the row id of the first visible row.
    pub fn first(&self) -> RowId {
        RowId(self.base + u64::from(self.positions.start))
    }

    /// Returns the cached delta rows that the snapshot sees, including deleted ones.
    pub fn rows(&self) -> RecordBatch {
        let all = &self.run.rows;
        if self.positions.len() == all.num_rows() { all.clone() } else { all.slice(self.positions.start as usize, self.positions.len()) }
    }
}

/// A node's cache of the decoded delta rows of all tables.
#[derive(Default)]
pub(crate) struct DeltaRuns {
    /// Each table's cached delta rows by table definition, most recently used first. Old and new snapshots read a table while it is
    /// altered, and views read the columns that existed when they were created.
    tables: Mutex<HashMap<TableId, Vec<Arc<TableRuns>>>>,
    /// The size of the cached delta rows when they were last measured, plus the encoded size of the batches inserted since.
    bytes: AtomicUsize,
    /// The size of the cached delta rows when they were last counted, plus the decoded size of the rows inserted since. The encoded size
    /// of a few rows is several times that.
    decoded_bytes: AtomicUsize,
    memory: Mutex<Tally>,
}

impl DeltaRuns {
    /// Returns the cached delta rows for a table definition, creating an empty set if needed.
    pub(crate) fn of(&self, table: &Arc<TableDef>) -> Arc<TableRuns> {
        let mut tables = self.tables.lock();
        let held = tables.entry(table.id).or_default();
        match held.iter().position(|runs| Arc::ptr_eq(&runs.def, table) || same_columns(&runs.def, table)) {
            Some(at) => held[..=at].rotate_right(1),
            None => {
                held.insert(0, Arc::new(TableRuns { def: table.clone(), alike: OnceLock::new(), runs: Mutex::default() }));
                held.truncate(DEFINITIONS_MAX);
            }
        }
        held[0].clone()
    }

    /// Accounts for batches that are about to be inserted into the cache of delta rows. Returns true if all rows but backlogs were evicted
    /// to make room.
    pub(crate) fn make_room(&self, deltas: &[DeltaMeta]) -> bool {
        let bytes: usize = deltas.iter().map(|delta| delta.bytes as usize).sum();
        if self.bytes.fetch_add(bytes, Ordering::Relaxed) <= BYTES_MAX {
            return false;
        }
        let mut tables = self.tables.lock();
        let held: usize = tables.values().flatten().filter(|runs| !runs.has_backlog()).map(|runs| runs.bytes()).sum();
        // The margin keeps a node that is nearly full from measuring again after each commit.
        let is_full = held > BYTES_MAX - BYTES_MAX / 8;
        if is_full {
            tables.retain(|_, definitions| {
                definitions.retain(|runs| runs.has_backlog());
                !definitions.is_empty()
            });
        }
        self.bytes.store(if is_full { bytes } else { held + bytes }, Ordering::Relaxed);
        is_full
    }

    /// Counts rows that are about to be inserted into the cache against the memory limit.
    pub(crate) fn count(&self, rows: &RecordBatch, tallies: &Tallies) {
        let bytes = quire_types::bytes_of_rows(rows);
        let before = self.decoded_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before % COUNTED_STEP_BYTES + bytes >= COUNTED_STEP_BYTES {
            self.memory.lock().set(self.decoded_bytes.load(Ordering::Relaxed), tallies);
        }
    }

    /// Measures the cached delta rows, and counts only those against the memory limit. Called after an eviction.
    pub(crate) fn recount(&self, tallies: &Tallies) {
        let tables: Vec<Arc<TableRuns>> = self.tables.lock().values().flatten().cloned().collect();
        let bytes: usize = tables.iter().map(|runs| runs.bytes()).sum();
        self.decoded_bytes.store(bytes, Ordering::Relaxed);
        self.memory.lock().set(bytes, tallies);
    }

    /// Evicts the cached delta rows that have moved to segments as of this snapshot, and those of tables that the snapshot does not have.
    pub(crate) fn forget_sealed(&self, view: &View) {
        self.tables.lock().retain(|table, definitions| {
            let Some(rows) = view.tables.get(table) else { return false };
            let unsealed = rows.delta.first().map_or(rows.next_row_id, |oldest| oldest.first);
            definitions.iter().for_each(|held| held.runs.lock().retain(|run| run.end() > unsealed.0));
            true
        });
    }
}

/// Whether rows have the same layout under two table definitions. Versions cannot decide this: two transactions may both be creating the
/// next version.
fn same_columns(a: &TableDef, b: &TableDef) -> bool {
    let alike = |a: &ColumnDef, b: &ColumnDef| {
        a.id == b.id && a.ty == b.ty && a.name == b.name && (a.nullable, a.had_nulls) == (b.nullable, b.had_nulls) && a.missing == b.missing
    };
    a.columns.len() == b.columns.len() && a.columns.iter().zip(&b.columns).all(|(a, b)| alike(a, b))
}

/// A table's cached delta rows (committed, but in no segment yet) in ascending order of row id, all in the schema of one definition.
pub(crate) struct TableRuns {
    pub(crate) def: Arc<TableDef>,
    /// A cached pair of schemas: that of decoded rows known to have exactly the table definition's columns, and the definition's own. Rows
    /// with the first schema need no conversion.
    alike: OnceLock<[SchemaRef; 2]>,
    runs: Mutex<Vec<Run>>,
}

/// Consecutive delta rows (committed, but in no segment yet), decoded into one batch.
struct Run {
    first: u64,
    rows: Arc<MemoryRows>,
    /// The first row id and LSN of each commit's batch among some consecutive delta rows.
    starts: SmallVec<Start, 1>,
}

impl Run {
    fn new(deltas: &[DeltaMeta], rows: RecordBatch) -> Run {
        Run { first: deltas[0].first.0, rows: Arc::new(MemoryRows::new(rows)), starts: deltas.iter().map(start).collect() }
    }

    fn end(&self) -> u64 {
        self.first + self.rows.rows.num_rows() as u64
    }

    /// Returns the position among consecutive cached rows at which delta batch number `batch` begins.
    fn position(&self, batch: usize) -> u32 {
        (self.starts.get(batch).map_or_else(|| self.end(), |(first, _)| *first) - self.first) as u32
    }
}

/// Returns the cached group of consecutive rows that contains a delta batch, and the batch's number in that group.
fn holder<'a>(runs: &'a [Run], delta: &DeltaMeta) -> Option<(&'a Run, usize)> {
    let run = runs[..runs.partition_point(|run| run.first <= delta.first.0)].last()?;
    let number = if run.starts.first() == Some(&start(delta)) { 0 } else { run.starts.binary_search(&start(delta)).ok()? };
    Some((run, number))
}

impl TableRuns {
    /// Returns the cached rows that make up a table's delta, or else the batches that are not cached.
    pub(crate) fn cover(&self, deltas: &Delta) -> Result<Vec<VisibleRun>, Vec<DeltaMeta>> {
        let runs = self.runs.lock();
        let (mut found, mut missing) = (Vec::with_capacity(runs.len().min(16)), vec![]);
        let mut next = 0;
        while let Some(delta) = deltas.get(next) {
            let Some((run, from)) = holder(&runs, delta) else {
                missing.push(*delta);
                next += 1;
                continue;
            };
            let is_alike = |batch: &usize| deltas.get(next + batch).is_some_and(|delta| start(delta) == run.starts[from + batch]);
            let most = (run.starts.len() - from).min(deltas.len() - next);
            let taken = if most == 1 || is_alike(&(most - 1)) { most } else { (0..most).take_while(is_alike).count() };
            found.push(VisibleRun { run: run.rows.clone(), base: run.first, positions: run.position(from)..run.position(from + taken) });
            next += taken;
        }
        if missing.is_empty() { Ok(found) } else { Err(missing) }
    }

    /// Returns the batches of a table's delta that follow its last cached one, oldest first.
    pub(crate) fn uncached_tail(&self, deltas: &Delta) -> SmallVec<DeltaMeta, 4> {
        let runs = self.runs.lock();
        let newest_first = (0..deltas.len()).rev().filter_map(|at| deltas.get(at));
        let mut tail: SmallVec<DeltaMeta, 4> = newest_first.take_while(|delta| holder(&runs, delta).is_none()).copied().collect();
        tail.reverse();
        tail
    }

    /// Converts decoded rows to the schema of the table definition.
    pub(crate) fn widened(&self, rows: RecordBatch) -> Result<RecordBatch, ScanError> {
        if let Some([_, own]) = self.alike.get().filter(|[decoded, _]| Arc::ptr_eq(decoded, rows.schema_ref())) {
            return Ok(RecordBatch::try_new(own.clone(), rows.into_parts().1)?);
        }
        let widened = widen(&self.def, rows.clone())?;
        if rows.num_columns() == widened.num_columns()
            && rows.columns().iter().zip(widened.columns()).all(|(one, other)| Arc::ptr_eq(one, other))
        {
            self.alike.get_or_init(|| [rows.schema(), widened.schema()]);
        }
        Ok(widened)
    }

    /// Caches the rows of one or more consecutive delta batches. Cached rows that begin before `unsealed`, the first row id in no segment,
    /// are not concatenated with others.
    pub(crate) fn insert(&self, deltas: &[DeltaMeta], rows: RecordBatch, unsealed: RowId) -> Result<(), ArrowError> {
        let mut runs = self.runs.lock();
        if deltas.iter().any(|delta| has_other_rows(&runs, delta)) {
            runs.clear();
        }
        if deltas.iter().all(|delta| holder(&runs, delta).is_none()) {
            return add(&mut runs, Run::new(deltas, rows), unsealed);
        }
        // Another session has inserted some of them by now.
        let mut rest = deltas;
        while let Some(next) = rest.first() {
            let new = &rest[..rest.iter().take_while(|delta| holder(&runs, delta).is_none()).count()];
            rest = &rest[new.len().max(1)..];
            if !new.is_empty() {
                let rows = rows.slice((next.first.0 - deltas[0].first.0) as usize, new.iter().map(|delta| delta.rows as usize).sum());
                add(&mut runs, Run::new(new, rows), unsealed)?;
            }
        }
        Ok(())
    }

    fn has_backlog(&self) -> bool {
        is_backlog(&self.runs.lock())
    }

    fn bytes(&self) -> usize {
        self.runs.lock().iter().map(|run| quire_types::bytes_of_rows(&run.rows.rows)).sum()
    }
}

/// Whether cached rows of another commit have row ids of this batch. Such rows belong to a dropped table.
fn has_other_rows(runs: &[Run], delta: &DeltaMeta) -> bool {
    let last = runs[..runs.partition_point(|run| run.first < delta.first.0 + delta.rows)].last();
    last.is_some_and(|run| run.end() > delta.first.0 && run.starts.binary_search(&start(delta)).is_err())
}

/// Inserts consecutive delta rows into a table's cache, and concatenates them with the preceding rows when that is due.
fn add(runs: &mut Vec<Run>, run: Run, unsealed: RowId) -> Result<(), ArrowError> {
    let mut at = runs.partition_point(|other| other.first < run.first);
    runs.insert(at, run);
    loop {
        let pairs = runs[..=at].windows(2).rev().take_while(|pair| pair[0].end() == pair[1].first && pair[0].first >= unsealed.0);
        let neighbours = std::iter::once(&runs[at]).chain(pairs.map(|pair| &pair[0])).map(|run| &run.rows.rows);
        let joined = match MemoryRows::joined(neighbours.clone())? {
            None if runs[at].rows.rows.num_rows() >= SETTLED_RUN_ROWS_MIN && is_backlog(runs) => long_run(neighbours)?,
            joined => joined,
        };
        let Some((count, joined)) = joined else { return Ok(()) };
        at -= count - 1;
        let later: Vec<Start> = runs.drain(at + 1..at + count).flat_map(|run| run.starts).collect();
        runs[at].starts.extend(later);
        runs[at].rows = Arc::new(joined);
    }
}

fn is_backlog(runs: &[Run]) -> bool {
    runs.iter().map(|run| run.starts.len()).sum::<usize>() >= BACKLOG_BATCHES_MIN
}

/// Concatenates the newest of some consecutive runs if they make a long run, and returns their number with the result.
fn long_run<'a>(newest_first: impl Iterator<Item = &'a RecordBatch>) -> Result<Option<(usize, MemoryRows)>, ArrowError> {
    let mut taken: Vec<&RecordBatch> = vec![];
    let mut rows = 0;
    for batch in newest_first {
        let is_alike = taken.first().is_none_or(|newest| newest.schema_ref() == batch.schema_ref());
        if !is_alike || batch.num_rows() >= LONG_RUN_ROWS_MIN || rows + batch.num_rows() > ROW_GROUP_ROWS {
            break;
        }
        rows += batch.num_rows();
        taken.push(batch);
    }
    if rows < LONG_RUN_ROWS_MIN || taken.iter().copied().map(quire_types::bytes_of_rows).sum::<usize>() > LONG_RUN_BYTES_MAX {
        return Ok(None);
    }
    let joined = concat_batches(taken[0].schema_ref(), taken.iter().rev().copied())?;
    Ok(Some((taken.len(), MemoryRows::new(quire_types::compact(&joined)?))))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::AsArray;
    use arrow::datatypes::Int64Type;
    use proptest::prelude::*;
    use quire_types::{ColumnId, ConstraintDef, ConstraintKind, SchemaId, SqlType};

    use super::*;

    fn table() -> Arc<TableDef> {
        Arc::new(TableDef {
            id: TableId(1),
            schema: SchemaId(1),
            name: "t".into(),
            version: 1,
            columns: vec![ColumnDef { nullable: false, ..ColumnDef::new(ColumnId(1), "a", SqlType::Int8) }],
            next_column_id: ColumnId(2),
            earlier: Default::default(),
            constraints: vec![ConstraintDef::new("t_pkey", ConstraintKind::PrimaryKey(vec![ColumnId(1)]))],
            clustering: vec![ColumnId(1)],
            row_security: Default::default(),
            inheritance: Default::default(),
            replica_identity: Default::default(),
            foreign: None,
            arrow: Default::default(),
        })
    }

    /// Builds a delta batch whose rows have their row ids as values.
    fn batch(table: &TableDef, first: u64, rows: u64) -> (DeltaMeta, RecordBatch) {
        let meta = DeltaMeta { first: RowId(first), rows, bytes: 8, version: 1, lsn: Lsn(1) };
        let values = arrow::array::Int64Array::from_iter_values(first as i64..(first + rows) as i64);
        (meta, RecordBatch::try_new(table.arrow_schema(), vec![Arc::new(values)]).unwrap())
    }

    /// Returns the id and the value of each row.
    fn rows_of(runs: &[VisibleRun]) -> Vec<(u64, i64)> {
        runs.iter().flat_map(|run| (run.first().0..).zip(run.rows().column(0).as_primitive::<Int64Type>().values().to_vec())).collect()
    }

    proptest! {
        /// Whatever was inserted, moved to segments and asked for before, a snapshot gets exactly its delta rows from the cache.
        #[test]
        fn a_view_gets_its_rows(steps in prop::collection::vec((1u64..4, 0u64..12, 0usize..12, 0usize..4), 1..60)) {
            let table = table();
            let runs = DeltaRuns::default().of(&table);
            let (mut all, mut next) = (vec![], 1u64);
            for (rows, gap, sealed, unseen) in steps {
                let (meta, _) = batch(&table, next + u64::from(gap == 0), rows);
                next = meta.first.0 + meta.rows;
                all.push(meta);
                let seen: Vec<DeltaMeta> = all.iter().take(all.len().saturating_sub(unseen)).skip(sealed).copied().collect();
                for group in seen.chunk_by(|one, next| one.first.0 + one.rows == next.first.0) {
                    let (_, rows) = batch(&table, group[0].first.0, group.iter().map(|delta| delta.rows).sum());
                    runs.insert(group, rows, seen[0].first).unwrap();
                }
                let expected: Vec<_> = seen.iter().flat_map(|d| d.first.0..d.first.0 + d.rows).map(|id| (id, id as i64)).collect();
                prop_assert_eq!(rows_of(&runs.cover(&seen.into_iter().collect()).unwrap()), expected);
            }
        }
    }

    /// Caches so many one-row commits, 1,024 at a time, and returns their delta.
    fn insert_commits(runs: &TableRuns, commits: u64) -> Delta {
        let all: Vec<DeltaMeta> =
            (0..commits).map(|first| DeltaMeta { first: RowId(first), rows: 1, bytes: 8, version: 1, lsn: Lsn(1) }).collect();
        for some in all.chunks(1024) {
            runs.insert(some, batch(&runs.def, some[0].first.0, some.len() as u64).1, RowId(0)).unwrap();
        }
        all.into_iter().collect()
    }

    #[test]
    fn a_backlog_has_few_runs() {
        let runs = DeltaRuns::default().of(&table());
        let delta = insert_commits(&runs, 400_000);
        let found = runs.cover(&delta).unwrap();
        assert!(found.len() < 20 && found.iter().all(|run| run.positions.len() <= ROW_GROUP_ROWS), "{} runs", found.len());
        assert!(rows_of(&found).into_iter().eq((0..400_000_u64).zip(0_i64..)));
    }

    #[test]
    fn a_full_cache_keeps_only_backlogs() {
        let cache = DeltaRuns::default();
        let busy = table();
        let backlog = insert_commits(&cache.of(&busy), BACKLOG_BATCHES_MIN as u64);
        let other = Arc::new(TableDef { id: TableId(2), ..TableDef::clone(&busy) });
        let (meta, rows) = batch(&other, 0, 1 << 20);
        let large: Delta = (0..32_u64).map(|number| DeltaMeta { first: RowId(number << 21), ..meta }).collect();
        for delta in large.iter() {
            assert!(!cache.make_room(&[DeltaMeta { bytes: 8 << 20, ..*delta }]));
            cache.of(&other).insert(&[*delta], rows.clone(), RowId(0)).unwrap();
        }
        assert!(!cache.make_room(&[meta]) && cache.make_room(&[meta]), "the second batch finds the cache above its limit");
        assert!(cache.of(&busy).cover(&backlog).is_ok() && cache.of(&other).cover(&large).is_err());
    }

    #[test]
    fn the_uncached_tail_follows_the_last_cached_batch() {
        let table = table();
        let runs = DeltaRuns::default().of(&table);
        let all: Vec<DeltaMeta> = (1..=4).map(|first| batch(&table, first, 1).0).collect();
        let view: Delta = all.iter().copied().collect();
        assert_eq!(runs.uncached_tail(&view).as_slice(), all.as_slice());
        for cached in [1, 3] {
            runs.insert(&[all[cached]], batch(&table, all[cached].first.0, 1).1, RowId(0)).unwrap();
            assert_eq!(runs.uncached_tail(&view).as_slice(), &all[cached + 1..]);
        }
    }

    #[test]
    fn a_table_with_the_id_of_a_dropped_one_has_its_own_rows() {
        let table = table();
        for (first, rows) in [(1, 3), (1, 1), (2, 5)] {
            let runs = DeltaRuns::default().of(&table);
            let (dropped, its_rows) = batch(&table, 1, 3);
            runs.insert(&[dropped], its_rows, RowId(0)).unwrap();
            let delta = DeltaMeta { lsn: Lsn(9), ..batch(&table, first, rows).0 };
            let view: Delta = [delta].into_iter().collect();
            assert_eq!(runs.cover(&view).err(), Some(vec![delta]));
            runs.insert(&[delta], batch(&table, 100, rows).1, RowId(0)).unwrap();
            assert_eq!(rows_of(&runs.cover(&view).unwrap()), (first..first + rows).zip(100..).collect::<Vec<_>>());
        }
    }
}
