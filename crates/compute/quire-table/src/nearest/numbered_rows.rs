//! Numbers the rows of all tables of a search, and reads their values by these numbers.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::FutureExt;
use futures::future::{BoxFuture, try_join_all};
use quire_error::{SqlError, sqlstate};
use quire_nearest::Ranked;
use quire_scan::{OWN_BATCH_ROWS, ScanCounters};
use quire_segment::CodeRun;
use quire_types::SegmentMeta;
use quire_values::RowValue;

use super::{SearchedIndex, SearchedTable};
use crate::cursor::Step;
use crate::row_reader::{RowReader, Window};

/// The columns that are read of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Columns {
    Tested,
    Vector,
    Read,
}

/// Some rows, with the number of the first.
pub(super) struct Numbered<T> {
    pub(super) first_row: u32,
    pub(super) rows: T,
}

pub(super) struct NumberedTable {
    pub(super) searched: SearchedTable,
    /// The committed segments, and then the transaction's own.
    pub(super) segments: Vec<Numbered<Arc<SegmentMeta>>>,
    /// The committed delta, and then the transaction's own batches.
    pub(super) batches: Vec<Numbered<RecordBatch>>,
    /// The position of the indexed vectors among the table's columns.
    pub(super) vector: Option<usize>,
    pub(super) reader: RowReader,
    pub(super) fetched: ScanCounters,
}

impl NumberedTable {
    pub(super) fn codes(&self) -> &CodeRun {
        let SearchedIndex::Vectors(run) = &self.searched.index else { unreachable!("a search for a vector has indexes of vectors") };
        run
    }
}

/// Consecutive rows of one table.
struct Part {
    first_row: u32,
    /// The table's place among the added tables.
    table: usize,
    rows: PartRows,
}

enum PartRows {
    /// One of the table's batches, with the id of its first row.
    Batch {
        place: usize,
        first_id: u64,
    },
    Group(RowGroup),
}

struct RowGroup {
    /// The place of the segment among the table's.
    segment: usize,
    /// The position of the first row in the segment.
    start: u32,
    /// Whether any of the rows may be deleted. Otherwise a candidate's id is not read.
    has_deleted: bool,
    /// The row ids that were read last.
    ids: Option<Window>,
    /// The values that were read last, by the column's position in the table.
    columns: Vec<Option<Window>>,
}

#[derive(Default)]
pub(super) struct NumberedRows {
    pub(super) tables: Vec<NumberedTable>,
    parts: Vec<Part>,
    count: u32,
    /// The values of the row that was read last.
    pub(super) values: Vec<RowValue>,
    /// The place of that row's table, and its id if that was read.
    table: usize,
    id: Option<u64>,
}

impl NumberedRows {
    /// Returns the place of the table that the caller knows by this number.
    pub(super) fn place_of(&self, number: usize) -> Option<usize> {
        self.tables.iter().position(|table| table.searched.number == number)
    }

    pub(super) fn add(&mut self, searched: SearchedTable) -> Result<(), SqlError> {
        let table = searched.table.clone();
        let start = self.count;
        let mut segments = vec![];
        for segment in table.committed.view.segments.iter().chain(table.own.iter().flat_map(|own| &own.segments)) {
            let mut deleted = std::iter::once(&table.committed.view.deleted).chain(table.own.iter().map(|own| &own.deleted));
            let has_deleted = deleted.any(|rows| rows.count_in(segment.row_id_min..=segment.row_id_max) > 0);
            let first_row = self.count;
            for group in segment.row_groups.iter().filter(|group| group.rows > 0) {
                let rows = RowGroup { segment: segments.len(), start: self.count - first_row, has_deleted, ids: None, columns: vec![] };
                self.add_part(PartRows::Group(rows), group.rows as usize)?;
            }
            segments.push(Numbered { first_row, rows: segment.clone() });
        }
        let mut in_memory: Vec<(RecordBatch, u64)> = table.committed.delta.iter().map(|run| (run.rows(), run.first().0)).collect();
        if let Some(own) = &table.own {
            let mut id = OWN_BATCH_ROWS + own.used_up;
            for batch in own.batches.as_slice() {
                in_memory.push((batch.rows.clone(), id));
                id += batch.rows.num_rows() as u64;
            }
        }
        let mut batches = vec![];
        for (rows, first_id) in in_memory {
            let first_row = self.count;
            self.add_part(PartRows::Batch { place: batches.len(), first_id }, rows.num_rows())?;
            batches.push(Numbered { first_row, rows });
        }
        let vector = match &searched.index {
            SearchedIndex::Vectors(run) => table.def().columns.iter().position(|column| column.id == run.index.column),
            SearchedIndex::Words(_) => None,
        };
        let reader = RowReader::new(table.source.clone(), u64::from(self.count - start));
        self.tables.push(NumberedTable { searched, segments, batches, vector, reader, fetched: ScanCounters::default() });
        Ok(())
    }

