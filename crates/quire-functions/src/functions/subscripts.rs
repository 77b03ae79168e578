//! `array[i]`, `array[i][j]` and `array[i:j]`: what lies outside of an array is NULL, and its slice there is empty. No number counts from the end.
//!
//! All subscripts of an array count together: `a[1][2]` is an item of an array of two dimensions, and nothing of any other. The planner takes one after
//! the other, so where there are several, or slices, the syntax tree has one that is a call with all of them.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ListArray, UInt64Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::take;
use arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawFieldAccessExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess, ReturnFieldArgs, ScalarUDF, lit};
use quire_types::{FIELD_SQL_TYPE, SqlType};

use super::arrays::arrays_of;
use super::cast::is_noted;
use super::exact::is_exact;
use super::native::{Call, plain, shown_type, sql_error};
use super::overloads::{Function, Gives, Kind, variadic};
use super::{cast, hstore, json_parts};
use crate::SqlError;
use crate::values::{Arrays, Dimension, Shape};

use Kind::{Any, Int8, Text};

/// What stands for several subscripts: their numbers, or keys.
pub const SUBSCRIPTS: &str = "quire_subscripts";
/// What stands for subscripts of which some are slices: a text that has a letter for each bound that is given, and `-` for each other; and the bounds.
pub const SLICES: &str = "quire_slices";

/// Plans subscripts as our functions.
#[derive(Debug)]
pub struct Subscripts;

impl ExprPlanner for Subscripts {
    fn plan_field_access(&self, raw: RawFieldAccessExpr, schema: &DFSchema) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let several = match &raw.field_access {
            GetFieldAccess::ListIndex { key } => match key.as_ref() {
                Expr::ScalarFunction(call) if [SUBSCRIPTS, SLICES].contains(&call.func.name()) => Some(call.clone()),
                _ => None,
            },
            _ => None,
        };
        let field = raw.expr.to_field(schema).map(|(_, field)| field).ok();
        let ty = field.as_ref().and_then(|field| SqlType::of_field(field).filter(|_| !field.data_type().is_null()));
        if ty == Some(SqlType::Hstore) {
            return if several.is_none() { hstore_item(raw) } else { Err(only_one_key()) };
        }
        let is_jsonb = ty == Some(SqlType::Jsonb);
        if let Some(ty) = ty.filter(|ty| !is_jsonb && ty.element().is_none()) {
            let message = format!("cannot subscript type {} because it does not support subscripting", ty.unbounded_name());
            return Err(sql_error(SqlError::new("42804", message)));
        }
        let RawFieldAccessExpr { field_access, expr } = raw;
        // The planner takes one item of an aggregate's array without making the array, but keeps no more of its type than Arrow's.
        let is_picked =
            matches!(expr, Expr::AggregateFunction(_)) && !ty.and_then(SqlType::element).is_some_and(SqlType::is_noted_in_arrays);
        Ok(match (several, field_access) {
            (Some(call), _) if is_jsonb && call.func.name() == SLICES => return Err(no_slices()),
            (Some(call), _) if is_jsonb => PlannerResult::Planned(
                call.args
                    .into_iter()
                    .try_fold(expr, |document, step| jsonb_item(document, GetFieldAccess::ListIndex { key: Box::new(step) }, schema))?,
            ),
            (Some(call), _) => {
                let function = if call.func.name() == SLICES { slice() } else { item() };
                PlannerResult::Planned(
                    function.call(std::iter::once(expr).chain(call.args.into_iter().map(|key| whole(key, schema))).collect()),
                )
            }
            (None, field_access) if is_jsonb => PlannerResult::Planned(jsonb_item(expr, field_access, schema)?),
            (None, GetFieldAccess::ListIndex { key }) if !(is_picked && is_position(&key)) => {
                PlannerResult::Planned(item().call(vec![expr, whole(*key, schema)]))
            }
            (None, field_access) => PlannerResult::Original(RawFieldAccessExpr { field_access, expr }),
        })
    }
}

/// A subscript is rounded as a number that is put into a column of integers: `names[ceil(random() * 3)]`.
fn whole(key: Expr, schema: &DFSchema) -> Expr {
    let has_fraction = key.get_type(schema).is_ok_and(|ty| ty.is_numeric() && !ty.is_integer() || is_exact(&ty));
    if has_fraction { cast::udf().call(vec![key, lit(SqlType::Int4.name())]) } else { key }
}

