//! The infrastructure of all functions: calls, overloads, result columns and access to the session.

pub(crate) mod array_arguments;
pub(crate) mod call_name;
pub(crate) mod column_builders;
pub(crate) mod distinct_texts;
pub(crate) mod fold;
pub(crate) mod long_constant;
pub(crate) mod missing;
pub(crate) mod native;
pub(super) mod numeric_columns;
pub(crate) mod overloads;
pub(crate) mod prepared;
pub(crate) mod result_limits;
pub(crate) mod session;
pub(crate) mod session_config;
pub(crate) mod session_random;
mod typed;

pub use long_constant::{is_long, shared_constant};
pub use native::{shown_type, sql_error};
pub use overloads::matching_forms;
pub use result_limits::{count_memory_in, out_of_memory};
pub use session::{SessionStyle, SessionTypes, StartTimes, time_context_of};
pub use session_random::SessionRandom;
pub use typed::TypedCall;
