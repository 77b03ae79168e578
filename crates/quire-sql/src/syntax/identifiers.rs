//! Identifiers as PostgreSQL folds them, and errors that name a relation.

pub(crate) use quire_binder::names::{fold, missing_relation, split};
use quire_error::sqlstate;
use sqlparser::ast::ObjectName;

use crate::SqlError;

/// 42809: `"x" is not a view`.
pub(crate) fn not_a(wanted: &str, name: &ObjectName) -> SqlError {
    let bare = split(name).map_or_else(|_| name.to_string(), |(_, bare)| bare);
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{bare}\" is not {wanted}"))
}

/// 42P07.
pub(crate) fn relation_exists(name: &str) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
}
