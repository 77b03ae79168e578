//! Reads the arguments that are arrays.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringViewArray};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use quire_error::SqlError;
use quire_types::SqlType;
use quire_values::Arrays;

use super::column_builders::Row;
use super::native::Call;

pub(crate) fn item_of(ty: &DataType) -> Option<&DataType> {
    match ty {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Some(item.data_type()),
        _ => None,
    }
}

pub(crate) fn list_of(item: DataType) -> DataType {
    DataType::List(Arc::new(Field::new("item", item, true)))
}

/// Reads a column of any Arrow list type, or of untyped NULLs, as SQL arrays.
pub(crate) fn arrays_of(array: &ArrayRef) -> Result<Arrays> {
    let item = item_of(array.data_type()).cloned().unwrap_or(DataType::Null);
    Ok(Arrays::of(arrow::compute::cast(array, &list_of(item))?.as_list::<i32>()))
}

/// Returns the field of an array's elements. Their SQL type comes from the metadata of the array's field, if it has any.
pub(crate) fn item_field(array: &Field, item: &Field) -> Field {
    SqlType::of_field(array).and_then(SqlType::element).map_or_else(|| item.clone(), |ty| ty.field("item", true))
}

/// Reads a column of text arrays into a vector of strings for each row.
pub(crate) fn list_of_texts(array: &ArrayRef) -> Result<Vec<Option<Vec<Option<String>>>>> {
    let lists = arrow::compute::cast(array, &SqlType::Text.array().arrow())?;
    let lists = arrays_of(&lists)?.lists;
    Ok(lists.iter().map(|l| l.map(|l| l.as_string_view().iter().map(|v| v.map(str::to_string)).collect())).collect())
}

/// A column of text arrays, such as JSON paths or lists of keys, which may be given as quoted array literals. An array that repeats in
/// consecutive rows is parsed once.
pub(crate) struct Paths {
    texts: Option<StringViewArray>,
    lists: Option<ListArray>,
    /// The elements of the most recently read text array. `row` is the row that it came from.
    path: Vec<Option<String>>,
    row: Option<usize>,
}

impl Paths {
    pub(crate) fn of(column: &ArrayRef) -> Result<Paths> {
        let (mut texts, mut lists) = (None, None);
        if column.data_type().is_nested() {
            let list = DataType::List(Field::new("item", DataType::Utf8View, true).into());
            lists = Some(arrays_of(&arrow::compute::cast(column, &list)?)?.lists);
        } else {
            texts = Some(arrow::compute::cast(column, &DataType::Utf8View)?.as_string_view().clone());
        }
        Ok(Paths { texts, lists, path: vec![], row: None })
    }

    pub(crate) fn at(&mut self, row: usize) -> std::result::Result<Option<&[Option<String>]>, SqlError> {
        if let Some(texts) = &self.texts {
            if texts.is_null(row) {
                return Ok(None);
            }
            if self.row.is_none_or(|last| texts.value(last) != texts.value(row)) {
                self.path = quire_values::array_items(texts.value(row))?;
                self.row = Some(row);
            }
        } else if let Some(lists) = &self.lists {
            if lists.is_null(row) {
                return Ok(None);
            }
            let steps = lists.value(row);
            let steps = steps.as_string_view();
            let is_last = self.row.is_some() && steps.iter().eq(self.path.iter().map(Option::as_deref));
            if !is_last {
                self.path = steps.iter().map(|step| step.map(str::to_string)).collect();
                self.row = Some(row);
            }
        }
        Ok(Some(&self.path))
    }
}

/// Calls `f` with each row's first argument and the text array in the argument `path`. A row is NULL if any argument is NULL.
pub(crate) fn each_path<'c, R>(
    call: &'c Call,
    path: usize,
    mut f: impl FnMut(usize, &'c str, &[Option<String>]) -> Row<R>,
) -> Result<impl Iterator<Item = Row<R>>> {
    let (documents, mut paths) = (call.text(0), Paths::of(&call.arrays[path])?);
    let has_null = move |row: usize| call.arrays.iter().any(|array| array.is_null(row));
    Ok((0..call.rows).map(move |row| match paths.at(row)? {
        Some(path) if !has_null(row) => f(row, documents.value(row), path),
        _ => Ok(None),
    }))
}
