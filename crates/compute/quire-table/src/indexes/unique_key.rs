//! Unique keys: extracts them from rows, compares them, and checks that new ones are distinct. Whether they are free at the snapshot is
//! [looked up](super::stored_keys); the log certifies the rest.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::compute::kernels::cmp;
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, Rows, SortField};
use quire_error::{SqlError, sqlstate};
use quire_types::{Collation, ColumnId, KeyAssert, SqlType, TableDef};
use quire_values::TimeContext;
use quire_values::keys::{canonical_array, compared_keys, has_equal_keys, key_type};

use crate::indexes::key_form::KeyForm;
use crate::indexes::key_runs::collated_keys;

/// A key of a table: a unique constraint or index, or an index that is not unique.
#[derive(Clone)]
pub struct UniqueKey {
    pub ordinal: u32,
    pub name: String,
    /// The table positions of the key's columns, or of the columns that a computed key reads.
    pub positions: Vec<usize>,
    /// How the key is computed, if it is not plain columns. A computed key is one binary column.
    pub form: Option<Arc<KeyForm>>,
    converter: Arc<RowConverter>,
    /// For each key column, its type if values must be normalized before they are compared.
    pub(super) keyed: Vec<Option<SqlType>>,
    /// For each key column, the collation by which texts of different bytes may be equal.
    pub collations: Vec<Option<Collation>>,
}

impl UniqueKey {
    /// Returns a table's unique keys that consist of plain columns, which includes all unique constraints.
    pub fn of(table: &TableDef) -> Result<Vec<UniqueKey>, SqlError> {
        table.unique_keys().map(|(ordinal, name, columns)| UniqueKey::over(table, ordinal, name, columns)).collect()
    }

    /// Builds a key over plain columns of a table.
    pub fn over(table: &TableDef, ordinal: u32, name: &str, columns: &[ColumnId]) -> Result<UniqueKey, SqlError> {
        let positions = columns.iter().map(|id| position(table, *id)).collect::<Result<Vec<_>, _>>()?;
        let keyed: Vec<Option<SqlType>> = positions.iter().map(|&p| Some(table.columns[p].ty).filter(|ty| has_equal_keys(*ty))).collect();
        let index = table.constraints.get(ordinal as usize).filter(|index| index.name == name).and_then(|index| index.kind.index_form());
        let collation = |(at, &position): (usize, &usize)| match index.and_then(|index| index.keys.get(at)) {
            Some(key) => key.equality_collation(table).cloned(),
            None => table.columns[position].equality_collation().cloned(),
        };
        let collations: Vec<Option<Collation>> = positions.iter().enumerate().map(collation).collect();
        let kept = |at: usize| match (&collations[at], keyed[at]) {
            (Some(_), _) => DataType::BinaryView,
            (None, Some(ty)) => key_type(ty),
            (None, None) => table.columns[positions[at]].ty.arrow(),
        };
        let converter = Arc::new(RowConverter::new((0..positions.len()).map(kept).map(SortField::new).collect()).map_err(arrow_error)?);
        Ok(UniqueKey { ordinal, name: name.to_string(), positions, form: None, converter, keyed, collations })
    }

    /// Builds a key that `form` computes, for the index with this ordinal and name.
    pub fn computed(table: &TableDef, (ordinal, name): (u32, &str), form: Arc<KeyForm>) -> Result<UniqueKey, SqlError> {
        let positions = form.reads.iter().map(|id| position(table, *id)).collect::<Result<Vec<_>, _>>()?;
        let fields = vec![SortField::new(KeyForm::field().data_type().clone())];
        let converter = Arc::new(RowConverter::new(fields).map_err(arrow_error)?);
        Ok(UniqueKey { ordinal, name: name.to_string(), positions, form: Some(form), converter, keyed: vec![None], collations: vec![None] })
    }

