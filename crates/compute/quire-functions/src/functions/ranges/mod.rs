//! Functions and operators of ranges and multiranges.

use arrow::array::{Array, ArrayRef, LargeBinaryArray};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::{SqlError, sqlstate};
use quire_types::{RangeOver, SqlType, range_bytes};
use quire_values::ranges::{self, Point, Span};
use quire_values::{ColumnBuilder, TimeContext, cast_to};

use crate::functions::base::column_builders::Row;
use crate::functions::base::native::{Call, no_function_of, sql_error};

mod constructors;
pub use constructors::{MULTIRANGE_CONSTRUCTORS, RANGE_CONSTRUCTORS, range_constructor};
mod operators;
pub use operators::{RANGE_CONTAINS, RANGE_OVERLAPS, range_edges};

mod parts;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    constructors::udfs().into_iter().chain(parts::udfs()).collect()
}

pub(crate) fn operators() -> Vec<ScalarUDF> {
    operators::udfs().into_iter().chain([parts::ranges_of(), constructors::of_value()]).collect()
}

/// Returns the part of an encoded range or multirange that equal values share. It sorts as the values do.
pub fn range_key(over: RangeOver, bytes: &[u8]) -> &[u8] {
    ranges::key(over, bytes)
}

/// Returns the range or multirange type of the first argument that has one, also as an array's element type.
fn type_among(fields: &[FieldRef]) -> Option<SqlType> {
    let types = fields.iter().filter_map(|field| SqlType::of_field(field));
    types.map(|ty| ty.element().unwrap_or(ty)).find(|ty| ty.range_over().is_some())
}

fn over_of(call: &Call) -> Result<RangeOver> {
    let ty = type_among(call.fields).or_else(|| SqlType::of_field(call.returns));
    ty.and_then(SqlType::range_over).ok_or_else(|| no_function_of(call.returns.name(), call.fields))
}

/// Returns the result field of a range function. `of` derives its type from the type of the first range argument.
fn given(args: &ReturnFieldArgs, of: impl Fn(SqlType, RangeOver) -> SqlType) -> Result<Field> {
    let ty = type_among(args.arg_fields).and_then(|ty| Some(of(ty, ty.range_over()?)));
    let unknown = "could not determine polymorphic type because input has type unknown";
    ty.map(|ty| Field::new("", ty.arrow(), true)).ok_or_else(|| sql_error(SqlError::new(sqlstate::DATATYPE_MISMATCH, unknown)))
}

fn same(args: &ReturnFieldArgs) -> Result<Field> {
    given(args, |ty, _| ty)
}

fn multirange(args: &ReturnFieldArgs) -> Result<Field> {
    given(args, |_, over| SqlType::Multirange(over))
}

fn range(args: &ReturnFieldArgs) -> Result<Field> {
    given(args, |_, over| SqlType::Range(over))
}

/// An argument of a range function: a column of ranges or multiranges, or of single values that each count as a range.
enum Spans {
    Nulls,
    Encoded(RangeOver, LargeBinaryArray),
    Points(Points),
}

impl Spans {
    /// Reads a call's argument as ranges over the type `over`. A quoted literal is parsed as such a range.
    fn of(call: &Call, argument: usize, over: RangeOver) -> Result<Spans> {
        let (array, field) = (&call.arrays[argument], &call.fields[argument]);
        if let Some(bytes) = range_bytes(array) {
            return Ok(Spans::Encoded(over, bytes));
        }
        match array.data_type() {
            DataType::Null => Ok(Spans::Nulls),
            DataType::Utf8 | DataType::Utf8View => {
                let read = cast_to(array, field, SqlType::Range(over), call.time_context).map_err(|e| sql_error(SqlError::from(e)))?;
                range_bytes(&read).map(|bytes| Spans::Encoded(over, bytes)).ok_or_else(|| no_function_of(call.returns.name(), call.fields))
            }
            _ => Points::of(array, field, over, call.time_context).map(Spans::Points),
        }
    }

    fn at(&self, row: usize) -> Option<Vec<Span>> {
        match self {
            Spans::Nulls => None,
            Spans::Encoded(over, bytes) => bytes.is_valid(row).then(|| ranges::read(*over, bytes.value(row))),
            Spans::Points(points) => points.at(row).map(|point| vec![Span::of(point)]),
        }
    }

    /// Returns a row's range in its stored form. A single value is written to `buffer`.
    fn encoded<'a>(&'a self, over: RangeOver, row: usize, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        match self {
            Spans::Nulls => None,
            Spans::Encoded(_, bytes) => bytes.is_valid(row).then(|| bytes.value(row)),
            Spans::Points(points) => {
                buffer.clear();
                ranges::write_point(over, points.at(row)?, buffer);
                Some(buffer.as_slice())
            }
        }
    }
}

/// A column of values of a range's element type, which can serve as bounds.
struct Points(Option<(ArrayRef, SqlType)>);

impl Points {
    fn of(array: &ArrayRef, field: &Field, over: RangeOver, time_context: &TimeContext<'_>) -> Result<Points> {
        if *array.data_type() == DataType::Null {
            return Ok(Points(None));
        }
        let ty = over.element();
        let array = if *array.data_type() == ty.arrow() { Ok(array.clone()) } else { cast_to(array, field, ty, time_context) };
        Ok(Points(Some((array.map_err(|e| sql_error(SqlError::from(e)))?, ty))))
    }

    fn at(&self, row: usize) -> Option<Point> {
        self.0.as_ref().and_then(|(array, ty)| Point::of(array, row, *ty))
    }
}

/// Collects rows into a column of the call's range or multirange result type.
fn collected(call: &Call, rows: impl Iterator<Item = Row<Vec<Span>>>) -> Result<ArrayRef> {
    let ty = SqlType::of_field(call.returns).filter(|ty| ty.range_over().is_some());
    let ty = ty.ok_or_else(|| DataFusionError::Internal("a function of ranges gives ranges".into()))?;
    let mut column = ColumnBuilder::for_rows(ty, call.rows);
    let mut counted = 0;
    for row in crate::functions::base::column_builders::wanted(rows) {
        match row.map_err(sql_error)? {
            Some(spans) => column.append_spans(&spans),
            None => column.append_null(),
        }
        call.room.take(column.long_bytes() - counted).map_err(sql_error)?;
        counted = column.long_bytes();
    }
    Ok(column.finish())
}