fn no_slices() -> DataFusionError {
    sql_error(SqlError::new("42804", "jsonb subscript does not support slices"))
}

/// `document['key'][0]`: as a step of a path, which is a text.
fn jsonb_item(document: Expr, access: GetFieldAccess, schema: &DFSchema) -> Result<Expr> {
    let step = match access {
        GetFieldAccess::NamedStructField { name } => lit(name.cast_to(&DataType::Utf8)?),
        GetFieldAccess::ListIndex { key } => match key.get_type(schema)? {
            DataType::Null | DataType::Utf8 | DataType::Utf8View | DataType::LargeUtf8 => *key,
            ty if ty.is_integer() => cast::udf().call(vec![*key, lit(SqlType::Text.name())]),
            other => {
                let error = SqlError::new("42804", format!("subscript type {} is not supported", shown_type(&other)));
                return Err(sql_error(error.with_hint("jsonb subscript must be coercible to either integer or text.")));
            }
        },
        GetFieldAccess::ListRange { .. } => return Err(no_slices()),
    };
    Ok(json_parts::subscript().call(vec![document, step]))
}

/// `pairs['key']`
fn hstore_item(raw: RawFieldAccessExpr) -> Result<PlannerResult<RawFieldAccessExpr>> {
    let key = match raw.field_access {
        GetFieldAccess::NamedStructField { name } => lit(name.cast_to(&DataType::Utf8)?),
        GetFieldAccess::ListIndex { key } => cast::udf().call(vec![*key, lit(SqlType::Text.name())]),
        GetFieldAccess::ListRange { .. } => return Err(only_one_key()),
    };
    Ok(PlannerResult::Planned(hstore::value_of(raw.expr, key)))
}

fn only_one_key() -> DataFusionError {
    sql_error(SqlError::new("0A000", "hstore allows only one subscript"))
}

fn is_position(key: &Expr) -> bool {
    matches!(key, Expr::Literal(ScalarValue::Int64(Some(1..)) | ScalarValue::Int32(Some(1..)), _))
}

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let only_planned = |_: &Call| -> Result<ArrayRef> { Err(DataFusionError::Internal("subscripts are part of what they are of".into())) };
    let several = |name| Function::udf(name, vec![variadic(&[Any], Gives::Is(Int8), only_planned)]);
    vec![item(), slice(), several(SUBSCRIPTS), several(SLICES)]
}

fn item() -> ScalarUDF {
    Function::udf("quire_item", vec![variadic(&[Kind::Array, Int8], Gives::By(item_field), items)])
}

fn slice() -> ScalarUDF {
    Function::udf("quire_slice", vec![variadic(&[Kind::Array, Text, Int8], Gives::By(list_field), slices)])
}

/// The type of an array that says more than its Arrow type.
fn noted(array: &Field) -> Option<SqlType> {
    SqlType::of_field(array).filter(|ty| is_noted(*ty) && array.metadata().contains_key(FIELD_SQL_TYPE))
}

/// With all that is said of the array's items.
fn item_field(args: &ReturnFieldArgs) -> Result<Field> {
    if let Some(item) = noted(&args.arg_fields[0]).and_then(SqlType::element) {
        return Ok(item.field("", true));
    }
    match args.arg_fields[0].data_type() {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            Ok(item.as_ref().clone().with_nullable(true))
        }
        _ => plain(DataType::Null),
    }
}

fn list_field(args: &ReturnFieldArgs) -> Result<Field> {
    if let Some(ty) = noted(&args.arg_fields[0]) {
        return Ok(ty.field("", true));
    }
    match args.arg_fields[0].data_type() {
        DataType::Null => plain(DataType::Null),
        _ => plain(DataType::List(Arc::new(item_field(args)?.with_name("item")))),
    }
}

