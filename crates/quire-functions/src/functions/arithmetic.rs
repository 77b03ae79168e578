//! `+ - * /` where Postgres and Arrow differ: integers and floats that overflow are an error, and so is a float divided by
//! zero; a numeric division gives at least sixteen digits.

use std::ops::BitOrAssign;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, Decimal128Array, PrimitiveArray};
use arrow::buffer::NullBuffer;
use arrow::compute::kernels::numeric;
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, i256};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_types::SqlType;

use super::native::{Call, Native, is_decimal, is_float, is_int, plain, sql_error};
use crate::SqlError;
use crate::values::exact::words::{Divisor, TENS, multiply_divide, power_of_ten, product, signed};
use crate::values::with_one_nan;

/// Digits after the point of a quotient whose operands are not known while planning. Postgres takes as many as make sixteen
/// significant ones, row by row; a column of ours has one scale.
const QUOTIENT_SCALE: i8 = 16;

pub(super) fn udfs() -> [ScalarUDF; 5] {
    [
        Native::udf("quire_add", coerce, sum_type, add),
        Native::udf("quire_subtract", coerce, sum_type, subtract),
        Native::udf("quire_multiply", coerce, product_type, multiply),
        Native::udf("quire_divide", coerce, quotient_type, divide),
        // avg(x) is sum(x) over count(x).
        Native::udf("quire_average", average_types, quotient_type, divide),
    ]
}

/// The quotient of two numerics that are literals: it has the digits that Postgres gives these very values. Any other keeps its type when the
/// optimizer makes literals of its operands.
pub fn quotient_of_literals() -> ScalarUDF {
    Native::udf("quire_divide", coerce, literal_quotient_type, divide)
}

/// The type that two numbers meet at.
pub fn common(left: &DataType, right: &DataType) -> Option<DataType> {
    let number = |ty: &DataType| is_int(ty) || is_decimal(ty) || is_float(ty) || *ty == DataType::Null;
    if !number(left) || !number(right) {
        return None;
    }
    if *left == DataType::Null || left == right {
        return Some(if *right == DataType::Null { DataType::Int32 } else { right.clone() });
    }
    if *right == DataType::Null {
        return Some(left.clone());
    }
    if is_float(left) || is_float(right) {
        return Some(DataType::Float64);
    }
    if is_int(left) && is_int(right) {
        return Some(if matches!((left, right), (DataType::Int16, DataType::Int32) | (DataType::Int32, DataType::Int16)) {
            DataType::Int32
        } else {
            DataType::Int64
        });
    }
    None
}

fn coerce(given: &[DataType]) -> Option<Vec<DataType>> {
    let [left, right] = given else { return None };
    if let Some(ty) = common(left, right).filter(|ty| !is_decimal(ty)) {
        return Some(vec![ty.clone(), ty]);
    }
    Some(vec![as_decimal(left)?, as_decimal(right)?])
}

fn average_types(given: &[DataType]) -> Option<Vec<DataType>> {
    let [sum, _] = given else { return None };
    match sum {
        DataType::Interval(_) | DataType::LargeBinary => Some(vec![sum.clone(), DataType::Int64]),
        ty if is_float(ty) => Some(vec![DataType::Float64, DataType::Float64]),
        ty => Some(vec![as_decimal(ty)?, DataType::Decimal128(19, 0)]),
    }
}

fn as_decimal(ty: &DataType) -> Option<DataType> {
    match ty {
        DataType::Int8 | DataType::Int16 => Some(DataType::Decimal128(5, 0)),
        DataType::Int32 => Some(DataType::Decimal128(10, 0)),
        DataType::Null => Some(DataType::Decimal128(38, 0)),
        ty if is_int(ty) => Some(DataType::Decimal128(20, 0)),
        DataType::Decimal128(_, _) => Some(ty.clone()),
        _ => None,
    }
}

fn returns(args: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    plain(args.arg_fields[0].data_type().clone())
}