    /// Numbers the next rows of the table that is being added.
    fn add_part(&mut self, rows: PartRows, count: usize) -> Result<(), SqlError> {
        self.parts.push(Part { first_row: self.count, table: self.tables.len(), rows });
        let end = u32::try_from(count).ok().and_then(|count| self.count.checked_add(count));
        self.count =
            end.ok_or_else(|| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the table has too many rows for a ranked search"))?;
        Ok(())
    }

    /// Reads a row into [`NumberedRows::values`]. Returns `None` if data must be fetched first. Otherwise returns whether the row is live,
    /// which is found out only with the tested columns.
    #[inline]
    pub(super) fn read(&mut self, row: u32, columns: Columns) -> Result<Option<bool>, SqlError> {
        let place = self.parts.partition_point(|part| part.first_row <= row) - 1;
        let part = &mut self.parts[place];
        let offset = row - part.first_row;
        let NumberedTable { searched, segments, batches, vector, reader, .. } = &mut self.tables[part.table];
        let positions: &[usize] = match columns {
            Columns::Tested => &searched.tested,
            Columns::Vector => vector.as_slice(),
            Columns::Read => &searched.read,
        };
        let defined = &searched.table.def().columns;
        self.values.clear();
        self.table = part.table;
        match &mut part.rows {
            PartRows::Batch { place, first_id } => {
                let batch = &batches[*place].rows;
                self.values.extend(positions.iter().map(|at| RowValue::from_array(batch.column(*at), offset as usize, defined[*at].ty)));
                self.id = Some(*first_id + u64::from(offset));
            }
            PartRows::Group(group) => {
                let segment = &segments[group.segment].rows;
                let position = group.start + offset;
                let wants_id = columns == Columns::Read || columns == Columns::Tested && group.has_deleted;
                self.id = if wants_id { reader.row_id(&mut group.ids, segment, position) } else { None };
                group.columns.resize(defined.len(), None);
                for at in positions {
                    reader.reach(&mut group.columns[*at], segment, &defined[*at], position)?;
                    if let Some((page, row)) = group.columns[*at].as_ref().map(|window| window.cell(position)) {
                        self.values.push(RowValue::from_array(page, row, defined[*at].ty));
                    }
                }
                if self.values.len() < positions.len() || wants_id && self.id.is_none() {
                    return Ok(None);
                }
            }
        }
        let is_deleted = |id: u64| searched.table.is_dead(id) || searched.table.is_deleted_by_transaction(id);
        Ok(Some(columns != Columns::Tested || !self.id.is_some_and(is_deleted)))
    }

    /// Records what some rows lack, so that one request fetches all of it.
    pub(super) fn want(&mut self, rows: &mut dyn Iterator<Item = Ranked>, columns: Columns) -> Result<Step, SqlError> {
        for row in rows {
            self.read(row.number, columns)?;
        }
        Ok(Step::Load)
    }

    /// Fetches all that reads have lacked.
    pub(super) async fn fetch(&mut self) -> Result<(), SqlError> {
        let mut fetches: Vec<BoxFuture<'_, Result<(), SqlError>>> = vec![];
        for NumberedTable { searched, reader, fetched, .. } in &mut self.tables {
            if reader.misses.is_some() {
                fetches.push(reader.fetch(&searched.table.committed.all_rows, &[], fetched).boxed());
            }
        }
        try_join_all(fetches).await.map(drop)
    }

    /// Releases the values that were fetched for earlier rows.
    pub(super) fn forget_fetched(&mut self) {
        self.tables.iter_mut().for_each(|table| table.reader.misses = None);
    }

    /// Counts the row that was read last as scanned.
    pub(super) fn count_row(&mut self) {
        self.tables[self.table].reader.counts.rows += 1;
    }

    /// Returns the caller's number of the table of the result that was read last, and the result's row id.
    pub(super) fn origin(&self) -> (usize, u64) {
        (self.tables[self.table].searched.number, self.id.expect("the id of a result is read"))
    }
}