    /// Returns the keys of new rows, without the keys that contain a null.
    pub fn columns(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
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

    /// Returns the keys of rows that are already in the table.
    pub fn project(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let columns = rows.project(&self.positions).map_err(arrow_error)?;
        match &self.form {
            None => Ok(columns),
            Some(form) => one_column(form.of_stored(columns.columns().to_vec(), rows.num_rows())?),
        }
    }

    /// Returns the keys of rows that are about to be written. Fails if a key expression fails.
    pub fn of_new(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let columns = rows.project(&self.positions).map_err(arrow_error)?;
        match &self.form {
            None => Ok(columns),
            Some(form) => one_column(form.of_rows(columns.columns().to_vec(), rows.num_rows())?),
        }
    }

    /// Returns a hash of each key. Equal keys have equal hashes.
    pub fn hashes(&self, keys: &RecordBatch) -> Result<Vec<u64>, SqlError> {
        Ok(self.rows(keys)?.iter().map(|row| quire_types::page_checksum(row.as_ref())).collect())
    }

    pub fn rows(&self, keys: &RecordBatch) -> Result<Rows, SqlError> {
        self.convert(keys.columns())
    }

    /// Whether the key is computed or normalized, so that the stored bytes of its columns do not show which rows have it.
    #[inline]
    pub fn is_hashed(&self) -> bool {
        self.form.is_some() || self.is_keyed()
    }

    /// Converts keys to a form that compares as bytes. The floats 0 and -0 become one key, as do the numerics 1.5 and 1.50.
    pub fn convert(&self, columns: &[ArrayRef]) -> Result<Rows, SqlError> {
        let plain = |(at, column): (usize, &ArrayRef)| match (&self.collations[at], self.keyed[at]) {
            (Some(by), ty) => collated_keys(column, ty, by),
            (None, Some(ty)) => Ok(compared_keys(column, ty)),
            (None, None) => Ok(canonical_array(column)),
        };
        self.converter.convert_columns(&columns.iter().enumerate().map(plain).collect::<Result<Vec<_>, _>>()?).map_err(arrow_error)
    }

    /// Whether equal keys may have different bytes.
    fn is_keyed(&self) -> bool {
        self.keyed.iter().any(Option::is_some) || self.collations.iter().any(Option::is_some)
    }

    /// Returns the hashes of these unique key values, which a commit sends to the log to be checked for concurrent writes.
    pub fn asserts(&self, keys: &RecordBatch) -> Result<Vec<KeyAssert>, SqlError> {
        Ok(self.hashes(keys)?.into_iter().map(|hash| KeyAssert { constraint: self.ordinal, hash }).collect())
    }

    /// Returns the position of a key that duplicates an earlier key. `sorted` promises that equal keys are adjacent.
    pub fn duplicate_within(&self, keys: &RecordBatch, sorted: bool) -> Result<Option<usize>, SqlError> {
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

    /// Returns, for each row, the position of the first row with the same key; `None` for a key with nulls, which equals no other.
    pub fn first_alike(&self, rows: &RecordBatch) -> Result<Vec<Option<usize>>, SqlError> {
        let columns = self.of_new(rows)?;
        let keys = self.rows(&columns)?;
        let complete = |row: usize| columns.columns().iter().all(|c| c.is_valid(row));
        let mut first = HashMap::with_capacity(keys.num_rows());
        Ok(keys.iter().enumerate().map(|(i, key)| complete(i).then(|| *first.entry(key).or_insert(i))).collect())
    }

    /// Whether any row has the same key as an earlier row.
    pub fn repeats(&self, rows: &RecordBatch) -> Result<bool, SqlError> {
        Ok(self.first_alike(rows)?.into_iter().enumerate().any(|(i, first)| first.is_some_and(|first| first != i)))
    }

    /// Returns the keys without duplicates, keeping the first of equal keys.
    pub fn distinct(&self, keys: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let rows = self.rows(keys)?;
        let mut seen = HashSet::with_capacity(rows.num_rows());
        let first: BooleanArray = rows.iter().map(|row| Some(seen.insert(row))).collect();
        filter_record_batch(keys, &first).map_err(arrow_error)
    }

    /// Formats the detail of a unique violation: `Key (a, b)=(1, x) already exists.`
    pub fn describe(&self, table: &TableDef, keys: &RecordBatch, row: usize, time_context: &TimeContext<'_>) -> String {
        if let Some(form) = &self.form {
            return form.describe(keys.column(0), row, time_context);
        }
        let names: Vec<&str> = self.positions.iter().map(|&p| table.columns[p].name.as_str()).collect();
        let values: Vec<String> = self
            .positions
            .iter()
            .zip(keys.columns())
            .map(|(&p, column)| quire_values::shown_text(column, row, table.columns[p].ty, time_context))
            .collect();
        format!("Key ({})=({}) already exists.", names.join(", "), values.join(", "))
    }

    /// Builds the unique violation error (23505) for this key.
    pub fn violation(&self, table: &TableDef, detail: String) -> SqlError {
        SqlError::new(sqlstate::UNIQUE_VIOLATION, format!("duplicate key value violates unique constraint \"{}\"", self.name))
            .with_detail(detail)
            .on_table(table)
            .on_constraint(&self.name)
    }
}

/// Wraps an array of computed keys in a batch of one column.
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

pub fn arrow_error(error: arrow::error::ArrowError) -> SqlError {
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
