//! Ordered-set aggregates, as functions of the array of their values in order: `percentile_cont`, `percentile_disc`, `mode`.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, make_comparator};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, interleave};
use arrow::datatypes::{DataType, Field, Float64Type, IntervalMonthDayNanoType};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_types::SqlType;

use super::arrays::{arrays_of, item_of, values_as};
use super::calendar::out_of_range;
use super::canonical::as_compared;
use super::column_builders::{float8s, intervals};
use super::intervals::INTERVAL;
use super::native::{Call, plain, sql_error};
use super::overloads::{Function, Gives, Kind, form};
use crate::SqlError;
use crate::values::Arrays;
use crate::values::interval::scale;

use Kind::{Array as AnyArray, Float8};

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "quire_percentile_cont",
            vec![
                form(&[AnyArray, Float8], Gives::By(point), continuous),
                form(&[AnyArray, AnyArray], Gives::By(|args| Ok(listed(point(args)?))), continuous),
            ],
        ),
        Function::udf(
            "quire_percentile_disc",
            vec![
                form(&[AnyArray, Float8], Gives::By(item), discrete),
                form(&[AnyArray, AnyArray], Gives::By(|args| Ok(args.arg_fields[0].as_ref().clone().with_nullable(true))), discrete),
            ],
        ),
        Function::udf("quire_mode", vec![form(&[AnyArray], Gives::By(item), mode)]),
    ]
}

fn item(args: &ReturnFieldArgs) -> Result<Field> {
    if let Some(ty) = SqlType::of_field(&args.arg_fields[0]).and_then(SqlType::element).filter(|ty| ty.is_noted_in_arrays()) {
        return Ok(ty.field("", true));
    }
    match args.arg_fields[0].data_type() {
        DataType::List(item) => plain(item.data_type().clone()),
        other => plain(other.clone()),
    }
}

/// What lies between two values: an interval, or a number in double precision.
fn point(args: &ReturnFieldArgs) -> Result<Field> {
    plain(if item_of(args.arg_fields[0].data_type()) == Some(&INTERVAL) { INTERVAL } else { DataType::Float64 })
}

fn listed(item: Field) -> Field {
    Field::new_list("", item.with_name("item").with_nullable(true), true)
}

/// The places of a row's items.
fn span(lists: &ListArray, row: usize) -> Range<usize> {
    let start = lists.value_offsets()[row] as usize;
    start..start + if lists.is_null(row) { 0 } else { lists.value_length(row) as usize }
}

/// The places of a row's values, NULLs left out.
fn places(lists: &ListArray, row: usize) -> Vec<usize> {
    span(lists, row).filter(|i| lists.values().is_valid(*i)).collect()
}

/// What a percentile is asked for: the places of a row's values, and a fraction. `None` where one of them is missing.
type Asked<'a> = Option<(&'a [usize], f64)>;

