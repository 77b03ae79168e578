//! Decides which storage nodes `quire dev` starts: those of the data directory, and new ones if more are requested.
//!
//! Node numbers are never reused, so a group that has shrunk and grown again has other numbers than 1, 2 and 3. A node's number determines
//! its directory and its port.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use quire_client::{ClientError, MembershipChange, StorageClient};
use quire_kit::{Shutdown, clock};
use quire_storage::{KnownGroup, known_group};
use quire_types::NodeId;

use crate::{members, ports};

/// The longest wait for a single storage node of an earlier version to upgrade its log's format level, which it must do before other nodes
/// can join.
const LEVEL_RAISE_TIMEOUT: Duration = Duration::from_secs(30);
const ASK_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the name of a storage node's directory within the data directory.
pub(super) fn directory(node: NodeId) -> String {
    format!("storage-{node}")
}

/// Renames the directory of a storage node that was removed from the group, so that it is not started again and can be deleted.
pub(super) fn set_aside(data_dir: &Path, node: NodeId) -> std::io::Result<()> {
    std::fs::rename(data_dir.join(directory(node)), data_dir.join(format!("{}.removed", directory(node))))
}

/// The storage nodes that `quire dev` starts.
pub(super) struct Group {
    pub(super) nodes: Vec<NodeId>,
    /// The address of storage node 1 according to the log. `None` for a new group and for a single node, which may listen anywhere.
    pub(super) stored_address: Option<SocketAddr>,
}

impl Group {
    /// Returns the number of consecutive ports from that of storage node 1 to that of the last storage node.
    pub(super) fn port_count(&self) -> u16 {
        self.nodes.iter().map(|node| u16::try_from(node.0).unwrap_or(u16::MAX)).max().unwrap_or(0)
    }
}

/// Returns a group of `count` nodes: those of the data directory, and new ones if it has fewer.
pub(super) fn read(data_dir: &Path, count: usize) -> anyhow::Result<Group> {
    let directories = directories(data_dir)?;
    let first = Group { nodes: (1..=count as u64).map(NodeId).collect(), stored_address: None };
    // A node with a directory may have been removed just before the last stop, so the logs must be read unless there is a single node.
    if directories.is_empty() || count == 1 && directories.iter().eq(&first.nodes) {
        return Ok(first);
    }
    let known = directories.iter().filter_map(|node| known_group(&data_dir.join(directory(*node)))).max_by_key(|group| group.as_of);
    let Some(known) = known else { return Ok(first) };
    let nodes = choose(&known, count).with_context(|| format!("in {}", data_dir.display()))?;
    Ok(Group { nodes, stored_address: stored_address(&known).filter(|_| count > 1) })
}

/// Derives the address of storage node 1 from that of any member of its group. Only a flag makes a node listen beyond loopback, so another
/// host becomes loopback.
fn stored_address(group: &KnownGroup) -> Option<SocketAddr> {
    let (node, address) = group.members.first_key_value()?;
    let address: SocketAddr = address.parse().ok()?;
    let port = address.port().checked_sub(u16::try_from(node.0 - 1).ok()?)?;
    Some(if address.ip().is_loopback() { SocketAddr::new(address.ip(), port) } else { ports::loopback(port) })
}

fn directories(data_dir: &Path) -> anyhow::Result<BTreeSet<NodeId>> {
    let mut nodes = BTreeSet::new();
    for entry in std::fs::read_dir(data_dir).with_context(|| format!("cannot read {}", data_dir.display()))? {
        let name = entry?.file_name();
        nodes.extend(name.to_str().and_then(|name| name.strip_prefix("storage-")?.parse().ok()).map(NodeId));
    }
    Ok(nodes)
}

