//! Physical operators that yield, count their memory, end when their statement is cancelled, and keep PostgreSQL's order of calls and of a
//! union's rows; and a join that searches sorted rows.

pub mod cancellable_rules;
pub mod errors;
pub mod framed;
pub mod fresh_operators;
pub mod guarded_operators;
pub mod held_rows;
mod searching_join;
pub mod spill_limits;
pub mod task_context;
pub mod wide_casts;
