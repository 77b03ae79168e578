//! Enums in the order of their values, where labels would be in that of the alphabet: `quire_enum_place(value, 'type')`, which is compared and
//! sorted by, `greatest` and `least`; and `enum_first`, `enum_last` and `enum_range`.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringViewArray, new_empty_array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ReturnFieldArgs, ScalarUDF, lit};
use quire_types::{SqlType, TypeId};

use super::arrays::arrays_of;
use super::column_builders::int4s;
use super::native::{Call, sql_error};
use super::overloads::{Function, Gives, Kind, form, variadic};
use crate::SqlError;
use crate::values::Home;

const PLACE: &str = "quire_enum_place";
const PLACES: &str = "quire_enum_places";
/// The functions that [`enum_place`] calls.
pub const ENUM_PLACES: [&str; 2] = [PLACE, PLACES];
/// The function's name. It gives an array of its argument's type.
pub const ENUM_RANGE: &str = "enum_range";

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf("enum_first", vec![form(&[Kind::Any], Gives::By(same), |call| each_row(call, <[String]>::first))]),
        Function::udf("enum_last", vec![form(&[Kind::Any], Gives::By(same), |call| each_row(call, <[String]>::last))]),
        Function::udf(
            ENUM_RANGE,
            vec![form(&[Kind::Any], Gives::By(array), range), form(&[Kind::Any, Kind::Any], Gives::By(array), range)],
        ),
    ]
}

/// What an enum is sorted by.
pub(super) fn place() -> ScalarUDF {
    Function::udf(PLACE, vec![form(&[Kind::Any, Kind::Text], Gives::Is(Kind::Int4), places)])
}

/// Where a value stands in its type, or the items of an array do.
pub fn enum_place(value: Expr, ty: SqlType) -> Expr {
    let (function, ty) = match ty.element() {
        Some(item) => (Function::udf(PLACES, vec![form(&[Kind::Array, Kind::Text], Gives::List(Kind::Int4), places)]), item),
        None => (place(), ty),
    };
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), vec![value, lit(ty.name())]))
}

fn places(call: &Call) -> Result<ArrayRef> {
    if call.rows == 0 {
        return Ok(new_empty_array(call.returns.data_type()));
    }
    let ty = call.text(1).iter().flatten().next().and_then(SqlType::parse_name);
    let Some(SqlType::Enum(id)) = ty else { return Err(DataFusionError::Internal("the type of an enum is a constant".into())) };
    if call.arrays[0].as_list_opt::<i32>().is_some() {
        return Ok(Arc::new(lists_of_places(&arrays_of(&call.arrays[0])?.lists, id, call.home)?));
    }
    places_of(&call.arrays[0], id, call.home)
}

/// Where values stand in their type.
pub(super) fn places_of(values: &ArrayRef, id: TypeId, home: &Home<'_>) -> Result<ArrayRef> {
    let labels = home.labels(id).map_err(|e| sql_error(SqlError::from(e)))?;
    let places: HashMap<&str, i32> = labels.iter().map(String::as_str).zip(0..).collect();
    let values = cast(values, &DataType::Utf8View)?;
    let place = |value: &str| places.get(value).copied().ok_or_else(|| none_of(value));
    int4s(values.as_string_view().iter().map(|value| value.map(place).transpose()))
}

/// Likewise for lists of values.
pub(super) fn lists_of_places(lists: &ListArray, id: TypeId, home: &Home<'_>) -> Result<ListArray> {
    let item = Arc::new(Field::new("item", DataType::Int32, true));
    Ok(ListArray::new(item, lists.offsets().clone(), places_of(lists.values(), id, home)?, lists.nulls().cloned()))
}

/// A value of which only we know that it is of the enum, or of another type that is kept as text, or an array of such values.
pub fn enum_value(value: Expr, ty: SqlType) -> Expr {
    let as_it_is = |call: &Call| -> Result<ArrayRef> { Ok(cast(&call.arrays[0], call.returns.data_type())?) };
    let function = Function::udf("quire_enum_value", vec![form(&[Kind::Any, Kind::Text], Gives::By(named_last), as_it_is)]);
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), vec![value, lit(ty.name())]))
}

