//! Functions of numbers, for integers, floats and numerics. What needs more digits than a float has is in `precise`.

use std::ops::{BitAnd, BitOr, BitXor, Not};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, PrimitiveArray};
use arrow::datatypes::{DataType, Field, i256};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::exact::{Exact as Number, RoundingMode, is_exact};
use quire_values::with_one_nan;

use super::exact;
use crate::functions::addresses::macaddr;
use crate::functions::addresses::network;
use crate::functions::base::column_builders::{Row, int2s, int4s, int8s, numerics};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{
    Form, Function, Kind, ResultType, argument_scale, constant_int, each1, each2, form, numeric_field, result_scale, variadic,
};
use crate::functions::binary::bits;

use Kind::{Exact, Float4, Float8, Int2, Int4, Int8, Numeric};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    [signs(), rounding(), roots(), divisions(), digits(), counts()].into_iter().flatten().collect()
}

macro_rules! bits {
    ($name:literal, $of:expr, $more:expr) => {
        Function::udf(
            $name,
            vec![
                form(&[Int4, Int4], ResultType::Is(Int4), |call| int4s(each2(call.int4(0), call.int4(1), |a, b| Ok(Some($of(a, b)))))),
                form(&[Int8, Int8], ResultType::Is(Int8), |call| int8s(each2(call.int8(0), call.int8(1), |a, b| Ok(Some($of(a, b)))))),
                form(&[Int2, Int2], ResultType::Is(Int2), |call| int2s(each2(call.int2(0), call.int2(1), |a, b| Ok(Some($of(a, b)))))),
            ]
            .into_iter()
            .chain($more)
            .collect(),
        )
    };
}

/// Defines a bit shift operator for all integer types. The shift count is taken modulo the type's width, and a `smallint` is shifted as an
/// `integer`.
macro_rules! shift {
    ($name:literal, $of_four:expr, $of_eight:expr) => {
        Function::udf(
            $name,
            vec![
                form(&[Int4, Int4], ResultType::Is(Int4), |call| {
                    int4s(each2(call.int4(0), call.int4(1), |a, by| Ok(Some($of_four(a, by as u32)))))
                }),
                form(&[Int8, Int4], ResultType::Is(Int8), |call| {
                    int8s(each2(call.int8(0), call.int4(1), |a, by| Ok(Some($of_eight(a, by as u32)))))
                }),
                form(&[Int2, Int4], ResultType::Is(Int2), |call| {
                    int2s(each2(call.int2(0), call.int4(1), |a, by| Ok(Some($of_four(a.into(), by as u32) as i16))))
                }),
            ],
        )
    };
}

/// Returns the kernels of the bitwise operators `&`, `|`, `#`, `<<` and `>>`.
pub(crate) fn operators() -> [ScalarUDF; 5] {
    [
        bits!("quire_and_bits", BitAnd::bitand, [bits::and()].into_iter().chain(macaddr::and())),
        bits!("quire_or_bits", BitOr::bitor, [bits::or()].into_iter().chain(macaddr::or())),
        bits!("quire_xor_bits", BitXor::bitxor, [bits::xor()]),
        shift!("quire_bits_left", i32::wrapping_shl, i64::wrapping_shl),
        shift!("quire_bits_right", i32::wrapping_shr, i64::wrapping_shr),
    ]
}

fn range(ty: &str) -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("{ty} out of range"))
}

fn overflow() -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

fn division_by_zero() -> SqlError {
    SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero")
}

fn same_scale(args: &ReturnFieldArgs) -> Result<Field> {
    numeric_field(argument_scale(args, 0).into())
}

fn whole(_: &ReturnFieldArgs) -> Result<Field> {
    numeric_field(0)
}

/// Returns a decimal result field with the larger scale of the two arguments.
fn longer_scale(args: &ReturnFieldArgs) -> Result<Field> {
    numeric_field(argument_scale(args, 0).max(argument_scale(args, 1)).into())
}

/// Returns 10 to a power; `None` if that overflows an `i128`.
pub(crate) fn ten(power: u32) -> Option<i128> {
    10i128.checked_pow(power)
}

