//! Long constant texts, which are stored once for a batch instead of once for each row.

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};

/// The length from which a constant text is shared between rows. A batch of shorter texts takes only a few megabytes.
const LONG_BYTES: usize = 1 << 10;

/// Whether a constant is so long that rows should share its bytes instead of copying them. Only Arrow's view types can share bytes.
pub fn is_long(value: &ScalarValue) -> bool {
    match value {
        ScalarValue::Utf8View(Some(text)) => text.len() >= LONG_BYTES,
        ScalarValue::BinaryView(Some(bytes)) => bytes.len() >= LONG_BYTES,
        _ => false,
    }
}

/// Wraps a constant in a call that yields a column whose rows share one copy of its bytes.
pub fn shared_constant(value: ScalarValue) -> Expr {
    // Volatile, so that the optimizer does not fold it into a constant again.
    ScalarUDF::from(SharedConstant { signature: Signature::any(1, Volatility::Volatile) }).call(vec![Expr::Literal(value, None)])
}

/// Expands a value to a column of `rows` rows. A long constant's bytes are shared, not copied.
pub(crate) fn repeated(value: &ColumnarValue, rows: usize) -> Result<ArrayRef> {
    let one = match value {
        ColumnarValue::Scalar(one) if is_long(one) => one.to_array()?,
        ColumnarValue::Scalar(ScalarValue::Utf8(Some(text))) if text.len() >= LONG_BYTES => {
            ScalarValue::Utf8View(Some(text.clone())).to_array()?
        }
        other => return other.to_array(rows),
    };
    Ok(take(&one, &UInt32Array::from_value(0, rows), None)?)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SharedConstant {
    signature: Signature,
}

impl ScalarUDFImpl for SharedConstant {
    fn name(&self) -> &str {
        "quire_constant"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        given.first().cloned().ok_or_else(|| DataFusionError::Internal("a constant is one".into()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(args.arg_fields[0].as_ref().clone().with_name(self.name())))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        repeated(&args.args[0], args.number_rows).map(ColumnarValue::Array)
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::Array;
    use datafusion::common::ScalarValue;
    use datafusion::logical_expr::ColumnarValue;

    use super::repeated;

    #[test]
    fn a_long_text_is_there_once() {
        for value in [ScalarValue::Utf8View(Some("x".repeat(1 << 20))), ScalarValue::Utf8(Some("x".repeat(1 << 20)))] {
            let column = repeated(&ColumnarValue::Scalar(value), 8192).expect("a column");
            assert_eq!(column.len(), 8192);
            assert!(column.get_buffer_memory_size() < 2 << 20, "{}", column.get_buffer_memory_size());
        }
    }
}
