//! Finds which of some unique keys a table already contains. Few keys are looked up one by one. Many are narrowed by bounds
//! and Bloom filters, and the row groups that may still have many of them are scanned.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp;
use arrow::record_batch::RecordBatch;
use arrow::row::{Row, Rows};
use foldhash::HashMap;
use futures::{StreamExt, TryStreamExt};
use quire_error::SqlError;
use quire_operators::errors::scan_error;
use quire_scan::{ColumnSource, OwnRows, datum_scalar, undeleted_rows};
use quire_segment::{Bounds, unpack};
use quire_types::{Datum, Lsn, RowId, SegmentMeta, TableDef, TableView};

use crate::access::OpenTable;
use crate::cursor::Cursor;
use crate::indexes::filtered_keys::FilteredKeys;
use crate::indexes::spans::{Index, first_row};
use crate::indexes::unique_key::{UniqueKey, arrow_error};
use crate::page_reader::PageColumns;

/// Up to this many keys are looked up one by one, however small the table or the row group is.
const SEARCHED_MAX: usize = 64;
/// Looking up one key in a segment takes as long as scanning this many of its keys.
const ROWS_PER_SEARCH: u64 = 64;
/// The number of segments whose Bloom filters are fetched and probed concurrently.
const SEGMENTS_AT_ONCE: usize = 4;
/// The number of keys that are compared with a row group's bounds at a time. Random keys exceed [`SEARCHED_MAX`] in the first round.
const COMPARED_AT_ONCE: usize = 4096;

/// A table's rows as a transaction sees them, for looking up keys.
pub struct KeyRows {
    pub table: Arc<TableDef>,
    pub committed: Arc<TableView>,
    pub own: OwnRows,
    /// The LSN of the snapshot at which the table's committed rows are read.
    pub lsn: Lsn,
}

impl UniqueKey {
    /// Returns the id of a committed row whose unique key equals the first row of `value`.
    pub async fn row_with(
        &self,
        table: &Arc<TableDef>,
        value: &RecordBatch,
        (committed, lsn): (&TableView, Lsn),
        source: &PageColumns,
    ) -> Result<Option<RowId>, SqlError> {
        let access = source.access(table);
        let open = access.open_rows(Arc::new(committed.clone()), lsn, None).await?;
        let mut cursor = Cursor::new(open, Some(access.path_of_key(self)?), Arc::default());
        cursor.seek_key(value, 0)?;
        cursor.want_one();
        Ok(cursor.next().await?.then(|| RowId(cursor.id())))
    }

    /// Returns, for each of some distinct keys, whether one of the table's rows has it.
    pub async fn present(&self, keys: &RecordBatch, rows: &KeyRows, source: &PageColumns) -> Result<Vec<bool>, SqlError> {
        Ok(self.counted(keys, rows, source, 1).await?.into_iter().map(|count| count > 0).collect())
    }

    /// Returns the position of the first key that one of the table's rows has.
    pub async fn first_present(&self, keys: &RecordBatch, rows: &KeyRows, source: &PageColumns) -> Result<Option<usize>, SqlError> {
        Ok(self.counted(keys, rows, source, 1).await?.into_iter().position(|count| count > 0))
    }

    /// Counts the table's rows that have each of some distinct keys. Counting stops at `enough`.
    pub async fn counted(&self, keys: &RecordBatch, rows: &KeyRows, source: &PageColumns, enough: usize) -> Result<Vec<usize>, SqlError> {
        let access = source.access(&rows.table);
        let table = access.open_rows(rows.committed.clone(), rows.lsn, Some(&rows.own)).await?;
        let segments = || table.committed.view.segments.iter().chain(&rows.own.segments);
        let stored =
            segments().map(|segment| segment.rows).sum::<u64>() + table.committed.view.delta_rows() + rows.own.batches.rows() as u64;
        let searches = (keys.num_rows() * segments().count().max(1)) as u64;
        let (mut counts, path) = (vec![0; keys.num_rows()], access.path_of_key(self)?);
        let searched = match keys.num_rows() <= SEARCHED_MAX || searches * ROWS_PER_SEARCH <= stored {
            true => (0..keys.num_rows()).collect(),
            false => Box::pin(self.count_many(keys, (&table, &rows.own, &path.index), &mut counts, enough)).await?,
        };
        let mut cursor = Cursor::new(table.clone(), Some(path), Arc::default());
        for key in searched {
            quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
            cursor.seek_key(keys, key)?;
            if enough == 1 {
                cursor.want_one();
            }
            counts[key] = 0;
            while counts[key] < enough && cursor.next().await? {
                counts[key] += 1;
            }
        }
        Ok(counts)
    }

