//! `quire_cast(value, 'type')` and `quire_assign(value, 'type')`: conversions by PostgreSQL's rules, where Arrow's differ.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue, internal_datafusion_err, internal_err};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use quire_types::{ColumnDef, ColumnId, SqlType};
use quire_values::TimeContext;

use super::growth::result_bytes;
use crate::functions::base::call_name::call_name;
use crate::functions::base::native::{sql_error, until_cancelled};
use crate::functions::base::result_limits::CallMemory;
use crate::functions::base::session::time_context_of;

/// Name of the kernel for explicit casts, which truncates a string that is too long.
pub const CAST: &str = "quire_cast";
/// Name of the kernel for assignment casts, which fails on a string that is too long.
pub const ASSIGN: &str = "quire_assign";

/// Returns the scalar function for explicit casts, [`CAST`].
pub fn udf() -> ScalarUDF {
    named(CAST)
}

pub(super) fn named(name: &'static str) -> ScalarUDF {
    ScalarUDF::from(Conversion { name, signature: Signature::any(2, Volatility::Stable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Conversion {
    name: &'static str,
    signature: Signature,
}

fn target_of(name: Option<&ScalarValue>) -> Result<SqlType> {
    name.and_then(|name| SqlType::parse_name(name.try_as_str()??)).ok_or_else(|| internal_datafusion_err!("a cast names a type"))
}

/// Casts a constant whose Arrow type implies its SQL type.
pub fn cast_scalar(value: &ScalarValue, ty: SqlType, time_context: &TimeContext<'_>) -> Result<ScalarValue> {
    let cast = quire_values::cast_to(&value.to_array()?, &Field::new("", value.data_type(), true), ty, time_context);
    ScalarValue::try_from_array(&cast.map_err(sql_error)?, 0)
}

impl ScalarUDFImpl for Conversion {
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
        internal_err!("a cast is planned by its fields")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(target_of(args.scalar_arguments[1])?.computed_field(self.name)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value, ColumnarValue::Scalar(name)] = args.args.as_slice() else { return internal_err!("a cast's type is a constant") };
        let (from, to, time_context) = (&args.arg_fields[0], target_of(Some(name))?, time_context_of(&args.config_options));
        let room = CallMemory::of(&args.config_options);
        let convert = |array: ArrayRef| {
            if let Some(given) = SqlType::of_field(from) {
                room.take(result_bytes(&array, given, to)).map_err(sql_error)?;
            }
            until_cancelled(|| match self.name {
                CAST => quire_values::cast_to(&array, from, to, &time_context).map_err(sql_error),
                _ => quire_values::coerce(array, from, &ColumnDef::new(ColumnId(0), "", to), "", &time_context).map_err(sql_error),
            })
        };
        Ok(match value {
            ColumnarValue::Array(array) => ColumnarValue::Array(convert(array.clone())?),
            ColumnarValue::Scalar(value) => ColumnarValue::Scalar(ScalarValue::try_from_array(&convert(value.to_array()?)?, 0)?),
        })
    }
}

/// Formats a column of arrays or rows as text.
pub(crate) fn shown(array: &ArrayRef, from: &Field, time_context: &TimeContext<'_>) -> Result<ArrayRef> {
    quire_values::nested_text(array, from, time_context).map_err(sql_error)
}

/// Parses a column of texts as arrays with elements of the type `item`.
pub(crate) fn arrays_from_text(array: &ArrayRef, item: SqlType, time_context: &TimeContext<'_>) -> Result<ArrayRef> {
    quire_values::cast_to(array, &Field::new("", array.data_type().clone(), true), item.array(), time_context).map_err(sql_error)
}
