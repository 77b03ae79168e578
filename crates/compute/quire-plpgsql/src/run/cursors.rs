//! Executes OPEN, FETCH, MOVE and CLOSE.

use quire_error::sqlstate;
use quire_types::SqlType;

use super::evaluate::{with_dynamic_sql_context, with_sql_context};
use super::{Flow, Frame};
use crate::error::Error;
use crate::host::Direction;
use crate::query::Query;
use crate::scope::VariableId;
use crate::tree::{Expression, Source, Target};
use crate::value::Value;

impl<'f> Frame<'f, '_> {
    /// Returns the cursor name that a cursor variable holds, or `None` if the variable is NULL.
    fn cursor_name(&self, id: VariableId) -> Option<String> {
        self.values[id.0].datum.as_single()?.as_str().map(str::to_string)
    }

    /// Returns the name of the open cursor that a variable refers to. Fails with 22004 if the variable is NULL, and with 34000 if the
    /// cursor is not open.
    fn open_cursor_name(&self, id: VariableId) -> Result<String, Error> {
        let variable = &self.function.variables[id.0].name;
        let name = self
            .cursor_name(id)
            .ok_or_else(|| Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("cursor variable \"{variable}\" is null")))?;
        match self.host.is_open(&name) {
            true => Ok(name),
            false => Err(Error::new(sqlstate::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))),
        }
    }

    pub(super) async fn open(&mut self, cursor: VariableId, scroll: Option<bool>, source: &'f Source) -> Result<Flow, Error> {
        self.open_cursor(cursor, scroll, source).await?;
        Ok(Flow::Next)
    }

    /// Opens a cursor under the name that the variable holds, and returns the name. A NULL variable is assigned a generated name.
    pub(super) async fn open_cursor(&mut self, id: VariableId, scroll: Option<bool>, source: &'f Source) -> Result<String, Error> {
        let name = self.cursor_name(id);
        if let Some(name) = name.as_ref().filter(|name| self.host.is_open(name)) {
            return Err(Error::new(sqlstate::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")));
        }
        let (query, scroll) = match source {
            Source::Query(query) => (query, scroll),
            Source::Text { text, using } => {
                let (text, values) = self.dynamic_sql(text, using).await?;
                let opened = self.host.open(name.as_deref(), Query::Text(&text, &values), scroll).await;
                return self.named(id, opened.map_err(|error| with_dynamic_sql_context(error, &text))?);
            }
            Source::Cursor { variable, arguments } => {
                let bound = self.function.variables[variable.0].cursor.as_ref();
                let bound = bound.ok_or_else(|| Error::new(sqlstate::INTERNAL_ERROR, "the cursor has no query"))?;
                for (argument, value) in bound.arguments.iter().zip(arguments) {
                    let value = self.value(value).await?;
                    self.store(*argument, value)?;
                }
                (&*bound.query, bound.scroll)
            }
        };
        let prepared = self.prepared(query)?;
        let (host, sql) = self.with_arguments(prepared);
        let opened = host.open(name.as_deref(), sql, scroll).await;
        self.named(id, opened.map_err(|error| with_sql_context(error, query))?)
    }

    fn named(&mut self, id: VariableId, name: String) -> Result<String, Error> {
        self.values[id.0] = Value::text(name.as_str());
        Ok(name)
    }

    pub(super) async fn fetch(
        &mut self,
        cursor: VariableId,
        direction: Direction,
        count: Option<&'f Expression>,
        into: Option<&'f Target>,
    ) -> Result<Flow, Error> {
        let name = self.open_cursor_name(cursor)?;
        let direction = match count {
            None => direction,
            Some(count) => {
                let value = self.value(count).await?;
                let Some(count) = self.cast_plain(value, SqlType::Int4)?.as_integer() else {
                    return Err(Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "relative or absolute cursor position is null"));
                };
                match direction {
                    Direction::Backward(_) | Direction::BackwardAll => Direction::Backward(count),
                    Direction::Absolute(_) => Direction::Absolute(count),
                    Direction::Relative(_) => Direction::Relative(count),
                    Direction::Forward(_) | Direction::ForwardAll => Direction::Forward(count),
                }
            }
        };
        let fetched = self.host.fetch(&name, direction, into.is_none()).await?;
        if let Some(target) = into {
            let columns = fetched.columns.unwrap_or_default();
            self.store_row(target, &columns, fetched.row)?;
        }
        self.row_count = fetched.count;
        self.set_found(fetched.count > 0);
        Ok(Flow::Next)
    }

    pub(super) async fn close(&mut self, cursor: VariableId) -> Result<Flow, Error> {
        let name = self.open_cursor_name(cursor)?;
        self.host.close(&name)?;
        Ok(Flow::Next)
    }
}
