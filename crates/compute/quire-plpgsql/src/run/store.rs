//! Executes assignments.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{SqlType, TypeId};
use quire_values::RowValue;

use super::evaluate::with_sql_context;
use super::{Flow, Frame};
use crate::error::Error;
use crate::host::{Columns, Part, SyncEvaluation};
use crate::scanner::{Kind, tokens};
use crate::scope::VariableId;
use crate::tree::{Expression, Place, Subscript, Target};
use crate::value::{Datum, RowType, Scalar, Type, Value};

/// The change in a PL/pgSQL call's memory use, in bytes, that triggers a report to the SQL engine. Small assignments thus do not call the
/// engine each time.
const REPORT_STEP_BYTES: usize = 64 << 10;

/// Returns the initial value of a variable: a NULL of its type.
#[inline]
pub(super) fn unset(ty: &Type) -> Value {
    match ty {
        Type::Scalar(scalar) => Value::null(scalar.ty),
        Type::Row(row) => Value::null(SqlType::Composite(row.id)),
        Type::Record | Type::Void => Value::null(SqlType::Composite(TypeId::RECORD)),
    }
}

/// Returns a non-NULL row whose fields are all NULL.
pub(super) fn nulls(row: &Arc<RowType>) -> Value {
    Value::row(row, row.fields.iter().map(|(_, field)| Value::null(field.ty)))
}

pub(super) fn no_composite() -> Error {
    Error::new(sqlstate::DATATYPE_MISMATCH, "cannot return non-composite value from function returning composite type")
}

/// Whether a value can be relabelled as the type `to` without conversion.
#[inline]
fn fits(value: &Value, to: SqlType) -> bool {
    value.ty == to
        || value.is_null()
        || to == SqlType::Int4 && value.as_integer().is_some_and(|number| i32::try_from(number).is_ok())
        || RowValue::is_unchanged_by_cast(value.ty, to)
}

