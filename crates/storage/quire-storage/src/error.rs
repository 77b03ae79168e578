//! Errors at the start of a storage node.

use quire_types::NodeId;

/// The reason that a storage node failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The storage node's options contradict each other. Holds the error message.
    #[error("{0}")]
    Options(String),
    /// The listen address is reachable from other machines, but the node has no certificates.
    #[error(
        "{0} can be reached from other machines, and whoever reaches a storage node may do everything: give it certificates (--node-ca, --node-cert, \
         --node-key; `quire admin certs` makes them), or say --insecure"
    )]
    Open(String),
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {error}")]
    Listen { address: String, error: std::io::Error },
    /// The data directory cannot be used.
    #[error("cannot use the data directory {dir}: {reason}")]
    DataDir { dir: String, reason: String },
    /// The object store cannot be used.
    #[error("cannot use the object store: {0}")]
    ObjectStore(String),
    /// The bucket that has the log cannot be used.
    #[error("cannot use the log store: {0}")]
    LogStore(String),
    /// The node cannot be the standby that its options describe.
    #[error("cannot follow the primary: {0}")]
    Standby(String),
    /// The node was told to stop while it waited for a log in a bucket. This is no failure.
    #[error("this storage node was stopped before it owned the log")]
    StoppedWaiting,
    /// The node stopped for a reason that a restart would not fix.
    #[error("this storage node cannot go on: {0}")]
    Ended(String),
    /// This node was removed from the storage group.
    #[error(
        "node {0} was removed from the storage group, and its number is not given again: a new node needs another one, and an empty data directory"
    )]
    Removed(NodeId),
    /// Raft failed to start.
    #[error("cannot start the Raft group: {0}")]
    Raft(String),
}