fn choose(group: &KnownGroup, count: usize) -> anyhow::Result<Vec<NodeId>> {
    let mut nodes: Vec<NodeId> = group.members.keys().copied().collect();
    if nodes.len() > count {
        let surplus = nodes[count..].iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        bail!(
            "there are {} storage nodes, and --storage-nodes is {count}: start all of them, and let `quire admin members remove {surplus}` make them fewer",
            nodes.len()
        );
    }
    let is_free = |node: &NodeId| !group.members.contains_key(node) && !group.removed.contains(node);
    nodes.extend((1..).map(NodeId).filter(is_free).take(count - group.members.len()));
    Ok(nodes)
}

/// Adds the storage nodes that the group lacks, and waits until all of them are voters or the process stops.
pub(super) async fn join(nodes: &[NodeId], addresses: &[String], stop: &Shutdown) -> anyhow::Result<()> {
    if nodes.len() == 1 {
        return Ok(());
    }
    tokio::select! {
        joined = add_missing(nodes, addresses) => joined.context("the new storage nodes do not join the group"),
        () = stop.triggered() => Ok(()),
    }
}

async fn add_missing(nodes: &[NodeId], addresses: &[String]) -> anyhow::Result<()> {
    let client = StorageClient::new(addresses.to_vec());
    let voters = loop {
        let answers = client.status().await;
        let leader = answers.into_iter().filter_map(|(_, answer)| answer.ok()).find(|status| status.leader == Some(status.node_id));
        match leader {
            Some(leader) => break leader.members.into_iter().filter(|m| m.role != "learner").map(|m| m.node_id).collect::<BTreeSet<_>>(),
            None => clock::sleep(ASK_INTERVAL).await,
        }
    };
    let missing = nodes.iter().copied().zip(addresses.iter().cloned()).filter(|(node, _)| !voters.contains(node));
    let wish = MembershipChange { add: missing.collect(), ..MembershipChange::default() };
    if wish.add.is_empty() {
        return Ok(());
    }
    let end = clock::now() + LEVEL_RAISE_TIMEOUT;
    while matches!(client.change_members(&wish).await, Err(ClientError::NotYet { .. })) && clock::now() < end {
        clock::sleep(ASK_INTERVAL).await;
    }
    members::change(&client, &wish).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn choice(members: &[u64], removed: &[u64], count: usize) -> anyhow::Result<Vec<NodeId>> {
        let group = KnownGroup {
            as_of: 1,
            members: ids(members).into_iter().map(|node| (node, String::new())).collect(),
            voters: ids(members).into_iter().collect(),
            removed: ids(removed).into_iter().collect(),
        };
        choose(&group, count)
    }

    #[test]
    fn a_group_goes_on_and_grows_under_numbers_that_it_never_had() {
        assert_eq!(choice(&[1, 2, 3], &[], 3).ok(), Some(ids(&[1, 2, 3])));
        assert_eq!(choice(&[1], &[], 3).ok(), Some(ids(&[1, 2, 3])));
        assert_eq!(choice(&[1], &[2, 3], 1).ok(), Some(ids(&[1])));
        assert_eq!(choice(&[1], &[2, 3], 3).ok(), Some(ids(&[1, 4, 5])));
    }

    #[test]
    fn the_stored_address_is_that_of_node_one_and_on_loopback() {
        let stored = |node, address: &str| {
            let group = KnownGroup { members: [(NodeId(node), address.to_string())].into(), ..KnownGroup::default() };
            stored_address(&group).map(|address| address.to_string())
        };
        assert_eq!(stored(4, "[::1]:7114").as_deref(), Some("[::1]:7111"));
        assert_eq!(stored(1, "0.0.0.0:7101").as_deref(), Some("127.0.0.1:7101"));
        assert_eq!(stored(1, "storage-1:7101"), None);
    }

    #[test]
    fn nodes_are_not_left_behind_silently() {
        let error = choice(&[1, 2, 3], &[], 1).expect_err("two would be missing").to_string();
        assert!(error.contains("3 storage nodes") && error.contains("members remove 2 3"), "{error}");
    }
}
