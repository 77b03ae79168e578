//! Lowers the order and the frame of a window.
//!
//! DataFusion finds a RANGE by Arrow's arithmetic in the key's type. A bound that overflows includes all rows on its side, and so does one
//! in an hour that the time zone skips or repeats. DataFusion also moves a date by whole days only, and mishandles a frame that ends before
//! it begins. So the key is cast to a type with room for the bounds, or else each row computes its bounds for [`FramedFunction`].

use std::sync::Arc;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, FieldRef, IntervalMonthDayNano, IntervalUnit};
use datafusion::common::{DFSchema, Dependency, ScalarValue};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    Case, Expr, ExprSchemable, SortExpr, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, WindowUDF, cast, lit,
};
use quire_binder::tree::{self, CastContext, ExprKind, Frame, FrameBound, FrameUnits, SortKey, Window};
use quire_binder::{Type, builtins};
use quire_error::sqlstate;
use quire_operators::errors::datafusion_error;
use quire_operators::framed::FramedFunction;
use quire_types::KeyKind;
use quire_types::interval::is_infinite_span;
use quire_values::DAY_MICROS;

use crate::SqlError;
use crate::lower::numeric::{narrowed, without_scale};
use crate::lower::{Lowering, Result, Value};

/// The days from 1970 (200,000 years) to which infinite dates and timestamps are clamped in a RANGE frame. That leaves 60,000 years for an
/// offset.
const FAR_DAYS: i32 = 200_000 * 365;

/// The window functions that depend on their frame and are not aggregates.
const READ_FRAMES: [&str; 3] = ["first_value", "last_value", "nth_value"];

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// The offsets of a window frame's start and end; `None` for a bound without an offset.
type Distances = [Option<ScalarValue>; 2];

pub(super) struct Framing {
    pub(super) order: Vec<SortExpr>,
    frame: WindowFrame,
    /// The arguments for [`FramedFunction`] if each row computes its own frame: the row's key, the first and last key of its frame, and which ends
    /// are unbounded.
    computed: Option<(Vec<Expr>, [bool; 2])>,
}

impl Framing {
    pub(super) fn applied(&self, mut call: WindowFunction, result: &FieldRef) -> WindowFunction {
        (call.params.order_by, call.params.window_frame) = (self.order.clone(), self.frame.clone());
        let reads_frame = matches!(call.fun, WindowFunctionDefinition::AggregateUDF(_)) || READ_FRAMES.contains(&call.fun.name());
        if let Some((keys, unbounded)) = self.computed.as_ref().filter(|_| reads_frame) {
            call.params.args.push(call.params.filter.take().map_or_else(|| lit(true), |filter| *filter));
            call.params.args.extend_from_slice(keys);
            let function = FramedFunction::new(call.fun, result.clone(), &self.order[0], *unbounded);
            call.fun = WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(function)));
        }
        call
    }
}

