//! Identifiers as PostgreSQL folds them, and errors that name a relation.

use quire_error::{SqlError, sqlstate};
use quire_types::{Catalog, FIRST_DATABASE};
use sqlparser::ast::{Expr, Ident, ObjectName};
use sqlparser::parser::Parser;

use crate::dialect::DIALECT;
use crate::errors::AtSpan;

/// Returns an identifier in lower case, or unchanged if it is quoted.
pub fn fold(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
}

/// Splits `schema.name` or `name` into its case-folded parts. The name of the session's database has already been removed from the tokens.
/// The name of the first database is accepted in every database, because earlier releases may have stored it in definitions.
pub fn split(name: &ObjectName) -> Result<(Option<String>, String), SqlError> {
    let parts = name.0.iter().map(|part| part.as_ident().map(fold).ok_or_else(|| syntax_error(part)));
    let mut parts = parts.collect::<Result<Vec<_>, SqlError>>()?;
    if parts.len() > 3 || parts.len() == 3 && parts[0] != FIRST_DATABASE.1 {
        return Err(in_other_database(name));
    }
    let last = parts.pop().ok_or_else(|| SqlError::syntax("a name is missing"))?;
    Ok((parts.pop(), last))
}

/// Parses a possibly qualified name, such as `a.b`, from a string.
pub fn object_name(text: &str) -> Result<ObjectName, SqlError> {
    let parsed = Parser::new(&DIALECT).try_with_sql(text).and_then(|mut p| p.parse_object_name(false));
    parsed.map_err(|_| SqlError::new(sqlstate::INVALID_NAME, "invalid name syntax"))
}

/// Parses the name of an object from a string, for a session that sees this catalog. The session's database may qualify the schema, and
/// any other database is an error.
pub fn object_name_in(text: &str, catalog: &Catalog) -> Result<ObjectName, SqlError> {
    let mut name = object_name(text)?;
    if name.0.len() == 3 {
        if name.0[0].as_ident().map(fold) != Some(catalog.own_name()) {
            return Err(in_other_database(&name));
        }
        name.0.remove(0);
    }
    Ok(name)
}

/// Returns the error 0A000 for a name that refers to another database.
pub fn in_other_database(name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cross-database references are not implemented: \"{}\"", dotted(name)))
}

/// Returns the error 42P01: the relation does not exist.
pub fn missing_relation(name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", dotted(name)))
}

/// Returns the error 42809 for an object of the wrong kind, such as `"x" is not a view`.
pub fn not_a(wanted: &str, name: &ObjectName) -> SqlError {
    let bare = split(name).map_or_else(|_| name.to_string(), |(_, bare)| bare);
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{bare}\" is not {wanted}"))
}

/// Returns the error 42P07: the relation already exists.
pub fn relation_exists(name: &str) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
}

fn dotted(name: &ObjectName) -> String {
    idents(name).map(fold).collect::<Vec<_>>().join(".")
}

pub fn idents(name: &ObjectName) -> impl DoubleEndedIterator<Item = &Ident> {
    name.0.iter().filter_map(|part| part.as_ident())
}

/// Whether a name is unqualified and equals `word` after case folding.
pub fn is_named(name: &ObjectName, word: &str) -> bool {
    name.0.len() == 1 && idents(name).all(|ident| fold(ident) == word)
}

/// Returns the syntax error 42601 that names the first word of a part of a statement.
pub fn syntax_error(part: &dyn std::fmt::Display) -> SqlError {
    SqlError::syntax(format!("syntax error at or near \"{}\"", part.to_string().split_whitespace().next().unwrap_or_default()))
}

/// Fails with 42601 if an unquoted identifier is a reserved word.
pub fn refuse_reserved(ident: &Ident, folded: &str) -> Result<(), SqlError> {
    if ident.quote_style.is_none() && quire_error::is_reserved(folded) {
        return Err(syntax_error(ident).at_span(ident.span));
    }
    Ok(())
}

pub fn without_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}
