//! Executes SQL statements and the forms of RETURN.

use quire_error::sqlstate;
use quire_types::SqlType;

use super::evaluate::{with_dynamic_sql_context, with_sql_context};
use super::{Flow, Frame};
use crate::error::Error;
use crate::host::{Outcome, RowSource};
use crate::query::{Query, unassigned};
use crate::scope::{Reference, VariableId};
use crate::tree::{Expression, Into, Place, Source};
use crate::value::{Datum, Type, Value};

impl<'f> Frame<'f, '_> {
    /// Evaluates the query text and the USING parameters of dynamic SQL.
    pub(super) async fn dynamic_sql(&mut self, text: &'f Expression, using: &'f [Expression]) -> Result<(String, Vec<Value>), Error> {
        let text = self.text(text).await?;
        let text = text.ok_or_else(|| Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "query string argument of EXECUTE is null"))?;
        let mut values = vec![];
        for value in using {
            values.push(self.value(value).await?);
        }
        Ok((text, values))
    }

    pub(super) async fn sql(
        &mut self,
        statement: &'f Expression,
        into: Option<&'f Into>,
        changes_rows: bool,
        sets_found: bool,
    ) -> Result<Flow, Error> {
        let outcome = self.query(statement, rows_wanted(into, changes_rows)).await?;
        let is_about_rows = outcome.columns.is_some() || sets_found;
        self.row_count = outcome.count;
        if is_about_rows {
            self.set_found(outcome.count > 0);
        }
        match into {
            Some(into) => {
                let parameters = self.named_parameters(statement)?;
                self.store_into(into, outcome, changes_rows, parameters)?;
            }
            None if outcome.columns.is_some() => {
                let error = Error::syntax("query has no destination for result data");
                let hint = "If you want to discard the results of a SELECT, use PERFORM instead.";
                return Err(if outcome.is_select { error.with_hint(hint) } else { error });
            }
            None => {}
        }
        Ok(Flow::Next)
    }

    /// Formats a statement's parameters for the detail of an INTO STRICT error. Returns `None` unless `print_strict_params` is on.
    fn named_parameters(&mut self, statement: &'f Expression) -> Result<Option<String>, Error> {
        if !self.function.prints_strict_parameters {
            return Ok(None);
        }
        let prepared = self.prepared(statement)?;
        let named = prepared.references.iter().map(|reference| {
            let name = &self.function.variables[reference.variable.0].name;
            reference.field.as_ref().map_or_else(|| name.to_string(), |field| format!("{name}.{field}"))
        });
        let value = |reference| self.variables().get(reference).map_or(Value::null(SqlType::Text), Value::from);
        let (named, values) = (named.collect::<Vec<_>>(), prepared.references.iter().map(value).collect::<Vec<_>>());
        self.listed(named.into_iter().zip(values))
    }

    fn listed(&mut self, parameters: impl Iterator<Item = (String, Value)>) -> Result<Option<String>, Error> {
        let mut shown = vec![];
        for (name, value) in parameters {
            let text = self.host.text(&value)?;
            shown.push(text.map_or_else(|| format!("{name} = NULL"), |text| format!("{name} = '{}'", text.replace('\'', "''"))));
        }
        Ok(Some(shown.join(", ")).filter(|shown| !shown.is_empty()))
    }

    /// Stores a statement's first row in the INTO target. Fails if STRICT or a data-modifying statement gets the wrong number of rows.
    fn store_into(&mut self, into: &'f Into, outcome: Outcome, changes_rows: bool, parameters: Option<String>) -> Result<(), Error> {
        let with_parameters = |error: Error| match parameters {
            Some(parameters) => error.with_detail(format!("parameters: {parameters}")),
            None => error,
        };
        let Some(columns) = outcome.columns else {
            return Err(Error::syntax("INTO used with a command that cannot return data"));
        };
        if outcome.row.is_none() && into.is_strict {
            return Err(with_parameters(Error::new(sqlstate::NO_DATA_FOUND, "query returned no rows")));
        }
        if outcome.count > 1 && (into.is_strict || changes_rows) {
            let error = Error::new(sqlstate::TOO_MANY_ROWS, "query returned more than one row");
            return Err(with_parameters(error).with_hint("Make sure the query returns a single row, or use LIMIT 1."));
        }
        self.store_row(&into.target, &columns, outcome.row)
    }

    pub(super) async fn execute(&mut self, text: &'f Expression, into: Option<&'f Into>, using: &'f [Expression]) -> Result<Flow, Error> {
        let (text, values) = self.dynamic_sql(text, using).await?;
        let shown = match (into, self.function.prints_strict_parameters) {
            (Some(_), true) => self.listed(values.iter().enumerate().map(|(at, value)| (format!("${}", at + 1), value.clone())))?,
            _ => None,
        };
        let outcome = self.host.run(Query::Text(&text, &values), rows_wanted(into, false)).await;
        let outcome = outcome.map_err(|error| with_dynamic_sql_context(error, &text))?;
        self.row_count = outcome.count;
        if let Some(into) = into {
            self.store_into(into, outcome, false, shown)?;
        }
        Ok(Flow::Next)
    }

    pub(super) async fn perform(&mut self, query: &'f Expression) -> Result<Flow, Error> {
        let outcome = self.query(query, 0).await?;
        self.row_count = outcome.count;
        self.set_found(outcome.count > 0);
        Ok(Flow::Next)
    }

    /// Executes CALL, and assigns the procedure's OUT values to the variables that were passed for them.
    pub(super) async fn call_statement(&mut self, statement: &'f Expression) -> Result<Flow, Error> {
        let Some(results) = self.query(statement, 1).await?.row else { return Ok(Flow::Next) };
        let call = self.prepared(statement)?;
        let (host, query) = self.with_arguments(call);
        for (given, value) in host.results_of(query)?.into_iter().zip(results) {
            if let Some(Reference { variable, field, .. }) = given.and_then(|given| call.references.get(given)) {
                self.store_at(&Place { variable: *variable, field: field.clone() }, value)?;
            }
        }
        Ok(Flow::Next)
    }

    pub(super) async fn return_value(&mut self, value: Option<&'f Expression>) -> Result<Flow, Error> {
        self.result = match value {
            Some(value) => Some(self.value(value).await?),
            None => None,
        };
        Ok(Flow::Return)
    }

    /// Appends a row to the result of a set-returning function.
    fn add(&mut self, value: Value) -> Result<Flow, Error> {
        let value = match (&self.function.returns, &value.datum) {
            (Type::Row(row), Datum::Null) => super::store::nulls(row),
            (Type::Void, _) => return Err(super::store::no_composite()),
            (returns, _) => self.converted(value, returns)?,
        };
        self.count_memory(size_of::<Value>() + value.bytes(), 0)?;
        self.rows.push(value);
        Ok(Flow::Next)
    }

    pub(super) async fn return_next(&mut self, value: Option<&'f Expression>) -> Result<Flow, Error> {
        let value = match value {
            Some(value) => self.value(value).await?,
            None => self.returned_arguments(),
        };
        self.add(value)
    }

    pub(super) fn return_next_variable(&mut self, id: VariableId) -> Result<Flow, Error> {
        let value = self.values[id.0].clone();
        if value.is_null() && self.function.variables[id.0].ty == Type::Record {
            return Err(unassigned(&self.function.variables[id.0].name));
        }
        self.add(value)
    }

    pub(super) async fn return_query(&mut self, source: &'f Source) -> Result<Flow, Error> {
        let mut count = 0;
        match source {
            Source::Text { text, using } => {
                let (text, values) = self.dynamic_sql(text, using).await?;
                for place in 0.. {
                    let started = self.host.rows_of_statement(&text, &values, place).await;
                    let (rows, is_last) = started.map_err(|error| with_dynamic_sql_context(error, &text))?;
                    count += self.return_rows(rows).await?;
                    if is_last {
                        break;
                    }
                }
            }
            Source::Query(query) => {
                let prepared = self.prepared(query)?;
                let (host, sql) = self.with_arguments(prepared);
                let rows = host.rows(sql).await.map_err(|error| with_sql_context(error, query))?;
                count = self.return_rows(rows).await?;
            }
            Source::Cursor { .. } => return Err(Error::new(sqlstate::INTERNAL_ERROR, "RETURN QUERY has no cursor")),
        }
        self.row_count = count;
        self.set_found(count > 0);
        Ok(Flow::Next)
    }

    /// Adds the rows of a query to the function's result, and returns their number.
    async fn return_rows(&mut self, mut rows: Box<dyn RowSource>) -> Result<u64, Error> {
        let columns = rows.columns();
        let mut count = 0;
        loop {
            let some = rows.next().await?;
            if some.is_empty() {
                break;
            }
            for row in some {
                if count == 0 {
                    check_structure(&self.function.returns, &row)?;
                }
                count += 1;
                let value = match (&self.function.returns, row.len()) {
                    (Type::Scalar(_), 1) => row.into_iter().next().unwrap_or(Value::null(SqlType::Text)),
                    (Type::Row(ty), _) => self.coerce_row(ty, row)?,
                    _ => Value::record_of(&columns, row),
                };
                self.add(value)?;
            }
        }
        Ok(count)
    }
}