impl Lowering<'_> {
    /// Lowers the order and frame of a window. `values` are the lowered keys of its ORDER BY.
    pub(super) fn framing(&mut self, window: &Window, mut values: Vec<Value>, input: &DFSchema) -> Result<Framing> {
        let default = Frame { units: FrameUnits::Range, start: FrameBound::Preceding(None), end: FrameBound::CurrentRow };
        let frame = window.frame.as_ref().unwrap_or(&default);
        let distances = [self.distance(&frame.start, frame.units, "starting")?, self.distance(&frame.end, frame.units, "ending")?];
        if frame.units == FrameUnits::Range && distances.iter().any(Option::is_some) {
            return self.range_framing(frame, distances, without_scale(values.remove(0)), &window.order[0]);
        }
        let mut order = vec![];
        for (value, key) in values.iter().zip(&window.order) {
            order.push(self.sort_key(value, key, KeyKind::Order)?);
        }
        let frame = match (frame.units, order.first()) {
            (FrameUnits::Range, None) => WindowFrame::new(None),
            (FrameUnits::Range, Some(first)) => of_peers(frame, &first.expr, input)?,
            (FrameUnits::Rows, _) => counted(frame, WindowFrameUnits::Rows, distances)?,
            (FrameUnits::Groups, _) => counted(frame, WindowFrameUnits::Groups, distances)?,
        };
        Ok(Framing { order, frame, computed: None })
    }

    fn distance(&mut self, bound: &FrameBound, units: FrameUnits, which: &str) -> Result<Option<ScalarValue>> {
        let Some(expr) = distance_of(bound) else { return Ok(None) };
        let distance = self.evaluate(expr)?.ok_or_else(|| SqlError::unsupported("a frame distance that is no constant"))?;
        let is_valid = match &distance {
            _ if distance.is_null() => {
                return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("frame {which} offset must not be null")));
            }
            ScalarValue::IntervalMonthDayNano(Some(interval)) => micros(*interval) >= 0,
            _ => matches!(self.evaluate(&cast_to(expr.clone(), Type::FLOAT8))?, Some(ScalarValue::Float64(Some(number))) if number >= 0.0),
        };
        match units {
            _ if is_valid && expr.ty.is(Type::NUMERIC) => Ok(narrowed(Value::scalar(distance, expr.ty)).as_literal().cloned()),
            _ if is_valid => Ok(Some(distance)),
            FrameUnits::Range => Err(negative_range()),
            _ => Err(SqlError::new(sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE, format!("frame {which} offset must not be negative"))),
        }
    }

    fn range_framing(&mut self, frame: &Frame, mut distances: Distances, mut key: Value, sort: &SortKey<tree::Expr>) -> Result<Framing> {
        if key.data_type().is_floating() {
            key = self.convert(key, Type::FLOAT8)?;
        }
        let is_time = matches!(key.data_type(), DataType::Time64(_));
        for distance in distances.iter_mut().flatten().filter(|_| is_time) {
            // A time ignores the days and months of a distance.
            let nanos = interval_parts(distance)[2];
            *distance = if nanos < 0 { return Err(negative_range()) } else { (nanos / 1000).into() };
        }
        let is_infinite =
            |distance: &ScalarValue| matches!(distance, ScalarValue::IntervalMonthDayNano(Some(span)) if is_infinite_span(*span));
        if !distances.iter().flatten().any(is_infinite)
            && let Some((native, ty)) = self.native_range_key(&key, &distances)?
        {
            let own = bounded(frame, WindowFrameUnits::Range, &distances, &ty)?;
            if is_in_order(&own) {
                return Ok(Framing { order: vec![native.sort(!sort.descending, sort.nulls_first)], frame: own, computed: None });
            }
        }
        let mut bounds = [&frame.start, &frame.end].map(FrameBound::clone);
        if is_time {
            key = Value::plain(cast(key.expr, DataType::Int64), Type::INT8, DataType::Int64);
            for (bound, micros) in bounds.iter_mut().zip(distances) {
                if let (FrameBound::Preceding(distance) | FrameBound::Following(distance), Some(micros)) = (bound, micros) {
                    *distance = Some(self.temporary(Value::scalar(micros, Type::INT8)));
                }
            }
        }
        self.computed_range(bounds, key, sort)
    }

    /// Returns a sort key with which DataFusion computes a RANGE frame correctly, and the type of its offsets; `None` if there is no such
    /// key.
    fn native_range_key(&mut self, key: &Value, distances: &Distances) -> Result<Option<(Expr, DataType)>> {
        let distances = || distances.iter().flatten();
        let widened = |ty: DataType| Some((if ty == *key.data_type() { key.expr.clone() } else { cast(key.expr.clone(), ty.clone()) }, ty));
        let all_parts =
            |test: fn([i64; 3]) -> bool| distances().map(interval_parts).all(|parts| parts.iter().all(|part| *part >= 0) && test(parts));
        Ok(match key.data_type() {
            ty if ty.is_integer() && distances().all(|distance| distance.cast_to(&DataType::Int32).is_ok()) => widened(DataType::Int64),
            ty if ty.is_integer() => widened(DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0)),
            DataType::Time64(_) => widened(DataType::Int64),
            DataType::Float64 => Some((self.key(key, KeyKind::Order)?.unwrap_or_else(|| key.expr.clone()), DataType::Float64)),
            DataType::Decimal128(..) => {
                common_decimal(distances().map(ScalarValue::data_type).chain([key.data_type().clone()])).and_then(widened)
            }
            DataType::Date32 if all_parts(|[.., nanos]| nanos == 0) => {
                Some((finite(key, &|days| ScalarValue::Date32(Some(days))), INTERVAL))
            }
            DataType::Timestamp(_, zone) => {
                let is_local =
                    zone.is_some() && self.state.config_options().execution.time_zone.as_deref().is_some_and(|zone| zone != "UTC");
                let is_right = if is_local { all_parts(|[months, days, _]| months == 0 && days == 0) } else { all_parts(|_| true) };
                let moment = |days: i32| ScalarValue::TimestampMicrosecond(Some(i64::from(days) * DAY_MICROS), zone.clone());
                is_right.then(|| (finite(key, &moment), INTERVAL))
            }
            _ => None,
        })
    }

    fn computed_range(&mut self, bounds: [FrameBound; 2], key: Value, sort: &SortKey<tree::Expr>) -> Result<Framing> {
        let (ty, distance_ty) = match key.ty.base(&self.catalog).plain() {
            Type::FLOAT8 => (Type::FLOAT8, Type::FLOAT8),
            ty if ty.is_number() => (Type::NUMERIC, Type::NUMERIC),
            Type::DATE => (Type::TIMESTAMP, Type::INTERVAL),
            ty @ (Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::INTERVAL) => (ty, Type::INTERVAL),
            ty => return Err(SqlError::unsupported(format!("RANGE with a distance over {}", ty.name(&self.catalog)))),
        };
        let order = vec![self.sort_key(&key, sort, KeyKind::Order)?];
        let (key, mut keys) = (cast_to(self.temporary(key), ty), vec![]);
        for bound in [&FrameBound::CurrentRow, &bounds[0], &bounds[1]] {
            let name = if matches!(bound, FrameBound::Preceding(_)) == sort.descending { "+" } else { "-" };
            let operator = builtins::operator(name, &[ty, distance_ty]).expect("these types have sums and differences");
            let moved =
                distance_of(bound).map(|distance| ExprKind::Operator(operator, vec![key.clone(), cast_to(distance.clone(), distance_ty)]));
            let value = self.expr(&moved.map_or_else(|| key.clone(), |moved| tree::Expr::new(moved, ty)))?;
            keys.push(value);
        }
        let keys = self.unify(keys, ty)?.into_iter().map(|value| Ok(self.key(&value, KeyKind::Order)?.unwrap_or(value.expr)));
        let unbounded = bounds.map(|bound| matches!(bound, FrameBound::Preceding(None) | FrameBound::Following(None)));
        Ok(Framing { order, frame: WindowFrame::new(None), computed: Some((keys.collect::<Result<_>>()?, unbounded)) })
    }
}

