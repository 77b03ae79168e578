//! Unique keys: are new ones distinct, and are they free at the snapshot? The log certifies the rest.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Scalar, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp;
use arrow::compute::{and, filter_record_batch, take};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Schema};
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::ScalarValue;
use quire_functions::functions::{canonical_array, compared_keys, key_type};
use quire_scan::{ColumnSource, OwnRows, datum_scalar, undeleted_rows};
use quire_segment::unpack;
use quire_types::{ColumnId, KeyAssert, Lsn, RowId, RowIds, RowSet, SegmentMeta, SqlType, TableDef, TableView};

use crate::base::errors::scan_error;
use crate::table::hashed_keys::HashedKeys;
use crate::table::key_form::KeyForm;
use crate::table::lookup::{admits, equal_rows, matching, whole_number};
use crate::table::page_reader::PageColumns;
use crate::{SqlError, values};

/// So many keys are looked for one by one in a row group; more, and all its keys are gone through.
const SEARCHED_MAX: usize = 64;

/// A key of a table: a unique constraint or index, or an index that is not unique.
pub(crate) struct UniqueKey {
    pub(crate) ordinal: u32,
    pub(crate) name: String,
    /// The key's columns; of a computed key those that it reads.
    pub(crate) positions: Vec<usize>,
    /// How the key is computed, when it is not its columns. It is one column then.
    pub(crate) form: Option<Arc<KeyForm>>,
    converter: RowConverter,
    /// The types of those of its columns that are compared by keys of their own.
    keyed: Vec<Option<SqlType>>,
    /// By what its hashes are known, when rows are looked for by these: the bytes in which columns are kept do not say what equals a key.
    hashed: Option<u64>,
}

/// Above what forms count.
const OF_COLUMNS: u64 = 1 << 63;

/// Whether values of a type, or the items of such an array, are compared by keys of their own.
fn has_keys(ty: SqlType) -> bool {
    ty.has_keys()
        || matches!(ty, SqlType::Composite(_) | SqlType::Interval)
        || matches!(ty.element(), Some(SqlType::Citext | SqlType::Interval | SqlType::Jsonb))
}

impl UniqueKey {
    /// The unique keys of a table that are columns: all that constraints make.
    pub(crate) fn of(table: &TableDef) -> Result<Vec<UniqueKey>, SqlError> {
        table.unique_keys().map(|(ordinal, name, columns)| UniqueKey::over(table, ordinal, name, columns)).collect()
    }

    /// The key that some columns make.
    pub(crate) fn over(table: &TableDef, ordinal: u32, name: &str, columns: &[ColumnId]) -> Result<UniqueKey, SqlError> {
        let positions = columns.iter().map(|id| position(table, *id)).collect::<Result<Vec<_>, _>>()?;
        let keyed: Vec<Option<SqlType>> = positions.iter().map(|&p| Some(table.columns[p].ty).filter(|ty| has_keys(*ty))).collect();
        let kept = |(&p, keyed): (&usize, &Option<SqlType>)| keyed.map_or_else(|| table.columns[p].ty.arrow(), key_type);
        let fields = positions.iter().zip(&keyed).map(kept).map(SortField::new).collect();
        let converter = RowConverter::new(fields).map_err(arrow_error)?;
        let hashed = keyed.iter().any(Option::is_some).then(|| {
            let columns: Vec<String> =
                positions.iter().map(|&p| format!("{} {}", table.columns[p].id.0, table.columns[p].ty.name())).collect();
            OF_COLUMNS | quire_types::page_checksum(columns.join(",").as_bytes())
        });
        Ok(UniqueKey { ordinal, name: name.to_string(), positions, form: None, converter, keyed, hashed })
    }