fn items(call: &Call) -> Result<ArrayRef> {
    if *call.arrays[0].data_type() == DataType::Null {
        return Ok(call.arrays[0].clone());
    }
    let arrays = arrays_of(&call.arrays[0])?;
    let lists = &arrays.lists;
    let from = |row: usize| lists.value_offsets()[row] as u64;
    let picked: UInt64Array = match call.arrays.len() {
        2 if arrays.are_plain() => {
            let numbers = call.int8(1);
            let item = |row: usize| {
                let is_known = lists.is_valid(row) && numbers.is_valid(row);
                let is_within = is_known && (1..=i64::from(lists.value_length(row))).contains(&numbers.value(row));
                is_within.then(|| from(row) + numbers.value(row) as u64 - 1)
            };
            (0..call.rows).map(item).collect()
        }
        _ => {
            let item = |row: usize| {
                let numbers: Option<Vec<i64>> = (1..call.arrays.len()).map(|i| number(call, i, row)).collect();
                arrays.shape(row).place(&numbers?).map(|place| from(row) + place as u64)
            };
            (0..call.rows).map(item).collect()
        }
    };
    Ok(take(lists.values(), &picked, None)?)
}

fn number(call: &Call, argument: usize, row: usize) -> Option<i64> {
    let numbers = call.int8(argument);
    numbers.is_valid(row).then(|| numbers.value(row))
}

fn slices(call: &Call) -> Result<ArrayRef> {
    if *call.arrays[0].data_type() == DataType::Null {
        return Ok(call.arrays[0].clone());
    }
    let arrays = arrays_of(&call.arrays[0])?;
    let (mut shapes, mut lengths, mut valid, mut picked) = (vec![], vec![], vec![], vec![]);
    for row in call.each_row() {
        let row = row?;
        let is_known = call.arrays.iter().all(|argument| argument.is_valid(row));
        let before = picked.len();
        let from = arrays.lists.value_offsets()[row] as u64;
        let shape = if is_known { part(&arrays.shape(row), &bounds(call, row), from, &mut picked) } else { Shape::default() };
        shapes.push(shape);
        lengths.push(picked.len() - before);
        valid.push(is_known);
    }
    let values = take(arrays.lists.values(), &UInt64Array::from(picked), None)?;
    let item = Arc::new(Field::new("item", values.data_type().clone(), true));
    let lists = ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), values, Some(valid.into()))?;
    Ok(Arc::new(Arrays::new(lists, (!arrays.are_plain()).then_some(shapes)).kept()))
}

/// The lower and the upper bound of each slice, where they are given.
fn bounds(call: &Call, row: usize) -> Vec<(Option<i64>, Option<i64>)> {
    let mut given = 2..call.arrays.len();
    let mut bound = |is_given: u8| if is_given == b'-' { None } else { number(call, given.next()?, row) };
    call.text(1).value(row).as_bytes().chunks(2).map(|pair| (bound(pair[0]), bound(pair[1]))).collect()
}

/// The part of an array within bounds, which begins with 1 in each dimension. Where its items are is added to `picked`, if the array's begin at `start`.
fn part(shape: &Shape, bounds: &[(Option<i64>, Option<i64>)], start: u64, picked: &mut Vec<u64>) -> Shape {
    let dimensions = shape.dimensions();
    if bounds.len() > dimensions.len() {
        return Shape::default();
    }
    let (mut left, mut ranges) = (vec![], vec![]);
    for (at, dimension) in dimensions.iter().enumerate() {
        let (lower, upper) = bounds.get(at).copied().unwrap_or_default();
        let first = i64::from(dimension.first);
        let from = lower.unwrap_or(first).max(first) - first;
        let to = upper.map_or(i64::from(dimension.length), |upper| upper.min(dimension.last().into()) + 1 - first);
        if from >= to {
            return Shape::default();
        }
        left.push(Dimension { first: 1, length: (to - from) as i32 });
        ranges.push((from as u64..to as u64, dimension.length as u64));
    }
    let Some((innermost, outer)) = ranges.split_last() else { return Shape::default() };
    let mut lists = vec![0];
    for (range, length) in outer {
        lists = lists.iter().flat_map(|list| range.clone().map(move |item| list * length + item)).collect();
    }
    let (range, length) = innermost;
    lists.iter().for_each(|list| picked.extend(range.clone().map(|item| start + list * length + item)));
    Shape::new(&left).unwrap_or_default()
}