    /// Counts keys by scanning the in-memory batches and the row groups that may contain many of them. Returns the keys that still need a
    /// lookup because other row groups may contain them.
    async fn count_many(
        &self,
        keys: &RecordBatch,
        (table, own, index): (&OpenTable, &OwnRows, &Index),
        counts: &mut [usize],
        enough: usize,
    ) -> Result<Vec<usize>, SqlError> {
        let (def, committed) = (table.def(), &table.committed);
        let bounds = if self.is_hashed() { (None, None) } else { quire_segment::bounds(keys.column(0), def.columns[self.positions[0]].ty) };
        let (mut searched, mut row_groups, filtered) = (vec![], vec![], FilteredKeys::new(self, keys, index, &table.source));
        let segments = own.segments.iter().chain(committed.view.segments.iter());
        let narrowed: Vec<_> = segments.map(|segment| self.narrowed(def, (keys, &bounds), segment, &filtered)).collect();
        let mut narrowed = futures::stream::iter(narrowed).buffered(SEGMENTS_AT_ONCE);
        while let Some(Narrowed { segment, few, scanned }) = narrowed.try_next().await? {
            searched.extend(few);
            row_groups.extend(scanned.into_iter().map(|row_group| (segment, row_group)));
        }
        searched.sort_unstable();
        searched.dedup();
        if row_groups.is_empty() && committed.delta.is_empty() && own.batches.is_empty() {
            return Ok(searched);
        }
        let wanted = self.rows(keys)?;
        let mut tally = Tally::new(keys, &wanted, counts, enough);
        let mut deleted = committed.view.deleted.clone();
        deleted.add(&own.deleted);
        let batches = own.numbered_batches().map(|(first, rows)| (first, rows.clone()));
        for (first, rows) in batches.chain(committed.delta.iter().map(|run| (run.first(), run.rows()))) {
            tally.add(&self.rows(&self.project(&rows)?)?, deleted.absent(first, rows.num_rows()).as_ref());
        }
        for (segment, row_group) in row_groups {
            if tally.open.is_empty() {
                break;
            }
            quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
            let (first, rows) = (first_row(segment, row_group).into(), 0..segment.row_groups[row_group].rows as usize);
            let live = undeleted_rows(segment, row_group, first, &rows, &deleted, table.source.as_ref()).await.map_err(scan_error)?;
            let columns = self.stored(def, segment, row_group, &table.source).await?;
            tally.add(&self.convert(&columns)?, live.as_ref());
        }
        Ok(searched)
    }

