//! The frames of windows: `ROWS BETWEEN $1::integer PRECEDING AND …`, `RANGE INTERVAL '7 days' PRECEDING`.
//!
//! The planner reads their distances itself, and takes plain constants only. Those of a RANGE it keeps as texts, which
//! [`crate::planner::window_ranges`] reads when the key's type is known: one that was in quotes is marked as [`QUOTED`].

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, Function, NamedWindowDefinition, NamedWindowExpr, Select, Statement, UnaryOperator, Value, VisitorMut, WindowFrame,
    WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};
use quire_types::SqlType;
use quire_walk::{VisitMut, visit_expressions};

use crate::SqlError;
use crate::syntax::ast::{negated, number, without_parentheses};
use crate::syntax::bound_parameters::parameter_number;
use crate::syntax::casts::cast_parts;
use crate::syntax::expressions::text_literal;
use crate::syntax::mentioned_columns::names_column;

/// Before a distance that is an interval, or a number if its key is one.
pub(crate) const QUOTED: char = ' ';

/// A distance as it is written.
enum Distance {
    Number(String),
    Quoted(String),
}

/// Checks a window's frame, and gives it distances that the planner takes.
pub(super) fn rewrite(spec: &mut WindowSpec) -> Result<(), SqlError> {
    let Some(frame) = &mut spec.window_frame else { return Ok(()) };
    if let Some(fault) = fault(frame, spec.order_by.len()) {
        return Err(SqlError::new("42P20", fault));
    }
    let units = frame.units;
    let mut counts = vec![];
    for (bound, which) in std::iter::once(&mut frame.start_bound).chain(&mut frame.end_bound).zip(["starting", "ending"]) {
        let sign = if matches!(bound, WindowFrameBound::Preceding(_)) { -1 } else { 1 };
        let (WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset))) = bound else { continue };
        let distance =
            Distance::of(offset, units)?.ok_or_else(|| SqlError::new("22004", format!("frame {which} offset must not be null")))?;
        **offset = match units {
            WindowFrameUnits::Range => distance.of_range(),
            WindowFrameUnits::Rows | WindowFrameUnits::Groups => {
                let count = distance.count()?;
                if count < 0 {
                    return Err(SqlError::new("22013", format!("frame {which} offset must not be negative")));
                }
                counts.push(sign * count);
                number(count)
            }
        };
    }
    if matches!(counts[..], [start, end] if start > end) {
        // It is empty. The planner refuses it, but not one that lies before all rows.
        let before_all = WindowFrameBound::Preceding(Some(Box::new(number(i64::MAX))));
        (frame.start_bound, frame.end_bound) = (before_all.clone(), Some(before_all));
    }
    Ok(())
}

/// Makes all distances zero of frames that have a parameter, whose values are not known: none may be NULL, and any other might not suit its key, or
/// the frame's other bound.
pub(super) fn without_parameters(statement: &mut Statement) {
    let _: ControlFlow<()> = statement.visit(&mut Unknown);
}

struct Unknown;

impl VisitorMut for Unknown {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for NamedWindowDefinition(_, window) in &mut select.named_window {
            if let NamedWindowExpr::WindowSpec(spec) = window {
                zero_if_unknown(spec);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(Function { over: Some(WindowType::WindowSpec(spec)), .. }) = expr {
            zero_if_unknown(spec);
        }
        ControlFlow::Continue(())
    }
}

fn zero_if_unknown(spec: &mut WindowSpec) {
    let bounds = spec.window_frame.iter_mut().flat_map(|frame| std::iter::once(&mut frame.start_bound).chain(&mut frame.end_bound));
    let offsets = bounds.filter_map(|bound| match bound {
        WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) => offset.as_deref_mut(),
        WindowFrameBound::CurrentRow => None,
    });
    let offsets: Vec<&mut Expr> = offsets.collect();
    let at_parameter = |expr: &Expr| if parameter_number(expr).is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    if offsets.iter().any(|offset| visit_expressions(&**offset, at_parameter).is_break()) {
        offsets.into_iter().for_each(|offset| *offset = text_literal("0"));
    }
}

