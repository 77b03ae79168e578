//! Proves from types alone that an aggregate call cannot fail on any row.
//!
//! [`may_fail`](crate::may_fail) lists the operations that queries guard against, and ignores overflows. This module lists the safe
//! operations instead.

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};
use quire_walk::Walk;

const DIGITS_MAX: i32 = DECIMAL128_MAX_PRECISION as i32;
/// The number of digits by which the type of a numeric sum exceeds that of its addends.
const SUM_DIGITS: i32 = 10;

/// Whether an aggregate call, including its argument and FILTER, cannot fail on any rows of `schema`.
pub(crate) fn is_infallible(call: &Expr, schema: &DFSchema) -> Result<bool> {
    Ok(!call.exists(|part| Ok(!is_safe(part, schema)?))?)
}

/// Whether the outermost operation of an expression cannot fail.
fn is_safe(expr: &Expr, schema: &DFSchema) -> Result<bool> {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, Minus, Multiply, NotEq, Or, Plus};
    let has_room = |expr: &Expr, more: i32| -> Result<bool> {
        Ok(digits(expr, schema)?.is_some_and(|digits| digits.whole + digits.scale + more <= DIGITS_MAX))
    };
    Ok(match expr {
        Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_) | Expr::Case(_) | Expr::InList(_) | Expr::Between(_) | Expr::Not(_) => {
            true
        }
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
        Expr::ScalarFunction(call) => matches!(call.name(), "quire_quotient_scale" | "greatest"),
        Expr::AggregateFunction(call) => call.func.name() != "sum" || has_room(&call.params.args[0], SUM_DIGITS)?,
        _ => false,
    })
}

/// The most digits that a numeric type has before and after the decimal point.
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

fn digits(expr: &Expr, schema: &DFSchema) -> Result<Option<Digits>> {
    Ok(Digits::of(&expr.get_type(schema)?))
}
