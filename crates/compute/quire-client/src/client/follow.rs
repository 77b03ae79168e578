//! The entries of the log in order: a stream from the leader, which is resumed after a change of leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message;
use quire_kit::clock::{self, Instant};
use quire_proto::v1;
use quire_types::{Change, LogTime, Lsn};
use tonic::{Code, Status, Streaming};

use crate::client::StorageClient;
use crate::error::{ClientError, outage_error, reason};
use crate::group::leader::{FailedKind, Leadership};
use crate::group::node::Node;

/// The pause before a broken stream is opened again. The leader may have to list the archive for each attempt.
const BEFORE_NEXT: Duration = Duration::from_millis(100);
/// The silence after which a stream counts as broken. A leader sends something every second, or ends the stream within three.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The effects of one entry of the log.
#[derive(Clone, Debug, PartialEq)]
pub struct FollowedEntry {
    pub lsn: Lsn,
    /// The log's time of the entry.
    pub at: LogTime,
    pub changes: Vec<Change>,
    /// The encoded rows of each [`Change::DeltaAdded`] among the changes, in order.
    pub rows: Vec<Bytes>,
}

/// The reason why a follower of the log has no further entries.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FollowError {
    /// The next entry can never be read again.
    #[error("the log can no longer be read: {0}")]
    Gone(String),
    /// Storage has not delivered the next entry. The follower may be asked again.
    #[error(transparent)]
    Failed(#[from] ClientError),
}

/// A reader of the log's entries after an LSN.
#[derive(Debug)]
pub struct LogFollower {
    client: StorageClient,
    log_id: Option<String>,
    /// The LSN of the last entry that was returned.
    after: Lsn,
    call: Option<Call>,
    /// The time since which every stream has broken before its first reply.
    failing_since: Option<Instant>,
}

/// An open stream from one leader.
#[derive(Debug)]
struct Call {
    /// The leader, with a connection for this stream alone. Unread replies would use up the window of a shared connection.
    node: Node,
    leadership: Leadership,
    replies: Streaming<v1::FollowReply>,
    heard: Instant,
    /// The pieces of the next entry that have arrived.
    pieces: BytesMut,
}

impl StorageClient {
    /// Returns a reader of the log's entries after an LSN. It connects on first use.
    pub fn follow(&self, after: Lsn) -> LogFollower {
        LogFollower { client: self.clone(), log_id: self.log_id(), after, call: None, failing_since: None }
    }
}

impl LogFollower {
    /// Returns the next entries, with consecutive LSNs: about a megabyte of them, unless one is larger. Every later snapshot of any
    /// client includes them.
    ///
    /// The list is empty about once a second, which says only that the leader is there. Dropping the future loses no entry.
    pub async fn next(&mut self) -> Result<Vec<FollowedEntry>, FollowError> {
        loop {
            let Some(call) = &mut self.call else {
                self.call = Some(Box::pin(self.open()).await?);
                continue;
            };
            let status = match call.next(&self.client).await {
                Ok(encoded) => {
                    self.failing_since = None;
                    return self.take(encoded);
                }
                Err(status) => status,
            };
            let reason = reason(call.node.address(), &status);
            self.call = None;
            if status.code() == Code::OutOfRange {
                return Err(FollowError::Gone(status.message().to_string()));
            }
            if let Some(outage) = outage_error(&status) {
                self.failing_since = None;
                return Err(outage.into());
            }
            if clock::since(*self.failing_since.get_or_insert_with(clock::now)) > self.client.inner.deadlines.snapshot {
                self.failing_since = None;
                return Err(ClientError::Unavailable { reason }.into());
            }
            tracing::debug!(reason, after = self.after.0, "the stream of the log's entries is opened again");
        }
    }

    fn take(&mut self, encoded: Vec<Bytes>) -> Result<Vec<FollowedEntry>, FollowError> {
        let entries = (self.after.0 + 1..).zip(encoded).map(|(lsn, encoded)| {
            decode(Lsn(lsn), encoded).map_err(|why| ClientError::Refused { reason: format!("the entry at LSN {lsn} is damaged: {why}") })
        });
        let entries = entries.collect::<Result<Vec<_>, _>>().inspect_err(|_| self.call = None)?;
        self.after.0 += entries.len() as u64;
        Ok(entries)
    }

