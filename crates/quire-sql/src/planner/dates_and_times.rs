//! `infinity` as a date and as a timestamp. The planner's cast between them fails for it, as it is no day that has a midnight, and so do sums with
//! intervals, which leave it as it is.
//!
//! Both are looked for when a plan is otherwise finished: until then its rules know what they mean, and most comparisons with a constant have lost
//! their cast. One that is left is made of the day on which the constant is, which scans can prune by; other casts, and sums, become ours. So do
//! sums of intervals, whose errors are those of moments.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute::kernels::numeric::{add, sub};
use arrow::compute::kernels::zip::zip;
use arrow::compute::nullif;
use arrow::datatypes::{DataType, Date32Type, Field, FieldRef, TimeUnit, TimestampMicrosecondType};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility, binary_expr, lit,
};
use quire_functions::functions::{moved_timestamps, sql_error};
use quire_optimizer::contains_expression;
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::SqlError;
use crate::planner::time_zone_casts::casted;
use crate::values::DAY_MICROS;

/// The optimized plan without such casts and sums.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_expression(&plan, |expr| to_wall_clock(expr).is_some() || is_sum(expr))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let schema = match &node {
            LogicalPlan::TableScan(scan) => DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?,
            other => merge_schema(&other.inputs()),
        };
        let names = NamePreserver::new(&node);
        node.map_own_expressions(|expr| {
            let name = names.save(&expr);
            let changed = changed(expr, &schema)?;
            Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
        })
    })?;
    Ok(changed.data)
}

/// Likewise an expression by itself, over these columns, whose types are resolved.
pub(super) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(changed(expr, schema)?.data)
}

fn changed(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    expr.transform_down(|expr| Ok(of_date(expr, schema)))?.transform_data(|expr| expr.transform_up(|expr| Ok(moved(expr, schema))))
}

fn is_sum(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::Plus | Operator::Minus, .. }))
}

/// A date, a timestamp or an interval with an interval added to it or taken from it.
fn moved(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_moment =
        |expr: &Expr| expr.get_type(schema).is_ok_and(|ty| matches!(ty, DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, _)));
    let is_interval = |expr: &Expr| expr.get_type(schema).is_ok_and(|ty| matches!(ty, DataType::Interval(_)));
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) = &expr else {
        return Transformed::no(expr);
    };
    let (moment, interval) = match op {
        _ if (is_moment(left) || is_interval(left)) && is_interval(right) => (left, right),
        Operator::Plus if is_interval(left) && is_moment(right) => (right, left),
        _ => return Transformed::no(expr),
    };
    let call = ScalarUDF::from(Moved { signature: Signature::any(2, Volatility::Immutable), is_back: *op == Operator::Minus });
    Transformed::yes(call.call(vec![moment.as_ref().clone(), interval.as_ref().clone()]))
}

/// A moment that is moved by an interval, unless it is before or after all others. An interval is moved likewise.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Moved {
    signature: Signature,
    is_back: bool,
}

impl ScalarUDFImpl for Moved {
    fn name(&self) -> &str {
        if self.is_back { "quire_moved_back" } else { "quire_moved" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let is_nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), args.arg_fields[0].data_type().clone(), is_nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let Some(moved) = moved_timestamps(&args.args, self.is_back) {
            return Ok(ColumnarValue::Array(moved));
        }
        let is_one = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let values = ColumnarValue::values_to_arrays(&args.args)?;
        let (moments, intervals) = (&values[0], &values[1]);
        let sum = |moments: &ArrayRef| {
            let sum = if self.is_back { sub(moments, intervals) } else { add(moments, intervals) };
            let name = if matches!(moments.data_type(), DataType::Interval(_)) { "interval" } else { "timestamp" };
            sum.map_err(|_| sql_error(SqlError::new("22008", format!("{name} out of range"))))
        };
        let infinite = infinite(moments, intervals);
        let moved = match infinite.true_count() {
            0 => sum(moments)?,
            _ => zip(&infinite, moments, &sum(&nullif(moments, &infinite)?)?)?,
        };
        if is_one { ScalarValue::try_from_array(&moved, 0).map(ColumnarValue::Scalar) } else { Ok(ColumnarValue::Array(moved)) }
    }
}

