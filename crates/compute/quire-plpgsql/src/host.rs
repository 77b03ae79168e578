//! The interface through which the interpreter uses the session that runs it.

use std::any::Any;
use std::sync::Arc;

use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_types::{Collation, SqlType, TypeId};
use quire_values::RowValue;

use crate::error::{Error, Sqlstate};
use crate::parser::Sql;
use crate::query::Query;
use crate::tree::Conflict;
use crate::value::{CollationSource, Value};

/// The level of a RAISE statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// `RAISE DEBUG`, which has the level DEBUG1.
    Debug,
    /// `RAISE LOG`, a message for the server's log.
    Log,
    /// `RAISE INFO`, a message that is always sent to the client.
    Info,
    /// `RAISE NOTICE`.
    Notice,
    /// `RAISE WARNING`.
    Warning,
    /// `RAISE EXCEPTION`, an error that aborts the function.
    Exception,
}

/// A message for the client that is not an error.
#[derive(Clone, Debug)]
pub struct Notice {
    /// The message's level, such as NOTICE or WARNING.
    pub severity: Severity,
    /// The notice's message and other fields. The SQLSTATE is `00000` if RAISE gave none.
    pub error: Error,
}

impl Notice {
    /// Returns `00000`, the SQLSTATE of a notice that was raised without a code.
    pub fn no_code() -> Sqlstate {
        Sqlstate::of(sqlstate::SUCCESSFUL_COMPLETION)
    }
}

/// The columns of a query result.
pub type Columns = Arc<[Column]>;

/// One column of a query result.
#[derive(Debug)]
pub struct Column {
    pub name: Arc<str>,
    pub ty: SqlType,
    /// The column's collation. `None` means the database's default.
    pub collation: Option<Collation>,
}

/// The result of an SQL statement: its columns, first row and row count.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The result columns. `None` for a statement that returns no rows.
    pub columns: Option<Columns>,
    /// The first result row, if the caller asked for rows.
    pub row: Option<Vec<Value>>,
    /// The number of rows that the statement returned or changed.
    pub count: u64,
    /// Whether the statement is a SELECT, or looks like one to the user. If its result has no destination, the error then suggests PERFORM.
    pub is_select: bool,
}

/// The result of the SQL engine's attempt to evaluate a PL/pgSQL expression synchronously, without running a query.
pub enum SyncEvaluation {
    /// The expression's value.
    Value(Value),
    /// The expression appends this element to an array variable. The PL/pgSQL interpreter, which named the variable, does the append in
    /// place.
    Appended(Value),
    /// The expression was not evaluated, because it must run as a query.
    NeedsQuery,
}

/// A name in a PL/pgSQL function's SQL that matches a variable. The SQL engine decides whether the name refers to the variable at that
/// position.
pub struct Mention {
    /// The parts of the dotted name.
    pub name: Vec<String>,
    /// The OID and type modifier of the variable's declared type, if its `SqlType` does not determine them. See
    /// [`crate::Scalar::declared`].
    pub declared: Option<(u32, i32)>,
    /// The source of the collation of the variable or field.
    pub collation: CollationSource,
}

/// The direction and distance of a FETCH or MOVE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Moves the cursor forward by this many rows.
    Forward(i64),
    /// Moves the cursor backward by this many rows.
    Backward(i64),
    /// Moves the cursor to the row with this number.
    Absolute(i64),
    /// Moves the cursor by this offset, without returning the rows in between.
    Relative(i64),
    /// Moves the cursor over all remaining rows.
    ForwardAll,
    /// Moves the cursor backward over all earlier rows.
    BackwardAll,
}

/// One evaluated subscript or field name in the target of an assignment.
#[derive(Clone, Debug)]
pub enum Part {
    /// An array subscript: `[i]`.
    Index(Value),
    /// An array slice with optional bounds: `[i:j]`.
    Slice(Option<Value>, Option<Value>),
    /// A field of a composite value: `.a`.
    Field(Arc<str>),
}

/// A stream of result rows, read in batches.
pub trait RowSource: Send {
    /// Returns the columns of the result.
    fn columns(&self) -> Columns;
    /// Returns the next batch of rows. An empty batch ends the result.
    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>>;
}

/// The session that runs a PL/pgSQL function, and executes the function's SQL.
pub trait Host: Send {
    /// Parses embedded SQL for later execution. `mentions` are the SQL's references to PL/pgSQL variables, and each execution gets one
    /// value for each of them.
    fn prepare(&mut self, sql: &str, kind: Sql, mentions: Vec<Mention>, conflict: Conflict) -> Result<Box<dyn Any + Send + Sync>, Error>;

