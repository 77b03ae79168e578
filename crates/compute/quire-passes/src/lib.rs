//! The passes over logical plans that make DataFusion give PostgreSQL's answers: for subqueries, the order of rows and volatile values.
//!
//! A plan comes from a bound query, goes through [`pipeline::before_optimizer`], the optimizer and [`pipeline::after_optimizer`], and then
//! to the physical planner. A correlated subquery that cannot become a join becomes a function, which plans and runs it for the outer rows.
//!
//! This crate knows no session, catalog or SQL text. The rules that only make a plan faster are in quire-optimizer.
#![forbid(unsafe_code)]
// Proving that the futures of planning are `Send` descends through DataFusion's plans.
#![recursion_limit = "256"]

pub mod pipeline;

pub mod correlation;

mod subqueries;
pub use subqueries::per_row_subqueries;

mod plan_nodes;
pub use plan_nodes::{LOCK_ROWS, table_of};

mod aggregates_in_order;
pub use aggregates_in_order::IN_ORDER;

mod small_groupings;
pub use small_groupings::{ChosenPartitions, groups_in_one_partition};

mod long_literals;
mod node_expressions;
mod repeated_keys;
mod sorted_rows;
mod sorted_subqueries;
mod unneeded_sorts;
mod volatile_values;
mod window_keys;
mod windows_in_order;