/// Converts an unscaled decimal from the scale `from` to `to`, using `cut` to round dropped digits. Returns `None` on overflow.
fn rescaled(value: i128, from: i8, to: i64, cut: fn(i128, i128) -> i128) -> Option<i128> {
    let by = to - i64::from(from);
    if by >= 0 {
        return value.checked_mul(ten(u32::try_from(by).ok()?)?);
    }
    match ten(u32::try_from(-by).ok()?) {
        Some(size) => Some(cut(value, size)),
        None => Some(0),
    }
}

/// Divides `value` by `size`, rounding half away from zero.
pub(crate) fn round_half(value: i128, size: i128) -> i128 {
    let (quotient, rest) = (value / size, value % size);
    if rest.unsigned_abs() * 2 >= size.unsigned_abs() { quotient + value.signum() } else { quotient }
}

fn truncated(value: i128, size: i128) -> i128 {
    value / size
}

/// Applies a quick function that cannot fail to all values of a column. The rows that are NULL are computed too, which saves a branch.
fn mapped<T: ArrowPrimitiveType>(values: &PrimitiveArray<T>, of: impl Fn(T::Native) -> T::Native) -> Result<ArrayRef> {
    Ok(with_one_nan(Arc::new(values.unary::<_, T>(of))))
}

/// Applies a quick function to a column of the integer type `ty`. Fails if it has no result for a value.
fn in_range<T: ArrowPrimitiveType>(values: &PrimitiveArray<T>, of: impl Fn(T::Native) -> Option<T::Native>, ty: &str) -> Result<ArrayRef> {
    let results = values.try_unary::<_, T, ()>(|value| of(value).ok_or(())).map_err(|()| sql_error(range(ty)))?;
    Ok(Arc::new(results))
}

fn signs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "abs",
            vec![
                form(&[Int4], ResultType::Is(Int4), |call| in_range(call.int4(0), i32::checked_abs, "integer")),
                form(&[Int8], ResultType::Is(Int8), |call| in_range(call.int8(0), i64::checked_abs, "bigint")),
                form(&[Numeric], ResultType::By(same_scale), |call| numerics(call, each1(call.numeric(0), |v| Ok(Some(v.abs()))))),
                exact::absolute(),
                form(&[Float8], ResultType::Is(Float8), |call| mapped(call.float8(0), f64::abs)),
                form(&[Int2], ResultType::Is(Int2), |call| in_range(call.int2(0), i16::checked_abs, "smallint")),
                form(&[Float4], ResultType::Is(Float4), |call| mapped(call.float4(0), f32::abs)),
            ],
        ),
        Function::udf(
            "sign",
            vec![
                form(&[Float8], ResultType::Is(Float8), |call| {
                    mapped(call.float8(0), |v: f64| f64::from(i8::from(v > 0.0) - i8::from(v < 0.0)))
                }),
                form(&[Numeric], ResultType::By(whole), |call| numerics(call, each1(call.numeric(0), |v| Ok(Some(v.signum()))))),
                exact::sign(),
            ],
        ),
        // The operator ~.
        Function::udf(
            "quire_not_bits",
            vec![
                form(&[Int4], ResultType::Is(Int4), |call| mapped(call.int4(0), Not::not)),
                form(&[Int8], ResultType::Is(Int8), |call| mapped(call.int8(0), Not::not)),
                form(&[Int2], ResultType::Is(Int2), |call| mapped(call.int2(0), Not::not)),
                form(&[Kind::Inet], ResultType::Is(Kind::Inet), network::opposite),
                bits::opposite(),
            ]
            .into_iter()
            .chain(macaddr::opposites())
            .collect(),
        ),
    ]
}

