//! What event triggers learn about a statement: its command tag, and the objects that it has created, altered or dropped.
//!
//! The crate runs no function and changes no catalog. A [`Ddl`] is read from a statement's syntax before the statement runs. Afterwards it
//! compares the catalogs before and after, and gives the rows of `pg_event_trigger_ddl_commands` and `pg_event_trigger_dropped_objects`. So
//! the code of the statements knows nothing of events. The session puts the rows into an [`Event`], where those functions find them.
#![forbid(unsafe_code)]

mod tags;
pub use tags::{check_tag, fires};

mod context;
pub use context::{Context, SystemCatalogs};

mod objects;

mod descriptions;

mod statements;
pub use statements::Ddl;

mod commands;

mod drops;

mod rewrites;
pub use rewrites::rewrite_reason;

mod event;
pub use event::{Event, EventState, RunningDdl};

#[cfg(test)]
mod tests;
