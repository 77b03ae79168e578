//! Calls the functions in a session's registry, and gives each result a SQL type.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::logical_expr::{Expr, ReturnFieldArgs, ScalarUDF, cast};
use quire_binder::tree::CastContext;
use quire_binder::{Result, SqlError, Type};
use quire_functions::functions::TypedCall;
use quire_operators::errors::datafusion_error;
use quire_types::{FIELD_CATALOG_TYPE, SqlType};

use crate::lower::{Lowering, Value};

impl Lowering<'_> {
    /// Calls the scalar function with this name. The arguments must already have the types that the function takes. A numeric or a row
    /// keeps the representation that the function returns.
    pub(crate) fn kernel(&self, name: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
        let function = self.function_named(name)?;
        let (args, fields, produced) = prepared(&function, args)?;
        match self.holding(ty, produced.data_type())? {
            Some(field) => Ok(Value::new(pinned_call(function, args, fields, field.clone()), ty, field)),
            None => self.produced_value(pinned_call(function, args, fields, produced.clone()), produced.data_type(), ty),
        }
    }

    /// Builds a call of the scalar function `name`, whose result keeps the field that the function declares.
    pub(super) fn unconverted(&self, name: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
        let function = self.function_named(name)?;
        let (args, fields, produced) = prepared(&function, args)?;
        Ok(Value::new(pinned_call(function, args, fields, produced.clone()), ty, produced))
    }

    pub(super) fn function_named(&self, name: &str) -> Result<Arc<ScalarUDF>> {
        self.state.scalar_functions().get(name).cloned().ok_or_else(|| unregistered(name))
    }

    /// Converts a function's result, of the Arrow type `produced`, to a representation of the SQL type `ty`.
    pub(super) fn produced_value(&self, expr: Expr, produced: &DataType, ty: Type) -> Result<Value> {
        if let Some(field) = self.holding(ty, produced)? {
            return Ok(Value::new(expr, ty, field));
        }
        let wanted = self.field_of(ty)?;
        let is_same_kind = |nearest: &SqlType| nearest.arrow() == *wanted.data_type() || produced.is_integer() && ty.is_integer();
        let Some(nearest) = SqlType::of_arrow(produced).filter(|nearest| !is_same_kind(nearest)) else {
            return Ok(Value::new(cast(expr, wanted.data_type().clone()), ty, wanted));
        };
        let expr = if nearest.arrow() == *produced { expr } else { cast(expr, nearest.arrow()) };
        self.cast(self.value(expr, Type::of(nearest))?, ty, CastContext::Explicit)
    }

    /// Returns the field of the SQL type `ty` with this Arrow type, if that is one of the type's representations.
    fn holding(&self, ty: Type, data_type: &DataType) -> Result<Option<FieldRef>> {
        let field = self.field_of(ty)?;
        if field.data_type() == data_type {
            return Ok(Some(field));
        }
        let holds = match element_type(data_type) {
            DataType::Decimal128(..) | DataType::LargeBinary => self.innermost(ty).is(Type::NUMERIC),
            DataType::Struct(_) => self.innermost(ty).is_row(&self.catalog),
            _ => false,
        };
        Ok(holds.then(|| Arc::new(Arc::unwrap_or_clone(field).with_data_type(data_type.clone()))))
    }

    /// Pads a `char(n)` value, or an array of them, with its trailing blanks: a function's result has no declared length to restore them
    /// from.
    pub(super) fn with_blanks(&self, value: Value) -> Result<Value> {
        match value.sql_type() {
            SqlType::Char(_) => self.convert(value, Type::BPCHAR),
            held if matches!(held.element(), Some(SqlType::Char(_))) => self.convert(value, Type::BPCHAR_ARRAY),
            _ => Ok(value),
        }
    }
}

pub(super) fn unregistered(name: &str) -> SqlError {
    SqlError::internal(format!("the kernel {name} is not registered"))
}

/// Returns the element type of an Arrow list type, or any other type unchanged.
pub(super) fn element_type(data_type: &DataType) -> &DataType {
    if let DataType::List(element) = data_type { element.data_type() } else { data_type }
}

/// Returns an argument's field, marked if its type is `int2vector` or `oidvector`, so that array functions count its subscripts from 0.
pub(super) fn argument_field(arg: &Value) -> FieldRef {
    let name = match arg.ty {
        Type::INT2VECTOR => "int2vector",
        Type::OIDVECTOR => "oidvector",
        _ => return arg.field.clone(),
    };
    let mut field = arg.field.as_ref().clone();
    field.metadata_mut().insert(FIELD_CATALOG_TYPE.into(), name.into());
    Arc::new(field)
}

/// Returns a call's argument expressions, their fields, and the field that the function declares for its result.
fn prepared(function: &ScalarUDF, args: Vec<Value>) -> Result<(Vec<Expr>, Vec<FieldRef>, FieldRef)> {
    let fields: Vec<FieldRef> = args.iter().map(argument_field).collect();
    let args: Vec<Expr> = args.into_iter().map(|arg| arg.expr).collect();
    let constants: Vec<_> = args.iter().map(Expr::as_literal).collect();
    let produced = function.return_field_from_args(ReturnFieldArgs { arg_fields: &fields, scalar_arguments: &constants });
    Ok((args, fields, Arc::new(Arc::unwrap_or_clone(produced.map_err(datafusion_error)?).with_nullable(true))))
}

/// Builds a call whose argument and result fields are fixed. An asynchronous function stays unwrapped, because DataFusion would not
/// recognize it within a [`TypedCall`].
fn pinned_call(function: Arc<ScalarUDF>, args: Vec<Expr>, fields: Vec<FieldRef>, result: FieldRef) -> Expr {
    if function.as_async().is_some() { function.call(args) } else { TypedCall::udf(function, fields, result).call(args) }
}
