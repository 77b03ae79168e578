//! The storage group as the client knows it: its nodes and page servers, the connections to them, and the leader.

pub(crate) mod leader;
pub(crate) mod node;
pub(crate) mod nodes;
pub(crate) mod page_queue;
pub(crate) mod pauses;
mod placement;
mod shortcuts;