    /// The key that is computed so, of the index with an ordinal and a name.
    pub(crate) fn computed(table: &TableDef, (ordinal, name): (u32, &str), form: Arc<KeyForm>) -> Result<UniqueKey, SqlError> {
        let positions = form.reads.iter().map(|id| position(table, *id)).collect::<Result<Vec<_>, _>>()?;
        let fields = vec![SortField::new(KeyForm::field().data_type().clone())];
        let converter = RowConverter::new(fields).map_err(arrow_error)?;
        let hashed = Some(form.id);
        Ok(UniqueKey { ordinal, name: name.to_string(), positions, form: Some(form), converter, keyed: vec![None], hashed })
    }

    /// The key columns of the rows that have no NULL among them.
    pub(crate) fn columns(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let keys = self.of_new(rows)?;
        if keys.columns().iter().all(|c| c.null_count() == 0) {
            return Ok(keys);
        }
        let mut valid = BooleanBuffer::new_set(keys.num_rows());
        for nulls in keys.columns().iter().filter_map(|c| c.nulls()) {
            valid = &valid & nulls.inner();
        }
        filter_record_batch(&keys, &BooleanArray::new(valid, None)).map_err(arrow_error)
    }

    /// The key columns of all rows, which are in the table.
    pub(crate) fn project(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let columns = rows.project(&self.positions).map_err(arrow_error)?;
        match &self.form {
            None => Ok(columns),
            Some(form) => one_column(form.of_stored(columns.columns().to_vec(), rows.num_rows())?),
        }
    }

    /// The key columns of rows that are about to be.
    pub(crate) fn of_new(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let columns = rows.project(&self.positions).map_err(arrow_error)?;
        match &self.form {
            None => Ok(columns),
            Some(form) => one_column(form.of_rows(columns.columns().to_vec(), rows.num_rows())?),
        }
    }

    /// Keys as numbers: equal for equal keys, and seldom for others.
    pub(crate) fn hashes(&self, keys: &RecordBatch) -> Result<Vec<u64>, SqlError> {
        Ok(self.rows(keys)?.iter().map(|row| quire_types::page_checksum(row.as_ref())).collect())
    }

    /// Whether the row at a position of the table's rows has the key (of the first row of `wanted`).
    pub(crate) fn equals(&self, wanted: &RecordBatch, rows: &RecordBatch, position: usize) -> Result<bool, SqlError> {
        let candidate = self.project(&rows.slice(position, 1))?;
        if candidate.columns().iter().any(|c| c.null_count() > 0) {
            return Ok(false);
        }
        Ok(self.rows(&candidate)?.row(0) == self.rows(&wanted.slice(0, 1))?.row(0))
    }

    fn rows(&self, keys: &RecordBatch) -> Result<Rows, SqlError> {
        self.convert(keys.columns())
    }

    /// The positions of rows of keys that equal the first of others.
    pub(crate) fn equal_rows(&self, keys: &RecordBatch, wanted: &RecordBatch) -> Result<Vec<usize>, SqlError> {
        if !self.is_keyed() {
            return equal_rows(keys, wanted);
        }
        let (rows, wanted) = (self.rows(keys)?, self.rows(&wanted.slice(0, 1))?);
        let is_complete = |row: usize| keys.columns().iter().all(|column| column.is_valid(row));
        Ok(rows.iter().enumerate().filter(|(row, key)| *key == wanted.row(0) && is_complete(*row)).map(|(row, _)| row).collect())
    }

    /// Whether rows are looked for by hashes.
    pub(crate) fn is_hashed(&self) -> bool {
        self.hashed.is_some()
    }

    /// Whether so many keys are looked for one by one: by their hashes, or by what has the same bytes.
    fn searches(&self, keys: &RecordBatch) -> bool {
        keys.num_rows() <= SEARCHED_MAX && (self.is_hashed() || !has_zero(keys))
    }

    /// Keys in a form that compares as bytes. Zero has two signs as a float, and 1.5 is 1.50 as a numeric: they are one key.
    fn convert(&self, columns: &[ArrayRef]) -> Result<Rows, SqlError> {
        let plain = |(column, keyed): (&ArrayRef, &Option<SqlType>)| match keyed {
            Some(ty) => compared_keys(column, *ty),
            None => canonical_array(column),
        };
        self.converter.convert_columns(&columns.iter().zip(&self.keyed).map(plain).collect::<Vec<_>>()).map_err(arrow_error)
    }

