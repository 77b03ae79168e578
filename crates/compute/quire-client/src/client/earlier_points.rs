//! Read views of past points in time, which storage builds from the archive.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn};
use tonic::Status;

use crate::client::StorageClient;
use crate::error::{ClientError, ending_at_outage};
use crate::group::leader::FailedKind;
use crate::group::node::Node;
use crate::snapshots::manifest::View;
use crate::snapshots::past_views::PastViewCache;

/// The most read views of past points in time that are cached.
const KEPT_MAX: usize = 4;
/// The most snapshots that are cached because they will be read as past points. A subscriber copies a few tables at once, each at its own.
const EXPECTED_MAX: usize = 16;
/// The timeout for a read view of a past point in time. The leader may first read several hundred megabytes of the archive.
const DEADLINE: Duration = Duration::from_secs(120);

/// A past point in the database's history, given as an LSN or a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PastPoint {
    /// The state as of this LSN.
    Lsn(Lsn),
    /// The database's state with everything that was committed by this time.
    Time(LogTime),
}

impl StorageClient {
    /// Caches a current snapshot that is about to be read as a past point, so that storage need not build it from the archive.
    pub fn expect_as_past(&self, view: &Arc<View>) {
        self.inner.past.keep(view, EXPECTED_MAX);
    }

    /// Returns the LSN of the newest cached view of a past point that `is_fit` accepts.
    pub fn cached_past(&self, is_fit: impl Fn(&View) -> bool) -> Option<Lsn> {
        self.inner.past.newest_lsn(is_fit)
    }

    /// Returns the read view of a past point. Storage retains its data for a minute, and after that for as long as
    /// [`StorageClient::hold_snapshots`] asks for it.
    pub async fn past(&self, point: PastPoint) -> Result<Arc<View>, ClientError> {
        let log_id = match self.log_id() {
            Some(log_id) => log_id,
            None => {
                self.snapshot().await?;
                self.log_id().unwrap_or_default()
            }
        };
        let kept = &self.inner.past;
        let request = v1::PastRequest {
            log_id,
            reader: Bytes::copy_from_slice(&self.inner.reader.to_be_bytes()),
            known_lsns: kept.lsns(),
            point: Some(match point {
                PastPoint::Lsn(lsn) => v1::past_request::Point::Lsn(lsn.0),
                PastPoint::Time(at) => v1::past_request::Point::AtUs(at.0),
            }),
        };
        let attempt = |node: Arc<Node>| {
            let request = request.clone();
            async move { ending_at_outage(ask(&node, request, kept).await) }
        };
        match self.inner.leader.call(DEADLINE, attempt).await {
            Ok(Ok(Ok(view))) => {
                kept.keep(&view, KEPT_MAX);
                Ok(view)
            }
            Ok(Ok(Err(reason))) => Err(ClientError::Unreadable { reason }),
            Ok(Err(outage)) => Err(outage),
            Err(failed) if failed.not_yet => Err(ClientError::NotYet { reason: failed.reason }),
            Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }),
            Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }),
        }
    }
}

/// Requests the view of a past point from one node. The inner error explains why the point cannot be read.
async fn ask(node: &Node, request: v1::PastRequest, kept: &PastViewCache) -> Result<Result<Arc<View>, String>, Status> {
    use v1::past_reply::Answer;
    let mut replies = node.storage_bulk()?.past(request).await?.into_inner();
    let (mut changes, mut lsn) = (vec![], Lsn(0));
    while let Some(reply) = replies.message().await? {
        let part = match reply.answer {
            Some(Answer::Part(part)) => part,
            Some(Answer::Unreadable(reason)) => return Ok(Err(reason)),
            None => return Err(Status::data_loss("an empty answer")),
        };
        lsn = Lsn(part.lsn);
        if !part.full {
            return kept.find(lsn).map(Ok).ok_or_else(|| Status::aborted("an earlier point was forgotten meanwhile"));
        }
        for change in part.changes {
            changes.push(Change::try_from(change).map_err(|e| Status::data_loss(format!("malformed snapshot: {e}")))?);
        }
    }
    let mut view = View::default();
    view.apply(lsn, &changes);
    Ok(Ok(Arc::new(view)))
}