/// Returns how many rows to fetch for INTO: 2 where a second row is an error, otherwise 1, and 0 without INTO.
fn rows_wanted(into: Option<&Into>, changes_rows: bool) -> usize {
    match into {
        Some(into) if into.is_strict || changes_rows => 2,
        Some(_) => 1,
        None => 0,
    }
}

/// Normalizes a type for the check of RETURN QUERY: drops modifiers, and treats the character types as `text`.
fn kind(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Name => SqlType::Text,
        SqlType::Numeric { .. } | SqlType::Exact(_) => SqlType::NUMERIC,
        SqlType::Bit(_) => SqlType::Bit(None),
        SqlType::Varbit(_) => SqlType::Varbit(None),
        ty => match ty.element() {
            Some(item) => kind(item).array(),
            None => ty,
        },
    }
}

/// Fails with 42804 if a row of RETURN QUERY does not match the function's return type.
fn check_structure(returns: &Type, row: &[Value]) -> Result<(), Error> {
    let fields: Vec<(SqlType, String)> = match returns {
        Type::Scalar(scalar) => vec![(scalar.ty, scalar.name.to_string())],
        Type::Row(row) => row.fields.iter().map(|(_, scalar)| (scalar.ty, scalar.name.to_string())).collect(),
        Type::Record | Type::Void => return Ok(()),
    };
    let error = |detail: String| {
        Error::new(sqlstate::DATATYPE_MISMATCH, "structure of query does not match function result type").with_detail(detail)
    };
    if fields.len() != row.len() {
        let detail = format!("Number of returned columns ({}) does not match expected column count ({}).", row.len(), fields.len());
        return Err(error(detail));
    }
    for (at, (value, (ty, name))) in row.iter().zip(&fields).enumerate() {
        if kind(value.ty) != kind(*ty) {
            let given = value.ty.unbounded_name();
            return Err(error(format!("Returned type {given} does not match expected type {name} in column {}.", at + 1)));
        }
    }
    Ok(())
}
