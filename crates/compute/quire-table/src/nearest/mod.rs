//! Reads a table's rows in the order of their estimated distance from a vector.
//!
//! A search has two levels. It first steps through *candidates*, of which it reads only the columns that filters need. The caller chooses
//! those that pass, and then steps through the chosen rows, whose other columns are fetched together. As with a
//! [`Cursor`](crate::cursor::Cursor), a step never waits.

mod scores;

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_error::SqlError;
use quire_nearest::{Ranking, Target};
use quire_scan::{OWN_BATCH_ROWS, ScanCounters};
use quire_segment::CodeRun;
use quire_types::{SegmentMeta, VectorKind};
use quire_values::RowValue;

use crate::access::OpenTable;
use crate::cursor::{CursorCounts, Step};
use crate::row_reader::{RowReader, Window};

/// The most rows whose values are requested together.
const CHOSEN_ROWS_MAX: usize = 1024;
const _: () = assert!(CHOSEN_ROWS_MAX <= quire_client::PICKED_ROWS_MAX, "one request has the chosen rows");
/// The least number of rows that are first chosen. Each later round has twice as many, because joins and filters have discarded rows.
const FIRST_CHOSEN: usize = 32;
/// The number of candidates that are first taken from the ranking. Each later chunk is twice as large.
const FIRST_CANDIDATES: usize = 128;

/// Consecutive rows of the table. All rows are numbered through the parts.
struct Part {
    first: u32,
    /// Whether any of the rows may be deleted. Otherwise a candidate's id is not read.
    has_deleted: bool,
    rows: PartRows,
}

enum PartRows {
    /// Rows in memory, with the id of the first.
    Batch(RecordBatch, u64),
    /// A row group, with its first position in the segment, and the values that were read last: the row ids, and each column by its
    /// position in the table.
    Group { segment: Arc<SegmentMeta>, start: u32, ids: Option<Window>, columns: Vec<Option<Window>> },
}

/// The rows that one level of a search has yet to step through, by their numbers.
struct Level {
    /// The table positions of the columns that are read.
    columns: Arc<[usize]>,
    rows: VecDeque<u32>,
}

pub struct NearestRows {
    table: Arc<OpenTable>,
    run: CodeRun,
    parts: Vec<Part>,
    reader: RowReader,
    ranking: Ranking,
    chunk_rows: usize,
    round_rows: usize,
    candidates: Level,
    chosen: Level,
    /// The number of the row that the last step has found, and its id if that was read.
    current: (u32, Option<u64>),
    values: Vec<RowValue>,
}

impl NearestRows {
    /// Creates a search that reads the columns at the positions `tested` of each candidate, and those at `read` of each chosen row.
    pub fn new(table: Arc<OpenTable>, run: CodeRun, tested: Arc<[usize]>, read: Arc<[usize]>) -> Result<NearestRows, SqlError> {
        let (mut parts, mut total) = (vec![], 0_u64);
        let has_deleted = |segment: &SegmentMeta| {
            let mut deleted = std::iter::once(&table.committed.view.deleted).chain(table.own.iter().map(|own| &own.deleted));
            deleted.any(|rows| rows.count_in(segment.row_id_min..=segment.row_id_max) > 0)
        };
        let mut add = |rows: PartRows, count: u64| {
            let has_deleted = if let PartRows::Group { segment, .. } = &rows { has_deleted(segment) } else { true };
            parts.push(Part { first: total as u32, has_deleted, rows });
            total += count;
        };
        for segment in scores::segments(&table) {
            let mut start = 0;
            for group in segment.row_groups.iter().filter(|group| group.rows > 0) {
                let columns = vec![None; table.def().columns.len()];
                add(PartRows::Group { segment: segment.clone(), start, ids: None, columns }, group.rows.into());
                start += group.rows;
            }
        }
        for run in &table.committed.delta {
            add(PartRows::Batch(run.rows(), run.first().0), run.positions.len() as u64);
        }
        if let Some(own) = &table.own {
            let mut id = OWN_BATCH_ROWS + own.used_up;
            for batch in own.batches.as_slice() {
                add(PartRows::Batch(batch.rows.clone(), id), batch.rows.num_rows() as u64);
                id += batch.rows.num_rows() as u64;
            }
        }
        if total > u64::from(u32::MAX) {
            return Err(SqlError::new(quire_error::sqlstate::PROGRAM_LIMIT_EXCEEDED, "the table has too many rows for a vector index"));
        }
        let level = |columns| Level { columns, rows: VecDeque::new() };
        Ok(NearestRows {
            reader: RowReader::new(table.source.clone(), total),
            table,
            run,
            parts,
            ranking: Ranking::default(),
            chunk_rows: FIRST_CANDIDATES,
            round_rows: FIRST_CHOSEN,
            candidates: level(tested),
            chosen: level(read),
            current: (0, None),
            values: vec![],
        })
    }

