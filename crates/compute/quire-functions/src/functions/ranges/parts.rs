//! Functions that inspect the bounds of a range, and functions that merge many ranges.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::Field;
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_types::{SqlType, range_bytes};
use quire_values::ColumnBuilder;
use quire_values::ranges::{Point, Span, column_of, common, hull, merged, read};

use super::{Spans, collected, given, over_of, range};
use crate::functions::base::column_builders::bools;
use crate::functions::base::native::{Call, no_function_of, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, form};
use crate::functions::text::strings;

use Kind::{Bool, Multirange, Range, Text};

/// Name of the kernel that returns a multirange's ranges as an array, for `unnest`.
const RANGES_OF: &str = "quire_ranges_of";

type Run = fn(&Call) -> Result<ArrayRef>;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        bound("lower", strings::lower, |call| points(call, first)),
        bound("upper", strings::upper, |call| points(call, last)),
        question("isempty", |call| truths(call, |spans| spans.is_empty())),
        question("lower_inc", |call| truths(call, |spans| spans.first().is_some_and(|span| span.lower.inclusive))),
        question("upper_inc", |call| truths(call, |spans| spans.last().is_some_and(|span| span.upper.inclusive))),
        question("lower_inf", |call| truths(call, |spans| spans.first().is_some_and(|span| span.lower.point.is_none()))),
        question("upper_inf", |call| truths(call, |spans| spans.last().is_some_and(|span| span.upper.point.is_none()))),
        Function::udf(
            "range_merge",
            vec![form(&[Range, Range], ResultType::By(range), merge), form(&[Multirange], ResultType::By(range), merge)],
        ),
        // `range_agg` and `range_intersect_agg`, of all values as an array.
        Function::udf("quire_range_agg", vec![form(&[Kind::Array], ResultType::By(items_merged), gathered)]),
        Function::udf("quire_range_intersect_agg", vec![form(&[Kind::Array], ResultType::By(item), shared)]),
    ]
}

/// Returns the kernel that converts a multirange to an array of ranges, for `unnest`.
pub(super) fn ranges_of() -> ScalarUDF {
    let ranges = ResultType::By(|args| given(args, |_, over| SqlType::Range(over).array()));
    Function::udf(RANGES_OF, vec![form(&[Multirange], ranges, apart)])
}

/// Builds the function `lower` or `upper`, with overloads for texts, ranges and multiranges.
fn bound(name: &'static str, of_text: Run, of_range: Run) -> ScalarUDF {
    let element = ResultType::By(|args| given(args, |_, over| over.element()));
    Function::udf(
        name,
        vec![form(&[Text], ResultType::Is(Text), of_text), form(&[Range], element, of_range), form(&[Multirange], element, of_range)],
    )
}

fn question(name: &'static str, run: Run) -> ScalarUDF {
    Function::udf(name, vec![form(&[Range], ResultType::Is(Bool), run), form(&[Multirange], ResultType::Is(Bool), run)])
}

/// Iterates over a range or multirange argument, yielding each row's contiguous spans.
fn spans(call: &Call, argument: usize) -> Result<impl Iterator<Item = Option<Vec<Span>>>> {
    let over = over_of(call)?;
    let spans = Spans::of(call, argument, over)?;
    Ok((0..call.rows).map(move |row| spans.at(row)))
}

fn truths(call: &Call, of: fn(&[Span]) -> bool) -> Result<ArrayRef> {
    bools(each1(spans(call, 0)?, |spans| Ok(Some(of(&spans)))))
}

fn first(spans: &[Span]) -> Option<Point> {
    spans.first()?.lower.point.clone()
}

fn last(spans: &[Span]) -> Option<Point> {
    spans.last()?.upper.point.clone()
}

/// Builds a column of range bounds. `of` picks the lower or upper bound.
fn points(call: &Call, of: fn(&[Span]) -> Option<Point>) -> Result<ArrayRef> {
    let over = over_of(call)?;
    let points = spans(call, 0)?.map(|spans| of(&spans?));
    Ok(column_of(over.element(), points))
}

/// Computes `range_merge`: the smallest range that contains all arguments.
fn merge(call: &Call) -> Result<ArrayRef> {
    let over = over_of(call)?;
    let columns = (0..call.arrays.len()).map(|i| Spans::of(call, i, over)).collect::<Result<Vec<_>>>()?;
    let rows = (0..call.rows).map(|row| {
        let all = columns.iter().map(|column| column.at(row)).collect::<Option<Vec<_>>>();
        Ok(all.map(|all| hull(&merged(all.concat())).into_iter().collect()))
    });
    collected(call, rows)
}

fn apart(call: &Call) -> Result<ArrayRef> {
    let range = SqlType::Range(over_of(call)?);
    let (mut items, mut lengths, mut valid) = (ColumnBuilder::for_rows(range, call.rows), vec![], vec![]);
    for spans in spans(call, 0)? {
        valid.push(spans.is_some());
        let spans = spans.unwrap_or_default();
        lengths.push(spans.len());
        spans.into_iter().for_each(|span| items.append_spans(&[span]));
    }
    call.room.take(items.long_bytes()).map_err(sql_error)?;
    let field = Arc::new(Field::new("item", range.arrow(), true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), items.finish(), Some(valid.into()))?))
}

/// Returns the element type of the first argument, if that is an array of ranges or multiranges.
fn item_type(args: &ReturnFieldArgs) -> Option<SqlType> {
    SqlType::of_field(args.arg_fields.first()?)?.element().filter(|item| item.range_over().is_some())
}

fn item(args: &ReturnFieldArgs) -> Result<Field> {
    item_type(args).map(|ty| ty.field("", true)).ok_or_else(|| no_function_of("range_intersect_agg", args.arg_fields))
}

fn items_merged(args: &ReturnFieldArgs) -> Result<Field> {
    let over = item_type(args).and_then(SqlType::range_over);
    over.map(|over| SqlType::Multirange(over).field("", true)).ok_or_else(|| no_function_of("range_agg", args.arg_fields))
}

/// Returns, for each row's array, the spans of each non-null range in it; `None` if there is no such range.
fn items(call: &Call) -> Result<impl Iterator<Item = Option<Vec<Vec<Span>>>>> {
    let over = over_of(call)?;
    let lists = call.arrays[0].as_list::<i32>().clone();
    let of_row = move |row: usize| {
        let ranges = lists.is_valid(row).then(|| range_bytes(&lists.value(row))).flatten()?;
        let spans: Vec<Vec<Span>> = ranges.iter().flatten().map(|bytes| read(over, bytes)).collect();
        (!spans.is_empty()).then_some(spans)
    };
    Ok((0..call.rows).map(of_row))
}

fn gathered(call: &Call) -> Result<ArrayRef> {
    collected(call, items(call)?.map(|items| Ok(items.map(|items| merged(items.concat())))))
}

fn shared(call: &Call) -> Result<ArrayRef> {
    let common = |items: Vec<Vec<Span>>| items.into_iter().reduce(|a, b| common(&a, &b));
    collected(call, items(call)?.map(|items| Ok(items.and_then(common))))
}
