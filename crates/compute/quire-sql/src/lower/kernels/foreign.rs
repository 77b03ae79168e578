//! DataFusion's functions that PostgreSQL does not have. Their own signatures decide what they take and return.
//!
//! A map or a list of lists has no SQL type. It is a text, except as the direct argument of another such function.

use std::sync::Arc;

use arrow::array::{Array, StringViewArray};
use arrow::datatypes::{DataType, FieldRef};
use arrow::util::display::array_value_to_string;
use datafusion::common::ScalarValue;
use datafusion::execution::SessionState;
use datafusion::logical_expr::type_coercion::functions::{UDFCoercionExt, fields_with_udf};
use datafusion::logical_expr::{self as df, ColumnarValue, ReturnFieldArgs};
use quire_binder::builtins::{self, FunctionKind};
use quire_binder::tree::{Constant, Expr, ExprKind, Function, Volatility};
use quire_binder::{ForeignSignature, Result, SqlError, Type};
use quire_functions::functions::{SessionTypes, scalar_function, sql_error};
use quire_operators::errors::datafusion_error;
use quire_types::{Catalog, SqlType};
use quire_values::{TimeContext, nested_text};

use super::registry::argument_field;
use crate::lower::{Lowering, Value};

/// The type that replaces arbitrary-precision numerics in calls of DataFusion's functions, which lack them. A quotient has at least this
/// scale.
const DECIMAL: SqlType = SqlType::Numeric { precision: 38, scale: 16 };

/// Resolves a call of a DataFusion function for [`quire_binder::Environment::foreign_function`]. Only a stored definition asks for a name
/// that PostgreSQL has. Internal kernels trust their arguments, so they cannot be called this way.
pub(crate) fn foreign_signature(state: &SessionState, name: &str, args: &[Expr]) -> Option<ForeignSignature> {
    // A second argument of `nextval` is lowering's mark for an identity column, which skips the check of privileges.
    let is_internal = name.starts_with("quire_") || name == "nextval" && args.len() > 1;
    if is_internal || scalar_function(name).is_some() && builtins::functions_named(name).is_empty() {
        return None;
    }
    let catalog = state.config_options().extensions.get::<SessionTypes>().map(SessionTypes::catalog).unwrap_or_default();
    let (kind, result, volatility) = resolve(state, &catalog, name, args)?;
    let result = sql_type(&result).or((kind == FunctionKind::Scalar).then_some(SqlType::Text))?;
    Some(ForeignSignature { kind, result: Type::of(result).plain(), volatility })
}

fn sql_type(field: &FieldRef) -> Option<SqlType> {
    SqlType::of_rows(field).or_else(|| SqlType::of_field(field))
}

fn resolve(state: &SessionState, catalog: &Catalog, name: &str, args: &[Expr]) -> Option<(FunctionKind, FieldRef, Volatility)> {
    if name == "make_map" {
        return resolve(state, catalog, "map", &keys_and_values(args, catalog)?);
    }
    let is_scalar = state.scalar_functions().contains_key(name);
    let field = |arg: &Expr| {
        let own = call_of_text(arg).filter(|_| is_scalar).and_then(|(name, args)| resolve(state, catalog, name, args));
        own.map(|(_, field, _)| field).filter(|field| sql_type(field).is_none()).or_else(|| field_of(arg.ty, catalog))
    };
    let mut fields = args.iter().map(field).collect::<Option<Vec<_>>>()?;
    let (kind, result, volatility) = if let Some(function) = state.scalar_functions().get(name) {
        let constants: Vec<_> = args.iter().map(constant).collect();
        let (fields, constants) =
            (fields_with_udf(&fields, function.as_ref()).ok()?, constants.iter().map(Option::as_ref).collect::<Vec<_>>());
        let result = function.return_field_from_args(ReturnFieldArgs { arg_fields: &fields, scalar_arguments: &constants });
        (FunctionKind::Scalar, result.ok()?, function.signature().volatility)
    } else {
        let function = state.aggregate_functions().get(name)?;
        // The key of WITHIN GROUP comes last in `args`, and first for DataFusion, which also takes it as a plain argument.
        let is_ordered = function.supports_within_group_clause() && args.last()?.as_constant().is_none();
        fields.rotate_right(usize::from(is_ordered));
        let kind = if is_ordered { FunctionKind::OrderedSet } else { FunctionKind::Aggregate };
        (kind, function.return_field(&fields_with_udf(&fields, function.as_ref()).ok()?).ok()?, df::Volatility::Immutable)
    };
    let volatility = match volatility {
        df::Volatility::Immutable => Volatility::Immutable,
        df::Volatility::Stable => Volatility::Stable,
        df::Volatility::Volatile => Volatility::Volatile,
    };
    Some((kind, result, volatility))
}

/// Returns the name and arguments of a DataFusion function call that is bound as `text`, whose real result may have no SQL type.
fn call_of_text(expr: &Expr) -> Option<(&str, &[Expr])> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    (expr.ty == Type::TEXT && matches!(call.function, Function::Foreign(..))).then(|| (call.function.name(), call.args.as_slice()))
}

/// Converts the alternating keys and values of `make_map` to the two arrays that `map` takes.
fn keys_and_values(args: &[Expr], catalog: &Catalog) -> Option<[Expr; 2]> {
    let array = |first: usize| {
        let (ty, items) = (args.get(first)?.ty, args.iter().skip(first).step_by(2).cloned().collect::<Vec<_>>());
        let array_type = ty.plain().array(catalog)?;
        items.iter().all(|item| item.ty.is(ty)).then(|| Expr::new(ExprKind::Array(items), array_type))
    };
    Some([array(0)?, array(1)?])
}