/// What is wrong with a frame over so many keys, whatever its distances are.
fn fault(frame: &WindowFrame, keys: usize) -> Option<&'static str> {
    use WindowFrameBound::{CurrentRow, Following, Preceding};
    let mut bounds = std::iter::once(&frame.start_bound).chain(&frame.end_bound);
    let has_distance = bounds.any(|bound| matches!(bound, Preceding(Some(_)) | Following(Some(_))));
    Some(match (&frame.start_bound, &frame.end_bound, frame.units) {
        (Following(None), ..) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, Some(Preceding(None)), _) => "frame end cannot be UNBOUNDED PRECEDING",
        (Following(_), None, _) => "frame starting from following row cannot end with current row",
        (CurrentRow, Some(Preceding(_)), _) => "frame starting from current row cannot have preceding rows",
        (Following(_), Some(Preceding(_) | CurrentRow), _) => "frame starting from following row cannot have preceding rows",
        (.., WindowFrameUnits::Range) if has_distance && keys != 1 => {
            "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column"
        }
        (.., WindowFrameUnits::Groups) if keys == 0 => "GROUPS mode requires an ORDER BY clause",
        _ => return None,
    })
}

impl Distance {
    /// Of a constant in signs and casts; `None` of NULL.
    fn of(offset: &Expr, units: WindowFrameUnits) -> Result<Option<Distance>, SqlError> {
        let refused = || match names_column(offset) {
            true => SqlError::new("42P10", format!("argument of {units} must not contain variables")),
            false => SqlError::unsupported("a computed distance of a window's frame"),
        };
        let offset = without_parentheses(offset);
        if let Some((inner, ty)) = cast_parts(offset) {
            return Distance::of(inner, units)?.map(|distance| distance.cast(ty)).transpose();
        }
        match offset {
            Expr::Value(value) => match &value.value {
                Value::Null => Ok(None),
                Value::Number(digits, _) => Ok(Some(Distance::Number(digits.replace('_', "")))),
                other => other.clone().into_string().map(|text| Some(Distance::Quoted(text))).ok_or_else(refused),
            },
            Expr::UnaryOp { op: UnaryOperator::Plus, expr } => Distance::of(expr, units),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match Distance::of(expr, units)? {
                Some(Distance::Number(digits)) => {
                    Ok(Some(Distance::Number(digits.strip_prefix('-').map_or_else(|| negated(&digits), String::from))))
                }
                Some(Distance::Quoted(_)) => Err(refused()),
                None => Ok(None),
            },
            _ => Err(refused()),
        }
    }

    fn cast(self, ty: Option<SqlType>) -> Result<Distance, SqlError> {
        Ok(match (ty, self) {
            (Some(SqlType::Int2 | SqlType::Int4 | SqlType::Int8), distance) => Distance::Number(distance.count()?.to_string()),
            (Some(SqlType::Numeric { .. } | SqlType::Exact(_) | SqlType::Float4 | SqlType::Float8), Distance::Quoted(text)) => {
                Distance::Number(text.trim().to_string())
            }
            (_, distance) => distance,
        })
    }

    /// As a `bigint`.
    fn count(&self) -> Result<i64, SqlError> {
        let (Distance::Number(text) | Distance::Quoted(text)) = self;
        match (text.trim().parse::<i64>(), self, text.parse::<f64>()) {
            (Ok(count), ..) => Ok(count),
            (_, Distance::Number(_), Ok(number)) if number.abs() < i64::MAX as f64 => Ok(number.round() as i64),
            (_, Distance::Number(_), _) => Err(SqlError::new("22003", "bigint out of range")),
            _ => Err(SqlError::new("22P02", format!("invalid input syntax for type bigint: \"{text}\""))),
        }
    }

    fn of_range(self) -> Expr {
        match self {
            Distance::Number(digits) => Expr::Value(Value::Number(digits, false).into()),
            Distance::Quoted(text) => Expr::Interval(ast::Interval {
                value: Box::new(text_literal(format!("{QUOTED}{}", text.trim()))),
                leading_field: None,
                leading_precision: None,
                last_field: None,
                fractional_seconds_precision: None,
            }),
        }
    }
}
