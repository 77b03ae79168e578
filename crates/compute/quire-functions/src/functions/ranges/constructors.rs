//! Constructors of ranges and multiranges, such as `int4range(1, 10, '[]')` and `int4multirange(…)`.

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::{RangeOver, SqlType, range_bytes};
use quire_values::ranges::{Bound, Span, merged, read};

use super::{Points, Spans, collected, multirange, over_of, range};
use crate::functions::base::column_builders::Row;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, form, variadic};

use Kind::{Date, Exact, Int4, Int8, Text, Timestamp, Timestamptz};

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let ranges = RangeOver::ALL.map(|over| Function::udf(over.range_name(), range_forms(over)));
    let multiranges = RangeOver::ALL.map(|over| Function::udf(over.multirange_name(), vec![multirange_form(over)]));
    let of_one = form(&[Kind::Range], ResultType::By(multirange), of_ranges);
    ranges.into_iter().chain(multiranges).chain([Function::udf("multirange", vec![of_one])]).collect()
}

/// The internal names of the constructors that CREATE TYPE … AS RANGE defines. These names are the functions' bodies.
pub const RANGE_CONSTRUCTORS: [&str; 2] = ["range_constructor2", "range_constructor3"];
/// The internal names of a user-defined multirange's constructors: from nothing, from one range, and from an array of ranges.
pub const MULTIRANGE_CONSTRUCTORS: [&str; 3] = ["multirange_constructor0", "multirange_constructor1", "multirange_constructor2"];

/// Returns the range or multirange constructor with this internal name. The caller must supply the result's field.
pub fn range_constructor(name: &str) -> Option<ScalarUDF> {
    const ARGUMENTS: [&[Kind]; 3] = [&[], &[Kind::Any], &[Kind::Array]];
    const BOUNDS: [&[Kind]; 2] = [&[Kind::Any, Kind::Any], &[Kind::Any, Kind::Any, Text]];
    let unknown = ResultType::By(|_| Err(DataFusionError::Internal("who calls a constructor knows its type".into())));
    let place = |names: &[&'static str]| names.iter().position(|known| *known == name).map(|at| (at, names[at]));
    if let Some((at, name)) = place(&RANGE_CONSTRUCTORS) {
        return Some(Function::udf(name, vec![form(BOUNDS[at], unknown, between)]));
    }
    let (at, name) = place(&MULTIRANGE_CONSTRUCTORS)?;
    Some(Function::udf(name, vec![form(ARGUMENTS[at], unknown, if at == 2 { of_array } else { of_ranges })]))
}

const RANGE_OF_VALUE: &str = "quire_range_of_value";

pub(super) fn of_value() -> ScalarUDF {
    let run: fn(&Call) -> Result<ArrayRef> = |call| {
        let points = Points::of(&call.arrays[1], &call.fields[1], over_of(call)?, call.time_context)?;
        collected(call, (0..call.rows).map(|row| Ok(points.at(row).map(|point| vec![Span::of(point)]))))
    };
    Function::udf(RANGE_OF_VALUE, vec![form(&[Kind::Range, Kind::Any], ResultType::By(range), run)])
}

fn range_forms(over: RangeOver) -> Vec<Form> {
    let takes: [&'static [Kind]; 2] = match over {
        RangeOver::Int4 => [&[Int4, Int4], &[Int4, Int4, Text]],
        RangeOver::Int8 => [&[Int8, Int8], &[Int8, Int8, Text]],
        RangeOver::Numeric => [&[Exact, Exact], &[Exact, Exact, Text]],
        RangeOver::Timestamp => [&[Timestamp, Timestamp], &[Timestamp, Timestamp, Text]],
        RangeOver::Timestamptz => [&[Timestamptz, Timestamptz], &[Timestamptz, Timestamptz, Text]],
        RangeOver::Date => [&[Date, Date], &[Date, Date, Text]],
        RangeOver::User { .. } => [&[], &[]],
    };
    takes.map(|takes| form(takes, ResultType::Is(Kind::Of(SqlType::Range(over))), between)).into()
}

fn multirange_form(over: RangeOver) -> Form {
    let takes: &'static [Kind] = match over {
        RangeOver::Int4 => &[Kind::Of(SqlType::Range(RangeOver::Int4))],
        RangeOver::Int8 => &[Kind::Of(SqlType::Range(RangeOver::Int8))],
        RangeOver::Numeric => &[Kind::Of(SqlType::Range(RangeOver::Numeric))],
        RangeOver::Timestamp => &[Kind::Of(SqlType::Range(RangeOver::Timestamp))],
        RangeOver::Timestamptz => &[Kind::Of(SqlType::Range(RangeOver::Timestamptz))],
        RangeOver::Date => &[Kind::Of(SqlType::Range(RangeOver::Date))],
        RangeOver::User { .. } => &[],
    };
    variadic(takes, ResultType::Is(Kind::Of(SqlType::Multirange(over))), of_ranges)
}

