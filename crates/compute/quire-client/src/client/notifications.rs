//! The notifications of all commits, in commit order: a stream from the leader, which is resumed after a change of leader.

use std::sync::Arc;
use std::time::Duration;

use quire_kit::clock;
use quire_proto::v1;
use quire_types::{Lsn, Notification};
use tonic::{Code, Status, Streaming};

use crate::client::StorageClient;
use crate::group::node::Node;

/// The pause before a notification stream is reopened. A stopping node may still accept calls for a moment.
const BEFORE_NEXT: Duration = Duration::from_millis(20);

/// The error that notifications may have been missed: storage no longer retains them, or no node answered in time.
#[derive(Clone, Debug, thiserror::Error)]
#[error("notifications may have been missed: {0}")]
pub struct NotificationsMissed(String);

/// A subscription to the NOTIFY messages of the commits after an LSN.
#[derive(Debug)]
pub struct NotificationSubscription {
    client: StorageClient,
    log_id: String,
    /// The LSN up to which all notifications have been received.
    heard: Lsn,
    stream: Option<Streaming<v1::ListenReply>>,
}

impl StorageClient {
    /// Subscribes to the notifications of all commits after the last snapshot.
    pub fn listening(&self) -> Result<NotificationSubscription, NotificationsMissed> {
        let known = self.known_view().zip(self.log_id());
        let (view, log_id) = known.ok_or_else(|| NotificationsMissed("no snapshot has been taken".into()))?;
        Ok(NotificationSubscription { client: self.clone(), log_id, heard: view.lsn, stream: None })
    }
}

impl NotificationSubscription {
    /// Returns the LSN up to which all notifications have been received.
    pub fn heard(&self) -> Lsn {
        self.heard
    }

    /// Lets a new subscription begin after an earlier LSN.
    pub fn after(self, heard: Lsn) -> NotificationSubscription {
        NotificationSubscription { heard, stream: None, ..self }
    }

    /// Returns the next commit's notifications and the LSN up to which all have been received. The list is empty if only the LSN advanced.
    pub async fn next(&mut self) -> Result<(Lsn, Vec<Notification>), NotificationsMissed> {
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(open(&self.client, &self.log_id, self.heard).await?),
            };
            match stream.message().await {
                Ok(Some(reply)) => {
                    self.heard = self.heard.max(Lsn(reply.lsn));
                    return Ok((self.heard, reply.notifications.into_iter().map(Into::into).collect()));
                }
                Err(status) if status.code() == Code::OutOfRange => return Err(NotificationsMissed(status.message().to_string())),
                Ok(None) | Err(_) => {
                    self.stream = None;
                    clock::sleep(BEFORE_NEXT).await;
                }
            }
        }
    }
}

async fn open(client: &StorageClient, log_id: &str, heard: Lsn) -> Result<Streaming<v1::ListenReply>, NotificationsMissed> {
    let attempt = |node: Arc<Node>| async move {
        let request = v1::ListenRequest { log_id: log_id.to_string(), after_lsn: heard.0 };
        Ok::<_, Status>(node.storage()?.listen(request).await?.into_inner())
    };
    let opened = client.inner.leader.call(client.inner.deadlines.snapshot, attempt).await;
    opened.map_err(|failed| NotificationsMissed(failed.reason))
}
