//! Delta rows in memory: what commits wrote one by one, put together.
//!
//! A table that applications write to has thousands of delta batches of a row or two. A scan of so many would spend its time on
//! batches, not on rows, and a key would have to be looked for in each. So decoded batches are joined to runs of consecutive rows
//! ([`MemoryRows`]). A snapshot may see only a part of a run: the first rows may be sealed, and the last ones newer.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use foldhash::HashMap;
use parking_lot::Mutex;
use quire_client::View;
use quire_scan::{MemoryRows, ScanError};
use quire_types::{ColumnDef, Delta, DeltaMeta, Lsn, RowId, TableDef, TableId};

use crate::page_reader::widen;

/// Decoded delta bytes kept. The sealer keeps deltas below this in steady state.
const BYTES_MAX: usize = 256 << 20;
/// Definitions of one table that rows are held for.
const DEFINITIONS_MAX: usize = 4;

/// A batch's first row id, and its commit. The id alone does not tell it: a table may have drawn the id of one that was dropped.
type Start = (u64, Lsn);

fn start(delta: &DeltaMeta) -> Start {
    (delta.first.0, delta.lsn)
}

/// What a snapshot sees of a run.
pub struct VisibleRun {
    pub run: Arc<MemoryRows>,
    /// The id of the run's first row, visible or not. The others follow without a gap.
    pub(crate) base: u64,
    pub positions: Range<u32>,
}

impl VisibleRun {
    /// The id of the first of [`VisibleRun::rows`].
    pub fn first(&self) -> RowId {
        RowId(self.base + u64::from(self.positions.start))
    }

    /// The rows, deleted ones included.
    pub fn rows(&self) -> RecordBatch {
        let all = &self.run.rows;
        if self.positions.len() == all.num_rows() { all.clone() } else { all.slice(self.positions.start as usize, self.positions.len()) }
    }
}

/// The runs of all tables.
#[derive(Default)]
pub(crate) struct DeltaRuns {
    /// By definition, the one used last in front: while a table is altered, old and new snapshots read it, and views read the columns
    /// that were there when they were made.
    tables: Mutex<HashMap<TableId, Vec<Arc<TableRuns>>>>,
    /// What the runs took when they were last measured, and the encoded bytes of the batches that came since.
    bytes: AtomicUsize,
}

impl DeltaRuns {
    /// The runs in the schema of a definition.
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

    /// Counts batches that are about to be inserted. True if all runs were freed to make room.
    pub(crate) fn make_room(&self, deltas: &[DeltaMeta]) -> bool {
        let bytes: usize = deltas.iter().map(|delta| delta.bytes as usize).sum();
        if self.bytes.fetch_add(bytes, Ordering::Relaxed) <= BYTES_MAX {
            return false;
        }
        let mut tables = self.tables.lock();
        let held: usize = tables.values().flatten().map(|runs| runs.bytes()).sum();
        // The margin keeps a node that is nearly full from measuring again after each commit.
        let is_full = held > BYTES_MAX - BYTES_MAX / 8;
        if is_full {
            tables.clear();
        }
        self.bytes.store(if is_full { bytes } else { held + bytes }, Ordering::Relaxed);
        is_full
    }

    /// Frees the runs that are sealed in this snapshot, and those of tables that it does not have.
    pub(crate) fn forget_sealed(&self, view: &View) {
        self.tables.lock().retain(|table, definitions| {
            let Some(rows) = view.tables.get(table) else { return false };
            let unsealed = rows.delta.first().map_or(rows.next_row_id, |oldest| oldest.first);
            definitions.iter().for_each(|held| held.runs.lock().retain(|run| run.end() > unsealed.0));
            true
        });
    }
}

/// Whether rows look alike under two definitions. Versions do not tell: two transactions may both be making the next one.
fn same_columns(a: &TableDef, b: &TableDef) -> bool {
    let alike = |a: &ColumnDef, b: &ColumnDef| {
        a.id == b.id && a.ty == b.ty && a.name == b.name && (a.nullable, a.had_nulls) == (b.nullable, b.had_nulls) && a.missing == b.missing
    };
    a.columns.len() == b.columns.len() && a.columns.iter().zip(&b.columns).all(|(a, b)| alike(a, b))
}

/// Ascending by row id, all in the schema of one definition of the table.
pub(crate) struct TableRuns {
    pub(crate) def: Arc<TableDef>,
    /// A schema of the decoder that has just the definition's columns, and the definition's own.
    alike: OnceLock<[SchemaRef; 2]>,
    runs: Mutex<Vec<Run>>,
}

/// Consecutive delta rows.
struct Run {
    first: u64,
    rows: Arc<MemoryRows>,
    /// Of each delta batch in it.
    starts: Vec<Start>,
}

impl Run {
    fn end(&self) -> u64 {
        self.first + self.rows.rows.num_rows() as u64
    }

    /// The position at which its batch with this number begins.
    fn position(&self, batch: usize) -> u32 {
        (self.starts.get(batch).map_or_else(|| self.end(), |(first, _)| *first) - self.first) as u32
    }
}

