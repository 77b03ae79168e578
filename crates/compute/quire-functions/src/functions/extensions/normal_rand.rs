//! `normal_rand` of `tablefunc`. The extension's other functions run queries, and so are in quire-sql.

use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Builder, ListBuilder};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};

use crate::functions::base::column_builders::check_cancelled;
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each3, form};
use crate::functions::base::result_limits::requested;
use crate::functions::base::session_random::Generator;

pub(super) fn udf() -> ScalarUDF {
    let forms = vec![form(&[Kind::Int4, Kind::Float8, Kind::Float8], ResultType::List(Kind::Float8), samples)];
    Function::of("quire_rows_of_normal_rand", Volatility::Volatile, forms)
}

fn samples(call: &Call) -> Result<ArrayRef> {
    let wanted = each3(call.int4(0), call.float8(1), call.float8(2), |count, mean, deviation| {
        let count =
            usize::try_from(count).map_err(|_| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "number of rows cannot be negative"))?;
        call.room.take(count * size_of::<f64>())?;
        Ok(Some((count, mean, deviation)))
    });
    let (mut lists, mut total) = (ListBuilder::new(Float64Builder::new()), 0);
    let mut generator = Generator::unseeded();
    for row in wanted {
        let (count, mean, deviation) = row.map_err(sql_error)?.unwrap_or_default();
        total += count;
        requested(Some(total * size_of::<f64>())).map_err(sql_error)?;
        for number in 0..count {
            check_cancelled(number)?;
            lists.values().append_value(mean + deviation * generator.standard_normal());
        }
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}