fn rounding() -> Vec<ScalarUDF> {
    let ceiling = |name| {
        Function::udf(
            name,
            vec![
                form(&[Float8], ResultType::Is(Float8), |call| mapped(call.float8(0), f64::ceil)),
                form(&[Numeric], ResultType::By(whole), |call| to_whole(call, |v, size| -(-v).div_euclid(size))),
                exact::ceiling(),
            ],
        )
    };
    let round = [
        form(&[Float8], ResultType::Is(Float8), |call| mapped(call.float8(0), f64::round_ties_even)),
        form(&[Numeric], ResultType::By(whole), |call| to_whole(call, round_half)),
        form(&[Numeric, Int4], ResultType::By(wanted_scale), |call| to_digits(call, round_half, RoundingMode::Round)),
    ];
    let trunc = [
        form(&[Float8], ResultType::Is(Float8), |call| mapped(call.float8(0), f64::trunc)),
        form(&[Numeric], ResultType::By(whole), |call| to_whole(call, truncated)),
        form(&[Numeric, Int4], ResultType::By(wanted_scale), |call| to_digits(call, truncated, RoundingMode::Truncate)),
    ];
    vec![
        ceiling("ceil"),
        ceiling("ceiling"),
        Function::udf(
            "floor",
            vec![
                form(&[Float8], ResultType::Is(Float8), |call| mapped(call.float8(0), f64::floor)),
                form(&[Numeric], ResultType::By(whole), |call| to_whole(call, i128::div_euclid)),
                exact::floor(),
            ],
        ),
        Function::udf("round", round.into_iter().chain(exact::rounding()).collect()),
        Function::udf("trunc", trunc.into_iter().chain(exact::truncation()).chain(macaddr::manufacturers()).collect()),
    ]
}

fn to_whole(call: &Call, cut: fn(i128, i128) -> i128) -> Result<ArrayRef> {
    let scale = call.numeric(0).scale();
    numerics(call, each1(call.numeric(0), |v| rescaled(v, scale, 0, cut).map(Some).ok_or_else(overflow)))
}

/// Returns the result field of `round` or `trunc` with a scale: a decimal if the scale is constant, otherwise an arbitrary-precision
/// numeric.
fn wanted_scale(args: &ReturnFieldArgs) -> Result<Field> {
    match constant_int(args, 1) {
        Some(digits) => numeric_field(digits),
        None => plain(SqlType::NUMERIC.arrow()),
    }
}

fn to_digits(call: &Call, cut: fn(i128, i128) -> i128, exactly: RoundingMode) -> Result<ArrayRef> {
    if is_exact(call.returns.data_type()) {
        let scale = call.numeric(0).scale().max(0) as usize;
        let cut = |value: i128, digits: i32| Ok(Some(Number::new(value, scale).cut(digits.into(), exactly)));
        return call.exacts(each2(call.numeric(0), call.int4(1), cut));
    }
    let (from, to) = (call.numeric(0).scale(), result_scale(call));
    let rows = each2(call.numeric(0), call.int4(1), |value, digits| {
        let digits = i64::from(digits).clamp(-38, 38);
        // What is asked for may be more than the value has, or than the result can show.
        let kept = digits.min(i64::from(from.max(to)));
        let rounded = rescaled(value, from, kept, cut).ok_or_else(overflow)?;
        let shown = if kept < 0 {
            ten(kept.unsigned_abs() as u32).and_then(|size| rounded.checked_mul(size)).and_then(|v| rescaled(v, 0, to.into(), cut))
        } else {
            rescaled(rounded, kept as i8, to.into(), cut)
        };
        shown.map(Some).ok_or_else(overflow)
    });
    numerics(call, rows)
}

fn roots() -> Vec<ScalarUDF> {
    vec![Function::udf("cbrt", vec![form(&[Float8], ResultType::Is(Float8), |call| mapped(call.float8(0), f64::cbrt))])]
}

macro_rules! integers {
    ($int4:expr, $int8:expr) => {
        [
            form(&[Int4, Int4], ResultType::Is(Int4), |call| int4s(each2(call.int4(0), call.int4(1), $int4))),
            form(&[Int8, Int8], ResultType::Is(Int8), |call| int8s(each2(call.int8(0), call.int8(1), $int8))),
        ]
    };
}

/// Applies `f` to the unscaled values of two decimal arguments, after converting both to the larger scale.
fn aligned(call: &Call, f: impl Fn(i128, i128) -> Row<i128>) -> Result<ArrayRef> {
    let (left, right) = (call.numeric(0).scale(), call.numeric(1).scale());
    let scale = i64::from(left.max(right));
    let rows = each2(call.numeric(0), call.numeric(1), |a, b| {
        let (a, b) = (rescaled(a, left, scale, truncated), rescaled(b, right, scale, truncated));
        let (a, b) = a.zip(b).ok_or_else(overflow)?;
        f(a, b)
    });
    numerics(call, rows)
}

fn greatest_divisor(a: u128, b: u128) -> u128 {
    if b == 0 { a } else { greatest_divisor(b, a % b) }
}

