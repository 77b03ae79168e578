//! The physical operators that Quire adds to DataFusion's, and what a running plan needs around them. This crate knows no tables or
//! sessions.
//!
//! `grouping`, `join`, `searching_join`, `sort` and `window` are faster replacements for DataFusion's operators. They are chosen when a
//! plan is finished, on the node that runs it. So optimizer rules, cached plans and the tasks of distributed queries know only DataFusion's
//! operators. Each operator returns the rows of the one that it replaces, in the same partitions, and a property test compares the two.
//! Only below a sort with a limit may an aggregation omit groups, which the sort would drop. Each operator holds no more
//! memory than its `allowance`, and writes its other rows to files (`spill`). `as_of_search` alone changes a plan's shape.
//!
//! `guarded_operators` wraps a finished plan's operators, so that they yield, count their memory, end when their statement is cancelled,
//! and keep PostgreSQL's order of calls and of a union's rows. `task_context` gives a run its limits, the tasks of a run carry their
//! statement's cancellation and `phases`, and `errors` converts a run's failure to PostgreSQL's error. `database_memory` limits what the
//! queries of one database hold together.
#![forbid(unsafe_code)]

mod allowance;

mod as_of_search;
pub use as_of_search::AsOfSearches;

mod decimals;
pub use decimals::with_narrow_decimals;

mod executor;
pub use executor::executor_of;

mod expressions;
pub use expressions::only_adds_constants;

mod given_rows;

mod grouping;
pub use grouping::{GroupingOptions, PackedRows, aggregate_of, with_groupings};

pub mod framed;
pub mod join;
mod searching_join;
mod sort;
mod spill;
mod window;
pub use window::carried;

pub mod fresh_operators;
pub mod guarded_operators;

pub mod cancellable_rules;
pub mod database_memory;
pub mod errors;
pub mod held_rows;
pub mod key_memory;
pub mod phases;
pub mod spill_limits;
pub mod tally;
pub mod task_context;
pub mod waiting_rows;
pub mod wide_rows;