fn scales(args: &ReturnFieldArgs) -> Option<(i8, i8)> {
    match (args.arg_fields[0].data_type(), args.arg_fields[1].data_type()) {
        (DataType::Decimal128(_, left), DataType::Decimal128(_, right)) => Some((*left, *right)),
        _ => None,
    }
}

/// Sums have the fraction of the longer one, and a digit more: two numerics may meet here that were not known to be such before, as those of a
/// CASE.
fn sum_type(args: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    match (args.arg_fields[0].data_type(), args.arg_fields[1].data_type()) {
        (DataType::Decimal128(left, left_scale), DataType::Decimal128(right, right_scale))
            if (left, left_scale) != (right, right_scale) =>
        {
            let scale = *left_scale.max(right_scale);
            let whole = (*left as i8 - left_scale).max(*right as i8 - right_scale);
            plain(DataType::Decimal128((whole + scale + 1).clamp(1, 38) as u8, scale))
        }
        _ => returns(args),
    }
}

/// Products keep all their digits while there is room for them; long fractions, which only divisions make, are rounded.
fn product_type(args: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    match scales(args) {
        Some((left, right)) => plain(DataType::Decimal128(38, (left + right).min(left.max(right).max(QUOTIENT_SCALE)))),
        None => returns(args),
    }
}

fn quotient_type(args: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    match scales(args) {
        Some((left, right)) => plain(DataType::Decimal128(38, QUOTIENT_SCALE.max(left).max(right))),
        None => returns(args),
    }
}

fn literal_quotient_type(args: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    match scales(args) {
        Some((left, right)) => {
            let known = constant(args.scalar_arguments[0]).zip(constant(args.scalar_arguments[1]));
            let scale = known.and_then(|(a, b)| quotient_scale(a, left, b, right)).unwrap_or(QUOTIENT_SCALE);
            plain(DataType::Decimal128(38, scale.max(left).max(right)))
        }
        None => returns(args),
    }
}

fn constant(value: Option<&ScalarValue>) -> Option<i128> {
    match value {
        Some(ScalarValue::Decimal128(Some(value), _, _)) => Some(*value),
        _ => None,
    }
}

/// Postgres' `select_div_scale`: by the weights and first digits, to the base of ten thousand, of the operands.
fn quotient_scale(left: i128, left_scale: i8, right: i128, right_scale: i8) -> Option<i8> {
    let (left_weight, left_digit) = leading(left, left_scale)?;
    let (right_weight, right_digit) = leading(right, right_scale)?;
    let weight = left_weight - right_weight - i32::from(left_digit <= right_digit);
    i8::try_from((16 - weight * 4).clamp(0, 30)).ok()
}

fn leading(value: i128, scale: i8) -> Option<(i32, u128)> {
    let digits = value.unsigned_abs();
    if digits == 0 {
        return Some((0, 0));
    }
    // Digits before the point, which may be negative for 0.001.
    let whole = i32::try_from(digits.ilog10()).ok()? + 1 - i32::from(scale);
    let weight = (whole - 1).div_euclid(4);
    // The first group has `whole - 4 * weight` digits.
    let shown = whole - 4 * weight;
    let length = i32::try_from(digits.ilog10()).ok()? + 1;
    let first = if length >= shown { digits / 10u128.pow((length - shown) as u32) } else { digits * 10u128.pow((shown - length) as u32) };
    Some((weight, first))
}

fn out_of_range(ty: &DataType) -> datafusion::error::DataFusionError {
    let message = match ty {
        ty if is_float(ty) => "value out of range: overflow".to_string(),
        ty if is_decimal(ty) => "value overflows numeric format".to_string(),
        ty => format!("{} out of range", SqlType::of_arrow(ty).map_or_else(String::new, SqlType::name)),
    };
    sql_error(SqlError::new("22003", message))
}

fn division_by_zero() -> datafusion::error::DataFusionError {
    sql_error(SqlError::new("22012", "division by zero"))
}

