//! The engine of a compute node: its startup, its memory pool, its background work and its peers.

pub(super) mod contexts;
pub(crate) mod index_scopes;
pub(crate) mod memory_pool;
pub(crate) mod run_builder;
pub(crate) mod startup;
pub(crate) mod warm_up;
