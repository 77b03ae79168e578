//! What the interpreter asks of the session that it runs in.

use std::any::Any;
use std::sync::Arc;

use futures::future::BoxFuture;

use quire_types::SqlType;

use crate::error::{Error, Sqlstate};
use crate::parser::Sql;
use crate::tree::{Conflict, Prepared};
use crate::value::{Scalar, Type, Value};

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
        Sqlstate::of("00000")
    }
}

/// Rows of a statement, and what it did.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Names of its columns; `None` for a statement that gives no rows.
    pub columns: Option<Vec<Arc<str>>>,
    /// The types of these.
    pub types: Vec<SqlType>,
    /// Rows, as many as were asked for.
    pub rows: Vec<Vec<Value>>,
    /// Rows that it gave or changed.
    pub count: u64,
    /// A SELECT, or what is one to a user.
    pub is_select: bool,
}

/// SQL to run, with the values of its parameters.
#[derive(Clone, Copy)]
pub enum Query<'a> {
    /// Prepared.
    Prepared(&'a Prepared),
    /// As text, with `$1` and so on.
    Text(&'a str),
}

/// A name in SQL that a variable has. The host decides whether the name means the variable where it stands.
pub struct Mention {
    /// The parts of the dotted name.
    pub name: Vec<String>,
    /// See [`Scalar::declared`].
    pub declared: Option<(u32, i32)>,
}

/// The values of a statement's parameters.
pub struct Arguments {
    /// In the order of the parameters.
    pub values: Vec<Value>,
    /// The places of fields that their records do not have, with the error for SQL that reads them.
    pub missing: Vec<(usize, Error)>,
}

impl From<Vec<Value>> for Arguments {
    fn from(values: Vec<Value>) -> Arguments {
        Arguments { values, missing: vec![] }
    }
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
    /// Names of the columns.
    fn columns(&self) -> &[Arc<str>];
    /// Some rows; none at the end.
    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Vec<Value>>, Error>>;
}

/// The session that a function runs in.
pub trait Host: Send {
    /// Parses SQL. Each run gets one value for each of the `mentions`.
    fn prepare(&mut self, sql: &str, kind: Sql, mentions: Vec<Mention>, conflict: Conflict) -> Result<Arc<dyn Any + Send + Sync>, Error>;

    /// Runs SQL to its end. At most `rows_max` rows are kept, all are counted.
    fn run<'a>(&'a mut self, query: Query<'a>, values: Arguments, rows_max: usize) -> BoxFuture<'a, Result<Outcome, Error>>;

    /// Begins a query whose rows are wanted a few at a time. It sees the data as it is now.
    fn rows<'a>(&'a mut self, query: Query<'a>, values: Arguments) -> BoxFuture<'a, Result<Box<dyn RowSource>, Error>>;

    /// The value as that type has it, as an assignment does it: 22001, 22003, 42804 and so on if it cannot.
    fn cast<'a>(&'a mut self, value: Value, to: &'a Scalar) -> BoxFuture<'a, Result<Value, Error>>;

    /// What a value looks like as text. `None` for NULL.
    fn text(&mut self, value: &Value) -> Result<Option<String>, Error>;

    /// For each OUT and INOUT argument of the procedure that a CALL means: which of the CALL's references is given there, if one is.
    fn results_of(&mut self, call: &Prepared, values: Arguments) -> Result<Vec<Option<usize>>, Error>;

    /// A type by its name, for values that have none yet.
    fn type_named(&mut self, name: &str) -> Result<Type, Error>;

    /// The items of an array, or with `slice` the arrays of so many dimensions that it is made of. 42804 for what is none, 2202E.
    fn items(&mut self, array: &Value, slice: usize) -> Result<Vec<Value>, Error>;

    /// The value with one of its parts replaced.
    fn replace(&mut self, whole: &Value, parts: &[Part], with: &Value) -> Result<Value, Error>;

    /// Opens a cursor; without a name it gets one. Its name.
    fn open<'a>(
        &'a mut self,
        name: Option<&'a str>,
        query: Query<'a>,
        values: Arguments,
        scroll: Option<bool>,
    ) -> BoxFuture<'a, Result<String, Error>>;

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
