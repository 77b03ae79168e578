//! What a client is told when something fails: SQLSTATE, message, detail, hint, position.
#![forbid(unsafe_code)]

use std::fmt;
use std::ops::{Deref, DerefMut};

use quire_types::{SchemaId, TableDef, TableId};

mod names;
mod notice;
pub mod sqlstate;
pub use names::{is_reserved, quoted};
pub use notice::Notice;

/// An error in Postgres' terms. Made here and in the engine, printed by the door.
///
/// The fields are boxed, because each result of each call would otherwise be as large as they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError(Box<ErrorFields>);

/// What an [`SqlError`] says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorFields {
    /// SQLSTATE, five characters.
    pub code: &'static str,
    /// Primary message: lower case, no full stop.
    pub message: String,
    /// What exactly.
    pub detail: Option<String>,
    /// What to do.
    pub hint: Option<String>,
    /// Character position in the query text, from 1.
    pub position: Option<usize>,
    /// The same as line and column, from 1, until the session that has the text turns it into a position.
    place: Option<(u64, u64)>,
    /// Where it happened (`COPY t, line 3, column b: "x"`).
    pub context: Option<String>,
    /// The schema, table, column and constraint concerned.
    pub object: ErrorObject,
    /// A statement that a function ran, and the character of it at which the error is.
    pub inner: Option<Box<(String, usize)>>,
    /// The values of rows that the error is about.
    pub values: RowValues,
}

/// The values of rows in an error. The session decides which of them its role may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowValues {
    /// The detail may name a key.
    Unchecked,
    /// A row that a table refuses, as text by column. The error has no detail yet.
    FailingRow(TableId, Box<[String]>),
    /// The detail shows only what the role may read.
    Checked,
}

/// The object that an error is about, for drivers that show it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorObject {
    /// Schema name.
    pub schema: Option<String>,
    /// The schema, until the session that has the catalog names it.
    pub schema_id: Option<SchemaId>,
    /// Table name.
    pub table: Option<String>,
    /// Column name.
    pub column: Option<String>,
    /// Constraint name.
    pub constraint: Option<String>,
    /// Type name.
    pub datatype: Option<String>,
}

impl SqlError {
    /// An error with a code and a message.
    #[cold]
    pub fn new(code: &'static str, message: impl Into<String>) -> SqlError {
        SqlError(Box::new(ErrorFields {
            code,
            message: message.into(),
            detail: None,
            hint: None,
            position: None,
            place: None,
            context: None,
            object: ErrorObject::default(),
            inner: None,
            values: RowValues::Unchecked,
        }))
    }

    /// Takes the error apart.
    pub fn into_fields(self) -> ErrorFields {
        *self.0
    }

    /// Adds a detail.
    pub fn with_detail(mut self, detail: impl Into<String>) -> SqlError {
        self.detail = Some(detail.into());
        self
    }

    /// Adds the row that a constraint refuses.
    pub fn with_failing_row(mut self, table: TableId, values: Vec<String>) -> SqlError {
        self.values = RowValues::FailingRow(table, values.into());
        self
    }

    /// Adds a hint.
    pub fn with_hint(mut self, hint: impl Into<String>) -> SqlError {
        self.hint = Some(hint.into());
        self
    }

    /// Adds a position, in characters from 1.
    pub fn at(mut self, position: usize) -> SqlError {
        self.position = Some(position);
        self
    }

    /// Sets the line and column of the error, both counted from 1. Line 0 means that the place is unknown.
    pub fn at_place(mut self, line: u64, column: u64) -> SqlError {
        if line > 0 {
            self.place = Some((line, column));
        }
        self
    }

    /// Adds a place, line and column from 1, unless there is one. Line 0 is nowhere.
    pub fn or_at_place(mut self, line: u64, column: u64) -> SqlError {
        if line > 0 {
            self.place.get_or_insert((line, column));
        }
        self
    }

    /// Forgets the place: the text it is in is not the statement's.
    pub fn without_place(mut self) -> SqlError {
        self.place = None;
        self
    }

    /// Turns the place into a position in the query text.
    pub fn located_in(mut self, source: &str) -> SqlError {
        if let (None, Some((line, column))) = (self.position, self.place.take()) {
            // The place of an operator is known only as the end of the last name or literal before it.
            let skips = !self.message.starts_with("syntax error");
            let is_gap = |c: &char| skips && (c.is_whitespace() || matches!(*c, ')' | ']'));
            let found = character_position(source, line as usize, column as usize);
            self.position = found.map(|at| at + source.chars().skip(at.saturating_sub(1)).take_while(is_gap).count());
        }
        self
    }

    /// Adds a context line below those that there are.
    pub fn with_context(mut self, context: impl Into<String>) -> SqlError {
        let context = context.into();
        self.context = Some(self.context.take().map_or(context.clone(), |inner| format!("{inner}\n{context}")));
        self
    }

    /// Names the table concerned.
    pub fn on_table(mut self, table: &TableDef) -> SqlError {
        self.object.table = Some(table.name.clone());
        self.object.schema_id = Some(table.schema);
        self
    }

    /// Names the column concerned.
    pub fn on_column(mut self, column: &str) -> SqlError {
        self.object.column = Some(column.to_string());
        self
    }

    /// Names the constraint concerned.
    pub fn on_constraint(mut self, constraint: &str) -> SqlError {
        self.object.constraint = Some(constraint.to_string());
        self
    }

    /// 42601, for text that does not parse.
    pub fn syntax(message: impl Into<String>) -> SqlError {
        SqlError::new(sqlstate::SYNTAX_ERROR, message)
    }

    /// 0A000, for what Quire does not do (yet).
    pub fn unsupported(what: impl fmt::Display) -> SqlError {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// XX000: a bug.
    pub fn internal(message: impl Into<String>) -> SqlError {
        SqlError::new(sqlstate::INTERNAL_ERROR, message)
    }

    /// 25P02.
    pub fn aborted_block() -> SqlError {
        SqlError::new(
            sqlstate::IN_FAILED_SQL_TRANSACTION,
            "current transaction is aborted, commands ignored until end of transaction block",
        )
    }

    /// 57014.
    pub fn cancelled() -> SqlError {
        SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to user request")
    }
}

impl Deref for SqlError {
    type Target = ErrorFields;

    fn deref(&self) -> &ErrorFields {
        &self.0
    }
}

impl DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut ErrorFields {
        &mut self.0
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for SqlError {}

impl From<quire_kit::cancel::Cancelled> for SqlError {
    fn from(_: quire_kit::cancel::Cancelled) -> SqlError {
        SqlError::cancelled()
    }
}

/// The position in a text, in characters from 1, of a line and column from 1.
pub fn character_position(text: &str, line: usize, column: usize) -> Option<usize> {
    let before: usize = text.split_inclusive('\n').take(line.checked_sub(1)?).map(|l| l.chars().count()).sum();
    Some(before + column)
}
