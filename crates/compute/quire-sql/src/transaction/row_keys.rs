//! The unique keys of single rows: their hashes, which identify locks and claims, and the lookup of rows by key.

use std::sync::Arc;

use arrow::array::Array;
use arrow::record_batch::RecordBatch;
use quire_client::View;
use quire_scan::OwnRows;
use quire_table::access::{AccessPath, TableAccess};
use quire_table::cursor::{Cursor, Direction, KeyRange};
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_table::permits::Permit;
use quire_types::{KeyAssert, LockName, SqlType, TableDef, TableId, page_checksum};
use smallvec::SmallVec;

use crate::SqlError;
use crate::base::row_value::RowValue;

/// Arrow's row format encodes a text in blocks: the first `LARGE_BLOCK_BYTES` in small ones, and the rest in large ones.
const SMALL_BLOCK_BYTES: usize = 8;
const LARGE_BLOCK_BYTES: usize = 32;

/// A key in Arrow's row format. A `uuid` takes 70 bytes.
type KeyBytes = SmallVec<u8, 256>;

/// The values of a key's columns.
pub(crate) type KeyParts = SmallVec<RowValue, 2>;

/// A unique key over plain columns, with their types, for rows held as single values instead of arrays.
pub(crate) struct RowKey {
    pub(crate) key: UniqueKey,
    types: Vec<SqlType>,
}

impl RowKey {
    pub(crate) fn new(table: &TableDef, key: UniqueKey) -> RowKey {
        RowKey { types: key.positions.iter().map(|position| table.columns[*position].ty).collect(), key }
    }

    pub(crate) fn width(&self) -> usize {
        self.types.len()
    }

    /// Returns the name of the lock on one value of the key.
    pub(crate) fn lock_name(&self, table: TableId, parts: &[RowValue]) -> Result<LockName, SqlError> {
        Ok(LockName::of_key(table, KeyAssert { constraint: self.key.ordinal, hash: self.hash(parts)? }))
    }

    /// Hashes one key value, with the same result as [`UniqueKey::hashes`]. Integers and texts are encoded directly, without arrays.
    fn hash(&self, parts: &[RowValue]) -> Result<u64, SqlError> {
        let mut bytes = KeyBytes::new();
        if !self.key.is_hashed() && parts.iter().zip(&self.types).all(|(part, ty)| encode(part, *ty, &mut bytes).is_some()) {
            return Ok(page_checksum(&bytes));
        }
        Ok(self.key.hashes(&self.columns(parts)?)?[0])
    }

    /// Converts key values, given row after row, to a batch of the key's columns.
    pub(crate) fn columns(&self, parts: &[RowValue]) -> Result<RecordBatch, SqlError> {
        let column = |(at, ty): (usize, &SqlType)| Ok(("key", RowValue::array_of(parts.iter().skip(at).step_by(self.width()), *ty)?));
        RecordBatch::try_from_iter(self.types.iter().enumerate().map(column).collect::<Result<Vec<_>, SqlError>>()?).map_err(arrow_error)
    }
}

/// Appends a value in Arrow's row format. Returns `None` for a value that only Arrow can encode.
fn encode(value: &RowValue, ty: SqlType, bytes: &mut KeyBytes) -> Option<()> {
    let mut fixed = |value: &[u8]| {
        bytes.push(1);
        bytes.extend_from_slice_copy(value);
    };
    match ty {
        SqlType::Int2 => fixed(&(i16::try_from(value.as_int()?).ok()? ^ i16::MIN).to_be_bytes()),
        SqlType::Int4 | SqlType::Date => fixed(&(i32::try_from(value.as_int()?).ok()? ^ i32::MIN).to_be_bytes()),
        SqlType::Int8 | SqlType::Timestamp | SqlType::Timestamptz => fixed(&(value.as_int()? ^ i64::MIN).to_be_bytes()),
        SqlType::Text | SqlType::Varchar(_) | SqlType::Uuid => encode_text(value.as_bytes()?, bytes),
        _ => return None,
    }
    Some(())
}

