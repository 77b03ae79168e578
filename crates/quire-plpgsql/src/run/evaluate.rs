//! Values of expressions, and what errors say of the SQL that they come from.

use quire_types::SqlType;

use super::{Frame, store};
use crate::error::Error;
use crate::host::{Arguments, Mention, Outcome, Query};
use crate::parser::Sql;
use crate::scope::Reference;
use crate::simple::Variables;
use crate::tree::{Expression, Prepared};
use crate::value::{Datum, Row, Type, Value};

impl Variables for Vec<Value> {
    fn value(&self, reference: &Reference) -> Option<&Value> {
        let value = self.get(reference.variable.0)?;
        match (&reference.field, &value.datum) {
            (None, _) => Some(value),
            (Some(field), Datum::Row(row)) => field_of(row, field),
            (Some(_), _) => None,
        }
    }
}

pub(super) fn field_of<'a>(row: &'a Row, name: &str) -> Option<&'a Value> {
    row.fields.iter().find(|(field, _)| **field == *name).map(|(_, value)| value)
}

impl<'f> Frame<'f, '_> {
    /// The value of an expression that needs nobody.
    pub(super) fn computed(&self, expression: &Expression) -> Result<Option<Value>, Error> {
        let Some(simple) = &expression.simple else { return Ok(None) };
        let value = simple.value(&self.values);
        value.map_err(|error| if simple.is_constant() { shown_in(error, expression) } else { error })
    }

    /// The value of an expression.
    pub(super) async fn value(&mut self, expression: &'f Expression) -> Result<Value, Error> {
        if let Some(value) = self.computed(expression)? {
            return Ok(value);
        }
        let outcome = self.query(expression, 2).await?;
        let columns = outcome.columns.as_ref().map_or(0, Vec::len);
        if columns != 1 {
            let message = format!("query returned {columns} column{}", if columns == 1 { "" } else { "s" });
            return Err(Error::syntax(message).with_context(format!("query: {}", expression.text)));
        }
        if outcome.rows.len() > 1 {
            return Err(Error::new("21000", "query returned more than one row").with_context(format!("query: {}", expression.text)));
        }
        let row = outcome.rows.into_iter().next().and_then(|row| row.into_iter().next());
        Ok(row.unwrap_or(Value::null(SqlType::Text)))
    }

    /// Whether a condition is true.
    pub(super) async fn is_true(&mut self, condition: &'f Expression) -> Result<bool, Error> {
        let value = self.value(condition).await?;
        match value.datum {
            Datum::Bool(truth) => Ok(truth),
            Datum::Null => Ok(false),
            _ => {
                let bool = crate::value::Scalar::of(SqlType::Bool);
                Ok(matches!(self.host.cast(value, &bool).await?.datum, Datum::Bool(true)))
            }
        }
    }

    /// A value as text. `None` for NULL.
    pub(super) async fn text(&mut self, expression: &'f Expression) -> Result<Option<String>, Error> {
        let value = self.value(expression).await?;
        self.host.text(&value)
    }

    /// SQL of the function with the host's preparation.
    pub(super) fn prepared(&mut self, expression: &'f Expression) -> Result<&'f Prepared, Error> {
        if let Some(prepared) = expression.prepared.get() {
            return Ok(prepared);
        }
        let (mentions, references) = (expression.scope.mentioned_in(&expression.text)?.into_iter())
            .map(|(name, reference)| (Mention { name, declared: self.declared(&reference) }, reference))
            .unzip();
        let plan = self.host.prepare(&expression.text, expression.kind, mentions, self.function.conflict);
        let plan = plan.map_err(|error| shown_in(error, expression))?;
        Ok(expression.prepared.get_or_init(|| Prepared { references, plan }))
    }

    fn declared(&self, reference: &Reference) -> Option<(u32, i32)> {
        match (&self.function.variables[reference.variable.0].ty, &reference.field) {
            (Type::Scalar(scalar), None) => scalar.declared,
            (Type::Row(row), Some(field)) => row.fields.iter().find(|(name, _)| name == field)?.1.declared,
            _ => None,
        }
    }

    /// The values that SQL wants of its variables.
    pub(super) fn parameters(&self, prepared: &Prepared) -> Arguments {
        let mut missing = vec![];
        let values = prepared.references.iter().enumerate().map(|(at, reference)| {
            self.referenced(reference).unwrap_or_else(|error| {
                missing.push((at, error));
                Value::null(SqlType::Text)
            })
        });
        Arguments { values: values.collect(), missing }
    }

    fn referenced(&self, reference: &Reference) -> Result<Value, Error> {
        let value = self.with_fields(reference.variable);
        let Some(field) = &reference.field else {
            // The row that a trigger lacks is NULL, and yet of the table's type.
            return Ok(Value { ty: value.ty, datum: self.values[reference.variable.0].datum.clone() });
        };
        let name = &self.function.variables[reference.variable.0].name;
        let is_record = self.function.variables[reference.variable.0].ty == Type::Record;
        match &value.datum {
            Datum::Row(row) => {
                field_of(row, field).cloned().ok_or_else(|| Error::new("42703", format!("record \"{name}\" has no field \"{field}\"")))
            }
            Datum::Null if is_record => Err(store::unassigned(name)),
            _ => Ok(value.into_owned()),
        }
    }

    /// Runs SQL of the function, and keeps so many rows.
    pub(super) async fn query(&mut self, expression: &'f Expression, rows_max: usize) -> Result<Outcome, Error> {
        let prepared = self.prepared(expression)?;
        let values = self.parameters(prepared);
        let is_plain = expression.kind == Sql::Expression && !has_query(&expression.text) && !prepared.references.is_empty();
        let outcome = self.host.run(Query::Prepared(prepared), values, rows_max).await;
        outcome.map_err(|error| match is_plain && error.inner.is_none() && !error.code.as_str().starts_with("42") {
            // PostgreSQL computes it without a query around it.
            true => error,
            false => shown_in(error, expression),
        })
    }
}

/// Whether more than operators and functions are in it.
fn has_query(text: &str) -> bool {
    let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.any(|word| word.eq_ignore_ascii_case("select") || word.eq_ignore_ascii_case("from"))
}

/// An error of SQL: with its place in that, or the SQL itself.
pub(super) fn shown_in(mut error: Error, expression: &Expression) -> Error {
    let (text, before) = match &expression.assignment {
        Some((text, before)) => (text.as_str(), text[..*before].chars().count()),
        None => (expression.text.as_str(), 0),
    };
    if let Some((_, place)) = error.inner.take_if(|(query, _)| *query == expression.text) {
        error.inner = Some((text.to_string(), before + place));
        return error;
    }
    if error.inner.is_some() {
        return error;
    }
    let what = match (&expression.assignment, expression.kind) {
        (Some(_), _) => "PL/pgSQL assignment",
        (None, Sql::Expression) => "SQL expression",
        (None, Sql::Statement) => "SQL statement",
    };
    error.with_context(format!("{what} \"{text}\""))
}

/// Likewise, of SQL that was put together.
pub(super) fn shown_in_text(error: Error, text: &str) -> Error {
    if error.inner.is_some() { error } else { error.with_context(format!("SQL statement \"{text}\"")) }
}
