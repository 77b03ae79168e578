//! A node's exchange with the leader about the cluster's cumulative statistics.

use std::sync::Arc;

use quire_proto::v1;
use quire_types::counters::{CountAnswer, CountReport, Mark};

use super::{DEADLINE, Peers};
use crate::error::ClientError;
use crate::group::node::Node;

impl Peers {
    /// Returns the state of the leader's sums as of this node's last report, or `None` before the first. The epoch is 0 if the leader is of
    /// an earlier version, which keeps no sums.
    pub fn announced_counters(&self) -> Option<Mark> {
        *self.counters.lock()
    }

    /// Sends the leader what this node has counted, and fetches the sums that have changed. The call can safely be repeated.
    pub async fn count(&self, report: CountReport) -> Result<CountAnswer, ClientError> {
        let request = v1::CountRequest::from(report);
        let attempt = |node: Arc<Node>| {
            let request = request.clone();
            async move { Ok(node.directory()?.count(request).await?.into_inner()) }
        };
        let reply = self.client.inner.leader.call(DEADLINE, attempt).await;
        let reply: v1::CountReply = reply.map_err(|failed| ClientError::Unavailable { reason: failed.reason })?;
        CountAnswer::try_from(reply).map_err(|error| ClientError::Refused { reason: error.to_string() })
    }
}