/// Converts a value that has no SQL type, such as a map, to text.
fn as_text(value: Value) -> Value {
    let (field, arguments) = (value.field.clone(), vec![value.data_type().clone()]);
    let print = move |args: &[ColumnarValue]| -> datafusion::common::Result<ColumnarValue> {
        let values = ColumnarValue::values_to_arrays(args)?.remove(0);
        if matches!(values.data_type(), DataType::List(_)) {
            return nested_text(&values, &field, &TimeContext::unknown()).map(ColumnarValue::Array).map_err(sql_error);
        }
        let texts = (0..values.len()).map(|row| values.is_valid(row).then(|| array_value_to_string(&values, row)).transpose());
        Ok(ColumnarValue::Array(Arc::new(texts.collect::<std::result::Result<StringViewArray, _>>()?)))
    };
    let function = df::create_udf("quire_as_text", arguments, DataType::Utf8View, df::Volatility::Immutable, Arc::new(print));
    Value::plain(function.call(vec![value.expr]), Type::TEXT, DataType::Utf8View)
}

/// Lowers TRY_CAST. It follows Arrow's rules, which check only the types that Arrow has.
pub(super) fn try_cast(this: &mut Lowering<'_>, _: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    let mut args = this.foreign_arguments(args)?;
    let target = args[1].data_type().clone();
    if !target.is_primitive() && !matches!(ty.plain(), Type::BOOL | Type::TEXT | Type::VARCHAR | Type::BYTEA) {
        return Err(SqlError::unsupported(format!("TRY_CAST to {}", ty.name(&this.catalog))));
    }
    this.produced_value(df::try_cast(args.remove(0).expr, target.clone()), &target, ty)
}

/// Returns the fixed-precision type that replaces an arbitrary-precision numeric, or an array of them; `None` for other types.
fn as_decimal(held: SqlType) -> Option<SqlType> {
    if let Some(element) = held.element() {
        as_decimal(element).map(SqlType::array)
    } else {
        matches!(held, SqlType::Exact(_)).then_some(DECIMAL)
    }
}

fn field_of(ty: Type, catalog: &Catalog) -> Option<FieldRef> {
    let held = ty.sql_type(catalog)?;
    Some(Arc::new(as_decimal(held).unwrap_or(held).computed_field("")))
}

fn constant(arg: &Expr) -> Option<ScalarValue> {
    match (arg.as_constant()?, arg.ty) {
        (Constant::Text(text), Type::TEXT | Type::UNKNOWN) => Some(ScalarValue::Utf8View(Some(text.to_string()))),
        (Constant::Integer(number), _) => Some(ScalarValue::Int64(Some(*number))),
        _ => None,
    }
}

/// Casts arguments to the Arrow types that DataFusion's coercion finds for one of its functions.
pub(super) fn coerced(function: &impl UDFCoercionExt, args: Vec<Value>) -> Result<Vec<Value>> {
    let fields = fields_with_udf(&args.iter().map(argument_field).collect::<Vec<_>>(), function).map_err(datafusion_error)?;
    let cast = |(arg, field): (Value, FieldRef)| -> Result<Value> {
        let expr = match arg.expr {
            expr if arg.field.data_type() == field.data_type() => expr,
            df::Expr::Literal(value, _) => df::Expr::Literal(value.cast_to(field.data_type()).map_err(datafusion_error)?, None),
            expr => df::cast(expr, field.data_type().clone()),
        };
        Ok(Value::new(expr, arg.ty, field))
    };
    args.into_iter().zip(fields).map(cast).collect()
}

impl Lowering<'_> {
    pub(super) fn foreign_call(&mut self, name: &str, args: &[Expr], ty: Type) -> Result<Value> {
        let value = self.foreign_value(name, args, ty)?;
        Ok(if sql_type(&value.field).is_some() { value } else { as_text(value) })
    }

    /// Lowers a call of a DataFusion function. The result keeps DataFusion's type if it has no SQL type.
    fn foreign_value(&mut self, name: &str, args: &[Expr], ty: Type) -> Result<Value> {
        if name == "make_map"
            && let Some(arrays) = keys_and_values(args, &self.catalog)
        {
            return self.foreign_value("map", &arrays, ty);
        }
        let mut values: Vec<Value> = vec![];
        for arg in args {
            let lowered = match (call_of_text(arg), arg.as_constant()) {
                (Some((name, args)), _) => vec![self.foreign_value(name, args, arg.ty)?],
                // These functions take no string view as their second argument.
                (_, Some(Constant::Text(key)))
                    if matches!(name, "arrow_metadata" | "arrow_cast" | "arrow_try_cast") && !values.is_empty() =>
                {
                    vec![Value::scalar(ScalarValue::Utf8(Some(key.to_string())), Type::TEXT)]
                }
                _ => self.expr(arg).and_then(|value| self.foreign_arguments(vec![value]))?,
            };
            values.extend(lowered);
        }
        let values = coerced(self.function_named(name)?.as_ref(), values)?;
        if ty != Type::TEXT {
            return self.kernel(name, values, ty);
        }
        let value = self.unconverted(name, values.clone(), ty)?;
        if sql_type(&value.field).is_some() { self.kernel(name, values, ty) } else { Ok(value) }
    }

    pub(super) fn foreign_arguments(&self, args: Vec<Value>) -> Result<Vec<Value>> {
        args.into_iter()
            .map(|arg| if let Some(held) = as_decimal(arg.sql_type()) { self.convert(arg, Type::of(held)) } else { Ok(arg) })
            .collect()
    }
}
