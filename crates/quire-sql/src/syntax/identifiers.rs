//! Identifiers as PostgreSQL folds them, and errors that name a relation.

use datafusion::sql::sqlparser::ast::ObjectName;
pub(crate) use quire_binder::names::{fold, missing_relation, split};

use crate::SqlError;

/// 42809: `"x" is not a view`.
pub(crate) fn not_a(wanted: &str, name: &ObjectName) -> SqlError {
    let bare = split(name).map_or_else(|_| name.to_string(), |(_, bare)| bare);
    SqlError::new("42809", format!("\"{bare}\" is not {wanted}"))
}

/// 42P07.
pub(crate) fn relation_exists(name: &str) -> SqlError {
    SqlError::new("42P07", format!("relation \"{name}\" already exists"))
}
