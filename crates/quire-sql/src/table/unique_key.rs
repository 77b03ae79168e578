//! Unique keys: what they are of rows, which are equal, and whether new ones are distinct. Whether they are free at the snapshot is
//! [looked up](super::stored_keys); the log certifies the rest.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::compute::kernels::cmp;
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, Rows, SortField};
use quire_functions::functions::{canonical_array, compared_keys, has_equal_keys, key_type};
use quire_types::{ColumnId, KeyAssert, SqlType, TableDef};

use crate::table::key_form::KeyForm;
use crate::table::lookup::equal_rows;
use crate::values::TimeContext;
use crate::{SqlError, values};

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
    pub(super) hashed: Option<u64>,
}

/// Above what forms count.
const OF_COLUMNS: u64 = 1 << 63;

impl UniqueKey {
    /// The unique keys of a table that are columns: all that constraints make.
    pub(crate) fn of(table: &TableDef) -> Result<Vec<UniqueKey>, SqlError> {
        table.unique_keys().map(|(ordinal, name, columns)| UniqueKey::over(table, ordinal, name, columns)).collect()
    }

    /// The key that some columns make.
    pub(crate) fn over(table: &TableDef, ordinal: u32, name: &str, columns: &[ColumnId]) -> Result<UniqueKey, SqlError> {
        let positions = columns.iter().map(|id| position(table, *id)).collect::<Result<Vec<_>, _>>()?;
        let keyed: Vec<Option<SqlType>> = positions.iter().map(|&p| Some(table.columns[p].ty).filter(|ty| has_equal_keys(*ty))).collect();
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

    pub(super) fn rows(&self, keys: &RecordBatch) -> Result<Rows, SqlError> {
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

    /// Keys in a form that compares as bytes. Zero has two signs as a float, and 1.5 is 1.50 as a numeric: they are one key.
    pub(super) fn convert(&self, columns: &[ArrayRef]) -> Result<Rows, SqlError> {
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

    /// Each key once; of equal ones the first.
    pub(crate) fn distinct(&self, keys: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let rows = self.rows(keys)?;
        let mut seen = HashSet::with_capacity(rows.num_rows());
        let first: BooleanArray = rows.iter().map(|row| Some(seen.insert(row))).collect();
        filter_record_batch(keys, &first).map_err(arrow_error)
    }

    /// `Key (a, b)=(1, x) already exists.`
    pub(crate) fn describe(&self, table: &TableDef, keys: &RecordBatch, row: usize, home: &TimeContext<'_>) -> String {
        if let Some(form) = &self.form {
            return form.describe(keys.column(0), row, home);
        }
        let names: Vec<&str> = self.positions.iter().map(|&p| table.columns[p].name.as_str()).collect();
        let values: Vec<String> = self
            .positions
            .iter()
            .zip(keys.columns())
            .map(|(&p, column)| values::shown_text(column, row, table.columns[p].ty, home))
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

/// A computed key as rows of keys.
pub(super) fn one_column(keys: ArrayRef) -> Result<RecordBatch, SqlError> {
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
