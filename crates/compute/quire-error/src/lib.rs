//! The error that a client receives: SQLSTATE, message, detail, hint and position.
#![forbid(unsafe_code)]

use std::fmt;
use std::ops::{Deref, DerefMut};

use quire_types::{SchemaId, TableDef, TableId};

mod names;
mod notice;
pub mod sqlstate;
pub use names::{is_plain_name, is_reserved, quoted};
pub use notice::Notice;

/// An error with the fields of PostgreSQL's error response. quire-pg sends it to the client.
///
/// The fields are boxed to keep every `Result` small.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError(Box<ErrorFields>);

/// The fields of an [`SqlError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorFields {
    /// The error's five-character SQLSTATE.
    pub code: &'static str,
    /// The error's primary message: lower case, no full stop.
    pub message: String,
    /// The error's DETAIL: a secondary message with more information.
    pub detail: Option<String>,
    /// The error's HINT: advice on how to solve the problem.
    pub hint: Option<String>,
    /// Character position in the query text, from 1.
    pub position: Option<usize>,
    /// The error's line and column, counted from 1. The session, which has the query text, converts them to a character position.
    place: Option<(u64, u64)>,
    /// The error's CONTEXT, such as `COPY t, line 3, column b: "x"`.
    pub context: Option<String>,
    /// The schema, table, column and constraint that the error is about.
    pub object: ErrorObject,
    /// The text of a statement that failed inside a function, and the character position of the error in that text.
    pub inner: Option<Box<(String, usize)>>,
    /// The values of rows that the error is about.
    pub values: RowValues,
}

/// Whether an error exposes row values. The session removes the values that its role may not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowValues {
    /// The error's detail may contain a key value, and the role's privilege to read that value has not been checked yet.
    Unchecked,
    /// A row that violates a constraint of the table, as one text per column. The error's detail is not written yet.
    FailingRow(TableId, Box<[String]>),
    /// The error's detail contains only values that the role may read.
    Checked,
}

/// The database object that an error is about. Drivers expose these fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorObject {
    pub schema: Option<String>,
    /// The id of the schema. The session, which has the catalog, resolves the id to a name.
    pub schema_id: Option<SchemaId>,
    pub table: Option<String>,
    pub column: Option<String>,
    pub constraint: Option<String>,
    pub datatype: Option<String>,
}

impl SqlError {
    /// Creates an error with a SQLSTATE and a message.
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

    /// Unboxes the error's fields.
    pub fn into_fields(self) -> ErrorFields {
        *self.0
    }

    /// Sets the error's DETAIL.
    pub fn with_detail(mut self, detail: impl Into<String>) -> SqlError {
        self.detail = Some(detail.into());
        self
    }

    /// Attaches the row that violates a constraint to the error.
    pub fn with_failing_row(mut self, table: TableId, values: Vec<String>) -> SqlError {
        self.values = RowValues::FailingRow(table, values.into());
        self
    }

    /// Sets the error's HINT.
    pub fn with_hint(mut self, hint: impl Into<String>) -> SqlError {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the error's position in the query text, in characters from 1.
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

    /// Sets the line and column of the error, both counted from 1, unless they are already set. Line 0 means that the place is unknown.
    pub fn or_at_place(mut self, line: u64, column: u64) -> SqlError {
        if line > 0 {
            self.place.get_or_insert((line, column));
        }
        self
    }

    /// Clears the error's line and column. Used when they refer to a text other than the client's statement.
    pub fn without_place(mut self) -> SqlError {
        self.place = None;
        self
    }

    /// Converts the error's line and column to a character position in the query text `source`.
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

    /// Appends a line to the error's CONTEXT.
    pub fn with_context(mut self, context: impl Into<String>) -> SqlError {
        let context = context.into();
        self.context = Some(self.context.take().map_or(context.clone(), |inner| format!("{inner}\n{context}")));
        self
    }

    /// Sets the table and schema that the error is about.
    pub fn on_table(mut self, table: &TableDef) -> SqlError {
        self.object.table = Some(table.name.clone());
        self.object.schema_id = Some(table.schema);
        self
    }

    /// Sets the column that the error is about.
    pub fn on_column(mut self, column: &str) -> SqlError {
        self.object.column = Some(column.to_string());
        self
    }

    /// Sets the constraint that the error is about.
    pub fn on_constraint(mut self, constraint: &str) -> SqlError {
        self.object.constraint = Some(constraint.to_string());
        self
    }

    /// Creates a syntax error (42601).
    pub fn syntax(message: impl Into<String>) -> SqlError {
        SqlError::new(sqlstate::SYNTAX_ERROR, message)
    }

    /// Creates the error "… is not supported" (0A000).
    pub fn unsupported(what: impl fmt::Display) -> SqlError {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// Creates an internal error (XX000), which indicates a bug.
    pub fn internal(message: impl Into<String>) -> SqlError {
        SqlError::new(sqlstate::INTERNAL_ERROR, message)
    }

    /// Creates the error for a statement in an aborted transaction block (25P02).
    pub fn aborted_block() -> SqlError {
        SqlError::new(
            sqlstate::IN_FAILED_SQL_TRANSACTION,
            "current transaction is aborted, commands ignored until end of transaction block",
        )
    }

    /// Creates the error for a statement that the user has cancelled (57014).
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

/// Converts a line and column to a character position in a text. All three are counted from 1.
pub fn character_position(text: &str, line: usize, column: usize) -> Option<usize> {
    let before: usize = text.split_inclusive('\n').take(line.checked_sub(1)?).map(|l| l.chars().count()).sum();
    Some(before + column)
}
