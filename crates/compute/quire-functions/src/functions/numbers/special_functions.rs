//! The error function and the gamma function.

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::column_builders::{Row, float8s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, form};

pub(super) fn udfs() -> [ScalarUDF; 4] {
    let function =
        |name, run: fn(&Call) -> Result<ArrayRef>| Function::udf(name, vec![form(&[Kind::Float8], ResultType::Is(Kind::Float8), run)]);
    [
        function("erf", |call| each(call, |x| Ok(Some(libm::erf(x))))),
        function("erfc", |call| each(call, |x| Ok(Some(libm::erfc(x))))),
        function("gamma", |call| each(call, gamma)),
        function("lgamma", |call| each(call, log_gamma)),
    ]
}

fn each(call: &Call, of: fn(f64) -> Row<f64>) -> Result<ArrayRef> {
    float8s(each1(call.float8(0), of))
}

fn out_of_range(how: &str) -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {how}"))
}

fn gamma(x: f64) -> Row<f64> {
    let result = libm::tgamma(x);
    if x.is_nan() || x == f64::INFINITY {
        Ok(Some(x))
    } else if !result.is_finite() {
        Err(out_of_range("overflow"))
    } else if result == 0.0 {
        Err(out_of_range("underflow"))
    } else {
        Ok(Some(result))
    }
}

fn log_gamma(x: f64) -> Row<f64> {
    let result = libm::lgamma(x);
    if result.is_infinite() && x.is_finite() { Err(out_of_range("overflow")) } else { Ok(Some(result)) }
}
