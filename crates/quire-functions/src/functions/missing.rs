//! A stand-in for a function that does not exist, so that its error can say with which types it was called.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use quire_types::SqlType;

use super::native::{shown_type, sql_error};
use crate::SqlError;

/// A function of that name which refuses whatever it is called with (42883).
pub fn missing(name: &str) -> ScalarUDF {
    let any = vec![TypeSignature::Nullary, TypeSignature::VariadicAny];
    ScalarUDF::from(Missing { name: name.to_string(), signature: Signature::one_of(any, Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Missing {
    name: String,
    signature: Signature,
}

impl Missing {
    fn refuse(&self, types: &[String]) -> datafusion::error::DataFusionError {
        sql_error(SqlError::new("42883", format!("function {}({}) does not exist", self.name, types.join(", "))))
    }
}

impl ScalarUDFImpl for Missing {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Err(self.refuse(&given.iter().map(shown_type).collect::<Vec<_>>()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let name = |(field, constant): (&Arc<arrow::datatypes::Field>, &Option<&ScalarValue>)| match constant {
            // A literal in quotes.
            Some(ScalarValue::Utf8(_) | ScalarValue::Null) => "unknown".to_string(),
            Some(ScalarValue::Int64(Some(value))) if i32::try_from(*value).is_ok() => SqlType::Int4.name(),
            _ => SqlType::of_field(field).map_or_else(
                || shown_type(field.data_type()),
                |ty| match ty {
                    SqlType::Numeric { .. } => "numeric".into(),
                    SqlType::Varchar(_) => "character varying".into(),
                    SqlType::Char(_) => "character".into(),
                    ty => ty.name(),
                },
            ),
        };
        Err(self.refuse(&args.arg_fields.iter().zip(args.scalar_arguments).map(name).collect::<Vec<_>>()))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(self.refuse(&[]))
    }
}