fn cast_to(expr: tree::Expr, ty: Type) -> tree::Expr {
    if expr.ty.is(ty) { expr } else { tree::Expr::new(ExprKind::Cast(Box::new(expr), CastContext::Explicit), ty) }
}

fn negative_range() -> SqlError {
    SqlError::new(sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE, "invalid preceding or following size in window function")
}

fn distance_of(bound: &FrameBound) -> Option<&tree::Expr> {
    if let FrameBound::Preceding(distance) | FrameBound::Following(distance) = bound { distance.as_ref() } else { None }
}

/// Returns an interval's length in microseconds, as intervals are compared: a month is 30 days.
fn micros(interval: IntervalMonthDayNano) -> i128 {
    (i128::from(interval.months) * 30 + i128::from(interval.days)) * i128::from(DAY_MICROS) + i128::from(interval.nanoseconds / 1000)
}

/// Returns the months, days and nanoseconds of a frame offset; zeros if it is not an interval.
fn interval_parts(distance: &ScalarValue) -> [i64; 3] {
    let ScalarValue::IntervalMonthDayNano(Some(interval)) = distance else { return [0; 3] };
    [interval.months.into(), interval.days.into(), interval.nanoseconds]
}

/// Returns the Decimal128 type that holds the values of all these types, if there is one.
fn common_decimal(mut types: impl Iterator<Item = DataType>) -> Option<DataType> {
    let (whole, scale) = types.try_fold((0i8, 0i8), |(whole, scale), ty| match ty {
        DataType::Decimal128(precision, own) => Some((whole.max((precision as i8).saturating_sub(own)), scale.max(own))),
        _ => None,
    })?;
    (whole <= DECIMAL128_MAX_PRECISION as i8 - scale).then_some(DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale))
}