/// Applies an operation to all rows without a branch, so that the compiler can use vector instructions. `step` gives the wrapped result, and a
/// number that is negative if the operation overflowed. That may be in a row that is NULL, so `None` leaves the decision to Arrow's kernel.
#[inline]
fn without_branches<T>(call: &Call, step: impl Fn(T::Native, T::Native) -> (T::Native, T::Native)) -> Option<ArrayRef>
where
    T: ArrowPrimitiveType<Native: BitOrAssign>,
{
    let (left, right) = (call.arrays[0].as_primitive_opt::<T>()?, call.arrays[1].as_primitive_opt::<T>()?);
    let (rows, zero) = (left.len(), T::Native::default());
    let (mut results, mut overflows) = (vec![zero; rows], zero);
    let (out, a, b) = (&mut results[..rows], &left.values()[..rows], &right.values()[..rows]);
    for row in 0..rows {
        let (result, overflow) = step(a[row], b[row]);
        out[row] = result;
        overflows |= overflow;
    }
    if overflows < zero {
        return None;
    }
    Some(Arc::new(PrimitiveArray::<T>::new(results.into(), NullBuffer::union(left.nulls(), right.nulls()))))
}

/// [`without_branches`] in the operands' type, if they are integers.
macro_rules! of_integers {
    ($call:expr, $step:expr) => {
        match $call.arrays[0].data_type() {
            DataType::Int16 => without_branches::<Int16Type>($call, $step),
            DataType::Int32 => without_branches::<Int32Type>($call, $step),
            DataType::Int64 => without_branches::<Int64Type>($call, $step),
            _ => None,
        }
    };
}

fn add(call: &Call) -> Result<ArrayRef> {
    // A sum has overflowed if its sign is that of neither operand.
    let sums = of_integers!(call, |a, b| {
        let sum = a.wrapping_add(b);
        (sum, (a ^ sum) & (b ^ sum))
    });
    sums.map_or_else(|| checked(call, numeric::add), Ok)
}

fn subtract(call: &Call) -> Result<ArrayRef> {
    let differences = of_integers!(call, |a, b| {
        let difference = a.wrapping_sub(b);
        (difference, (a ^ b) & (a ^ difference))
    });
    differences.map_or_else(|| checked(call, numeric::sub), Ok)
}

type Kernel = fn(&dyn arrow::array::Datum, &dyn arrow::array::Datum) -> std::result::Result<ArrayRef, arrow::error::ArrowError>;

fn checked(call: &Call, kernel: Kernel) -> Result<ArrayRef> {
    let (left, right) = (&call.arrays[0], &call.arrays[1]);
    let out = kernel(left, right).map_err(|_| out_of_range(left.data_type()))?;
    refuse_infinities(&out, left, right)?;
    Ok(with_one_nan(out))
}

/// A float result may be infinite only when an operand is.
fn refuse_infinities(out: &ArrayRef, left: &ArrayRef, right: &ArrayRef) -> Result<()> {
    macro_rules! check {
        ($t:ty) => {{
            let values = |array: &ArrayRef| array.as_primitive::<$t>().values().clone();
            let (out_values, left, right) = (values(out), values(left), values(right));
            let new = |i: usize| out_values[i].is_infinite() && left[i].is_finite() && right[i].is_finite() && out.is_valid(i);
            if (0..out_values.len()).any(new) { Err(out_of_range(out.data_type())) } else { Ok(()) }
        }};
    }
    match out.data_type() {
        DataType::Float64 => check!(Float64Type),
        DataType::Float32 => check!(Float32Type),
        _ => Ok(()),
    }
}

/// A product or quotient of floats may be zero only when an operand is, or is infinite.
fn without_underflow(call: &Call, kernel: Kernel) -> Result<ArrayRef> {
    let out = checked(call, kernel)?;
    macro_rules! has_one {
        ($t:ty) => {{
            let [values, left, right] = [&out, &call.arrays[0], &call.arrays[1]].map(|array| array.as_primitive::<$t>().values());
            (0..values.len()).any(|i| values[i] == 0.0 && left[i] != 0.0 && right[i] != 0.0 && right[i].is_finite() && out.is_valid(i))
        }};
    }
    let has_one = match out.data_type() {
        DataType::Float64 => has_one!(Float64Type),
        DataType::Float32 => has_one!(Float32Type),
        _ => false,
    };
    if has_one { Err(sql_error(SqlError::new("22003", "value out of range: underflow"))) } else { Ok(out) }
}

