//! Which of some keys a table has already: among a transaction's own rows, in the delta, and in segments.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Scalar, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp;
use arrow::compute::{and, filter_record_batch, take};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use quire_scan::{ColumnSource, OwnRows, datum_scalar, undeleted_rows};
use quire_segment::{Bounds, unpack};
use quire_types::{Datum, Lsn, RowId, RowSet, SegmentMeta, TableDef, TableView};

use crate::SqlError;
use crate::base::errors::scan_error;
use crate::table::hashed_keys::HashedKeys;
use crate::table::lookup::{admits, matching, whole_number};
use crate::table::page_reader::PageColumns;
use crate::table::strip_reader::RowGroup;
use crate::table::unique_key::{UniqueKey, arrow_error, one_column};

/// So many keys are looked for one by one in a row group; more, and all its keys are gone through.
const SEARCHED_MAX: usize = 64;

/// A table's rows as a transaction sees them, for looking up keys.
pub(crate) struct KeyRows {
    pub(crate) table: Arc<TableDef>,
    pub(crate) committed: Arc<TableView>,
    pub(crate) own: OwnRows,
    pub(crate) lsn: Lsn,
}

impl UniqueKey {
    /// Whether so many keys are looked for one by one: by their hashes, or by what has the same bytes.
    fn searches(&self, keys: &RecordBatch) -> bool {
        keys.num_rows() <= SEARCHED_MAX && (self.is_hashed() || !has_zero(keys))
    }

    /// Bounds of the first column of many keys. They rule out a row group without a look at each key.
    pub(crate) fn bounds(&self, table: &TableDef, keys: &RecordBatch) -> Bounds {
        if self.is_hashed() || keys.num_rows() <= SEARCHED_MAX {
            return (None, None);
        }
        quire_segment::bounds(keys.column(0), table.columns[self.positions[0]].ty)
    }

    /// A new key that is in a segment, as a batch of one row; `deleted` rows do not count. The keys come with their [`UniqueKey::bounds`].
    pub(crate) async fn find_in_segment(
        &self,
        table: &TableDef,
        (keys, (least, greatest)): (&RecordBatch, &Bounds),
        segment: &Arc<SegmentMeta>,
        deleted: &RowSet,
        source: &PageColumns,
    ) -> Result<Option<RecordBatch>, SqlError> {
        let bounded = least.as_ref().and_then(|_| segment.column_ordinal(table.columns[self.positions[0]].id));
        let mut first_row = 0u64;
        for (row_group, meta) in segment.row_groups.iter().enumerate() {
            let base = first_row;
            first_row += u64::from(meta.rows);
            if bounded.is_some_and(|at| is_below(&meta.pages[at].max, least) || is_below(greatest, &meta.pages[at].min)) {
                continue;
            }
            let Some(candidates) = self.within_bounds(table, keys, segment, row_group)? else { continue };
            if self.searches(&candidates) {
                for row in 0..candidates.num_rows() {
                    if !self.held(table, &candidates.slice(row, 1), segment, (row_group, base), deleted, source).await?.is_empty() {
                        return Ok(Some(candidates.slice(row, 1)));
                    }
                }
                continue;
            }
            let columns = self.stored(table, segment, row_group, source).await?;
            let live = undeleted_rows(segment, row_group, base, &(0..meta.rows as usize), deleted, source).await.map_err(scan_error)?;
            let set_rows = self.convert(&columns)?;
            let wanted = self.rows(&candidates)?;
            let wanted_set: HashMap<_, usize> = wanted.iter().enumerate().map(|(i, r)| (r, i)).collect();
            for (i, row) in set_rows.iter().enumerate() {
                if let Some(&position) = wanted_set.get(&row)
                    && live.as_ref().is_none_or(|live| live.value(i))
                    && columns.iter().all(|c| c.is_valid(i))
                {
                    return Ok(Some(candidates.slice(position, 1)));
                }
            }
        }
        Ok(None)
    }

    /// The key's columns of all rows of a row group.
    async fn stored(
        &self,
        table: &TableDef,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        source: &PageColumns,
    ) -> Result<Vec<ArrayRef>, SqlError> {
        let columns = self.positions.iter().map(|&p| &table.columns[p]);
        let pages = columns.clone().map(|column| source.column(segment, row_group, column));
        let pages = futures::future::try_join_all(pages).await.map_err(scan_error)?;
        let values = pages.iter().zip(columns).map(|((page, _, _), column)| unpack(page, &column.ty.arrow()));
        let values = values.collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
        match &self.form {
            None => Ok(values),
            Some(form) => Ok(vec![form.of_stored(values, segment.row_groups[row_group].rows as usize)?]),
        }
    }

