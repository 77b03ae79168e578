//! Evaluates expressions, and adds the failing SQL to the context of errors.

use std::sync::atomic::Ordering;

use quire_error::sqlstate;
use quire_types::SqlType;
use quire_values::RowValue;

use super::Frame;
use crate::error::Error;
use crate::host::{Host, Mention, Outcome, SyncEvaluation};
use crate::parser::Sql;
use crate::query::{Query, Variables};
use crate::scope::{Reference, VariableId};
use crate::tree::{Expression, PreparedSql};
use crate::value::{CollationSource, Datum, Type, Value};

impl<'f> Frame<'f, '_> {
    #[inline]
    pub(super) fn variables(&self) -> Variables<'_> {
        Variables { function: self.function, values: &self.values, trigger_rows: self.trigger_rows }
    }

    /// Returns the SQL engine that runs the PL/pgSQL function, and a query that binds prepared SQL to the current variables.
    #[inline]
    pub(super) fn with_arguments<'s>(&'s mut self, prepared: &'s PreparedSql) -> (&'s mut dyn Host, Query<'s>) {
        let variables = Variables { function: self.function, values: &self.values, trigger_rows: self.trigger_rows };
        (&mut *self.host, Query::Prepared(prepared, variables))
    }

    /// Tries to evaluate an expression synchronously. `list` is an array variable to which the caller can append in place.
    pub(super) fn compute(&mut self, expression: &'f Expression, list: Option<VariableId>) -> Result<SyncEvaluation, Error> {
        let prepared = self.prepared(expression)?;
        if prepared.is_variable
            && let Ok(value) = self.variables().get(&prepared.references[0])
        {
            return Ok(SyncEvaluation::Value(value.into()));
        }
        if prepared.needs_query.load(Ordering::Relaxed) {
            return Ok(SyncEvaluation::NeedsQuery);
        }
        let list = list.and_then(|list| prepared.references.iter().position(|reference| reference.variable == list));
        let (host, query) = self.with_arguments(prepared);
        let computed = host.compute(&query, list).map_err(|error| expression_error(error, expression))?;
        prepared.needs_query.store(matches!(computed, SyncEvaluation::NeedsQuery), Ordering::Relaxed);
        Ok(computed)
    }

    /// Evaluates an expression synchronously. Returns `None` if the expression needs a query.
    #[inline]
    pub(super) fn computed(&mut self, expression: &'f Expression) -> Result<Option<Value>, Error> {
        Ok(if let SyncEvaluation::Value(value) = self.compute(expression, None)? { Some(value) } else { None })
    }

    /// Evaluates a condition synchronously. Returns `None` if the condition needs a query.
    pub(super) fn computed_truth(&mut self, condition: &'f Expression) -> Result<Option<bool>, Error> {
        self.computed(condition)?.map(|value| self.truth(value)).transpose()
    }

    #[inline]
    fn truth(&mut self, value: Value) -> Result<bool, Error> {
        Ok(self.cast_plain(value, SqlType::Bool)?.datum.as_single().is_some_and(RowValue::is_true))
    }

    /// Evaluates an expression, by a query if necessary.
    pub(super) async fn value(&mut self, expression: &'f Expression) -> Result<Value, Error> {
        if let Some(value) = self.computed(expression)? {
            return Ok(value);
        }
        only_value(self.query(expression, 2).await?).map_err(|error| error.with_context(format!("query: {}", expression.text)))
    }

    /// Evaluates a condition. NULL counts as false.
    pub(super) async fn is_true(&mut self, condition: &'f Expression) -> Result<bool, Error> {
        let value = self.value(condition).await?;
        self.truth(value)
    }

    /// Evaluates an expression and formats the result as text. Returns `None` for NULL.
    pub(super) async fn text(&mut self, expression: &'f Expression) -> Result<Option<String>, Error> {
        let value = self.value(expression).await?;
        self.host.text(&value)
    }

    /// Returns the prepared statement for SQL in a PL/pgSQL function. The SQL engine prepares it on first use.
    #[inline]
    pub(super) fn prepared(&mut self, expression: &'f Expression) -> Result<&'f PreparedSql, Error> {
        expression.prepared.get().map_or_else(|| self.prepare(expression), Ok)
    }

    #[cold]
    fn prepare(&mut self, expression: &'f Expression) -> Result<&'f PreparedSql, Error> {
        let named = expression.scope.mentioned_in(&expression.text)?;
        let is_variable = matches!(&named[..], [(name, _)] if name.join(".").eq_ignore_ascii_case(expression.text.trim()));
        let (mentions, references) = named.into_iter().map(|(name, reference)| (self.mention(name, &reference), reference)).unzip();
        let plan = self.host.prepare(&expression.text, expression.kind, mentions, self.function.conflict);
        let plan = plan.map_err(|error| with_sql_context(error, expression))?;
        Ok(expression.prepared.get_or_init(|| PreparedSql { references, plan, is_variable, needs_query: false.into() }))
    }

    fn mention(&self, name: Vec<String>, reference: &Reference) -> Mention {
        let variable = &self.function.variables[reference.variable.0];
        let (declared, collation) = match (&variable.ty, &reference.field) {
            (Type::Scalar(scalar), None) => (scalar.declared, scalar.collation.clone()),
            (_, None) => (None, CollationSource::Type),
            (ty, Some(field)) => {
                let own = if let Type::Row(row) = ty { row.fields.iter().find(|(name, _)| name == field) } else { None };
                (own.and_then(|(_, scalar)| scalar.declared), self.collation_of_field(reference.variable, field).unwrap_or_default())
            }
        };
        Mention { name, declared, collation }
    }

    /// Returns the collation of a record's field. As in PostgreSQL, the collation is fixed when the SQL first runs.
    fn collation_of_field(&self, id: VariableId, field: &str) -> Option<CollationSource> {
        let row = if let Datum::Row(row) = &self.values[id.0].datum { Some(row) } else { None };
        if let Some(ty) = self.variables().row_type(id).or_else(|| row?.ty.as_ref()) {
            return Some(CollationSource::Field(ty.id, field.into()));
        }
        let column = row?.columns.as_ref()?.iter().find(|column| *column.name == *field)?;
        column.collation.clone().map(CollationSource::Resolved)
    }

    /// Executes embedded SQL, and stops after `rows_max` rows.
    pub(super) async fn query(&mut self, expression: &'f Expression, rows_max: usize) -> Result<Outcome, Error> {
        let prepared = self.prepared(expression)?;
        let (host, query) = self.with_arguments(prepared);
        host.run(query, rows_max).await.map_err(|error| expression_error(error, expression))
    }
}

fn only_value(outcome: Outcome) -> Result<Value, Error> {
    match outcome.columns.as_deref().unwrap_or_default() {
        [_] if outcome.count > 1 => Err(Error::new(sqlstate::CARDINALITY_VIOLATION, "query returned more than one row")),
        [column] => Ok(outcome.row.and_then(|mut row| row.pop()).unwrap_or(Value::null(column.ty))),
        columns => Err(Error::syntax(format!("query returned {} columns", columns.len()))),
    }
}

/// Adds the failing SQL to an error from the SQL engine, except for a run-time error of a simple expression, where PostgreSQL does not show
/// the SQL.
#[cold]
fn expression_error(error: Error, expression: &Expression) -> Error {
    let is_plain = expression.kind != Sql::Statement && !has_query(&expression.text) && !expression.is_constant();
    if is_plain && error.inner.is_none() && !error.code.as_str().starts_with("42") { error } else { with_sql_context(error, expression) }
}

/// Whether an expression's text contains the word SELECT or FROM, and so is not a simple expression.
fn has_query(text: &str) -> bool {
    let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.any(|word| word.eq_ignore_ascii_case("select") || word.eq_ignore_ascii_case("from"))
}

/// Adds the failing embedded SQL to an error: as the internal query if the error has a position in it, and otherwise as a CONTEXT line.
pub(super) fn with_sql_context(mut error: Error, expression: &Expression) -> Error {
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
        (None, Sql::Expression | Sql::Condition) => "SQL expression",
        (None, Sql::Statement) => "SQL statement",
    };
    error.with_context(format!("{what} \"{text}\""))
}

/// Adds the text of failing dynamic SQL to an error's CONTEXT, unless the error already has an internal query.
pub(super) fn with_dynamic_sql_context(error: Error, text: &str) -> Error {
    if error.inner.is_some() { error } else { error.with_context(format!("SQL statement \"{text}\"")) }
}