fn multiply(call: &Call) -> Result<ArrayRef> {
    if let DataType::Decimal128(precision, scale) = call.returns.data_type() {
        return multiply_decimals(call.numeric(0), call.numeric(1), *precision, *scale);
    }
    let products = of_integers!(call, |a, b| {
        let (product, overflows) = a.overflowing_mul(b);
        (product, if overflows { -1 } else { 0 })
    });
    products.map_or_else(|| without_underflow(call, numeric::mul), Ok)
}

fn divide(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (&call.arrays[0], &call.arrays[1]);
    match call.returns.data_type() {
        DataType::LargeBinary => super::exact::average(call),
        DataType::Decimal128(precision, scale) => divide_decimals(call.numeric(0), call.numeric(1), *precision, *scale),
        DataType::Interval(_) => super::intervals::divide(left, &arrow::compute::cast(right, &DataType::Float64)?),
        DataType::Float64 => {
            let (divided, divisors) = (left.as_primitive::<Float64Type>(), right.as_primitive::<Float64Type>());
            let is_refused = |i: usize| divisors.value(i) == 0.0 && !divided.value(i).is_nan() && divisors.is_valid(i) && left.is_valid(i);
            if (0..divisors.len()).any(is_refused) {
                return Err(division_by_zero());
            }
            without_underflow(call, numeric::div)
        }
        DataType::Float32 => {
            let (divided, divisors) = (left.as_primitive::<Float32Type>(), right.as_primitive::<Float32Type>());
            let is_refused = |i: usize| divisors.value(i) == 0.0 && !divided.value(i).is_nan() && divisors.is_valid(i) && left.is_valid(i);
            if (0..divisors.len()).any(is_refused) {
                return Err(division_by_zero());
            }
            without_underflow(call, numeric::div)
        }
        ty => numeric::div(left, right).map_err(|e| match e {
            arrow::error::ArrowError::DivideByZero => division_by_zero(),
            _ => out_of_range(ty),
        }),
    }
}

fn multiply_decimals(left: &Decimal128Array, right: &Decimal128Array, precision: u8, scale: i8) -> Result<ArrayRef> {
    let excess = (left.scale() + right.scale() - scale) as usize;
    if excess == 0 {
        return decimals(left, right, precision, scale, product);
    }
    let power = TENS.get(excess);
    decimals(left, right, precision, scale, |a, b| scaled(a, b, power?))
}

fn divide_decimals(left: &Decimal128Array, right: &Decimal128Array, precision: u8, scale: i8) -> Result<ArrayRef> {
    let divisors: &[i128] = right.values();
    let mut is_constant = divisors.len() > 1 && divisors[0] != 0;
    for (row, divisor) in divisors.iter().enumerate() {
        if *divisor == 0 && right.is_valid(row) && left.is_valid(row) {
            return Err(division_by_zero());
        }
        is_constant &= *divisor == divisors[0];
    }
    let up = i32::from(scale) + i32::from(right.scale()) - i32::from(left.scale());
    let Some(power) = usize::try_from(up).ok().and_then(power_of_ten) else {
        return decimals(left, right, precision, scale, |a, b| wide_quotient(a, b, up));
    };
    if !is_constant {
        let quotient = |a: i128, b: i128| signed(multiply_divide(a.unsigned_abs(), power, b.unsigned_abs())?, (a < 0) != (b < 0));
        return decimals(left, right, precision, scale, quotient);
    }
    let (divisor, sign) = (Divisor::new(divisors[0].unsigned_abs()), divisors[0].signum());
    match divisor.div_rem(power) {
        (factor, 0) => decimals(left, right, precision, scale, move |a, _| product(a, sign * factor as i128)),
        _ => decimals(left, right, precision, scale, move |a, _| scaled(a, sign * power as i128, &divisor)),
    }
}

