//! Invokes scalar kernels: turns DataFusion's arguments into a [`Call`] over arrays, and builds the errors that kernels return.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, bytes_of, concatenated, has_views_within, with_few_buffers, with_own_items};
use quire_values::TimeContext;

use super::call_name::call_name;
use super::long_constant::repeated;
use super::result_limits::CallMemory;
use super::session::time_context_of;
use super::session_random::{Generator, SessionRandom};

/// One invocation of a scalar function on a batch: the argument arrays, of one length unless [shared](invoke_sharing), with their fields;
/// the result's field; the session's time context; and the memory reservation for the result.
pub(crate) struct Call<'a> {
    pub(crate) arrays: Vec<ArrayRef>,
    pub(crate) fields: &'a [FieldRef],
    pub(crate) returns: &'a Field,
    pub(crate) rows: usize,
    pub(crate) zone: &'a str,
    pub(crate) time_context: &'a TimeContext<'a>,
    pub(crate) room: &'a CallMemory<'a>,
    /// The session's random numbers; `None` without a session.
    pub(crate) random: Option<&'a SessionRandom>,
}

impl Call<'_> {
    /// Returns where the argument `i` has the value of a row. A constant that is [not repeated](invoke_sharing) has one row for all.
    #[inline]
    pub(crate) fn row_of(&self, i: usize, row: usize) -> usize {
        if self.arrays[i].len() == 1 { 0 } else { row }
    }

    /// Calls `draw` with the generator of the session's random numbers.
    pub(crate) fn draw<T>(&self, draw: impl FnOnce(&mut Generator) -> T) -> T {
        match self.random {
            Some(random) => random.draw(draw),
            None => draw(&mut Generator::unseeded()),
        }
    }
}

type Coerce = fn(&[DataType]) -> Option<Vec<DataType>>;
type ReturnField = fn(&ReturnFieldArgs) -> Result<Field>;
type Run = fn(&Call) -> Result<ArrayRef>;

/// A scalar function that is defined by three callbacks: argument coercion, result field and body. Two functions with the same name are
/// equal.
#[derive(Debug)]
pub(crate) struct Native {
    name: &'static str,
    aliases: Vec<String>,
    signature: Signature,
    coerce: Coerce,
    returns: ReturnField,
    run: Run,
}

impl Native {
    /// Creates an immutable scalar function. `coerce` maps the argument types to the types that the body takes, or to `None` to reject
    /// them.
    pub(crate) fn udf(name: &'static str, coerce: Coerce, returns: ReturnField, run: Run) -> ScalarUDF {
        Native::with_volatility(name, Volatility::Immutable, coerce, returns, run)
    }

    pub(crate) fn with_volatility(name: &'static str, volatility: Volatility, coerce: Coerce, returns: ReturnField, run: Run) -> ScalarUDF {
        ScalarUDF::from(Native { name, aliases: vec![], signature: Signature::user_defined(volatility), coerce, returns, run })
    }
}

impl PartialEq for Native {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Native {}

impl Hash for Native {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Native {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(self.name, args)
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        (self.coerce)(given).ok_or_else(|| no_function(self.name, given))
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal(format!("{} is planned by its fields", self.name)))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new((self.returns)(&args)?.with_name(self.name)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        invoke(&args, self.signature.volatility, |call| (self.run)(&call))
    }
}

/// The most bytes of constant array arguments that are expanded at once. Such a constant is copied for each row, so larger batches are
/// split.
const LISTS_BYTES_MAX: usize = 64 << 20;

/// How often DataFusion copies a constant result, which becomes a literal of the plan: into the physical expression, to evaluate that, and
/// to make an array of it.
const CONSTANT_COPIES: usize = 3;

/// Runs a scalar function's body over its arguments as arrays. If all arguments are constants and the function is not volatile, it runs for
/// one row only.
pub(crate) fn invoke(
    args: &ScalarFunctionArgs,
    volatility: Volatility,
    run: impl Fn(Call<'_>) -> Result<ArrayRef>,
) -> Result<ColumnarValue> {
    invoke_sharing(args, volatility, &|_| false, run)
}

/// Runs a scalar function's body as [`invoke`] does, but does not repeat a constant for each row if `is_shared` holds for its position. The
/// body reads such an argument by [`Call::row_of`].
pub(crate) fn invoke_sharing(
    args: &ScalarFunctionArgs,
    volatility: Volatility,
    is_shared: &dyn Fn(usize) -> bool,
    run: impl Fn(Call<'_>) -> Result<ArrayRef>,
) -> Result<ColumnarValue> {
    let scalars = args.args.iter().all(|a| matches!(a, ColumnarValue::Scalar(_)));
    let constant = scalars && !args.args.is_empty() && volatility != Volatility::Volatile;
    let rows = if constant { 1 } else { args.number_rows };
    let (time_context, room) = (time_context_of(&args.config_options), CallMemory::of(&args.config_options));
    let (fields, returns) = (&args.arg_fields, &args.return_field);
    let random = args.config_options.extensions.get::<SessionRandom>();
    // Arrays and rows are made one by one.
    let own = if has_views_within(returns.data_type()) { with_few_buffers } else { with_own_items };
    let part = |from: usize, rows: usize| -> Result<ArrayRef> {
        let argument = |i: usize| match &args.args[i] {
            ColumnarValue::Array(array) => Ok(own(&array.slice(from, rows))?),
            constant => repeated(constant, if is_shared(i) { 1 } else { rows }),
        };
        let arrays = (0..args.args.len()).map(argument).collect::<Result<Vec<_>>>()?;
        Ok(own(&until_cancelled(|| {
            run(Call { arrays, fields, returns, rows, zone: time_context.zone(), time_context: &time_context, room: &room, random })
        })?)?)
    };
    let at_once = rows_at_once(&args.args, is_shared);
    if constant {
        let value = part(0, 1)?;
        if !value.data_type().is_nested() {
            room.fits(CONSTANT_COPIES * bytes_of(&value)).map_err(sql_error)?;
        }
        return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&value, 0)?));
    }
    if rows <= at_once {
        return part(0, rows).map(ColumnarValue::Array);
    }
    let parts = (0..rows).step_by(at_once).map(|from| part(from, at_once.min(rows - from))).collect::<Result<Vec<_>>>()?;
    Ok(ColumnarValue::Array(concatenated(&parts)?))
}

