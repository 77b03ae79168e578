//! Row programs: small queries that are compiled once and run over single rows, without DataFusion.
//!
//! `prepared_query` is the entry point. `survey` rejects what only DataFusion can run. `planning` chooses indexes and the join order, and
//! rejects large queries. `compiler` turns the `plan` into `code`, which `machine` runs. `expr` and `aggregates` compute values.

pub(crate) mod aggregates;
mod code;
mod compiler;
mod conditions;
pub(crate) mod explain;
pub(crate) mod expr;
pub(crate) mod keyed_row;
mod machine;
mod plan;
pub(crate) mod planned_run;
mod planning;
pub(crate) mod prepared_query;
mod survey;
mod unused_columns;
