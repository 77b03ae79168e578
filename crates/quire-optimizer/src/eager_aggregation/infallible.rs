//! Proves from types alone that an aggregate call fails on no rows.
//!
//! [`may_fail`](crate::may_fail) lists what people guard against, and leaves overflows out. This module lists what is safe instead.

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};
use quire_walk::Walk;

use super::split::is_bytewise;

const DIGITS_MAX: i32 = DECIMAL128_MAX_PRECISION as i32;
/// The type of a sum has room for so many digits more than its addends have.
const SUM_DIGITS: i32 = 10;

/// Whether the call, with its argument and its FILTER, has a result for any rows of `schema`.
pub(super) fn is_infallible(call: &Expr, schema: &DFSchema) -> Result<bool> {
    Ok(!call.exists(|part| Ok(!is_safe(part, schema)?))?)
}

/// Whether the outermost operation cannot fail.
fn is_safe(expr: &Expr, schema: &DFSchema) -> Result<bool> {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, Minus, Multiply, NotEq, Or, Plus};
    let has_room = |expr: &Expr, more: i32| -> Result<bool> {
        Ok(digits(expr, schema)?.is_some_and(|digits| digits.whole + digits.scale + more <= DIGITS_MAX))
    };
    Ok(match expr {
        // The planner compares other columns by functions, which it puts in later.
        Expr::Column(_) => is_bytewise(&expr.to_field(schema)?.1),
        Expr::Literal(..) | Expr::Placeholder(_) | Expr::Case(_) | Expr::InList(_) | Expr::Between(_) | Expr::Not(_) => true,
        Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::IsTrue(_) | Expr::IsNotTrue(_) | Expr::IsFalse(_) | Expr::IsNotFalse(_) => true,
        // The type of a numeric result holds every value unless its precision was capped.
        Expr::BinaryExpr(BinaryExpr { op: Plus | Minus | Multiply, .. }) | Expr::Negative(_) => {
            matches!(expr.get_type(schema)?, DataType::Decimal128(precision, _) if precision < DECIMAL128_MAX_PRECISION)
        }
        Expr::BinaryExpr(BinaryExpr { op, .. }) => {
            matches!(op, And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
        }
        Expr::Cast(cast) => {
            // An integer type holds only some of the numbers that have as many digits as its largest.
            let spare = i32::from(cast.field.data_type().is_integer());
            let types = digits(&cast.expr, schema)?.zip(Digits::of(cast.field.data_type()));
            types.is_some_and(|(from, to)| from.whole + spare <= to.whole && from.scale <= to.scale)
        }
        Expr::ScalarFunction(_) => division(expr).is_some() && has_room(expr, 0)?,
        Expr::AggregateFunction(call) => call.func.name() != "sum" || has_room(&call.params.args[0], SUM_DIGITS)?,
        _ => false,
    })
}

/// How many digits numbers have at most, before and after the point.
#[derive(Clone, Copy)]
struct Digits {
    whole: i32,
    scale: i32,
}

impl Digits {
    fn of(ty: &DataType) -> Option<Digits> {
        let (precision, scale) = match ty {
            DataType::Int16 => (5, 0),
            DataType::Int32 => (10, 0),
            DataType::Int64 => (19, 0),
            DataType::Decimal128(precision, scale) => (i32::from(*precision), i32::from(*scale)),
            _ => return None,
        };
        Some(Digits { whole: precision - scale, scale })
    }
}

/// The digits of an expression's values. A quotient always has the widest type, so its dividend bounds it.
fn digits(expr: &Expr, schema: &DFSchema) -> Result<Option<Digits>> {
    let own = Digits::of(&expr.get_type(schema)?);
    let Some((dividend, divisor_scale)) = division(expr) else { return Ok(own) };
    Ok(own.zip(digits(dividend, schema)?).map(|(own, dividend)| Digits { whole: dividend.whole + divisor_scale, ..own }))
}

/// The dividend and the divisor's scale, if the expression divides by a numeric literal other than zero.
fn division(expr: &Expr) -> Option<(&Expr, i32)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let [dividend, Expr::Literal(ScalarValue::Decimal128(Some(divisor), _, scale), _)] = call.args.as_slice() else { return None };
    (call.name() == "quire_divide" && *divisor != 0 && *scale >= 0).then_some((dividend, i32::from(*scale)))
}
