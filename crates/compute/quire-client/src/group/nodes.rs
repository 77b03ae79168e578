//! The set of storage nodes: the configured addresses, the group's current members, and its page servers.
//!
//! Members change during a client's life. The client polls the membership, so the configured addresses need to reach the group only once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use quire_kit::clock;
use quire_proto::v1;
use quire_proto::v1::members_client::MembersClient;

use crate::group::node::{Line, Node};
use crate::group::page_queue::PageQueue;
use crate::group::pauses::Pauses;

const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// The configured storage nodes and the last known members of the group.
#[derive(Debug)]
pub(crate) struct Nodes {
    configured: Vec<Arc<Node>>,
    known: Mutex<KnownNodes>,
}

#[derive(Debug)]
struct KnownNodes {
    members: Arc<[Member]>,
    page_servers: Arc<[Member]>,
    /// What the page servers have announced of themselves.
    announced: Vec<v1::PageServer>,
    /// The nodes by the id that each reported. The address that this client reached is preferred to the one that the group lists.
    by_number: BTreeMap<u64, Arc<Node>>,
}

/// A member of the storage group or a page server, with its page queue.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    /// The name by which pages are assigned to the node.
    pub(crate) name: Arc<str>,
    pub(crate) node: Arc<Node>,
    /// The queue of page reads for this node.
    pub(crate) pages: Arc<PageQueue>,
    pub(crate) pauses: Arc<Pauses>,
}

impl Member {
    fn new(node: Arc<Node>) -> Member {
        Member { name: node.address().into(), pages: Arc::new(PageQueue::new(node.clone())), pauses: Arc::default(), node }
    }
}

/// A node and the membership list that it returned.
type Answer = (Arc<Node>, v1::ListMembersReply);

impl Nodes {
    pub(crate) fn new(configured: Vec<Arc<Node>>) -> Nodes {
        let members = configured.iter().cloned().map(Member::new).collect();
        Nodes {
            configured,
            known: Mutex::new(KnownNodes { members, page_servers: Arc::default(), announced: vec![], by_number: BTreeMap::new() }),
        }
    }

    /// Returns the nodes at the configured addresses.
    pub(crate) fn configured(&self) -> &[Arc<Node>] {
        &self.configured
    }

    /// Returns the group's members, or the configured nodes while the membership is unknown.
    pub(crate) fn members(&self) -> Arc<[Member]> {
        self.known.lock().members.clone()
    }

    /// Returns the configured nodes that may succeed the only member of a group, as the spares of a log in a bucket do.
    pub(crate) fn spares(&self) -> Vec<Arc<Node>> {
        let members = self.members();
        let [only] = &members[..] else { return vec![] };
        self.configured.iter().filter(|node| !Arc::ptr_eq(node, &only.node)).cloned().collect()
    }

    /// Makes a spare the only member, until the next poll of the membership.
    pub(crate) fn replace_member(&self, spare: &Arc<Node>) {
        self.known.lock().members = [Member::new(spare.clone())].into();
    }

    /// Returns the nodes that may lead: the members and the spares.
    pub(crate) fn candidates(&self) -> Vec<Arc<Node>> {
        self.members().iter().map(|member| member.node.clone()).chain(self.spares()).collect()
    }

    /// Returns the page servers that the members list, and then the members.
    pub(crate) fn serving_pages(&self) -> [Arc<[Member]>; 2] {
        let known = self.known.lock();
        [known.page_servers.clone(), known.members.clone()]
    }

    pub(crate) fn announced(&self) -> Vec<v1::PageServer> {
        self.known.lock().announced.clone()
    }

    /// Asks the configured nodes and the members for their lists.
    pub(crate) async fn look(&self) {
        let members = self.members();
        let others = members.iter().map(|member| &member.node).filter(|node| !self.configured.iter().any(|known| Arc::ptr_eq(known, node)));
        let asked = self.configured.iter().chain(others).cloned();
        let answers = join_all(asked.map(|node| async move { Some((node.clone(), ask(node.members().ok()?).await?)) })).await;
        self.learn(answers.into_iter().flatten().collect());
    }

    /// Updates the members from the most recent of the nodes' answers. Configured addresses are preferred.
    pub(crate) fn learn(&self, answers: Vec<Answer>) {
        let has_log = |(_, reply): &&Answer| !reply.log.is_empty() && !reply.members.is_empty();
        let Some((_, latest)) = answers.iter().filter(has_log).max_by_key(|(_, reply)| reply.as_of) else { return };
        if answers.iter().filter(has_log).any(|(_, reply)| reply.log != latest.log) {
            return; // of two groups, which somebody has to see to
        }
        let mut known = self.known.lock();
        known.by_number.retain(|_, node| !answers.iter().any(|(answering, _)| Arc::ptr_eq(answering, node)));
        // A deposed owner of a log in a bucket may have its successor's number.
        let is_deposed = |reply: &v1::ListMembersReply| reply.node_id == latest.node_id && reply.as_of < latest.as_of;
        for (node, reply) in answers.iter().rev().filter(|(_, reply)| !is_deposed(reply)) {
            known.by_number.insert(reply.node_id, node.clone());
        }
        let members: Vec<Member> = latest.members.iter().filter_map(|member| self.find(&known, member)).collect();
        let is_known = |member: &Member| known.members.iter().any(|old| Arc::ptr_eq(&old.node, &member.node));
        if members.len() != known.members.len() || !members.iter().all(is_known) {
            let addresses: Vec<&str> = members.iter().map(|member| member.node.address()).collect();
            tracing::info!(?addresses, "the storage group has other members");
            known.members = members.into();
        }
        self.learn_page_servers(&mut known, page_servers(&answers));
    }