/// Runs a scalar function's body, which fails with 57014 at its next [checkpoint](quire_kit::cancel::checkpoint) once the statement is
/// cancelled.
pub(crate) fn until_cancelled(kernel: impl FnOnce() -> Result<ArrayRef>) -> Result<ArrayRef> {
    quire_kit::cancel::interruptible(kernel).unwrap_or_else(|_| Err(sql_error(SqlError::cancelled())))
}

fn rows_at_once(args: &[ColumnarValue], is_shared: &dyn Fn(usize) -> bool) -> usize {
    let lists = (0..args.len()).filter(|i| !is_shared(*i)).map(|i| match &args[i] {
        ColumnarValue::Scalar(list @ (ScalarValue::List(_) | ScalarValue::LargeList(_) | ScalarValue::FixedSizeList(_))) => list.size(),
        _ => 0,
    });
    (LISTS_BYTES_MAX / lists.sum::<usize>().max(1)).max(1)
}

/// Returns the error 42883 (function does not exist) for these argument types, under PostgreSQL's type names.
pub(crate) fn no_function(name: &str, given: &[DataType]) -> DataFusionError {
    missing(name, given.iter().map(shown_type).collect())
}

/// Returns the error 42883 (function does not exist) for these argument fields, whose metadata gives the exact SQL types.
pub(crate) fn no_function_of(name: &str, given: &[FieldRef]) -> DataFusionError {
    let shown = |field: &FieldRef| match field.data_type() {
        DataType::Utf8 => "unknown".to_string(),
        ty => SqlType::of_field(field).map_or_else(|| shown_type(ty), SqlType::unbounded_name),
    };
    missing(name, given.iter().map(shown).collect())
}

fn missing(name: &str, types: Vec<String>) -> DataFusionError {
    sql_error(
        SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function {name}({}) does not exist", types.join(", ")))
            .with_hint("No function matches the given name and argument types. You might need to add explicit type casts."),
    )
}

/// Returns PostgreSQL's name for an Arrow type, for error messages.
pub fn shown_type(ty: &DataType) -> String {
    match ty {
        DataType::Null => "unknown".into(),
        DataType::Decimal128(_, _) | DataType::Decimal256(_, _) => "numeric".into(),
        DataType::List(item) => format!("{}[]", shown_type(item.data_type())),
        other => SqlType::of_arrow(other).map_or_else(|| other.to_string(), SqlType::name),
    }
}

/// Wraps an SQL error as a DataFusion error. The code that runs the plan recovers it, with its SQLSTATE, by `downcast`.
pub fn sql_error(error: impl Into<SqlError>) -> DataFusionError {
    DataFusionError::External(Box::new(error.into()))
}

/// Returns a nullable result field of this Arrow type, without metadata.
pub(crate) fn plain(ty: DataType) -> Result<Field> {
    Ok(Field::new("", ty, true))
}

pub(crate) fn is_text(ty: &DataType) -> bool {
    matches!(ty, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Null)
}

pub(crate) fn is_int(ty: &DataType) -> bool {
    ty.is_integer()
}

pub(crate) fn is_decimal(ty: &DataType) -> bool {
    matches!(ty, DataType::Decimal32(_, _) | DataType::Decimal64(_, _) | DataType::Decimal128(_, _) | DataType::Decimal256(_, _))
}

pub(crate) fn is_float(ty: &DataType) -> bool {
    matches!(ty, DataType::Float16 | DataType::Float32 | DataType::Float64)
}