/// Clamps a date or timestamp key to within [`FAR_DAYS`] of 1970.
fn finite(key: &Value, after_days: &dyn Fn(i32) -> ScalarValue) -> Expr {
    let (key, first, last) = (|| key.expr.clone(), lit(after_days(-FAR_DAYS)), lit(after_days(FAR_DAYS)));
    let branches = vec![(Box::new(key().lt(first.clone())), Box::new(first)), (Box::new(key().gt(last.clone())), Box::new(last))];
    Expr::Case(Case::new(None, branches, Some(Box::new(key()))))
}

fn bounded(frame: &Frame, units: WindowFrameUnits, distances: &Distances, ty: &DataType) -> Result<WindowFrame> {
    let bound = |bound: &FrameBound, distance: &Option<ScalarValue>| {
        let distance =
            distance.as_ref().map_or_else(|| ScalarValue::try_from(ty), |distance| distance.cast_to(ty)).map_err(datafusion_error)?;
        Ok::<_, SqlError>(match bound {
            FrameBound::Preceding(_) => WindowFrameBound::Preceding(distance),
            FrameBound::CurrentRow => WindowFrameBound::CurrentRow,
            FrameBound::Following(_) => WindowFrameBound::Following(distance),
        })
    };
    Ok(WindowFrame::new_bounds(units, bound(&frame.start, &distances[0])?, bound(&frame.end, &distances[1])?))
}

/// Whether a window frame does not end before it begins, judged by each part of its offsets.
fn is_in_order(frame: &WindowFrame) -> bool {
    use WindowFrameBound::{Following, Preceding};
    let ((Preceding(far), Preceding(near)) | (Following(near), Following(far))) = (&frame.start_bound, &frame.end_bound) else {
        return true;
    };
    far.is_null() || near <= far && interval_parts(near).into_iter().zip(interval_parts(far)).all(|(near, far)| near <= far)
}

/// Builds a ROWS or GROUPS frame. DataFusion rejects a frame that ends before it begins, so such a frame is replaced by one that lies
/// before all rows.
fn counted(frame: &Frame, units: WindowFrameUnits, distances: Distances) -> Result<WindowFrame> {
    let frame = bounded(frame, units, &distances, &DataType::UInt64)?;
    let before_all = WindowFrameBound::Preceding(ScalarValue::UInt64(Some(i64::MAX as u64)));
    Ok(if is_in_order(&frame) { frame } else { WindowFrame::new_bounds(units, before_all.clone(), before_all) })
}

/// Builds a RANGE frame without offsets. It is equivalent to GROUPS, which DataFusion supports for all types, and over a unique key also to
/// ROWS.
fn of_peers(frame: &Frame, first_key: &Expr, input: &DFSchema) -> Result<WindowFrame> {
    let is_unique = first_key.try_as_col().and_then(|column| input.maybe_index_of_column(column)).is_some_and(|at| {
        let mut known = input.functional_dependencies().iter();
        !input.field(at).is_nullable() && known.any(|known| known.source_indices == [at] && known.mode == Dependency::Single)
    });
    let (units, ty) = match first_key.get_type(input).map_err(datafusion_error)? {
        _ if is_unique => (WindowFrameUnits::Rows, DataType::UInt64),
        DataType::Date32 | DataType::Timestamp(..) => (WindowFrameUnits::Range, INTERVAL),
        ty if ty.is_numeric() || ty.is_string() || matches!(ty, DataType::Boolean | DataType::List(_)) => (WindowFrameUnits::Range, ty),
        _ => (WindowFrameUnits::Groups, DataType::UInt64),
    };
    bounded(frame, units, &[None, None], &ty)
}
