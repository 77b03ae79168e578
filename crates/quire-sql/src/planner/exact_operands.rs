//! Numerics with all their digits beside other numbers: where one meets them, the others become such numerics, too; beside a float it is a float.
//!
//! Constants whose result has no room in 128 bits are calculated as such numerics as well: `1e30 * 1e30`. So is a `bigint` beside
//! twenty digits after the point.

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{ScalarFunction, WindowFunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, WindowFrame, WindowFrameUnits, cast};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quire_functions::functions::{cast_udf, exact, is_exact, operator_call};
use quire_types::SqlType;

use crate::planner::constant_types::literals;
use crate::planner::operands::Side;
use crate::planner::window_keys::has_distance;

/// Digits that 128 bits hold whatever they are.
const DIGITS_MAX: i64 = 38;
const BIGINT_DIGITS: i64 = 19;
/// Digits of a quotient that are shown at most: sixteen, and the rest of two groups of four.
const DIGITS_SHOWN: i64 = 16 + 7;

/// Two operands in the type at which they meet, if one of them is such a numeric, or if their result must be one.
pub(super) fn met(op: &BinaryOperator, left: Side, right: Side) -> Result<(Side, Side)> {
    match (is_exact(&left.ty), is_exact(&right.ty)) {
        (true, false) => beside(left, right),
        (false, true) => beside(right, left).map(|(right, left)| (left, right)),
        (false, false) if overflows(op, &left.expr, &right.expr) || has_no_room(op, &left, &right) || has_no_room(op, &right, &left) => {
            Ok((Side::of(exact(left.expr)?, DataType::LargeBinary), Side::of(exact(right.expr)?, DataType::LargeBinary)))
        }
        _ => Ok((left, right)),
    }
}

fn beside(number: Side, other: Side) -> Result<(Side, Side)> {
    if other.ty.is_floating() || other.is_interval() {
        return Ok((Side::of(as_float(number.expr), DataType::Float64), other));
    }
    if !other.is_number() && other.ty != DataType::Null {
        return Ok((number, other));
    }
    Ok((number, Side::of(exact(other.expr)?, DataType::LargeBinary)))
}

/// Whether a `bigint` is compared with a numeric, or added to one, whose digits after the point leave too few for it: `id > 1 / 3.0`.
fn has_no_room(op: &BinaryOperator, integer: &Side, numeric: &Side) -> bool {
    use BinaryOperator as Op;
    let needed = match &integer.expr {
        Expr::Literal(value, _) => digits(value).map_or(0, |(digits, _)| digits),
        _ => BIGINT_DIGITS,
    };
    matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq | Op::Plus | Op::Minus)
        && integer.ty == DataType::Int64
        && matches!(numeric.ty, DataType::Decimal128(_, scale) if needed + i64::from(scale) > DIGITS_MAX)
}

/// Whether the values of two columns are such.
pub(super) fn have_no_room(columns: [&Field; 2]) -> bool {
    let is_fine =
        |column: &Field| matches!(column.data_type(), DataType::Decimal128(_, scale) if BIGINT_DIGITS + i64::from(*scale) > DIGITS_MAX);
    columns.into_iter().any(is_fine) && columns.iter().any(|column| *column.data_type() == DataType::Int64)
}

/// Whether 128 bits have no room for what an operator makes of two constants, of which one is a numeric.
fn overflows(op: &BinaryOperator, left: &Expr, right: &Expr) -> bool {
    // A quotient is planned with what its operands give.
    let computed = if *op == BinaryOperator::Divide { literals([left, right]) } else { None };
    let [Expr::Literal(left, _), Expr::Literal(right, _)] = computed.as_ref().map_or([left, right], <[Expr; 2]>::each_ref) else {
        return false;
    };
    if ![left, right].iter().any(|value| matches!(value, ScalarValue::Decimal128(..))) {
        return false;
    }
    let (Some((left, left_scale)), Some((right, right_scale))) = (digits(left), digits(right)) else { return false };
    let scale = left_scale.max(right_scale);
    let needed = match op {
        BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Modulo => (left - left_scale).max(right - right_scale) + scale + 1,
        BinaryOperator::Multiply => left + right,
        BinaryOperator::Divide => {
            let whole = (left - left_scale) - (right - right_scale) + 1;
            whole.max(1) + scale.max(DIGITS_SHOWN - whole)
        }
        _ => 0,
    };
    needed > DIGITS_MAX
}

/// A constant's digits, and those after its point.
fn digits(value: &ScalarValue) -> Option<(i64, i64)> {
    let (number, scale) = match value {
        ScalarValue::Decimal128(Some(value), _, scale) => (*value, i64::from(*scale)),
        ScalarValue::Int32(Some(value)) => (i128::from(*value), 0),
        ScalarValue::Int64(Some(value)) => (i128::from(*value), 0),
        _ => return None,
    };
    Some((number.unsigned_abs().checked_ilog10().map_or(0, |log| i64::from(log) + 1), scale))
}

/// A number as double precision, by Postgres' cast.
fn as_float(expr: Expr) -> Expr {
    let name = Expr::Literal(ScalarValue::Utf8(Some(SqlType::Float8.name())), None);
    cast_udf().call(vec![expr, name])
}

