//! An order-preserving byte encoding of values, for operators that cannot compare the values themselves, or compare them differently from
//! sorts.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array, BinaryArray};
use arrow::compute::SortOptions;
use arrow::datatypes::DataType;
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};

/// Returns the function that encodes a value as bytes with the same sort order. NULL stays NULL, and sorts last within arrays and rows.
pub fn ordered_bytes() -> Arc<ScalarUDF> {
    static FUNCTION: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| Arc::new(OrderedBytes(Signature::any(1, Volatility::Immutable)).into()));
    FUNCTION.clone()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OrderedBytes(Signature);

impl ScalarUDFImpl for OrderedBytes {
    fn name(&self) -> &str {
        "quire_ordered_bytes"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Binary)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = call.args[0].to_array(call.number_rows)?;
        let order = SortField::new_with_options(values.data_type().clone(), SortOptions { descending: false, nulls_first: false });
        let rows = RowConverter::new(vec![order])?.convert_columns(std::slice::from_ref(&values))?;
        let (offsets, bytes, _) = rows.try_into_binary()?.into_parts();
        Ok(ColumnarValue::Array(Arc::new(BinaryArray::try_new(offsets, bytes, values.logical_nulls())?)))
    }
}
