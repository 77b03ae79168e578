//! Values of composite types: their parts, how they compare, and rows made of JSON.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder, BooleanArray, ListArray, StringViewBuilder, StructArray};
use arrow::compute::{SortOptions, cast, take};
use arrow::datatypes::{DataType, Field};
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Expr, ReturnFieldArgs, ScalarUDF, Volatility, lit};
use quire_types::{AttributeDef, SqlType, TypeId};

use super::canonical::canonical_array;
use super::compared_keys::compared_keys;
use super::enums::{named_last, places_of};
use super::intervals::lengths;
use super::native::{Call, plain, sql_error};
use super::overloads::{Function, Gives, Kind, constant_text, form, variadic};
use super::rows::present;
use crate::SqlError;
use crate::json::{self, items, kind, member};
use crate::values::{self, Arrays, Home, ValueError};

use Kind::{Any, Bool, Json, Jsonb, Text};

/// The function that gives what the input function of its second argument's type takes for a part of a document.
pub const PART_TEXT: &str = "quire_part_text";
/// The function that sets a part of a composite's value: the value, what is set, the names on the way to the part, the type.
pub const SET_ATTRIBUTE: &str = "quire_set_attribute";

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let populate = |name, document| Function::of(name, Volatility::Stable, vec![form(document, Gives::By(row_type), populated)]);
    vec![
        Function::of(SET_ATTRIBUTE, Volatility::Stable, vec![variadic(&[Any, Any, Text], Gives::By(named_last), set)]),
        Function::of(PART_TEXT, Volatility::Stable, vec![form(&[Json, Any], Gives::Is(Text), part_text)]),
        populate("json_populate_record", &[Any, Json]),
        populate("jsonb_populate_record", &[Any, Jsonb]),
    ]
}

fn refused(error: ValueError) -> DataFusionError {
    sql_error(SqlError::from(error))
}

/// The composite type that a column is of.
fn type_of(field: &Field) -> Option<TypeId> {
    match SqlType::of_rows(field).or_else(|| SqlType::of_field(field)) {
        Some(SqlType::Composite(id)) => Some(id),
        _ => None,
    }
}

// --- parts --------------------------------------------------------------------------------------

/// A part of a row by its name. `ty` is its type where the row is a composite's value.
pub fn attribute(row: Expr, name: &str, ty: Option<SqlType>) -> Expr {
    let function =
        Function::of("quire_attribute", Volatility::Stable, vec![form(&[Any, Text, Text], Gives::By(attribute_field), one_part)]);
    function.call(vec![row, lit(name), lit(ty.map_or_else(String::new, SqlType::name))])
}

/// A name that begins with that of a column of a composite type, `home.zip`: it can only be a relation's, and there is none.
pub fn missing_relation(name: &str) -> Expr {
    let run = |_: &Call| -> Result<ArrayRef> { Err(DataFusionError::Internal("there is no such relation".into())) };
    Function::of("quire_missing_relation", Volatility::Immutable, vec![form(&[Text], Gives::By(no_relation), run)]).call(vec![lit(name)])
}

fn no_relation(args: &ReturnFieldArgs) -> Result<Field> {
    let name = constant_text(args, 0).unwrap_or_default();
    Err(sql_error(SqlError::new("42P01", format!("missing FROM-clause entry for table \"{name}\""))))
}

fn attribute_field(args: &ReturnFieldArgs) -> Result<Field> {
    let DataType::Struct(fields) = args.arg_fields[0].data_type() else { return named_last(args) };
    let name = constant_text(args, 1).unwrap_or_default();
    let found = fields.iter().find(|field| field.name() == name);
    let missing = || SqlError::new("42703", format!("could not identify column \"{name}\" in record data type"));
    Ok(found.ok_or_else(|| sql_error(missing()))?.as_ref().clone().with_nullable(true))
}

fn one_part(call: &Call) -> Result<ArrayRef> {
    let Some(name) = call.text(1).iter().flatten().next() else {
        return Ok(arrow::array::new_null_array(call.returns.data_type(), call.rows));
    };
    match call.arrays[0].as_struct_opt() {
        Some(rows) => {
            let column =
                rows.column_by_name(name).ok_or_else(|| DataFusionError::Internal("a row has the field that was found in it".into()))?;
            Ok(take(column, &present(rows), None)?)
        }
        None => {
            let id = type_of(&call.fields[0]).ok_or_else(|| DataFusionError::Internal("only rows have parts".into()))?;
            values::part(&call.arrays[0], id, name, call.home).map_err(refused)
        }
    }
}

