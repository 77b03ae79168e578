//! PL/pgSQL in a session: what the interpreter of `quire-plpgsql` asks of it, DO, and functions and triggers of users.

mod assignments;
pub(crate) mod block;
pub(crate) mod compiled;
pub(crate) mod errors;
pub(crate) mod function_cache;
pub(crate) mod functions;
pub(crate) mod host;
pub(crate) mod results;
pub(crate) mod sql_text;
pub(crate) mod types;
pub(crate) mod values;
