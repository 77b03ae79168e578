//! `quire_canonical(x)`: x with a single representation of NaN and of zero, for operators that compare values by their bits.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use quire_types::{is_range, range_bytes};
use quire_values::keys::canonical_array;

use crate::functions::datetime::intervals::lengths;

/// Name of the kernel that normalizes NaN and negative zero, so that equal values have equal bits.
pub const CANONICAL: &str = "quire_canonical";

pub(crate) fn udf() -> ScalarUDF {
    ScalarUDF::from(Canonical { signature: Signature::any(1, Volatility::Immutable) })
}

/// Converts values to a form that Arrow compares as PostgreSQL would: intervals to their lengths and ranges to bytes, also as elements of
/// arrays.
pub fn as_compared(array: &ArrayRef) -> Result<ArrayRef> {
    Ok(match array.data_type() {
        DataType::Interval(_) => lengths(array)?,
        DataType::List(_) => {
            let (_, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
            let items = as_compared(&items)?;
            Arc::new(ListArray::try_new(Field::new_list_field(items.data_type().clone(), true).into(), offsets, items, nulls)?)
        }
        ty => {
            let array = canonical_array(array);
            is_range(ty).then(|| range_bytes(&array)).flatten().map_or(array.clone(), |bytes| Arc::new(bytes))
        }
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Canonical {
    signature: Signature,
}

impl ScalarUDFImpl for Canonical {
    fn name(&self) -> &str {
        CANONICAL
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        given.first().cloned().ok_or_else(|| DataFusionError::Internal("a canonical value is one".into()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<arrow::datatypes::FieldRef> {
        Ok(args.arg_fields[0].as_ref().clone().with_name(CANONICAL).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match &args.args[0] {
            ColumnarValue::Array(array) => Ok(ColumnarValue::Array(canonical_array(array))),
            ColumnarValue::Scalar(value) => {
                let array = canonical_array(&value.to_array()?);
                Ok(ColumnarValue::Scalar(datafusion::common::ScalarValue::try_from_array(&array, 0)?))
            }
        }
    }
}
