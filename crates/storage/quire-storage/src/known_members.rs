//! Reads the group's membership from a node's data directory, without starting the node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quire_types::NodeId;

use crate::log_damage::LOG;
use crate::raft::codec::decode;
use crate::raft::state_machine::{APPLIED, Applied};
use crate::store::{Family, RocksStore};

/// The storage group's membership as of the last log entry that one node applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownGroup {
    /// The index of the log entry that this membership comes from. If two nodes disagree, the higher index is right.
    pub as_of: u64,
    /// The storage group's members, by node number, with their addresses.
    pub members: BTreeMap<NodeId, String>,
    /// The members that are voters.
    pub voters: BTreeSet<NodeId>,
    /// The nodes that have been removed from the group.
    pub removed: BTreeSet<NodeId>,
}

/// Reads the group's membership from a data directory without changing it. `None` if the node has no membership or it cannot be read.
pub fn known_group(data_dir: &Path) -> Option<KnownGroup> {
    let bytes = match RocksStore::peek(&data_dir.join(LOG), Family::Meta, APPLIED) {
        Ok(bytes) => bytes?,
        Err(error) => {
            // The node itself reports the problem when it starts.
            tracing::debug!(%error, dir = %data_dir.display(), "cannot tell who is in the group");
            return None;
        }
    };
    let group = decode::<Applied>(&bytes).ok()?.group();
    Some(group).filter(|group| !group.members.is_empty())
}
