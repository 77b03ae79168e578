//! Raises the log's feature level when every node of the group supports a higher one.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use quire_kit::{Shutdown, clock};
use quire_log::Level;

use super::peer_connections::Connector;
use crate::replica::Replica;

/// The interval at which the leader asks the other nodes for their supported feature level during an upgrade.
const ASK_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between attempts to raise the feature level in a single-node group, which has no other node to wait for.
const ALONE_INTERVAL: Duration = Duration::from_millis(20);

/// Raises the log's feature level while this node leads, until it is the newest that this version knows.
pub(crate) async fn run(replica: Arc<Replica>, connector: Connector, shutdown: Shutdown) {
    while replica.published().agreed().level() < Level::NEWEST {
        let interval = if is_alone(&replica) { ALONE_INTERVAL } else { ASK_INTERVAL };
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = clock::sleep(interval) => {}
        }
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = Box::pin(once(&replica, &connector)) => {}
        }
    }
}

/// Whether the group has no other node.
pub(crate) fn is_alone(replica: &Replica) -> bool {
    replica.raft().metrics().borrow_watched().membership_config.nodes().count() == 1
}

/// Makes one attempt to raise the feature level, if this node leads and every node supports a higher level.
pub(crate) async fn once(replica: &Replica, connector: &Connector) {
    if !replica.is_leader() {
        return;
    }
    let metrics = replica.raft().metrics().borrow_watched().clone();
    let others = metrics.membership_config.nodes().filter(|(id, _)| **id != metrics.id);
    let asked = others.map(|(_, node)| connector.status(&node.addr));
    let known: Vec<Option<Level>> = join_all(asked).await.into_iter().map(|status| Some(known_by(status?.newest_level))).collect();
    let in_force = replica.published().agreed().level();
    let Some(level) = common(&known).filter(|level| *level > in_force) else { return };
    if let Err(error) = replica.propose_level(level).await {
        tracing::debug!(%error, %level, "cannot raise the level yet");
    }
}

/// Converts a node's reported newest feature level. Versions from before feature levels report 0, which means level 1.
fn known_by(newest_level: u32) -> Level {
    Level(newest_level).max(Level::FIRST)
}

/// Returns the highest feature level that this node and all others support; `None` if a node did not answer.
fn common(others: &[Option<Level>]) -> Option<Level> {
    others.iter().try_fold(Level::NEWEST, |common, known| Some(common.min((*known)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_must_know_a_level() {
        let (old, new, newer) = (Some(known_by(0)), Some(Level::NEWEST), Some(Level(Level::NEWEST.0 + 1)));
        assert_eq!(common(&[]), Some(Level::NEWEST), "alone");
        assert_eq!(common(&[new, newer]), Some(Level::NEWEST));
        assert_eq!(common(&[new, old]), Some(Level::FIRST));
        assert_eq!(common(&[new, None]), None, "who is away may be of any version");
    }
}