/// The type at which numbers meet of which one is such a numeric and another is not.
pub(super) fn number(types: &[DataType]) -> Option<DataType> {
    if !types.iter().any(is_exact) {
        return None;
    }
    if types.iter().any(DataType::is_floating) {
        return Some(DataType::Float64);
    }
    types.iter().any(DataType::is_numeric).then_some(DataType::LargeBinary)
}

/// A number of one type as one of the type at which it meets others.
pub(super) fn as_number(expr: Expr, given: &DataType, wanted: &DataType) -> Result<Expr> {
    Ok(match wanted {
        DataType::LargeBinary if given.is_numeric() => exact(expr)?,
        DataType::Float32 if is_exact(given) || matches!(given, DataType::Decimal128(..)) => {
            cast_udf().call(vec![expr, Expr::Literal(ScalarValue::Utf8(Some(SqlType::Float4.name())), None)])
        }
        DataType::Float64 if is_exact(given) => as_float(expr),
        DataType::Float64 if given.is_numeric() && given != wanted => cast(expr, wanted.clone()),
        _ => expr,
    })
}

/// The operator that a function stands for, or an expression of the planner's is.
pub(super) fn operator(expr: &Expr) -> Option<(Operator, [&Expr; 2])> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.is_numerical_operators() => Some((*op, [left, right])),
        Expr::ScalarFunction(ScalarFunction { func, args }) => {
            let op = match func.name() {
                "quire_add" => Operator::Plus,
                "quire_subtract" => Operator::Minus,
                "quire_multiply" => Operator::Multiply,
                "quire_divide" => Operator::Divide,
                _ => return None,
            };
            let [left, right] = args.as_slice() else { return None };
            Some((op, [left, right]))
        }
        _ => None,
    }
}

/// Whether an operator was planned before one of its operands became such a numeric: by the other results of a CASE, or other parts of a UNION.
pub(super) fn is_misplanned(expr: &Expr, schema: &DFSchema) -> bool {
    // To ask for the type of every operand would take long for long sums.
    let became = |operand: &Expr| match operand {
        Expr::Column(_) | Expr::Case(_) | Expr::ScalarSubquery(_) => operand.get_type(schema).is_ok_and(|ty| is_exact(&ty)),
        Expr::ScalarFunction(call) => {
            call.func.name().starts_with("quire_exact")
                || operator(operand).is_none() && operand.get_type(schema).is_ok_and(|ty| is_exact(&ty))
        }
        _ => false,
    };
    match expr {
        Expr::Negative(operand) => operand.get_type(schema).is_ok_and(|ty| is_exact(&ty)),
        Expr::WindowFunction(window) => is_range(window, schema),
        expr => operator(expr).is_some_and(|(_, operands)| operands.into_iter().any(became)),
    }
}

/// Whether a window's frame begins and ends with values of such a numeric. The planner knows how to do that for other types only, and does the same by
/// groups of equal rows where no distance is given.
fn is_range(window: &WindowFunction, schema: &DFSchema) -> bool {
    let params = &window.params;
    params.window_frame.units == WindowFrameUnits::Range
        && params.order_by.first().is_some_and(|sorted| sorted.expr.get_type(schema).is_ok_and(|ty| is_exact(&ty)))
        && !has_distance(&params.window_frame)
}

/// Such an operation as it must be.
pub(super) fn planned(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    if let Expr::Negative(operand) = expr {
        return Ok(operator_call("quire_exact_subtract", vec![exact(Expr::Literal(ScalarValue::Int32(Some(0)), None))?, *operand]));
    }
    if let Expr::WindowFunction(mut window) = expr {
        let WindowFrame { start_bound, end_bound, .. } = window.params.window_frame;
        window.params.window_frame = WindowFrame::new_bounds(WindowFrameUnits::Groups, start_bound, end_bound);
        return Ok(Expr::WindowFunction(window));
    }
    let Some((op, operands)) = operator(&expr) else { return Ok(expr) };
    let types = operands.iter().map(|operand| operand.get_type(schema)).collect::<Result<Vec<_>>>()?;
    let Some(wanted) = number(&types).or_else(|| types.iter().all(is_exact).then_some(DataType::LargeBinary)) else { return Ok(expr) };
    let names = match wanted {
        DataType::LargeBinary => {
            ["quire_exact_add", "quire_exact_subtract", "quire_exact_multiply", "quire_exact_divide", "quire_exact_modulo"]
        }
        _ => ["quire_add", "quire_subtract", "quire_multiply", "quire_divide", ""],
    };
    let name = match op {
        Operator::Plus => names[0],
        Operator::Minus => names[1],
        Operator::Multiply => names[2],
        Operator::Divide => names[3],
        Operator::Modulo if wanted == DataType::LargeBinary => names[4],
        _ => return Ok(expr),
    };
    let operands = operands.into_iter().zip(&types).map(|(operand, given)| as_number(operand.clone(), given, &wanted));
    Ok(operator_call(name, operands.collect::<Result<_>>()?))
}