fn set(call: &Call) -> Result<ArrayRef> {
    let Some(SqlType::Composite(id)) = SqlType::of_field(call.returns) else {
        return Err(DataFusionError::Internal("only values of composite types have parts that can be set".into()));
    };
    if call.rows == 0 {
        return Ok(arrow::array::new_empty_array(call.returns.data_type()));
    }
    let names = 2..call.arrays.len() - 1;
    let path: Vec<&str> = names.map(|at| call.text(at).value(0)).collect();
    values::with_part(&call.arrays[0], id, &path, (&call.arrays[1], call.fields[1].as_ref()), call.home).map_err(refused)
}

/// Whether a composite's value is NULL to IS NULL: all of it is.
pub fn is_null_row(row: Expr) -> Expr {
    let run = |call: &Call| judged(call, |parts, row| parts.is_null(row) || parts.columns().iter().all(|column| column.is_null(row)));
    Function::of("quire_is_null_row", Volatility::Stable, vec![form(&[Any], Gives::Is(Bool), run)]).call(vec![row])
}

/// Whether it is NOT NULL: none of it is.
pub fn is_whole_row(row: Expr) -> Expr {
    let run = |call: &Call| judged(call, |parts, row| parts.is_valid(row) && parts.columns().iter().all(|column| column.is_valid(row)));
    Function::of("quire_is_whole_row", Volatility::Stable, vec![form(&[Any], Gives::Is(Bool), run)]).call(vec![row])
}

fn judged(call: &Call, judge: impl Fn(&StructArray, usize) -> bool) -> Result<ArrayRef> {
    let parts = as_structs(&call.arrays[0], &call.fields[0], call.home)?;
    let parts = parts.as_struct();
    Ok(Arc::new((0..call.rows).map(|row| Some(judge(parts, row))).collect::<BooleanArray>()))
}

fn as_structs(array: &ArrayRef, field: &Field, home: &Home<'_>) -> Result<ArrayRef> {
    match type_of(field) {
        _ if matches!(array.data_type(), DataType::Struct(_)) => Ok(array.clone()),
        Some(id) => values::parts(array, id, home).map_err(refused),
        None => Err(DataFusionError::Internal("only rows have parts".into())),
    }
}

// --- order --------------------------------------------------------------------------------------

/// What rows and arrays are compared, grouped and ordered by: part by part, NULL after all else.
pub fn row_key(row: Expr) -> Expr {
    let bytes = Gives::By(|_| plain(DataType::BinaryView));
    let run = |call: &Call| match call.arrays[0].data_type() {
        // A NULL that had no type is a text by now.
        _ if call.arrays[0].logical_null_count() == call.arrays[0].len() => {
            Ok(arrow::array::new_null_array(&DataType::BinaryView, call.rows))
        }
        DataType::List(_) => as_bytes(&[compared_by(&call.arrays[0], &call.fields[0], call.home)?], &call.arrays[0]),
        _ => compared_by(&call.arrays[0], &call.fields[0], call.home),
    };
    Function::of("quire_row_key", Volatility::Stable, vec![form(&[Any], bytes, run)]).call(vec![row])
}

/// An array whose bytes compare as the values do.
pub(super) fn compared_by(array: &ArrayRef, field: &Field, home: &Home<'_>) -> Result<ArrayRef> {
    if let DataType::List(item) = array.data_type() {
        let noted = SqlType::of_field(field).and_then(SqlType::element).map(|ty| Arc::new(ty.field("item", true)));
        let arrays = Arrays::of(array.as_list());
        let lists = &arrays.lists;
        let items = compared_by(lists.values(), noted.as_ref().unwrap_or(item), home)?;
        let item = Arc::new(Field::new("item", items.data_type().clone(), true));
        let lists = ListArray::try_new(item, lists.offsets().clone(), items, lists.nulls().cloned())?;
        return Ok(Arc::new(arrays.with_lists(lists).kept()));
    }
    if type_of(field).is_some() {
        return keys(as_structs(array, field, home)?.as_struct(), home);
    }
    match SqlType::of_field(field) {
        Some(SqlType::Enum(id)) => places_of(array, id, home),
        Some(ty) if ty.has_keys() => Ok(compared_keys(&cast(array, &DataType::Utf8View)?, ty)),
        Some(SqlType::Interval) => lengths(array),
        Some(ty @ (SqlType::Json | SqlType::Jsonpath)) => {
            Err(sql_error(SqlError::new("42883", format!("could not identify a comparison function for type {}", ty.name()))))
        }
        _ => Ok(canonical_array(array)),
    }
}

fn keys(rows: &StructArray, home: &Home<'_>) -> Result<ArrayRef> {
    let columns = rows.columns().iter().zip(rows.fields()).map(|(column, field)| compared_by(column, field, home));
    as_bytes(&columns.collect::<Result<Vec<_>>>()?, rows)
}

