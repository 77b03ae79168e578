//! The client's calls for read views, and for what the last snapshot has told of the log.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quire_kit::clock;
use quire_proto::v1;
use quire_types::{LogTime, Lsn, RowSet, TableId, TableRead};
use tokio::sync::oneshot;

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::snapshots::manifest::View;

/// The timeout for telling a storage node which old snapshots are still read.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);

impl StorageClient {
    /// Returns a read view that includes every commit acknowledged to any client before this call.
    ///
    /// Callers share a request only if it was sent after they called, and at most one request is in flight. No request is sent while a
    /// lease is valid.
    pub async fn snapshot(&self) -> Result<Arc<View>, ClientError> {
        self.inner.link.snapshot().await
    }

    /// Returns the last read view if its lease is still valid, so that no client can know of a later commit.
    pub fn leased_view(&self) -> Option<Arc<View>> {
        self.inner.link.snapshots.leased_view()
    }

    /// Requests a snapshot from the leader, bypassing the read lease. By then the leader has processed all lock operations queued before
    /// this call.
    pub async fn ask_leader(&self) -> Result<Arc<View>, ClientError> {
        self.inner.link.ask_leader(None).await
    }

    /// Has the leader test the reads of an open transaction with this snapshot. Returns a table for which the log would reject the commit.
    pub async fn first_outdated(&self, snapshot: Lsn, reads: &[TableRead]) -> Result<Option<TableId>, ClientError> {
        if reads.is_empty() || self.leased_view().is_some_and(|view| view.lsn <= snapshot) {
            return Ok(None);
        }
        let (sender, mut outdated) = oneshot::channel();
        let check = v1::ReadCheck { snapshot: snapshot.0, reads: reads.iter().map(Into::into).collect() };
        self.inner.link.ask_leader(Some((check, sender))).await?;
        Ok(outdated.try_recv().ok())
    }

    /// Returns the last snapshot taken, if it includes every catalog change committed through this client.
    pub fn latest_view(&self) -> Option<Arc<View>> {
        self.inner.link.snapshots.latest_view()
    }

    /// Returns the last snapshot taken, which may be stale. The caller must take a new one before correctness depends on it.
    pub fn known_view(&self) -> Option<Arc<View>> {
        self.inner.link.snapshots.known_view()
    }

    /// Returns the table's deleted rows that were physically removed recently, in a newer and an older generation that together cover all
    /// since `lsn`. Returns `None` if this client has not seen all changes since then.
    pub fn purged_since(&self, table: TableId, lsn: Lsn) -> Option<[RowSet; 2]> {
        self.inner.link.snapshots.purged_since(table, lsn)
    }

    /// Asks all storage nodes to retain the data of snapshots from `oldest` on. The hold expires after a minute unless it is renewed.
    pub async fn hold_snapshots(&self, oldest: Lsn) {
        let Some(log_id) = self.log_id() else { return };
        let reader = Bytes::copy_from_slice(&self.inner.reader.to_be_bytes());
        let request = v1::HoldSnapshotsRequest { log_id, reader, oldest_lsn: oldest.0, name: self.inner.reader_name.clone() };
        let members = self.inner.nodes.members();
        let told = members.iter().map(|member| async {
            let told = async { member.node.storage()?.hold_snapshots(request.clone()).await };
            // Failures are harmless: the hold is renewed soon, and the node retains old data for a time in any case.
            match clock::timeout(HOLD_TIMEOUT, told).await {
                Ok(Ok(_)) => {}
                Ok(Err(status)) => tracing::debug!(node = member.node.address(), %status, "a storage node may not keep old snapshots"),
                Err(late) => tracing::debug!(node = member.node.address(), %late, "a storage node may not keep old snapshots"),
            }
        });
        join_all(told).await;
    }

    /// The log's id, if a snapshot has been taken.
    pub fn log_id(&self) -> Option<String> {
        self.inner.link.snapshots.log_id()
    }

    /// Returns the log's timeline as PostgreSQL counts it: 1 for an original log, and a higher number for each log that was restored in
    /// its object store. Valid after the first snapshot.
    pub fn timeline(&self) -> u32 {
        self.inner.link.snapshots.timeline().saturating_add(1)
    }

    /// Returns the time of the last commit if the last snapshot, which may be stale, is of a standby or a demoted database.
    pub fn standby_at(&self) -> Option<LogTime> {
        self.known_view()?.standby_at
    }

    /// Returns a flag that is set while [`StorageClient::standby_at`] is `Some`.
    pub fn standby_flag(&self) -> Arc<AtomicBool> {
        self.inner.link.snapshots.is_standby.clone()
    }

    /// Returns a number below 2^63 that identifies the log. Valid after the first snapshot.
    pub fn system_id(&self) -> u64 {
        quire_types::page_checksum(self.log_id().unwrap_or_default().as_bytes()) >> 1
    }

    /// Whether SERIALIZABLE transactions have read the table lately, so that a write without a footprint would make them fail.
    pub fn is_watched(&self, table: TableId) -> bool {
        self.inner.link.snapshots.watched_tables.contains(table)
    }
}
