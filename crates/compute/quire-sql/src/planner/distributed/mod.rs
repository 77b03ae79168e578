//! Decides whether a query runs on several compute nodes, and hosts the tasks of such queries.

pub(crate) mod distribution;
pub(super) mod distribution_cost;
pub(crate) mod task_host;
