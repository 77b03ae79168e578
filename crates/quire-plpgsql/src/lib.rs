//! PL/pgSQL: from a function's text to what it does.
//!
//! [`parse`] reads a body into a tree whose names are settled, and [`run`] runs it. SQL in it is nobody's business here: a [`Host`] — the session —
//! prepares and runs it, with the variables that it names as parameters. The host computes an expression without a query where
//! it can, so a loop that counts awaits nothing.
//!
//! The crate knows no planner, no catalog and no clock.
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
pub use tree::{Argument, Conflict, Expression, Function, Kind, Mode, Prepared, Signature};

mod parser;
pub use parser::{Known, Sql, parse};

mod query;
pub use query::{Query, Variables};

mod host;
pub use host::{Column, Columns, Computed, Direction, Host, Mention, Notice, Outcome, Part, RowSource, Severity};

mod run;
pub use run::{Call, Returned, TriggerCall, run};
