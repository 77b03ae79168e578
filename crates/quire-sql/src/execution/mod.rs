//! Physical operators that pause, count their memory, end when their statement is cancelled, and keep PostgreSQL's order of calls and of a
//! union's rows; and a join that looks for rows in their order.

pub(crate) mod cancellable_rules;
pub(crate) mod errors;
pub(crate) mod framed;
pub(crate) mod fresh_operators;
pub(crate) mod guarded_operators;
pub(crate) mod held_rows;
mod searching_join;
pub(crate) mod spill_limits;
pub(crate) mod task_context;
