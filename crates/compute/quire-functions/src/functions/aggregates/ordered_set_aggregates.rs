//! Ordered-set aggregates, as functions of the array of their values: `percentile_cont`, `percentile_disc`, `mode`.
//!
//! Each function has two variants. One takes the values sorted, by whatever their type compares by. The other takes them unsorted, with a
//! further argument that says whether the order is descending, and [selects](super::selection) among them. If a percentile also gets the
//! number of the group's values, the array may have [only those that it needs](super::ranking).

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, ListArray, UInt64Array, make_comparator};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, interleave, take};
use arrow::datatypes::{DataType, Field, Float64Type, IntervalMonthDayNanoType};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::interval::{difference, product, sum};
use quire_values::keys::has_equal_variants;
use quire_values::{Arrays, Selector};

use super::ranking::{continuous_position, discrete_rank, needed_ranks};
use super::selection::{Keys, Order, RankedRows};
use crate::functions::arrays::items::values_as;
use crate::functions::base::array_arguments::{arrays_of, item_of};
use crate::functions::base::column_builders::{float8s, intervals};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::comparison::canonical::as_compared;
use crate::functions::datetime::calendar::out_of_range;
use crate::functions::datetime::intervals::INTERVAL;

use Kind::{Array as AnyArray, Bool, Float8, Int8};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "quire_percentile_cont",
            vec![
                form(&[AnyArray, Float8], ResultType::By(point), continuous),
                form(&[AnyArray, AnyArray], ResultType::By(points), continuous),
            ],
        ),
        Function::udf(
            "quire_percentile_disc",
            vec![form(&[AnyArray, Float8], ResultType::By(item), discrete), form(&[AnyArray, AnyArray], ResultType::By(items), discrete)],
        ),
        Function::udf("quire_mode", vec![form(&[AnyArray], ResultType::By(item), mode)]),
    ]
}

