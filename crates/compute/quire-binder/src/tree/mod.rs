//! Bound statements. Each column is an id, and each expression has a type and a position.
//!
//! Two trees are equal if they mean the same under the same definitions: positions do not count, and definitions count by identity.

mod change;
mod equality;
mod expr;
mod files;
pub(crate) mod implication;
mod keyed_relations;
mod properties;
mod query;
mod substitution;
mod table_readers;
pub(crate) mod text_scores;
mod volatility;
pub mod walk;

use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

pub use change::*;
pub use expr::*;
pub use files::{FileFormat, Files};
pub use keyed_relations::{KeyCondition, KeyValues, KeyedRelation};
pub use query::*;
use sqlparser::tokenizer::Span;
pub use table_readers::TableReaders;
pub use text_scores::{SCORE_OPERATOR, TextScore};

use crate::{SqlError, Type};

/// A bound query or data-modifying statement.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Statement {
    Query(Box<Query>),
    Change(Box<Change>),
}

impl Statement {
    /// Returns the statement's result columns, or `None` for a data-modifying statement without RETURNING.
    pub fn columns(&self) -> Option<&[Column]> {
        match self {
            Statement::Query(query) => Some(&query.columns),
            Statement::Change(change) => change.columns(),
        }
    }
}

/// Identifies a column, a relation or a WITH query within one statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub u32);

/// A column of a bound relation or of a query's result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Column {
    pub id: Id,
    pub name: String,
    pub ty: Type,
    /// The oid of the table or view that the column comes from, and its column number there, from 1. Both are sent to clients.
    pub origin: Option<(u32, i16)>,
    /// The collation of a statement's result column once collations are applied, unless that is the database's default.
    pub collation: Option<quire_types::Collation>,
}

impl Column {
    /// Returns an expression that refers to this column.
    pub fn expr(&self) -> Expr {
        Expr::column(self.id, self.ty)
    }
}

/// A line and column in the statement's text, from 1; line 0 means unknown. All positions compare as equal, so that they do not affect the
/// equality of trees.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub struct Position {
    pub line: u32,
    pub column: u32,
}

impl Position {
    /// Sets this position on an error, unless the error already has one.
    pub fn locate(self, error: SqlError) -> SqlError {
        error.or_at_place(self.line.into(), self.column.into())
    }

    /// Creates an error with this position.
    pub fn error(self, code: &'static str, message: impl Into<String>) -> SqlError {
        self.locate(SqlError::new(code, message))
    }
}

impl From<Span> for Position {
    fn from(span: Span) -> Position {
        Position { line: span.start.line as u32, column: span.start.column as u32 }
    }
}

impl PartialEq for Position {
    fn eq(&self, _: &Position) -> bool {
        true
    }
}

impl Hash for Position {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// A shared reference to one version of a catalog definition, compared and hashed by identity.
#[derive(Clone, Debug)]
pub struct DefinitionRef<T>(pub Arc<T>);

impl<T> Deref for DefinitionRef<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> PartialEq for DefinitionRef<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T> Eq for DefinitionRef<T> {}

impl<T> Hash for DefinitionRef<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

impl Position {
    /// Returns the position this many characters to the left, without leaving the line.
    pub(crate) fn back(self, characters: usize) -> Position {
        Position { column: self.column.saturating_sub(characters as u32).max(1), ..self }
    }
}
