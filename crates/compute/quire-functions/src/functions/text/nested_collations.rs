//! Sort keys of values that contain texts: rows, `jsonb`, and arrays.
//!
//! A call lists the collations, as in `0=de,2.1=~und-u-ks-level2`. Before each `=` come the positions of the fields that lead to a text or
//! to a `jsonb`; an array adds no position. After the `=` comes a language tag, with `~` if the collation is nondeterministic.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, new_null_array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, is_range};
use quire_values::collation::Collator;
use quire_values::json::collated_sort_key;
use quire_values::{Arrays, TimeContext, map_elements};

use crate::functions::base::native::{Call, sql_error};
use crate::functions::casts::representations::element_field;
use crate::functions::comparison::coalesce::extreme_by;
use crate::functions::comparison::keys::{as_bytes, keys, shapes};

/// The collators for the texts within a nested value, by the field path to each text.
struct Collators<'a> {
    by_path: Vec<(Vec<usize>, Collator)>,
    time_context: &'a TimeContext<'a>,
}

/// Computes the collation-aware sort keys of the nested values in the first argument.
pub(super) fn value_keys(call: &Call) -> Result<ArrayRef> {
    Collators::of(call, 1)?.bytes(&call.arrays[0], &call.fields[0], &[])
}

/// Maps each array in the first argument to the array of its elements' collation-aware sort keys.
pub(super) fn element_keys(call: &Call) -> Result<ArrayRef> {
    let collators = Collators::of(call, 1)?;
    match call.arrays[0].as_list_opt::<i32>().zip(element_field(&call.fields[0])) {
        Some((lists, element)) => map_elements(lists, &|elements| collators.bytes(elements, &element, &[])),
        None => Ok(new_null_array(call.returns.data_type(), call.rows)),
    }
}

/// Computes `greatest` or `least` of nested values under collations. The first argument is the list of collations.
pub(super) fn extreme(call: &Call, stays: fn(Ordering) -> bool) -> Result<ArrayRef> {
    let collators = Collators::of(call, 0)?;
    extreme_by(&call.arrays[1..], &|place| collators.bytes(&call.arrays[place + 1], &call.fields[place + 1], &[]), stays)
}

impl<'a> Collators<'a> {
    fn of(call: &'a Call, argument: usize) -> Result<Collators<'a>> {
        let invalid = || {
            sql_error(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "the list of collations must be a constant such as \"0=de,1=sv\""))
        };
        let lists = call.text(argument);
        let list = lists.iter().next().unwrap_or(Some("")).ok_or_else(invalid)?;
        if lists.iter().any(|other| other != Some(list)) {
            return Err(invalid());
        }
        let mut by_path = vec![];
        for entry in list.split_terminator(',') {
            let (path, tag) = entry.split_once('=').ok_or_else(invalid)?;
            let path = path.split_terminator('.').map(|place| place.parse::<usize>().map_err(|_| invalid())).collect::<Result<Vec<_>>>()?;
            by_path.push((path, Collator::new(tag.trim_start_matches('~'), !tag.starts_with('~')).map_err(sql_error)?));
        }
        Ok(Collators { by_path, time_context: call.time_context })
    }

    /// Returns the sort keys of a column as bytes. Equal values of one type get equal bytes in all representations.
    fn bytes(&self, array: &ArrayRef, field: &Field, path: &[usize]) -> Result<ArrayRef> {
        quire_kit::cancel::check().map_err(|_| sql_error(SqlError::cancelled()))?;
        if array.logical_null_count() == array.len() {
            return Ok(new_null_array(&DataType::BinaryView, array.len()));
        }
        if let Some((lists, element)) = array.as_list_opt::<i32>().zip(element_field(field)) {
            let arrays = Arrays::of(map_elements(lists, &|elements| self.bytes(elements, &element, path))?.as_list());
            return as_bytes(&[Arc::new(arrays.lists.clone()), shapes(&arrays)], array);
        }
        if let Some(rows) = array.as_struct_opt().filter(|_| !is_range(array.data_type())) {
            let fields = rows.columns().iter().zip(rows.fields()).enumerate();
            let columns = fields.map(|(place, (column, field))| self.bytes(column, field, &[path, &[place]].concat()));
            return as_bytes(&columns.collect::<Result<Vec<_>>>()?, array);
        }
        let collator = self.by_path.iter().find(|(own, _)| own == path).map(|(_, collator)| collator);
        match (SqlType::of_field(field), collator) {
            (Some(SqlType::Composite(id)), _) => {
                self.bytes(&quire_values::parts(array, id, self.time_context).map_err(sql_error)?, field, path)
            }
            (Some(SqlType::Jsonb), _) => {
                let key = |value: &str| {
                    let mut key = vec![];
                    collated_sort_key(value, collator, &mut key);
                    key
                };
                let values = cast(array, &DataType::Utf8View)?;
                Ok(Arc::new(values.as_string_view().iter().map(|value| value.map(key)).collect::<BinaryViewArray>()))
            }
            (Some(ty), Some(collator)) if ty.is_collatable() => {
                let texts = keys(&cast(array, &DataType::Utf8View)?, field, Some(self.time_context))?;
                collator.keys(&texts).map_err(sql_error)
            }
            _ if matches!(array.data_type(), DataType::Decimal128(..)) => {
                let exact = quire_values::cast_to(array, field, SqlType::NUMERIC, self.time_context).map_err(sql_error)?;
                self.bytes(&exact, &SqlType::NUMERIC.field("", true), path)
            }
            _ => as_bytes(&[keys(array, field, Some(self.time_context))?], array),
        }
    }
}
