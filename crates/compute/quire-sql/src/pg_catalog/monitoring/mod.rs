//! System views of activity, locks, statistics and storage.

pub(super) mod branches;
pub(super) mod cluster_views;
mod fresh_views;
pub(super) mod hidden_rows;
pub(super) mod holds;
pub(super) mod iceberg;
pub(super) mod locks;
pub(super) mod metered;
mod resets;
pub(super) mod slots;
pub(super) mod statements;
pub(super) mod usage;
