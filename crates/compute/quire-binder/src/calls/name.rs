//! The name of a function, a type or a collation.

use std::fmt;

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_types::Catalog;
use sqlparser::ast;

use crate::Result;
use crate::names::schemas;
use crate::tree::Position;

/// The case-folded name of a function, type or collation, with its optional schema and its position.
#[derive(Default)]
pub(crate) struct QualifiedName {
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
    pub(crate) at: Position,
}

impl QualifiedName {
    /// Folds a parsed name into schema and name. The parser has already removed the name of the session's database.
    pub(crate) fn of(written: &ast::ObjectName) -> Result<QualifiedName> {
        let idents = || written.0.iter().filter_map(ast::ObjectNamePart::as_ident);
        let at = idents().next().map(|first| Position::from(first.span)).unwrap_or_default();
        let mut parts: Vec<String> = idents().map(fold).collect();
        match parts.len() {
            ..3 => Ok(QualifiedName { name: parts.pop().unwrap_or_default(), schema: parts.pop(), at }),
            3 => {
                Err(at
                    .error(sqlstate::FEATURE_NOT_SUPPORTED, format!("cross-database references are not implemented: {}", parts.join("."))))
            }
            _ => Err(at.error(sqlstate::SYNTAX_ERROR, format!("improper qualified name (too many dotted names): {}", parts.join(".")))),
        }
    }

    pub(crate) fn may_be_builtin(&self) -> bool {
        matches!(self.schema.as_deref(), None | Some("pg_catalog"))
    }

    pub(crate) fn check_schema(&self, catalog: &Catalog) -> Result<()> {
        match self.schema.as_deref() {
            None | Some("pg_catalog" | "information_schema") => Ok(()),
            schema if self.function_id().is_some() || !schemas(catalog, &[], schema).is_empty() => Ok(()),
            Some(schema) => Err(self.at.error(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))),
        }
    }
}

impl fmt::Display for QualifiedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.schema.as_ref().filter(|_| self.function_id().is_none()) {
            Some(schema) => write!(f, "{schema}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}
