//! Scalar forms for integers, floats and numerics.

use quire_types::SqlType::{self, Exact, Float4, Float8, Int2, Int4, Int8, Numeric};
use quire_values::RowValue;
use quire_values::exact::{RoundingMode, ShortNumeric};

use super::form::{FormCall, MakeForm, ScalarForm, binary, strict, unary};

/// Converts a number to a value of the float type `ty`. Returns `None` if the number may have overflowed or underflowed.
#[inline]
pub(super) fn float(number: f64, ty: SqlType, may_be_zero: bool) -> Option<RowValue> {
    // A double has more than twice the digits of a real, so rounding twice gives the real's own result.
    let number = if matches!(ty, Float4) { f64::from(number as f32) } else { number };
    (number.is_finite() && (number != 0.0 || may_be_zero)).then_some(RowValue::Float(number))
}

pub(super) fn operator(name: &str, operands: &[SqlType], ty: SqlType) -> Option<ScalarForm> {
    match (name, operands) {
        (_, [Int2 | Int4 | Int8, Int2 | Int4 | Int8]) => of_integers(name, ty),
        (_, [Float4 | Float8, Float4 | Float8]) => of_floats(name, ty),
        (_, [Numeric { .. } | Exact(_), Numeric { .. } | Exact(_)]) => of_numerics(name),
        ("-", [Int2 | Int4 | Int8]) => unary(move |x| RowValue::checked_int(x.as_int()?.checked_neg()?, ty)),
        ("-", [Float4 | Float8]) => unary(move |x| float(-x.as_float()?, ty, true)),
        ("-", [Numeric { .. } | Exact(_)]) => unary(|x| RowValue::of_short(ShortNumeric::whole(0).subtract(x.as_short()?)?)),
        _ => None,
    }
}

fn of_integers(name: &str, ty: SqlType) -> Option<ScalarForm> {
    let step: fn(i64, i64) -> Option<i64> = match name {
        "+" => i64::checked_add,
        "-" => i64::checked_sub,
        "*" => i64::checked_mul,
        "/" => i64::checked_div,
        "%" => i64::checked_rem,
        "&" => |a, b| Some(a & b),
        "|" => |a, b| Some(a | b),
        "#" => |a, b| Some(a ^ b),
        "<<" => |a, b| a.checked_mul(1 << (0..31).contains(&b).then_some(b)?),
        ">>" => |a, b| (0..31).contains(&b).then(|| a >> b),
        _ => return None,
    };
    binary(move |a, b| RowValue::checked_int(step(a.as_int()?, b.as_int()?)?, ty))
}

fn of_floats(name: &str, ty: SqlType) -> Option<ScalarForm> {
    let step: fn(f64, f64) -> (f64, bool) = match name {
        "+" => |a, b| (a + b, true),
        "-" => |a, b| (a - b, true),
        "*" => |a, b| (a * b, a == 0.0 || b == 0.0),
        "/" => |a, b| (a / b, a == 0.0),
        "^" => |a, b| (if a.is_finite() && b.is_finite() { a.powf(b) } else { f64::NAN }, a == 0.0),
        _ => return None,
    };
    binary(move |a, b| {
        let (number, may_be_zero) = step(a.as_float()?, b.as_float()?);
        float(number, ty, may_be_zero)
    })
}

fn of_numerics(name: &str) -> Option<ScalarForm> {
    let step: fn(ShortNumeric, ShortNumeric) -> Option<ShortNumeric> = match name {
        "+" => ShortNumeric::checked_add,
        "-" => ShortNumeric::subtract,
        "*" => ShortNumeric::multiply,
        "/" => ShortNumeric::divide,
        "%" => ShortNumeric::remainder,
        _ => return None,
    };
    binary(move |a, b| RowValue::of_short(step(a.as_short()?, b.as_short()?)?))
}

/// The numeric functions that have single-row implementations, by name.
pub(super) const FUNCTIONS: &[(&str, MakeForm)] = &[
    ("mod", |call| operator("%", call.arguments, call.result)),
    ("power pow", |call| operator("^", call.arguments, call.result)),
    ("abs", absolute),
    ("floor", |call| rounding(call, f64::floor, RoundingMode::Floor)),
    ("ceil ceiling", |call| rounding(call, f64::ceil, RoundingMode::Ceil)),
    ("trunc", |call| rounding(call, f64::trunc, RoundingMode::Truncate)),
    ("round", |call| rounding(call, f64::round_ties_even, RoundingMode::Round)),
    ("sqrt", |call| of_float(call, f64::sqrt, true)),
    ("ln", |call| of_float(call, f64::ln, true)),
    ("exp", |call| of_float(call, f64::exp, false)),
    ("sin", |call| of_float(call, f64::sin, true)),
    ("cos", |call| of_float(call, f64::cos, true)),
];

fn absolute(call: &FormCall<'_>) -> Option<ScalarForm> {
    let ty = call.result;
    match call.arguments {
        [Int2 | Int4 | Int8] => unary(move |x| RowValue::checked_int(x.as_int()?.checked_abs()?, ty)),
        [Numeric { .. } | Exact(_)] => unary(|x| {
            let number = x.as_short()?;
            RowValue::of_short(ShortNumeric { unscaled: number.unscaled.checked_abs()?, ..number })
        }),
        _ => of_float(call, f64::abs, true),
    }
}

/// Returns the single-row implementation of a function of one `double precision`. Unless `may_be_zero`, a result of zero is an underflow.
fn of_float(call: &FormCall<'_>, step: fn(f64) -> f64, may_be_zero: bool) -> Option<ScalarForm> {
    let [Float8] = call.arguments else { return None };
    unary(move |x| float(step(x.as_float()?), Float8, may_be_zero))
}

/// Returns the single-row implementation of a function that rounds a float by `step` and a numeric by `cut`.
fn rounding(call: &FormCall<'_>, step: fn(f64) -> f64, cut: RoundingMode) -> Option<ScalarForm> {
    let ([Numeric { .. } | Exact(_)] | [Numeric { .. } | Exact(_), Int4]) = call.arguments else { return of_float(call, step, true) };
    strict(move |values| RowValue::of_short(values[0].as_short()?.cut(values.get(1).map_or(Some(0), |scale| scale.as_int())?, cut)?))
}