/// Appends a text in Arrow's row format. Each block is padded, and ends with its length if it is the last one.
fn encode_text(mut text: &[u8], bytes: &mut KeyBytes) {
    bytes.push(if text.is_empty() { 1 } else { 2 });
    let length = text.len();
    while !text.is_empty() {
        let size = if length - text.len() < LARGE_BLOCK_BYTES { SMALL_BLOCK_BYTES } else { LARGE_BLOCK_BYTES };
        let (block, rest) = text.split_at(size.min(text.len()));
        bytes.extend_from_slice_copy(block);
        bytes.extend_from_slice_copy(&[0; LARGE_BLOCK_BYTES][block.len()..size]);
        bytes.push(if rest.is_empty() { block.len() as u8 } else { u8::MAX });
        text = rest;
    }
}

/// A unique key with the index by which its rows are found.
pub(crate) struct IndexedKey {
    pub(crate) of_rows: RowKey,
    access: Arc<TableAccess>,
    path: Arc<AccessPath>,
    no_columns: Arc<[usize]>,
}

impl IndexedKey {
    pub(crate) fn new(access: &Arc<TableAccess>, key: UniqueKey) -> Result<Arc<IndexedKey>, SqlError> {
        let path = access.path_of_key(&key)?;
        Ok(Arc::new(IndexedKey { of_rows: RowKey::new(&access.def, key), access: access.clone(), path, no_columns: Arc::default() }))
    }

    #[inline]
    pub(crate) fn table(&self) -> &Arc<TableDef> {
        &self.access.def
    }

    #[inline]
    pub(crate) fn key(&self) -> &UniqueKey {
        &self.of_rows.key
    }

    /// Extracts the key's value from the given positions of a row. Returns `None` if any column is null.
    pub(crate) fn value_at(self: &Arc<Self>, row: &[RowValue], positions: &[usize]) -> Result<Option<KeyValue>, SqlError> {
        if positions.iter().any(|position| row[*position].is_null()) {
            return Ok(None);
        }
        let parts: KeyParts = positions.iter().map(|position| row[*position].clone().into_owned()).collect();
        Ok(Some(KeyValue { hash: self.of_rows.hash(&parts)?, key: self.clone(), sought: KeyData::Parts(parts) }))
    }

    /// Evaluates a computed unique key for each new row; `None` for a row that is not in the index.
    pub(crate) fn computed_values(self: &Arc<Self>, rows: &RecordBatch) -> Result<Vec<Option<KeyValue>>, SqlError> {
        self.values_of(self.key().of_new(rows)?)
    }

    /// Evaluates a computed unique key for each existing row of the table. Unlike in [`IndexedKey::computed_values`], a row whose key fails
    /// under the current settings yields `None`.
    pub(crate) fn stored_values(self: &Arc<Self>, rows: &RecordBatch) -> Result<Vec<Option<KeyValue>>, SqlError> {
        self.values_of(self.key().project(rows)?)
    }

    fn values_of(self: &Arc<Self>, keys: RecordBatch) -> Result<Vec<Option<KeyValue>>, SqlError> {
        if keys.column(0).null_count() == keys.num_rows() {
            return Ok(vec![None; keys.num_rows()]);
        }
        let value = |(row, hash)| {
            keys.column(0).is_valid(row).then(|| KeyValue { key: self.clone(), hash, sought: KeyData::Computed(keys.clone(), row) })
        };
        Ok(self.key().hashes(&keys)?.into_iter().enumerate().map(value).collect())
    }

    /// Opens a cursor over the key's index that reads the given columns, or only row ids.
    pub(crate) async fn cursor(&self, view: &View, own: Option<&OwnRows>, columns: Option<&Arc<[usize]>>) -> Result<Cursor, SqlError> {
        let permit = Permit::for_constraint(self.table());
        let open = match self.access.open_now(view, permit, own)? {
            Some(open) => open,
            None => Box::pin(self.access.open(view, permit, own)).await?,
        };
        Ok(Cursor::new(open, Some(self.path.clone()), columns.unwrap_or(&self.no_columns).clone()))
    }
}

