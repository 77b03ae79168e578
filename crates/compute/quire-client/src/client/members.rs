//! Membership changes of the storage group.

use std::sync::Arc;

use quire_proto::v1;
use quire_types::NodeId;

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::group::leader::FailedKind;
use crate::group::node::Node;

/// A requested change of the storage group's members. Nodes that it does not name are unaffected.
#[derive(Clone, Debug, Default)]
pub struct MembershipChange {
    /// The nodes that must be members, with their addresses.
    pub add: Vec<(NodeId, String)>,
    /// Whether the added nodes are learners, which serve pages and do not vote.
    pub readers: bool,
    /// The nodes to remove from the group.
    pub remove: Vec<NodeId>,
}

/// A new storage node that is still catching up with the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchingUp {
    /// The id of the storage node.
    pub node: NodeId,
    /// The number of log entries that the node lacks, or `None` if it has received nothing yet.
    pub behind: Option<u64>,
    /// Whether the node responds.
    pub is_up: bool,
}

impl StorageClient {
    /// Applies a membership change as far as is possible now, and returns the nodes that are still catching up. The caller repeats the call
    /// until the result is empty.
    pub async fn change_members(&self, wish: &MembershipChange) -> Result<Vec<CatchingUp>, ClientError> {
        let address = |(id, address): &(NodeId, String)| v1::MemberAddress { node_id: id.0, address: address.clone() };
        let request = v1::ChangeMembersRequest {
            add: wish.add.iter().map(address).collect(),
            readers: wish.readers,
            remove: wish.remove.iter().map(|id| id.0).collect(),
        };
        let ask = |node: Arc<Node>| {
            let request = request.clone();
            async move { Ok(node.admin()?.change_members(request).await?.into_inner()) }
        };
        match self.inner.leader.call(self.inner.deadlines.commit, ask).await {
            Ok(reply) => Ok(reply.catching_up.into_iter().map(CatchingUp::from).collect()),
            Err(failed) if failed.not_yet => Err(ClientError::NotYet { reason: failed.reason }),
            Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }),
            Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }),
        }
    }
}

impl From<v1::CatchingUp> for CatchingUp {
    fn from(node: v1::CatchingUp) -> CatchingUp {
        CatchingUp { node: NodeId(node.node_id), behind: node.behind, is_up: node.is_up }
    }
}
