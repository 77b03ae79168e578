//! The binder: one pass over a syntax tree that decides what each name means and which type each expression has. PostgreSQL calls this
//! parse analysis.
//!
//! A [`Binder`] takes sqlparser's tree and yields a bound [`tree`], with the types of the parameters, the required privileges and the
//! dependencies. Only `scope` looks up names of columns and relations. Only `coerce` and `calls` choose types, by chapter 10 of
//! PostgreSQL's manual. `leniency` lists what is accepted beyond these rules. [`deparse`] prints a bound tree as SQL.
#![forbid(unsafe_code)]

mod binder;
mod builtin_bodies;
pub mod builtins;
mod calls;
mod coerce;
pub mod collations;
pub mod compose;
pub mod deparse;
mod dml;
mod environment;
mod expr;
mod inlining;
mod leniency;
pub mod names;
mod query;
mod scope;
pub mod stored;
pub mod text_objects;
pub mod tree;
mod types;

pub use binder::{Binder, Clause, Columns, Dependency, Findings, LockedRelation, Options, Privilege};
pub use builtin_bodies::{REPLICATION, builtin_body};
pub use calls::TABLEFUNC;
pub use dml::{BoundIndex, StagedQuery, updatable};
pub use environment::{Environment, ExternalRelation, ForeignSignature, VariableConflict, Variables};
pub use inlining::FunctionArguments;
pub use quire_error::SqlError;
pub use scope::{RowVersion, Visibility};
pub use types::{IntervalField, Type};

/// The result of a binding step, with a PostgreSQL error on failure.
pub type Result<T> = std::result::Result<T, SqlError>;
