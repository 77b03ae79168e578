//! PL/pgSQL in a session: the host of the `quire-plpgsql` interpreter, DO, and user-defined functions and triggers.

mod assignments;
pub(crate) mod block;
pub(crate) mod errors;
mod expressions;
pub(crate) mod function_cache;
pub(crate) mod functions;
pub(crate) mod host;
pub(crate) mod results;
mod shared_snapshots;
pub(crate) mod sql_text;
mod triggers;
pub(crate) mod types;
pub(crate) mod values;
mod variants;
