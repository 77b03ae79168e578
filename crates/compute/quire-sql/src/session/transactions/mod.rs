//! A session's transactions: blocks, savepoints, retries and commit.

pub(crate) mod as_of;
pub(super) mod attempts;
pub(crate) mod closing_ids;
pub(super) mod commit;
pub(super) mod joint_statements;
pub(crate) mod runner;
pub(crate) mod savepoints;
pub(crate) mod transaction_block;
pub(crate) mod transaction_control;
pub(crate) mod two_phase;
