//! What a folder or an Iceberg snapshot consists of, before any footer is read.

use std::sync::Arc;

use arrow::array::{Array, StringViewArray};
use quire_error::sqlstate;
use quire_segment::missing_datum;
use quire_types::{ColumnDef, Datum, FileInfo, SqlType};
use quire_values::{TimeContext, ValueError, coerce};
use serde::{Deserialize, Serialize};

use crate::iceberg::DeleteFile;

/// The files of a foreign table at one time.
#[derive(Debug, PartialEq)]
pub(crate) struct Listing {
    pub(crate) files: Vec<DataFile>,
    /// How each of the table's columns is found in a file.
    pub(crate) columns: Vec<ColumnMatch>,
}

/// How a table's column is found among a file's columns: by field id if both have one, else by name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ColumnMatch {
    pub(crate) field_id: Option<i32>,
    pub(crate) names: Vec<String>,
    /// The column's value in a file that lacks the column.
    pub(crate) default: Option<Datum>,
}

/// A Parquet file, with what its path or its manifest says about its rows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DataFile {
    pub(crate) file: FileInfo,
    pub(crate) rows: Option<u64>,
    /// The table's columns that have one value in all rows, by position. The file's own column of that name is not read.
    pub(crate) constants: Vec<(usize, Option<Datum>)>,
    pub(crate) bounds: Vec<ColumnBounds>,
    pub(crate) deletes: Vec<Arc<DeleteFile>>,
}

/// The bounds of a table's column in one file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ColumnBounds {
    /// The column's position in the table.
    pub(crate) column: usize,
    pub(crate) min: Option<Datum>,
    pub(crate) max: Option<Datum>,
    pub(crate) nulls: Option<u64>,
}

impl Listing {
    /// Estimates the size of the listing in memory.
    pub(crate) fn bytes(&self) -> usize {
        let of_file = |data: &DataFile| {
            let names = data.file.path.len() + data.file.etag.len();
            size_of::<DataFile>() + names + (data.constants.len() + data.bounds.len()) * size_of::<ColumnBounds>()
        };
        self.files.iter().map(of_file).sum()
    }
}

/// Converts a value in PostgreSQL's text form to a constant of a column. Times without a zone are in UTC.
pub(crate) fn constant(text: &str, column: &ColumnDef) -> Result<Option<Datum>, ValueError> {
    let text = Arc::new(StringViewArray::from(vec![text]));
    let value = coerce(text, &SqlType::Text.field("", true), column, "", &TimeContext::new("UTC", 0))?;
    match missing_datum(&value) {
        None if value.is_valid(0) => {
            Err(ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("a partition's value cannot be of type {}", column.ty.name())))
        }
        datum => Ok(datum),
    }
}
