//! Casts: the conversion to a base type, its modifier, and the checks of domains.
//!
//! A cast that changes no bytes leaves no trace in the plan, and one that cannot fail is Arrow's, which the optimizer sees through.

use arrow::datatypes::DataType;
use quire_binder::tree::CastContext;
use quire_binder::{Result, Type};
use quire_functions::functions::{ASSIGN, CAST, CHAR_CODE, WITH_MODIFIER};
use quire_types::{SqlType, is_catalog_vector};
use quire_values::keys::has_blanks;

use crate::lower::Lowering;
use crate::lower::numeric::{Digits, narrowed, without_scale};
use crate::lower::value::{Value, pinned, sql_type_of, widened};

/// The highest decimal precision for which Arrow's cast to a float is used. With more digits, Arrow rounds twice.
const FLOAT_DIGITS_MAX: u8 = 15;

impl Lowering<'_> {
    /// Casts a value implicitly to `ty`, unless it has that type already.
    pub(crate) fn convert(&self, value: Value, ty: Type) -> Result<Value> {
        if value.ty == ty { Ok(value) } else { self.cast(value, ty, CastContext::Implicit) }
    }

    pub(crate) fn cast(&self, value: Value, ty: Type, context: CastContext) -> Result<Value> {
        if self.innermost(ty).is(Type::RECORD) && matches!(scalar_of(value.sql_type()), SqlType::Composite(_)) {
            return Ok(Value { ty, ..value });
        }
        let (from, to) = (value.ty.base(&self.catalog), ty.base(&self.catalog));
        let converted = match from == to {
            true => value,
            false if value.is_null() => Value::null(to, self.field_of(to)?)?,
            false => self.with_modifier(self.cast_to_base(Value { ty: from, ..value }, to, context)?, to),
        };
        // A catalog's vector is stored from 1 and subscripted from 0.
        let is_of_vector = matches!(from, Type::INT2VECTOR | Type::OIDVECTOR) && from != to && context == CastContext::Explicit;
        let is_from_zero = is_of_vector && to.element(&self.catalog).is_some() && !converted.is_null();
        let converted = if is_from_zero { self.kernel("quire_from_zero", vec![converted], to)? } else { converted };
        self.within_domains(Value { ty, ..converted })
    }

    fn cast_to_base(&self, mut value: Value, ty: Type, context: CastContext) -> Result<Value> {
        let field = self.field_of(ty)?;
        let to = sql_type_of(&field);
        if ty.is_number() && value.ty.is_number() {
            return self.cast_number(value, ty);
        }
        if (is_catalog_vector(&value.field) || matches!(value.ty, Type::INT2VECTOR | Type::OIDVECTOR)) && to.element().is_none() {
            value = self.kernel("array_to_string", vec![value, Value::text(" ")], Type::TEXT)?;
        }
        // A cast to `bytea`, or of an array to a string, reads the value's output form, which has the blanks of a `bpchar`.
        let reads_output = to == SqlType::Bytea || value.sql_type().element().is_some() && to.element().is_none();
        if !has_blanks(&field) && !reads_output {
            value = self.trimmed(value)?;
        }
        let from = value.sql_type();
        match (from, to) {
            (SqlType::QuotedChar, SqlType::Int4) | (SqlType::Int4, SqlType::QuotedChar) => Ok(pinned(CHAR_CODE, vec![value], ty, field)),

            (SqlType::Array(_), SqlType::Hstore) => self.kernel("hstore", vec![value], ty),
            _ if has_same_values(from, to) => self.represent(Value { ty, ..value }, &field),
            _ if context == CastContext::Explicit || self.innermost(ty).length().is_none() => self.cast_call(CAST, value, ty),
            _ => self.cast_call(ASSIGN, value, ty),
        }
    }

    fn cast_number(&self, value: Value, ty: Type) -> Result<Value> {
        if ty == Type::NUMERIC {
            return match Digits::of(&value) {
                Some(digits) => Ok(narrowed(widened(value, digits.data_type()))),
                None if value.ty.is(ty) => Ok(value),
                None => self.cast_call(CAST, value, ty),
            };
        }
        let (value, to) = (without_scale(value), self.field_of(ty)?.data_type().clone());
        let cannot_fail = match (value.data_type(), &to) {
            (DataType::Int16, DataType::Int32) | (DataType::Int16 | DataType::Int32, DataType::Int64) => true,
            (DataType::Decimal128(precision, _), DataType::Float64) => *precision <= FLOAT_DIGITS_MAX,
            (from, DataType::Float64) => from.is_numeric(),
            (_, DataType::Decimal128(..)) => Digits::of(&value).zip(Digits::of_type(&to)).is_some_and(|(from, to)| from.union(to) == to),
            _ => false,
        };
        if cannot_fail { Ok(widened(value, to)) } else { self.cast_call(CAST, value, ty) }
    }

    fn cast_call(&self, name: &str, value: Value, ty: Type) -> Result<Value> {
        let field = self.field_of(ty)?;
        let is_immutable = [value.ty, ty].iter().any(|ty| ty.vector_kind().is_some())
            || [value.ty, ty].iter().all(|ty| ty.is_number() || matches!(ty.plain(), Type::TEXT | Type::VARCHAR | Type::BPCHAR));
        let call = pinned(name, vec![value, Value::text(sql_type_of(&field).name())], ty, field);
        Ok(if is_immutable { self.folded(call) } else { call })
    }

    /// Applies the precision of a time, and the fields of an interval. Other modifiers are part of a [`SqlType`].
    fn with_modifier(&self, value: Value, ty: Type) -> Value {
        let element = self.innermost(ty);
        if element.second_digits().is_none() && element.interval_fields().is_none() {
            return value;
        }
        let field = value.field.clone();
        self.folded(pinned(WITH_MODIFIER, vec![value, Value::int4(element.modifier)], ty, field))
    }
}

/// Returns the element type of an array type, or any other type unchanged.
pub(super) fn scalar_of(ty: SqlType) -> SqlType {
    ty.element().unwrap_or(ty)
}

/// Whether a cast between two types leaves all bytes unchanged and can be dropped. A text-like type with its own order keeps its cast, so
/// that no scan mistakes a text comparison for a comparison of the column.
fn has_same_values(from: SqlType, to: SqlType) -> bool {
    match (from, to) {
        (SqlType::Array(from), SqlType::Array(to)) => has_same_values(from.ty(), to.ty()),
        (SqlType::Oid | SqlType::Reg(_), SqlType::Oid | SqlType::Reg(_) | SqlType::Int8) => true,
        (_, SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar | SqlType::Citext) if from.is_read_as_text() => true,
        (_, SqlType::Bit(None) | SqlType::Varbit(None)) => from.is_bits(),
        (SqlType::Vector(from, _), SqlType::Vector(to, None)) => from == to,
        _ => from == to,
    }
}
