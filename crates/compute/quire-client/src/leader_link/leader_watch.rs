//! Keeps a stream open to each storage node, on which the node announces that it has become the leader. Calls that wait for a dead or
//! hanging leader then go to the new one at once.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quire_kit::task::JoinHandle;
use quire_kit::{Backoff, clock, threads};
use quire_proto::v1;
use tonic::{Code, Status};

use crate::group::node::Node;
use crate::leader_link::snapshot_requests::LeaderLink;

/// The backoff before a broken stream is opened again. A node that starts cannot be elected for half a second.
const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(300);
/// The pause before a node of an earlier version, which lacks the call, is asked again.
const VERSION_RETRY: Duration = Duration::from_secs(5);

/// The tasks that listen to the group's members. Dropping this value ends them.
#[derive(Default)]
pub(crate) struct LeaderWatches(Vec<Watch>);

struct Watch {
    node: Arc<Node>,
    task: JoinHandle<()>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl LeaderWatches {
    /// Listens to exactly the nodes that may lead.
    pub(crate) fn cover(&mut self, link: &Arc<LeaderLink>) {
        let candidates = link.leader.nodes().candidates();
        self.0.retain(|watch| candidates.iter().any(|node| Arc::ptr_eq(node, &watch.node)));
        for node in &candidates {
            if !self.0.iter().any(|watch| Arc::ptr_eq(&watch.node, node)) {
                let task = threads::serve("watch for a leader", watch(Arc::downgrade(link), node.clone()));
                self.0.push(Watch { node: node.clone(), task });
            }
        }
    }
}

async fn watch(link: Weak<LeaderLink>, node: Arc<Node>) {
    let mut backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
    loop {
        // With mutual TLS, an unknown call is rejected as not permitted.
        match listen(&link, &node).await {
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => clock::sleep(VERSION_RETRY).await,
            Ok(()) | Err(_) => backoff.wait().await,
        }
    }
}

async fn listen(link: &Weak<LeaderLink>, node: &Arc<Node>) -> Result<(), Status> {
    let mut leaderships = node.members()?.watch_leadership(v1::WatchLeadershipRequest {}).await?.into_inner();
    while let Some(leadership) = leaderships.message().await? {
        let Some(link) = link.upgrade() else { break };
        link.leader.announce(node, leadership.into());
        // A spare that leads has replaced the only member, and so serves the pages too.
        if link.leader.nodes().spares().iter().any(|spare| Arc::ptr_eq(spare, node)) {
            link.leader.nodes().replace_member(node);
        }
    }
    Ok(())
}