/// Columns as bytes in their order; NULL where `rows` are.
fn as_bytes(columns: &[ArrayRef], rows: &dyn Array) -> Result<ArrayRef> {
    let mut keys = BinaryViewBuilder::with_capacity(rows.len());
    if columns.is_empty() {
        (0..rows.len()).for_each(|row| if rows.is_valid(row) { keys.append_value([]) } else { keys.append_null() });
        return Ok(Arc::new(keys.finish()));
    }
    let last = SortOptions { descending: false, nulls_first: false };
    let fields = columns.iter().map(|column| SortField::new_with_options(column.data_type().clone(), last)).collect();
    let encoded = RowConverter::new(fields)?.convert_columns(columns)?;
    for (row, key) in encoded.iter().enumerate() {
        if rows.is_valid(row) { keys.append_value(key.as_ref()) } else { keys.append_null() }
    }
    Ok(Arc::new(keys.finish()))
}

// --- JSON ---------------------------------------------------------------------------------------

/// The type of the first argument, which says what is wanted.
fn row_type(args: &ReturnFieldArgs) -> Result<Field> {
    match type_of(&args.arg_fields[0]).filter(|id| *id != TypeId::RECORD) {
        Some(id) => Ok(SqlType::Composite(id).field("", true)),
        None => {
            let error = SqlError::new("42804", "first argument of json_populate_record must be a row type");
            Err(sql_error(error.with_hint("Cast it to one: json_populate_record(NULL::address, ...).")))
        }
    }
}

fn populated(call: &Call) -> Result<ArrayRef> {
    let Some(SqlType::Composite(id)) = SqlType::of_field(call.returns) else {
        return Err(DataFusionError::Internal("a row is made of a composite type".into()));
    };
    let bases = match call.arrays[0].data_type() {
        DataType::Struct(_) => values::composed(&call.arrays[0], &call.fields[0], id, values::Way::Cast, call.home).map_err(refused)?,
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

/// The members of an object as the parts that are called like them.
fn row_of(document: &str, id: TypeId, base: Option<&str>, call: &Call) -> std::result::Result<String, ValueError> {
    let document = values::trimmed(document);
    if kind(document) != json::Kind::Object {
        let what = if kind(document) == json::Kind::Array { "an array" } else { "a scalar" };
        return Err(ValueError::new("22023", format!("cannot call {} on {what}", call.returns.name())));
    }
    values::filled(id, base, call.home, |attribute: &AttributeDef| {
        let found = member(document, &json::Key::of(&attribute.name), false);
        found.map(|value| input_text(value, attribute.ty, call.home)).transpose()
    })
}

fn part_text(call: &Call) -> Result<ArrayRef> {
    let ty = SqlType::of_rows(&call.fields[1]).or_else(|| SqlType::of_field(&call.fields[1])).unwrap_or(SqlType::Text);
    call.texts(call.text(0).iter().map(|part| match part {
        Some(part) => Ok(input_text(part, ty, call.home)?),
        None => Ok(None),
    }))
}

/// What the input function of a type is given for a part of a document: NULL for null.
pub fn input_text(value: &str, ty: SqlType, home: &Home<'_>) -> std::result::Result<Option<String>, ValueError> {
    let value = values::trimmed(value);
    Ok(match (kind(value), ty) {
        (json::Kind::Null, _) => None,
        (_, SqlType::Json | SqlType::Jsonb) => Some(value.to_string()),
        (json::Kind::String, _) => Some(json::plain(value).into_owned()),
        (json::Kind::Array, SqlType::Array(item)) => {
            // JSON has no other way to write several dimensions.
            let are_lists =
                items(value).any(|part| kind(part) == json::Kind::Array) && !matches!(item.ty(), SqlType::Json | SqlType::Jsonb);
            let of = if are_lists { ty } else { item.ty() };
            let items = items(value).map(|part| input_text(part, of, home)).collect::<std::result::Result<Vec<_>, _>>()?;
            Some(values::array_literal(&items, are_lists))
        }
        (json::Kind::Object, SqlType::Hstore) => {
            let pair = |(key, part)| Ok((json::plain(key).into_owned(), input_text(part, SqlType::Text, home)?));
            Some(values::hstore::write(values::hstore::ordered(
                quire_types::json::members(value).map(pair).collect::<std::result::Result<_, ValueError>>()?,
            )))
        }
        (json::Kind::Object, SqlType::Composite(id)) => {
            let attributes = home.attributes(id)?;
            let present = attributes.iter().filter(|attribute| !attribute.is_dropped);
            let parts = present.map(|attribute| match member(value, &json::Key::of(&attribute.name), false) {
                Some(part) => input_text(part, attribute.ty, home),
                None => Ok(None),
            });
            Some(values::joined(&parts.collect::<std::result::Result<Vec<_>, _>>()?))
        }
        _ => Some(value.to_string()),
    })
}
