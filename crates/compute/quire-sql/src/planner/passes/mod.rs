//! Quire's passes over logical plans. `pipeline` lists them in order.

pub(crate) mod aggregates_in_order;
pub(crate) mod long_literals;
pub(crate) mod node_expressions;
pub(crate) mod pipeline;
pub(crate) mod repeated_keys;
pub(super) mod sorted_rows;
pub(super) mod sorted_subqueries;
pub(crate) mod unneeded_sorts;
pub(crate) mod volatile_values;
pub(crate) mod window_keys;
pub(crate) mod windows_in_order;
