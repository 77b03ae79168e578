//! How the nodes of a storage group recognize each other's messages: by the log's name or, until a node knows that, by the members it was
//! started with.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quire_proto::v1;
use quire_types::NodeId;
use tonic::Status;

use crate::archive::timelines::Timeline;
use crate::replica::PublishedState;

/// The separator between the member list and a restored log's name in a message's `cluster` field, where older versions look for the name.
const LOG: char = ';';

/// The identity of this node's storage group, used to tag and check Raft messages. Clones share it.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>);

struct Inner {
    /// The member list at this node's start, followed by the log's name if the node was restored.
    started_with: String,
    published: Arc<PublishedState>,
    /// The name of the log that this node is joining, before it has any entries.
    awaited: Mutex<Option<String>>,
    /// The name of the log that this node had found in the object store before this start.
    found_in_store: Option<String>,
}

/// The group identity carried by a Raft message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupIdentity {
    pub(crate) cluster: String,
    /// The name of the sender's log; empty if the sender knows none.
    pub(crate) log: String,
}

impl Cluster {
    pub(crate) fn new(peers: &BTreeMap<NodeId, String>, published: Arc<PublishedState>, found_in_store: Option<String>) -> Cluster {
        let is_restored = Timeline::of(published.agreed().terms().term) != Timeline::default();
        let log = published.log_name().filter(|_| is_restored);
        let started_with = started_with(peers, log.as_deref());
        Cluster(Arc::new(Inner { started_with, published, awaited: Mutex::default(), found_in_store }))
    }

    /// Returns the member list that this node was started with.
    pub(crate) fn started_with(&self) -> &str {
        &self.0.started_with
    }

    /// Records the name of the log that this node is joining.
    pub(crate) fn await_log(&self, log: String) {
        *self.0.awaited.lock() = Some(log);
    }

    /// Returns the name of the log that this node has or is joining.
    pub(crate) fn log(&self) -> Option<String> {
        self.0.published.log_name().or_else(|| self.0.awaited.lock().clone())
    }

    /// Returns the group identity to put in outgoing messages.
    pub(crate) fn group_identity(&self) -> GroupIdentity {
        GroupIdentity { cluster: self.0.started_with.clone(), log: self.log().unwrap_or_default() }
    }

    /// Wraps a Raft payload in a message for node `to`, which is 0 for a reply.
    pub(crate) fn message(&self, to: u64, payload: Bytes) -> v1::RaftMessage {
        let GroupIdentity { cluster, log } = self.group_identity();
        v1::RaftMessage { cluster, log, to, payload, ahead: vec![] }
    }

    /// Rejects a message from another group. Two separately restored nodes have different histories, which Raft would take for the same.
    pub(crate) fn check(&self, theirs: GroupIdentity) -> Result<(), Status> {
        // A founding member may have stopped before it applied the log's name, and the members may have changed since.
        if self.0.found_in_store.as_ref() == Some(&theirs.log) {
            self.0.awaited.lock().get_or_insert_with(|| theirs.log.clone());
        }
        if self.0.published.is_named(&theirs.log) {
            return Ok(());
        }
        check(&self.group_identity(), &theirs).map_err(Status::invalid_argument)
    }
}

fn started_with(peers: &BTreeMap<NodeId, String>, restored: Option<&str>) -> String {
    let peers = peers.iter().map(|(id, address)| format!("{id}={address}")).collect::<Vec<_>>().join(",");
    restored.map_or(peers.clone(), |log| format!("{peers}{LOG}{log}"))
}

impl GroupIdentity {
    /// Splits a storage group's identity into its member list and log name.
    fn parts(&self) -> (&str, Option<&str>) {
        let (peers, restored) = self.cluster.split_once(LOG).map_or((self.cluster.as_str(), None), |(peers, log)| (peers, Some(log)));
        (peers, Some(self.log.as_str()).filter(|log| !log.is_empty()).or(restored))
    }
}

fn check(ours: &GroupIdentity, theirs: &GroupIdentity) -> Result<(), String> {
    match (ours.parts(), theirs.parts()) {
        // Members come and go, and each node knows those of its last start.
        ((_, Some(our_log)), (_, Some(their_log))) if our_log == their_log => Ok(()),
        ((our_peers, Some(our_log)), (their_peers, Some(their_log))) if our_peers == their_peers => Err(format!(
            "this node has the log {our_log}, not {their_log}: restore one storage node only, and start the others with empty data directories"
        )),
        ((_, Some(our_log)), (_, Some(their_log))) => Err(format!("this node is of the group with the log {our_log}, not {their_log}")),
        ((our_peers, _), (their_peers, _)) if our_peers != their_peers => {
            Err(format!("this node is of the group {our_peers}, not of {their_peers}"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group_identity(peers: &[(u64, &str)], restored: Option<&str>, log: &str) -> GroupIdentity {
        let peers = peers.iter().map(|(id, address)| (NodeId(*id), (*address).to_string())).collect();
        GroupIdentity { cluster: started_with(&peers, restored), log: log.to_string() }
    }

    #[test]
    fn only_nodes_of_one_past_hear_each_other() {
        let two = [(1, "a:1"), (2, "b:1")];
        let (empty, first, second) =
            (group_identity(&two, None, ""), group_identity(&two, Some("f1"), "f1"), group_identity(&two, Some("f2"), "f2"));
        assert_eq!(empty.cluster, "1=a:1,2=b:1");
        assert!(check(&empty, &empty).is_ok() && check(&first, &first).is_ok());
        assert!(check(&empty, &first).is_ok() && check(&first, &empty).is_ok(), "who comes with an empty directory has no past");
        assert!(check(&first, &second).is_err_and(|refused| refused.contains("restore one storage node only")));
        let old = GroupIdentity { log: String::new(), ..first.clone() };
        assert!(check(&first, &old).is_ok() && check(&second, &old).is_err(), "an earlier version names a restored log elsewhere");
    }

    #[test]
    fn a_group_keeps_its_name_when_its_members_change() {
        let (one, three) = (group_identity(&[(1, "a:1")], None, "f1"), group_identity(&[(1, "a:1"), (2, "b:1"), (3, "c:1")], None, "f1"));
        assert!(check(&one, &three).is_ok() && check(&three, &one).is_ok());
        assert!(check(&one, &GroupIdentity { log: "f2".into(), ..three.clone() }).is_err());
        assert!(check(&one, &GroupIdentity { log: String::new(), ..three }).is_err(), "who knows no log must know the members");
    }
}
