//! Physical operators that pause, count their memory, end when their statement is cancelled, and keep PostgreSQL's order of calls and of a
//! union's rows.

pub(crate) mod cancellable_rules;
pub(crate) mod guarded_operators;
pub(crate) mod task_context;
