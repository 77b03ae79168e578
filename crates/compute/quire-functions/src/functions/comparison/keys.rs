//! Comparison keys for values of any type: Arrow compares two keys as PostgreSQL compares their values.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, ListArray};
use arrow::compute::SortOptions;
use arrow::datatypes::{Field, Int32Type};
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::{Collation, KeyKind, KeyRule, SqlType, is_range};
use quire_values::collation::Collator;
use quire_values::keys::compared_keys;
use quire_values::{Arrays, TimeContext, map_elements};

use super::canonical::as_compared;
use super::enums::places_of;
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, form};
use crate::functions::casts::representations::{PINNED, element_field};

/// Name of the kernel that computes a value's comparison key.
pub const KEY: &str = "quire_key";
/// Name of the kernel that maps an array to the array of its elements' comparison keys.
pub const ELEMENT_KEYS: &str = "quire_element_keys";

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let of_value = |call: &Call| keys(&call.arrays[0], &call.fields[0], Some(call.time_context));
    let of_elements = |call: &Call| element_keys(&call.arrays[0], &call.fields[0], Some(call.time_context));
    vec![
        Function::udf(KEY, vec![form(&[Kind::Any], PINNED, of_value)]),
        Function::udf(ELEMENT_KEYS, vec![form(&[Kind::Array], PINNED, of_elements)]),
    ]
}

/// Returns a column's comparison keys, which serve only for equality and need no catalog.
pub fn equal_by(field: &Field, column: &ArrayRef) -> Result<ArrayRef> {
    keys(column, field, None)
}

/// Returns a `bytea` key for each text, or for each array of texts. Two keys are equal if the collation finds the values equal.
pub fn collation_keys(column: &ArrayRef, collation: &Collation) -> std::result::Result<ArrayRef, SqlError> {
    let keys = Collator::of(collation)?.keys(column)?;
    if !keys.data_type().is_nested() {
        return Ok(keys);
    }
    equal_by(&SqlType::Bytea.array().field("", true), &keys).map_err(|error| SqlError::internal(error.to_string()))
}

/// Returns the comparison keys of a column. Without a time context there is no catalog, so enums and stored composite values are their own
/// keys.
pub(crate) fn keys(array: &ArrayRef, field: &Field, time_context: Option<&TimeContext<'_>>) -> Result<ArrayRef> {
    if array.as_list_opt::<i32>().is_some() {
        let arrays = Arrays::of(element_keys(array, field, time_context)?.as_list());
        return as_bytes(&[Arc::new(arrays.lists.clone()), shapes(&arrays)], array);
    }
    if let Some(rows) = array.as_struct_opt().filter(|_| !is_range(array.data_type())) {
        let columns = rows.columns().iter().zip(rows.fields()).map(|(column, field)| keys(column, field, time_context));
        return as_bytes(&columns.collect::<Result<Vec<_>>>()?, array);
    }
    let Some(ty) = SqlType::of_field(field) else { return as_compared(array) };
    match (ty.key_rule(KeyKind::Order), time_context) {
        (KeyRule::Fields(id), Some(session)) => keys(&quire_values::parts(array, id, session).map_err(sql_error)?, field, time_context),
        (KeyRule::Label(id), Some(session)) => places_of(array, id, session),
        (KeyRule::Derived, _) => Ok(compared_keys(array, ty)),
        (KeyRule::Incomparable, Some(session)) if ty != SqlType::Json || session.style().strict_sql => Err(sql_error(SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("could not identify a comparison function for type {}", ty.name()),
        ))),
        _ => as_compared(array),
    }
}

fn element_keys(array: &ArrayRef, field: &Field, time_context: Option<&TimeContext<'_>>) -> Result<ArrayRef> {
    let element = element_field(field).expect("a list's field has elements");
    map_elements(array.as_list(), &|elements| keys(elements, &element, time_context))
}

/// Returns keys that order arrays with equal elements: by their number of dimensions, then by the lengths, and then by the lower bounds.
pub(crate) fn shapes(arrays: &Arrays) -> ArrayRef {
    let numbers = |row: usize| {
        let shape = arrays.shape(row);
        let count = shape.dimensions().len();
        let lengths = (0..count).map(move |at| shape.dimensions()[at].length);
        Some([count as i32].into_iter().chain(lengths).chain((0..count).map(move |at| shape.dimensions()[at].first)).map(Some))
    };
    Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>((0..arrays.lists.len()).map(numbers)))
}

/// Encodes each row of `columns` as bytes that sort as the columns do, with NULL last. A row's result is NULL if `values` is NULL in that
/// row.
pub(crate) fn as_bytes(columns: &[ArrayRef], values: &ArrayRef) -> Result<ArrayRef> {
    let last = SortOptions { descending: false, nulls_first: false };
    let fields = columns.iter().map(|column| SortField::new_with_options(column.data_type().clone(), last)).collect();
    let rows = if columns.is_empty() { None } else { Some(RowConverter::new(fields)?.convert_columns(columns)?) };
    let key = |row: usize| values.is_valid(row).then(|| rows.as_ref().map_or(&[][..], |rows| rows.row(row).data()));
    Ok(Arc::new((0..values.len()).map(key).collect::<BinaryViewArray>()))
}