    /// Begins a search for the rows nearest to a stored vector of a dense kind. Without a vector, rows come in any order.
    pub async fn seek(&mut self, kind: VectorKind, vector: Option<&[u8]>) -> Result<(), SqlError> {
        let (target, fetched) = (Target::new(self.run.index.metric, kind, vector.unwrap_or_default()), ScanCounters::default());
        let batches = self.parts.iter().filter_map(|part| if let PartRows::Batch(rows, _) = &part.rows { Some(rows) } else { None });
        let batches: Vec<&RecordBatch> = batches.collect();
        self.ranking = Ranking::new(scores::of_all_rows(&self.table, &self.run, &batches, Arc::new(target), &fetched).await?);
        (self.chunk_rows, self.round_rows, self.reader.misses) = (FIRST_CANDIDATES, FIRST_CHOSEN, None);
        self.candidates.rows.clear();
        self.chosen.rows.clear();
        self.reader.counts.seeks += 1;
        self.reader.counts.add_fetched(&fetched);
        Ok(())
    }

    /// Advances to the next live candidate.
    pub fn step_candidate(&mut self) -> Result<Step, SqlError> {
        loop {
            let step = self.step(false)?;
            if step != Step::End {
                self.reader.counts.rows += u64::from(step == Step::Row);
                return Ok(step);
            }
            self.candidates.rows.extend(self.ranking.by_ref().take(self.chunk_rows));
            if self.candidates.rows.is_empty() {
                return Ok(Step::End);
            }
            (self.chunk_rows, self.reader.misses) = (CHOSEN_ROWS_MAX.min(2 * self.chunk_rows), None);
        }
    }

    /// Chooses the current candidate. Returns whether the round is full, for a caller that still needs `wanted` rows.
    pub fn choose(&mut self, wanted: usize) -> bool {
        self.chosen.rows.push_back(self.current.0);
        let is_full = self.chosen.rows.len() >= wanted.clamp(self.round_rows, CHOSEN_ROWS_MAX);
        if is_full {
            self.round_rows = CHOSEN_ROWS_MAX.min(2 * self.chosen.rows.len());
        }
        is_full
    }

    /// Advances to the next chosen row. After [`Step::End`] more candidates can be chosen.
    pub fn step_chosen(&mut self) -> Result<Step, SqlError> {
        self.step(true)
    }

    fn step(&mut self, is_chosen: bool) -> Result<Step, SqlError> {
        let NearestRows { table, parts, reader, candidates, chosen, current, values, .. } = self;
        let level = if is_chosen { chosen } else { candidates };
        while let Some(&row) = level.rows.front() {
            let Some(id) = read(table, reader, part_of(parts, row), (&level.columns, is_chosen), values)? else {
                // The later rows record what they lack too, so that one request fetches all of it.
                for later in level.rows.iter().skip(1) {
                    read(table, reader, part_of(parts, *later), (&level.columns, is_chosen), values)?;
                }
                return Ok(Step::Load);
            };
            level.rows.pop_front();
            if id.is_none_or(|id| !table.is_dead(id) && !table.is_deleted_by_transaction(id)) {
                *current = (row, id);
                return Ok(Step::Row);
            }
        }
        Ok(Step::End)
    }

    /// Fetches the data that the last step did not find in memory.
    pub async fn load(&mut self) -> Result<(), SqlError> {
        let fetched = ScanCounters::default();
        self.reader.fetch(&self.table.committed.all_rows, &[], &fetched).await?;
        self.reader.counts.add_fetched(&fetched);
        Ok(())
    }

    /// Returns the row id of the current chosen row.
    pub fn id(&self) -> u64 {
        self.current.1.expect("the id of a chosen row is read")
    }

    /// Takes the values of the current row, in the order of the columns that its level reads.
    #[inline]
    pub fn values(&mut self) -> impl Iterator<Item = RowValue> {
        self.values.iter_mut().map(std::mem::take)
    }

    pub fn counts(&self) -> CursorCounts {
        self.reader.counts
    }

    /// Adds the search's counts to the usage statistics of the table and of the index with this name.
    pub fn note_usage(&self, index: &str) {
        self.table.source.usage.sought(self.table.def().id, Some(index), &self.reader.counts);
    }
}

/// Returns the part that has a row, and the row's offset in it.
#[inline]
fn part_of(parts: &mut [Part], row: u32) -> (&mut Part, u32) {
    let part = &mut parts[parts.partition_point(|part| part.first <= row) - 1];
    let offset = row - part.first;
    (part, offset)
}

/// Reads a row's values in the columns at `positions`. Returns `None` if data must be fetched first, and otherwise the row's id, if that is
/// wanted or the row may be deleted.
#[inline]
fn read(
    table: &OpenTable,
    reader: &mut RowReader,
    (part, offset): (&mut Part, u32),
    (positions, wants_id): (&[usize], bool),
    values: &mut Vec<RowValue>,
) -> Result<Option<Option<u64>>, SqlError> {
    let defined = &table.def().columns;
    values.clear();
    match &mut part.rows {
        PartRows::Batch(batch, first) => {
            values.extend(positions.iter().map(|at| RowValue::from_array(batch.column(*at), offset as usize, defined[*at].ty)));
            Ok(Some(Some(*first + u64::from(offset))))
        }
        PartRows::Group { segment, start, ids, columns } => {
            let position = *start + offset;
            let id = if wants_id || part.has_deleted { reader.row_id(ids, segment, position).map(Some) } else { Some(None) };
            for at in positions {
                reader.reach(&mut columns[*at], segment, &defined[*at], position)?;
                if let Some((page, row)) = columns[*at].as_ref().map(|window| window.cell(position)) {
                    values.push(RowValue::from_array(page, row, defined[*at].ty));
                }
            }
            Ok(id.filter(|_| values.len() == positions.len()))
        }
    }
}