fn divisions() -> Vec<ScalarUDF> {
    let modulo = integers!(
        |a: i32, b: i32| if b == 0 { Err(division_by_zero()) } else { Ok(Some(a.wrapping_rem(b))) },
        |a: i64, b: i64| if b == 0 { Err(division_by_zero()) } else { Ok(Some(a.wrapping_rem(b))) }
    );
    let small_modulo = form(&[Int2, Int2], ResultType::Is(Int2), |call| {
        int2s(each2(call.int2(0), call.int2(1), |a, b| if b == 0 { Err(division_by_zero()) } else { Ok(Some(a.wrapping_rem(b))) }))
    });
    let divisor = integers!(
        |a: i32, b: i32| {
            let divisor = greatest_divisor(a.unsigned_abs().into(), b.unsigned_abs().into());
            i32::try_from(divisor).map(Some).map_err(|_| range("integer"))
        },
        |a: i64, b: i64| {
            let divisor = greatest_divisor(a.unsigned_abs().into(), b.unsigned_abs().into());
            i64::try_from(divisor).map(Some).map_err(|_| range("bigint"))
        }
    );
    let multiple = integers!(
        |a: i32, b: i32| i32::try_from(least_multiple(a.into(), b.into()).ok_or_else(|| range("integer"))?)
            .map(Some)
            .map_err(|_| range("integer")),
        |a: i64, b: i64| i64::try_from(least_multiple(a.into(), b.into()).ok_or_else(|| range("bigint"))?)
            .map(Some)
            .map_err(|_| range("bigint"))
    );
    let numeric_divisor = form(&[Numeric, Numeric], ResultType::By(longer_scale), |call| {
        aligned(call, |a, b| Ok(Some(greatest_divisor(a.unsigned_abs(), b.unsigned_abs()) as i128)))
    });
    let numeric_multiple = form(&[Numeric, Numeric], ResultType::By(longer_scale), |call| {
        aligned(call, |a, b| least_multiple(a, b).map(Some).ok_or_else(overflow))
    });
    let numeric_modulo = form(&[Numeric, Numeric], ResultType::By(longer_scale), |call| {
        aligned(call, |a, b| if b == 0 { Err(division_by_zero()) } else { Ok(Some(a % b)) })
    });
    let numeric_quotient = form(&[Numeric, Numeric], ResultType::By(whole), |call| {
        aligned(call, |a, b| if b == 0 { Err(division_by_zero()) } else { Ok(Some(a / b)) })
    });
    vec![
        Function::udf("mod", modulo.into_iter().chain([numeric_modulo, exact::remainder(), small_modulo]).collect()),
        Function::udf("gcd", divisor.into_iter().chain([numeric_divisor, exact::common_divisor()]).collect()),
        Function::udf("lcm", multiple.into_iter().chain([numeric_multiple, exact::common_multiple()]).collect()),
        Function::udf("div", vec![numeric_quotient, exact::whole_quotient()]),
    ]
}

fn least_multiple(a: i128, b: i128) -> Option<i128> {
    if a == 0 || b == 0 {
        return Some(0);
    }
    let divisor = greatest_divisor(a.unsigned_abs(), b.unsigned_abs()) as i128;
    (a / divisor).checked_mul(b)?.checked_abs()
}

fn digits() -> Vec<ScalarUDF> {
    vec![
        Function::udf("factorial", vec![exact::factorial()]),
        Function::udf("scale", vec![exact::scale()]),
        Function::udf("min_scale", vec![exact::needed_scale()]),
        Function::udf("trim_scale", vec![exact::trimmed()]),
    ]
}

