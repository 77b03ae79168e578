//! Takes and releases the locks of transactions and sessions, and keeps the node's connection for locks attached to the leader.

mod advisory_stream;
pub(crate) mod attachment;
pub(crate) mod session_locks;
pub(crate) mod transaction_locks;
