//! SQL for the host to execute, with its arguments. The arguments are read from the variables without copying.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::SqlType;

use crate::error::Error;
use crate::scope::{Reference, VariableId};
use crate::tree::{Function, PreparedSql};
use crate::value::{Datum, RowType, Type, Value};

/// An SQL statement or expression that a PL/pgSQL function asks the SQL engine to execute, with its arguments.
#[derive(Clone, Copy)]
pub enum Query<'a> {
    /// Prepared SQL from the function body. Its arguments are the variables that it references.
    Prepared(&'a PreparedSql, Variables<'a>),
    /// Dynamic SQL from EXECUTE, with the values of `$1`, `$2` and so on.
    Text(&'a str, &'a [Value]),
}

impl<'a> Query<'a> {
    /// Returns the number of the query's arguments.
    #[inline]
    pub fn argument_count(&self) -> usize {
        match self {
            Query::Prepared(prepared, _) => prepared.references.len(),
            Query::Text(_, values) => values.len(),
        }
    }

    /// Returns the type and value of the query argument at an index. Fails if the argument is a field that its record does not have.
    #[inline]
    pub fn argument(&self, place: usize) -> Result<(&'a SqlType, &'a Datum), Box<Error>> {
        match *self {
            Query::Prepared(prepared, variables) => variables.get(&prepared.references[place]),
            Query::Text(_, values) => Ok((&values[place].ty, &values[place].datum)),
        }
    }
}

/// A view of the variables of one function call.
#[derive(Clone, Copy)]
pub struct Variables<'a> {
    pub(crate) function: &'a Function,
    pub(crate) values: &'a [Value],
    /// The row type of a trigger's NEW and OLD variables.
    pub(crate) trigger_rows: Option<&'a Arc<RowType>>,
}

impl<'a> Variables<'a> {
    #[inline]
    pub(crate) fn get(&self, reference: &Reference) -> Result<(&'a SqlType, &'a Datum), Box<Error>> {
        let value = &self.values[reference.variable.0];
        match &reference.field {
            None => Ok((&value.ty, &value.datum)),
            Some(field) => self.field(reference.variable, field),
        }
    }

    pub(crate) fn field(&self, id: VariableId, field: &str) -> Result<(&'a SqlType, &'a Datum), Box<Error>> {
        let name = &self.function.variables[id.0].name;
        let found = match &self.values[id.0].datum {
            Datum::Row(row) => row.fields.iter().find(|(own, _)| **own == *field).map(|(_, value)| (&value.ty, &value.datum)),
            _ => {
                let declared = self.row_type(id).ok_or_else(|| unassigned(name))?;
                declared.fields.iter().find(|(own, _)| **own == *field).map(|(_, scalar)| (&scalar.ty, &Datum::Null))
            }
        };
        found.ok_or_else(|| Box::new(Error::new(sqlstate::UNDEFINED_COLUMN, format!("record \"{name}\" has no field \"{field}\""))))
    }

    /// Returns the declared row type of a variable, which gives the variable fields even while it is NULL.
    pub(crate) fn row_type(&self, id: VariableId) -> Option<&'a Arc<RowType>> {
        match &self.function.variables[id.0].ty {
            Type::Row(row) => Some(row),
            _ => self.trigger_rows.filter(|_| self.function.special.iter().any(|(_, special)| *special == id)),
        }
    }
}

pub(crate) fn unassigned(name: &str) -> Error {
    let error = Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("record \"{name}\" is not assigned yet"));
    error.with_detail("The tuple structure of a not-yet-assigned record is indeterminate.")
}
