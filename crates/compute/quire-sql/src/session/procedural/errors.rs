//! Converts errors between the PL/pgSQL interpreter and the session.

use quire_error::ErrorFields;
use quire_plpgsql::Error;
use quire_values::intern_sqlstate;

use crate::SqlError;

/// Converts a statement's error to an error of the PL/pgSQL interpreter.
pub(crate) fn inner(error: SqlError) -> Error {
    let ErrorFields { code, message, detail, hint, context, object, inner, .. } = error.into_fields();
    Error {
        detail,
        hint,
        context,
        inner: inner.map(|inner| *inner),
        schema: object.schema,
        table: object.table,
        column: object.column,
        constraint: object.constraint,
        datatype: object.datatype,
        ..Error::new(code, message)
    }
}

/// Converts a statement's error to a PL/pgSQL error with its position in `text`. `prefix_length` is the number of characters that were
/// prepended to `text`.
pub(crate) fn inner_in(error: SqlError, text: &str, prefix_length: usize) -> Error {
    let position = error.position.and_then(|position| position.checked_sub(prefix_length)).filter(|position| *position > 0);
    let mut error = inner(error);
    if let (None, Some(position)) = (&error.inner, position) {
        error.inner = Some((text.to_string(), position));
    }
    error
}

/// Converts an error of the PL/pgSQL interpreter to a SQL error for the client.
pub(crate) fn outer(error: Error) -> SqlError {
    let mut out = SqlError::new(intern_sqlstate(error.code.as_str()), error.message);
    (out.detail, out.hint, out.context) = (error.detail, error.hint, error.context);
    out.inner = error.inner.map(Box::new);
    let object = &mut out.object;
    (object.schema, object.table, object.column) = (error.schema, error.table, error.column);
    (object.constraint, object.datatype) = (error.constraint, error.datatype);
    out
}
