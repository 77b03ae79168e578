//! Rows and composite values: constructing them, reading and setting their fields, and filling them from JSON.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringViewBuilder, StructArray, new_empty_array};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::{AttributeDef, SqlType, TypeId};
use quire_values::json::{self, kind, member};
use quire_values::{TimeContext, ValueError};

use super::subqueries::present;
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form, variadic};
use crate::functions::casts::representations::PINNED;
use crate::functions::json::input_texts::input_text;

use Kind::{Any, Bool, Json, Jsonb, Text};

/// Name of the kernel that converts a JSON value to input text for the type of its second argument.
pub const PART_TEXT: &str = "quire_part_text";
/// Name of the kernel that builds a row (an Arrow struct) from its arguments.
pub const RECORD: &str = "quire_record";
/// Name of the kernel `quire_attribute(row, position)`, which returns one field of a row.
pub const ATTRIBUTE: &str = "quire_attribute";
/// Name of the kernel `quire_set_attribute(row, value, position)`, which replaces one field of a composite value.
pub const SET_ATTRIBUTE: &str = "quire_set_attribute";

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let populate = |name, document| Function::of(name, Volatility::Stable, vec![form(document, ResultType::By(row_type), populated)]);
    vec![
        Function::udf(RECORD, vec![variadic(&[Any], PINNED, of_fields)]),
        Function::of(ATTRIBUTE, Volatility::Stable, vec![form(&[Any, Kind::Int4], PINNED, one_field)]),
        Function::of(SET_ATTRIBUTE, Volatility::Stable, vec![form(&[Any, Any, Kind::Int4], PINNED, with_field)]),
        Function::of("quire_is_null_row", Volatility::Stable, vec![form(&[Any], ResultType::Is(Bool), is_null)]),
        Function::of("quire_is_whole_row", Volatility::Stable, vec![form(&[Any], ResultType::Is(Bool), is_not_null)]),
        Function::of(PART_TEXT, Volatility::Stable, vec![form(&[Json, Any], ResultType::Is(Text), part_text)]),
        populate("json_populate_record", &[Any, Json]),
        populate("jsonb_populate_record", &[Any, Jsonb]),
    ]
}

fn refused(error: ValueError) -> DataFusionError {
    sql_error(SqlError::from(error))
}

/// Returns the id of a column's composite type, if it has one.
fn type_of(field: &Field) -> Option<TypeId> {
    match SqlType::of_rows(field).or_else(|| SqlType::of_field(field)) {
        Some(SqlType::Composite(id)) => Some(id),
        _ => None,
    }
}

// --- parts --------------------------------------------------------------------------------------

fn of_fields(call: &Call) -> Result<ArrayRef> {
    let DataType::Struct(fields) = call.returns.data_type() else { return Err(DataFusionError::Internal("a row is a struct".into())) };
    Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), call.arrays.clone(), None, call.rows)?))
}

/// Returns the field position in a call's last argument; `None` for a batch without rows.
fn place(call: &Call) -> Option<usize> {
    call.int4(call.arrays.len() - 1).values().first().map(|place| *place as usize)
}

/// Returns the composite type of the first argument, and the name of its attribute at the position `place`.
fn attribute(call: &Call, place: usize) -> Result<(TypeId, String)> {
    let id = type_of(&call.fields[0]).ok_or_else(|| DataFusionError::Internal("only rows have fields".into()))?;
    let attributes = call.time_context.attributes(id).map_err(refused)?;
    let found = attributes.iter().filter(|attribute| !attribute.is_dropped).nth(place);
    Ok((id, found.ok_or_else(|| DataFusionError::Internal("a composite type has lost an attribute".into()))?.name.clone()))
}

fn one_field(call: &Call) -> Result<ArrayRef> {
    let Some(place) = place(call) else { return Ok(new_empty_array(call.returns.data_type())) };
    if let Some(rows) = call.arrays[0].as_struct_opt() {
        return Ok(take(rows.column(place), &present(rows), None)?);
    }
    let (id, name) = attribute(call, place)?;
    quire_values::part(&call.arrays[0], id, &name, call.time_context).map_err(refused)
}

