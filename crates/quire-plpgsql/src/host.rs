//! What the interpreter asks of the session that it runs in.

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

/// How far a message reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// DEBUG1.
    Debug,
    /// For the server's log.
    Log,
    /// INFO: always for the client.
    Info,
    /// NOTICE.
    Notice,
    /// WARNING.
    Warning,
    /// It ends the function.
    Exception,
}

/// A message for the client that is no error.
#[derive(Clone, Debug)]
pub struct Notice {
    /// How far it reaches.
    pub severity: Severity,
    /// What it says. The code is `00000` if none was given.
    pub error: Error,
}

impl Notice {
    /// The code of messages that have none.
    pub fn no_code() -> Sqlstate {
        Sqlstate::of(sqlstate::SUCCESSFUL_COMPLETION)
    }
}

/// The columns of a result.
pub type Columns = Arc<[Column]>;

/// One column of a result.
#[derive(Debug)]
pub struct Column {
    /// Its name.
    pub name: Arc<str>,
    /// Its type.
    pub ty: SqlType,
    /// Its collation, unless that is the database's.
    pub collation: Option<Collation>,
}

/// The first row of a statement, and what the statement did.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// `None` for a statement that gives no rows.
    pub columns: Option<Columns>,
    /// The first row, if rows were asked for.
    pub row: Option<Vec<Value>>,
    /// Rows that it gave or changed.
    pub count: u64,
    /// A SELECT, or what is one to a user.
    pub is_select: bool,
}

/// What the host makes of an expression without awaiting anything.
pub enum Computed {
    /// The expression's value.
    Value(Value),
    /// The value is the list that the interpreter has named, with this element appended.
    Appended(Value),
    /// Nothing has been computed.
    NeedsQuery,
}

/// A name in SQL that a variable has. The host decides whether the name means the variable where it stands.
pub struct Mention {
    /// The parts of the dotted name.
    pub name: Vec<String>,
    /// See [`crate::Scalar::declared`].
    pub declared: Option<(u32, i32)>,
    /// Where the variable, or the field, gets its collation from.
    pub collation: CollationSource,
}

/// Where FETCH and MOVE go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// So many rows on.
    Forward(i64),
    /// So many back.
    Backward(i64),
    /// To the row of that number.
    Absolute(i64),
    /// So many on, without those in between.
    Relative(i64),
    /// All that follow.
    ForwardAll,
    /// All before.
    BackwardAll,
}

/// A part of a value that is assigned to.
#[derive(Clone, Debug)]
pub enum Part {
    /// `[i]`
    Index(Value),
    /// `[i:j]`
    Slice(Option<Value>, Option<Value>),
    /// `.a`
    Field(Arc<str>),
}

/// Rows that come a few at a time.
pub trait RowSource: Send {
    /// The columns.
    fn columns(&self) -> Columns;
    /// Some rows; none at the end.
    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>>;
}

/// The session that a function runs in.
pub trait Host: Send {
    /// Parses SQL. Each run gets one value for each of the `mentions`.
    fn prepare(&mut self, sql: &str, kind: Sql, mentions: Vec<Mention>, conflict: Conflict) -> Result<Box<dyn Any + Send + Sync>, Error>;

    /// Computes an expression if that needs no query. `list` is the place of an argument to which the interpreter can append.
    fn compute(&mut self, query: &Query<'_>, list: Option<usize>) -> Result<Computed, Error>;

    /// Runs SQL. A query ends after `rows_max` rows; with 0 it runs to its end, and its rows are only counted.
    fn run<'a>(&'a mut self, query: Query<'a>, rows_max: usize) -> BoxFuture<'a, Result<Outcome, Error>>;

    /// Begins a query whose rows are wanted a few at a time. It sees the data as it is now.
    fn rows<'a>(&'a mut self, query: Query<'a>) -> BoxFuture<'a, Result<Box<dyn RowSource>, Error>>;

    /// The value as that type has it, as an assignment does it: 22001, 22003, 42804 and so on if it cannot.
    /// `declared` is that of a [`crate::Scalar`].
    fn cast(&mut self, value: Value, to: SqlType, declared: Option<(u32, i32)>) -> Result<Value, Error>;

    /// A composite value or a record as a row with fields.
    fn expand(&mut self, row: &RowValue, ty: TypeId) -> Result<Value, Error>;

    /// What a value looks like as text. `None` for NULL.
    fn text(&mut self, value: &Value) -> Result<Option<String>, Error>;

    /// For each OUT and INOUT argument of the procedure that a CALL means: which of the CALL's references is given there, if one is.
    fn results_of(&mut self, call: Query<'_>) -> Result<Vec<Option<usize>>, Error>;

    /// The items of an array, or with `slice` the arrays of so many dimensions that it is made of. 42804 for what is none, 2202E.
    fn items(&mut self, array: &Value, slice: usize) -> Result<Vec<Value>, Error>;

    /// The value with one of its parts replaced.
    fn replace(&mut self, whole: Value, parts: &[Part], with: Value) -> Result<Value, Error>;

    /// Opens a cursor; without a name it gets one. Its name.
    fn open<'a>(&'a mut self, name: Option<&'a str>, query: Query<'a>, scroll: Option<bool>) -> BoxFuture<'a, Result<String, Error>>;

    /// Rows of a cursor (34000 if there is none), or with `is_move` only their number.
    fn fetch<'a>(&'a mut self, cursor: &'a str, direction: Direction, is_move: bool) -> BoxFuture<'a, Result<Outcome, Error>>;

    /// All that is left of a cursor, a few rows at a time.
    fn cursor_rows(&mut self, cursor: &str) -> Result<Box<dyn RowSource>, Error>;

    /// Closes a cursor. 34000.
    fn close(&mut self, cursor: &str) -> Result<(), Error>;

    /// Whether a cursor of that name is open.
    fn is_open(&self, cursor: &str) -> bool;

    /// Begins what can be undone by itself.
    fn begin(&mut self) -> BoxFuture<'_, Result<(), Error>>;

    /// Ends it: what was done stays or is undone.
    fn end(&mut self, keeps: bool) -> BoxFuture<'_, Result<(), Error>>;

    /// COMMIT or ROLLBACK, and the next transaction. 2D000 where there is none to be ended.
    fn end_transaction(&mut self, commits: bool, chains: bool) -> BoxFuture<'_, Result<(), Error>>;

    /// For the client, who gets it when the statement is over. 53200 if there is no room for it until then.
    fn notice(&mut self, notice: Notice) -> Result<(), Error>;

    /// Whether the setting `plpgsql.check_asserts` is on.
    fn checks_asserts(&self) -> bool;

    /// Bytes that the function's variables and rows hold now. 53200 if there is no room for them.
    fn holds(&mut self, bytes: usize) -> Result<(), Error>;

    /// Lets others work. A statement that is to stop does not come back from here.
    fn pause(&mut self) -> BoxFuture<'_, ()>;
}
