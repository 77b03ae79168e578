//! What the distances of a RANGE are, by the type of its key.
//!
//! DataFusion reads them by Arrow's rules, to which `7` is seven months and `01:30:00` no interval. A bound that overflows takes in all rows on its
//! side, as those of an infinite moment do, and those of the rows behind it too: it counts as a finite one that is far away.

use arrow::datatypes::{DataType, IntervalMonthDayNano, TimeUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, WindowFrame, WindowFrameBound, WindowFrameUnits, cast, lit, when};
use quire_functions::functions::{cast_scalar, sql_error};
use quire_optimizer::contains_node;
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::planner::calendar_frames;
use crate::planner::node_expressions::rewritten;
use crate::syntax::window_frames::QUOTED;
use crate::values::DAY_MICROS;
use crate::values::Home;

/// 200,000 years, which leaves 60,000 for a distance.
const FAR_DAYS: i32 = 200_000 * 365;

/// The plan, whose types are not resolved yet, with distances that DataFusion reads rightly.
pub(super) fn apply(plan: LogicalPlan, zone: Option<&str>) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Window(_))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Window(_) => rewritten(node, |expr, inputs| read(expr, &inputs[0], zone)),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// A bound of a frame, but for one that is unbounded.
#[derive(Clone, Copy)]
struct Bound<T> {
    /// -1 before the row, 1 behind it.
    side: i8,
    distance: T,
}

/// Those of a frame that have a distance.
type Bounds<T> = [Option<Bound<T>>; 2];

fn read(expr: Expr, schema: &DFSchema, zone: Option<&str>) -> Result<Transformed<Expr>> {
    let Expr::WindowFunction(mut window) = expr else { return Ok(Transformed::no(expr)) };
    let frame = &window.params.window_frame;
    let written = [&frame.start_bound, &frame.end_bound].map(written);
    let ([key], WindowFrameUnits::Range, true) = (window.params.order_by.as_mut_slice(), frame.units, written.iter().any(Option::is_some))
    else {
        return Ok(Transformed::no(Expr::WindowFunction(window)));
    };
    let field = key.expr.to_field(schema)?.1;
    let name = SqlType::of_field(&field).map_or_else(|| field.data_type().to_string(), SqlType::unbounded_name);
    let intervals = || each(written, |text| interval(text, &name));
    let distances = match field.data_type() {
        DataType::Date32 | DataType::Timestamp(..) => each(intervals()?, |distance| match length(distance) {
            ..0 => Err(negative()),
            _ => Ok(ScalarValue::IntervalMonthDayNano(Some(distance))),
        })?,
        // As `interval_keys` has the key.
        DataType::Interval(_) => of_numbers(each(intervals()?, |distance| Ok(length(distance).to_string()))?)?,
        DataType::Time64(_) => {
            key.expr = cast(key.expr.clone(), DataType::Int64);
            of_numbers(each(intervals()?, |distance| Ok((distance.nanoseconds / 1000).to_string()))?)?
        }
        ty if ty.is_numeric() => of_numbers(each(written, |text| number(text, &name))?)?,
        _ => return Err(not_supported(&name)),
    };
    let bound = |read: Option<Bound<ScalarValue>>, other: &WindowFrameBound| match read {
        Some(Bound { side: -1, distance }) => WindowFrameBound::Preceding(distance),
        Some(Bound { distance, .. }) => WindowFrameBound::Following(distance),
        None => other.clone(),
    };
    let [start, end] = distances;
    let frame = WindowFrame::new_bounds(frame.units, bound(start, &frame.start_bound), bound(end, &frame.end_bound));
    if !calendar_frames::is_one(&frame, field.data_type(), zone)
        && let Some(finite) = finite(&key.expr, field.data_type())?
    {
        key.expr = finite;
    }
    window.params.window_frame = frame;
    Ok(Transformed::yes(Expr::WindowFunction(window)))
}

/// Once types are resolved, a distance is no text.
fn written(bound: &WindowFrameBound) -> Option<Bound<&str>> {
    let (side, distance) = match bound {
        WindowFrameBound::Preceding(distance) => (-1, distance),
        WindowFrameBound::Following(distance) => (1, distance),
        WindowFrameBound::CurrentRow => return None,
    };
    Some(Bound { side, distance: distance.try_as_str()?? })
}

fn each<T, U>(bounds: Bounds<T>, change: impl Fn(T) -> Result<U>) -> Result<Bounds<U>> {
    let [start, end] =
        bounds.map(|bound| bound.map(|Bound { side, distance }| Ok(Bound { side, distance: change(distance)? })).transpose());
    start.and_then(|start| Ok([start, end?]))
}

fn number(text: &str, key: &str) -> Result<String> {
    match text.trim().parse::<f64>() {
        Ok(_) => Ok(text.trim().to_string()),
        Err(_) => Err(not_supported(&format!("{key} and offset type interval"))),
    }
}

fn interval(text: &str, key: &str) -> Result<IntervalMonthDayNano> {
    let Some(text) = text.strip_prefix(QUOTED) else {
        let ty = if text.parse::<i32>().is_ok() { "integer" } else { "numeric" };
        return Err(not_supported(&format!("{key} and offset type {ty}")));
    };
    match cast_scalar(&ScalarValue::Utf8View(Some(text.to_string())), SqlType::Interval, &Home::unknown())? {
        ScalarValue::IntervalMonthDayNano(Some(distance)) => Ok(distance),
        other => Err(sql_error(SqlError::internal(format!("{other:?} is no interval")))),
    }
}

/// In microseconds, as intervals are compared.
fn length(distance: IntervalMonthDayNano) -> i128 {
    (i128::from(distance.months) * 30 + i128::from(distance.days)) * i128::from(DAY_MICROS) + i128::from(distance.nanoseconds / 1000)
}

/// They stay texts until the key has a type with room for them: see `window_distances`.
fn of_numbers(bounds: Bounds<String>) -> Result<Bounds<ScalarValue>> {
    let place = |bound: &Bound<String>| match bound.distance.parse::<f64>() {
        Ok(distance) if distance >= 0.0 => Ok(f64::from(bound.side) * distance),
        _ => Err(negative()),
    };
    match bounds.iter().flatten().map(place).collect::<Result<Vec<f64>>>()?[..] {
        [start, end] if start > end => Err(sql_error(SqlError::unsupported("a RANGE that ends before it begins"))),
        _ => each(bounds, |distance| Ok(ScalarValue::Utf8(Some(distance)))),
    }
}

/// A key that is a moment, within [`FAR_DAYS`] of 1970.
fn finite(key: &Expr, ty: &DataType) -> Result<Option<Expr>> {
    let far = |days: i32| match ty {
        DataType::Date32 => Some(lit(ScalarValue::Date32(Some(days)))),
        DataType::Timestamp(TimeUnit::Microsecond, zone) => {
            Some(lit(ScalarValue::TimestampMicrosecond(Some(i64::from(days) * DAY_MICROS), zone.clone())))
        }
        _ => None,
    };
    let (Some(first), Some(last), false) = (far(-FAR_DAYS), far(FAR_DAYS), key.is_volatile()) else { return Ok(None) };
    when(key.clone().lt(first.clone()), first).when(key.clone().gt(last.clone()), last).otherwise(key.clone()).map(Some)
}

fn not_supported(types: &str) -> DataFusionError {
    sql_error(SqlError::new("0A000", format!("RANGE with offset PRECEDING/FOLLOWING is not supported for column type {types}")))
}

fn negative() -> DataFusionError {
    sql_error(SqlError::new("22013", "invalid preceding or following size in window function"))
}
