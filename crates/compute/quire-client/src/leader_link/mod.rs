//! The node's standing exchange with the leader, which keeps the last read view and the state of locks current.

pub(crate) mod leader_watch;
mod snapshot_calls;
pub(crate) mod snapshot_requests;