pub(crate) fn of_unsorted() -> [ScalarUDF; 3] {
    [
        Function::udf(
            "quire_percentile_cont_unsorted",
            vec![
                form(&[AnyArray, Float8, Bool], ResultType::By(point), continuous),
                form(&[AnyArray, AnyArray, Bool], ResultType::By(points), continuous),
                form(&[AnyArray, Float8, Bool, Int8], ResultType::By(point), continuous),
                form(&[AnyArray, AnyArray, Bool, Int8], ResultType::By(points), continuous),
            ],
        ),
        Function::udf(
            "quire_percentile_disc_unsorted",
            vec![
                form(&[AnyArray, Float8, Bool], ResultType::By(item), discrete),
                form(&[AnyArray, AnyArray, Bool], ResultType::By(items), discrete),
                form(&[AnyArray, Float8, Bool, Int8], ResultType::By(item), discrete),
                form(&[AnyArray, AnyArray, Bool, Int8], ResultType::By(items), discrete),
            ],
        ),
        Function::udf("quire_mode_unsorted", vec![form(&[AnyArray, Bool], ResultType::By(item), counted_mode)]),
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

/// Returns the result field of `percentile_cont`: `interval` for intervals, otherwise `double precision`.
fn point(args: &ReturnFieldArgs) -> Result<Field> {
    plain(if item_of(args.arg_fields[0].data_type()) == Some(&INTERVAL) { INTERVAL } else { DataType::Float64 })
}

fn points(args: &ReturnFieldArgs) -> Result<Field> {
    Ok(Field::new_list("", point(args)?.with_name("item").with_nullable(true), true))
}

fn items(args: &ReturnFieldArgs) -> Result<Field> {
    Ok(args.arg_fields[0].as_ref().clone().with_nullable(true))
}

/// Returns the range of a row's elements in the list array's values.
fn span(lists: &ListArray, row: usize) -> Range<usize> {
    let start = lists.value_offsets()[row] as usize;
    start..start + if lists.is_null(row) { 0 } else { lists.value_length(row) as usize }
}

/// Returns the indexes of a row's non-null elements in the list array's values.
fn places(lists: &ListArray, row: usize) -> Vec<usize> {
    match lists.values().nulls() {
        Some(nulls) => span(lists, row).filter(|place| nulls.is_valid(*place)).collect(),
        None => span(lists, row).collect(),
    }
}

/// Builds sort keys for unsorted values, and charges their memory to the call.
fn keys_of(call: &Call, values: &ArrayRef) -> Result<Keys> {
    let keys = Keys::of(values)?;
    call.room.take(keys.size()).map_err(sql_error)?;
    Ok(keys)
}

/// Where the percentiles of all rows lie. A row has one fraction or an array of them.
struct Bounds {
    /// For each fraction, how far its percentile is on the way from the lower to the upper bound. It is `None` for a NULL fraction and for
    /// a row without values.
    parts: Vec<Option<f64>>,
    /// The lower and the upper bound of each percentile that has a part.
    values: ArrayRef,
}

/// Finds the values next to each percentile. `position` has the zero-based position of a fraction among a number of values.
fn bounds(call: &Call, lists: &ListArray, position: fn(f64, usize) -> f64) -> Result<Bounds> {
    let is_unsorted = call.arrays.len() > 2;
    let mut selector = if is_unsorted { Selector::of(lists.values()) } else { None };
    let keys = (is_unsorted && selector.is_none()).then(|| keys_of(call, lists.values())).transpose()?;
    let several = several(call)?;
    let fractions =
        values_as(several.as_ref().map_or(&call.arrays[1], |several| several.lists.values()), &DataType::Float64, call.time_context)?;
    let fractions = fractions.as_primitive::<Float64Type>();
    let mut parts = vec![];
    let mut ranks: Vec<usize> = vec![];
    let mut picks: Vec<u64> = vec![];
    for row in call.each_row() {
        let row = row?;
        let items = span(lists, row);
        let present = items.len() - lists.values().nulls().map_or(0, |nulls| nulls.slice(items.start, items.len()).null_count());
        let count =
            if call.arrays.len() > 3 && call.int8(3).is_valid(row) { present.max(call.int8(3).value(row) as usize) } else { present };
        let own = several.as_ref().map_or(row..row + 1, |several| span(&several.lists, row));
        ranks.clear();
        for at in own.clone() {
            match checked_fraction(fractions, at)? {
                Some(fraction) if count > 0 => {
                    let place = position(fraction, count);
                    ranks.extend([place.floor() as usize, place.ceil() as usize]);
                    parts.push(Some(place - place.floor()));
                }
                _ => parts.push(None),
            }
        }
        if count > present {
            among_kept(&mut ranks, &needed_ranks(&fractions.slice(own.start, own.len()), count), present)?;
        }
        if is_unsorted && call.truth(2).value(row) {
            ranks.iter_mut().for_each(|rank| *rank = present - 1 - *rank);
        }
        if let Some(selector) = &mut selector {
            call.room.fits(size_of::<i64>() * items.len()).map_err(sql_error)?;
            selector.select(items, present, &ranks);
        } else {
            let mut ranked = RankedRows::new(places(lists, row), keys.as_ref().map(|keys| Order { keys, is_descending: false }));
            picks.extend(ranks.iter().map(|rank| ranked.at(*rank) as u64));
        }
    }
    let values = match selector {
        Some(selector) => selector.finish()?,
        None => take(lists.values(), &UInt64Array::from(picks), None)?,
    };
    Ok(Bounds { parts, values })
}

/// Returns a fraction, or `None` for NULL. Fails with 22003 unless it is between 0 and 1.
fn checked_fraction(fractions: &Float64Array, at: usize) -> Result<Option<f64>> {
    match fractions.is_valid(at).then(|| fractions.value(at)) {
        Some(fraction) if !(0.0..=1.0).contains(&fraction) => Err(sql_error(SqlError::new(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("percentile value {fraction} is not between 0 and 1"),
        ))),
        fraction => Ok(fraction),
    }
}

/// Turns ranks among all of a group's values into ranks among the `present` ones, which had the ranks `kept`.
fn among_kept(ranks: &mut [usize], kept: &[usize], present: usize) -> Result<()> {
    if kept.len() != present {
        return Err(sql_error(SqlError::internal("a percentile lacks values that it needs")));
    }
    for rank in ranks {
        *rank = kept.partition_point(|other| *other < *rank);
    }
    Ok(())
}

/// Returns the percentile fractions as arrays; `None` if the call has one fraction for each row.
fn several(call: &Call) -> Result<Option<Arrays>> {
    item_of(call.arrays[1].data_type()).map(|_| arrays_of(&call.arrays[1])).transpose()
}

/// Arranges percentile results in the shape of the fractions argument: single values or arrays.
fn arranged(call: &Call, lists: &ListArray, answers: ArrayRef) -> Result<ArrayRef> {
    let (Some(fractions), DataType::List(item)) = (several(call)?, call.returns.data_type()) else { return Ok(answers) };
    let offsets = OffsetBuffer::from_lengths((0..call.rows).map(|row| span(&fractions.lists, row).len()));
    let has_answers = |row: usize| fractions.lists.is_valid(row) && span(lists, row).any(|at| lists.values().is_valid(at));
    let made = ListArray::try_new(item.clone(), offsets, answers, Some((0..call.rows).map(has_answers).collect()))?;
    Ok(Arc::new(fractions.with_lists(made).into_stored()))
}

fn continuous(call: &Call) -> Result<ArrayRef> {
    let lists = &arrays_of(&call.arrays[0])?.lists;
    let Bounds { parts, values } = bounds(call, lists, continuous_position)?;
    let answers = if let Some(spans) = values.as_primitive_opt::<IntervalMonthDayNanoType>() {
        let mut pairs = spans.values().as_chunks::<2>().0.iter();
        let mut between = |part: f64| {
            let &[low, high] = pairs.next()?;
            let found = if part == 0.0 { Some(low) } else { difference(high, low).and_then(|way| sum(product(way, part)?, low)) };
            Some(found.ok_or_else(|| out_of_range(SqlType::Interval)))
        };
        intervals(parts.into_iter().map(|part| part.and_then(&mut between).transpose()))?
    } else {
        let floats = |values: &ArrayRef| values_as(values, &DataType::Float64, call.time_context);
        // Any value that is no float is an error, also one that no fraction picks. Numbers of a fixed width all convert.
        if !lists.value_type().is_numeric() {
            floats(lists.values())?;
        }
        let values = floats(&values)?;
        let mut pairs = values.as_primitive::<Float64Type>().values().as_chunks::<2>().0.iter();
        let mut between = |part: f64| pairs.next().map(|&[low, high]| if low == high { low } else { low + part * (high - low) });
        float8s(parts.into_iter().map(|part| Ok(part.and_then(&mut between))))?
    };
    arranged(call, lists, answers)
}

/// Gathers the values at the indexes `picks`, with NULL for `None`.
fn picked(values: &ArrayRef, picks: Vec<Option<usize>>) -> Result<ArrayRef> {
    let null = arrow::array::new_null_array(values.data_type(), 1);
    let picks: Vec<(usize, usize)> = picks.into_iter().map(|p| p.map_or((1, 0), |at| (0, at))).collect();
    Ok(interleave(&[values, &null], &picks)?)
}

/// Returns the aggregated values of each group. Fails if the values are arrays, because aggregation has merged them into one
/// multidimensional array.
fn gathered(call: &Call, function: &str) -> Result<ListArray> {
    let arrays = arrays_of(&call.arrays[0])?;
    if arrays.are_plain() { Ok(arrays.lists) } else { Err(sql_error(SqlError::unsupported(format!("{function} of arrays")))) }
}

fn discrete(call: &Call) -> Result<ArrayRef> {
    let lists = &gathered(call, "percentile_disc")?;
    let Bounds { parts, values } = bounds(call, lists, |fraction, count| discrete_rank(fraction, count) as f64)?;
    let mut lower_bounds = (0..values.len()).step_by(2);
    let picks = parts.iter().map(|part| if part.is_some() { lower_bounds.next() } else { None }).collect();
    arranged(call, lists, picked(&values, picks)?)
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
    picked(lists.values(), picks)
}

fn counted_mode(call: &Call) -> Result<ArrayRef> {
    let lists = &gathered(call, "mode")?;
    let keys = keys_of(call, lists.values())?;
    let canonical = has_equal_variants(&lists.value_type()).then(|| keys_of(call, &as_compared(lists.values())?)).transpose()?;
    let mut picks = vec![];
    for row in call.each_row() {
        let row = row?;
        let order = Order { keys: &keys, is_descending: call.truth(1).value(row) };
        picks.push(order.most_frequent(&places(lists, row), canonical.as_ref().unwrap_or(&keys), call.room)?);
    }
    picked(lists.values(), picks)
}
