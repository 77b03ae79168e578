//! Arbitrary-precision numerics: the kernels of their operators, and their overloads of mathematical functions.

use arrow::array::{ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_values::exact::{Exact as Number, RoundingMode, ShortNumeric, from_numbers, key};

use crate::functions::base::column_builders::int4s;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, each1, form};

use Kind::{Exact, Int4, Int8};

/// Returns the kernels of the arithmetic operators for arbitrary-precision numerics.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    vec![
        operator("quire_exact_add", |call| call.short_pairs(ShortNumeric::checked_add, |a, b| Ok(a.add(b)))),
        operator("quire_exact_subtract", |call| call.short_pairs(ShortNumeric::subtract, |a, b| Ok(a.subtract(b)))),
        operator("quire_exact_multiply", |call| call.short_pairs(ShortNumeric::multiply, |a, b| Ok(a.multiply(b)))),
        operator("quire_exact_divide", |call| call.short_pairs(ShortNumeric::divide, Number::divide)),
        operator("quire_exact_modulo", |call| call.short_pairs(ShortNumeric::remainder, Number::remainder)),
        // An average cannot fail as a quotient can: the sum of no values is NULL.
        operator("quire_average", |call| call.short_pairs(ShortNumeric::divide, Number::divide)),
    ]
}

/// Returns the part of an encoded numeric that equal values share, whatever their scales. It sorts as the numbers do.
pub fn exact_key(value: &[u8]) -> &[u8] {
    key(value)
}

/// Returns the least and greatest byte strings that encode a numeric equal to `value`.
pub fn equal_to(value: &[u8]) -> [Vec<u8>; 2] {
    [[0, 0], [0xFF, 0xFF]].map(|digits| [key(value), &digits].concat())
}

/// Converts a column of numbers to arbitrary-precision numerics; `None` if they are not numbers or do not fit.
pub fn exact_array(array: &ArrayRef) -> Option<ArrayRef> {
    from_numbers(array, None)?.ok()
}

/// Rounds the first argument to the scale in the second argument, or to a whole number if there is none.
fn cut(call: &Call, how: RoundingMode) -> Result<ArrayRef> {
    let (values, scales) = (call.arrays[0].as_binary::<i64>(), (call.arrays.len() > 1).then(|| call.int4(1)));
    let scale = |row: usize| scales.map_or(0, |scales| i64::from(scales.value(row)));
    let short = |row| ShortNumeric::read(values.value(row))?.cut(scale(row), how);
    call.short_or_long(&short, &|row| Ok(Number::read(values.value(row)).cut(scale(row), how)))
}

fn of_one(run: fn(&Call) -> Result<ArrayRef>) -> Form {
    form(&[Exact], ResultType::Is(Exact), run)
}

fn of_two(run: fn(&Call) -> Result<ArrayRef>) -> Form {
    form(&[Exact, Exact], ResultType::Is(Exact), run)
}

pub(crate) fn absolute() -> Form {
    of_one(|call| {
        let values = call.arrays[0].as_binary::<i64>();
        let short = |row: usize| {
            let value = ShortNumeric::read(values.value(row))?;
            Some(ShortNumeric { unscaled: value.unscaled.checked_abs()?, ..value })
        };
        call.short_or_long(&short, &|row| Ok(Number::read(values.value(row)).absolute()))
    })
}

pub(crate) fn sign() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.sign())))))
}

pub(crate) fn ceiling() -> Form {
    of_one(|call| cut(call, RoundingMode::Ceil))
}

pub(crate) fn floor() -> Form {
    of_one(|call| cut(call, RoundingMode::Floor))
}

pub(crate) fn rounding() -> [Form; 2] {
    [of_one(|call| cut(call, RoundingMode::Round)), form(&[Exact, Int4], ResultType::Is(Exact), |call| cut(call, RoundingMode::Round))]
}

pub(crate) fn truncation() -> [Form; 2] {
    [
        of_one(|call| cut(call, RoundingMode::Truncate)),
        form(&[Exact, Int4], ResultType::Is(Exact), |call| cut(call, RoundingMode::Truncate)),
    ]
}

pub(crate) fn remainder() -> Form {
    of_two(|call| call.exact_pairs(Number::remainder))
}

pub(crate) fn whole_quotient() -> Form {
    of_two(|call| call.exact_pairs(Number::divide_whole))
}

pub(crate) fn common_divisor() -> Form {
    of_two(|call| call.exact_pairs(|a, b| Ok(a.common_divisor(b))))
}

pub(crate) fn common_multiple() -> Form {
    of_two(|call| call.exact_pairs(|a, b| Ok(a.common_multiple(b))))
}

pub(crate) fn square_root() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.square_root().map(Some))))
}

pub(crate) fn exponential() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.exponential().map(Some))))
}

pub(crate) fn natural_logarithm() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.natural_logarithm().map(Some))))
}

pub(crate) fn decimal_logarithm() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| v.logarithm(&Number::whole(10)).map(Some))))
}

pub(crate) fn logarithm() -> Form {
    of_two(|call| call.exact_pairs(|base, value| value.logarithm(base)))
}

pub(crate) fn power() -> Form {
    of_two(|call| call.exact_pairs(Number::power))
}

pub(crate) fn factorial() -> Form {
    form(&[Int8], ResultType::Is(Exact), |call| call.exacts(each1(call.int8(0), |n| Number::factorial(n).map(Some))))
}

/// Returns the overload of `scale`: the number of digits after the decimal point, or NULL for NaN and infinities.
pub(crate) fn scale() -> Form {
    form(&[Exact], ResultType::Is(Int4), |call| {
        int4s(each1(call.exact(0), |v| Ok(if let Number::Finite(number) = v { Some(number.scale as i32) } else { None })))
    })
}

pub(crate) fn needed_scale() -> Form {
    form(&[Exact], ResultType::Is(Int4), |call| {
        int4s(each1(call.exact(0), |v| Ok(if let Number::Finite(number) = v { Some(number.needed_scale() as i32) } else { None })))
    })
}

pub(crate) fn trimmed() -> Form {
    of_one(|call| call.exacts(each1(call.exact(0), |v| Ok(Some(v.trimmed())))))
}

/// Builds a numeric operator that accepts each operand either as a Decimal128 or as arbitrary-precision bytes, without a cast.
fn operator(name: &'static str, run: fn(&Call) -> Result<ArrayRef>) -> ScalarUDF {
    const OPERANDS: [&[Kind]; 4] = [&[Kind::Numeric, Kind::Numeric], &[Exact, Kind::Numeric], &[Kind::Numeric, Exact], &[Exact, Exact]];
    Function::udf(name, OPERANDS.map(|operands| form(operands, ResultType::Is(Exact), run)).into())
}