fn with_field(call: &Call) -> Result<ArrayRef> {
    let Some(place) = place(call) else { return Ok(new_empty_array(call.returns.data_type())) };
    let (id, name) = attribute(call, place)?;
    quire_values::with_part(&call.arrays[0], id, &name, &call.arrays[1], call.time_context).map_err(refused)
}

fn is_null(call: &Call) -> Result<ArrayRef> {
    judged(call, |parts, row| parts.is_null(row) || parts.columns().iter().all(|column| column.is_null(row)))
}

fn is_not_null(call: &Call) -> Result<ArrayRef> {
    judged(call, |parts, row| parts.is_valid(row) && parts.columns().iter().all(|column| column.is_valid(row)))
}

fn judged(call: &Call, judge: impl Fn(&StructArray, usize) -> bool) -> Result<ArrayRef> {
    let parts = as_structs(&call.arrays[0], &call.fields[0], call.time_context)?;
    let parts = parts.as_struct();
    Ok(Arc::new((0..call.rows).map(|row| Some(judge(parts, row))).collect::<BooleanArray>()))
}

fn as_structs(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<ArrayRef> {
    match type_of(field) {
        _ if matches!(array.data_type(), DataType::Struct(_)) => Ok(array.clone()),
        Some(id) => quire_values::parts(array, id, time_context).map_err(refused),
        None => Err(DataFusionError::Internal("only rows have parts".into())),
    }
}

// --- JSON ---------------------------------------------------------------------------------------

/// Returns the result field of `json_populate_record`: the composite type of the first argument.
fn row_type(args: &ReturnFieldArgs) -> Result<Field> {
    match type_of(&args.arg_fields[0]).filter(|id| *id != TypeId::RECORD) {
        Some(id) => Ok(SqlType::Composite(id).field("", true)),
        None => {
            let error = SqlError::new(sqlstate::DATATYPE_MISMATCH, "first argument of json_populate_record must be a row type");
            Err(sql_error(error.with_hint("Cast it to one: json_populate_record(NULL::address, ...).")))
        }
    }
}

fn populated(call: &Call) -> Result<ArrayRef> {
    let Some(SqlType::Composite(id)) = SqlType::of_field(call.returns) else {
        return Err(DataFusionError::Internal("a row is made of a composite type".into()));
    };
    let bases = match call.arrays[0].data_type() {
        DataType::Struct(_) => {
            quire_values::composed(&call.arrays[0], &call.fields[0], id, quire_values::CastKind::Cast, call.time_context)
                .map_err(refused)?
        }
        _ => cast(&call.arrays[0], &DataType::Utf8View)?,
    };
    let mut rows = StringViewBuilder::with_capacity(call.rows);
    for (base, document) in bases.as_string_view().iter().zip(call.text(1)) {
        match document {
            Some(document) => rows.append_value(row_of(document, id, base, call).map_err(refused)?),
            None => rows.append_option(base),
        }
    }
    Ok(Arc::new(rows.finish()))
}

/// Builds a composite value from a JSON object, filling each attribute from the member of the same name, or else from `base`.
fn row_of(document: &str, id: TypeId, base: Option<&str>, call: &Call) -> std::result::Result<String, ValueError> {
    let document = quire_values::trimmed(document);
    if kind(document) != json::Kind::Object {
        let what = if kind(document) == json::Kind::Array { "an array" } else { "a scalar" };
        return Err(ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("cannot call {} on {what}", call.returns.name())));
    }
    quire_values::filled(id, base, call.time_context, |attribute: &AttributeDef| {
        let found = member(document, &json::Key::of(&attribute.name), false);
        found.map(|value| input_text(value, attribute.ty, call.time_context)).transpose()
    })
}

fn part_text(call: &Call) -> Result<ArrayRef> {
    let ty = SqlType::of_rows(&call.fields[1]).or_else(|| SqlType::of_field(&call.fields[1])).unwrap_or(SqlType::Text);
    call.texts(call.text(0).iter().map(|part| match part {
        Some(part) => Ok(input_text(part, ty, call.time_context)?),
        None => Ok(None),
    }))
}
