//! Assignments.

use std::borrow::Cow;
use std::sync::Arc;

use quire_types::{SqlType, TypeId};

use super::evaluate::{field_of, shown_in};
use super::{Flow, Frame};
use crate::error::Error;
use crate::host::Part;
use crate::scope::VariableId;
use crate::simple::Simple;
use crate::tree::{Expression, Place, Subscript, Target};
use crate::value::{Datum, Row, RowType, Scalar, Type, Value};

/// The host is told when this much more or less is held: one that assigns small texts does not ask it each time.
const TOLD_EVERY: usize = 64 << 10;

/// What a variable is before anything was assigned.
pub(super) fn unset(ty: &Type) -> Value {
    match ty {
        Type::Scalar(scalar) => Value::null(scalar.ty),
        Type::Row(row) => Value::null(SqlType::Composite(row.id)),
        Type::Record | Type::Void => Value::null(SqlType::Composite(TypeId::RECORD)),
    }
}

/// A row that is there, and has only NULLs.
pub(super) fn nulls(row: &Arc<RowType>) -> Value {
    Value::row(row, row.fields.iter().map(|(_, field)| Value::null(field.ty)).collect())
}

pub(super) fn unassigned(name: &str) -> Error {
    let error = Error::new("55000", format!("record \"{name}\" is not assigned yet"));
    error.with_detail("The tuple structure of a not-yet-assigned record is indeterminate.")
}

/// The value as that type has it, where that is plain.
fn widened(value: &Value, to: &Scalar) -> Option<Value> {
    if to.has_own_cast {
        return None;
    }
    let datum = match (&value.datum, value.ty, to.ty) {
        (Datum::Null, _, _) => Datum::Null,
        (datum, from, to) if from == to => datum.clone(),
        (Datum::Int(number), _, SqlType::Int8) => Datum::Int(*number),
        (Datum::Int(number), _, SqlType::Int4) if i32::try_from(*number).is_ok() => Datum::Int(*number),
        (Datum::Int(number), _, SqlType::Int2) if i16::try_from(*number).is_ok() => Datum::Int(*number),
        (Datum::Text(text), SqlType::Text | SqlType::Varchar(_), SqlType::Text | SqlType::Varchar(None)) => Datum::Text(text.clone()),
        _ => return None,
    };
    Some(Value { ty: to.ty, datum })
}

