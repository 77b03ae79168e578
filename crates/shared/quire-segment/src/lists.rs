//! SQL arrays, which are lists in Arrow and in Parquet, with one leaf column like every other column.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::datatypes::Field;

use crate::SegmentError;

/// The Parquet path of a list's leaf, below the column's own name.
pub(crate) const LEAF: [&str; 2] = ["list", "element"];

/// Returns the list array with its items transformed by `change`. The items get the name and metadata of `field`.
pub(crate) fn with_items(
    lists: &ArrayRef,
    field: &Field,
    change: impl FnOnce(&ArrayRef) -> Result<ArrayRef, SegmentError>,
) -> Result<ArrayRef, SegmentError> {
    let found = || SegmentError::Inconsistent(format!("a page of lists holds {}", lists.data_type()));
    let lists = lists.as_list_opt::<i32>().ok_or_else(found)?;
    let items = change(lists.values())?;
    let field = Arc::new(field.clone().with_data_type(items.data_type().clone()));
    Ok(Arc::new(ListArray::try_new(field, lists.offsets().clone(), items, lists.nulls().cloned())?))
}
