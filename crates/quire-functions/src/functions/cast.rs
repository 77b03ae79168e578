//! `quire_cast(value, 'type')`: a cast by Postgres' rules, which the planner's own casts do not know.
//!
//! Where Arrow's cast does the same, the function gives way to it while a plan is simplified, so that the optimizer sees
//! through it; a cast of a constant is evaluated while planning.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::expr::FieldMetadata;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    Cast, ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quire_types::{SqlType, TypeId, is_range};

use super::call_name::call_name;
use super::clock::home_of;
use super::native::{is_float, is_int, sql_error};
use crate::values::Home;
use crate::values::exact::Sign;
use crate::{SqlError, values};

/// The function's name in rewritten statements.
pub const CAST: &str = "quire_cast";

/// The function that casts are planned as.
pub fn udf() -> ScalarUDF {
    ScalarUDF::from(PgCast { signature: Signature::any(2, Volatility::Stable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct PgCast {
    signature: Signature,
}

fn target_of(name: Option<&ScalarValue>) -> Result<SqlType> {
    let name = name.and_then(|n| n.try_as_str().flatten());
    let name = name.ok_or_else(|| DataFusionError::Internal("a cast's type is a constant".into()))?;
    SqlType::parse_name(name).ok_or_else(|| DataFusionError::Internal(format!("no type is called {name}")))
}

/// A bare `numeric` keeps the digits that its argument has, in 128 bits where it is known that they fit.
fn resolved(target: SqlType, from: &Field, value: Option<&ScalarValue>) -> SqlType {
    if target != SqlType::NUMERIC {
        return target;
    }
    let scale = match from.data_type() {
        DataType::Decimal128(_, scale) => *scale,
        ty if is_int(ty) => 0,
        // Only a literal as it was written is known from the start. What text is computed is not, and the type stays when that becomes a constant.
        DataType::Utf8 => match value.and_then(|v| v.try_as_str().flatten()).and_then(written_scale) {
            Some(scale) => scale,
            None => return target,
        },
        _ => return target,
    };
    SqlType::Numeric { precision: 38, scale }
}

/// Only what Arrow's type does not say is noted, so that fields of one type are alike wherever they come from.
fn field_of(target: SqlType, name: &str, nullable: bool) -> Field {
    if is_noted(target) { target.field(name, nullable) } else { Field::new(name, target.arrow(), nullable) }
}

/// Whether the Arrow type of a value does not tell its type.
pub(super) fn is_noted(ty: SqlType) -> bool {
    match ty {
        SqlType::Numeric { precision, .. } => precision < 38,
        SqlType::Exact(digits) => digits.is_some(),
        SqlType::Array(item) => is_noted(item.ty()),
        SqlType::Oid | SqlType::Reg(_) => true,
        ty => ty.is_noted_text(),
    }
}

/// Digits after the point of a number in text; `None` if 128 bits have no room for it, or if it is no finite number.
pub fn written_scale(text: &str) -> Option<i8> {
    let text = values::trimmed(text);
    if text.len() > LITERAL_BYTES_MAX {
        return None;
    }
    let number = values::exact::parse(text.as_bytes(), None).ok()?;
    let is_finite = !matches!(number.sign, Sign::NaN | Sign::Infinity | Sign::NegativeInfinity);
    let fits = number.scale <= SCALE_MAX && number.whole().max(0) + number.scale as i64 <= 38;
    (is_finite && fits).then_some(number.scale as i8)
}

/// A longer text is no number of 38 digits, but for zeros that nobody writes.
const LITERAL_BYTES_MAX: usize = 64;
/// Digits after the point of a literal in 128 bits: they leave room before it for what is calculated with it.
const SCALE_MAX: usize = 30;

/// True when Arrow's cast and Postgres' are the same.
fn is_plain(from: &DataType, to: SqlType) -> bool {
    match to {
        SqlType::Int4 => matches!(from, DataType::Int16),
        SqlType::Int8 => matches!(from, DataType::Int16 | DataType::Int32),
        SqlType::Float8 => is_int(from) || is_float(from),
        // Of a cast that rounds, the planner compares what was there before.
        SqlType::Numeric { scale, .. } => is_int(from) || matches!(from, DataType::Decimal128(_, given) if *given <= scale),
        _ => false,
    }
}

/// Casts a constant now. An error is the user's: it is what the statement says.
pub fn cast_scalar(value: &ScalarValue, ty: SqlType, home: &Home<'_>) -> Result<ScalarValue> {
    cast_noted(value, &Field::new("", value.data_type(), true), ty, home)
}

fn cast_noted(value: &ScalarValue, field: &Field, ty: SqlType, home: &Home<'_>) -> Result<ScalarValue> {
    let array = value.to_array()?;
    let out = values::cast_to(&array, field, ty, home).map_err(|e| sql_error(SqlError::from(e)))?;
    ScalarValue::try_from_array(&out, 0)
}

impl ScalarUDFImpl for PgCast {
    fn name(&self) -> &str {
        CAST
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(CAST, args)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal("a cast is planned by its fields".into()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let from = &args.arg_fields[0];
        let target = resolved(target_of(args.scalar_arguments[1])?, from, args.scalar_arguments[0]);
        if is_record(from, target) {
            return Ok(Arc::new(from.as_ref().clone().with_name(self.name())));
        }
        let possible = match SqlType::of_rows(from).or_else(|| SqlType::of_field(from)) {
            _ if *from.data_type() == DataType::Null => true,
            Some(ty) => values::can_cast(ty, target),
            // Structs and the like can be shown, and nothing else.
            None => matches!(target, SqlType::Text | SqlType::Varchar(_)),
        };
        if !possible {
            let given = SqlType::of_rows(from).or_else(|| SqlType::of_field(from));
            let given = given.map_or_else(|| super::native::shown_type(from.data_type()), SqlType::name);
            return Err(sql_error(SqlError::new("42846", format!("cannot cast type {given} to {}", target.name()))));
        }
        Ok(Arc::new(field_of(target, self.name(), from.is_nullable())))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let (Some(Expr::Literal(name, _)), Ok(from)) = (args.get(1), info.get_data_type(&args[0])) else {
            return Ok(ExprSimplifyResult::Original(args));
        };
        let target = resolved(target_of(Some(name))?, &Field::new("", from.clone(), true), None);
        // The planner fails at once at a cast of its own that a constant does not survive.
        let fails = || matches!(&args[0], Expr::Literal(value, _) if value.cast_to(&target.arrow()).is_err());
        if is_plain(&from, target) && !fails() {
            let value = args.into_iter().next().ok_or_else(|| DataFusionError::Internal("a cast has an argument".into()))?;
            return Ok(ExprSimplifyResult::Simplified(Expr::Cast(Cast::new(Box::new(value), target.arrow()))));
        }
        // The session's time decides some casts; of constants it is known now.
        if let Expr::Literal(value, noted) = &args[0]
            && target.element().is_none()
        {
            let field = Field::new("", from, true).with_metadata(noted.as_ref().map(FieldMetadata::to_hashmap).unwrap_or_default());
            let target = resolved(target_of(Some(name))?, &field, Some(value));
            if target.is_noted_text() || matches!(target, SqlType::Exact(Some(_)) | SqlType::Oid | SqlType::Reg(_)) {
                return Ok(ExprSimplifyResult::Original(args));
            }
            // What is no such value is an error where it is asked for, which may be nowhere.
            return Ok(match cast_noted(value, &field, target, &home_of(info.config_options())) {
                Ok(value) => ExprSimplifyResult::Simplified(Expr::Literal(value, None)),
                Err(_) => ExprSimplifyResult::Original(args),
            });
        }
        Ok(ExprSimplifyResult::Original(args))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ColumnarValue::Scalar(name) = &args.args[1] else {
            return Err(DataFusionError::Internal("a cast's type is a constant".into()));
        };
        let home = home_of(&args.config_options);
        let mut target = target_of(Some(name))?;
        if let DataType::Decimal128(precision, scale) = args.return_field.data_type() {
            target = SqlType::Numeric { precision: *precision, scale: *scale };
        }
        let convert = |array: &ArrayRef| convert(array, &args.arg_fields[0], target, &home);
        match &args.args[0] {
            ColumnarValue::Array(array) => Ok(ColumnarValue::Array(convert(array)?)),
            ColumnarValue::Scalar(value) => Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&convert(&value.to_array()?)?, 0)?)),
        }
    }
}

/// Whether a row is cast to `record`, which it is already.
fn is_record(from: &Field, target: SqlType) -> bool {
    target == SqlType::Composite(TypeId::RECORD) && matches!(from.data_type(), DataType::Struct(_))
}

fn convert(array: &ArrayRef, from: &Field, target: SqlType, home: &Home<'_>) -> Result<ArrayRef> {
    match array.data_type() {
        DataType::Null => Ok(arrow::array::new_null_array(&target.arrow(), array.len())),
        ty if ty.is_nested() && !is_range(ty) && target.element().is_none() && !matches!(target, SqlType::Composite(_)) => {
            shown(array, from, home)
        }
        _ => values::cast_to(array, from, target, home).map_err(|e| sql_error(SqlError::from(e))),
    }
}

/// Arrays and rows as text.
pub(super) fn shown(array: &ArrayRef, from: &Field, home: &Home<'_>) -> Result<ArrayRef> {
    values::nested_text(array, from, home).map_err(|e| sql_error(SqlError::from(e)))
}

/// Arrays of a type of items, from text.
pub(super) fn arrays_from_text(array: &ArrayRef, item: SqlType, home: &Home<'_>) -> Result<ArrayRef> {
    let field = Field::new("", array.data_type().clone(), true);
    values::cast_to(array, &field, item.array(), home).map_err(|e| sql_error(SqlError::from(e)))
}
