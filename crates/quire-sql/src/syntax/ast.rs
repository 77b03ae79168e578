//! Names that are given as strings.

use quire_error::sqlstate;
use sqlparser::ast::ObjectName;
use sqlparser::parser::Parser;

use crate::SqlError;
use crate::syntax::dialect::PgDialect;

/// `a.b`, as it is written in a string.
pub(crate) fn object_name(text: &str) -> Result<ObjectName, SqlError> {
    let parsed = Parser::new(&PgDialect).try_with_sql(text).and_then(|mut p| p.parse_object_name(false));
    parsed.map_err(|_| SqlError::new(sqlstate::INVALID_NAME, "invalid name syntax"))
}
