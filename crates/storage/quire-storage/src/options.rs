//! The options of a storage node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use quire_link::Trust;
use quire_objects::Locations;
use quire_types::NodeId;

use crate::collect::KeepOptions;
use crate::compact::CompactOptions;
use crate::pressure::PressureOptions;
use crate::raft::bucket_log::LogStoreOptions;
use crate::seal::SealOptions;
use crate::standby::StandbyOptions;

/// The configuration of a storage node.
#[derive(Clone, Debug)]
pub struct StorageOptions {
    /// This node's number.
    pub node_id: NodeId,
    /// The address to listen on; port 0 for any free one.
    pub listen: SocketAddr,
    /// All members of the group by number, this node among them, with the addresses that others dial.
    pub peers: BTreeMap<NodeId, String>,
    /// The certificates with which nodes authenticate each other. Without them any client that reaches the address has full access.
    pub trust: Option<Arc<Trust>>,
    /// Whether to allow a non-loopback listen address without certificates.
    pub insecure: bool,
    /// Where the log, the state and the page cache are kept.
    pub data_dir: PathBuf,
    /// URL of the object store.
    pub object_store: String,
    /// The locations of the lake, whose files compute nodes reach through this node.
    pub lake: Locations,
    /// The capacity of the node's on-disk page cache, in bytes.
    pub cache_disk_bytes: u64,
    /// The thresholds at which a table's recently committed rows (its delta) are written out as segments.
    pub seal: SealOptions,
    /// The options of background compaction.
    pub compact: CompactOptions,
    /// How long replaced or dropped rows and segments, and unreferenced objects, are kept before deletion.
    pub keep: KeepOptions,
    /// The limits above which commits are delayed, so that the writing and merging of segments can catch up.
    pub pressure: PressureOptions,
    /// For tests: the percentage of lock requests after which the leader silently drops all locks of the requesting transaction.
    pub forget_locks_percent: u8,
    /// The bucket that has the log, if the data directories of the group do not.
    pub log_store: Option<LogStoreOptions>,
    /// The primary, if the group is or was its standby.
    pub standby: Option<StandbyOptions>,
}
