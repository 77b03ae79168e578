//! PL/pgSQL in a session: what the interpreter of `quire-plpgsql` asks of it, DO, and functions and triggers of users.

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
