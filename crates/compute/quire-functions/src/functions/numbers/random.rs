//! Random numbers: `random()`, `random(min, max)`, `random_normal` and `setseed`.

use arrow::array::ArrayRef;
use dashu_int::ops::BitTest;
use dashu_int::{IBig, UBig};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::exact::Exact as Number;

use crate::functions::base::column_builders::{float8s, int4s, int8s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Exact, Float8, Int4, Int8, Of};
use crate::functions::base::overloads::{Function, ResultType, each1, each2, form};
use crate::functions::base::session_random::Generator;

pub(super) fn udfs() -> [ScalarUDF; 4] {
    let fraction = form(&[], ResultType::Is(Float8), |call| call.draw(|from| float8s((0..call.rows).map(|_| Ok(Some(from.fraction()))))));
    let between = vec![
        form(&[Int4, Int4], ResultType::Is(Int4), |call| {
            call.draw(|from| {
                int4s(each2(call.int4(0), call.int4(1), |min, max| Ok(Some(integer_between(from, min.into(), max.into())? as i32))))
            })
        }),
        form(&[Int8, Int8], ResultType::Is(Int8), |call| {
            call.draw(|from| int8s(each2(call.int8(0), call.int8(1), |min, max| integer_between(from, min, max).map(Some))))
        }),
        form(&[Exact, Exact], ResultType::Is(Exact), |call| {
            call.draw(|from| call.exacts(each2(call.exact(0), call.exact(1), |min, max| numeric_between(from, &min, &max).map(Some))))
        }),
    ];
    let normal = form(&[Float8, Float8], ResultType::Is(Float8), |call| {
        call.draw(|from| float8s(each2(call.float8(0), call.float8(1), |mean, spread| Ok(Some(mean + spread * from.standard_normal())))))
    });
    [
        Function::of("random", Volatility::Volatile, vec![fraction]),
        Function::of("quire_random_between", Volatility::Volatile, between),
        Function::of("random_normal", Volatility::Volatile, vec![normal]),
        Function::of("setseed", Volatility::Volatile, vec![form(&[Float8], ResultType::Is(Of(SqlType::Void)), set_seed)]),
    ]
}

fn set_seed(call: &Call) -> Result<ArrayRef> {
    call.texts(each1(call.float8(0), |seed| {
        if !(-1.0..=1.0).contains(&seed) {
            let message = format!("setseed parameter {seed} is out of allowed range [-1,1]");
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        }
        call.random.ok_or_else(|| SqlError::internal("setseed has no session"))?.set_seed(seed);
        Ok(Some(""))
    }))
}

fn bounds_out_of_order() -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "lower bound must be less than or equal to upper bound")
}

fn integer_between(from: &mut Generator, min: i64, max: i64) -> Result<i64, SqlError> {
    if min > max {
        return Err(bounds_out_of_order());
    }
    Ok(min.wrapping_add_unsigned(from.up_to(max.abs_diff(min))))
}

/// Returns a numeric from `min` to `max`, with the greater of their scales.
fn numeric_between(from: &mut Generator, min: &Number, max: &Number) -> Result<Number, SqlError> {
    let finite = |bound: &Number, side: &str| match bound {
        Number::Finite(number) => Ok((number.unscaled.clone(), number.scale)),
        Number::NaN => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{side} bound cannot be NaN"))),
        _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{side} bound cannot be infinity"))),
    };
    let (min, max) = (finite(min, "lower")?, finite(max, "upper")?);
    let scale = min.1.max(max.1);
    let [min, max] = [min, max].map(|(unscaled, own)| unscaled * IBig::from(10).pow(scale - own));
    let count: UBig = UBig::try_from(max - &min).map_err(|_| bounds_out_of_order())? + UBig::ONE;
    // With one more word than the range needs, the remainder favors no value by more than 2⁻⁶⁴.
    let bytes: Vec<u8> = (0..=count.bit_len().div_ceil(64)).flat_map(|_| from.word().to_le_bytes()).collect();
    Ok(Number::new(min + IBig::from(UBig::from_le_bytes(&bytes) % count), scale))
}