impl<'f> Frame<'f, '_> {
    /// Assigns where neither a cast nor a check needs the host. Whether it did.
    pub(super) fn store_quickly(&mut self, place: &Place, value: Value) -> Result<bool, Error> {
        let variable = &self.function.variables[place.variable.0];
        if place.field.is_some() {
            return Ok(false);
        }
        let Type::Scalar(scalar) = &variable.ty else { return Ok(false) };
        let Some(value) = widened(&value, scalar) else { return Ok(false) };
        self.keep(place.variable, value)?;
        Ok(true)
    }

    /// A variable's new value, which is of its type.
    fn keep(&mut self, id: VariableId, value: Value) -> Result<(), Error> {
        let variable = &self.function.variables[id.0];
        if variable.is_not_null && value.is_null() {
            let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", variable.name);
            return Err(Error::new("22004", message));
        }
        let before = std::mem::replace(&mut self.values[id.0], value).bytes();
        self.held = (self.held + self.values[id.0].bytes()).saturating_sub(before);
        self.tell_of_memory()
    }

    /// Tells the host what is held, if that is news.
    pub(super) fn tell_of_memory(&mut self) -> Result<(), Error> {
        if self.held.abs_diff(self.told) < TOLD_EVERY {
            return Ok(());
        }
        self.told = self.held;
        self.host.holds(self.held)
    }

    /// The value as that type has it.
    pub(super) async fn converted(&mut self, value: Value, ty: &Type) -> Result<Value, Error> {
        match ty {
            Type::Scalar(scalar) => match widened(&value, scalar) {
                Some(value) => Ok(value),
                None => self.host.cast(value, scalar).await,
            },
            Type::Void => Ok(Value::null(SqlType::Text)),
            Type::Record => match value.datum {
                Datum::Row(_) | Datum::Null => Ok(value),
                _ => Err(Error::new("42804", "cannot return non-composite value from function returning composite type")),
            },
            Type::Row(row) => match value.datum {
                Datum::Null => Ok(Value::null(SqlType::Composite(row.id))),
                Datum::Row(given) => {
                    let values = given.fields.iter().map(|(_, value)| value.clone()).collect();
                    self.shaped(row, values).await
                }
                _ => Err(Error::new("42804", "cannot return non-composite value from function returning composite type")),
            },
        }
    }

    /// Values as a row of that type: what is missing is NULL, what is too much is left out.
    pub(super) async fn shaped(&mut self, ty: &Arc<RowType>, values: Vec<Value>) -> Result<Value, Error> {
        let mut given = values.into_iter();
        let mut fields = vec![];
        for (_, scalar) in &ty.fields {
            let value = given.next().unwrap_or(Value::null(scalar.ty));
            fields.push(match widened(&value, scalar) {
                Some(value) => value,
                None => self.host.cast(value, scalar).await?,
            });
        }
        Ok(Value::row(ty, fields))
    }

    /// Assigns a value to a variable.
    pub(super) async fn store(&mut self, id: VariableId, value: Value) -> Result<(), Error> {
        let variable = &self.function.variables[id.0];
        let value = match (&variable.ty, value) {
            (Type::Scalar(_), value) => self.converted(value, &variable.ty).await?,
            (ty, Value { datum: Datum::Null, .. }) => unset(ty),
            (ty @ Type::Row(row), value @ Value { datum: Datum::Text(_), .. }) => {
                let value = self.host.cast(value, &Scalar::of(SqlType::Composite(row.id))).await?;
                self.converted(value, ty).await?
            }
            (_, value) if !matches!(value.datum, Datum::Row(_)) => {
                return Err(Error::new("42804", "cannot assign non-composite value to a record variable"));
            }
            (ty, value) => self.converted(value, ty).await?,
        };
        self.keep(id, value)
    }

    /// Assigns a value to a variable or a field of one.
    pub(super) async fn store_at(&mut self, place: &Place, value: Value) -> Result<(), Error> {
        let Some(field) = &place.field else { return self.store(place.variable, value).await };
        let (scalar, row) = self.field(place.variable, field)?;
        let value = self.converted(value, &Type::Scalar(scalar)).await?;
        let mut row = Row::clone(&row);
        if let Some((_, old)) = row.fields.iter_mut().find(|(name, _)| name == field) {
            *old = value;
        }
        let ty = self.with_fields(place.variable).ty;
        self.keep(place.variable, Value { ty, datum: Datum::Row(Arc::new(row)) })
    }

    /// A variable, for who names a field of it: one of a declared type has them also while it is NULL, and so do NEW and OLD.
    pub(super) fn with_fields(&self, id: VariableId) -> Cow<'_, Value> {
        let value = &self.values[id.0];
        let is_of_trigger = || self.function.special.iter().any(|(_, special)| *special == id);
        match &self.function.variables[id.0].ty {
            Type::Row(row) if value.is_null() => Cow::Owned(nulls(row)),
            _ => Cow::Borrowed(self.no_row.as_ref().filter(|_| value.is_null() && is_of_trigger()).unwrap_or(value)),
        }
    }

    /// A field's type, and the row that it is of.
    fn field(&self, id: VariableId, field: &str) -> Result<(Scalar, Arc<Row>), Error> {
        let name = &self.function.variables[id.0].name;
        let whole = self.with_fields(id);
        let Datum::Row(row) = &whole.datum else { return Err(unassigned(name)) };
        let missing = || Error::new("42703", format!("record \"{name}\" has no field \"{field}\""));
        let value = field_of(row, field).ok_or_else(missing)?;
        let declared = row.ty.as_ref().and_then(|ty| ty.fields.iter().find(|(name, _)| **name == *field));
        Ok((declared.map_or_else(|| Scalar::of(value.ty), |(_, scalar)| scalar.clone()), row.clone()))
    }

    /// Assigns the first of a query's rows, or NULLs of its types.
    pub(super) async fn store_first(
        &mut self,
        target: &Target,
        columns: &[Arc<str>],
        (rows, types): (Vec<Vec<Value>>, &[SqlType]),
    ) -> Result<(), Error> {
        let is_record = matches!(target, Target::Row(id) if self.function.variables[id.0].ty == Type::Record);
        let nulls = || is_record.then(|| types.iter().copied().map(Value::null).collect());
        self.store_row(target, columns, rows.into_iter().next().or_else(nulls)).await
    }

    /// Assigns a row of a query; without one, NULLs.
    pub(super) async fn store_row(&mut self, target: &Target, columns: &[Arc<str>], row: Option<Vec<Value>>) -> Result<(), Error> {
        match target {
            Target::List(places) => {
                let mut values = row.unwrap_or_default().into_iter();
                for place in places {
                    let value = values.next().unwrap_or(Value::null(SqlType::Text));
                    self.store_at(place, value).await?;
                }
                Ok(())
            }
            Target::Row(id) => match (&self.function.variables[id.0].ty, row) {
                (Type::Row(ty), row) => {
                    let value = self.shaped(ty, row.unwrap_or_default()).await?;
                    self.keep(*id, value)
                }
                (_, Some(row)) => self.keep(*id, Value::record(columns.iter().cloned().zip(row).collect())),
                (_, None) => {
                    // Its fields are known all the same.
                    let fields = columns.iter().map(|name| (name.clone(), Value::null(SqlType::Text))).collect();
                    self.keep(*id, Value::record(fields))
                }
            },
        }
    }

    /// `place[…].field := value`
    pub(super) async fn assign(&mut self, place: &'f Place, parts: &'f [Subscript], expression: &'f Expression) -> Result<Flow, Error> {
        let value = self.value(expression).await?;
        let stored = match parts.is_empty() {
            true => self.store_at(place, value).await,
            false => self.assign_part(place, parts, value).await,
        };
        stored.map_err(|error| in_assignment(error, expression))?;
        Ok(Flow::Next)
    }

    async fn assign_part(&mut self, place: &'f Place, parts: &'f [Subscript], value: Value) -> Result<(), Error> {
        let mut known = vec![];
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
        let whole = match &place.field {
            Some(field) => {
                let (scalar, row) = self.field(place.variable, field)?;
                field_of(&row, field).cloned().unwrap_or(Value::null(scalar.ty))
            }
            None => match &self.function.variables[place.variable.0].ty {
                Type::Scalar(_) => self.values[place.variable.0].clone(),
                _ => return Err(Error::new("42804", "cannot subscript type record because it does not support subscripting")),
            },
        };
        let whole = self.host.replace(&whole, &known, &value)?;
        self.store_at(place, whole).await
    }
}

/// An error of storing a value: of a constant PostgreSQL finds it while it reads or plans the assignment.
fn in_assignment(mut error: Error, expression: &Expression) -> Error {
    match &expression.simple {
        Some(Simple::Literal(_)) if error.code.as_str().starts_with("22P") && error.inner.is_none() => {
            error.inner = Some((expression.text.clone(), 1));
            shown_in(error, expression)
        }
        Some(simple) if simple.is_constant() => shown_in(error, expression),
        None if expression.prepared.get().is_some_and(|prepared| prepared.references.is_empty()) => shown_in(error, expression),
        _ if matches!(error.code.as_str(), "42703" | "55000") => shown_in(error, expression),
        _ => error,
    }
}
