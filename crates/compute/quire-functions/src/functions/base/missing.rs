//! A stand-in for a function without a kernel, which fails only if a row needs it.

use arrow::array::new_empty_array;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::SqlError;

use super::native::sql_error;
use super::overloads::{Function, Kind, ResultType, form};

/// Returns the stand-in for an unsupported function, which fails for any row. Its argument names the missing feature, and the caller
/// supplies the result's field.
pub(crate) fn udf() -> ScalarUDF {
    let refusal = form(&[Kind::Text], ResultType::Is(Kind::Text), |call| match call.rows {
        0 => Ok(new_empty_array(call.returns.data_type())),
        _ => Err(sql_error(SqlError::unsupported(call.text(0).value(0)))),
    });
    Function::of("quire_missing", Volatility::Volatile, vec![refusal])
}
