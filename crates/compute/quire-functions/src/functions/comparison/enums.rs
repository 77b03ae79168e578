//! The order of enums, and `enum_first`, `enum_last` and `enum_range`.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, TypeId};
use quire_values::{TimeContext, invalid_enum_label};

use crate::functions::base::column_builders::int4s;
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf("enum_first", vec![form(&[Kind::Any], ResultType::By(same), |call| each_row(call, <[String]>::first))]),
        Function::udf("enum_last", vec![form(&[Kind::Any], ResultType::By(same), |call| each_row(call, <[String]>::last))]),
        Function::udf(
            "enum_range",
            vec![form(&[Kind::Any], ResultType::By(array), range), form(&[Kind::Any, Kind::Any], ResultType::By(array), range)],
        ),
    ]
}

/// Returns the position of each enum value among its type's labels.
pub(crate) fn places_of(values: &ArrayRef, id: TypeId, time_context: &TimeContext<'_>) -> Result<ArrayRef> {
    let labels = time_context.labels(id).map_err(|e| sql_error(SqlError::from(e)))?;
    let places: HashMap<&str, i32> = labels.iter().map(String::as_str).zip(0..).collect();
    let values = cast(values, &DataType::Utf8View)?;
    let place = |value: &str| places.get(value).copied().ok_or_else(|| invalid_enum_label(value));
    int4s(values.as_string_view().iter().map(|value| value.map(place).transpose()))
}

/// Returns the type of the first argument that is an enum. Fails if there is none.
fn enum_of(fields: &[FieldRef]) -> Result<TypeId> {
    let id = fields.iter().find_map(|field| if let Some(SqlType::Enum(id)) = SqlType::of_field(field) { Some(id) } else { None });
    id.ok_or_else(|| {
        let hint = "Cast a NULL to the type: enum_range(NULL::mood).";
        sql_error(
            SqlError::new(sqlstate::DATATYPE_MISMATCH, "could not determine polymorphic type because input has type unknown")
                .with_hint(hint),
        )
    })
}

fn same(args: &ReturnFieldArgs) -> Result<Field> {
    Ok(SqlType::Enum(enum_of(args.arg_fields)?).field("", true))
}

fn array(args: &ReturnFieldArgs) -> Result<Field> {
    enum_of(args.arg_fields)?;
    Ok(Field::new("", DataType::List(Arc::new(Field::new("item", DataType::Utf8View, true))), true))
}

fn labels<'a>(call: &'a Call<'_>) -> Result<&'a [String]> {
    call.time_context.labels(enum_of(call.fields)?).map_err(|e| sql_error(SqlError::from(e)))
}

fn each_row(call: &Call, of: impl Fn(&[String]) -> Option<&String>) -> Result<ArrayRef> {
    let labels = labels(call)?;
    let Some(label) = of(labels) else {
        return Err(sql_error(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "the enum contains no values")));
    };
    Ok(Arc::new(StringViewArray::from_iter_values(std::iter::repeat_n(label, call.rows))))
}

/// Computes `enum_range`: all labels, or the labels from the first argument to the second. A NULL bound is open.
fn range(call: &Call) -> Result<ArrayRef> {
    let labels = labels(call)?;
    let bounds = call.arrays.iter().map(|array| cast(array, &DataType::Utf8View)).collect::<std::result::Result<Vec<_>, _>>()?;
    let place = |bound: usize, row: usize| -> std::result::Result<Option<usize>, SqlError> {
        let Some(values) = bounds.get(bound).filter(|values| bounds.len() == 2 && values.is_valid(row)) else { return Ok(None) };
        let value = values.as_string_view().value(row);
        labels.iter().position(|label| label == value).map(Some).ok_or_else(|| invalid_enum_label(value))
    };
    call.text_lists((0..call.rows).map(|row| {
        let (first, last) = (place(0, row)?.unwrap_or(0), place(1, row)?.map_or(labels.len(), |last| last + 1));
        Ok(Some(labels.get(first..last).unwrap_or_default().iter().cloned().map(Some).collect()))
    }))
}
