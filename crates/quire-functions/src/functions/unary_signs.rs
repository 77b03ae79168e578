//! `- x` and `+ x`. The planner's own know no numbers in numerics with all their digits, take the least integer for its own opposite, and make a NaN
//! that is less than all numbers. Of other numerics they are planned as those.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, LargeBinaryArray};
use arrow::compute::kernels::numeric::neg;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use quire_types::SqlType;

use super::call_name::call_name;
use super::exact::is_exact;
use super::native::{shown_type, sql_error};
use crate::SqlError;
use crate::values::exact::Exact;
use crate::values::with_one_nan;

pub(super) fn udfs() -> [ScalarUDF; 2] {
    [("quire_negative", '-'), ("quire_positive", '+')]
        .map(|(name, sign)| ScalarUDF::from(UnarySign { name, sign, signature: Signature::any(1, Volatility::Immutable) }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct UnarySign {
    name: &'static str,
    sign: char,
    signature: Signature,
}

fn no_argument() -> DataFusionError {
    DataFusionError::Internal("a sign has an operand".into())
}

impl ScalarUDFImpl for UnarySign {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(self.name, args)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal("a sign is planned by its fields".into()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let field = args.arg_fields.first().ok_or_else(no_argument)?;
        let ty = field.data_type();
        if ty.is_numeric() || ty.is_null() || is_exact(ty) || matches!(ty, DataType::Interval(_)) && self.sign == '-' {
            return Ok(Arc::new(Field::new(self.name, ty.clone(), field.is_nullable())));
        }
        let given = SqlType::of_field(field).map_or_else(|| shown_type(ty), SqlType::name);
        let error = SqlError::new("42883", format!("operator does not exist: {} {given}", self.sign));
        Err(sql_error(
            error.with_hint("No operator matches the given name and argument type. You might need to add an explicit type cast."),
        ))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let ty = info.get_data_type(args.first().ok_or_else(no_argument)?)?;
        if self.sign == '-' && (is_exact(&ty) || may_overflow(&ty) || ty.is_floating()) || self.sign == '+' && is_exact(&ty) {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let operand = args.into_iter().next().ok_or_else(no_argument)?;
        Ok(ExprSimplifyResult::Simplified(if self.sign == '-' { Expr::Negative(Box::new(operand)) } else { operand }))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let operand = args.args.first().ok_or_else(no_argument)?;
        if self.sign == '+' {
            return Ok(operand.clone());
        }
        match operand {
            ColumnarValue::Array(array) => negated(array).map(ColumnarValue::Array),
            ColumnarValue::Scalar(value) => Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&negated(&value.to_array()?)?, 0)?)),
        }
    }
}

/// Whether the least value of a type has no opposite.
fn may_overflow(ty: &DataType) -> bool {
    ty.is_signed_integer() || matches!(ty, DataType::Interval(_))
}

fn negated(array: &ArrayRef) -> Result<ArrayRef> {
    let ty = array.data_type();
    if may_overflow(ty) {
        let (code, name) = match ty {
            DataType::Interval(_) => ("22008", "interval".to_string()),
            ty => ("22003", SqlType::of_arrow(ty).map_or_else(|| shown_type(ty), SqlType::name)),
        };
        return neg(array).map_err(|_| sql_error(SqlError::new(code, format!("{name} out of range"))));
    }
    if !is_exact(ty) {
        return Ok(with_one_nan(neg(array)?));
    }
    let values = array.as_binary::<i64>().iter().map(|value| value.map(|value| Exact::read(value).negated().bytes()).transpose());
    let values: LargeBinaryArray = values.collect::<std::result::Result<_, _>>().map_err(|e| sql_error(SqlError::from(e)))?;
    Ok(Arc::new(values))
}
