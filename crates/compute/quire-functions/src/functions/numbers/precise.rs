//! Roots, powers, exponentials and logarithms: in machine precision for floats, and to all the digits that PostgreSQL shows for numerics.

use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};

use super::exact;
use crate::functions::base::column_builders::{Row, float8s};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form};

use Kind::Float8;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "sqrt",
            vec![
                form(&[Float8], ResultType::Is(Float8), |call| {
                    float8s(each1(call.float8(0), |v| if v < 0.0 { Err(no_root()) } else { Ok(Some(v.sqrt())) }))
                }),
                exact::square_root(),
            ],
        ),
        Function::udf(
            "exp",
            vec![
                form(&[Float8], ResultType::Is(Float8), |call| float8s(each1(call.float8(0), |v| ranged(v.exp(), v.is_finite(), true)))),
                exact::exponential(),
            ],
        ),
        Function::udf(
            "ln",
            vec![
                form(&[Float8], ResultType::Is(Float8), |call| float8s(each1(call.float8(0), |v| logarithm(v, f64::ln)))),
                exact::natural_logarithm(),
            ],
        ),
        Function::udf("log", vec![of_ten(), exact::decimal_logarithm(), exact::logarithm()]),
        Function::udf("log10", vec![of_ten(), exact::decimal_logarithm()]),
        Function::udf("power", power_forms()),
        Function::udf("pow", power_forms()),
    ]
}

/// Returns the overload of the base-10 logarithm for floats.
fn of_ten() -> crate::functions::base::overloads::Form {
    form(&[Float8], ResultType::Is(Float8), |call| float8s(each1(call.float8(0), |v| logarithm(v, f64::log10))))
}

fn power_forms() -> Vec<crate::functions::base::overloads::Form> {
    let of_floats = form(&[Float8, Float8], ResultType::Is(Float8), |call| float8s(each2(call.float8(0), call.float8(1), power)));
    vec![of_floats, exact::power()]
}

fn no_root() -> SqlError {
    SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION, "cannot take square root of a negative number")
}

fn positive(value: f64) -> std::result::Result<(), SqlError> {
    if value == 0.0 {
        return Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_LOGARITHM, "cannot take logarithm of zero"));
    }
    if value < 0.0 {
        Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_LOGARITHM, "cannot take logarithm of a negative number"))
    } else {
        Ok(())
    }
}

fn logarithm(value: f64, of: fn(f64) -> f64) -> Row<f64> {
    positive(value)?;
    Ok(Some(of(value)))
}

/// Checks a float result of `finite` arguments: infinity is an overflow, and zero is an underflow if `vanishes`.
fn ranged(out: f64, finite: bool, vanishes: bool) -> Row<f64> {
    if out.is_infinite() && finite {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"));
    }
    if out == 0.0 && finite && vanishes {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow"));
    }
    Ok(Some(out))
}

fn check_power(zero: bool, negative: bool, negative_exponent: bool, whole: bool) -> std::result::Result<(), SqlError> {
    if zero && negative_exponent {
        return Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION, "zero raised to a negative power is undefined"));
    }
    if negative && !whole {
        return Err(SqlError::new(
            sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION,
            "a negative number raised to a non-integer power yields a complex result",
        ));
    }
    Ok(())
}

fn power(base: f64, exponent: f64) -> Row<f64> {
    check_power(base == 0.0, base < 0.0, exponent < 0.0, exponent.fract() == 0.0 || !exponent.is_finite())?;
    ranged(base.powf(exponent), base.is_finite() && exponent.is_finite(), base != 0.0)
}
