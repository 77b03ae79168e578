//! Operators that run in the place of DataFusion's, where ours are quicker: aggregations, windows and sorts.
//!
//! They are chosen when a plan is finished, on the node that runs it. So the optimizer's rules, cached plans and the tasks of distributed
//! queries know only DataFusion's operators. Each operator gives the rows of the one that it replaces, in the same partitions, and a property
//! test compares the two. Each counts its memory; an aggregation or sort that is refused memory hands its rows to DataFusion's, which spills.
//! A window spills by itself.
#![forbid(unsafe_code)]

mod decimals;
pub use decimals::with_narrow_decimals;

mod expressions;
mod given_rows;

mod grouping;
pub use grouping::{GroupingOptions, PackedRows, aggregate_of, with_groupings};

pub mod sort;
pub mod window;