/// The run that has a batch, and the batch's number in it.
fn holder<'a>(runs: &'a [Run], delta: &DeltaMeta) -> Option<(&'a Run, usize)> {
    let run = runs[..runs.partition_point(|run| run.first <= delta.first.0)].last()?;
    let number = if run.starts.first() == Some(&start(delta)) { 0 } else { run.starts.binary_search(&start(delta)).ok()? };
    Some((run, number))
}

impl TableRuns {
    /// The runs that make up a delta, or else the batches that are not here.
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

    /// Decoded rows in the definition's schema.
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

    /// Keeps the rows of consecutive batches. Runs that begin before `unsealed` are joined with no others.
    pub(crate) fn insert(&self, deltas: &[DeltaMeta], rows: &RecordBatch, unsealed: RowId) -> Result<(), ArrowError> {
        let mut runs = self.runs.lock();
        if deltas.iter().any(|delta| has_other_rows(&runs, delta)) {
            runs.clear();
        }
        // Another session may have inserted some of them by now.
        let mut rest = deltas;
        while let Some(next) = rest.first() {
            let new = &rest[..rest.iter().take_while(|delta| holder(&runs, delta).is_none()).count()];
            rest = &rest[new.len().max(1)..];
            let rows = match new.len() {
                0 => continue,
                all if all == deltas.len() => rows.clone(),
                _ => rows.slice((next.first.0 - deltas[0].first.0) as usize, new.iter().map(|delta| delta.rows as usize).sum()),
            };
            let run = Run { first: next.first.0, rows: Arc::new(MemoryRows::new(rows)), starts: new.iter().map(start).collect() };
            add(&mut runs, run, unsealed)?;
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.runs.lock().iter().map(|run| quire_types::bytes_of_rows(&run.rows.rows)).sum()
    }
}

/// Whether rows of another commit have ids of this batch: they are those of a table that is gone.
fn has_other_rows(runs: &[Run], delta: &DeltaMeta) -> bool {
    let last = runs[..runs.partition_point(|run| run.first < delta.first.0 + delta.rows)].last();
    last.is_some_and(|run| run.end() > delta.first.0 && run.starts.binary_search(&start(delta)).is_err())
}

/// Adds a run, and joins it with those before it when that is due.
fn add(runs: &mut Vec<Run>, run: Run, unsealed: RowId) -> Result<(), ArrowError> {
    let mut at = runs.partition_point(|other| other.first < run.first);
    runs.insert(at, run);
    loop {
        let pairs = runs[..=at].windows(2).rev().take_while(|pair| pair[0].end() == pair[1].first && pair[0].first >= unsealed.0);
        let neighbours = std::iter::once(&runs[at]).chain(pairs.map(|pair| &pair[0]));
        let Some((count, joined)) = MemoryRows::joined(neighbours.map(|run| &run.rows.rows))? else { return Ok(()) };
        at -= count - 1;
        let later: Vec<Start> = runs.drain(at + 1..at + count).flat_map(|run| run.starts).collect();
        runs[at].starts.extend(later);
        runs[at].rows = Arc::new(joined);
    }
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
            arrow: Default::default(),
        })
    }

    /// A batch whose rows have their ids as values.
    fn batch(table: &TableDef, first: u64, rows: u64) -> (DeltaMeta, RecordBatch) {
        let meta = DeltaMeta { first: RowId(first), rows, bytes: 8, version: 1, lsn: Lsn(1) };
        let values = arrow::array::Int64Array::from_iter_values(first as i64..(first + rows) as i64);
        (meta, RecordBatch::try_new(table.arrow_schema(), vec![Arc::new(values)]).unwrap())
    }

    /// The id and the value of each row.
    fn rows_of(runs: &[VisibleRun]) -> Vec<(u64, i64)> {
        runs.iter().flat_map(|run| (run.first().0..).zip(run.rows().column(0).as_primitive::<Int64Type>().values().to_vec())).collect()
    }

    proptest! {
        /// Whatever was inserted, sealed and asked for before, a view gets exactly its rows.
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
                    runs.insert(group, &rows, seen[0].first).unwrap();
                }
                let expected: Vec<_> = seen.iter().flat_map(|d| d.first.0..d.first.0 + d.rows).map(|id| (id, id as i64)).collect();
                prop_assert_eq!(rows_of(&runs.cover(&seen.into_iter().collect()).unwrap()), expected);
            }
        }
    }

    #[test]
    fn a_table_with_the_id_of_a_dropped_one_has_its_own_rows() {
        let table = table();
        for (first, rows) in [(1, 3), (1, 1), (2, 5)] {
            let runs = DeltaRuns::default().of(&table);
            let (dropped, its_rows) = batch(&table, 1, 3);
            runs.insert(&[dropped], &its_rows, RowId(0)).unwrap();
            let delta = DeltaMeta { lsn: Lsn(9), ..batch(&table, first, rows).0 };
            let view: Delta = [delta].into_iter().collect();
            assert_eq!(runs.cover(&view).err(), Some(vec![delta]));
            runs.insert(&[delta], &batch(&table, 100, rows).1, RowId(0)).unwrap();
            assert_eq!(rows_of(&runs.cover(&view).unwrap()), (first..first + rows).zip(100..).collect::<Vec<_>>());
        }
    }
}
