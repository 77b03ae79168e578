//! What Raft's membership knows of a node.

use std::ops::Deref;
use std::sync::Arc;

use openraft::impls::BasicNode;
use serde::{Deserialize, Serialize};

/// A node's address, which is cheap to clone: a follower's openraft clones the leader's address on every turn of its loop.
///
/// It is serialized as the `BasicNode` that it holds, which is the format of feature level 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BasicNode", into = "BasicNode")]
pub(crate) struct NodeAddress(Arc<BasicNode>);

impl NodeAddress {
    pub(crate) fn new(address: impl ToString) -> NodeAddress {
        BasicNode::new(address).into()
    }
}

impl Deref for NodeAddress {
    type Target = BasicNode;

    fn deref(&self) -> &BasicNode {
        &self.0
    }
}

impl From<BasicNode> for NodeAddress {
    fn from(node: BasicNode) -> NodeAddress {
        NodeAddress(Arc::new(node))
    }
}

impl From<NodeAddress> for BasicNode {
    fn from(address: NodeAddress) -> BasicNode {
        Arc::unwrap_or_clone(address.0)
    }
}