    /// The positions of a row group's rows that have a key that is looked for by its hash, deleted rows among them.
    pub(crate) async fn hashed_matches(
        &self,
        table: &TableDef,
        wanted: &RecordBatch,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        source: &PageColumns,
    ) -> Result<Vec<usize>, SqlError> {
        let id = self.hashed.ok_or_else(|| SqlError::internal("rows are not looked for by the hashes of this key"))?;
        let known = match source.keys.get(segment.id, row_group, id) {
            Some(known) => known,
            None => {
                let keys = self.stored(table, segment, row_group, source).await?;
                let rows = self.convert(&keys)?;
                let is_complete = |i: usize| keys.iter().all(|column| column.is_valid(i));
                let hashes = rows.iter().enumerate().map(|(i, row)| is_complete(i).then(|| quire_types::page_checksum(row.as_ref())));
                let known = Arc::new(HashedKeys::new(hashes));
                source.keys.insert(segment.id, row_group, id, known.clone());
                known
            }
        };
        let hash = self.hashes(wanted)?.first().copied().unwrap_or_default();
        let candidates: Vec<usize> = known.find(hash).collect();
        if candidates.is_empty() {
            return Ok(vec![]);
        }
        let at = UInt32Array::from_iter_values(candidates.iter().map(|position| *position as u32));
        let mut columns = vec![];
        for &position in &self.positions {
            let column = &table.columns[position];
            let (page, _, _) = source.column(segment, row_group, column).await.map_err(scan_error)?;
            let values = take(&page, &at, None).and_then(|values| unpack(&values, &column.ty.arrow()));
            columns.push(values.map_err(arrow_error)?);
        }
        let keys = match &self.form {
            Some(form) => one_column(form.of_stored(columns, candidates.len())?)?,
            None => {
                let fields = wanted.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect::<Vec<_>>();
                RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(arrow_error)?
            }
        };
        Ok(self.equal_rows(&keys, wanted)?.into_iter().map(|i| candidates[i]).collect())
    }

    /// The rows of a row group (its number, and the position of its first row in the segment) that have the key and are not deleted.
    async fn held(
        &self,
        table: &TableDef,
        wanted: &RecordBatch,
        segment: &Arc<SegmentMeta>,
        (row_group, base): (usize, u64),
        deleted: &RowSet,
        source: &PageColumns,
    ) -> Result<Vec<RowId>, SqlError> {
        let group = RowGroup { source, segment, number: row_group, counters: None };
        let positions = matching(table, self, wanted, group, &[]).await?;
        if positions.is_empty() {
            return Ok(vec![]);
        }
        let ids = group.row_ids(base, &positions).await.map_err(scan_error)?;
        Ok(ids.into_iter().map(RowId).filter(|id| !deleted.contains(*id)).collect())
    }

    /// A committed row that has one value of the key.
    pub(crate) async fn row_with(
        &self,
        table: &Arc<TableDef>,
        value: &RecordBatch,
        (committed, lsn): (&TableView, Lsn),
        source: &PageColumns,
    ) -> Result<Option<RowId>, SqlError> {
        let hash = self.hashes(value)?.first().copied().unwrap_or_default();
        for run in source.delta_runs(table, committed, lsn).await.map_err(scan_error)? {
            if let Some(position) = run.find(self, value, hash, 1, |row| !committed.deleted.contains(row))?.pop() {
                return Ok(Some(RowId(run.first.0 + position as u64)));
            }
        }
        for segment in committed.segments.iter() {
            let mut base = 0;
            for (row_group, meta) in segment.row_groups.iter().enumerate() {
                if self.within_bounds(table, value, segment, row_group)?.is_some()
                    && let Some(row) = self.held(table, value, segment, (row_group, base), &committed.deleted, source).await?.pop()
                {
                    return Ok(Some(row));
                }
                base += u64::from(meta.rows);
            }
        }
        Ok(None)
    }

    /// Which of the keys (no two alike) are among the rows.
    pub(crate) async fn present(&self, keys: &RecordBatch, rows: &KeyRows, source: &PageColumns) -> Result<Vec<bool>, SqlError> {
        Ok(self.counted(keys, rows, source, 1).await?.into_iter().map(|count| count > 0).collect())
    }

