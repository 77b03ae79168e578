//! Wraps functions that read the session's state as DataFusion UDFs, and helps them read their arguments.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, Int64Array, ListArray, StringArray, StringViewArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, Field, Int64Type};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_kit::{cancel, clock, threads};
use quire_syntax::identifiers;
use quire_types::SqlType;

use crate::SqlError;
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::transaction::scope::ScopeCell;

/// The interval at which a function that waits looks for a cancel.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The implementation of an SQL function that reads the session's state. It takes that state, the argument arrays and the number of rows.
pub(crate) type Body = fn(&ScopeCell, &[ArrayRef], usize) -> Result<ArrayRef, SqlError>;

/// A DataFusion UDF whose implementation has access to the session's state.
struct SessionUdf {
    name: &'static str,
    returns: DataType,
    body: Body,
    cell: Arc<ScopeCell>,
    signature: Signature,
}

pub(crate) fn register_all(context: &SessionContext, cell: &Arc<ScopeCell>, functions: Vec<(&'static str, DataType, Body)>) {
    for (name, returns, body) in functions {
        register_function(context, cell, name, returns, body);
    }
}

/// Registers a function that reads the session's state, as a volatile UDF.
pub(crate) fn register_function(context: &SessionContext, cell: &Arc<ScopeCell>, name: &'static str, returns: DataType, body: Body) {
    context.register_udf(of_session(name, returns, cell, body));
}

/// Creates a volatile UDF that reads the session's state, without registering it.
pub(crate) fn of_session(name: &'static str, returns: DataType, cell: &Arc<ScopeCell>, body: Body) -> ScalarUDF {
    let signature = Signature::one_of(
        vec![datafusion::logical_expr::TypeSignature::Nullary, datafusion::logical_expr::TypeSignature::VariadicAny],
        Volatility::Volatile,
    );
    ScalarUDF::from(SessionUdf { name, returns, body, cell: cell.clone(), signature })
}

/// Blocks the thread of a function until `work` has ended. Fails if the statement is cancelled before.
pub(super) fn wait_until_cancelled<T>(mut work: BoxFuture<'_, T>) -> Result<T, SqlError> {
    threads::wait(async {
        while cancel::check().is_ok() {
            if let Ok(result) = clock::timeout(LOOK_EVERY, work.as_mut()).await {
                return Ok(result);
            }
        }
        Err(SqlError::cancelled())
    })
}

pub(crate) fn repeat(value: Option<&str>, rows: usize) -> ArrayRef {
    Arc::new(StringArray::from(vec![value; rows]))
}

pub(crate) fn truths(values: Vec<bool>) -> ArrayRef {
    Arc::new(BooleanArray::from(values))
}

pub(crate) fn wrong_argument(error: arrow::error::ArrowError) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_FUNCTION, error.to_string())
}

pub(crate) fn text_of(array: &ArrayRef) -> Result<ArrayRef, SqlError> {
    cast(array, &DataType::Utf8).map_err(wrong_argument)
}

pub(crate) fn argument(args: &[ArrayRef], position: usize) -> Result<&ArrayRef, SqlError> {
    args.get(position).ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_FUNCTION, "an argument is missing"))
}

/// Maps each integer of the first argument to an optional text.
pub(crate) fn describe(args: &[ArrayRef], of: impl Fn(i64) -> Option<String>) -> Result<ArrayRef, SqlError> {
    let numbers = cast(argument(args, 0)?, &DataType::Int64).map_err(wrong_argument)?;
    Ok(Arc::new(numbers.as_primitive::<Int64Type>().iter().map(|n| of(n?)).collect::<StringArray>()))
}

/// Casts an argument to `ty`, since a quoted constant arrives as text.
pub(crate) fn read_as(given: &ArrayRef, ty: SqlType) -> Result<ArrayRef, SqlError> {
    cast_with_options(given, &ty.arrow(), &CastOptions { safe: false, ..CastOptions::default() }).map_err(|error| {
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type {}", ty.name()))
            .with_detail(error.to_string())
    })
}

/// Returns a closure that tells for each row whether the optional boolean argument at `position` is present and true.
pub(crate) fn flags(args: &[ArrayRef], position: usize) -> Result<impl Fn(usize) -> bool, SqlError> {
    let given = args.get(position).filter(|given| !given.data_type().is_numeric());
    let flags = given.map(|given| read_as(given, SqlType::Bool)).transpose()?;
    Ok(move |row| flags.as_ref().is_some_and(|flags| flags.is_valid(row) && flags.as_boolean().value(row)))
}

/// Builds an array of `void` values, with NULL where `rows` yields false.
pub(crate) fn nothing(rows: impl Iterator<Item = bool>) -> ArrayRef {
    Arc::new(rows.map(|is_there| is_there.then_some("")).collect::<StringViewArray>())
}

/// Reads an argument as oids, resolving relation names.
pub(crate) fn oids(seen: &VisibleCatalog<'_>, array: &ArrayRef) -> Result<Int64Array, SqlError> {
    if !matches!(array.data_type(), DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View) {
        let numbers = cast(array, &DataType::Int64).map_err(wrong_argument)?;
        return Ok(numbers.as_primitive::<Int64Type>().clone());
    }
    let names = text_of(array)?;
    let oid = |name: Option<&str>| -> Result<Option<i64>, SqlError> {
        let Some(name) = name else { return Ok(None) };
        if let Ok(number) = name.parse() {
            return Ok(Some(number));
        }
        let parsed = identifiers::object_name_in(name, seen.catalog)?;
        let found = seen.class_oid(&parsed)?;
        found.map(Some).ok_or_else(|| quire_syntax::identifiers::missing_relation(&parsed))
    };
    names.as_string::<i32>().iter().map(oid).collect()
}

/// Returns, for each array, the list 1, 2, … up to its length.
pub(super) fn ordinals(array: &ArrayRef) -> Result<ArrayRef, SqlError> {
    let list = quire_values::Arrays::of(array.as_list()).lists;
    let lengths: Vec<usize> = (0..list.len()).map(|row| if list.is_null(row) { 0 } else { list.value_length(row) as usize }).collect();
    let numbers: Int32Array = lengths.iter().flat_map(|length| 1..=*length as i32).collect();
    let field = Arc::new(Field::new_list_field(DataType::Int32, true));
    let made = ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), Arc::new(numbers), None);
    made.map(|list| Arc::new(list) as ArrayRef).map_err(wrong_argument)
}

impl fmt::Debug for SessionUdf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for SessionUdf {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for SessionUdf {}

impl std::hash::Hash for SessionUdf {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for SessionUdf {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = args.args.iter().map(|a| a.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
        let result = (self.body)(&self.cell, &arrays, args.number_rows);
        result.map(ColumnarValue::Array).map_err(|e| DataFusionError::External(Box::new(e)))
    }
}