    /// Evaluates an expression synchronously, unless it needs a query. `list` is the index of an array argument to which the interpreter
    /// can append in place.
    fn compute(&mut self, query: &Query<'_>, list: Option<usize>) -> Result<SyncEvaluation, Error>;

    /// Executes SQL. A query stops after `rows_max` rows. With `rows_max` 0 it runs to completion, and its rows are only counted.
    fn run<'a>(&'a mut self, query: Query<'a>, rows_max: usize) -> BoxFuture<'a, Result<Outcome, Error>>;

    /// Starts a query whose rows are read in batches. The query sees the data as of this call.
    fn rows<'a>(&'a mut self, query: Query<'a>) -> BoxFuture<'a, Result<Box<dyn RowSource>, Error>>;

    /// Starts the statement at `place` of dynamic SQL, which may have several, like [`Host::rows`]. Also returns whether it is the last.
    fn rows_of_statement<'a>(
        &'a mut self,
        sql: &'a str,
        values: &'a [Value],
        place: usize,
    ) -> BoxFuture<'a, Result<(Box<dyn RowSource>, bool), Error>>;

    /// Applies an assignment cast to a value. Fails with 22001, 22003, 42804 or the like if the value does not fit. `declared` is
    /// [`crate::Scalar::declared`] of the target.
    fn cast(&mut self, value: Value, to: SqlType, declared: Option<(u32, i32)>) -> Result<Value, Error>;

    /// Splits a stored composite value or record into a row with named fields.
    fn expand(&mut self, row: &RowValue, ty: TypeId) -> Result<Value, Error>;

    /// Formats a value as text. Returns `None` for NULL.
    fn text(&mut self, value: &Value) -> Result<Option<String>, Error>;

    /// Returns, for each OUT and INOUT parameter of the procedure in a CALL, the index of the variable reference that is passed for it, if
    /// any.
    fn results_of(&mut self, call: Query<'_>) -> Result<Vec<Option<usize>>, Error>;

    /// Returns the elements of an array for FOREACH, or its subarrays of `slice` dimensions. Fails with 42804 if the value is not an array,
    /// and with 2202E for an invalid `slice`.
    fn items(&mut self, array: &Value, slice: usize) -> Result<Vec<Value>, Error>;

    /// Returns `whole` with the element, slice or field at the path `parts` replaced by `with`.
    fn replace(&mut self, whole: Value, parts: &[Part], with: Value) -> Result<Value, Error>;

    /// Opens a cursor and returns its name. A name is generated if none is given.
    fn open<'a>(&'a mut self, name: Option<&'a str>, query: Query<'a>, scroll: Option<bool>) -> BoxFuture<'a, Result<String, Error>>;

    /// Fetches rows from a cursor, or only counts them if `is_move` is set. Fails with 34000 if the cursor does not exist.
    fn fetch<'a>(&'a mut self, cursor: &'a str, direction: Direction, is_move: bool) -> BoxFuture<'a, Result<Outcome, Error>>;

    /// Returns a stream of the remaining rows of a cursor.
    fn cursor_rows(&mut self, cursor: &str) -> Result<Box<dyn RowSource>, Error>;

    /// Closes a cursor. Fails with 34000 if the cursor does not exist.
    fn close(&mut self, cursor: &str) -> Result<(), Error>;

    /// Whether a cursor with this name is open.
    fn is_open(&self, cursor: &str) -> bool;

    /// Begins a subtransaction for a block with exception handlers.
    fn begin(&mut self) -> BoxFuture<'_, Result<(), Error>>;

    /// Ends the innermost subtransaction. Its changes are kept if `keeps` is set, and rolled back otherwise.
    fn end(&mut self, keeps: bool) -> BoxFuture<'_, Result<(), Error>>;

    /// Commits or rolls back the transaction, and begins the next one. Fails with 2D000 where transaction control is not allowed.
    fn end_transaction(&mut self, commits: bool, chains: bool) -> BoxFuture<'_, Result<(), Error>>;

    /// Queues a notice, which the client receives when the statement ends. Fails with 53200 if there is no memory for the notice.
    fn notice(&mut self, notice: Notice) -> Result<(), Error>;

    /// Whether the setting `plpgsql.check_asserts` is on.
    fn checks_asserts(&self) -> bool;

    /// Reports how many bytes the function's variables and result rows now use. Fails with 53200 if that exceeds the memory limit.
    fn report_memory(&mut self, bytes: usize) -> Result<(), Error>;

    /// Yields to other tasks. The future never completes if the statement has been cancelled.
    fn pause(&mut self) -> BoxFuture<'_, ()>;
}
