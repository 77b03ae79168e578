//! The types that a user's function declares, where its body stands in the place of a call; and whether arguments are of these.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quire_functions::functions::{home_of, sql_error};
use quire_types::{ColumnDef, ColumnId, FunctionType, SqlType};

use crate::names::functions::distance;
use crate::names::user_function::{Taken, UserFunction, as_finally, as_later, given};
use crate::{SqlError, values};

/// Gives an argument, or a function's value, the type that the function declares: `(value, type, function)`,
/// without a function where any assignment will do.
pub(crate) const ARGUMENT: &str = "quire_argument";

/// See [`ARGUMENT`].
pub(crate) fn typed_argument() -> ScalarUDF {
    ScalarUDF::from(TypedArgument { signature: Signature::any(3, Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct TypedArgument {
    signature: Signature,
}

fn constant(value: Option<&ScalarValue>) -> Result<String> {
    let text = value.and_then(|value| value.try_as_str().flatten());
    text.map(str::to_string).ok_or_else(|| DataFusionError::Internal("an argument's type is a constant".into()))
}

fn declared(name: &str) -> Result<SqlType> {
    SqlType::parse_name(name).ok_or_else(|| DataFusionError::Internal(format!("{name} is no type")))
}

/// The declared type, if the value fits as it is `taken`.
fn argument_type(args: &ReturnFieldArgs, taken: Taken) -> Result<SqlType> {
    let constant = |at: usize| constant(args.scalar_arguments.get(at).copied().flatten());
    let (ty, function) = (declared(&constant(1)?)?, constant(2)?);
    let mut given = given(&args.arg_fields[..1], args.scalar_arguments);
    // What fits into an integer is one.
    if matches!(args.scalar_arguments.first(), Some(Some(ScalarValue::Int64(Some(value)))) if i32::try_from(*value).is_ok())
        && given[0].ty == Some(SqlType::Int8)
    {
        given[0].ty = Some(SqlType::Int4);
    }
    if !function.is_empty() && distance(taken(given[0], ty), FunctionType::Value(ty, None)).is_none() {
        let shown = given[0].ty.map_or_else(|| "unknown".to_string(), SqlType::unbounded_name);
        let hint = "No function matches the given name and argument types. You might need to add explicit type casts.";
        return Err(sql_error(SqlError::new("42883", format!("function {function}({shown}) does not exist")).with_hint(hint)));
    }
    Ok(ty)
}

impl ScalarUDFImpl for TypedArgument {
    fn name(&self) -> &str {
        ARGUMENT
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal("an argument is planned by its field".into()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(argument_type(&args, as_later)?.computed_field(ARGUMENT)))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        if let [value, Expr::Literal(name, _), _] = args.as_slice()
            && matches!(value, Expr::Column(_))
        {
            let (_, field) = value.to_field(info.schema())?;
            if SqlType::of_field(&field) == Some(declared(&constant(Some(name))?)?) && field.is_nullable() {
                return Ok(ExprSimplifyResult::Simplified(value.clone()));
            }
        }
        Ok(ExprSimplifyResult::Original(args))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (value, rows) = match &args.args[0] {
            ColumnarValue::Scalar(value) => (value.to_array()?, None),
            ColumnarValue::Array(array) => (array.clone(), Some(())),
        };
        let ty = SqlType::of_field(&args.return_field).unwrap_or(SqlType::Text);
        let column = ColumnDef::new(ColumnId(0), "argument", ty);
        let home = home_of(&args.config_options);
        let typed = values::coerce(value, &args.arg_fields[0], &column, "", &home).map_err(|error| sql_error(SqlError::from(error)))?;
        match rows {
            Some(()) => Ok(ColumnarValue::Array(typed)),
            None => Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&typed, 0)?)),
        }
    }
}

/// Whether a function is a user's, or stands for an argument of one.
pub(crate) fn is_of_user(function: &ScalarUDF) -> bool {
    function.name() == ARGUMENT || function.inner().downcast_ref::<UserFunction>().is_some()
}

/// 42883 unless such a function takes the arguments of a finished plan.
pub(crate) fn check_arguments(function: &ScalarUDF, args: ReturnFieldArgs) -> Result<()> {
    match function.inner().downcast_ref::<UserFunction>() {
        Some(function) => function.check(&args),
        None => argument_type(&args, as_finally).map(drop),
    }
}
