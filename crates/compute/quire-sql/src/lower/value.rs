//! A lowered expression with its SQL type and its Arrow field.
//!
//! Most types have one representation, which [`Lowering::field_of`] gives. A `numeric` may also be a Decimal128, and a composite value a
//! struct; so may the elements of their arrays. A `record` is a struct. A `char(n)` has no trailing blanks; a `bpchar` without a length
//! keeps them.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, cast};
use quire_binder::{Result, SqlError, Type};
use quire_functions::functions::{TypedCall, registered};
use quire_operators::errors::datafusion_error;
use quire_optimizer::USER_FUNCTION;
use quire_types::{FIELD_CATALOG_TYPE, FIELD_COLUMN_ID, SqlType};
use quire_walk::Walk;

use crate::lower::Lowering;

/// A lowered expression with its SQL type and Arrow field. DataFusion drops metadata, so lowering never asks it for a type.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) expr: Expr,
    pub(crate) ty: Type,
    /// The value's exact Arrow type, with the SQL type's metadata. The field's name and nullability are meaningless.
    pub(crate) field: FieldRef,
}

impl Value {
    pub(crate) fn new(expr: Expr, ty: Type, field: FieldRef) -> Value {
        Value { expr, ty, field }
    }

    /// Creates a value whose Arrow type implies its SQL type, so that its field needs no metadata.
    pub(crate) fn plain(expr: Expr, ty: Type, data_type: DataType) -> Value {
        Value { expr, ty, field: plain_field(data_type) }
    }

    pub(crate) fn boolean(expr: Expr) -> Value {
        Value::plain(expr, Type::BOOL, DataType::Boolean)
    }

    /// Creates a literal whose Arrow type implies its SQL type.
    pub(crate) fn scalar(value: ScalarValue, ty: Type) -> Value {
        let data_type = value.data_type();
        Value::plain(Expr::Literal(value, None), ty, data_type)
    }

    pub(crate) fn text(text: impl Into<String>) -> Value {
        Value::scalar(ScalarValue::Utf8View(Some(text.into())), Type::TEXT)
    }

    pub(crate) fn int4(number: i32) -> Value {
        Value::scalar(number.into(), Type::INT4)
    }

    pub(crate) fn null(ty: Type, field: FieldRef) -> Result<Value> {
        let null = ScalarValue::try_from(field.data_type()).map_err(datafusion_error)?;
        Ok(Value { expr: Expr::Literal(null, None), ty, field })
    }

    /// Returns a value with another expression, but the same type and representation.
    pub(crate) fn with_expr(&self, expr: Expr) -> Value {
        Value { expr, ty: self.ty, field: self.field.clone() }
    }

    pub(crate) fn data_type(&self) -> &DataType {
        self.field.data_type()
    }

    /// Returns the SQL type that the value's Arrow field stands for.
    pub(crate) fn sql_type(&self) -> SqlType {
        sql_type_of(&self.field)
    }

    pub(crate) fn as_literal(&self) -> Option<&ScalarValue> {
        self.expr.as_literal()
    }

    /// Whether the value is the constant NULL.
    pub(crate) fn is_null(&self) -> bool {
        self.as_literal().is_some_and(ScalarValue::is_null)
    }

    /// Whether the value is a constant empty array of `record`. Like NULL, it says nothing about the fields of the records.
    pub(crate) fn has_no_records(&self) -> bool {
        let is_empty = matches!(self.as_literal(), Some(ScalarValue::List(list)) if list.value_length(0) == 0);
        self.ty.is(Type::RECORD_ARRAY) && is_empty && !self.is_null()
    }

    /// Whether the value is a table's column, unchanged.
    pub(crate) fn is_stored(&self) -> bool {
        matches!(self.expr, Expr::Column(_)) && self.field.metadata().contains_key(FIELD_COLUMN_ID)
    }
}

pub(super) fn sql_type_of(field: &Field) -> SqlType {
    SqlType::of_rows(field).or_else(|| SqlType::of_field(field)).unwrap_or(SqlType::Text)
}

