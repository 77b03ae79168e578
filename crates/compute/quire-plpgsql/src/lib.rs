//! The parser and interpreter of PL/pgSQL.
//!
//! [`parse`] turns a function body into a tree with resolved variable names, and [`run`] executes the tree. This crate does not interpret
//! embedded SQL. A [`Host`], which is the session, prepares and executes that SQL, with the variables as parameters. The host evaluates an
//! expression without a query where it can, so a counting loop never awaits.
//!
//! The crate uses no planner, no catalog and no clock.
#![forbid(unsafe_code)]

mod error;
pub use error::{Error, Sqlstate};

mod value;
pub use value::{CollationSource, Datum, Row, RowType, Scalar, Type, Value};

mod conditions;
mod keywords;
mod scanner;
mod scope;
pub use scope::{Reference, VariableId};

mod tree;
pub use tree::{Argument, Conflict, Expression, Function, Kind, Mode, PreparedSql, Signature};

mod parser;
pub use parser::{ParseContext, Sql, parse};

mod query;
pub use query::{Query, Variables};

mod host;
pub use host::{Column, Columns, Direction, Host, Mention, Notice, Outcome, Part, RowSource, Severity, SyncEvaluation};

mod run;
pub use run::{Call, EventCall, ReturnValue, TriggerCall, run};
