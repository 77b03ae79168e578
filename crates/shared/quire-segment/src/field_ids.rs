//! Parquet field ids, by which readers of table formats such as Iceberg find columns. These readers want a positive id on every field.
//!
//! Quire never reads field ids: it finds a column by its position in the manifest. So files with other ids stay readable.

use arrow::datatypes::Field;
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use quire_types::{ColumnId, ROW_ID_COLUMN};

use crate::members::FIRST_MEMBER;

/// The base of the field ids for array elements, to which the column's id is added. A table reaches such a column id only after a million
/// ADD COLUMNs.
const FIRST_ELEMENT: u32 = 1 << 20;
/// The Parquet field id of the hidden row id column. It is above the ids of array elements, and below those of columns extracted from JSON
/// documents.
const ROW_ID: u32 = FIRST_MEMBER - 1;

/// An upper bound of all field ids in a segment.
pub const LAST: u32 = FIRST_MEMBER + FIRST_ELEMENT;

pub(crate) fn of_column(column: ColumnId) -> u32 {
    if column == ROW_ID_COLUMN { ROW_ID } else { column.0 }
}

/// The field id of the elements of an array column.
pub fn of_element(column: ColumnId) -> u32 {
    FIRST_ELEMENT + column.0
}

/// Returns the field with its Parquet field id set.
pub fn with_field_id(field: Field, id: u32) -> Field {
    field.with_metadata([(PARQUET_FIELD_ID_META_KEY.to_string(), id.to_string())].into())
}