/// Builds ranges from two bounds, where NULL means unbounded. Without a third argument, the lower bound is inclusive and the upper
/// exclusive.
fn between(call: &Call) -> Result<ArrayRef> {
    let over = over_of(call)?;
    let points = |i: usize| Points::of(&call.arrays[i], &call.fields[i], over, call.time_context);
    let (first, last) = (points(0)?, points(1)?);
    let rows = (0..call.rows).map(|row| -> Row<Vec<Span>> {
        let (lower, upper) = if call.arrays.len() > 2 { inclusive(call.text(2), row)? } else { (true, false) };
        let span = Span::new(over, Bound::new(first.at(row), lower), Bound::new(last.at(row), upper))?;
        Ok(Some(span.into_iter().collect()))
    });
    collected(call, rows)
}

/// Parses a row's bound flags, such as `[)`. Returns whether the lower and the upper bound are inclusive.
fn inclusive(flags: &StringViewArray, row: usize) -> std::result::Result<(bool, bool), SqlError> {
    if flags.is_null(row) {
        return Err(SqlError::new(sqlstate::DATA_EXCEPTION, "range constructor flags argument must not be null"));
    }
    match flags.value(row) {
        "[]" => Ok((true, true)),
        "[)" => Ok((true, false)),
        "(]" => Ok((false, true)),
        "()" => Ok((false, false)),
        _ => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid range bound flags")
            .with_hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\".")),
    }
}

fn of_ranges(call: &Call) -> Result<ArrayRef> {
    let over = over_of(call)?;
    let columns = (0..call.arrays.len()).map(|i| Spans::of(call, i, over)).collect::<Result<Vec<_>>>()?;
    collected(
        call,
        (0..call.rows).map(|row| {
            let mut all = vec![];
            for column in &columns {
                match column.at(row) {
                    Some(spans) => all.extend(spans),
                    // A function of one argument is not called for NULL.
                    None if columns.len() == 1 => return Ok(None),
                    None => return Err(null_member()),
                }
            }
            Ok(Some(merged(all)))
        }),
    )
}

/// Builds a multirange from each row's array of ranges.
fn of_array(call: &Call) -> Result<ArrayRef> {
    let over = over_of(call)?;
    let lists = call.arrays[0].as_list::<i32>();
    let of_row = |row: usize| -> Row<Vec<Span>> {
        if lists.is_null(row) {
            return Ok(None);
        }
        let ranges = range_bytes(&lists.value(row)).ok_or_else(null_member)?;
        let spans = ranges.iter().map(|bytes| bytes.map(|bytes| read(over, bytes)).ok_or_else(null_member));
        Ok(Some(merged(spans.collect::<std::result::Result<Vec<_>, _>>()?.concat())))
    };
    collected(call, (0..call.rows).map(of_row))
}

fn null_member() -> SqlError {
    SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "multirange values cannot contain null members")
}