/// What `greatest` or `least` gives of values of an enum: NULLs do not count.
pub fn enum_choice(mut values: Vec<Expr>, ty: SqlType, greatest: bool) -> Expr {
    values.push(lit(ty.name()));
    let function = if greatest { CHOICES[0] } else { CHOICES[1] };
    let run: fn(&Call) -> Result<ArrayRef> = if greatest { |call| chosen(call, true) } else { |call| chosen(call, false) };
    let function = Function::udf(function, vec![variadic(&[Kind::Any], Gives::By(named_last), run)]);
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), values))
}

const CHOICES: [&str; 2] = ["quire_enum_greatest", "quire_enum_least"];

/// The type whose name is the last argument.
pub(super) fn named_last(args: &ReturnFieldArgs) -> Result<Field> {
    let name = args.scalar_arguments.last().copied().flatten().and_then(|name| name.try_as_str().flatten());
    let ty = name.and_then(SqlType::parse_name);
    ty.map(|ty| ty.field("", true)).ok_or_else(|| DataFusionError::Internal("the type of an enum is a constant".into()))
}

fn chosen(call: &Call, greatest: bool) -> Result<ArrayRef> {
    let Some(SqlType::Enum(id)) = SqlType::of_field(call.returns) else {
        return Err(DataFusionError::Internal("a choice of enums gives an enum".into()));
    };
    let labels = call.home.labels(id).map_err(|e| sql_error(SqlError::from(e)))?;
    let (_, values) = call.arrays.split_last().ok_or_else(|| DataFusionError::Internal("a choice has arguments".into()))?;
    let values = values.iter().map(|array| cast(array, &DataType::Utf8View)).collect::<std::result::Result<Vec<_>, _>>()?;
    call.texts((0..call.rows).map(|row| {
        let mut found: Option<usize> = None;
        for array in values.iter().filter(|array| array.is_valid(row)) {
            let value = array.as_string_view().value(row);
            let place = labels.iter().position(|label| label == value).ok_or_else(|| none_of(value))?;
            found = Some(found.map_or(place, |found| if greatest { found.max(place) } else { found.min(place) }));
        }
        Ok(found.map(|place| labels[place].as_str()))
    }))
}

/// What is no value of the type: a constant in quotes beside enums, as in a UNION.
pub(super) fn none_of(value: &str) -> SqlError {
    SqlError::new("22P02", format!("invalid input value for enum: \"{value}\""))
}

/// The enum that a call is about: of the first argument that is one.
fn enum_of(fields: &[FieldRef]) -> Result<TypeId> {
    let id = fields.iter().find_map(|field| if let Some(SqlType::Enum(id)) = SqlType::of_field(field) { Some(id) } else { None });
    id.ok_or_else(|| {
        let hint = "Cast a NULL to the type: enum_range(NULL::mood).";
        sql_error(SqlError::new("42804", "could not determine polymorphic type because input has type unknown").with_hint(hint))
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
    call.home.labels(enum_of(call.fields)?).map_err(|e| sql_error(SqlError::from(e)))
}

fn each_row(call: &Call, of: impl Fn(&[String]) -> Option<&String>) -> Result<ArrayRef> {
    let labels = labels(call)?;
    let Some(label) = of(labels) else { return Err(sql_error(SqlError::new("55000", "the enum contains no values"))) };
    Ok(Arc::new(StringViewArray::from_iter_values(std::iter::repeat_n(label, call.rows))))
}

/// All values, or those from the first argument to the second, of which either may be NULL.
fn range(call: &Call) -> Result<ArrayRef> {
    let labels = labels(call)?;
    let bounds = call.arrays.iter().map(|array| cast(array, &DataType::Utf8View)).collect::<std::result::Result<Vec<_>, _>>()?;
    let place = |bound: usize, row: usize| -> std::result::Result<Option<usize>, SqlError> {
        let Some(values) = bounds.get(bound).filter(|values| bounds.len() == 2 && values.is_valid(row)) else { return Ok(None) };
        let value = values.as_string_view().value(row);
        labels.iter().position(|label| label == value).map(Some).ok_or_else(|| none_of(value))
    };
    call.text_lists((0..call.rows).map(|row| {
        let (first, last) = (place(0, row)?.unwrap_or(0), place(1, row)?.map_or(labels.len(), |last| last + 1));
        Ok(Some(labels.get(first..last).unwrap_or_default().iter().cloned().map(Some).collect()))
    }))
}
