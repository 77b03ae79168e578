//! Errors at the start of a storage node.

use quire_types::NodeId;

/// Why a storage node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// Strangers could reach the address, and do everything.
    #[error(
        "{0} can be reached from other machines, and whoever reaches a storage node may do everything: give it certificates (--node-ca, --node-cert, \
         --node-key; `quire admin certs` makes them), or say --insecure"
    )]
    Open(String),
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The address.
        address: String,
        /// Why.
        error: std::io::Error,
    },
    /// The data directory cannot be used.
    #[error("cannot use the data directory {dir}: {reason}")]
    DataDir {
        /// The directory.
        dir: String,
        /// Why.
        reason: String,
    },
    /// The object store cannot be used.
    #[error("cannot use the object store: {0}")]
    ObjectStore(String),
    /// The node stopped, and would stop again.
    #[error("this storage node cannot go on: {0}")]
    Ended(String),
    /// The group goes on without this node.
    #[error(
        "node {0} was removed from the storage group, and its number is not given again: a new node needs another one, and an empty data directory"
    )]
    Removed(NodeId),
    /// Raft does not start.
    #[error("cannot start the Raft group: {0}")]
    Raft(String),
}
