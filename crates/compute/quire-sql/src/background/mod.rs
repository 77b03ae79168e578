//! What a compute node runs beside the SQL statements of its clients: scheduled jobs, refreshes of materialized views, builds of index
//! runs, the expiry and the metering of databases, the warm-up, and the streams of replication connections. This work uses sessions, and
//! no session uses it.

pub(crate) mod jobs;
pub(crate) mod metering;
mod refreshing;
pub(crate) mod replication;
mod run_builder;
mod sessions;
pub(crate) mod startup;
pub(crate) mod warm_start;