/// One value of a unique key.
#[derive(Clone)]
pub(crate) struct KeyValue {
    pub(crate) key: Arc<IndexedKey>,
    pub(crate) hash: u64,
    sought: KeyData,
}

#[derive(Clone)]
enum KeyData {
    Parts(KeyParts),
    /// The value of a computed key: a batch of keys, and the index of the row.
    Computed(RecordBatch, usize),
}

impl KeyValue {
    #[inline]
    pub(crate) fn claim(&self) -> KeyAssert {
        KeyAssert { constraint: self.key.key().ordinal, hash: self.hash }
    }

    #[inline]
    pub(crate) fn lock_name(&self) -> LockName {
        LockName::of_key(self.key.table().id, self.claim())
    }

    /// Whether two values of one key are equal. Equal values that are spelled differently may count as different.
    pub(crate) fn is_same(&self, other: &KeyValue) -> bool {
        self.hash == other.hash
            && match (&self.sought, &other.sought) {
                (KeyData::Parts(own), KeyData::Parts(other)) => own.iter().zip(other).all(|(own, other)| own.is_identical(other)),
                (KeyData::Computed(own, at), KeyData::Computed(other, other_at)) => own.slice(*at, 1) == other.slice(*other_at, 1),
                _ => false,
            }
    }

    /// Returns the key value as a one-row batch of the key's columns.
    pub(crate) fn to_batch(&self) -> Result<RecordBatch, SqlError> {
        match &self.sought {
            KeyData::Parts(parts) => self.key.of_rows.columns(parts),
            KeyData::Computed(keys, row) => Ok(keys.slice(*row, 1)),
        }
    }

    /// Positions an index cursor before the rows that have this key value.
    pub(crate) fn seek(&self, cursor: &mut Cursor, rows_wanted: usize) -> Result<(), SqlError> {
        match &self.sought {
            KeyData::Parts(_) if self.key.key().is_hashed() => cursor.seek_key(&self.to_batch()?, 0),
            KeyData::Parts(parts) => cursor.seek(&KeyRange::equal(parts), Direction::Unordered, rows_wanted),
            KeyData::Computed(keys, row) => cursor.seek_key(keys, *row),
        }
    }

    /// Returns the id of a row that has this key value, if there is one.
    pub(crate) async fn first_row(&self, view: &View, own: Option<&OwnRows>) -> Result<Option<u64>, SqlError> {
        let mut cursor = self.key.cursor(view, own, None).await?;
        self.seek(&mut cursor, 1)?;
        Ok(cursor.next().await?.then(|| cursor.id()))
    }
}

/// Whether a table's rows are unchanged between two read views.
pub(crate) fn has_same_rows(one: &View, other: &View, table: TableId) -> bool {
    one.tables.get(&table).map(Arc::as_ptr) == other.tables.get(&table).map(Arc::as_ptr)
}

#[cfg(test)]
mod tests {
    use arrow::row::{RowConverter, SortField};

    use super::*;

    /// The key hashes that locks and commits use for single rows must match those of batches, and those of nodes of other versions.
    #[test]
    fn values_are_encoded_as_arrow_encodes_them() {
        let numbers = [SqlType::Int2, SqlType::Int4, SqlType::Int8, SqlType::Date, SqlType::Timestamp, SqlType::Timestamptz];
        let numbers = numbers.into_iter().flat_map(|ty| [-32_768, -1, 0, 258].map(|number| (RowValue::Int(number), ty)));
        let texts = (0..=300).map(|length| (RowValue::text(&"0123456789".repeat(30)[..length]), SqlType::Text));
        let uuid = (RowValue::text("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"), SqlType::Uuid);
        for (value, ty) in numbers.chain(texts).chain([uuid]) {
            let converter = RowConverter::new(vec![SortField::new(ty.arrow())]).expect("the type has a row format");
            let rows = converter.convert_columns(&[value.to_array(ty).expect("the value fits")]).expect("the array has that type");
            let mut bytes = KeyBytes::new();
            assert!(encode(&value, ty, &mut bytes).is_some());
            assert_eq!(bytes.as_slice(), rows.row(0).data(), "{value:?}");
        }
    }
}
