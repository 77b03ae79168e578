//! The order and the arithmetic of `pg_lsn`: an unsigned number of 64 bits, written as two hexadecimal halves like `16/B374D848`.

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::exact::Exact as Number;

use crate::functions::base::column_builders::{Row, int8s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Exact, Int8, Text};
use crate::functions::base::overloads::{Function, ResultType, each1, each2, form};

/// Name of the kernel that computes [`lsn_key`].
pub const LSN_KEY: &str = "quire_lsn_key";

pub(super) fn udfs() -> [ScalarUDF; 5] {
    let text = ResultType::Is(Text);
    [
        Function::udf(LSN_KEY, vec![form(&[Text], ResultType::Is(Int8), |call| int8s(each1(call.text(0), |lsn| lsn_key(lsn).map(Some))))]),
        Function::udf("pg_lsn", vec![form(&[Exact], text, |call| call.texts(each1(call.exact(0), written)))]),
        Function::udf("pg_lsn_mi", vec![form(&[Text, Text], ResultType::Is(Exact), distances)]),
        Function::udf("pg_lsn_pli", vec![form(&[Text, Exact], text, |call| moved(call, false))]),
        Function::udf("pg_lsn_mii", vec![form(&[Text, Exact], text, |call| moved(call, true))]),
    ]
}

/// Returns a signed number whose order is that of the `pg_lsn` values.
pub fn lsn_key(text: &str) -> Result<i64, SqlError> {
    Ok(i64::MIN.wrapping_add_unsigned(parsed(text)?))
}

fn parsed(text: &str) -> Result<u64, SqlError> {
    let half = |digits: &str| {
        let is_plain = digits.len() <= 8 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        u64::from_str_radix(digits, 16).ok().filter(|_| is_plain)
    };
    let position = text.split_once('/').and_then(|(high, low)| Some((half(high)? << 32) | half(low)?));
    position
        .ok_or_else(|| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type pg_lsn: \"{text}\"")))
}

/// Formats a number, which is rounded to a whole one, as a `pg_lsn`.
fn written(number: Number) -> Row<String> {
    let position = match number {
        Number::Finite(number) => u64::try_from(number.rounded(0).unscaled),
        Number::NaN => return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot convert NaN to pg_lsn")),
        _ => return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot convert infinity to pg_lsn")),
    };
    let position = position.map_err(|_| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "pg_lsn out of range"))?;
    Ok(Some(format!("{:X}/{:X}", position >> 32, position as u32)))
}

fn distances(call: &Call) -> Result<ArrayRef> {
    call.exacts(each2(call.text(0), call.text(1), |to, from| Ok(Some(Number::whole(i128::from(parsed(to)?) - i128::from(parsed(from)?))))))
}

fn moved(call: &Call, is_back: bool) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.exact(1), |lsn, bytes| {
        if matches!(bytes, Number::NaN) {
            let message = if is_back { "cannot subtract NaN from pg_lsn" } else { "cannot add NaN to pg_lsn" };
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        written(Number::whole(parsed(lsn)?).add(&if is_back { bytes.negated() } else { bytes }))
    }))
}