/// Which moments stay as they are. What has no interval is NULL.
fn infinite(moments: &ArrayRef, intervals: &ArrayRef) -> BooleanArray {
    let is_infinite = |row: usize| match moments.data_type() {
        DataType::Date32 => matches!(moments.as_primitive::<Date32Type>().value(row), i32::MIN | i32::MAX),
        DataType::Interval(_) => false,
        _ => matches!(moments.as_primitive::<TimestampMicrosecondType>().value(row), i64::MIN | i64::MAX),
    };
    (0..moments.len()).map(|row| Some(moments.is_valid(row) && intervals.is_valid(row) && is_infinite(row))).collect()
}

/// What is cast to a timestamp without a zone.
fn to_wall_clock(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Cast(Cast { expr, field }) if matches!(field.data_type(), DataType::Timestamp(TimeUnit::Microsecond, None)) => Some(expr),
        _ => None,
    }
}

/// The date that is cast to one.
fn date<'a>(expr: &'a Expr, schema: &DFSchema) -> Option<&'a Expr> {
    to_wall_clock(expr).filter(|date| date.get_type(schema).is_ok_and(|ty| ty == DataType::Date32))
}

fn of_date(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &expr {
        let compared = match (date(left, schema), date(right, schema)) {
            (Some(date), None) => by_day(date, *op, right),
            (None, Some(date)) => op.swap().and_then(|op| by_day(date, op, left)),
            _ => None,
        };
        if let Some(compared) = compared {
            return Transformed::yes(compared);
        }
    }
    match date(&expr, schema) {
        Some(date) => Transformed::yes(casted(date.clone(), &SqlType::Timestamp.name())),
        None => Transformed::no(expr),
    }
}

/// A date compared with a moment, as it is with the day of that: at midnight of a day it is that day, and later it is between two.
fn by_day(date: &Expr, op: Operator, moment: &Expr) -> Option<Expr> {
    let Expr::Literal(ScalarValue::TimestampMicrosecond(Some(moment), None), _) = moment else { return None };
    let (day, is_midnight) = match *moment {
        i64::MAX => (i32::MAX, true),
        i64::MIN => (i32::MIN, true),
        moment => (i32::try_from(moment.div_euclid(DAY_MICROS)).ok()?, moment.rem_euclid(DAY_MICROS) == 0),
    };
    let op = match op {
        Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq if is_midnight => op,
        Operator::Lt | Operator::LtEq => Operator::LtEq,
        Operator::Gt | Operator::GtEq => Operator::Gt,
        _ => return None,
    };
    Some(binary_expr(date.clone(), op, lit(ScalarValue::Date32(Some(day)))))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use datafusion::logical_expr::col;

    use super::*;

    #[test]
    fn a_date_is_compared_with_a_day() {
        let shown = |op, moment| {
            let moment = Expr::Literal(ScalarValue::TimestampMicrosecond(Some(moment), None), None);
            by_day(&col("d"), op, &moment).map(|expr| expr.to_string())
        };
        let day = |op, days| Some(binary_expr(col("d"), op, lit(ScalarValue::Date32(Some(days)))).to_string());
        assert_eq!(shown(Operator::GtEq, 3 * DAY_MICROS), day(Operator::GtEq, 3));
        assert_eq!(shown(Operator::GtEq, 3 * DAY_MICROS + 1), day(Operator::Gt, 3));
        assert_eq!(shown(Operator::Lt, 3 * DAY_MICROS + 1), day(Operator::LtEq, 3));
        assert_eq!(shown(Operator::Lt, -1), day(Operator::LtEq, -1));
        assert_eq!(shown(Operator::Eq, i64::MAX), day(Operator::Eq, i32::MAX));
        assert_eq!(shown(Operator::Eq, 1), None);
    }
}