    fn learn_page_servers(&self, known: &mut KnownNodes, listed: Vec<&v1::PageServer>) {
        known.announced = listed.iter().copied().cloned().collect();
        let is_same = |old: &Member, new: &v1::PageServer| *old.name == new.name && old.node.address() == new.address;
        if listed.len() == known.page_servers.len() && known.page_servers.iter().zip(&listed).all(|(old, new)| is_same(old, new)) {
            return;
        }
        tracing::info!(names = ?listed.iter().map(|server| &server.name).collect::<Vec<_>>(), "the storage group has other page servers");
        let member = |server: &v1::PageServer| match known.page_servers.iter().find(|old| is_same(old, server)) {
            Some(old) => Some(old.clone()),
            None => Some(Member {
                name: server.name.as_str().into(),
                ..Member::new(Arc::new(self.configured.first()?.page_server(&server.address)))
            }),
        };
        known.page_servers = listed.into_iter().filter_map(member).collect();
    }

    fn find(&self, known: &KnownNodes, member: &v1::MemberAddress) -> Option<Member> {
        let has_address = |node: &&Arc<Node>| node.address() == member.address;
        let old = known.members.iter().map(|member| &member.node);
        let node = known.by_number.get(&member.node_id).or_else(|| self.configured.iter().chain(old).find(has_address)).cloned();
        let node = match node {
            Some(node) => node,
            None => Arc::new(self.configured.first()?.beside(&member.address)),
        };
        let same = known.members.iter().find(|old| Arc::ptr_eq(&old.node, &node));
        Some(same.cloned().unwrap_or_else(|| Member::new(node)))
    }
}

/// Returns the page servers that any of the nodes lists, by name. Of two with one name, the one that started later counts.
fn page_servers(answers: &[Answer]) -> Vec<&v1::PageServer> {
    let mut servers: Vec<&v1::PageServer> = answers.iter().flat_map(|(_, reply)| &reply.page_servers).collect();
    servers.sort_by_key(|server| (server.name.as_str(), std::cmp::Reverse(server.started_us)));
    servers.dedup_by_key(|server| server.name.clone());
    servers
}

pub(crate) async fn ask(mut client: MembersClient<Line>) -> Option<v1::ListMembersReply> {
    Some(clock::timeout(ASK_TIMEOUT, client.list(v1::ListMembersRequest {})).await.ok()?.ok()?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::node::Dialer;

    fn reply(node_id: u64, as_of: u64, members: &[(u64, &str)]) -> v1::ListMembersReply {
        let member = |(node_id, address): &(u64, &str)| v1::MemberAddress { node_id: *node_id, address: (*address).to_string() };
        v1::ListMembersReply { node_id, log: "f1".into(), as_of, members: members.iter().map(member).collect(), ..Default::default() }
    }

    fn addresses(nodes: &Nodes) -> Vec<String> {
        nodes.members().iter().map(|member| member.node.address().to_string()).collect()
    }

    #[test]
    fn a_spare_succeeds_an_owner_of_the_same_number() {
        let configured: Vec<Arc<Node>> =
            ["a", "b"].iter().map(|address| Arc::new(Node::new(address, Dialer::over_network(None)))).collect();
        let nodes = Nodes::new(configured.clone());
        let old = (configured[0].clone(), reply(1, 7, &[(1, "a")]));
        nodes.learn(vec![old.clone()]);
        assert_eq!(nodes.spares().iter().map(|node| node.address()).collect::<Vec<_>>(), ["b"]);
        nodes.learn(vec![old, (configured[1].clone(), reply(1, 9, &[(1, "b")]))]);
        assert_eq!(addresses(&nodes), ["b"]);
    }

    #[test]
    fn the_members_are_those_of_the_latest_answer() {
        let configured: Vec<Arc<Node>> =
            ["near-1", "near-2"].iter().map(|address| Arc::new(Node::new(address, Dialer::over_network(None)))).collect();
        let nodes = Nodes::new(configured.clone());
        let (old, new) = ([(1, "far-1"), (2, "far-2")], [(1, "far-1"), (3, "far-3"), (4, "far-4")]);
        nodes.learn(vec![(configured[0].clone(), reply(1, 7, &old)), (configured[1].clone(), reply(2, 7, &old))]);
        assert_eq!(addresses(&nodes), ["near-1", "near-2"], "their own addresses for us are kept");
        nodes.learn(vec![(configured[0].clone(), reply(1, 9, &new)), (configured[1].clone(), reply(2, 7, &old))]);
        assert_eq!(addresses(&nodes), ["near-1", "far-3", "far-4"]);
        let third = nodes.members()[1].clone();
        nodes.learn(vec![(third.node.clone(), reply(3, 9, &new))]);
        assert_eq!(addresses(&nodes), ["near-1", "far-3", "far-4"], "who does not answer now is still a member");
        assert!(Arc::ptr_eq(&third.pages, &nodes.members()[1].pages), "connections stay");
        nodes.learn(vec![]);
        nodes.learn(vec![(configured[0].clone(), v1::ListMembersReply { node_id: 1, ..Default::default() })]);
        assert_eq!(nodes.members().len(), 3, "who knows no group changes nothing");
    }
}
