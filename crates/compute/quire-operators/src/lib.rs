//! Faster replacements for DataFusion's aggregation, hash join, window and sort operators.
//!
//! They are chosen when a plan is finished, on the node that runs it. So optimizer rules, cached plans and the tasks of distributed queries
//! know only DataFusion's operators. Each operator returns the rows of the one that it replaces, in the same partitions, and a property
//! test compares the two. Only below a sort with a limit may an aggregation omit groups, which the sort would drop. Each operator accounts
//! for its memory. An aggregation or sort that is denied memory hands its rows to DataFusion's operator, which spills. A window spills by
//! itself.
#![forbid(unsafe_code)]

mod decimals;
pub use decimals::with_narrow_decimals;

mod expressions;
pub use expressions::only_adds_constants;

mod given_rows;

mod grouping;
pub use grouping::{GroupingOptions, PackedRows, aggregate_of, with_groupings};

pub mod join;
pub mod sort;
pub mod window;