/// Whether evaluating an expression again yields the same result, and runs no subquery or user-defined function.
pub(super) fn is_repeatable(expr: &Expr) -> bool {
    let is_costly = |part: &Expr| match part {
        Expr::ScalarFunction(call) => part.is_volatile_node() || call.name().starts_with(USER_FUNCTION),
        _ => matches!(part, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_)),
    };
    expr.exists(|part| Ok(is_costly(part))).is_ok_and(|found| !found)
}

/// Whether an expression is constant, so that the optimizer replaces it with its value.
pub(super) fn is_constant(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(..)) || !expr.any_column_refs() && !expr.contains_outer() && is_repeatable(expr)
}

/// Builds a call of a function of quire-functions, with the fields of the arguments and of the result fixed.
pub(super) fn pinned(name: &str, args: Vec<Value>, ty: Type, field: FieldRef) -> Value {
    let (exprs, fields) = args.into_iter().map(|arg| (arg.expr, arg.field)).unzip();
    Value { expr: TypedCall::udf(registered(name), fields, field.clone()).call(exprs), ty, field }
}

/// If a value is a [`pinned`] call (one with fixed argument and result types) of the function `name`, returns the arguments and the first
/// argument's field.
pub(super) fn arguments_of<'v>(name: &str, value: &'v Value) -> Option<(&'v [Expr], &'v FieldRef)> {
    match &value.expr {
        Expr::ScalarFunction(call) if call.name() == name => Some((&call.args, TypedCall::of(&call.func)?.arguments().first()?)),
        _ => None,
    }
}

/// Returns a nullable field of this Arrow type, without name or metadata.
pub(super) fn plain_field(data_type: DataType) -> FieldRef {
    Arc::new(Field::new("", data_type, true))
}

/// Casts a value with Arrow's cast. Only for conversions that cannot fail.
pub(super) fn widened(value: Value, to: DataType) -> Value {
    let expr = match value.as_literal().map(|literal| literal.cast_to(&to)) {
        Some(Ok(literal)) => Expr::Literal(literal, None),
        _ if *value.data_type() == to => value.expr,
        _ => cast(value.expr, to.clone()),
    };
    Value::plain(expr, value.ty, to)
}

impl Lowering<'_> {
    /// Returns the Arrow field that holds every value of a type, and that tables store. The field of a `record` holds only NULL.
    pub(crate) fn field_of(&self, ty: Type) -> Result<FieldRef> {
        let element = self.innermost(ty);
        if element.is(Type::RECORD) {
            let row = DataType::Struct(vec![Field::new("f1", DataType::Utf8View, true)].into());
            return Ok(Arc::new(Field::new("", if ty.is(Type::RECORD) { row } else { DataType::new_list(row, true) }, true)));
        }
        let sql = ty.sql_type(&self.catalog).ok_or_else(|| SqlError::unsupported(format!("the type {}", ty.name(&self.catalog))))?;
        let mut field = sql.computed_field("");
        let catalog_type = match ty {
            Type::INT2VECTOR => Some("int2vector"),
            Type::OIDVECTOR => Some("oidvector"),
            _ => None,
        };
        field.metadata_mut().extend(catalog_type.map(|name| (FIELD_CATALOG_TYPE.to_string(), name.to_string())));
        Ok(Arc::new(field))
    }

    /// Wraps an expression as a value of the type `ty`, in the representation of [`Lowering::field_of`].
    pub(crate) fn value(&self, expr: Expr, ty: Type) -> Result<Value> {
        Ok(Value { expr, ty, field: self.field_of(ty)? })
    }

    /// Returns the base type of a scalar type, or of an array type's elements.
    pub(super) fn innermost(&self, ty: Type) -> Type {
        let base = ty.base(&self.catalog);
        base.element(&self.catalog).map_or(base, |element| element.base(&self.catalog))
    }
}