/// `a * b / divisor`, rounded half away from zero.
#[inline]
fn scaled(a: i128, b: i128, divisor: &Divisor) -> Option<i128> {
    let magnitude = match a.unsigned_abs().checked_mul(b.unsigned_abs()) {
        Some(dividend) => divisor.rounded(dividend),
        None => multiply_divide(a.unsigned_abs(), b.unsigned_abs(), divisor.value)?,
    };
    signed(magnitude, (a < 0) != (b < 0))
}

/// `a / b` times 10 to the power of `up`, in 256 bits.
fn wide_quotient(a: i128, b: i128, up: i32) -> Option<i128> {
    let (a, b, power) = (i256::from_i128(a), i256::from_i128(b), i256::from_i128(10).checked_pow(up.unsigned_abs())?);
    if up >= 0 { rounded(a.checked_mul(power)?, b) } else { rounded(a, b.checked_mul(power)?) }
}

/// The quotient, rounded half away from zero.
fn rounded(value: i256, divisor: i256) -> Option<i128> {
    let quotient = value.checked_div(divisor)?;
    let rest = value.checked_rem(divisor)?;
    let doubled = rest.checked_mul(i256::from_i128(2))?.wrapping_abs();
    let away = doubled >= divisor.wrapping_abs();
    let step = if (value < i256::ZERO) == (divisor < i256::ZERO) { 1 } else { -1 };
    quotient.to_i128()?.checked_add(if away { step } else { 0 })
}

/// A column of what `one` makes of each row's unscaled values. It also sees the rows that are NULL, where its `None` is no error.
#[inline]
fn decimals(
    left: &Decimal128Array,
    right: &Decimal128Array,
    precision: u8,
    scale: i8,
    one: impl Fn(i128, i128) -> Option<i128>,
) -> Result<ArrayRef> {
    let (limit, nulls) = (10u128.pow(u32::from(precision)), NullBuffer::union(left.nulls(), right.nulls()));
    let mut results = Vec::with_capacity(left.len());
    for (a, b) in left.values().iter().zip(right.values().iter()) {
        let result = match one(*a, *b) {
            Some(result) if result.unsigned_abs() < limit => result,
            _ if nulls.as_ref().is_some_and(|nulls| nulls.is_null(results.len())) => 0,
            _ => return Err(out_of_range(&DataType::Decimal128(precision, scale))),
        };
        results.push(result);
    }
    Ok(Arc::new(Decimal128Array::new(results.into(), nulls).with_precision_and_scale(precision, scale)?))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Decimal128Type;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn unscaled() -> impl Strategy<Value = i128> {
        prop_oneof![(any::<i128>(), 1..128u32).prop_map(|(bits, shift)| bits >> shift), -10..11i128]
    }

    /// A value, and a NULL in whose slot another value lies.
    fn column(value: i128, hidden: i128, scale: i8) -> Decimal128Array {
        Decimal128Array::new(vec![value, hidden].into(), Some(vec![true, false].into())).with_data_type(DataType::Decimal128(38, scale))
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn decimals_calculate_as_in_256_bits(a in unscaled(), b in unscaled(), scale in 0..30i8) {
            let first = |results: Result<ArrayRef>| results.ok().map(|results| results.as_primitive::<Decimal128Type>().value(0));
            let fits = |value: &i128| value.unsigned_abs() < 10u128.pow(38);
            for hidden in [b, 0] {
                let (left, right) = (column(a, i128::MIN, 2), column(b, hidden, scale));
                prop_assert_eq!(first(divide_decimals(&left, &right, 38, 16)), wide_quotient(a, b, 14 + i32::from(scale)).filter(fits));
                let expected = rounded(i256::from_i128(a) * i256::from_i128(b), i256::from_i128(10i128.pow(scale as u32)));
                prop_assert_eq!(first(multiply_decimals(&left, &right, 38, 2)), expected.filter(fits));
            }
        }
    }
}