    /// Narrows the keys that a segment may have, by its bounds and then by its Bloom filter.
    async fn narrowed<'a>(
        &self,
        table: &TableDef,
        keys: (&RecordBatch, &Bounds),
        segment: &'a Arc<SegmentMeta>,
        filtered: &FilteredKeys<'_>,
    ) -> Result<Narrowed<'a>, SqlError> {
        quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
        let (mut few, mut scanned) = (vec![], vec![]);
        for row_group in 0..segment.row_groups.len() {
            match self.few_within_bounds(table, keys, segment, row_group)? {
                Some(within) => few.extend(within),
                None => scanned.push(row_group),
            }
        }
        if !scanned.is_empty()
            && let Some(few) = Box::pin(filtered.few_in(segment)).await?
        {
            return Ok(Narrowed { segment, few, scanned: vec![] });
        }
        Ok(Narrowed { segment, few, scanned })
    }

    /// Reads the unique key's columns for all rows of a row group.
    async fn stored(
        &self,
        table: &TableDef,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        source: &PageColumns,
    ) -> Result<Vec<ArrayRef>, SqlError> {
        let columns: Vec<_> = self.positions.iter().map(|&position| &table.columns[position]).collect();
        let pages: Vec<_> = columns.iter().map(|column| source.column(segment, row_group, column)).collect();
        let pages = futures::future::try_join_all(pages).await.map_err(scan_error)?;
        let values = pages.iter().zip(columns).map(|((page, _, _), column)| unpack(page, &column.ty.arrow()));
        let values = values.collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
        match &self.form {
            None => Ok(values),
            Some(form) => Ok(vec![form.of_stored(values, segment.row_groups[row_group].rows as usize)?]),
        }
    }

    /// Returns the keys that lie within the bounds of a row group's first key column, if they are few. `least` and `greatest` bound the
    /// keys' first column.
    fn few_within_bounds(
        &self,
        table: &TableDef,
        (keys, (least, greatest)): (&RecordBatch, &Bounds),
        segment: &SegmentMeta,
        row_group: usize,
    ) -> Result<Option<Vec<usize>>, SqlError> {
        if self.is_hashed() {
            return Ok(None);
        }
        let column = &table.columns[self.positions[0]];
        // A column that was added later has one value in this segment, or null.
        let Some(ordinal) = segment.column_ordinal(column.id) else { return Ok(column.missing.is_none().then(Vec::new)) };
        let page = &segment.row_groups[row_group].pages[ordinal];
        if is_below(&page.max, least) || is_below(greatest, &page.min) {
            return Ok(Some(vec![]));
        }
        let bound = |datum: &Option<Datum>| datum_scalar(Some(datum.as_ref()?), &column.ty.arrow())?.to_scalar().ok();
        let (Some(min), Some(max)) = (bound(&page.min), bound(&page.max)) else { return Ok(None) };
        let compared = |result: Result<BooleanArray, _>| result.map(|rows| rows.into_parts().0).map_err(arrow_error);
        let mut few = vec![];
        for start in (0..keys.num_rows()).step_by(COMPARED_AT_ONCE) {
            let some = keys.column(0).slice(start, COMPARED_AT_ONCE.min(keys.num_rows() - start));
            let inside = &compared(cmp::gt_eq(&some, &min))? & &compared(cmp::lt_eq(&some, &max))?;
            few.extend(inside.set_indices().map(|at| start + at));
            if few.len() > SEARCHED_MAX {
                return Ok(None);
            }
        }
        Ok(Some(few))
    }
}

/// What remains to be done to find many keys in one segment.
struct Narrowed<'a> {
    segment: &'a Arc<SegmentMeta>,
    /// The positions of the keys to look up.
    few: Vec<usize>,
    /// The row groups to scan.
    scanned: Vec<usize>,
}

/// Counts the occurrences of many keys among scanned rows.
struct Tally<'a> {
    /// The non-null keys that are still searched for, because fewer than `enough` rows with them were found. Each maps to its index in
    /// `counts`.
    open: HashMap<&'a [u8], usize>,
    counts: &'a mut [usize],
    enough: usize,
}

impl<'a> Tally<'a> {
    fn new(keys: &RecordBatch, converted: &'a Rows, counts: &'a mut [usize], enough: usize) -> Tally<'a> {
        let is_complete = |(_, row): &(Row<'_>, usize)| keys.columns().iter().all(|column| column.is_valid(*row));
        let mut open = HashMap::default();
        open.reserve(keys.num_rows());
        open.extend(converted.iter().zip(0..).filter(is_complete).map(|(key, row)| (key.data(), row)));
        Tally { open, counts, enough }
    }

    fn add(&mut self, keys: &Rows, live: Option<&BooleanBuffer>) {
        for (row, key) in keys.iter().enumerate() {
            if let Some(&at) = self.open.get(key.data())
                && live.is_none_or(|live| live.value(row))
            {
                self.counts[at] += 1;
                if self.counts[at] == self.enough {
                    self.open.remove(key.data());
                }
            }
        }
    }
}

/// Whether an upper bound is known to be less than a lower bound.
fn is_below(upper: &Option<Datum>, lower: &Option<Datum>) -> bool {
    match (upper, lower) {
        (Some(Datum::Int(upper)), Some(Datum::Int(lower))) => upper < lower,
        (Some(Datum::Text(upper)), Some(Datum::Text(lower))) => upper < lower,
        _ => false,
    }
}
