//! The engine of a compute node: its creation, its memory pool, and the contexts of its sessions.

pub(super) mod contexts;
pub(crate) mod index_scopes;
pub(crate) mod memory_pool;
pub(crate) mod startup;
pub(crate) mod warm_up;