impl<'f> Frame<'f, '_> {
    /// Sets a variable to a value that already has the variable's type. Checks NOT NULL and accounts for the memory.
    fn keep(&mut self, id: VariableId, value: Value) -> Result<(), Error> {
        let variable = &self.function.variables[id.0];
        if variable.is_not_null && value.is_null() {
            let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", variable.name);
            return Err(Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message));
        }
        let (added, freed) = (value.bytes(), self.values[id.0].bytes());
        self.values[id.0] = value;
        self.count_memory(added, freed)
    }

    /// Updates a PL/pgSQL call's memory use, and reports it to the SQL engine once it has changed enough.
    #[inline]
    pub(super) fn count_memory(&mut self, added: usize, freed: usize) -> Result<(), Error> {
        self.held_bytes = (self.held_bytes + added).saturating_sub(freed);
        if self.held_bytes.abs_diff(self.reported_bytes) < REPORT_STEP_BYTES {
            return Ok(());
        }
        self.reported_bytes = self.held_bytes;
        self.host.report_memory(self.held_bytes)
    }

    /// Casts a value to a type that is not a domain.
    #[inline]
    pub(super) fn cast_plain(&mut self, value: Value, ty: SqlType) -> Result<Value, Error> {
        if fits(&value, ty) { Ok(Value { ty, ..value }) } else { self.host.cast(value, ty, None) }
    }

    #[inline]
    fn cast_scalar(&mut self, value: Value, to: &Scalar) -> Result<Value, Error> {
        if !to.has_own_cast && fits(&value, to.ty) { Ok(Value { ty: to.ty, ..value }) } else { self.host.cast(value, to.ty, to.declared) }
    }

    /// Splits a stored composite value into its fields. Returns any other value unchanged.
    pub(super) fn expanded(&mut self, value: Value) -> Result<Value, Error> {
        match (&value.datum, value.ty) {
            (Datum::Single(row), SqlType::Composite(id)) => self.host.expand(row, id),
            _ => Ok(value),
        }
    }

    /// Casts a value to a declared type, which may be a row type.
    pub(super) fn converted(&mut self, value: Value, ty: &Type) -> Result<Value, Error> {
        let value = match ty {
            Type::Scalar(scalar) => return self.cast_scalar(value, scalar),
            Type::Void => return Ok(Value::null(SqlType::Text)),
            Type::Record | Type::Row(_) => self.expanded(value)?,
        };
        match (ty, &value.datum) {
            (_, Datum::Single(_)) => Err(no_composite()),
            (_, Datum::Null) => Ok(unset(ty)),
            (Type::Row(row), Datum::Row(given)) if given.ty.as_ref() != Some(row) => {
                self.coerce_row(row, given.fields.iter().map(|(_, value)| value.clone()).collect())
            }
            _ => Ok(value),
        }
    }

    /// Builds a row of the type `ty` from values. Missing fields become NULL, and surplus values are dropped.
    pub(super) fn coerce_row(&mut self, ty: &Arc<RowType>, mut values: Vec<Value>) -> Result<Value, Error> {
        values.resize(ty.fields.len(), Value::null(SqlType::Text));
        for (value, (_, scalar)) in values.iter_mut().zip(&ty.fields).filter(|(value, (_, to))| to.has_own_cast || value.ty != to.ty) {
            *value = self.cast_scalar(value.clone(), scalar)?;
        }
        Ok(Value::row(ty, values))
    }

    /// Casts a value to a variable's type, and assigns it to the variable.
    pub(super) fn store(&mut self, id: VariableId, value: Value) -> Result<(), Error> {
        let ty = &self.function.variables[id.0].ty;
        let value = match (ty, &value.datum) {
            (Type::Scalar(scalar), _) => self.cast_scalar(value, scalar)?,
            (_, Datum::Null) => self.variables().row_type(id).map_or_else(|| unset(ty), |row| Value::null(SqlType::Composite(row.id))),
            _ if matches!(value.ty, SqlType::Composite(_)) => self.converted(value, ty)?,
            (Type::Row(row), Datum::Single(RowValue::Text(_))) => {
                let value = self.cast_plain(value, SqlType::Composite(row.id))?;
                self.converted(value, ty)?
            }
            _ => return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "cannot assign non-composite value to a record variable")),
        };
        self.keep(id, value)
    }

    /// Assigns a value to a variable, or to a field of a row variable.
    #[inline]
    pub(super) fn store_at(&mut self, place: &Place, value: Value) -> Result<(), Error> {
        match &place.field {
            None => self.store(place.variable, value),
            Some(field) => self.store_field(place.variable, field, value),
        }
    }

    fn store_field(&mut self, id: VariableId, field: &str, value: Value) -> Result<(), Error> {
        let ty = *self.variables().field(id, field).map_err(|error| *error)?.0;
        let row_type = if let Datum::Row(row) = &self.values[id.0].datum { row.ty.clone() } else { self.variables().row_type(id).cloned() };
        let value = match row_type.iter().flat_map(|row| &row.fields).find(|(name, _)| **name == *field) {
            Some((_, scalar)) => self.cast_scalar(value, scalar)?,
            None => self.cast_plain(value, ty)?,
        };
        if let Some(row_type) = row_type.filter(|_| self.values[id.0].is_null()) {
            self.keep(id, nulls(&row_type))?;
        }
        let Datum::Row(row) = &mut self.values[id.0].datum else { unreachable!("a variable with this field is a row") };
        let (_, old) = Arc::make_mut(row).fields.iter_mut().find(|(name, _)| **name == *field).expect("the field was found above");
        let (added, freed) = (value.bytes(), std::mem::replace(old, value).bytes());
        self.count_memory(added, freed)
    }

    /// Assigns a query's row to an INTO or FOR target. Assigns NULLs if there is no row.
    pub(super) fn store_row(&mut self, target: &Target, columns: &Columns, row: Option<Vec<Value>>) -> Result<(), Error> {
        let row = row.unwrap_or_else(|| columns.iter().map(|column| Value::null(column.ty)).collect());
        match target {
            Target::List(places) => {
                let mut values = row.into_iter();
                places.iter().try_for_each(|place| self.store_at(place, values.next().unwrap_or(Value::null(SqlType::Text))))
            }
            Target::Row(id) => {
                let value = match &self.function.variables[id.0].ty {
                    Type::Row(ty) => self.coerce_row(ty, row)?,
                    _ => Value::record_of(columns, row),
                };
                self.keep(*id, value)
            }
        }
    }

    /// Executes `place := value` synchronously. Returns false, without assigning, if the expression needs a query.
    pub(super) fn assign_quickly(&mut self, place: &Place, expression: &'f Expression) -> Result<bool, Error> {
        let list = self.list_elements(place).map(|_| place.variable);
        let stored = match self.compute(expression, list)? {
            SyncEvaluation::Value(value) => self.store_at(place, value),
            SyncEvaluation::Appended(element) => match self.set_element(place, None, element)? {
                true => Ok(()),
                false => Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, quire_values::too_many_items().message)),
            },
            SyncEvaluation::NeedsQuery => return Ok(false),
        };
        stored.map(|()| true).map_err(|error| in_assignment(error, expression))
    }

    /// Returns the element type if `place` is a variable with a one-dimensional, 1-based array that can be modified in place without
    /// checks.
    #[inline]
    fn list_elements(&self, place: &Place) -> Option<SqlType> {
        let Type::Scalar(Scalar { ty: SqlType::Array(element), has_own_cast: false, .. }) = &self.function.variables[place.variable.0].ty
        else {
            return None;
        };
        let is_list = self.values[place.variable.0].datum.as_single().is_some_and(|array| array.shape().is_plain());
        Some(element.ty()).filter(|element| is_list && *element != SqlType::Composite(TypeId::RECORD))
    }

    /// Replaces or appends an array element in place, so that filling an array takes linear time. Returns false if the array needs the
    /// general path.
    fn set_element(&mut self, place: &Place, subscript: Option<i64>, value: Value) -> Result<bool, Error> {
        let Some(element) = self.list_elements(place) else { return Ok(false) };
        let value =
            if value.datum.as_single().is_some() { self.cast_plain(value, element)? } else { self.host.cast(value, element, None)? };
        let (Some(new), variable) = (value.datum.as_single(), &mut self.values[place.variable.0]) else { return Ok(false) };
        let mut array = if let Datum::Single(array) = &mut variable.datum { std::mem::take(array) } else { RowValue::Null };
        let length = array.shape().items();
        let old = array.set_element(subscript, new, element);
        let added = (array.shape().items() - length) * size_of::<RowValue>() + new.heap_bytes();
        *variable = Value::of(variable.ty, array);
        old.map_or(Ok(false), |old| self.count_memory(added, old.heap_bytes()).map(|()| true))
    }

    /// Executes an assignment whose target may have subscripts and fields: `place[…].field := value`.
    pub(super) async fn assign(&mut self, place: &'f Place, parts: &'f [Subscript], expression: &'f Expression) -> Result<Flow, Error> {
        let (value, mut known) = (self.value(expression).await?, vec![]);
        for part in parts {
            known.push(match part {
                Subscript::Index(at) => Part::Index(self.value(at).await?),
                Subscript::Slice(from, to) => {
                    let from = if let Some(from) = from { Some(self.value(from).await?) } else { None };
                    Part::Slice(from, if let Some(to) = to { Some(self.value(to).await?) } else { None })
                }
                Subscript::Field(name) => Part::Field(name.clone()),
            });
        }
        self.store_part(place, &known, value).map(|()| Flow::Next).map_err(|error| in_assignment(error, expression))
    }

    fn store_part(&mut self, place: &Place, parts: &[Part], value: Value) -> Result<(), Error> {
        let whole = match (parts, &place.field) {
            ([], _) => return self.store_at(place, value),
            ([Part::Index(at)], None) if at.as_integer().is_some() && self.set_element(place, at.as_integer(), value.clone())? => {
                return Ok(());
            }
            (_, Some(field)) => self.variables().field(place.variable, field).map(Value::from).map_err(|error| *error)?,
            _ if self.function.variables[place.variable.0].ty.is_row() => {
                return Err(Error::new(
                    sqlstate::DATATYPE_MISMATCH,
                    "cannot subscript type record because it does not support subscripting",
                ));
            }
            _ => self.values[place.variable.0].clone(),
        };
        let whole = self.host.replace(whole, parts, value)?;
        self.store_at(place, whole)
    }
}

/// Adds context to an error from storing an assigned value. For a constant, PostgreSQL reports the error while it parses or plans the
/// assignment.
fn in_assignment(mut error: Error, expression: &Expression) -> Error {
    let is_literal = tokens(&expression.text).is_ok_and(|all| matches!(&all[..], [only, _end] if matches!(only.kind, Kind::Text(_))));
    if is_literal && error.code.as_str().starts_with("22P") && error.inner.is_none() {
        error.inner = Some((expression.text.clone(), 1));
    }
    if expression.is_constant() || matches!(error.code.as_str(), sqlstate::UNDEFINED_COLUMN | sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE) {
        with_sql_context(error, expression)
    } else {
        error
    }
}
