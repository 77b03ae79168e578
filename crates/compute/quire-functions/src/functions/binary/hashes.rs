//! `hashtext` and its kin, which applications use for keys of advisory locks, samples and partitions. The results equal PostgreSQL's.

use arrow::array::Array;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::{hash_bytes, hash_value};

use crate::functions::base::column_builders::{Row, bools, int4s, int8s};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form};

use Kind::{Any, Bool, Float8, Int4, Int8, Text};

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
            "quire_hash",
            vec![
                form(&[Any], ResultType::Is(Int4), |call| int4s(hashes(call)?.map(|hash| Ok(hash?.map(|hash| hash as i32))))),
                form(&[Any, Int8], ResultType::Is(Int8), |call| int8s(hashes(call)?.map(|hash| Ok(hash?.map(|hash| hash as i64))))),
            ],
        ),
        Function::udf(
            IN_SAMPLE,
            vec![form(&[Float8, Int8], ResultType::Is(Bool), |call| bools(each2(call.float8(0), call.int8(1), in_sample)))],
        ),
    ]
}

/// Hashes the values of the first argument by their type. The second argument, if there is one, has the seeds.
fn hashes(call: &Call) -> Result<impl Iterator<Item = Row<u64>>> {
    let field = &call.fields[0];
    let values = quire_values::shown(&call.arrays[0], field, call.time_context).map_err(|error| sql_error(SqlError::from(error)))?;
    Ok(call.strict(move |row| {
        // An untyped NULL has no mask of NULLs before it is converted.
        if values.is_null(row) {
            return Ok(None);
        }
        let seed = if call.arrays.len() > 1 { call.int8(1).value(row) } else { 0 };
        Ok(Some(hash_value(&values, row, field, seed as u64)?))
    }))
}

/// Name of the TABLESAMPLE kernel `(percent, position)`: whether a row at that position among 2³² is in a sample of that percentage.
pub const IN_SAMPLE: &str = "quire_in_sample";

fn in_sample(percent: f64, place: i64) -> Row<bool> {
    if !(0.0..=100.0).contains(&percent) {
        return Err(SqlError::new(sqlstate::INVALID_TABLESAMPLE_ARGUMENT, "sample percentage must be between 0 and 100"));
    }
    Ok(Some((place as f64) < percent / 100.0 * 2f64.powi(32)))
}
