//! Trigonometric functions, in radians and in degrees, and hyperbolic functions. All compute in double precision.
//!
//! In degrees, angles with well-known sines yield exactly these, as in PostgreSQL: the computed value is divided by the value computed for
//! 30 or 60 degrees.

use std::f64::consts::PI;

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::column_builders::{Row, float8s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form};

use Kind::Float8;

const DEGREE: f64 = PI / 180.0;

macro_rules! of_one {
    ($($name:literal: $function:expr,)*) => {
        vec![$(Function::udf($name, vec![form(&[Float8], ResultType::Is(Float8), |call| float8s(each1(call.float8(0), $function)))]),)*]
    };
}

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let mut functions = of_one! {
        "sin": |v| periodic(v, f64::sin),
        "cos": |v| periodic(v, f64::cos),
        "tan": |v| periodic(v, f64::tan),
        "cot": |v| periodic(v, |v| 1.0 / v.tan()),
        "asin": |v| within(v, v.abs() <= 1.0, f64::asin),
        "acos": |v| within(v, v.abs() <= 1.0, f64::acos),
        "atan": |v| Ok(Some(v.atan())),
        "sinh": |v| Ok(Some(v.sinh())),
        "cosh": |v| Ok(Some(v.cosh())),
        "tanh": |v| Ok(Some(v.tanh())),
        "asinh": |v| Ok(Some(v.asinh())),
        "acosh": |v| within(v, v >= 1.0, f64::acosh),
        "atanh": |v| within(v, v.abs() <= 1.0, f64::atanh),
        "degrees": |v| finite(v, v / DEGREE),
        "radians": |v| finite(v, v * DEGREE),
        "sind": |v| periodic(v, |v| folded(v).sine()),
        "cosd": |v| periodic(v, |v| folded(v).cosine()),
        "tand": |v| periodic(v, |v| folded(v).tangent()),
        "cotd": |v| periodic(v, |v| folded(v).cotangent()),
        "asind": |v| within(v, v.abs() <= 1.0, |v| arc_sine(v.abs()).copysign(v)),
        "acosd": |v| within(v, v.abs() <= 1.0, |v| if v < 0.0 { 90.0 + arc_sine(-v) } else { arc_cosine(v) }),
        "atand": |v| Ok(Some(v.atan() / 1f64.atan() * 45.0)),
    };
    functions.push(of_two("atan2", |call| float8s(each2(call.float8(0), call.float8(1), |y, x| Ok(Some(y.atan2(x)))))));
    functions
        .push(of_two("atan2d", |call| float8s(each2(call.float8(0), call.float8(1), |y, x| Ok(Some(y.atan2(x) / 1f64.atan() * 45.0))))));
    functions
}

fn of_two(name: &'static str, run: fn(&Call) -> Result<ArrayRef>) -> ScalarUDF {
    Function::udf(name, vec![form(&[Float8, Float8], ResultType::Is(Float8), run)])
}

fn out_of_range() -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range")
}

/// Applies `f` to a value. Fails unless the value is NaN or `is_inside` the function's domain.
fn within(value: f64, is_inside: bool, f: fn(f64) -> f64) -> Row<f64> {
    if value.is_nan() || is_inside { Ok(Some(f(value))) } else { Err(out_of_range()) }
}

fn periodic(value: f64, f: fn(f64) -> f64) -> Row<f64> {
    within(value, value.is_finite(), f)
}

/// Checks a product of `value` and a constant for float overflow and underflow.
fn finite(value: f64, product: f64) -> Row<f64> {
    if product.is_infinite() && value.is_finite() {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"));
    }
    if product == 0.0 && value != 0.0 {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow"));
    }
    Ok(Some(product))
}

/// An angle reduced to 0 to 90 degrees, with the signs of the sine and cosine in its original quadrant.
struct ReducedAngle {
    angle: f64,
    sine_sign: f64,
    cosine_sign: f64,
}

fn folded(degrees: f64) -> ReducedAngle {
    let (mut angle, mut sine_sign, mut cosine_sign) = (degrees % 360.0, 1.0, 1.0);
    if angle < 0.0 {
        (angle, sine_sign) = (-angle, -sine_sign);
    }
    if angle > 180.0 {
        (angle, sine_sign) = (360.0 - angle, -sine_sign);
    }
    if angle > 90.0 {
        (angle, cosine_sign) = (180.0 - angle, -cosine_sign);
    }
    ReducedAngle { angle, sine_sign, cosine_sign }
}

impl ReducedAngle {
    fn sine(&self) -> f64 {
        self.sine_sign * sine(self.angle)
    }

    fn cosine(&self) -> f64 {
        self.cosine_sign * cosine(self.angle)
    }

    /// Returns the angle's tangent, which is never -0.
    fn tangent(&self) -> f64 {
        let of_45 = sine(45.0) / cosine(45.0);
        self.sine_sign * self.cosine_sign * (sine(self.angle) / cosine(self.angle) / of_45) + 0.0
    }

    fn cotangent(&self) -> f64 {
        let of_45 = cosine(45.0) / sine(45.0);
        self.sine_sign * self.cosine_sign * (cosine(self.angle) / sine(self.angle) / of_45) + 0.0
    }
}

/// Returns the sine of an angle of 0 to 90 degrees.
fn sine(degrees: f64) -> f64 {
    if degrees <= 30.0 { sine_to_30(degrees) } else { cosine_to_60(90.0 - degrees) }
}

fn cosine(degrees: f64) -> f64 {
    if degrees <= 60.0 { cosine_to_60(degrees) } else { sine_to_30(90.0 - degrees) }
}

fn sine_to_30(degrees: f64) -> f64 {
    (degrees * DEGREE).sin() / (30.0 * DEGREE).sin() / 2.0
}

fn cosine_to_60(degrees: f64) -> f64 {
    let less = |degrees: f64| 1.0 - (degrees * DEGREE).cos();
    1.0 - less(degrees) / less(60.0) / 2.0
}

fn arc_sine(value: f64) -> f64 {
    if value <= 0.5 { value.asin() / 0.5f64.asin() * 30.0 } else { 90.0 - value.acos() / 0.5f64.acos() * 60.0 }
}

fn arc_cosine(value: f64) -> f64 {
    if value <= 0.5 { 90.0 - value.asin() / 0.5f64.asin() * 30.0 } else { value.acos() / 0.5f64.acos() * 60.0 }
}