    /// How many of the rows have each of the keys (no two alike); none is counted further than `enough`.
    pub(crate) async fn counted(
        &self,
        keys: &RecordBatch,
        rows: &KeyRows,
        source: &PageColumns,
        enough: usize,
    ) -> Result<Vec<usize>, SqlError> {
        let wanted = self.rows(keys)?;
        let complete = |row: usize| keys.columns().iter().all(|c| c.is_valid(row));
        let open: HashMap<_, usize> = wanted.iter().enumerate().filter(|(i, _)| complete(*i)).map(|(i, key)| (key, i)).collect();
        let mut found = vec![0; keys.num_rows()];
        // Keys that are not found often enough.
        let mut left = open.len();
        let mut mark = |columns: &[ArrayRef], live: Option<&BooleanBuffer>| -> Result<usize, SqlError> {
            for (i, key) in self.convert(columns)?.iter().enumerate() {
                if let Some(&at) = open.get(&key)
                    && found[at] < enough
                    && live.is_none_or(|live| live.value(i))
                    && columns.iter().all(|c| c.is_valid(i))
                {
                    found[at] += 1;
                    left -= usize::from(found[at] == enough);
                }
            }
            Ok(left)
        };
        let KeyRows { table, committed, own, lsn } = rows;
        for batch in &own.batches {
            let own = self.project(batch)?;
            if keys.num_rows() != 1 {
                mark(own.columns(), None)?;
                continue;
            }
            for _ in self.equal_rows(&own, keys)? {
                mark(keys.columns(), None)?;
            }
        }
        let mut deleted = committed.deleted.clone();
        deleted.add(&own.deleted);
        let (segments, runs) = match own.truncated {
            true => (&[][..], vec![]),
            false => (committed.segments.as_slice(), source.delta_runs(table, committed, *lsn).await.map_err(scan_error)?),
        };
        let searched = if self.searches(keys) { complete_rows(keys) } else { vec![] };
        let hashes = if searched.is_empty() { vec![] } else { self.hashes(keys)? };
        for run in &runs {
            for &row in &searched {
                let key = keys.slice(row, 1);
                for _ in run.find(self, &key, hashes[row], enough, |row| !deleted.contains(row))? {
                    if mark(key.columns(), None)? == 0 {
                        return Ok(found);
                    }
                }
            }
            if self.searches(keys) {
                continue;
            }
            let live = deleted.absent(run.first, run.rows.num_rows());
            if mark(self.project(&run.rows)?.columns(), live.as_ref())? == 0 {
                return Ok(found);
            }
        }
        for segment in own.segments.iter().chain(segments) {
            let mut first_row = 0u64;
            for (row_group, meta) in segment.row_groups.iter().enumerate() {
                let base = first_row;
                first_row += u64::from(meta.rows);
                if self.within_bounds(table, keys, segment, row_group)?.is_none() {
                    continue;
                }
                if self.searches(keys) {
                    for row in complete_rows(keys) {
                        let key = keys.slice(row, 1);
                        if self.within_bounds(table, &key, segment, row_group)?.is_none() {
                            continue;
                        }
                        let held = self.held(table, &key, segment, (row_group, base), &deleted, source).await?;
                        for _ in held.iter().take(enough) {
                            if mark(key.columns(), None)? == 0 {
                                return Ok(found);
                            }
                        }
                    }
                    continue;
                }
                let columns = self.stored(table, segment, row_group, source).await?;
                let live =
                    undeleted_rows(segment, row_group, base, &(0..meta.rows as usize), &deleted, source).await.map_err(scan_error)?;
                if mark(&columns, live.as_ref())? == 0 {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }

    /// The new keys that the bounds of a row group's first key column do not exclude; `None` when all are.
    pub(crate) fn within_bounds(
        &self,
        table: &TableDef,
        keys: &RecordBatch,
        segment: &SegmentMeta,
        row_group: usize,
    ) -> Result<Option<RecordBatch>, SqlError> {
        if self.form.is_some() || has_zero(keys) {
            return Ok(Some(keys.clone()));
        }
        let column = &table.columns[self.positions[0]];
        // A column that came later is one value here, or NULL.
        let Some(ordinal) = segment.column_ordinal(column.id) else { return Ok(column.missing.is_some().then(|| keys.clone())) };
        let page = &segment.row_groups[row_group].pages[ordinal];
        let first = keys.column(0);
        if let Some(admitted) = whole_number(first).and_then(|number| admits(page, number)) {
            return Ok(admitted.then(|| keys.clone()));
        }
        let bound = |datum: &Option<_>| -> Option<Scalar<ArrayRef>> {
            let scalar: ScalarValue = datum_scalar(Some(datum.as_ref()?), &column.ty.arrow())?;
            scalar.to_scalar().ok()
        };
        let (Some(min), Some(max)) = (bound(&page.min), bound(&page.max)) else { return Ok(Some(keys.clone())) };
        let above = cmp::gt_eq(first, &min).map_err(arrow_error)?;
        let below = cmp::lt_eq(first, &max).map_err(arrow_error)?;
        let inside = and(&above, &below).map_err(arrow_error)?;
        if inside.true_count() == 0 {
            return Ok(None);
        }
        filter_record_batch(keys, &inside).map(Some).map_err(arrow_error)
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

/// The rows without a NULL.
fn complete_rows(keys: &RecordBatch) -> Vec<usize> {
    (0..keys.num_rows()).filter(|&row| keys.columns().iter().all(|c| c.is_valid(row))).collect()
}

/// Whether a zero is among floats: it has two signs, by which what is stored is in another place.
fn has_zero(keys: &RecordBatch) -> bool {
    keys.columns().iter().any(|column| match column.data_type() {
        DataType::Float32 => column.as_primitive::<Float32Type>().iter().flatten().any(|value| value == 0.0),
        DataType::Float64 => column.as_primitive::<Float64Type>().iter().flatten().any(|value| value == 0.0),
        _ => false,
    })
}
