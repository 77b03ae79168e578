//! Demotion of a primary, and promotion of a standby.

use std::sync::Arc;
use std::time::Duration;

use quire_proto::v1;
use quire_types::Lsn;

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::group::leader::{FailedKind, LeaderCallError};
use crate::group::node::Node;

/// The timeout of a demotion, which waits for the archive, and of a promotion, which may first apply hours of delayed commits.
const DEADLINE: Duration = Duration::from_secs(600);

/// The result of a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// The last LSN that came from the primary.
    pub lsn: Lsn,
    /// Whether the database took commits before the call.
    pub was_primary: bool,
    /// What may be lost; empty after a switch from a demoted primary.
    pub warning: String,
}

impl StorageClient {
    /// Makes the database refuse commits, and returns its last LSN when the archive has all of them. The call may be repeated.
    pub async fn demote(&self) -> Result<Lsn, ClientError> {
        self.check_any_node_answers().await?;
        let ask = |node: Arc<Node>| async move { Ok(node.admin()?.demote(v1::DemoteRequest {}).await?.into_inner()) };
        let reply = self.inner.leader.call(DEADLINE, ask).await.map_err(client_error)?;
        Ok(Lsn(reply.lsn))
    }

    /// Makes a standby take commits, after it has applied its primary's archive up to `to_lsn` or to the end. `force` promotes beside a
    /// running primary, after a stopped replay, or a database that was itself demoted. The call may be repeated.
    pub async fn promote(&self, force: bool, to_lsn: Option<Lsn>) -> Result<Promotion, ClientError> {
        self.check_any_node_answers().await?;
        let ask = |node: Arc<Node>| {
            let request = v1::PromoteRequest { force, to_lsn: to_lsn.map(|lsn| lsn.0) };
            async move { Ok(node.admin()?.promote(request).await?.into_inner()) }
        };
        let reply = self.inner.leader.call(DEADLINE, ask).await.map_err(client_error)?;
        Ok(Promotion { lsn: Lsn(reply.lsn), was_primary: reply.was_primary, warning: reply.warning })
    }

    /// Fails within seconds if no configured node answers, so that a wrong address is not tried until the deadline.
    async fn check_any_node_answers(&self) -> Result<(), ClientError> {
        let mut reasons = vec![];
        for (_, answer) in Box::pin(self.status()).await {
            match answer {
                Ok(_) => return Ok(()),
                Err(ClientError::Unavailable { reason }) => reasons.push(reason),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(ClientError::Unavailable { reason: format!("no storage node answers ({})", reasons.join("; ")) })
    }
}

fn client_error(failed: LeaderCallError) -> ClientError {
    if failed.not_yet {
        ClientError::NotYet { reason: failed.reason }
    } else if failed.kind == FailedKind::Refused {
        ClientError::Refused { reason: failed.reason }
    } else {
        ClientError::Unavailable { reason: failed.reason }
    }
}