/// Returns the overloads of `width_bucket` for buckets of equal width. The function is registered in the module `arrays`.
pub(crate) fn bucket_forms() -> Vec<Form> {
    vec![
        form(&[Float8, Float8, Float8, Int4], ResultType::Is(Int4), |call| {
            bucket_rows(call, |row, count| {
                let [value, low, high] = [0, 1, 2].map(|i| call.float8(i).value(row));
                if value.is_nan() || low.is_nan() || high.is_nan() {
                    return Err(SqlError::new(
                        sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION,
                        "operand, lower bound, and upper bound cannot be NaN",
                    ));
                }
                if low.is_infinite() || high.is_infinite() {
                    return Err(SqlError::new(
                        sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION,
                        "lower and upper bounds must be finite",
                    ));
                }
                let sides = if low < high { (value < low, value >= high) } else { (value > low, value <= high) };
                place(low == high, sides, count, || (f64::from(count) * ((value - low) / (high - low))) as i64)
            })
        }),
        form(&[Numeric, Numeric, Numeric, Int4], ResultType::Is(Int4), |call| {
            let scales = [0, 1, 2].map(|i| call.numeric(i).scale());
            let scale = i64::from(scales[0].max(scales[1]).max(scales[2]));
            bucket_rows(call, |row, count| {
                let at = |i: usize| rescaled(call.numeric(i).value(row), scales[i], scale, truncated).ok_or_else(overflow);
                let (value, low, high) = (at(0)?, at(1)?, at(2)?);
                let sides = if low < high { (value < low, value >= high) } else { (value > low, value <= high) };
                place(low == high, sides, count, || {
                    let product = i256::from_i128(value - low).wrapping_mul(i256::from_i128(count.into()));
                    product.checked_div(i256::from_i128(high - low)).and_then(i256::to_i128).unwrap_or_default() as i64
                })
            })
        }),
        form(&[Exact, Exact, Exact, Int4], ResultType::Is(Int4), |call| {
            let values = [0, 1, 2].map(|i| call.exact(i).collect::<Vec<_>>());
            bucket_rows(call, |row, count| {
                let [Some(value), Some(low), Some(high)] = [0, 1, 2].map(|i: usize| values[i][row].as_ref()) else { return Ok(0) };
                if [value, low, high].contains(&&Number::NaN) {
                    return Err(SqlError::new(
                        sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION,
                        "operand, lower bound, and upper bound cannot be NaN",
                    ));
                }
                if ![low, high].iter().all(|bound| matches!(bound, Number::Finite(_))) {
                    return Err(SqlError::new(
                        sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION,
                        "lower and upper bounds must be finite",
                    ));
                }
                let (is_rising, of_low, of_high) = (low.compare(high).is_lt(), value.compare(low), value.compare(high));
                let sides = if is_rising { (of_low.is_lt(), of_high.is_ge()) } else { (of_low.is_gt(), of_high.is_le()) };
                place(low.compare(high).is_eq(), sides, count, || value.part_of(low, high, count))
            })
        }),
    ]
}

fn bucket_rows(call: &Call, of: impl Fn(usize, i32) -> std::result::Result<i32, SqlError>) -> Result<ArrayRef> {
    int4s((0..call.rows).map(|row| {
        if call.arrays.iter().any(|a| a.is_null(row)) {
            return Ok(None);
        }
        let count = call.int4(3).value(row);
        if count <= 0 {
            return Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, "count must be greater than zero"));
        }
        of(row, count).map(Some)
    }))
}

/// Returns the result of `width_bucket`: 0 before the first bucket, `count + 1` after the last, otherwise one more than `inner`.
fn place(empty: bool, (before, after): (bool, bool), count: i32, inner: impl Fn() -> i64) -> std::result::Result<i32, SqlError> {
    if empty {
        return Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, "lower bound cannot equal upper bound"));
    }
    if before {
        return Ok(0);
    }
    if after {
        return count.checked_add(1).ok_or_else(|| range("integer"));
    }
    i32::try_from(inner().min(i64::from(count) - 1) + 1).map_err(|_| range("integer"))
}

fn counts() -> Vec<ScalarUDF> {
    // An untyped NULL has the Arrow type Null, which has no validity bits.
    fn is_null(array: &ArrayRef, row: usize) -> bool {
        *array.data_type() == DataType::Null || array.is_null(row)
    }
    fn nulls(call: &Call, wanted: bool) -> Result<ArrayRef> {
        int4s((0..call.rows).map(|row| Ok(Some(call.arrays.iter().filter(|a| is_null(a, row) == wanted).count() as i32))))
    }
    vec![
        Function::udf("num_nulls", vec![variadic(&[Kind::Any], ResultType::Is(Int4), |call| nulls(call, true))]),
        Function::udf("num_nonnulls", vec![variadic(&[Kind::Any], ResultType::Is(Int4), |call| nulls(call, false))]),
    ]
}