    async fn open(&mut self) -> Result<Call, FollowError> {
        if self.failing_since.is_some() {
            clock::sleep(BEFORE_NEXT).await;
        }
        if self.log_id.is_none() {
            self.client.snapshot().await?;
            self.log_id = self.client.log_id();
        }
        let request = &v1::FollowRequest { log_id: self.log_id.clone().unwrap_or_default(), after_lsn: self.after.0 };
        let (leader, deadline) = (&self.client.inner.leader, self.client.inner.deadlines.snapshot);
        let attempt = |node: Arc<Node>| async move {
            let (node, leadership) = (node.beside(node.address()), leader.leadership());
            let mut storage = node.storage_bulk()?;
            match storage.follow(request.clone()).await.map(tonic::Response::into_inner) {
                Ok(replies) => Ok(Ok(Call { node, leadership, replies, heard: clock::now(), pieces: BytesMut::new() })),
                Err(status) if status.code() == Code::OutOfRange => Ok(Err(FollowError::Gone(status.message().to_string()))),
                Err(status) => Err(status),
            }
        };
        match leader.call(deadline, attempt).await {
            Ok(opened) => opened,
            Err(failed) if failed.not_yet => Err(ClientError::NotYet { reason: failed.reason }.into()),
            Err(failed) if failed.kind == FailedKind::Refused => Err(ClientError::Refused { reason: failed.reason }.into()),
            Err(failed) => Err(ClientError::Unavailable { reason: failed.reason }.into()),
        }
    }
}

impl Call {
    /// Returns the whole entries of the next reply that is more than a piece.
    async fn next(&mut self, client: &StorageClient) -> Result<Vec<Bytes>, Status> {
        loop {
            let reply = tokio::select! {
                biased;
                reply = self.replies.message() => reply?,
                () = client.inner.leader.later_than(self.leadership) => return Err(Status::unavailable("another node leads")),
                () = clock::sleep(SILENCE_MAX.saturating_sub(clock::since(self.heard))) => return Err(Status::unavailable("no answer")),
            };
            let v1::FollowReply { mut decided, piece } = reply.ok_or_else(|| Status::unavailable("the stream has ended"))?;
            self.heard = clock::now();
            if !piece.is_empty() {
                self.pieces.extend_from_slice(&piece);
                continue;
            }
            if let Some(first) = decided.first_mut().filter(|_| !self.pieces.is_empty()) {
                self.pieces.extend_from_slice(first);
                *first = std::mem::take(&mut self.pieces).freeze();
            }
            return Ok(decided);
        }
    }
}

/// Decodes the entry that is expected at an LSN. The error says what is wrong with it.
fn decode(lsn: Lsn, encoded: Bytes) -> Result<FollowedEntry, String> {
    let decided = v1::Decided::decode(encoded).map_err(|error| error.to_string())?;
    if decided.lsn != lsn.0 {
        return Err(format!("it has LSN {}", decided.lsn));
    }
    let changes = decided.changes.into_iter().map(Change::try_from).collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
    let added = changes.iter().filter_map(|change| match change {
        Change::DeltaAdded { table, delta } => Some((table.0, delta.first.0, delta.bytes)),
        _ => None,
    });
    if added.ne(decided.rows.iter().map(|batch| (batch.table, batch.first, batch.rows.len() as u64))) {
        return Err("it has other rows than it says".to_string());
    }
    Ok(FollowedEntry { lsn, at: LogTime(decided.at_us), changes, rows: decided.rows.into_iter().map(|batch| batch.rows).collect() })
}

#[cfg(test)]
mod tests {
    use quire_types::{DeltaMeta, RowId, TableId};

    use super::*;

    #[test]
    fn an_entry_must_have_the_next_lsn_and_its_own_rows() {
        let added =
            Change::DeltaAdded { table: TableId(5), delta: DeltaMeta { first: RowId(9), rows: 1, bytes: 4, version: 1, lsn: Lsn(7) } };
        let encoded = |first| {
            let rows = vec![v1::DecidedRows { table: 5, first, rows: Bytes::from_static(b"rows") }];
            Bytes::from(v1::Decided { lsn: 7, at_us: 3, changes: vec![(&added).into()], rows, queued_bytes: 0 }.encode_to_vec())
        };
        let expected = FollowedEntry { lsn: Lsn(7), at: LogTime(3), changes: vec![added.clone()], rows: vec![Bytes::from_static(b"rows")] };
        assert_eq!(decode(Lsn(7), encoded(9)), Ok(expected));
        assert_eq!(decode(Lsn(6), encoded(9)), Err("it has LSN 7".to_string()));
        assert_eq!(decode(Lsn(7), encoded(8)), Err("it has other rows than it says".to_string()));
    }
}
