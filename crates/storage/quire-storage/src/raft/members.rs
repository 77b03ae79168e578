//! Maintains the group's membership: the leader completes interrupted changes, and a removed node detects its removal and stops.
//!
//! No message tells a removed node: its log ends before the entry that removes it. It would ask for votes forever, which is harmless, and
//! serve pages of a database that it no longer follows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quire_kit::{Shutdown, clock};
use quire_log::Level;
use quire_proto::v1;
use quire_types::NodeId;

use super::cluster::Cluster;
use super::follower_lag::FollowerLag;
use super::membership_change::MembershipChanger;
use super::peer_connections::Connector;
use crate::replica::Replica;
use crate::rpc::members;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for asking another node for the group's members.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the background task that maintains the group's membership.
pub(crate) struct MembershipTask {
    pub(crate) node: NodeId,
    /// The members that this node was started with, including itself.
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) cluster: Cluster,
    pub(crate) heard: Arc<FollowerLag>,
    pub(crate) connector: Connector,
    pub(crate) changes: MembershipChanger,
}

/// Maintains the group's membership until `shutdown`, and triggers the shutdown if this node was removed.
pub(crate) async fn run(watch: MembershipTask, shutdown: Shutdown) {
    watch.compare_address();
    loop {
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(LOOK_INTERVAL) => {}
        }
        if watch.replica.is_leader() {
            watch.lead().await;
        } else if watch.heard.check().is_err() && watch.was_removed().await {
            tracing::info!("this node was removed from the storage group: it stops");
            watch.replica.published().leave();
            shutdown.trigger();
            return;
        }
    }
}

impl MembershipTask {
    /// Warns if the group knows this node by a different address than its options give, since the others dial the group's address.
    fn compare_address(&self) {
        let members = self.replica.published().members().addresses;
        if let (Some(known), Some(given)) = (members.get(&self.node.0), self.peers.get(&self.node))
            && members.len() > 1
            && known != given
        {
            tracing::warn!(known, given, "the storage group knows this node by another address than --peers has, and dials that");
        }
    }

    async fn lead(&self) {
        let members = self.replica.published().members();
        self.replica.send_ahead_only_to(|id| members.addresses.contains_key(&id));
        if self.replica.published().agreed().level() < Level::FOURTH {
            return;
        }
        let mut looked_after = self.changes.settle().await;
        if let Some(address) = self.peers.get(&self.node) {
            looked_after = looked_after.and(self.changes.move_alone(self.node.0, address).await);
        }
        if let Err(error) = looked_after {
            tracing::debug!(%error, "the members cannot be looked after yet");
        }
    }

    /// Whether another node knows that this one was removed from the group that it belongs to.
    async fn was_removed(&self) -> bool {
        let mut known = self.replica.published().members().addresses;
        known.extend(self.peers.iter().map(|(id, address)| (id.0, address.clone())));
        let others = known.iter().filter(|(id, _)| **id != self.node.0);
        let asked = others.map(|(_, address)| clock::timeout(ASK_TIMEOUT, members::list(&self.connector, address)));
        let answers: Vec<v1::ListMembersReply> = join_all(asked).await.into_iter().flatten().flatten().collect();
        was_removed(self.node, self.cluster.log().as_deref(), &answers)
    }
}

/// Whether the replies show that the group with this log has removed the node. A node with a lost disk knows no log, and uses its peers'
/// log if they agree on one.
fn was_removed(node: NodeId, log: Option<&str>, answers: &[v1::ListMembersReply]) -> bool {
    let mut theirs = answers.iter().map(|members| members.log.as_str()).filter(|log| !log.is_empty());
    let Some(log) = log.or_else(|| theirs.next().filter(|first| theirs.all(|other| other == *first))) else { return false };
    answers.iter().any(|members| members.log == log && members.removed.contains(&node.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_finds_out_also_with_a_new_disk() {
        let answer = |log: &str, removed: &[u64]| v1::ListMembersReply { log: log.into(), removed: removed.to_vec(), ..Default::default() };
        let (new, old, other) = (answer("a", &[1]), answer("a", &[]), answer("b", &[1]));
        let was_removed = |node, log, answers: &[&v1::ListMembersReply]| {
            let answers: Vec<_> = answers.iter().map(|answer| (*answer).clone()).collect();
            super::was_removed(NodeId(node), log, &answers)
        };
        assert!(was_removed(1, Some("a"), &[&old, &new]) && !was_removed(2, Some("a"), &[&old, &new]));
        assert!(!was_removed(1, Some("a"), &[&old, &other]), "another group has removed a node of this number");
        assert!(was_removed(1, None, &[&answer("", &[]), &old, &new]) && !was_removed(2, None, &[&new]));
        assert!(!was_removed(1, None, &[&old, &other]), "which group is meant is not known");
        assert!(!was_removed(1, None, &[]));
    }
}
