//! `f(a, VARIADIC array)`: calls a variadic function with the elements of an array as its last arguments.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, UInt32Array, new_null_array};
use arrow::compute::{interleave, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use quire_error::{SqlError, sqlstate};

use crate::functions::base::array_arguments::{arrays_of, item_field};
use crate::functions::base::native::sql_error;

/// Name of the kernel for VARIADIC calls. Its first argument is the name of the function to call, and its last is the array.
pub const VARIADIC: &str = "quire_variadic";

/// The most elements of a VARIADIC array; more fail with 54000. Each element becomes an argument, which is a column of its own.
const ITEMS_MAX: usize = 1 << 16;

/// The only variadic function that treats a NULL array as an empty array.
const TAKES_NULL: &str = "format";

pub(crate) fn udf() -> ScalarUDF {
    let any = vec![TypeSignature::VariadicAny];
    ScalarUDF::from(Variadic { signature: Signature::one_of(any, Volatility::Stable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Variadic {
    signature: Signature,
}

fn called(name: Option<&ScalarValue>) -> Result<&'static Arc<ScalarUDF>> {
    let name = name.and_then(|name| name.try_as_str().flatten()).unwrap_or_default();
    super::scalar_function(name).ok_or_else(|| {
        sql_error(SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function {name} does not exist with a VARIADIC argument")))
    })
}

/// Returns the field of an array's elements. Fails with 42804 if the field is not an array.
fn item(array: &Field) -> Result<FieldRef> {
    match array.data_type() {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Ok(Arc::new(item_field(array, item))),
        DataType::Null => Ok(Arc::new(Field::new("item", DataType::Null, true))),
        _ => Err(sql_error(SqlError::new(sqlstate::DATATYPE_MISMATCH, "VARIADIC argument must be an array"))),
    }
}

impl ScalarUDFImpl for Variadic {
    fn name(&self) -> &str {
        VARIADIC
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal(format!("{VARIADIC} is planned by its fields")))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let function = called(args.scalar_arguments.first().copied().flatten())?;
        let [_, given @ .., array] = args.arg_fields else { return called(None).map(|_| Arc::new(Field::new("", DataType::Null, true))) };
        let fields: Vec<FieldRef> = given.iter().cloned().chain([item(array)?]).collect();
        let constants = vec![None; fields.len()];
        function.return_field_from_args(ReturnFieldArgs { arg_fields: &fields, scalar_arguments: &constants })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let name = if let Some(ColumnarValue::Scalar(name)) = args.args.first() { Some(name) } else { None };
        let function = called(name)?;
        let given = args.args[1..].iter().map(|value| value.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
        let (Some((array, given)), Some(field)) = (given.split_last(), args.arg_fields.last()) else { return called(None).map(|_| null()) };
        let lists = arrays_of(array)?.lists;
        let mut rows_of: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
        for row in 0..args.number_rows {
            let length = if lists.is_null(row) { 0 } else { lists.value_length(row) as usize };
            if length > ITEMS_MAX {
                return Err(sql_error(SqlError::new(
                    sqlstate::PROGRAM_LIMIT_EXCEEDED,
                    format!("a VARIADIC argument has at most {ITEMS_MAX} items"),
                )));
            }
            if lists.is_valid(row) || function.name() == TAKES_NULL {
                rows_of.entry(length).or_default().push(row as u32);
            }
        }
        // Rows for which the function is not called are NULL, taken from the first array here.
        let mut results: Vec<ArrayRef> = vec![new_null_array(args.return_field.data_type(), 1)];
        let mut places = vec![(0, 0); args.number_rows];
        let item = item(field)?;
        for (length, rows) in rows_of {
            let taken = UInt32Array::from(rows.clone());
            let mut columns = given.iter().map(|column| take(column, &taken, None)).collect::<std::result::Result<Vec<_>, _>>()?;
            for at in 0..length {
                let places: UInt32Array =
                    rows.iter().map(|row| Some((lists.value_offsets()[*row as usize] as usize + at) as u32)).collect();
                columns.push(take(lists.values(), &places, None)?);
            }
            let given_fields = &args.arg_fields[1..args.arg_fields.len() - 1];
            let called = ScalarFunctionArgs {
                args: columns.into_iter().map(ColumnarValue::Array).collect(),
                arg_fields: given_fields.iter().cloned().chain(std::iter::repeat_n(item.clone(), length)).collect(),
                number_rows: rows.len(),
                return_field: args.return_field.clone(),
                config_options: args.config_options.clone(),
            };
            let result = function.invoke_with_args(called)?.into_array(rows.len())?;
            rows.iter().enumerate().for_each(|(at, row)| places[*row as usize] = (results.len(), at));
            results.push(result);
        }
        let results: Vec<&dyn Array> = results.iter().map(AsRef::as_ref).collect();
        Ok(ColumnarValue::Array(interleave(&results, &places)?))
    }
}

fn null() -> ColumnarValue {
    ColumnarValue::Scalar(ScalarValue::Null)
}
