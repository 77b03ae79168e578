//! `hashtext` and `hashtextextended`, which applications use for keys of advisory locks and partitions. The results equal PostgreSQL's.

use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::hash_bytes;

use crate::functions::base::column_builders::{Row, bools, int4s, int8s};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form};

use Kind::{Bool, Float8, Int4, Int8, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "hashtext",
            vec![form(&[Text], ResultType::Is(Int4), |call| {
                int4s(each1(call.text(0), |text| Ok(Some(hash_bytes(text.as_bytes(), 0) as i32))))
            })],
        ),
        Function::udf(
            "hashtextextended",
            vec![form(&[Text, Int8], ResultType::Is(Int8), |call| {
                int8s(each2(call.text(0), call.int8(1), |text, seed| Ok(Some(hash_bytes(text.as_bytes(), seed as u64) as i64))))
            })],
        ),
        Function::udf(
            IN_SAMPLE,
            vec![form(&[Float8, Int8], ResultType::Is(Bool), |call| bools(each2(call.float8(0), call.int8(1), in_sample)))],
        ),
    ]
}

/// Name of the TABLESAMPLE kernel `(percent, position)`: whether a row at that position among 2³² is in a sample of that percentage.
pub const IN_SAMPLE: &str = "quire_in_sample";

fn in_sample(percent: f64, place: i64) -> Row<bool> {
    if !(0.0..=100.0).contains(&percent) {
        return Err(SqlError::new(sqlstate::INVALID_TABLESAMPLE_ARGUMENT, "sample percentage must be between 0 and 100"));
    }
    Ok(Some((place as f64) < percent / 100.0 * 2f64.powi(32)))
}
