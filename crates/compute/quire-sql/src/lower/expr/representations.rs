//! Converts values of one SQL type to a common Arrow type.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use quire_binder::{Result, SqlError, Type};
use quire_error::sqlstate;
use quire_functions::functions::{REPRESENT, element_field};
use quire_types::SqlType;
use quire_values::keys::has_blanks;

use super::casts::scalar_of;
use crate::lower::Lowering;
use crate::lower::numeric::Digits;
use crate::lower::value::{Value, arguments_of, pinned, plain_field, sql_type_of, widened};

/// Field metadata key that marks an untyped NULL in a record. Such a field takes the type of the field that it is merged with.
pub(super) const UNTYPED_NULL: &str = "quire.untyped_null";

impl Lowering<'_> {
    /// Converts a value to the Arrow representation `field`, which must be able to hold it.
    pub(crate) fn represent(&self, value: Value, field: &FieldRef) -> Result<Value> {
        let ty = value.ty;
        if let (true, DataType::List(item)) = (value.has_no_records(), field.data_type()) {
            let empty = ScalarValue::List(ScalarValue::new_list_nullable(&[], item.data_type()));
            return Ok(Value::new(Expr::Literal(empty, None), ty, field.clone()));
        }
        let keeps_blanks = match has_blanks(field) {
            true => !matches!(scalar_of(value.sql_type()), SqlType::Char(_)),
            false => !has_blanks(&value.field),
        };
        let expr = match (value.data_type(), field.data_type()) {
            (from, to) if from == to && keeps_blanks => value.expr,
            _ if value.is_null() => return Value::null(ty, field.clone()),
            (DataType::Decimal128(..), to @ DataType::Decimal128(..)) => widened(value, to.clone()).expr,
            _ => self.folded(pinned(REPRESENT, vec![value], ty, field.clone())).expr,
        };
        Ok(Value::new(expr, ty, field.clone()))
    }

    /// Converts a value to the Arrow type that can hold every value of its SQL type. A `record` is unchanged.
    pub(crate) fn widest(&self, value: Value) -> Result<Value> {
        if self.innermost(value.ty).is(Type::RECORD) {
            return Ok(value);
        }
        let field = self.field_of(value.ty)?;
        self.represent(value, &field)
    }

    /// Pads a `char(n)` value with its trailing blanks. Other values are unchanged.
    pub(crate) fn padded(&self, value: Value) -> Result<Value> {
        match value.sql_type() {
            SqlType::Char(_) => self.represent(Value { ty: Type::BPCHAR, ..value }, &self.field_of(Type::BPCHAR)?),
            _ => Ok(value),
        }
    }

    /// Removes the trailing blanks of a `bpchar`, or of an array of them. Other values are unchanged.
    pub(in crate::lower) fn trimmed(&self, value: Value) -> Result<Value> {
        if !has_blanks(&value.field) {
            return Ok(value);
        }
        let field = plain_field(value.data_type().clone());
        match arguments_of(REPRESENT, &value) {
            Some(([unpadded], from)) if !has_blanks(from) => Ok(Value::new(unpadded.clone(), value.ty, field)),
            _ => self.represent(value, &field),
        }
    }

    /// Casts values to a type, and gives them all the same Arrow representation.
    pub(crate) fn unify(&self, values: Vec<Value>, ty: Type) -> Result<Vec<Value>> {
        let values = values.into_iter().map(|value| if value.ty.is(ty) { Ok(Value { ty, ..value }) } else { self.convert(value, ty) });
        let values = values.collect::<Result<Vec<_>>>()?;
        let field = self.common_field(&values, ty)?;
        values.into_iter().map(|value| self.represent(value, &field)).collect()
    }

    fn common_field(&self, values: &[Value], ty: Type) -> Result<FieldRef> {
        let mut others = values.iter().filter(|value| !value.is_null() && !value.has_no_records());
        let Some(first) = others.next() else { return self.field_of(ty) };
        if self.innermost(ty).is(Type::RECORD) {
            return others.try_fold(first.field.clone(), |field, other| self.merged(&field, &other.field));
        }
        let with_one_scale = |all: Digits, other: &Value| Digits::of(other).filter(|own| own.scale == all.scale).map(|own| own.union(all));
        match Digits::of(first).filter(|_| ty == Type::NUMERIC).and_then(|first| others.try_fold(first, with_one_scale)) {
            Some(digits) => Ok(plain_field(digits.data_type())),
            None => self.field_of(ty),
        }
    }

    /// Returns a field that can hold the values of both fields. The binder does not look into records, so their fields may differ in type.
    pub(super) fn merged(&self, left: &Field, right: &Field) -> Result<FieldRef> {
        let type_of = |field: &Field| Type::of(sql_type_of(field));
        if let Some([_, typed]) = [[right, left], [left, right]].into_iter().find(|[field, _]| field.metadata().contains_key(UNTYPED_NULL))
        {
            return Ok(Arc::new(typed.clone()));
        }
        if let Some((left, right)) = element_field(left).zip(element_field(right)) {
            return Ok(list_field(self.merged(&left, &right)?.as_ref()));
        }
        let (one, other) = (type_of(left), type_of(right));
        if one == other && left.data_type() == right.data_type() {
            return Ok(Arc::new(left.clone()));
        }
        if let Some((left, right)) = self.row_fields(left)?.zip(self.row_fields(right)?) {
            if left.len() != right.len() {
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "cannot compare record types with different numbers of columns"));
            }
            let fields =
                left.iter().zip(&right).map(|(left, right)| Ok(Arc::unwrap_or_clone(self.merged(left, right)?).with_name(left.name())));
            return Ok(plain_field(DataType::Struct(fields.collect::<Result<Fields>>()?)));
        }
        self.field_of(match (one.plain(), other.plain()) {
            (Type::TEXT, _) | (_, Type::TEXT) => Type::TEXT,
            (one, other) if one == other => one,
            _ if one.is_integer() && other.is_integer() => Type::INT8,
            (Type::FLOAT4 | Type::FLOAT8, number) | (number, Type::FLOAT4 | Type::FLOAT8) if number.is_number() => Type::FLOAT8,
            _ if one.is_number() && other.is_number() => Type::NUMERIC,
            (one, other) => {
                let (one, other) = (one.name(&self.catalog), other.name(&self.catalog));
                return Err(SqlError::new(
                    sqlstate::DATATYPE_MISMATCH,
                    format!("cannot compare dissimilar column types {one} and {other}"),
                ));
            }
        })
    }

    /// Returns the fields of a struct or of a stored composite value; `None` for other types.
    fn row_fields(&self, row: &Field) -> Result<Option<Fields>> {
        match (sql_type_of(row), row.data_type()) {
            (SqlType::Composite(_), DataType::Struct(fields)) => Ok(Some(fields.clone())),
            (ty @ SqlType::Composite(_), _) => {
                let attributes = Type::of(ty).attributes(&self.catalog).into_iter().flatten();
                attributes.map(|(name, ty)| Ok(Arc::unwrap_or_clone(self.field_of(ty)?).with_name(name))).collect::<Result<_>>().map(Some)
            }
            _ => Ok(None),
        }
    }
}

/// Returns the field of an array whose elements have the field `element`.
pub(super) fn list_field(element: &Field) -> FieldRef {
    let mut metadata = element.metadata().clone();
    metadata.extend(sql_type_of(element).array().field("", true).metadata().clone());
    Arc::new(Field::new("", DataType::new_list(element.data_type().clone(), true), true).with_metadata(metadata))
}