    /// Whether equal keys may have other bytes.
    fn is_keyed(&self) -> bool {
        self.keyed.iter().any(Option::is_some)
    }

    /// Claims for the commit.
    pub(crate) fn asserts(&self, keys: &RecordBatch) -> Result<Vec<KeyAssert>, SqlError> {
        Ok(self.hashes(keys)?.into_iter().map(|hash| KeyAssert { constraint: self.ordinal, hash }).collect())
    }

    /// The position of a row whose key an earlier row has; `sorted`: equal keys are neighbours.
    pub(crate) fn duplicate_within(&self, keys: &RecordBatch, sorted: bool) -> Result<Option<usize>, SqlError> {
        if keys.num_rows() < 2 {
            return Ok(None);
        }
        if sorted && !self.is_keyed() && !keys.columns().iter().any(|column| column.data_type().is_nested()) {
            return adjacent_duplicate(keys);
        }
        let rows = self.rows(keys)?;
        let mut seen = HashSet::with_capacity(rows.num_rows());
        Ok(rows.iter().position(|row| !seen.insert(row)))
    }

    /// Of each row the first one that has its key; `None` for a key with NULLs, which equals no other.
    pub(crate) fn first_alike(&self, rows: &RecordBatch) -> Result<Vec<Option<usize>>, SqlError> {
        let columns = self.of_new(rows)?;
        let keys = self.rows(&columns)?;
        let complete = |row: usize| columns.columns().iter().all(|c| c.is_valid(row));
        let mut first = HashMap::with_capacity(keys.num_rows());
        Ok(keys.iter().enumerate().map(|(i, key)| complete(i).then(|| *first.entry(key).or_insert(i))).collect())
    }

    /// Whether a row has the key of an earlier one.
    pub(crate) fn repeats(&self, rows: &RecordBatch) -> Result<bool, SqlError> {
        Ok(self.first_alike(rows)?.into_iter().enumerate().any(|(i, first)| first.is_some_and(|first| first != i)))
    }

    /// The position of a new key that is among `existing` (rows of the table).
    pub(crate) fn duplicate_among(&self, keys: &RecordBatch, existing: &RecordBatch) -> Result<Option<usize>, SqlError> {
        // The new ones are mostly few, and a transaction's many.
        let existing = self.columns(existing)?;
        if keys.num_rows() == 1 {
            return Ok(self.equal_rows(&existing, keys)?.first().map(|_| 0));
        }
        let (new, existing) = (self.rows(keys)?, self.rows(&existing)?);
        let set: HashSet<_> = existing.iter().collect();
        Ok(new.iter().position(|row| set.contains(&row)))
    }

