//! Arrays of SQL, which Arrow has as lists: in a Parquet file they are lists, too, with one leaf as every other column.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::datatypes::Field;

use crate::SegmentError;

/// What Parquet calls the leaf of a list, below the column's own name.
pub(crate) const LEAF: [&str; 2] = ["list", "element"];

/// The lists with other items in the places of their own. The items get the name and the metadata of `field`.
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
