//! Unary minus. DataFusion's negation wraps around at the least integer, and produces a NaN that sorts before all numbers.

use arrow::array::ArrayRef;
use arrow::compute::kernels::numeric::neg;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_values::with_one_nan;

use crate::functions::base::native::{Call, plain, shown_type, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, form};

pub(crate) fn udfs() -> [ScalarUDF; 1] {
    [Function::udf(
        "quire_negative",
        vec![form(&[Kind::Any], ResultType::By(|args| plain(args.arg_fields[0].data_type().clone())), negated)],
    )]
}

fn negated(call: &Call) -> Result<ArrayRef> {
    let ty = call.returns.data_type();
    let code = match ty {
        DataType::LargeBinary => return call.exacts(each1(call.exact(0), |value| Ok(Some(value.negated())))),
        DataType::Interval(_) => sqlstate::DATETIME_FIELD_OVERFLOW,
        _ => sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
    };
    neg(&call.arrays[0]).map(with_one_nan).map_err(|_| sql_error(SqlError::new(code, format!("{} out of range", shown_type(ty)))))
}