/// The answer to each fraction of each row, which has one of them or an array.
fn each_fraction<T>(call: &Call, lists: &ListArray, answer: impl Fn(Asked<'_>) -> T) -> Result<Vec<T>> {
    let several = several(call)?;
    let fractions = values_as(several.as_ref().map_or(&call.arrays[1], |several| several.lists.values()), &DataType::Float64, call.home)?;
    let fractions = fractions.as_primitive::<Float64Type>();
    let mut answers = vec![];
    for row in call.each_row() {
        let row = row?;
        let places = places(lists, row);
        for at in several.as_ref().map_or(row..row + 1, |several| span(&several.lists, row)) {
            let fraction = fractions.is_valid(at).then(|| fractions.value(at));
            if let Some(fraction) = fraction.filter(|fraction| !(0.0..=1.0).contains(fraction)) {
                return Err(sql_error(SqlError::new("22003", format!("percentile value {fraction} is not between 0 and 1"))));
            }
            answers.push(answer(fraction.filter(|_| !places.is_empty()).map(|fraction| (places.as_slice(), fraction))));
        }
    }
    Ok(answers)
}

/// The arrays of fractions, if a call has such.
fn several(call: &Call) -> Result<Option<Arrays>> {
    item_of(call.arrays[1].data_type()).map(|_| arrays_of(&call.arrays[1])).transpose()
}

/// The answers, arranged as the fractions are.
fn arranged(call: &Call, lists: &ListArray, answers: ArrayRef) -> Result<ArrayRef> {
    let (Some(fractions), DataType::List(item)) = (several(call)?, call.returns.data_type()) else { return Ok(answers) };
    let offsets = OffsetBuffer::from_lengths((0..call.rows).map(|row| span(&fractions.lists, row).len()));
    let has_answers = |row: usize| fractions.lists.is_valid(row) && span(lists, row).any(|at| lists.values().is_valid(at));
    let made = ListArray::try_new(item.clone(), offsets, answers, Some((0..call.rows).map(has_answers).collect()))?;
    Ok(Arc::new(fractions.with_lists(made).kept()))
}

fn continuous(call: &Call) -> Result<ArrayRef> {
    let lists = &arrays_of(&call.arrays[0])?.lists;
    let between = each_fraction(call, lists, |asked| {
        let (places, fraction) = asked?;
        let at = fraction * (places.len() - 1) as f64;
        Some((places[at.floor() as usize], places[at.ceil() as usize], at - at.floor()))
    })?;
    let answers = if let Some(spans) = lists.values().as_primitive_opt::<IntervalMonthDayNanoType>() {
        let span = |(low, high, part): (usize, usize, f64)| {
            let (low, high) = (spans.value(low), spans.value(high));
            let found = high.checked_sub(low).and_then(|way| scale(way, |length| length * part)).and_then(|way| low.checked_add(way));
            found.ok_or_else(|| out_of_range(SqlType::Interval))
        };
        intervals(between.into_iter().map(|between| between.map(span).transpose()))?
    } else {
        let values = values_as(lists.values(), &DataType::Float64, call.home)?;
        let values = values.as_primitive::<Float64Type>();
        let number = |(low, high, part): (usize, usize, f64)| {
            let (low, high) = (values.value(low), values.value(high));
            if low == high { low } else { low + part * (high - low) }
        };
        float8s(between.into_iter().map(|between| Ok(between.map(number))))?
    };
    arranged(call, lists, answers)
}

/// One value of each row's list, or NULL.
fn picked(lists: &ListArray, picks: Vec<Option<usize>>) -> Result<ArrayRef> {
    let null = arrow::array::new_null_array(lists.values().data_type(), 1);
    let picks: Vec<(usize, usize)> = picks.into_iter().map(|p| p.map_or((1, 0), |at| (0, at))).collect();
    Ok(interleave(&[lists.values(), &null], &picks)?)
}

/// The values of each group. Arrays have become one of more dimensions, whose items are no answer.
fn gathered(call: &Call, function: &str) -> Result<ListArray> {
    let arrays = arrays_of(&call.arrays[0])?;
    if arrays.are_plain() { Ok(arrays.lists) } else { Err(sql_error(SqlError::unsupported(format!("{function} of arrays")))) }
}

fn discrete(call: &Call) -> Result<ArrayRef> {
    let lists = &gathered(call, "percentile_disc")?;
    let picks = each_fraction(call, lists, |asked| {
        let (places, fraction) = asked?;
        // The first value whose place among all is at or past the fraction.
        let at = ((fraction * places.len() as f64).ceil() as usize).max(1);
        Some(places[at.min(places.len()) - 1])
    })?;
    arranged(call, lists, picked(lists, picks)?)
}

fn mode(call: &Call) -> Result<ArrayRef> {
    let lists = &gathered(call, "mode")?;
    let values = as_compared(lists.values())?;
    let compare = make_comparator(&values, &values, SortOptions::default())?;
    let mut picks = vec![];
    for row in call.each_row() {
        let row = row?;
        let places = places(lists, row);
        let (mut best, mut best_length) = (None, 0);
        let mut run = 0;
        for (i, place) in places.iter().enumerate() {
            let same = i > 0 && compare(places[i - 1], *place).is_eq();
            run = if same { run + 1 } else { 1 };
            if run > best_length {
                (best, best_length) = (Some(*place), run);
            }
        }
        picks.push(best);
    }
    picked(lists, picks)
}
