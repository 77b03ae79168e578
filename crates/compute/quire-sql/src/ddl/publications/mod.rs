//! Publications: the tables, columns and rows whose changes logical replication sends.

pub(super) mod dependents;
mod members;
pub(super) mod statements;