    /// A new key that is in a segment, described; `deleted` rows do not count.
    pub(crate) async fn find_in_segment(
        &self,
        table: &TableDef,
        keys: &RecordBatch,
        segment: &Arc<SegmentMeta>,
        deleted: &RowSet,
        source: &PageColumns,
    ) -> Result<Option<String>, SqlError> {
        let mut first_row = 0u64;
        for (row_group, meta) in segment.row_groups.iter().enumerate() {
            let base = first_row;
            first_row += u64::from(meta.rows);
            let Some(candidates) = self.within_bounds(table, keys, segment, row_group)? else { continue };
            if self.searches(&candidates) {
                for row in 0..candidates.num_rows() {
                    if self.held(table, &candidates.slice(row, 1), segment, (row_group, base), deleted, source, 1).await? > 0 {
                        return Ok(Some(self.describe(table, &candidates, row)));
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
                    return Ok(Some(self.describe(table, &candidates, position)));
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

    /// How many rows of a row group (its number, and the position of its first row in the segment) have the key and are not deleted; not
    /// counted further than `enough`.
    #[allow(clippy::too_many_arguments)]
    async fn held(
        &self,
        table: &TableDef,
        wanted: &RecordBatch,
        segment: &Arc<SegmentMeta>,
        (row_group, base): (usize, u64),
        deleted: &RowSet,
        source: &PageColumns,
        enough: usize,
    ) -> Result<usize, SqlError> {
        let mut held = 0;
        for position in matching(source, table, self, wanted, segment, row_group).await? {
            let id = match segment.row_ids {
                RowIds::Base(first) => RowId(first.0 + base + position as u64),
                RowIds::Column => {
                    let ids = source.row_ids(segment, row_group).await.map_err(scan_error)?;
                    RowId(ids.as_primitive::<arrow::datatypes::Int64Type>().value(position) as u64)
                }
            };
            held += usize::from(!deleted.contains(id));
            if held == enough {
                break;
            }
        }
        Ok(held)
    }

    /// Each key once; of equal ones the first.
    pub(crate) fn distinct(&self, keys: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let rows = self.rows(keys)?;
        let mut seen = HashSet::with_capacity(rows.num_rows());
        let first: BooleanArray = rows.iter().map(|row| Some(seen.insert(row))).collect();
        filter_record_batch(keys, &first).map_err(arrow_error)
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
        deleted.extend(own.deleted.iter().map(RowId));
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
                        let held = self.held(table, &key, segment, (row_group, base), &deleted, source, enough).await?;
                        for _ in 0..held {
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

    /// `Key (a, b)=(1, x) already exists.`
    pub(crate) fn describe(&self, table: &TableDef, keys: &RecordBatch, row: usize) -> String {
        if let Some(form) = &self.form {
            return form.describe(keys.column(0), row);
        }
        let names: Vec<&str> = self.positions.iter().map(|&p| table.columns[p].name.as_str()).collect();
        let values: Vec<String> = self
            .positions
            .iter()
            .zip(keys.columns())
            .map(|(&p, column)| {
                let mut text = Vec::new();
                values::write_text(column, row, table.columns[p].ty, &mut text);
                String::from_utf8_lossy(&text).into_owned()
            })
            .collect();
        format!("Key ({})=({}) already exists.", names.join(", "), values.join(", "))
    }

    /// 23505.
    pub(crate) fn violation(&self, table: &TableDef, detail: String) -> SqlError {
        SqlError::new("23505", format!("duplicate key value violates unique constraint \"{}\"", self.name))
            .with_detail(detail)
            .on_table(table)
            .on_constraint(&self.name)
    }
}

/// A table's rows as a transaction sees them, for looking up keys.
pub(crate) struct KeyRows {
    pub(crate) table: Arc<TableDef>,
    pub(crate) committed: Arc<TableView>,
    pub(crate) own: OwnRows,
    pub(crate) lsn: Lsn,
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

/// A computed key as rows of keys.
fn one_column(keys: ArrayRef) -> Result<RecordBatch, SqlError> {
    RecordBatch::try_new(Arc::new(Schema::new(vec![KeyForm::field()])), vec![keys]).map_err(arrow_error)
}

fn position(table: &TableDef, id: ColumnId) -> Result<usize, SqlError> {
    table
        .columns
        .iter()
        .position(|c| c.id == id)
        .ok_or_else(|| SqlError::internal(format!("table {} has a key on a column it lacks", table.name)))
}

pub(crate) fn arrow_error(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(format!("cannot encode keys: {error}"))
}

fn adjacent_duplicate(keys: &RecordBatch) -> Result<Option<usize>, SqlError> {
    let rows = keys.num_rows();
    if rows < 2 {
        return Ok(None);
    }
    let mut equal: Option<BooleanBuffer> = None;
    for column in keys.columns() {
        let column = canonical_array(column);
        let same = cmp::eq(&column.slice(0, rows - 1), &column.slice(1, rows - 1)).map_err(arrow_error)?;
        equal = Some(match equal {
            Some(equal) => &equal & same.values(),
            None => same.values().clone(),
        });
    }
    Ok(equal.and_then(|e| e.set_indices().next()).map(|i| i + 1))
}
