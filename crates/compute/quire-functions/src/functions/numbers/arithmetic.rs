//! `+ - * /` of integers and floats. Unlike in Arrow, an overflow is an error, and so is a float divided by zero.

use std::ops::BitOrAssign;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::buffer::NullBuffer;
use arrow::compute::kernels::numeric;
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::numeric::are_finite;
use quire_values::with_one_nan;

use crate::functions::base::native::{Call, Native, is_decimal, is_float, is_int, plain, sql_error};

pub(crate) fn udfs() -> [ScalarUDF; 5] {
    [
        Native::udf("quire_add", coerce, returns, add),
        Native::udf("quire_subtract", coerce, returns, subtract),
        Native::udf("quire_multiply", coerce, returns, multiply),
        Native::udf("quire_divide", coerce, returns, divide),
        // The optimizer guards a quotient. An average needs no guard: the sum of no values is NULL.
        Native::udf("quire_float_average", coerce, returns, divide),
    ]
}

fn coerce(given: &[DataType]) -> Option<Vec<DataType>> {
    let [left, right] = given else { return None };
    common(left, right).filter(|ty| !is_decimal(ty)).map(|ty| vec![ty; 2])
}

/// Returns the common Arrow type of two numbers in arithmetic; `None` if there is none.
pub(crate) fn common(left: &DataType, right: &DataType) -> Option<DataType> {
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

fn returns(args: &ReturnFieldArgs) -> Result<arrow::datatypes::Field> {
    plain(args.arg_fields[0].data_type().clone())
}

fn out_of_range(ty: &DataType) -> datafusion::error::DataFusionError {
    let message = match ty {
        ty if is_float(ty) => "value out of range: overflow".to_string(),

        ty => format!("{} out of range", SqlType::of_arrow(ty).map_or_else(String::new, SqlType::name)),
    };
    sql_error(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message))
}

fn division_by_zero() -> datafusion::error::DataFusionError {
    sql_error(SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero"))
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

/// Calls [`without_branches`] for the operands' integer type; `None` if they are not integers.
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
    if are_finite(&out) {
        return Ok(out);
    }
    refuse_infinities(&out, left, right)?;
    Ok(with_one_nan(out))
}

/// Fails with an overflow error if a float result is infinite although both operands are finite.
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

/// Multiplies or divides with `kernel`. Fails with an underflow error if a float result is zero although no operand is zero or infinite.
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
    if has_one { Err(sql_error(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow"))) } else { Ok(out) }
}

fn multiply(call: &Call) -> Result<ArrayRef> {
    let products = of_integers!(call, |a, b| {
        let (product, overflows) = a.overflowing_mul(b);
        (product, if overflows { -1 } else { 0 })
    });
    products.map_or_else(|| without_underflow(call, numeric::mul), Ok)
}

fn divide(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (&call.arrays[0], &call.arrays[1]);
    match call.returns.data_type() {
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
